"""Steps that operate a running release. A step may return a remark for the table."""

import pages
from namespace import Skipped, as_owner

CHART = "openshift/helm/holdfast"


def identities(release):
    return {pod["metadata"]["uid"] for pod in release.pods().values()}


def restart(release, times):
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
    release.healthy()
    return f"{times} × 3 pods; longest time without a write {clients.gap[0]:.1f} s"


def rolling_restart(release, options):
    """Each restart follows the previous one immediately."""
    return restart(release, options.restarts)


def rolling_restart_once(release, _options):
    return restart(release, 1)


def cold_start(release, _options):
    """All pods stop together, and start with new addresses while DNS still has the old ones."""
    with release.load(outage=True) as clients:
        release.sh("kubectl delete pods -l app.kubernetes.io/component=replica")
        release.healthy()
    release.verify()
    return f"outage of {clients.gap[0]:.0f} s"


def reinstall(release, _options):
    """Uninstalling keeps the Secret and the data."""
    secret, cluster = release.namespace.secret("holdfast"), release.status()["cluster"]
    release.sh("helm uninstall holdfast --wait --cascade foreground")
    assert not release.pods(), "pods are left after uninstalling"
    release.sh(pages.code("helm install holdfast"))
    assert release.healthy()["cluster"] == cluster, "a new cluster was bootstrapped"
    assert release.namespace.secret("holdfast") == secret, "the Secret changed"
    release.reachable()
    release.verify()


def upgrade(release, _options):
    """`--reuse-values` is the harder case: it also keeps the old chart's defaults, so that new values are missing."""
    before = identities(release)
    release.sh(f"helm get values holdfast -o yaml >ours.yaml && helm upgrade holdfast {CHART} -f ours.yaml --dry-run=server")
    with release.load():
        release.sh(f'helm upgrade holdfast {CHART} --reuse-values --set image.repository="$IMAGE"')
        release.healthy()
    assert not before & identities(release), "a pod was not replaced"


def resize(release, count):
    command = pages.adapt(pages.code("--set replicas.count=3"), {"…": f"holdfast {CHART} --reuse-values", "count=3": f"count={count}"})
    release.sh(command)


def scale_up(release, _options):
    with release.load():
        resize(release, 5)
        release.healthy(5)


def scale_down(release, _options):
    with release.load():
        resize(release, 3)
        release.healthy(3)


def lost_volume(release, _options):
    volume = release.namespace.get("pvc data-holdfast-1")["spec"]["volumeName"]
    with release.load():
        release.sh(pages.code("delete pvc data-holdfast-1"))
        release.healthy()
    assert release.namespace.get("pvc data-holdfast-1")["spec"]["volumeName"] != volume, "the pod kept its volume"


def grow_volumes(release, _options):
    pass


def dead_machine(release, options):
    pass


def backup(release, _options):
    pass
