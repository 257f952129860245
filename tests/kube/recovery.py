"""Steps in which pods, volumes or machines are lost. A step may return a remark for the table."""

import json

import pages
from engine import run, until
from namespace import TIMEOUT, Skipped, nodes


def cold_start(release, _options):
    """All pods stop together, and start with new addresses while DNS still has the old ones."""
    with release.load(outage=True) as clients:
        release.sh("kubectl delete pods -l app.kubernetes.io/component=replica")
        release.healthy()
    release.verify()
    return f"outage of {clients.gap[0]:.0f} s"


def uninstall(release):
    release.sh("helm uninstall holdfast")
    until("the pods are gone", lambda: not release.pods(), TIMEOUT)


def reinstall(release, _options):
    """Uninstalling keeps the Secret and the data."""
    secret, cluster = release.namespace.secret("holdfast"), release.status()["cluster"]
    uninstall(release)
    release.sh(pages.code("helm install holdfast"))
    assert release.healthy()["cluster"] == cluster, "a new cluster was bootstrapped"
    assert release.namespace.secret("holdfast") == secret, "the Secret changed"
    release.reachable()
    release.verify()


def replace(release, pod, recipe):
    """Runs a recipe for `holdfast-1` on a pod, which must then have a new volume with all its data."""
    def volume():
        return release.namespace.get(f"pvc data-{pod}")["spec"]["volumeName"]

    before = volume()
    release.sh(pages.adapt(recipe, {"holdfast-1": pod}))
    release.healthy()
    assert volume() != before, "the pod kept its volume"


def lost_volume(release, _options):
    with release.load():
        replace(release, "holdfast-1", pages.code("delete pod holdfast-1\n"))


def lost_disk(release, _options):
    """Only the node of that disk gets a new identity."""
    def ids():
        return {node["name"]: node["id"] for node in release.healthy(6)["nodes"]}

    before = ids()
    with release.load():
        release.sh(pages.code("delete pvc disk2-holdfast-1"))
        until("the disk has a new node", lambda: ids() != before, TIMEOUT)
    changed = [name for name, new in ids().items() if before[name] != new]
    assert changed == ["holdfast-1-disk2"], changed


def dead_machine(release, options):
    """Requests may fail until Kubernetes notices, because the Service still routes to the dead pod. None may fail afterwards."""
    if not options.machines:
        raise Skipped("this test did not create the cluster")
    # The clients use the NodePort of one node, and the status comes from the first pod.
    placed = {name: pod["spec"]["nodeName"] for name, pod in release.pods().items()}
    pod = next(name for name in ("holdfast-1", "holdfast-2") if placed[name] != release.node)
    try:
        with release.load(outage=True) as clients:
            run(options.machines, "kill", placed[pod])
            until("the node is not ready", lambda: placed[pod] not in [node["metadata"]["name"] for node in nodes()], TIMEOUT)
            release.sh(f"kubectl wait pod/{pod} --for=condition=Ready=false --timeout=1h")
        with release.load():
            replace(release, pod, pages.code("delete pod holdfast-1 --force"))
    finally:
        run(options.machines, "start", placed[pod], within=TIMEOUT)
    return f"{len(clients.failures)} failed before the node was NotReady"


def backup_store(release):
    """The bucket `backups` of the second release."""
    return {"PLACE": "s3://backups/first", "AWS_ENDPOINT_URL": f"http://second.{release.namespace.name}.svc:9000"}


def backup(release, _options):
    """Runs the chart's CronJob once."""
    keys, store = release.namespace.secret("second"), backup_store(release)
    secret = pages.code("create secret generic holdfast-backup", ["docs/backup.md"]).splitlines()[0]
    release.sh(pages.adapt(secret, {"access-key=…": "access-key=$ACCESS", "secret-key=…": "secret-key=$SECRET"}),
               env={"ACCESS": keys["root-access-key"], "SECRET": keys["root-secret-key"]})
    enable = pages.adapt(pages.code("--set backup.enabled=true", ["docs/backup.md"]), {
        "--reuse-values": "--reuse-values --set backup.port=9000",
        "s3://holdfast-backups/objects": store["PLACE"],
        "https://s3.elsewhere.example": store["AWS_ENDPOINT_URL"],
    })
    included = list(release.written)
    with release.load():
        release.sh(f"{enable}\nkubectl create job first --from=cronjob/holdfast-backup\nkubectl wait --for=condition=complete job/first --timeout=1h")
    release.written = included


def restore(release, _options):
    """Deletes all volumes, restores the backup with the overlay `restore`, and installs the chart on the result."""
    uninstall(release)
    release.sh("kubectl delete pvc -l app.kubernetes.io/instance=holdfast")
    patches = {
        "ConfigMap": [{"op": "replace", "path": f"/data/{name}", "value": value} for name, value in backup_store(release).items()],
        "Job": [{"op": "add", "path": "/spec/template/spec/securityContext/fsGroup", "value": 1001}],
    }
    overlay = release.namespace.directory / "openshift/overlays/our-restore"
    overlay.mkdir()
    (overlay / "kustomization.yaml").write_text(json.dumps({
        "resources": ["../restore"],
        "images": [{"name": "ghcr.io/holdfast-s3/holdfast", "newName": release.namespace.env["IMAGE"]}],
        "patches": [{"target": {"kind": kind}, "patch": json.dumps(patch)} for kind, patch in patches.items()],
    }))
    release.sh(pages.adapt(pages.code("apply -k openshift/overlays/restore", ["docs/disaster-recovery.md"]), {
        "overlays/restore": "overlays/our-restore",
        "oc apply -k openshift/overlays/ours": pages.code("helm install holdfast"),
    }))
    release.healthy()
    release.reachable()
    release.verify()
