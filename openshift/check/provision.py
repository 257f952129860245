"""Buckets, users, policies and targets as values: the provision file, its Job and the users' Secrets."""

import base64
import shutil
import tomllib

from chart import KUBERNETES, must, render

AWKWARD = 'a"b\'c\\d\n[[users]]\n---\n{{ .Values }} $(HOME) ${aws:username} <no value> \t é # x'


def decoded(secret):
    return {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}


def file():
    tables = {
        "policies": [{"name": AWKWARD, "document": {"Statement": [{"Sid": AWKWARD, "Condition": {}}]}}, {"name": "text", "document": AWKWARD}],
        "tenants": [{"name": AWKWARD, "requests": 500, "bandwidth": "100MiB", "buckets": "none", "bytes": 10**12}],
        "groups": [{"name": "true", "members": [AWKWARD], "policies": ["text"]}],
        "buckets": [{"name": "123", "versioning": False, "placement": "key", "tags": {AWKWARD: AWKWARD}, "quota": {"objects": 10**12}, "lifecycle": [{"id": "r", "expire_days": 30}]}],
    }
    users = [{"name": "app", "tenant": "shop"}, {"name": AWKWARD, "enabled": False, "policies": ["text"], "accessKey": "AKIA1", "secretName": "ours"}]
    made = render({"provision": tables | {"users": users}})
    found = tomllib.loads(made["ConfigMap", "shop-provision"]["data"]["provision.toml"])
    must({table: found[table] for table in tables} == tables, "keep users' text as text in the provision file")
    must(isinstance(found["buckets"][0]["quota"]["objects"], int), "write whole numbers as integers")
    must(found["users"] == [{"name": "app", "tenant": "shop", "policies": []}, {"name": AWKWARD, "enabled": False, "policies": ["text"]}], "list each user's policies")
    bare = render({"provision": {"groups": [{"name": "team"}]}})["ConfigMap", "shop-provision"]["data"]["provision.toml"]
    must(tomllib.loads(bare) == {"groups": [{"name": "team", "members": [], "policies": []}]}, "revoke what a group no longer lists")
    job = made["Job", "shop-provision"]
    sources = job["spec"]["template"]["spec"]["volumes"][0]["projected"]["sources"]
    mounted = {source["secret"]["items"][0]["path"]: source["secret"]["name"] for source in sources[1:]}
    keys = [(key["user"], key["access_key"], mounted.get(key["secret_key_file"])) for key in found["keys"]]
    must(keys == [("app", "app", "shop-user-app"), (AWKWARD, "AKIA1", "ours")], "read each key from its user's Secret")
    must(job["metadata"]["annotations"]["helm.sh/hook"] == "post-install,post-upgrade,post-rollback", "provision after every change")
    probe = job["spec"]["template"]["spec"]["initContainers"][0]["startupProbe"]
    must(probe.get("exec") == {"command": ["/usr/bin/holdfast", "bucket", "list"]}, "wait for a quorum before provisioning")
    labels = job["spec"]["template"]["metadata"]["labels"].items()
    allowed = made["NetworkPolicy", "shop"]["spec"]["ingress"][0]["from"][0]["podSelector"]["matchLabels"].items()
    must(allowed <= labels and not made["Service", "shop"]["spec"]["selector"].items() <= labels, "let the Job reach peers, and send it no clients")
    must(not any(kind == "Secret" for kind, _ in made), "generate no user's Secret without a cluster")
    must(("Job", "shop-provision") not in render(), "run no Job if there is nothing to provision")


def credentials():
    def generated(existing=None, user=None, **values):
        cluster = {"Secret/shop-user-app": existing} if existing else {}
        made = render({"provision": {"users": [{"name": "app", **(user or {})}]}, **values}, KUBERNETES, cluster)
        return made if isinstance(made, str) else made.get(("Secret", "shop-user-app"))

    first = generated()
    variables = decoded(first)
    wanted = {"AWS_ACCESS_KEY_ID": "app", "AWS_ENDPOINT_URL": "http://shop.default.svc:9000", "AWS_REGION": "us-east-1"}
    must(wanted.items() <= variables.items(), "put the AWS variables into the user's Secret")
    must(variables["AWS_SECRET_ACCESS_KEY"] != decoded(generated())["AWS_SECRET_ACCESS_KEY"], "generate random keys")
    must(generated(first) is None, "leave a user's Secret alone")
    moved = decoded(generated(first, tls={"mode": "secrets"}, settings={"region": "eu"}))
    changes = {"AWS_ENDPOINT_URL": "https://shop.default.svc:9000", "AWS_REGION": "eu", "AWS_DEFAULT_REGION": "eu"}
    must(moved == variables | changes, "update the endpoint and region, and keep the key")
    must(generated({"metadata": {}, "data": first["data"]}, settings={"region": "eu"}) is None, "never replace a Secret that it did not generate")
    must(generated(user={"secretName": "shop-user-app"}) is None, "not generate a named Secret")
    must("accessKey to match" in generated(first, {"accessKey": "other"}), "refuse a Secret with another key ID")
    must("lacks AWS_SECRET_ACCESS_KEY" in generated({"metadata": {}}), "refuse a Secret without a key")
    for users, error in (([{"name": "Ann"}], "set secretName"), ([{"name": "ci"}], "Set accessKey"), ([{"name": "app"}] * 2, "appears twice")):
        must(error in render({"provision": {"users": users}}), f"refuse the users {users}")


def targets():
    hook = {"name": "thumbs", "webhook": "https://app.example/s3?a=b@c", "for": "photos,team-*", "batch": 10}
    queue = {"name": "ledger", "redis": "redis://redis", "for": "*", "topic": AWKWARD, "strict": True}
    keys = ["signing-secret", "old-signing-secret", "token", "ca.crt"]
    buckets = [{"name": "photos", "keep_changes": "7d", "history_days": 7, "events": [{"target": "thumbs", "events": ["s3:ObjectCreated:*"], "prefix": AWKWARD}]}]
    provision = {"targets": [hook | {"secretName": "ours", "secretKeys": keys}, queue], "buckets": buckets}
    made = render({"provision": provision})
    found = tomllib.loads(made["ConfigMap", "shop-provision"]["data"]["provision.toml"])
    paths = [f"targets/thumbs/{key}" for key in keys]
    files = {"signing_secret_files": paths[:2], "token_file": paths[2], "ca_file": paths[3]}
    must(found == {"remotes": [hook | files, queue], "buckets": buckets}, "provision targets as remotes, with their secrets in files")
    sources = made["Job", "shop-provision"]["spec"]["template"]["spec"]["volumes"][0]["projected"]["sources"]
    items = [{"key": key, "path": path} for key, path in zip(keys, paths)]
    must(sources[1:] == [{"secret": {"name": "ours", "items": items}}], "mount the secrets of targets")
    nats = {"name": "bus", "nats": "tls://nats", "for": "*", "secretName": "ours", "secretKeys": ["credentials"]}
    found = tomllib.loads(render({"provision": {"targets": [nats]}})["ConfigMap", "shop-provision"]["data"]["provision.toml"])
    must(found["remotes"][0].get("credentials_file") == "targets/bus/credentials", "pass on a NATS credentials file")
    must("extraEgress is empty" in made.notes, "warn that targets are blocked")
    rule = {"to": [{"podSelector": {"matchLabels": {"app": "thumbs"}}}], "ports": [{"port": 8080, "protocol": "TCP"}]}
    allowed = render({"provision": {"targets": [queue]}, "extraEgress": [rule]})
    egress = [one["NetworkPolicy", "shop"]["spec"]["egress"] for one in (made, allowed)]
    must(egress[1] == [*egress[0], rule] and "extraEgress" not in allowed.notes, "add extraEgress to the NetworkPolicy")
    must(("Job", "shop-provision") in allowed, "provision targets without buckets")
    for wrong in ({"redis": "redis://:secret@redis"}, {"password": "secret"}, {"nats": "nats://nats"}, {"secretName": "ours"}):
        must(isinstance(render({"provision": {"targets": [queue | wrong]}}), str), f"refuse a target with {wrong}")
    for unsigned in (hook, hook | {"secretName": "ours", "secretKeys": ["token", "old-signing-secret"]}):
        must("signing-secret in secretKeys" in render({"provision": {"targets": [unsigned]}}), "keep generated secrets out of the Job's log")


def erasure():
    def applied(values):
        return tomllib.loads(render(values)["ConfigMap", "shop-provision"]["data"]["provision.toml"])

    on, buckets = {"cluster": {"erasureCoding": True}}, {"buckets": [{"name": "photos"}]}
    must(("Job", "shop-provision") in render(on) and applied(on) == {"erasure": True}, "turn erasure coding on in the Job")
    must(applied(on | {"provision": buckets}) == {"erasure": True} | buckets, "put the switch before the first table")
    shared = {"cluster": {"erasureCoding": True, "allowSharedZones": True}}
    must(applied(shared) == {"erasure": True, "allow_shared_zones": True}, "accept shared zones only on request")
    must(applied({"provision": buckets}) == buckets, "never turn erasure coding off")
    for value, wanted in (("", None), ("2h", "2h"), ("0", "0"), (0, "0")):
        pod = render({"cluster": {"replaceAfter": value}})["StatefulSet", "shop"]["spec"]["template"]["spec"]
        variables = {variable["name"]: variable.get("value") for variable in pod["containers"][0]["env"]}
        must(variables.get("HOLDFAST_REPLACE_AFTER") == wanted, f"pass on replaceAfter {value!r}")
    for wrong in (30, "30", "soon"):
        must(isinstance(render({"cluster": {"replaceAfter": wrong}}), str), f"refuse replaceAfter {wrong!r}")


def check():
    if shutil.which("helm"):
        file()
        credentials()
        targets()
        erasure()
