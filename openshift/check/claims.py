"""The chart's values for bucket claims, which alone may create objects outside the release's namespace."""

import shutil

import yaml
from chart import KUBERNETES, OPENSHIFT, must, render

ON = {"claims": {"enabled": True}}
OUTSIDE = {"ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition", "RoleBinding", "StorageClass"}
CRDS = ["objectbucketclaims.objectbucket.io", "objectbuckets.objectbucket.io"]
OURS, THEIRS = {"provisioner": "default.holdfast.io/shop"}, {"provisioner": "rook-ceph.ceph.rook.io/bucket"}


def named(made, kind):
    return {name: one for (found, name), one in made.items() if found == kind}


def workload(check_form):
    for apis, port in (OPENSHIFT, 443), (KUBERNETES, 80):
        made = render(ON | {"monitoring": {"enabled": True}, "encryption": {"secretName": "keys"}}, apis)
        pod = made["Deployment", "shop-claims"]["spec"]["template"]["spec"]
        ports = {entry["port"]: entry["targetPort"] for entry in made["Service", "shop"]["spec"]["ports"]}
        must(f"--bucket-port={port}" in pod["containers"][0]["args"] and ports[port] == ports[9000], f"serve claims on port {port}")
        must("root-secret-key" not in str(pod) and "encryption" not in str(pod), "give the provisioner no root key and no master key")
        must(pod["serviceAccountName"] == "shop-claims" and "shop-claims" not in str(made["StatefulSet", "shop"]), "give only the provisioner its rights")
        if apis is OPENSHIFT:
            check_form("claims", yaml.safe_dump_all(one for (kind, name), one in made.items() if kind not in {*OUTSIDE, "Pod"} or name == "shop-bootstrap"))
    rules = [rule for role in named(made, "ClusterRole").values() for rule in role["rules"]]
    must([rule["verbs"] for rule in rules if "secrets" in rule["resources"]] == [["create"]], "let the provisioner only create Secrets")
    must(not any("*" in str(rule) for rule in rules), "grant nothing by wildcard")


def definitions():
    made = render(ON, KUBERNETES, {})
    crds, classes = named(made, "CustomResourceDefinition"), named(made, "StorageClass")
    must([name for name, crd in crds.items() if crd["metadata"]["annotations"].get("helm.sh/hook")] == CRDS, "keep the CRDs out of the release")
    kept = [crd["metadata"]["annotations"] for crd in named(render(ON, KUBERNETES), "CustomResourceDefinition").values()]
    must(len(kept) == 2 and all("helm.sh/hook" not in one and "Prune=false" in str(one) for one in kept), "keep Argo CD from deleting the CRDs")
    must([one["reclaimPolicy"] for one in classes.values()] == ["Retain"] * 3, "retain buckets by default")
    made = render(ON, KUBERNETES, {f"CustomResourceDefinition/{CRDS[0]}": {"spec": {}}, "StorageClass/rook-ceph-bucket": THEIRS, "StorageClass/holdfast": OURS})
    must(list(named(made, "CustomResourceDefinition")) == CRDS[1:], "create only the missing CRDs")
    must(set(named(made, "StorageClass")) == {"holdfast", "openshift-storage.noobaa.io"} and "alone: rook-ceph-bucket" in made.notes, "skip a class that exists")
    must(list(named(render(ON, KUBERNETES), "StorageClass")) == ["holdfast"], "take no class of Rook or NooBaa under Argo CD")
    known = [*KUBERNETES, "objectbucket.io/v1alpha1/ObjectBucketClaim", "objectbucket.io/v1alpha1/ObjectBucket"]
    must(not named(render(ON, known), "CustomResourceDefinition"), "leave existing CRDs alone under Argo CD")


def choices():
    classes = [{"name": "scratch", "reclaimPolicy": "Delete", "maxObjects": 10**9, "tenantSize": "2Ti", "historyDays": 7, "versioning": True, "namespaces": ["a", "b"]}]
    made = render({"claims": {"enabled": True, "installCrds": False, "namespaces": ["a"], "storageClasses": classes}})
    found = [(name, one["reclaimPolicy"], one["parameters"]) for name, one in named(made, "StorageClass").items()]
    must(found == [("scratch", "Delete", {"maxObjects": "1000000000", "tenantSize": "2Ti", "historyDays": "7", "versioning": "true", "namespaces": "a,b"})], "write parameters as text")
    bindings = [one for name, one in named(made, "RoleBinding").items() if name != "shop-bootstrap"]
    must([one["metadata"]["namespace"] for one in bindings] == ["a"], "bind its role in the listed namespaces")
    must(list(named(made, "ClusterRoleBinding")) == ["holdfast:default:shop:provisioner"], "create Secrets in no other namespace")
    must(not named(made, "CustomResourceDefinition"), "install no CRD on request")
    spread = render({"claims": {"enabled": True, "storageClasses": [{"name": "spread", "placement": "key"}]}})
    must(spread["StorageClass", "spread"]["parameters"] == {"placement": "key"}, "let a class choose the placement")
    must("namespaces" in render({"claims": {"storageClasses": [{"name": "open", "bucketName": "payroll"}]}}), "refuse to open a bucket to all namespaces")


def check(check_form):
    """`check_form` applies the rules of all forms to rendered objects."""
    if shutil.which("helm"):
        workload(check_form)
        definitions()
        choices()
