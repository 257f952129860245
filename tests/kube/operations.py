"""Steps that operate a running release. A step may return a remark for the table."""

import argparse
import ssl

import pages
from botocore.exceptions import ClientError
from engine import until
from namespace import TIMEOUT, Skipped
from release import IMAGE_UNDER_TEST, Release

CHART = "openshift/helm/holdfast"


def identities(release):
    return {pod["metadata"]["uid"] for pod in release.pods().values()}


def restart(release, times, nodes=3):
    with release.load() as clients:
        for number in range(times):
            clients.during = f"restart {number + 1}"
            before = identities(release)
            release.sh(pages.code("rollout restart statefulset/holdfast"))
            release.sh("kubectl get deployments -o name | xargs -r kubectl rollout restart")
            release.rolled_out()
            assert not before & identities(release), "a pod was not replaced"
            if clients.failures:
                break
    release.healthy(nodes)
    return f"{times} × 3 pods; longest time without a write {clients.gap[0]:.1f} s"


def rolling_restart(release, options):
    """Each restart follows the previous one immediately."""
    return restart(release, options.restarts)


def rolling_restart_once(release, _options):
    return restart(release, 1)


def restart_disks(release, _options):
    return restart(release, 1, nodes=6)


def upgrade(release, _options):
    """`--reuse-values` is the harder case: it also keeps the old chart's defaults, so that new values are missing."""
    before = identities(release)
    release.sh(f"helm get values holdfast -o yaml >ours.yaml && helm upgrade holdfast {CHART} -f ours.yaml --dry-run=server")
    with release.load():
        release.sh(f"helm upgrade holdfast {CHART} --reuse-values --set {IMAGE_UNDER_TEST}")
        release.healthy()
    assert not before & identities(release), "a pod was not replaced"


def require_mtls(release, _options):
    """The second upgrade of a plaintext release stops accepting plaintext."""
    with release.load():
        release.sh(f"helm upgrade holdfast {CHART} --reuse-values")
        release.healthy()


def finalize(release: Release, _options: argparse.Namespace) -> str:
    """The Job reaches the cluster and succeeds. It raises the format only if `--old-image` was an older release."""
    before = identities(release)
    old_format = release.status()["format"]["current"]

    with release.load():
        release.sh(pages.code("--set cluster.format="))
        formats = release.healthy()["format"]

    hooks = release.sh("helm get hooks holdfast")
    assert "name: holdfast-finalize" in hooks, "the chart has no Job that finalizes"
    assert formats["current"] == formats["newest"] and formats["rollback_to"] is None, formats
    assert identities(release) == before, "pods were restarted"
    return f"from format {old_format} to {formats['current']}"


def resize(release, count):
    command = pages.adapt(pages.code("--set replicas.count=3"), {"count=3": f"count={count}"})
    release.sh(command)


def scale_up(release, _options):
    with release.load():
        resize(release, 5)
        release.healthy(5)


def scale_down(release, _options):
    with release.load():
        resize(release, 3)
        release.healthy(3)


def read_zones(release, _options):
    """This is the only command that needs rights outside the namespace."""
    with release.load():
        release.sh(pages.code("--set zones.readNodes=true"), env=release.namespace.owner)
        release.healthy(5)


def grow_volumes(release, _options):
    namespace, before = release.namespace, identities(release)
    name = namespace.get("pvc data-holdfast-0")["spec"]["storageClassName"]
    if release.sh(f"kubectl get storageclass {name} -o jsonpath={{.allowVolumeExpansion}}", env=namespace.owner) != "true":
        raise Skipped(f"the StorageClass {name} does not allow expansion")
    with release.load():
        release.sh(pages.adapt(pages.code("--cascade=orphan"), {"200Gi": "101Gi"}))
        until("the PVCs have grown", lambda: {pvc["status"]["capacity"]["storage"] for pvc in namespace.get("pvc")["items"]} == {"101Gi"}, TIMEOUT)
        release.healthy()
    template = namespace.get("statefulset holdfast")["spec"]["volumeClaimTemplates"][0]
    assert template["spec"]["resources"]["requests"]["storage"] == "101Gi", template
    assert identities(release) == before, "pods were restarted"


def provision(release, _options):
    """The generated keys have the permissions that the values describe, and survive the next upgrade."""
    def keys():
        secrets = [release.namespace.secret(f"holdfast-user-{user}") for user in ("app", "auditor")]
        return [(secret["AWS_ACCESS_KEY_ID"], secret["AWS_SECRET_ACCESS_KEY"]) for secret in secrets]

    with release.load():
        release.sh(pages.code("cat > provision.yaml"))
        generated = keys()
        release.sh(f"helm upgrade holdfast {CHART} --reuse-values")
    assert keys() == generated, "an upgrade changed the keys"
    app, auditor = (release.connect(pair) for pair in generated)
    assert app.put_object(Bucket="reports", Key="report", Body=b"figures").get("VersionId"), "the bucket is not versioned"
    assert auditor.get_object(Bucket="reports", Key="report")["Body"].read() == b"figures"
    try:
        auditor.put_object(Bucket="reports", Key="report", Body=b"other figures")
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDenied", error
    else:
        raise AssertionError("the read-only user could write")


def enable_tls(release, _options):
    """Clients must change their URL, so none runs meanwhile."""
    namespace = release.namespace
    release.sh(pages.adapt(pages.code("create secret tls holdfast-s3-tls"), {".objects.svc": f".{namespace.name}.svc"}))
    release.healthy()
    with namespace.forward("holdfast-0", 9000) as connection:
        context = ssl.create_default_context(cafile=namespace.directory / "certs/ca.crt")
        context.wrap_socket(connection, server_hostname=f"holdfast.{namespace.name}.svc").close()
    release.expose("https")
    release.verify()
    assert namespace.secret("holdfast-user-app")["AWS_ENDPOINT_URL"].startswith("https://"), "the users' Secrets have the old URL"
