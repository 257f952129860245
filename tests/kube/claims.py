"""Steps for ObjectBucketClaims. `tests/claims` covers crashes, and all that a claim's key is denied."""

import json
import re
import time

import pages
from botocore.exceptions import ClientError
from clients import BUCKET
from engine import run, until
from namespace import TIMEOUT, Namespace, Skipped, as_owner

PAGE = ["docs/bucket-claims.md"]
CRDS = ["objectbucketclaims.objectbucket.io", "objectbuckets.objectbucket.io"]
# These have the fields that the documentation of Rook and of OpenShift Data Foundation uses.
ROOK = {"bucketName": None, "generateBucketName": "photo-booth", "storageClassName": "rook-ceph-bucket",
        "additionalConfig": {"maxObjects": "1000", "maxSize": "2G"}}
ODF = {"generateBucketName": "my-bucket", "storageClassName": "openshift-storage.noobaa.io", "ssl": False,
       "additionalConfig": {"bucketclass": "noobaa-default-bucket-class"}}
WRITE = """mc alias set s3 "http://$BUCKET_HOST:$BUCKET_PORT" "$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY" --api s3v4
mc cp /etc/hostname "s3/$BUCKET_NAME/first" """


def as_administrator(release, command):
    return release.namespace.sh(command, env=release.namespace.owner)


def enable(release, options):
    """The command of the page. It restarts no storage node."""
    if not options.machines:
        raise Skipped("claims need objects outside the test's namespaces")
    # A run that failed on a cluster that was kept has left these behind.
    as_owner("delete", "clusterroles,clusterrolebindings,storageclasses", "-l", "app.kubernetes.io/name=holdfast")
    as_owner("delete", "crd", *CRDS, "--ignore-not-found")
    before = release.pods()["holdfast-0"]["metadata"]["uid"]
    with release.load():
        as_administrator(release, pages.code("claims.enabled=true", PAGE))
        release.sh("kubectl rollout status deployment/holdfast-claims")
    assert release.pods()["holdfast-0"]["metadata"]["uid"] == before, "a storage node was restarted"
    account = f"--as=system:serviceaccount:{release.namespace.name}:holdfast-claims"
    for verb in "get", "list", "patch", "delete":
        as_administrator(release, f"! kubectl auth can-i {verb} secrets {account}")
    # NooBaa's CRD has such a rule.
    rule = {"rule": "!has(oldSelf.bucketName) || oldSelf.bucketName == '' || self.bucketName == oldSelf.bucketName"}
    path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations"
    as_owner("patch", "crd", CRDS[0], "--type=json", "-p", json.dumps([{"op": "add", "path": path, "value": [rule]}]))


def claim(name, spec):
    return {"apiVersion": "objectbucket.io/v1alpha1", "kind": "ObjectBucketClaim", "metadata": {"name": name}, "spec": spec}


def bind(team, name, spec):
    team.sh(f"kubectl create -f - && kubectl wait obc/{name} --for=jsonpath={{.status.phase}}=Bound --timeout={TIMEOUT}s", json.dumps(claim(name, spec)))


def bucket_of(team, name):
    return team.get(f"configmap {name}")["data"]["BUCKET_NAME"]


def client_of(release, team, name):
    secret = team.secret(name)
    return release.connect((secret["AWS_ACCESS_KEY_ID"], secret["AWS_SECRET_ACCESS_KEY"]))


def error_of(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]


def has_event(team, name, reason):
    until(f"{name} has the Event {reason}", lambda: reason in team.sh(f"kubectl describe obc {name}"), TIMEOUT)


def first_object(release, team, name, spec, image):
    """Creates a claim, and then a pod that writes with nothing but `envFrom`."""
    container = {"name": "app", "image": image, "command": ["bash", "-ec", WRITE], "env": [{"name": "MC_UPDATE", "value": "off"}],
                 "envFrom": [{"configMapRef": {"name": name}}, {"secretRef": {"name": name}}],
                 "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
    security = {"runAsNonRoot": True, "runAsUser": 1001, "seccompProfile": {"type": "RuntimeDefault"}}
    root, began = release.connect(), time.monotonic()
    bind(team, name, spec)
    bound = time.monotonic() - began
    team.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
                "spec": {"restartPolicy": "Never", "securityContext": security, "containers": [container]}})
    bucket = bucket_of(team, name)
    try:
        until("the pod writes", lambda: root.list_objects_v2(Bucket=bucket)["KeyCount"], 120)
    except AssertionError as error:
        raise AssertionError(team.diagnosis()) from error
    return f"{spec['storageClassName']}: Bound after {bound:.1f} s, first object after {time.monotonic() - began:.1f} s"


def keep_apart(release, one, other):
    photos, s3 = bucket_of(one, "ceph-bucket"), client_of(release, other, "my-bucket-claim")
    assert re.fullmatch(r"photo-booth-[0-9a-f-]{36}", photos) and one.get("obc ceph-bucket")["spec"]["bucketName"] == photos
    usage = json.loads(release.sh(f"kubectl exec holdfast-0 -c holdfast -- holdfast bucket usage {photos} -o json"))[0]
    assert (usage["quota_bytes"], usage["quota_objects"]) == (2 * 10**9, 1000), usage
    for number, bucket in enumerate([photos, BUCKET]):
        assert error_of(s3.list_objects_v2, Bucket=bucket) == "AccessDenied"
        other.apply(claim(f"takeover-{number}", {"bucketName": bucket, "storageClassName": "holdfast"}))
        has_event(other, f"takeover-{number}", "BucketAlreadyExists")
    other.sh("kubectl create secret generic taken --from-literal=password=ours")
    other.apply(claim("taken", ODF))
    has_event(other, "taken", "NameConflict")
    assert other.secret("taken") == {"password": "ours"}
    other.sh("! kubectl get secret takeover-0 && ! kubectl auth can-i patch objectbuckets && ! kubectl auth can-i patch obc --subresource=status")


def two_namespaces(release, options):
    """Each team has the role `admin` in its namespace, and nothing else."""
    if not options.machines:
        raise Skipped("claims are not enabled")
    # The replacement for MinIO's image has a shell and mc.
    image = release.pods()["holdfast-0"]["spec"]["containers"][0]["image"] + "-minio"
    run(options.machines, "load", image, within=TIMEOUT)
    root = release.connect()
    with Namespace() as one, Namespace() as other:
        times = [first_object(release, one, "ceph-bucket", ROOK, image), first_object(release, other, "my-bucket-claim", ODF, image)]
        keep_apart(release, one, other)
        one.sh(pages.code("kind: ObjectBucketClaim", PAGE))
        retained = [bucket_of(one, "ceph-bucket"), bucket_of(one, "photos"), bucket_of(other, "my-bucket-claim")]

        release.sh("cat >claims.yaml", pages.code("reclaimPolicy: Delete", PAGE))
        as_administrator(release, pages.code("-f claims.yaml", PAGE))
        for name in "scratch", "locked":
            bind(other, name, {"bucketName": name, "storageClassName": "scratch"})
            client_of(release, other, name).put_object(Bucket=name, Key="data", Body=b"data")
        root.put_bucket_versioning(Bucket="locked", VersioningConfiguration={"Status": "Enabled"})
        root.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
        held = root.put_object(Bucket="locked", Key="held", Body=b"held", ObjectLockLegalHoldStatus="ON")["VersionId"]
        other.sh("kubectl delete obc locked --wait=false")
        has_event(other, "locked", "ObjectLock")
        until("only the held version is left", lambda: len(root.list_object_versions(Bucket="locked")["Versions"]) == 1, TIMEOUT)
        record = other.get("obc locked")["spec"]["objectBucketName"]
        as_administrator(release, pages.adapt(pages.code("patch objectbucket", PAGE), {"NAME": record}))
        other.sh(f"kubectl wait --for=delete obc/locked secret/locked configmap/locked --timeout={TIMEOUT}s")
    # Both namespaces are gone, with the claims that they still had.
    assert root.get_object(Bucket="locked", Key="held", VersionId=held)["Body"].read() == b"held"
    assert set(release.reachable()) - {"demo", "helm-test"} == {BUCKET, "locked", *retained}, release.reachable()
    assert root.list_objects_v2(Bucket=retained[0])["KeyCount"] == 1
    for kind in "user", "key", "policy":
        assert json.loads(release.sh(f"kubectl exec holdfast-0 -c holdfast -- holdfast {kind} list -o json")) == [], f"a {kind} is left"
    assert json.loads(as_owner("get", "objectbuckets", "-o", "json"))["items"] == []
    return "; ".join(times)


def disable(release, options):
    """The CRDs stay, because other provisioners may use them."""
    if not options.machines:
        raise Skipped("claims are not enabled")
    as_administrator(release, pages.adapt(pages.code("claims.enabled=true", PAGE), {"=true": "=false"}))
    assert "holdfast" not in as_owner("get", "clusterroles,clusterrolebindings,storageclasses")
    as_owner("delete", "crd", *CRDS)
