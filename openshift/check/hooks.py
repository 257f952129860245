"""The record that disables bootstrap, and the hooks that drain pods, under Helm and in Argo CD's order."""

import shutil
from typing import Any

from chart import KUBERNETES, OPENSHIFT, must, pod, render
from upgrades import replicas, running
from workloads import mounted, variable

Objects = dict[Any, Any]
AUTO = {"HOLDFAST_BOOTSTRAP": "auto"}
NEVER = {"HOLDFAST_BOOTSTRAP": "never"}
OLDER_IMAGE = {"image": {"tag": "0.3.0"}}
RESTORE = {"restore": {"from": "s3://backups"}}


def events(one: Objects) -> list[str]:
    return one["metadata"].get("annotations", {}).get("helm.sh/hook", "").split(",")


def weight(one: Objects) -> int:
    return int(one["metadata"]["annotations"]["helm.sh/hook-weight"])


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


def bootstrap_under_helm() -> None:
    installed = render({}, KUBERNETES, {})
    size = {"ConfigMap/shop-size": installed["ConfigMap", "shop-size"]}
    started = size | {"ConfigMap/shop-started": {"data": NEVER}}
    for case, made in (("an installation", installed), ("a corrected installation", upgrade(size))):
        marker, job = made["ConfigMap", "shop-started"], made["Job", "shop-quorum"]
        must(made["ConfigMap", "shop-bootstrap"]["data"] == {}, f"allow a bootstrap in {case}")
        must(
            marker["data"] == NEVER and events(marker) == events(job) and weight(job) < weight(marker),
            f"disable bootstrap after the quorum of {case}",
        )
    must(
        ("Job", "shop-quorum") not in upgrade(started) and pod(upgrade(started)) == pod(installed),
        "neither wait nor restart pods once the cluster has started",
    )

    older = upgrade({"ConfigMap/shop-bootstrap": {"data": NEVER}})["ConfigMap", "shop-started"]
    must(
        older["data"] == NEVER and events(older) == ["pre-upgrade"],
        "keep bootstrap disabled in the upgrade from an older chart",
    )
    setting = upgrade({"ConfigMap/shop-bootstrap": {"data": NEVER}})["ConfigMap", "shop-bootstrap"]
    for found, wanted in ((size, NEVER), (started, {})):
        after = upgrade(found | {"ConfigMap/shop-bootstrap": setting})["ConfigMap", "shop-bootstrap"]
        must(setting["data"] == NEVER and after["data"] == wanted, "keep it disabled until a hook has recorded that")
    must(
        not upgrade(size | {"ConfigMap/shop-bootstrap": {"data": NEVER}})["ConfigMap", "shop-bootstrap"]["data"],
        "let an upgrade take back cluster.bootstrap=never",
    )
    must(
        render({"cluster": {"bootstrap": "never"}})["ConfigMap", "shop-bootstrap"]["data"] == NEVER,
        "obey cluster.bootstrap=never",
    )
    for values in (RESTORE, RESTORE | {"cluster": {"bootstrap": "never"}}, {"cluster": {"bootstrap": "auto"}}):
        for made in (upgrade(started, values), render(values, KUBERNETES, {})):
            reset = made["ConfigMap", "shop-started"]
            must(
                not reset.get("data") and not made["ConfigMap", "shop-bootstrap"]["data"],
                f"allow a new cluster with {values}",
            )
            must(
                "pre-upgrade" in events(reset) and not any("rollback" in event for event in events(reset)),
                f"not allow one in a rollback to {values}",
            )
            must(("Job", "shop-quorum") not in made, f"not wait for the cluster with {values}")

    stuck = {"Pod/": {"items": [running(installed, "shop-0", ready=False)]}}
    must(
        events(upgrade(size | stuck)["StatefulSet", "shop"]) == ["pre-upgrade"],
        "replace all pods if the cluster has never started",
    )
    must(
        events(upgrade(started | stuck)["StatefulSet", "shop"]) == events(upgrade(size)["StatefulSet", "shop"]) == [""],
        "otherwise keep the StatefulSet",
    )


def no_privileges() -> None:
    """The namespace role `edit` may not create Roles."""
    older = {"ConfigMap/shop-bootstrap": {"data": NEVER}}
    for made in (render({}, KUBERNETES, {}), render({}, OPENSHIFT, {}), upgrade({}), upgrade(older)):
        must(not any("Role" in kind for kind, _ in made), "need no Role under Helm by default")

        pods = {
            key: one["spec"].get("replicas")
            for key, one in made.items()
            if key[0] in ("StatefulSet", "Deployment", "DaemonSet")
        }
        must(pods == {("StatefulSet", "shop"): 3}, f"run only three pods under Helm by default, not {pods}")


def bootstrap_without_cluster() -> None:
    synced = render({}, KUBERNETES)
    must(
        setting(synced) == {} and events(synced["Deployment", "shop-bootstrap"]) == [""],
        "leave the record to the Deployment in a sync",
    )
    must(
        not {("ConfigMap", "shop-started"), ("Job", "shop-quorum")} & set(synced), "let `kubectl apply` start a cluster"
    )

    for values, wanted in (
        ({"cluster": {"bootstrap": "never"}}, NEVER),
        ({"cluster": {"bootstrap": "auto"}}, AUTO),
        (RESTORE | {"cluster": {"bootstrap": "never"}}, AUTO),
    ):
        made = render(values)
        must(setting(made) == wanted, f"overwrite the record in a sync of {values}")
        must(
            not {("Role", "shop-bootstrap"), ("Deployment", "shop-bootstrap")} & set(made),
            f"need no Role with {values}",
        )


def change_of_tool() -> None:
    """A release moves from Helm to Argo CD, or back."""
    installed = render({}, KUBERNETES, {})
    for made in (installed, render({}, KUBERNETES)):
        order = [source["configMapRef"]["name"] for source in pod(made)["containers"][0]["envFrom"]]
        must(order == ["shop-started", "shop-bootstrap"], "let the pods read the records of both tools")

    size = {"ConfigMap/shop-size": installed["ConfigMap", "shop-size"]}
    for left, values, is_deleted in ((NEVER, {}, False), (NEVER, RESTORE, True), (AUTO, {}, True)):
        made = upgrade(size | {"ConfigMap/shop-bootstrap": {"data": left}}, values)
        must(
            ("pre-upgrade" in events(made["ConfigMap", "shop-bootstrap"])) == is_deleted,
            f"{'delete' if is_deleted else 'keep'} {left} in an upgrade to {values}",
        )

    guard = running(installed, "shop-bootstrap-x", "bootstrap") | {"spec": {"containers": [{}]}}
    beside = upgrade(size | {"Pod/": {"items": [*replicas(installed), guard]}})
    must(pod(beside) == pod(installed), "not take the Deployment's pod for a peer without TLS")


def older_image() -> None:
    """It lacks `holdfast kubernetes`."""
    installed, synced, upgraded = render(OLDER_IMAGE, KUBERNETES, {}), render(OLDER_IMAGE), upgrade({}, OLDER_IMAGE)
    always = render(OLDER_IMAGE | {"replicas": {"fit": "always"}})
    for made in (installed, synced, upgraded, always):
        must("'args': ['kubernetes'" not in str(made), "run only commands that the image has")

    must(installed["ConfigMap", "shop-started"]["data"] == NEVER, "disable bootstrap of an older image under Helm")
    must(
        [setting(synced), setting(render(OLDER_IMAGE, upgrade=True))] == [{}, NEVER],
        "otherwise disable it with --is-upgrade",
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
        bootstrap_under_helm()
        no_privileges()
        bootstrap_without_cluster()
        change_of_tool()
        older_image()
        drains()
        older_revisions()
