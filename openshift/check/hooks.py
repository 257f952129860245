"""The record that disables bootstrap, and the hooks that drain pods, under Helm and in Argo CD's order."""

import shutil
from typing import Any

from chart import KUBERNETES, OPENSHIFT, must, pod, render
from upgrades import replicas, running
from workloads import mounted, variable

Objects = dict[Any, Any]
NEVER = {"HOLDFAST_BOOTSTRAP": "never"}
OLDER_IMAGE = {"image": {"tag": "0.3.0"}}
RESTORE = {"restore": {"from": "s3://backups"}}


def events(one: Objects) -> list[str]:
    return one["metadata"].get("annotations", {}).get("helm.sh/hook", "").split(",")


def upgrade(found: Objects, values: Objects | None = None) -> Objects:
    """Upgrades a release with three ready pods, in a cluster that also has the objects `found`."""
    made = render({}, KUBERNETES, {})
    release = {
        "Secret/shop": {"metadata": {}},
        "StatefulSet/shop": made["StatefulSet", "shop"],
        "Pod/": {"items": replicas(made)},
    }
    return render(values, KUBERNETES, release | found, upgrade=True)


def setting(made: Objects) -> Objects:
    return made["ConfigMap", "shop-bootstrap"]["data"]


def bootstrap() -> None:
    installed, synced = render({}, KUBERNETES, {}), render({}, KUBERNETES)
    size = {"ConfigMap/shop-size": installed["ConfigMap", "shop-size"]}
    record = {"ConfigMap/shop-bootstrap": {"data": NEVER}}
    stuck = {"Pod/": {"items": [running(installed, "shop-0", ready=False)]}}
    started = upgrade(size | record)
    for case, made in (
        ("an installation", installed),
        ("a sync", synced),
        ("a corrected installation", upgrade(size)),
        ("an upgrade", started),
        ("an upgrade during an outage", upgrade(size | record | stuck)),
        ("the upgrade of a running release from an older chart", upgrade(record)),
    ):
        guard = made.get(("Deployment", "shop-bootstrap"))
        must(setting(made) == {} and guard and events(guard) == [""], f"leave the record to the Deployment in {case}")
    must(("Job", "shop-quorum") in installed, "let Helm wait for a new cluster")
    must(
        ("Job", "shop-quorum") not in started and pod(started) == pod(installed),
        "neither wait nor restart pods once the cluster has started",
    )

    inherited = upgrade(record | stuck)["ConfigMap", "shop-bootstrap"]
    must(inherited["data"] == NEVER, "keep what an older chart has disabled while no pod is ready")
    for found, wanted in ((stuck, NEVER), ({}, {})):
        after = upgrade(size | found | {"ConfigMap/shop-bootstrap": inherited})
        must(setting(after) == wanted, "keep that until the Deployment can record it")

    never = render({"cluster": {"bootstrap": "never"}})
    must(
        setting(never) == NEVER and ("Role", "shop-bootstrap") not in never,
        "obey cluster.bootstrap=never, without a Role",
    )
    for values in (RESTORE, RESTORE | {"cluster": {"bootstrap": "never"}}, {"cluster": {"bootstrap": "auto"}}):
        upgraded, applied = upgrade(size | record, values), render(values)
        must(
            events(upgraded["ConfigMap", "shop-bootstrap"]) == ["pre-upgrade"],
            f"forget the cluster in an upgrade to {values}",
        )
        must(setting(render(values, KUBERNETES, {})) == {}, f"keep the record in a rollback to {values}")
        must(setting(applied) == {"HOLDFAST_BOOTSTRAP": "auto"}, f"overwrite the record in a sync of {values}")
        for made in (upgraded, applied):
            must(
                not {("Job", "shop-quorum"), ("Deployment", "shop-bootstrap")} & set(made),
                f"not await the cluster with {values}",
            )

    must(
        events(upgrade(size | stuck)["StatefulSet", "shop"]) == ["pre-upgrade"],
        "replace all pods if the cluster has never started",
    )
    must(
        events(upgrade(size | record | stuck)["StatefulSet", "shop"])
        == events(upgrade(size)["StatefulSet", "shop"])
        == [""],
        "otherwise keep the StatefulSet",
    )

    guard = running(installed, "shop-bootstrap-x", "bootstrap") | {"spec": {"containers": [{}]}}
    beside = upgrade(size | record | {"Pod/": {"items": [*replicas(installed), guard]}})
    must(pod(beside) == pod(installed), "not take the Deployment's pod for a peer without TLS")


def older_image() -> None:
    """It lacks `holdfast kubernetes`."""
    installed, synced, upgraded = render(OLDER_IMAGE, KUBERNETES, {}), render(OLDER_IMAGE), upgrade({}, OLDER_IMAGE)
    always = render(OLDER_IMAGE | {"replicas": {"fit": "always"}})
    for made in (installed, synced, upgraded, always):
        must("'args': ['kubernetes'" not in str(made), "run only commands that the image has")

    must(
        [setting(made) for made in (installed, synced, upgraded)] == [{}, {}, NEVER],
        "disable bootstrap in the first upgrade",
    )
    must(("Job", "shop-pre-upgrade") not in synced, "not block the first sync of an older image")
    for job in (installed["Job", "shop-pre-rollback"], always["Job", "shop-pre-upgrade"]):
        must(
            job["spec"]["template"]["spec"]["containers"][0]["args"] == ["cluster", "fit", "3"],
            "drain with an older image",
        )


def drains() -> None:
    synced = render({"extraEnvFrom": [{"secretRef": {"name": "ours"}}]}, OPENSHIFT)
    must(synced["ConfigMap", "shop-size"]["data"]["replicas"] == "3", "record its size")
    for job in (render({}, KUBERNETES, {})["Job", "shop-pre-rollback"], synced["Job", "shop-pre-upgrade"]):
        spec = job["spec"]["template"]["spec"]
        command = spec["containers"][0]
        must(
            command["args"][:2] == ["kubernetes", "drain"] and "--keep=3" in command["args"], f"drain in {events(job)}"
        )
        must("initContainers" not in spec and variable(command, "HOLDFAST_PEERS"), f"need no sidecar in {events(job)}")

        size_file = next(argument for argument in command["args"] if argument.startswith("--size-file="))
        must(
            size_file.endswith("/replicas")
            and mounted(spec, command, size_file.partition("=")[2]).get("configMap")
            == {"name": "shop-size", "optional": True},
            f"pass the recorded size in {events(job)}",
        )

    spec = synced["Job", "shop-pre-upgrade"]["spec"]["template"]["spec"]
    needed = [volume.get("secret") or volume["configMap"] for volume in spec["volumes"]] + [
        spec["containers"][0]["envFrom"][0]["secretRef"]
    ]
    must(
        "serviceAccountName" not in spec and all(source.get("optional") for source in needed),
        "need nothing before the first sync",
    )

    advised = render({"replicas": {"fit": "always"}, "cluster": {"bootstrap": "never"}})["Job", "shop-pre-upgrade"]
    must(
        advised["spec"]["template"]["spec"]["containers"][0]["args"] == ["cluster", "fit", "3"],
        "drain in every sync with the values that 0.3.0 advised",
    )

    site = {
        "provision": {
            "site": {
                "begins_as": "primary",
                "partner": "west",
                "endpoint": "https://west.example",
                "secretName": "site",
            }
        }
    }
    for cluster, wanted in (({}, [""]), (None, ["post-install", "post-upgrade"])):
        pair = next(
            job for (_, name), job in render(site, KUBERNETES, cluster).items() if name.startswith("shop-pair-")
        )
        must(events(pair) == wanted, "not let the other site delay Helm, or Argo CD's other hooks")


def older_revisions() -> None:
    """`helm template` always renders revision 1, so the ConfigMap says that the hooks exist since the third."""

    def revision(number: int, release: str = "shop") -> Objects:
        labels = {"owner": "helm", "name": release, "version": str(number)}
        return {
            "metadata": {
                "name": f"{release}.v{number}",
                "labels": labels,
                "creationTimestamp": f"2027-01-0{number}T00:00:00Z",
            }
        }

    size = render({}, KUBERNETES, {})["ConfigMap", "shop-size"]
    size["data"]["rollback-hooks-since"] = "3"
    found = {
        "ConfigMap/shop-size": size,
        "Secret/": {"items": [revision(1), revision(2), revision(3), revision(1, "other"), {"metadata": {}}]},
    }
    for values, wanted in (
        ({"count": 3}, []),
        ({"count": 5}, ["shop.v1", "shop.v2"]),
        ({"count": 5, "fit": "never"}, []),
    ):
        deleted = sorted(name for kind, name in upgrade(found, {"replicas": values}) if kind == "Secret")
        must(deleted == wanted, f"delete the revisions {wanted} with {values}, not {deleted}")

    five = {"replicas": {"count": 5}}
    scaled = {"StatefulSet/shop": render(five, KUBERNETES, {})["StatefulSet", "shop"]}
    must(("Secret", "shop.v2") in upgrade(found | scaled, five), "delete them if `kubectl scale` has added the pods")


def check() -> None:
    if shutil.which("helm"):
        bootstrap()
        older_image()
        drains()
        older_revisions()
