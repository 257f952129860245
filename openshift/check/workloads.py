"""The image of the pods, the restart of a hung one, and the steps of a backup, in the chart and in the overlays."""

import shutil

import yaml
from chart import CHART, KUBERNETES, must, pod, render
from problems import complain

VERSION = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
BACKUP = {"enabled": True, "place": "s3://backups"}
RESTART_SECONDS = 120
# The kubelet adds this after a stop hook that has used up the grace period.
MINIMUM_GRACE_SECONDS = 2


def images() -> None:
    def tag(image: dict, **values: object) -> str:
        made = render({"image": image} | values)
        return pod(made)["containers"][0]["image"].split(":")[1] if isinstance(made, dict) else made

    defaults = yaml.safe_load((CHART / "values.yaml").read_text())
    must(not defaults["image"]["tag"], "have no default tag, which `--reuse-values` would pass on")
    must(tag({"tag": ""}) == tag({}) == VERSION, "default to the image of its appVersion")
    must(tag({"tag": "0.3.0"}) == "0.3.0", "keep a pinned tag")

    # `--reuse-values` replaces the defaults, and null removes those that an older chart lacks.
    reused = {"keepTag": None}
    must(tag(reused | {"tag": "0.3.0"}) == VERSION, "replace the default tag of chart 0.3.0")
    for pinned in "0.2.0", "0.3.0-patched":
        must(tag(reused | {"tag": pinned}) == pinned, f"keep the tag {pinned} of a release of chart 0.3.0")
    must(tag(reused | {"tag": "0.3.0"}, signatureV2=None) == "0.3.0", "keep 0.3.0 where it cannot be a default")


def restarts(where: str, spec: dict) -> None:
    for container in spec["containers"]:
        probe = container["livenessProbe"]
        period, timeout = probe["periodSeconds"], probe["timeoutSeconds"]
        noticed = max(period, timeout) * probe["failureThreshold"] + timeout
        grace = probe.get("terminationGracePeriodSeconds", spec.get("terminationGracePeriodSeconds", 30))

        if noticed + grace + MINIMUM_GRACE_SECONDS > RESTART_SECONDS:
            complain(where, f"must restart a hung process within {RESTART_SECONDS} s")
        if probe["httpGet"]["path"] != "/health/live" or period * probe["failureThreshold"] < 60:
            complain(where, "must not restart a process that is merely slow")
        if container["startupProbe"].get("terminationGracePeriodSeconds") != grace:
            complain(where, "must kill a process that hangs during its start as quickly")


def mounted(spec: dict, container: dict, path: str) -> dict:
    """The volume that has this file; empty if there is none."""
    mounts = [mount["name"] for mount in container.get("volumeMounts", []) if path.startswith(mount["mountPath"] + "/")]
    return next((volume for volume in spec["volumes"] if volume["name"] in mounts), {})


def variable(container: dict, name: str) -> str:
    return next((entry["value"] for entry in container["env"] if entry["name"] == name), "")


def backup_steps(cron_job: dict) -> tuple[dict, list[dict]]:
    spec = cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    return spec, [one for one in spec["initContainers"] + spec["containers"] if one["args"][0] == "backup"]


def verifies_its_backup(where: str, cron_job: dict) -> None:
    spec, steps = backup_steps(cron_job)
    path = variable(steps[0], "BACKUP_NAME_FILE")
    for step in steps:
        if variable(step, "BACKUP_NAME_FILE") != path or "emptyDir" not in mounted(spec, step, path):
            complain(where, f"{step['name']} must share the name of the backup with the other steps")


def private_ca() -> None:
    ca = {"configMapName": "store-ca", "key": "root.pem"}
    source = {"configMap": {"name": "store-ca", "items": [{"key": "root.pem", "path": "ca.crt"}]}}
    made = render({"backup": BACKUP | {"ca": ca}, "restore": {"from": "s3://backups", "ca": ca}}, KUBERNETES)
    if isinstance(made, str):
        must(False, f"accept the CA of a backup store: {made}")
        return

    spec, steps = backup_steps(made["CronJob", "shop-backup"])
    for owner, container in [*((spec, step) for step in steps), (pod(made), pod(made)["containers"][0])]:
        path = variable(container, "SSL_CERT_FILE")
        trusts = path.endswith("/ca.crt") and mounted(owner, container, path).get("projected") == {"sources": [source]}
        must(trusts, f"let {container['name']} trust the store's CA")

    must("SSL_CERT_FILE" not in str(render({"backup": BACKUP | {"ca": None}})), "trust the image's CAs by default")
    must("only one" in render({"backup": BACKUP | {"ca": ca | {"secretName": "x"}}}), "refuse two sources of a CA")


def overlay_ca(where: str, cron_job: dict) -> None:
    spec, steps = backup_steps(cron_job)
    for step in steps:
        if not mounted(spec, step, "/etc/holdfast/backup-ca/ca.crt").get("secret", {}).get("optional"):
            complain(where, f"{step['name']} must have the store's CA if there is one")


def disables_bootstrap(document: dict) -> bool:
    """Whether an object belongs to the pod that disables bootstrap, which talks only to the Kubernetes API."""
    return document["metadata"].get("labels", {}).get("app.kubernetes.io/component") == "bootstrap"


def bootstrap_rights(form: str, documents: list[dict]) -> None:
    """Every cluster is recorded where its pods look, by a pod that may change nothing else and has no Secret."""
    own = {one["kind"]: one for one in documents if disables_bootstrap(one)}
    for stateful_set in (
        one for one in documents if one["kind"] == "StatefulSet" and "HOLDFAST_RESTORE_FROM" not in str(one)
    ):
        name, replica = stateful_set["metadata"]["name"], stateful_set["spec"]["template"]["spec"]
        rules = [
            {"apiGroups": ["apps"], "resources": ["statefulsets"], "resourceNames": [name], "verbs": ["get"]},
            {
                "apiGroups": [""],
                "resources": ["configmaps"],
                "resourceNames": [f"{name}-bootstrap"],
                "verbs": ["get", "patch"],
            },
        ]
        record = next(
            one for one in documents if (one["kind"], one["metadata"]["name"]) == ("ConfigMap", f"{name}-bootstrap")
        )

        if not {"ServiceAccount", "Role", "RoleBinding", "Deployment", "NetworkPolicy"} <= set(own):
            complain(form, "must disable bootstrap once the cluster exists")
        elif own["Role"]["rules"] != rules or "secret" in str(own["Deployment"]).lower():
            complain(form, "must give the pod that disables bootstrap nothing else")
        if (
            record.get("data")
            or {"configMapRef": {"name": f"{name}-bootstrap"}} not in replica["containers"][0]["envFrom"]
        ):
            complain(form, "must let the replicas read a record that no manifest owns")
        if replica["serviceAccountName"] != name:
            complain(form, "must give the replicas no rights")


def check_object(form: str, document: dict) -> None:
    """Checks one object of a rendered form."""
    where = f"{form}: {document['kind']} {document['metadata']['name']}"
    if document["kind"] in ("StatefulSet", "Deployment") and not disables_bootstrap(document):
        restarts(where, document["spec"]["template"]["spec"])
    if document["kind"] == "CronJob":
        verifies_its_backup(where, document)
        if not form.startswith("helm-"):
            overlay_ca(where, document)


def check() -> None:
    if shutil.which("helm"):
        images()
        private_ca()
