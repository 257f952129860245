"""What the chart makes of the cluster that it finds, and of its values."""

import json
import pathlib
import re
import shutil
import subprocess
import tempfile

import kubernetes_validate
import yaml
from problems import complain

CHART = pathlib.Path(__file__).resolve().parents[1] / "helm" / "holdfast"
KUBERNETES = ["v1/Service"]
OPENSHIFT = [*KUBERNETES, "route.openshift.io/v1", "security.openshift.io/v1"]
# Replaces `lookup`, which finds nothing under `helm template`.
LOOKUP = """{{- define "lookup" }}{{ get (%s | fromJson) (printf "%%s/%%s" (index . 1) (index . 3)) | default dict | toJson }}{{ end }}"""
# `helm template` does not print the notes, so they are rendered as an object.
NOTES = """{kind: Notes, apiVersion: v1, metadata: {name: notes}, text: {{ include "notes" . | toJson }}}"""
LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class Release(dict):
    notes = ""


def render(values=None, apis=(), cluster=None, upgrade=False, version="1.34.0"):
    """The objects of the release `shop` by kind and name, and its notes, or Helm's error.

    `cluster` maps KIND/NAME to existing objects, and KIND/ to lists."""
    with tempfile.TemporaryDirectory() as directory:
        chart = shutil.copytree(CHART, pathlib.Path(directory) / "chart")
        templates = chart / "templates"
        notes = (templates / "NOTES.txt").read_text()
        (templates / "_notes.tpl").write_text('{{ define "notes" }}' + notes + "{{ end }}")
        (templates / "notes.yaml").write_text(NOTES)
        if cluster is not None:
            for template in templates.iterdir():
                template.write_text(with_fake_lookup(template.read_text()))
            found = json.dumps(json.dumps({"ServiceAccount/": {"items": []}, **cluster}))
            (templates / "_lookup.tpl").write_text(LOOKUP % found)
        command = ["helm", "template", "shop", str(chart), "--namespace=default", "-f", "-", "--kube-version", version, *(f"--api-versions={api}" for api in apis)]
        done = subprocess.run(command + ["--is-upgrade"] * upgrade, input=json.dumps(values or {}), capture_output=True, text=True, check=False)
    if done.returncode:
        return done.stderr
    made = Release({(one["kind"], one["metadata"]["name"]): one for one in yaml.load_all(done.stdout, LOADER) if one})
    made.notes = made.pop(("Notes", "notes"))["text"]
    return made


def with_fake_lookup(text):
    return re.sub(r'lookup ("\S+" "\w+" (?:\$namespace|"") (?:\([^()]*\)|[^\s()]+))', r'include "lookup" (list \1) | fromJson', text)


def pod(made):
    return made["StatefulSet", "shop"]["spec"]["template"]["spec"]


def secrets(made):
    """The Secrets that replicas mount, by volume."""
    return {volume["name"]: volume["secret"]["secretName"] for volume in pod(made)["volumes"] if "secret" in volume}


def must(true, what):
    if not true:
        complain("chart", f"must {what}")


def platforms():
    plain, openshift = render(apis=KUBERNETES), render(apis=OPENSHIFT)
    must(("Route", "shop") not in plain and set(secrets(plain)) == {"secret"}, "need no Route API or certificates on Kubernetes")
    must(pod(plain)["securityContext"].get("fsGroup") == 1001, "make the volume writable on Kubernetes")
    must(("Route", "shop") in openshift and "peer-tls" in secrets(openshift), "use a Route and TLS on OpenShift")
    must("fsGroup" not in pod(openshift)["securityContext"], "leave fsGroup to OpenShift")
    must(render() == openshift, "assume OpenShift if the APIs are unknown")
    route = render(apis=[*KUBERNETES, "route.openshift.io/v1"])["Route", "shop"]
    must(route["spec"]["tls"]["termination"] == "edge", "terminate TLS at the Route if the pods have none")
    values = yaml.safe_load((CHART.parent / "forms" / "gateway-api.yaml").read_text())
    must(("TLSRoute", "shop") not in render(values, KUBERNETES), "make no TLSRoute without its API")
    must(("TLSRoute", "shop") in render(values, [*KUBERNETES, "gateway.networking.k8s.io/v1/TLSRoute"]), "make a TLSRoute with its API")


def credentials():
    def generates(made):
        return any(kind == "Secret" for kind, _ in made)

    exists = {"metadata": {}}
    first, second = (render(apis=OPENSHIFT, cluster={}) for _ in range(2))
    secret = first["Secret", "shop"]
    must(secret["stringData"] != second["Secret", "shop"]["stringData"], "generate random secrets")
    must(secret["metadata"]["annotations"] == {"helm.sh/hook": "pre-install"}, "keep the Secret out of upgrade, rollback and uninstall")
    must(all(name.startswith("shop") for name in [*secrets(first).values(), *(name for _, name in first)]), "name everything after the release")
    must(not generates(render(apis=OPENSHIFT)), "generate no Secret without a cluster")
    must(not generates(render(cluster={"Secret/shop": exists})), "keep an existing Secret")
    named = render({"secretName": "ours"}, cluster={})
    must(not generates(named) and secrets(named)["secret"] == "ours", "use the named Secret")
    must("original cluster secret" in render(cluster={"PersistentVolumeClaim/data-shop-0": exists}), "generate no Secret for old volumes")
    must("original cluster secret" in render(cluster={}, upgrade=True), "generate no Secret on upgrade")
    # Earlier charts called the Secrets `holdfast…`, whatever the release's name.
    old = render()
    upgraded = render(apis=OPENSHIFT, cluster={"Secret/holdfast": exists} | {"/".join(key): one for key, one in old.items() if key[0] in ("StatefulSet", "Service")}, upgrade=True)
    must(secrets(old)["secret"] == "holdfast" and pod(upgraded) == pod(old), "keep the Secrets of an installed release")


def common_values():
    same = {
        "imagePullSecrets": [{"name": "registry"}],
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "storage", "operator": "Exists"}],
        "priorityClassName": "high",
    }
    nodes = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "rack", "operator": "Exists"}]}]}}
    values = same | {
        "form": "apart",
        "replicas": {"fit": "always"},
        "backup": {"enabled": True, "place": "s3://backups"},
        "provision": {"users": [{"name": "app"}]},
        "memory": "300MiB",
        "encryption": {"secretName": "keys"},
        "trustedProxies": ["10.0.0.0/8", "fd00::/8"],
        "settings": {"scrub_bytes": 20971520, "log-format": "text", "profiles": False, "region": "overridden"},
        "extraEnv": [{"name": "HOLDFAST_REGION", "value": "eu"}],
        "extraEnvFrom": [{"secretRef": {"name": "more", "optional": True}}],
        "extraVolumes": [{"name": "more", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
        "affinity": {"nodeAffinity": nodes},
        "commonLabels": {"team": "storage"},
        "podLabels": {"tier": "data"},
        "podAnnotations": {"note": "x"},
        "service": {"type": "LoadBalancer", "annotations": {"note": "x"}, "nodePort": 30900},
    }
    made = render(values)
    for (kind, name), one in made.items():
        must(one["metadata"]["labels"].get("team") == "storage", f"label {kind} {name}")
        if kind != "Route":
            kubernetes_validate.validate(one, "1.34", strict=True)
        spec = one.get("spec", {})
        if not (template := spec.get("jobTemplate", {}).get("spec", spec).get("template")):
            continue
        spec, metadata = template["spec"], template["metadata"]
        must(all(spec.get(key) == value for key, value in same.items()) and spec["affinity"]["nodeAffinity"] == nodes, f"schedule {name}")
        must(metadata["labels"].get("tier") == "data" and metadata["annotations"] == {"note": "x"}, f"label and annotate the pods of {name}")
        # It runs neither a node nor a gateway, so it gets none of their settings and Secrets.
        if name == "shop-bootstrap":
            continue
        process = (spec.get("initContainers") or spec["containers"])[0]
        env = {entry["name"].removeprefix("HOLDFAST_"): entry.get("value") for entry in process["env"]}
        wanted = {"SCRUB_BYTES": "20971520", "LOG_FORMAT": "text", "PROFILES": "false", "REGION": "eu"}
        wanted["MEMORY"] = None if "Job" in kind else "300MiB"
        wanted["TRUSTED_PROXIES"] = None if kind == "StatefulSet" else "10.0.0.0/8,fd00::/8"
        must(len(env) == len(process["env"]) and all(env.get(key) == value for key, value in wanted.items()), f"pass the settings to {name}")
        must(("ENCRYPTION_KEYS_FILE" in env) == ("'keys'" in str(spec["volumes"])) == (kind != "StatefulSet"), f"give encryption keys to gateways only: {name}")
        for key, found in (("extraVolumes", spec["volumes"]), ("extraVolumeMounts", process["volumeMounts"]), ("extraEnvFrom", process["envFrom"])):
            must(values[key][0] in found, f"pass {key} to {name}")
    must("podAntiAffinity" in pod(made)["affinity"], "keep replicas apart when nodeAffinity is set")
    service = made["Service", "shop"]
    must(service["spec"]["type"] == "LoadBalancer" and len(service["metadata"]["annotations"]) == 2, "configure the Service")
    must([port["name"] for port in service["spec"]["ports"]] == ["s3"] and ("Service", "shop-ops") in made, "keep the ops port inside the cluster")
    must("is a secret" in render({"settings": {"admin_token": "x"}}), "refuse secrets in settings")
    must("app.kubernetes.io/name" in render({"podLabels": {"app.kubernetes.io/name": "x"}}), "refuse labels that selectors use")


def proxies():
    def notes(apis=OPENSHIFT, **values):
        return render(values, apis).notes

    edge, passthrough = {"termination": "edge"}, {"termination": "passthrough"}
    made = render(apis=OPENSHIFT)
    must("TRUSTED_PROXIES" not in str(made), "trust no proxy by default")
    must("trustedProxies is empty" in made.notes and "SSE-C" not in made.notes, "say that policies see the router")
    must("SSE-C is refused" in notes(route=edge), "say what edge termination breaks")
    must("SSE-C is refused" in notes(KUBERNETES, ingress={"enabled": True, "host": "s3.example.com"}), "say what TLS at an Ingress breaks")
    must("proxy" not in notes(route=edge, trustedProxies=["10.0.0.1"]) + notes(KUBERNETES), "not mention proxies that are trusted or absent")
    must("any client can" in notes(route=passthrough, trustedProxies=["10.0.0.1"]), "warn against trusting a passthrough proxy")

    def ingress(name):
        return render({"ingress": {"enabled": True, "host": "s3.example.com", "className": name}}, KUBERNETES)

    must(all("ignore-invalid-headers" in ingress(name).notes for name in ("", "nginx")), "say how nginx keeps all metadata")
    must("nginx" not in ingress("traefik").notes + notes(KUBERNETES), "not mention nginx where it is absent")
    annotations = ingress("nginx")["Ingress", "shop"]["metadata"]["annotations"]
    must(annotations.get("nginx.ingress.kubernetes.io/proxy-buffer-size") == "8k", "make room for responses with much metadata")


def zones():
    def files(made):
        items = next(volume for volume in pod(made)["volumes"] if volume["name"] == "zones")["configMap"]["items"]
        return {item["path"]: made["ConfigMap", "shop-zones"]["data"][item["key"]] for item in items}

    def node(name, zone):
        return {"metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": zone} if zone else {}}}

    five = {"replicas": {"count": 5}}
    must("do not know their zone" in render(five).notes, "warn of unknown zones")
    must("zone" not in render(five, version="1.35.0").notes, "rely on the pods' label from Kubernetes 1.35")
    nodes = {"Node/": {"items": [node("n1", "a"), node("n2", "b"), node("n3", None)]}}
    made = render(five | {"zones": {"readNodes": True, "nodes": {"n2": "1"}}}, cluster=nodes)
    must(files(made) == {"n1/holdfast.toml": 'zone = "a"\n', "n2/holdfast.toml": 'zone = "1"\n'} and "zone" not in made.notes, "map nodes to zones")
    container = pod(made)["containers"][0]
    mount = next(mount for mount in container["volumeMounts"] if mount["name"] == "zones")
    named = {"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}} in container["env"]
    must(named and (mount["mountPath"], mount["subPathExpr"]) == (container["workingDir"], "$(NODE_NAME)"), "read the file of the pod's node")
    kubernetes_validate.validate(made["StatefulSet", "shop"], "1.30", strict=True)
    must(("ConfigMap", "shop-zones") not in render(cluster=nodes), "read nodes only on request")
    must("would replace" in render({"zones": {"nodes": {"n1": "a"}}, "settings": {"config": "/own.toml"}}), "refuse zones that would be ignored")
    must("list the nodes" in render({"zones": {"readNodes": True}}), "refuse to read nodes without a cluster")


def check():
    if shutil.which("helm"):
        platforms()
        credentials()
        common_values()
        proxies()
        zones()
