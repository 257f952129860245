"""A step for each Kustomize overlay, installed as the install pages say."""

import re

import installs
import pages
import revisions
from engine import ROOT
from namespace import Skipped, as_owner

BUILT_IN = {"v1", "apps/v1", "batch/v1", "policy/v1", "autoscaling/v2", "networking.k8s.io/v1", "rbac.authorization.k8s.io/v1"}


def names():
    """The overlays that install a cluster. `restore` only prepares a volume; the `backup` part runs it."""
    return sorted(path.name for path in (ROOT / "openshift/overlays").iterdir() if path.name not in ("restore", "ours"))


def rendered(name):
    return (ROOT / f"openshift/rendered/{name}.yaml").read_text()


def extensions(name):
    """The APIs that an overlay needs beyond those of plain Kubernetes."""
    return set(re.findall(r"(?m)^apiVersion: (\S+)", rendered(name))) - BUILT_IN if name in names() else set()


def apply(release, name):
    """Runs the commands that create and apply an overlay of one's own, based on this one."""
    release.sh(pages.adapt(pages.code("resources: [../three-pods]"), {"../three-pods": f"../{name}"}))


def step(name):
    def install(release, _options):
        if missing := extensions(name) - set(as_owner("api-versions").split()):
            raise Skipped(f"the cluster lacks {', '.join(sorted(missing))}")
        manifests = rendered(name)
        release.sh(pages.code("create secret generic holdfast "))
        if "holdfast-s3-tls" in manifests and "serving-cert-secret-name: holdfast" not in manifests:
            installs.create_certificates(release)
        if re.search(r"(?m)secretName: holdfast-s3$", manifests):
            release.sh("holdfast certs init . --name s3=s3.example.com\n" + pages.code("create secret tls holdfast-s3 "))
        apply(release, name)
        release.healthy(release.namespace.get("statefulset holdfast")["spec"]["replicas"])
        plain = "HOLDFAST_TLS_CERT" not in manifests or re.search(r"value: s3,", manifests)
        release.expose("http" if plain else "https")
        release.verify()

        revisions.await_record(release)
        release.sh("kubectl apply -k openshift/overlays/ours")
        assert revisions.bootstrap_is_disabled(release), "applying the overlay again has enabled bootstrap"

    return install
