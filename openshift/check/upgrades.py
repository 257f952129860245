"""What `helm upgrade` makes of a running release: the migration to peer mTLS, changed volumes, a scale-down, and finalizing."""

import shutil

from chart import KUBERNETES, OPENSHIFT, must, pod, render, secrets

# Every kind of pod that talks to peers.
EVERYTHING = {
    "form": "apart",
    "replicas": {"fit": "always"},
    "backup": {"enabled": True, "place": "s3://backups"},
    "provision": {"buckets": [{"name": "logs"}]},
    "cluster": {"format": 6},
}


def modes(made):
    """The values of HOLDFAST_PEER_TLS among all processes that have peers; None where it is unset."""
    found = set()
    for one in made.values():
        spec = one.get("spec", {})
        spec = spec.get("jobTemplate", {}).get("spec", spec).get("template", {}).get("spec", {})
        for container in spec.get("containers", []) + spec.get("initContainers", []):
            env = {entry["name"]: entry.get("value") for entry in container.get("env", [])}
            if "HOLDFAST_PEERS" in env:
                found.add(env.get("HOLDFAST_PEER_TLS"))
    return found


def running(made, name, component="replica", ready=True, phase="Running", release="shop"):
    labels = {"app.kubernetes.io/name": "holdfast", "app.kubernetes.io/instance": release, "app.kubernetes.io/component": component}
    status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(ready)}]}
    return {"metadata": {"name": name, "labels": labels}, "spec": pod(made), "status": status}


def replicas(made, count=3):
    return [running(made, f"shop-{at}") for at in range(count)]


def upgrade(made, pods, values=None, apis=KUBERNETES):
    """Upgrades a release that has these pods and the StatefulSet of `made`, or none."""
    cluster = {"Secret/shop": {"metadata": {}}, "Pod/": {"items": pods}}
    if made:
        cluster["StatefulSet/shop"] = made["StatefulSet", "shop"]
    return render(values, apis, cluster, upgrade=True)


def peer_tls():
    off, prefer, require = (render({"tls": {"peers": mode}}, KUBERNETES, {}) for mode in (False, "prefer", "require"))
    must([modes(made) for made in (off, prefer, require)] == [{None}, {"prefer"}, {"require"}], "obey tls.peers, and leave `off` unset")
    must(modes(render(EVERYTHING, KUBERNETES, {})) == {"require"}, "require peer mTLS on install")
    must(modes(render(EVERYTHING, KUBERNETES)) == {"prefer"}, "prefer peer mTLS if the pods cannot be seen")
    two = replicas(prefer, 2)
    others = [running(off, "old", "backup", phase="Succeeded"), running(off, "other-0", release="other"), {"metadata": {}, "status": {}}]
    for case, made, pods, wanted in (
        ("a plaintext release", off, replicas(off), "prefer"),
        ("a finished rollout", prefer, replicas(prefer) + others, "require"),
        ("an unfinished rollout", prefer, [*two, running(off, "shop-2")], "prefer"),
        ("a pod that is not ready", prefer, [*two, running(prefer, "shop-2", ready=False)], "prefer"),
        ("a missing pod", prefer, two, "prefer"),
        ("a plaintext backup", prefer, [*replicas(prefer), running(off, "backup", "backup")], "prefer"),
        ("a pod that is down under `require`", require, replicas(require, 2), "require"),
        ("a rollback that skipped `prefer`", off, [*replicas(require, 2), running(off, "shop-2", ready=False)], "prefer"),
        ("plaintext pods without their StatefulSet", None, replicas(off), "prefer"),
        ("mTLS pods without their StatefulSet", None, replicas(require), "require"),
    ):
        made = upgrade(made, pods, EVERYTHING)
        must(modes(made) == {wanted} and ("`helm upgrade --reuse-values` again" in made.notes) == (wanted == "prefer"), f"use `{wanted}` for {case}")
    must("will stall" in upgrade(off, replicas(off), {"tls": {"peers": "require"}}).notes, "warn of skipping `prefer`")
    # `--reuse-values` keeps the defaults of the older chart, which lack these values.
    older = {"tls": {"peers": None, "peerCertificates": None}, "provision": None, "zones": None}
    must(modes(upgrade(off, replicas(off), older)) == {"prefer"}, "upgrade with the values of an older chart")

    files = render(apis=OPENSHIFT, cluster={})
    must(modes(files) == {None} and pod(upgrade(files, replicas(files), apis=OPENSHIFT)) == pod(files), "keep certificate files")
    derived = upgrade(files, replicas(files), {"tls": {"peerCertificates": "derived"}}, OPENSHIFT)
    must("Delete all pods" in derived.notes, "warn of changing the source of certificates")
    own = upgrade(off, replicas(off), {"settings": {"peer_cert": "/own/tls.crt"}})
    must(modes(own) == {None}, "not weaken mTLS with the user's own certificates")
    s3 = upgrade(require, replicas(require), {"tls": {"mode": "secrets"}})
    must(modes(s3) == {"require"} and set(secrets(s3)) == {"secret", "tls"}, "keep derived certificates when S3 gets TLS")


def volumes():
    made = render({"replicas": {"storage": "1536Mi"}}, KUBERNETES, {})

    def change(**values):
        return upgrade(made, replicas(made), {"replicas": values})

    must(isinstance(change(storage="1.5Gi"), dict), "accept the same size in another unit")
    must("--cascade=orphan" in change(storage="2G"), "say how to grow volumes")
    must("cannot shrink" in change(storage="1Gi"), "refuse to shrink volumes")
    must("cannot change their class" in change(storage="1536Mi", storageClass="fast"), "explain a changed storage class")
    grown = upgrade(None, replicas(made, 5), {"replicas": {"storage": "2Gi"}})
    must(pod(grown) == pod(made), "restart no pod when volumes grow")
    must(("Job", "shop-pre-upgrade") in grown, "drain surplus pods while the StatefulSet is deleted")


def disks():
    two = {"disks": 2, "metadata": {"storage": "1Gi"}}
    made, single = render({"replicas": two}, KUBERNETES, {}), render({}, KUBERNETES, {})
    container = pod(made)["containers"][0]
    env = {entry["name"]: entry.get("value") for entry in container["env"]}
    claims = [claim["metadata"]["name"] for claim in made["StatefulSet", "shop"]["spec"]["volumeClaimTemplates"]]
    mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
    must([mounts[claim] for claim in claims] == ["/disks/disk1", "/disks/disk2", env["HOLDFAST_DISKS_METADATA"]], "mount every volume")
    must(env["HOLDFAST_DISKS"] == "/disks/disk{1...2}", "list the disks")
    must(not {"HOLDFAST_DATA", "HOLDFAST_SHARDS", "HOLDFAST_DISKS_CHECK"} & set(env), "leave the defaults of `disks` alone")

    def change(release, **values):
        return upgrade(release, replicas(release), {"replicas": values})

    must(isinstance(change(made, **two), dict), "upgrade a release with several disks")
    must("--cascade=orphan" in change(made, **two | {"disks": 3}), "say how to add disks")
    must("grep /metadata-" in change(made, disks=2, metadata={"storage": "2Gi"}), "grow only the metadata volumes")
    kept = render({"replicas": two, "secretName": "ours"}, cluster={"PersistentVolumeClaim/data-shop-0": {"metadata": {}}})
    for refused in (change(single, disks=2), change(made), change(made, disks=2), kept):
        must("would not find their data" in refused, "refuse a change of layout")


def scale_down():
    made = render({"replicas": {"count": 5}}, KUBERNETES, {})

    def drain(**values):
        job = upgrade(made, replicas(made, 5), {"replicas": {"count": 3} | values})["Job", "shop-pre-upgrade"]
        return job["spec"]["template"]["spec"]["containers"][0]["args"]

    must(drain() == ["cluster", "fit", "3"], "refuse shared zones by default")
    must(drain(allowSharedZones=None) == drain(), "refuse shared zones with the reused values of an older chart")
    must(drain(allowSharedZones=True) == [*drain(), "--allow-shared-zones"], "accept shared zones on request")


def finalize() -> None:
    for unset in ({}, {"cluster": {"format": None}}):
        must(("Job", "shop-finalize") not in render(unset), "leave a rollback possible unless cluster.format is set")
    for wrong in (4, "latest", True):
        must(isinstance(render({"cluster": {"format": wrong}}), str), f"refuse cluster.format {wrong!r}")

    made = render(EVERYTHING)
    job = made["Job", "shop-finalize"]
    template = job["spec"]["template"]
    must(template["spec"]["containers"][0]["args"][:5] == ["cluster", "finalize", "--yes", "--format", "6"], "finalize to the given format")
    must(pod(made) == pod(render(EVERYTHING | {"cluster": {}})), "restart no pod for finalizing")

    annotations = [made["Job", f"shop-{name}"]["metadata"]["annotations"] for name in ("post-upgrade", "finalize", "provision")]
    weights = [int(one.get("helm.sh/hook-weight", 0)) for one in annotations]
    must(weights[0] < weights[1] < weights[2], "finalize after a scale-down and before provisioning")
    must(annotations[1]["helm.sh/hook"] == "post-install,post-upgrade", "never finalize during a rollback")

    peers = made["NetworkPolicy", "shop"]["spec"]["ingress"][0]["from"][0]["podSelector"]["matchLabels"]
    must(peers.items() <= template["metadata"]["labels"].items(), "let the finalizing Job reach the replicas")


def check():
    if shutil.which("helm"):
        peer_tls()
        volumes()
        disks()
        scale_down()
        finalize()
