#!/usr/bin/env python3
"""Checks the manifests without a cluster.

    check.py            what is rendered is what the sources say, valid, and runs under restricted-v2
    check.py --render   renders anew (needs kubectl or kustomize, and helm): `make manifests`

Rendered objects stand in openshift/rendered, one file an overlay, also for `oc apply -f`. Without a renderer at hand a
digest of the sources tells whether somebody forgot to render.
"""

import hashlib
import json
import pathlib
import re
import shutil
import subprocess
import sys

import chart
import claims
import containers
import contracts
import features
import hooks
import jsonschema
import kubernetes_validate
import partners
import provision
import publishing
import subchart
import told
import upgrades
import workloads
import yaml
from problems import complain, noticed, problems

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent
RENDERED = ROOT / "rendered"
# The oldest and the newest Kubernetes that the documentation names (`told.promised` holds the documentation to it).
VERSIONS = ["1.30", "1.34"]
# Kinds of other APIs, each with its own schema or only looked at here.
FOREIGN = {
    "Route": "route-v1.schema.json",
    "ServiceMonitor": "service-monitor-v1.schema.json",
    "PrometheusRule": "prometheus-rule-v1.schema.json",
    "TLSRoute": "tls-route-v1.schema.json",
}
OBSERVABILITY = ROOT.parent / "observability"
CHART = ROOT / "helm" / "holdfast"
LABELS = "{app.kubernetes.io/name: holdfast, app.kubernetes.io/part-of: holdfast%s}"
CLUSTER_SCOPED = {
    "ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition", "Namespace", "PriorityClass", "StorageClass",
    "SecurityContextConstraints", "PersistentVolume", "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration",
}
# These variables hold the path or name of a key, not the key.
NAMES_OF_KEYS = {"HOLDFAST_TLS_KEY", "HOLDFAST_PEER_KEY", "HOLDFAST_KMS_DEFAULT_KEY", "HOLDFAST_KMS_SSE_S3_KEY"}
# For plain Kubernetes no security context constraint chooses the group of the volume.
MAY_SET_FSGROUP = {
    "dev", "kubernetes", "kubernetes-backup", "kubernetes-console", "kubernetes-gateway-api",
    "helm-gateway-api", "helm-kubernetes-console", "helm-kubernetes", "helm-kubernetes-three-pods",
}


def overlays():
    return sorted(path.name for path in (ROOT / "overlays").iterdir() if (path / "kustomization.yaml").exists())


def helm_forms():
    return sorted((ROOT / "helm" / "forms").glob("*.yaml")) if (ROOT / "helm").exists() else []


def digest():
    files = [path for path in ROOT.rglob("*") if path.is_file() and RENDERED not in path.parents and HERE not in path.parents]
    files = [path for path in files if path.suffix != ".md"]
    total = hashlib.sha256()
    for path in sorted(files):
        total.update(str(path.relative_to(ROOT)).encode() + b"\0" + path.read_bytes() + b"\0")
    return total.hexdigest()


def generated():
    """What is made of observability/: file → text."""
    alerts, dashboard = ((OBSERVABILITY / name).read_text() for name in ("alerts.yaml", "dashboard.json"))

    def indented(text, by):
        return "".join(f"{' ' * by}{line}".rstrip() + "\n" for line in text.splitlines())

    rule = (
        "# Generated from observability/alerts.yaml by `make manifests`.\n"
        "apiVersion: monitoring.coreos.com/v1\nkind: PrometheusRule\n"
        f"metadata:\n  name: holdfast\n  labels: {LABELS % ''}\nspec:\n{indented(alerts, 2)}"
    )
    board = (
        "# Generated from observability/dashboard.json by `make manifests`. Grafana's sidecar finds it by its label.\n"
        "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: holdfast-dashboard\n  labels: "
        + LABELS % ', grafana_dashboard: "1"' + f"\ndata:\n  holdfast.json: |\n{indented(dashboard, 4)}"
    )
    monitoring, files = ROOT / "components" / "monitoring", ROOT / "helm" / "holdfast" / "files"
    return {
        monitoring / "prometheus-rule.yaml": rule,
        monitoring / "dashboard.yaml": board,
        files / "alerts.yaml": alerts,
        files / "dashboard.json": dashboard,
    }


def run(command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        complain(" ".join(command), done.stderr.strip().splitlines()[-1] if done.stderr.strip() else "failed")
        return None
    return done.stdout


def kustomize(overlay):
    for tool in (["kubectl", "kustomize"], ["kustomize", "build"]):
        if shutil.which(tool[0]):
            return run([*tool, str(ROOT / "overlays" / overlay)])
    return None


def helm(form, release="holdfast", tests=False):
    """Tests are left out of the rendered files, where `oc apply` would run them."""
    if not shutil.which("helm"):
        return None
    return run(["helm", "template", release, str(CHART), "--namespace", "objects", "-f", str(form), *([] if tests else ["--skip-tests"])])


def objects(text):
    return [document for document in yaml.safe_load_all(text) if document]


def by_name(documents):
    return {(document["kind"], document["metadata"]["name"]): document for document in documents}


def validate(where, document):
    kind = document["kind"]
    if kind in FOREIGN:
        schema = json.loads((HERE / FOREIGN[kind]).read_text())
        for error in jsonschema.Draft202012Validator(schema).iter_errors(document):
            complain(where, f"{'/'.join(map(str, error.path))}: {error.message}")
        return
    for version in VERSIONS:
        try:
            kubernetes_validate.validate(document, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            complain(where, f"Kubernetes {version}: {'/'.join(map(str, error.path))}: {error.message}")
        except kubernetes_validate.utils.SchemaNotFoundError:
            complain(where, f"Kubernetes {version} has no {document['apiVersion']} {kind}")


def pod_template(document):
    if document["kind"] == "Pod":
        return document
    if document["kind"] in ("Deployment", "StatefulSet", "DaemonSet", "Job"):
        return document["spec"]["template"]
    if document["kind"] == "CronJob":
        return document["spec"]["jobTemplate"]["spec"]["template"]
    return None


def restricted(form, where, document):
    """The rules of restricted-v2 (and of the Pod Security Standard `restricted`), and ours on top."""
    if document["kind"] in CLUSTER_SCOPED:
        complain(where, "is cluster-scoped")
    if document["kind"] in ("Role", "RoleBinding") and not workloads.disables_bootstrap(document):
        complain(where, "grants rights that nothing needs")
    if document["kind"] == "Secret":
        complain(where, "ships a secret")
    if "namespace" in document["metadata"]:
        complain(where, "is bound to a namespace")
    template = pod_template(document)
    if template is None:
        return
    spec = template["spec"]

    def must(true, what):
        if not true:
            complain(where, what)

    pod = spec.get("securityContext", {})
    must(pod.get("runAsNonRoot") is True, "must run as non-root")
    must(pod.get("seccompProfile") == {"type": "RuntimeDefault"}, "must have the runtime's seccomp profile")
    for field in ("runAsUser", "runAsGroup", "supplementalGroups", "seLinuxOptions"):
        must(field not in pod, f"must leave {field} to the platform")
    if form not in MAY_SET_FSGROUP:
        must("fsGroup" not in pod, "must leave fsGroup to the platform")
    elif document["kind"] == "StatefulSet":
        must("fsGroup" in pod, "must set fsGroup, or its volume is not writable")
    for field in ("hostNetwork", "hostPID", "hostIPC"):
        must(not spec.get(field), f"must not use {field}")
    must(spec.get("automountServiceAccountToken") is False, "must mount no service account token")
    must(spec.get("enableServiceLinks") is False, "must not be told of all services in its environment")
    allowed = {"configMap", "secret", "emptyDir", "persistentVolumeClaim", "projected", "downwardAPI", "csi", "ephemeral"}
    volumes = {volume["name"] for volume in spec.get("volumes", [])}
    for volume in spec.get("volumes", []):
        kinds = set(volume) - {"name"}
        must(len(kinds) == 1 and kinds <= allowed, f"volume {volume['name']} must be of one allowed kind, is {kinds}")
    claims = {claim["metadata"]["name"] for claim in document["spec"].get("volumeClaimTemplates", [])}
    volumes |= claims
    for container in spec["containers"] + spec.get("initContainers", []):
        context = container.get("securityContext", {})
        must(context.get("allowPrivilegeEscalation") is False, "must not allow privilege escalation")
        must(context.get("readOnlyRootFilesystem") is True, "must have a read-only root file system")
        must(context.get("capabilities") == {"drop": ["ALL"]}, "must drop all capabilities and add none")
        must(not context.get("privileged"), "must not be privileged")
        must("runAsUser" not in context, "must leave runAsUser to the platform")
        must(all("hostPort" not in port for port in container.get("ports", [])), "must not use host ports")
        must(not container["image"].endswith(":latest") and ":" in container["image"], "must name an exact image tag")
        must({"cpu", "memory"} <= set(container["resources"]["requests"]), "must request cpu and memory")
        must("memory" in container["resources"]["limits"], "must limit memory")
        for mount in container.get("volumeMounts", []):
            must(mount["name"] in volumes, f"mounts {mount['name']}, which is no volume")
            must(mount["name"] in {"data", "backup-name", *claims} or mount.get("readOnly"), f"must mount {mount['name']} read-only")
        names = [entry["name"] for entry in container.get("env", [])]
        must(len(names) == len(set(names)), "names an environment variable twice")
        for at, entry in enumerate(container.get("env", [])):
            for used in re.findall(r"\$\((\w+)\)", entry.get("value", "")):
                must(used in names[:at], f"{entry['name']} uses $({used}) before it is defined")
        speaks = "HOLDFAST_PEERS" in names
        must(not speaks or "HOLDFAST_OTHER_CLUSTER_SECRET" in names, "must let the cluster secret be changed")
        for entry in container.get("env", []):
            secret = entry["name"].endswith(("_SECRET", "_SECRET_ID", "_PASSWORD", "_TOKEN", "_KEY")) and entry["name"] not in NAMES_OF_KEYS
            if entry["name"] in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
                # The keys of another S3, which are read from these variables alone.
                must("secretKeyRef" in entry.get("valueFrom", {}), f"{entry['name']} must come from a Secret")
            elif entry["name"] == "HOLDFAST_OTHER_CLUSTER_SECRET":
                # Mostly there is none; a file would have to be there.
                optional = entry.get("valueFrom", {}).get("secretKeyRef", {}).get("optional")
                must(optional is True, f"{entry['name']} must come from a Secret that may lack it")
            else:
                must(not secret, f"{entry['name']} must come from a file, not from the environment")


def consistent(where, documents):
    """Selectors find pods, references find what they name, ports have names."""
    pods = [pod_template(document) for document in documents if pod_template(document)]
    named = by_name(documents)

    def selects(selector):
        return any(selector.items() <= pod["metadata"]["labels"].items() for pod in pods)

    def port_known(port):
        ports = [port for pod in pods for container in pod["spec"]["containers"] for port in container["ports"]]
        return any(port in (known.get("name"), known["containerPort"]) for known in ports)

    for document in documents:
        kind, name = document["kind"], document["metadata"]["name"]
        at = f"{where}: {kind} {name}"
        spec = document.get("spec", {})
        if kind == "Service":
            if not selects(spec["selector"]):
                complain(at, "selects no pod")
            for port in spec["ports"]:
                if not port_known(port["targetPort"]):
                    complain(at, f"has no pod with port {port['targetPort']}")
        if template := pod_template(document):
            parts = template["spec"]["containers"] + template["spec"].get("initContainers", [])
            told = {source["configMapRef"]["name"] for part in parts for source in part.get("envFrom", []) if not source["configMapRef"].get("optional")}
            told |= {volume["configMap"]["name"] for volume in template["spec"].get("volumes", []) if "configMap" in volume}
            for missing in sorted(told - {name for kind, name in named if kind == "ConfigMap"}):
                complain(at, f"needs the ConfigMap {missing}, which is not there")
        if kind in ("PodDisruptionBudget", "StatefulSet", "Deployment") and not selects(spec["selector"]["matchLabels"]):
            complain(at, "selects no pod")
        if kind == "NetworkPolicy" and not selects(spec["podSelector"]["matchLabels"]):
            complain(at, "selects no pod")
        if kind == "NetworkPolicy" and (spec.get("policyTypes") != ["Ingress", "Egress"] or not spec.get("egress")):
            complain(at, "must bound both what comes in and what goes out")
        if kind == "StatefulSet" and ("Service", spec["serviceName"]) not in named:
            complain(at, f"has no service {spec['serviceName']}")
        if kind == "HorizontalPodAutoscaler":
            target = (spec["scaleTargetRef"]["kind"], spec["scaleTargetRef"]["name"])
            if target not in named:
                complain(at, f"scales {target}, which is not there")
            elif "replicas" in named[target]["spec"]:
                complain(at, "fights with a fixed number of replicas")
        if kind == "ConfigMap" and name.endswith("-dashboard"):
            shown = [json.loads(text) for text in document["data"].values()]
            if shown != [json.loads((OBSERVABILITY / "dashboard.json").read_text())]:
                complain(at, "is not observability/dashboard.json")
        if kind == "PrometheusRule" and spec != yaml.safe_load((OBSERVABILITY / "alerts.yaml").read_text()):
            complain(at, "is not observability/alerts.yaml")
        if kind == "ServiceMonitor":
            scraped(at, spec, documents)
        backends = [ref["name"] for rule in spec.get("rules", []) for ref in rule.get("backendRefs", [])]
        if any(("Service", backend) not in named for backend in backends):
            complain(at, "leads nowhere")
        if kind == "Route" and ("Service", spec["to"]["name"]) not in named:
            complain(at, "leads nowhere")


def policies_for(template, documents):
    labels = template["metadata"]["labels"].items()
    policies = [document["spec"] for document in documents if document["kind"] == "NetworkPolicy"]
    return [policy for policy in policies if policy["podSelector"]["matchLabels"].items() <= labels]


def resolves(where, documents):
    """Pods whose way out is bounded find names all the same, also by a resolver that no selector finds."""
    for document in documents:
        if not (template := pod_template(document)) or workloads.disables_bootstrap(document):
            continue
        policies = policies_for(template, documents)
        anywhere = [rule for policy in policies for rule in policy["egress"] if "to" not in rule]
        if policies and not {(53, "UDP"), (53, "TCP")} <= {(port["port"], port["protocol"]) for rule in anywhere for port in rule["ports"]}:
            complain(where, f"no NetworkPolicy lets the pods of {document['metadata']['name']} ask the node's own resolver")


def scraped(at, monitor, documents):
    """Prometheus finds every pod once, and is let in."""
    port = monitor["endpoints"][0]["port"]
    services = [
        document for document in documents
        if document["kind"] == "Service"
        and monitor["selector"]["matchLabels"].items() <= document["metadata"]["labels"].items()
        and any(known["name"] == port for known in document["spec"]["ports"])
    ]
    for document in documents:
        if not (template := pod_template(document)) or document["kind"] in ("Job", "CronJob") or workloads.disables_bootstrap(document):
            continue
        labels = template["metadata"]["labels"]
        times = sum(service["spec"]["selector"].items() <= labels.items() for service in services)
        if times != 1:
            complain(at, f"scrapes the pods of {document['metadata']['name']} {times} times")
        policies = policies_for(template, documents)
        lets = [
            rule for policy in policies for rule in policy.get("ingress", [])
            if any(known["port"] in (port, 9002) for known in rule["ports"])
            and any(peer.get("namespaceSelector") == {} for peer in rule.get("from", [{"namespaceSelector": {}}]))
        ]
        if policies and not lets:
            complain(at, f"no NetworkPolicy lets Prometheus into the pods of {document['metadata']['name']}")


def configured(where, documents):
    """The binary understands every variable (its list is in the documentation, generated from the code)."""
    table = (ROOT.parent / "docs" / "configuration.md").read_text()
    for document in documents:
        template = pod_template(document)
        names = set(document.get("data", {})) if document["kind"] == "ConfigMap" else set()
        for container in template["spec"]["containers"] + template["spec"].get("initContainers", []) if template else []:
            names |= {entry["name"] for entry in container.get("env", [])}
        for name in sorted(names):
            if name.startswith("HOLDFAST_") and f"`{name}`" not in table:
                complain(where, f"{name} is no key of Holdfast")


def check(form, text):
    documents = objects(text)
    if len(by_name(documents)) != len(documents):
        complain(form, "has an object twice")
    for document in documents:
        where = f"{form}: {document['kind']} {document['metadata']['name']}"
        validate(where, document)
        restricted(form, where, document)
        workloads.check_object(form, document)
    consistent(form, documents)
    resolves(form, documents)
    configured(form, documents)
    workloads.bootstrap_rights(form, documents)
    return len(documents)


def named():
    """What people read names what is made; the notes do whatever the release is called."""
    forms = [RENDERED / f"{form}.yaml" for form in [*sorted(MAY_SET_FSGROUP), "helm-finalized", "helm-provisioned", "openshift-passthrough"]]
    told.reference(overlays() + [form.stem for form in helm_forms()])
    told.page([document for form in forms if form.exists() for document in objects(form.read_text())])
    for form in helm_forms() if shutil.which("helm") else []:
        told.notes(CHART, form, objects(helm(form, "shop") or ""))


def tested():
    """The pod of `helm test` obeys the same rules as the others, and `--logs` finds it and its one container."""
    for form in helm_forms() if shutil.which("helm") else []:
        pod = by_name(objects(helm(form, tests=True) or "")).get(("Pod", "holdfast-test"))
        where = f"helm-{form.stem}: test"
        if not pod:
            complain(where, "is missing")
            continue
        if pod["metadata"]["annotations"]["helm.sh/hook-delete-policy"] != "before-hook-creation" or len(pod["spec"]["containers"]) != 1:
            complain(where, "must outlast the test and have one container, or `helm test --logs` fails")
        validate(where, pod)
        restricted(form.stem, where, pod)
        configured(where, [pod])


def self_test():
    """A check that finds nothing is worth nothing: every rule is shown an object that breaks it."""
    documents = objects((RENDERED / "openshift-monitored.yaml").read_text())
    good = next(document for document in documents if document["kind"] == "StatefulSet")
    route = next(document for document in documents if document["kind"] == "Route")

    def broken(change, of=good):
        copy = json.loads(json.dumps(of))
        change(copy)
        return noticed(lambda: (validate("self-test", copy), restricted("openshift", "self-test", copy)))

    def spec(document):
        return document["spec"]["template"]["spec"]

    def container(document):
        return spec(document)["containers"][0]

    def other(document):
        return next(entry for entry in container(document)["env"] if entry["name"] == "HOLDFAST_OTHER_CLUSTER_SECRET")

    mutants = {
        "user": lambda d: spec(d)["securityContext"].update(runAsUser=0),
        "group": lambda d: spec(d)["securityContext"].update(fsGroup=0),
        "root": lambda d: spec(d)["securityContext"].pop("runAsNonRoot"),
        "seccomp": lambda d: spec(d)["securityContext"].pop("seccompProfile"),
        "token": lambda d: spec(d).pop("automountServiceAccountToken"),
        "host network": lambda d: spec(d).update(hostNetwork=True),
        "host path": lambda d: spec(d)["volumes"].append({"name": "x", "hostPath": {"path": "/"}}),
        "escalation": lambda d: container(d)["securityContext"].pop("allowPrivilegeEscalation"),
        "writable": lambda d: container(d)["securityContext"].update(readOnlyRootFilesystem=False),
        "capability": lambda d: container(d)["securityContext"].update(capabilities={"drop": ["ALL"], "add": ["NET_ADMIN"]}),
        "privileged": lambda d: container(d)["securityContext"].update(privileged=True),
        "tag": lambda d: container(d).update(image="holdfast:latest"),
        "secret in the environment": lambda d: container(d)["env"].append({"name": "HOLDFAST_CLUSTER_SECRET", "value": "x"}),
        "one secret for ever": lambda d: container(d)["env"].remove(other(d)),
        "a second secret that must be there": lambda d: other(d)["valueFrom"]["secretKeyRef"].pop("optional"),
        "a variable used too early": lambda d: container(d)["env"].insert(0, {"name": "X", "value": "$(POD_NAME)"}),
        "typo": lambda d: d["spec"].update(replica=3),
        "type": lambda d: d["spec"].update(replicas="three"),
        "namespace": lambda d: d["metadata"].update(namespace="default"),
        "cluster scope": lambda d: d.update(kind="ClusterRole"),
    }
    for name, change in mutants.items():
        if not broken(change):
            complain("self-test", f"nothing notices: {name}")
    for name, change in {
        "termination": lambda d: d["spec"]["tls"].update(termination="none"),
        "service": lambda d: d["spec"]["to"].pop("name"),
        "typo": lambda d: d["spec"].update(hostname="x"),
    }.items():
        if not broken(change, route):
            complain("self-test", f"nothing notices in a Route: {name}")
    nightly = next(d for d in objects((RENDERED / "openshift-backup.yaml").read_text()) if d["kind"] == "CronJob")
    for name, change in {
        "root": lambda d: pod_template(d)["spec"]["securityContext"].pop("runAsNonRoot"),
        "a token": lambda d: pod_template(d)["spec"].pop("automountServiceAccountToken"),
        "a writable gateway": lambda d: pod_template(d)["spec"]["initContainers"][0].pop("securityContext"),
        "a key in the open": lambda d: pod_template(d)["spec"]["containers"][0].update(env=[{"name": "AWS_SECRET_ACCESS_KEY", "value": "x"}]),
        "a secret in the environment": lambda d: pod_template(d)["spec"]["initContainers"][0]["env"].append({"name": "HOLDFAST_ADMIN_TOKEN", "value": "x"}),
    }.items():
        if not broken(change, nightly):
            complain("self-test", f"nothing notices in a CronJob: {name}")
    monitor, rule = (next(d for d in documents if d["kind"] == kind) for kind in ("ServiceMonitor", "PrometheusRule"))
    for name, of, change in (
        ("a port of a ServiceMonitor", monitor, lambda d: d["spec"]["endpoints"][0].pop("port")),
        ("a typo in a ServiceMonitor", monitor, lambda d: d["spec"].update(endpoint=[])),
        ("a rule without severity", rule, lambda d: d["spec"]["groups"][0]["rules"][0].pop("labels")),
        ("a rule without runbook", rule, lambda d: d["spec"]["groups"][0]["rules"][0]["annotations"].pop("runbook_url")),
    ):
        if not broken(change, of):
            complain("self-test", f"nothing notices: {name}")

    def inconsistent(change):
        copy = json.loads(json.dumps(documents))
        change({(d["kind"], d["metadata"]["name"]): d for d in copy})
        return noticed(lambda: (consistent("self-test", copy), resolves("self-test", copy)))

    wholes = {
        "nobody scraped": lambda named: named["Service", "holdfast-peers"]["spec"]["ports"].pop(),
        "scraped twice": lambda named: named["Service", "holdfast"]["spec"]["ports"].append({"name": "ops", "port": 9002, "targetPort": "ops"}),
        "Prometheus shut out": lambda named: named["NetworkPolicy", "holdfast-replica"]["spec"]["ingress"].pop(1),
        "names from pods alone": lambda named: named["NetworkPolicy", "holdfast-replica"]["spec"]["egress"][1].update(to=[{"namespaceSelector": {}}]),
        "pods that may reach anything": lambda named: named["NetworkPolicy", "holdfast-replica"]["spec"].update(policyTypes=["Ingress"]),
        "settings from nowhere": lambda named: named.pop(("ConfigMap", "holdfast-ca"))["metadata"].update(name="other"),
        "another alert": lambda named: named["PrometheusRule", "holdfast"]["spec"]["groups"][0]["rules"].pop(),
        "another dashboard": lambda named: named["ConfigMap", "holdfast-dashboard"]["data"].update({"holdfast.json": "{}"}),
        "a Route to nowhere": lambda named: named["Route", "holdfast"]["spec"]["to"].update(name="other"),
    }
    for name, change in wholes.items():
        if not inconsistent(change):
            complain("self-test", f"nothing notices: {name}")

    more = containers.self_test()
    if not noticed(lambda: told.promised(["1.27", VERSIONS[-1]])):
        complain("self-test", "nothing notices: an older Kubernetes in the documentation")
    if told.unknown("holdfast-peers holdfast-0 holdfast-nobody", documents) != ["holdfast-nobody"]:
        complain("self-test", "nothing notices: a name in the documentation that nothing has")
    return len(mutants) + 3 + 5 + 4 + len(wholes) + more + 2


def main():
    rendering = "--render" in sys.argv[1:]
    RENDERED.mkdir(exist_ok=True)
    for path, text in generated().items():
        if rendering:
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            complain(str(path.relative_to(ROOT)), "is not what observability/ says: `make manifests`")
    forms = {overlay: (lambda overlay=overlay: kustomize(overlay)) for overlay in overlays()}
    forms |= {f"helm-{form.stem}": (lambda form=form: helm(form)) for form in helm_forms()}
    count = 0
    for form, render in forms.items():
        path, text = RENDERED / f"{form}.yaml", render()
        if rendering:
            if text is None:
                complain(form, "cannot be rendered here")
                continue
            path.write_text(text)
        elif text is not None and (not path.exists() or by_name(objects(text)) != by_name(objects(path.read_text()))):
            complain(form, "openshift/rendered is stale: `make manifests`")
        if path.exists():
            count += check(form, path.read_text())
        else:
            complain(form, "has never been rendered: `make manifests`")
    for path in RENDERED.glob("*.yaml"):
        if path.stem not in forms:
            complain(path.name, "is rendered from nothing")
    record = RENDERED / "SOURCES.sha256"
    if rendering:
        record.write_text(digest() + "\n")
    elif not record.exists() or record.read_text().strip() != digest():
        complain("openshift/rendered", "the sources have changed since it was rendered: `make manifests`")
    containers.check()
    told.promised(VERSIONS)
    named()
    hooks.check()
    tested()
    chart.check()
    claims.check(check)
    contracts.check()
    subchart.check()
    workloads.check()
    publishing.check()
    features.check()
    upgrades.check()
    provision.check()
    partners.check()
    mutants = self_test()
    for problem in problems:
        print(problem, file=sys.stderr)
    print(f"{len(forms)} forms, {count} objects, {mutants} mutants, {len(problems)} problems")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
