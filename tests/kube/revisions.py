"""Steps that correct, grow and roll back a release, with Helm and in Argo CD's order."""

import argparse
import json
import re
import subprocess

import installs
import operations
import pages
import recovery
from engine import ROOT, until
from namespace import TIMEOUT, Skipped
from operations import CHART
from release import IMAGE_UNDER_TEST, TAG, Release

# Release 0.3.0, whose chart has no rollback hooks.
PREVIOUS_CHART = "3fe37e53"
# Five pods fit on the test's nodes, and get their copies without a long cooldown.
CROWDED = "replicas.apart=false,settings.rebalance_rest_seconds=5"
REPLICAS = "-l app.kubernetes.io/component=replica"
PHASES = {"pre-install": 0, "pre-upgrade": 0, "": 1, "post-install": 2, "post-upgrade": 2}


def serve(release: Release) -> None:
    release.healthy()
    release.expose()
    release.verify()


def bootstrap_is_disabled(release: Release, record: str = "holdfast-bootstrap") -> bool:
    """Helm's hook writes the record `holdfast-started`. Other tools leave the default one to a Deployment."""
    return release.namespace.get(f"configmap {record}").get("data") == {"HOLDFAST_BOOTSTRAP": "never"}


def await_record(release: Release) -> None:
    until("bootstrap is disabled", lambda: bootstrap_is_disabled(release), 120)


def added_pods_vote(release: Release) -> None:
    """Waits until both added pods hold copies, so that removing them without a drain would show."""

    def probe() -> bool:
        status = release.healthy(5)
        added = {node["id"] for node in status["nodes"] if node["name"] in ("holdfast-3", "holdfast-4")}
        return added <= {voter for group in status["groups"] for voter in group["voters"]}

    until("the added pods vote", probe, TIMEOUT)


def corrected_install(release: Release, _options: argparse.Namespace) -> None:
    """One upgrade corrects the image, and nobody deletes a pod."""
    release.sh(f"! {pages.code('helm install holdfast')} --set image.tag=mistyped,{CROWDED} --timeout 10s")
    assert len(release.pods()) == 3, "the installation failed before it had pods"
    release.sh(f"helm upgrade holdfast {CHART} --reuse-values --set image.tag={TAG}")
    serve(release)


def slow_install(release: Release, _options: argparse.Namespace) -> None:
    """Helm gives up before the first quorum, and the manual's upgrade disables bootstrap."""
    release.sh(
        f"! {pages.code('helm install holdfast')} --set {CROWDED},settings.bootstrap_wait_seconds=15 --timeout 10s"
    )
    serve(release)
    release.sh(f"helm upgrade holdfast {CHART} --reuse-values")
    assert bootstrap_is_disabled(release, "holdfast-started"), "the upgrade has not disabled bootstrap"


def scale_by_hand(release: Release, _options: argparse.Namespace) -> None:
    """No revision knows of these pods."""
    with release.load():
        release.sh("kubectl scale statefulset/holdfast --replicas=5")
        added_pods_vote(release)


def stop_all_pods(release: Release) -> None:
    release.sh("kubectl scale statefulset/holdfast --replicas=0")
    until("the pods are gone", lambda: not release.pods(), TIMEOUT)


def grow(release: Release, _options: argparse.Namespace) -> None:
    with release.load():
        operations.resize(release, 5)
        added_pods_vote(release)


def bare_scale(release: Release, _options: argparse.Namespace) -> None:
    """Shards may lose their quorum. The command in the status brings everything back."""

    def advice() -> list[str]:
        return re.findall(r"`(kubectl [^`]* scale [^`]*--replicas=5)`", "\n".join(release.status()["todo"]))

    release.sh("kubectl scale statefulset/holdfast --replicas=3")
    release.sh("kubectl wait --for=delete pod/holdfast-3 pod/holdfast-4 --timeout=5m")
    until("the status advises scaling up", advice, 60)
    release.sh(advice()[0])
    release.healthy(5)
    release.verify()


def rollback_command(release: Release, containing: str = "helm rollback holdfast --timeout") -> str:
    """Since `kubectl scale`, Helm 4 no longer owns the number of replicas, so it needs the manual's flag."""
    flag = "" if release.sh("helm version --short").startswith("v3.") else " --force-conflicts"
    return pages.code(containing) + flag


def roll_back(release: Release, _options: argparse.Namespace) -> None:
    with release.load():
        release.sh(rollback_command(release))
        release.healthy(3)


def roll_back_after_timeout(release: Release, _options: argparse.Namespace) -> None:
    """The drain outlasts the first attempt, which removes no pod. The manual's second attempt finishes it."""
    with release.load():
        release.sh("! " + pages.adapt(rollback_command(release), {"--timeout 1h": "--timeout 1s"}))
        assert len(release.pods()) == 5, "the rollback has removed pods before their drain"

        release.sh(pages.adapt(rollback_command(release, "helm rollback holdfast N "), {" N ": " 1 "}))
        release.healthy(3)


def rollback_ends_outage(release: Release, _options: argparse.Namespace) -> None:
    """The hook before the rollback does not wait for a cluster that cannot respond."""
    stop_all_pods(release)
    release.sh(rollback_command(release))
    release.healthy(3)
    assert bootstrap_is_disabled(release, "holdfast-started"), "the rollback has enabled bootstrap"


def lose_all_volumes(release: Release, _options: argparse.Namespace) -> None:
    """The empty pods refuse to form a second cluster."""

    def refuses() -> bool:
        return "`bootstrap = never`" in release.sh("kubectl exec holdfast-0 -- holdfast health 2>&1 || true")

    release.sh(f"kubectl delete pvc {REPLICAS} --wait=false\nkubectl delete pods {REPLICAS} --grace-period=1")
    until("the first pod refuses to bootstrap", refuses, 180)


def fresh_start(release: Release, _options: argparse.Namespace) -> None:
    recovery.uninstall(release)
    release.sh(f"kubectl delete pvc {REPLICAS}")
    release.written = []
    installs.start(release)


def start_again(release: Release, _options: argparse.Namespace) -> None:
    """The manual's commands let the empty pods form a new cluster, which is recorded in turn."""
    release.sh(pages.code("patch configmap holdfast-bootstrap"))
    release.healthy()
    await_record(release)


def previous_chart(release: Release, _options: argparse.Namespace) -> None:
    archive = subprocess.run(
        ["git", "archive", f"{PREVIOUS_CHART}:{CHART}"], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode != 0:
        raise Skipped(f"this clone does not have commit {PREVIOUS_CHART}")
    (release.namespace.directory / "old.tar").write_bytes(archive.stdout)
    release.sh(f"mkdir old && tar -C old -xf old.tar\nhelm install holdfast ./old --set {IMAGE_UNDER_TEST},{CROWDED}")
    serve(release)


def upgrade_and_roll_back(release: Release, _options: argparse.Namespace) -> None:
    """The previous chart stays within reach while the number of pods is the same."""
    with release.load():
        for command in (f"helm upgrade holdfast {CHART} --reuse-values", "helm rollback holdfast 1"):
            release.sh(command)
            release.healthy()


def upgrade_and_grow(release: Release, _options: argparse.Namespace) -> None:
    """A rollback to the previous chart could not drain the added pods, so it is refused."""
    with release.load():
        operations.resize(release, 5)
        release.healthy(5)
        for revision in (1, 3):
            refusal = release.sh(f"! helm rollback holdfast {revision} 2>&1")
            assert f"release has no {revision} version" in refusal, refusal
        release.healthy(5)


def sync(release: Release, count: int, name: str = "") -> None:
    """Applies the chart as Argo CD does: rendered without the cluster, and with the same hooks in every sync."""
    values = f"{IMAGE_UNDER_TEST},{CROWDED},replicas.count={count},fullnameOverride={name}"
    listed = release.sh(f"""helm template holdfast {CHART} --skip-tests --api-versions v1/Service --set {values} |
        kubectl create --dry-run=client --validate=false -f - -o jsonpath='{{@}}{{"\\n"}}'""")
    waves: dict[tuple[int, int], list[dict]] = {}
    for one in map(json.loads, listed.splitlines()):
        notes = one["metadata"].get("annotations", {})
        wave = int(notes.get("argocd.argoproj.io/sync-wave", notes.get("helm.sh/hook-weight", 0)))
        for phase in {PHASES[hook] for hook in notes.get("helm.sh/hook", "").split(",") if hook in PHASES}:
            waves.setdefault((phase, wave), []).append(one)

    for (phase, _), items in sorted(waves.items()):
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        if phase != PHASES[""]:
            release.sh("kubectl delete --ignore-not-found -f -", manifest)
        release.sh("kubectl apply -f -", manifest)
        for job in (one["metadata"]["name"] for one in items if one["kind"] == "Job"):
            release.sh(f"kubectl wait --for=condition=complete job/{job} --timeout=8m")


def first_sync(release: Release, _options: argparse.Namespace) -> None:
    release.sh(pages.code("create secret generic holdfast "))
    sync(release, 3)
    serve(release)
    await_record(release)


def sync_refuses_rename(release: Release, _options: argparse.Namespace) -> None:
    refusal = ""
    try:
        sync(release, 3, name="renamed")
    except AssertionError as error:
        refusal = str(error)

    assert "holdfast-fixed-name" in refusal and "immutable" in refusal, refusal
    assert release.sh("kubectl get statefulsets -o name").split() == ["statefulset.apps/holdfast"]
    release.healthy(3)


def sync_four(release: Release, _options: argparse.Namespace) -> None:
    with release.load():
        sync(release, 4)


def sync_unchanged(release: Release, _options: argparse.Namespace) -> None:
    """The same commit again drains the pod that `kubectl scale` has added."""
    with release.load():
        sync(release, 4)
        release.healthy(4)


def revert(release: Release, _options: argparse.Namespace) -> None:
    with release.load():
        sync(release, 3)
        release.healthy(3)


def sync_ends_outage(release: Release, _options: argparse.Namespace) -> None:
    stop_all_pods(release)
    sync(release, 3)
    release.healthy(3)
