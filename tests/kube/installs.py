"""Steps that install the chart. A step may return a remark for the table."""

import json
import os
import shlex
import subprocess
import time

import pages
from engine import ROOT
from harness.ports import free_port
from namespace import Skipped, zones
from release import IMAGE_UNDER_TEST, Release

OLD_CHART = "c299f35"


def helm_install(release, options=""):
    """Runs the first command of the install page and returns its output."""
    command = pages.adapt(pages.code("helm install holdfast"), {"install holdfast": f"install {release.name}"})
    return release.sh(f"{command} {options}")


def start(release, options="", count=3, scheme="http"):
    helm_install(release, options)
    release.healthy(count)
    release.expose(scheme)
    release.verify()


def first_object(release, _options):
    """The two commands of the install page, then `aws s3 cp`."""
    began = time.monotonic()
    command = pages.notes_command(helm_install(release))
    if "port-forward" in command:
        # Port 9000 of this machine may be in use.
        port = free_port()
        command = pages.adapt(command, {"service/holdfast 9000": f"service/holdfast {port}:9000", "127.0.0.1:9000": f"127.0.0.1:{port}"})
    sent = release.namespace.directory / "sent"
    sent.write_bytes(os.urandom(1_000_000))
    upload = pages.adapt(pages.code("aws s3 cp FILE"), {"FILE": "sent"})
    # The first command may start before its port is forwarded, so it keeps the CLI's retries.
    release.sh(f"{command}\nexport AWS_MAX_ATTEMPTS=1\n{upload}\naws s3 cp s3://demo/sent received\ncmp sent received")
    seconds = time.monotonic() - began
    release.healthy()
    release.expose()
    release.verify()
    return f"written and read {seconds:.0f} s after `helm install`"


def servers(release, _options):
    start(release)


def apart(release, _options):
    start(release, "--set form=apart")


def several_disks(release, _options):
    """The volumes of a test cluster share a file system."""
    start(release, "--set replicas.disks=2,replicas.allowSharedFileSystem=true,cluster.shards=3", count=6)


def crowded(release, _options):
    """Allows more pods than the cluster has nodes, and lists the nodes' zones as a value."""
    listed = {node: zone for node, zone in zones().items() if zone}
    start(release, f"--set replicas.apart=false --set-json {shlex.quote('zones.nodes=' + json.dumps(listed))}")


def five_pods(release, _options):
    """Installs more pods than there are zones, without telling them their zones."""
    if len(set(zones().values()) - {None}) < 3:
        raise Skipped("the cluster has fewer than three zones")
    start(release, "--set replicas.count=5,replicas.apart=false", count=5)


def second_release(release, _options):
    """A second release in the namespace has its own keys and data, and does not disturb the first."""
    second = Release(release.namespace, release.tally, "second")
    with release.load():
        start(second, "--set replicas.count=1,cluster.copies=1,defaultBuckets={backups}", count=1)
    assert second.keys != release.keys, "the releases share their root key"
    assert second.status()["cluster"] != release.healthy()["cluster"], "the releases formed one cluster"
    assert "backups" not in release.reachable(), "the first release has the second one's bucket"


def create_certificates(release):
    release.sh(pages.adapt(pages.code("for pair in peers s3"), {".objects.svc": f".{release.namespace.name}.svc"}))


def own_certificates(release, _options):
    create_certificates(release)
    start(release, "-f openshift/helm/forms/kubernetes-three-pods.yaml", scheme="https")


def old_chart(release, options):
    """Installs the oldest chart that must upgrade in place."""
    archive = subprocess.run(["git", "archive", f"{OLD_CHART}:openshift/helm/holdfast"], cwd=ROOT, capture_output=True)
    if archive.returncode != 0:
        raise Skipped(f"this clone does not have commit {OLD_CHART}")
    (release.namespace.directory / "old.tar").write_bytes(archive.stdout)
    release.sh(pages.code("create secret generic holdfast "))
    # The old chart's default tag is that of its own release.
    image = f"image.repository={shlex.quote(options.old_image)}" if options.old_image else IMAGE_UNDER_TEST
    release.sh(f"""mkdir old && tar -C old -xf old.tar
        helm install holdfast ./old --set {image},tls.mode=none,route.enabled=false,fsGroup=1001""")
    release.healthy()
    release.expose()
    release.verify()
