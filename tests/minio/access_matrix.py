#!/usr/bin/env python3
"""Check that nobody gains or loses access when the users of a MinIO move to Holdfast.

The script starts both servers on loopback, creates identities in MinIO, and moves them with `holdfast provision`. Every
key then sends the same requests to both servers. The exit code is 1 if there is a difference that the tables below do not
explain. The script needs boto3, and keeps its data in a temporary directory, which TMPDIR can place.
"""
import argparse, base64, collections, concurrent.futures, contextlib, functools, hashlib, json, os, re
import shutil, sys, tempfile, urllib.parse
from pathlib import Path

from harness import processes
from harness.clients import send_signed
from harness.ports import free_port

# Each row has regular expressions for keys and for requests, and the reason.
KNOWN_LOSSES = [
    ("untranslatable.*", ".*", "Its policy cannot be translated, so it arrives disabled."),
    ("prefix|key-narrow", "ListMultipartUploads with a prefix", "S3 cannot restrict this by prefix, as a note says."),
    ("hide-prefix|hide-versions|deny-not-action", "ListObjectVersions.*", "MinIO needs both listing actions denied."),
    ("no-get", "GetObjectAttributes of a version", "MinIO overlooks the denial of GetObject."),
    ("deny-by-tag", "CopyObject of a private object|UploadPartCopy", "MinIO overlooks the tags of the source."),
    ("keep-versions|key-no-versions|retention|bypass", ".* that shortens", "MinIO asks for only one of two rights."),
    ("team|must-encrypt|key-inherits|key-root-narrow", ".* with a needless bypass", "MinIO ignores a needless header."),
]
# The only gain. The same keys may put the same object in one request, and may create the upload.
KNOWN_GAINS = [("must-tag|must-encrypt", "UploadPart in an upload with .*", "MinIO judges a part without its upload.")]


def allow(actions, resources="*", effect="Allow", element="Action", **conditions):
    """Build a statement from lists that are separated by spaces. Keyword arguments are condition operators."""
    statement = {"Effect": effect, element: ["s3:" + action for action in actions.split()],
                 "Resource": ["arn:aws:s3:::" + resource for resource in resources.split()]}
    return {**statement, "Condition": conditions} if conditions else statement


deny = functools.partial(allow, effect="Deny")
ROOT = ("matrix-root", "matrix-root-secret")
READ_WRITE, HOME = "ListBucket GetObject PutObject DeleteObject", "home/${aws:username}/*"
POLICIES = {
    "team": [allow("ListBucket GetBucketLocation", "data history"), allow(READ_WRITE, "data/* history/* vault/*")],
    "objects-only": [allow("*", "data/* history/* vault/*")], "bucket-only": [allow("*", "data history")],
    "home": [allow("ListBucket", "data", StringLike={"s3:prefix": [HOME]}), allow("*Object", "data/" + HOME)],
    "browse": [allow("ListBucket", "data", StringEquals={"s3:prefix": ["", "home/"], "s3:delimiter": ["/"]})],
    "prefix": [allow("List*", "data", StringLike={"s3:prefix": ["public/*"]}), allow("GetObject", "data/public/*")],
    "hide-prefix": [allow("*"), deny("ListBucket", "data", StringLike={"s3:prefix": ["home/*"]})],
    "no-get": [deny("GetObject", "data/private/* history/*")], "no-delete": [deny("DeleteObject")],
    "keep-versions": [allow("*"), deny("DeleteObjectVersion PutBucketVersioning BypassGovernanceRetention")],
    "hide-versions": [allow("*"), deny("GetObjectVersion ListBucketVersions", "history history/*")],
    "not-action": [allow("DeleteObject DeleteBucket PutBucketPolicy", element="NotAction")],
    "deny-not-action": [allow("*"), deny("GetObject ListBucket", "data/* history/*", element="NotAction")],
    "wildcards": [allow("Get* List*", "d?ta* hist*"), allow("Put*", "*/private/*")],
    "versions": [allow("GetObjectVersion ListBucketVersions DeleteObjectVersion", "history history/*")],
    "read-by-tag": [allow("GetObject GetObjectTagging", StringEquals={"s3:ExistingObjectTag/class": ["open"]})],
    "deny-by-tag": [allow("*"), deny("GetObject", StringEquals={"s3:ExistingObjectTag/class": ["secret"]})],
    "must-tag": [allow("PutObject", StringEquals={"s3:RequestObjectTag/class": ["open"]})],
    "must-encrypt": [allow(READ_WRITE), deny("PutObject", Null={"s3:x-amz-server-side-encryption": [True]})],
    "office": [allow("*", IpAddress={"aws:SourceIp": ["127.0.0.0/8"]})], "hide-bucket": [allow("*"), deny("*", "v*/*")],
    "maker": [allow("CreateBucket", "new-*")], "tenant": [allow("*", "new-* ${aws:username}-*")],
    "retention": [allow(READ_WRITE + " *ObjectRetention *ObjectLegalHold", "vault/*")],
    "bypass": [allow("DeleteObject BypassGovernanceRetention", "vault/*")],
    "untranslatable": [allow("*"), deny("DeleteObject", StringEquals={"aws:principaltype": ["User"]})],
}
# The users with their policies. Every policy above that is not only an addition also has a user of the same name.
USERS = {"reader": "readonly", "writer": "writeonly", "editor": "readwrite", "admin": "consoleAdmin",
         "monitor": "diagnostics", "ann@example.com": "home", "jürgen": "home browse", "no-get": "readwrite no-get",
         "member": "", "former-member": "readonly", "switched-off": "readwrite", "untranslatable-member": "readonly"}
USERS |= {name: name for name in POLICIES if name not in ("home", "browse", "no-get", "no-delete")}
SECRETS = {"ann@example.com": "with some spaces", "jürgen": "pässwörd-密码", "team": "#hash # and \"quotes\\",
           "reader": " spaces around ", "writer": "a/b+c=d$e%41"}
# The groups with their policies and members. The group "closed" is disabled.
GROUPS = {"Data Team": ("team no-delete", "member"), "closed": ("readwrite no-get", "former-member"),
          "legacy": ("untranslatable", "untranslatable-member")}
# The service accounts with their parents and their own policies. The account "key-off" is disabled.
ACCOUNTS = {"key-inherits": ("team", None), "key-home": ("ann@example.com", None), "key-member": ("member", None),
            "key-narrow": ("editor", POLICIES["prefix"]), "key-wide": ("reader", [allow("*")]),
            "key-maker": ("editor", POLICIES["maker"]), "key-no-versions": ("editor", POLICIES["keep-versions"]),
            "key-root": (ROOT[0], None), "key-root-narrow": (ROOT[0], POLICIES["team"]), "key-off": ("editor", None),
            "key-of-switched-off": ("switched-off", None), "key-of-former-member": ("former-member", None),
            "untranslatable-heir": ("untranslatable", None), "untranslatable-key": ("team", POLICIES["untranslatable"])}
BUCKETS, ETAG = ["data", "history", "vault", "tenant-files"], hashlib.md5(b"x").hexdigest()
OPEN, SECRET = {"x-amz-tagging": "class=open"}, {"x-amz-tagging": "class=secret"}
ENCRYPT, BYPASS = {"x-amz-server-side-encryption": "AES256"}, {"x-amz-bypass-governance-retention": "true"}
RETAIN = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": "2090-01-01T00:00:00Z"}
TAGS = "<Tagging><TagSet><Tag><Key>class</Key><Value>open</Value></Tag></TagSet></Tagging>"
VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
RETENTION = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{}-01-01T00:00:00Z</RetainUntilDate></Retention>"
PARTS = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{ETAG}</ETag></Part></CompleteMultipartUpload>"


def document(statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def send(port, key, line, body="", headers=None):
    """Sign and send a request such as "GET /bucket?prefix=a", and return its status, and its headers with its body."""
    method, path, query = re.fullmatch(r"(\w+) ([^?]*)\??(.*)", line).groups()
    query = urllib.parse.urlencode([pair.partition("=")[::2] for pair in query.split("&") if pair])
    target, body = urllib.parse.quote(path) + ("?" + query if query else ""), body.encode()
    headers = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode(), **(headers or {})}
    response = send_signed(port, key, method, target, headers, body)
    head = "".join(f"{name}: {value}\n" for name, value in response.headers.items())
    return response.status, head.lower() + response.body.decode(errors="replace")


def prepare(port, line, body="", headers=None):
    """Send a request as the root user, and return the id of the version or upload that it made, if there is one."""
    status, text = send(port, ROOT, line, body, headers)
    assert status < 300, f"{line} failed for the root user: {text}"
    return next(iter(re.findall(r"(?:x-amz-version-id: |<UploadId>)([^<\s]+)", text)), None)


def try_requests(port, key, user, number, outcomes):
    """Record the outcome of every request for one key. The root user first makes whatever a request needs."""
    def ask(name, line, body="", headers=None, shows=""):
        status, text = send(port, key, line, body, headers)
        # MinIO answers with 400 when a retention is in the way. A 404 means that the request passed authorization.
        denied = status == 403 or "WORM protected" in text or (status < 300 and shows not in text)
        outcomes[name] = "denied" if denied else "allowed" if status < 300 or status == 404 else f"status {status}"

    def put(path, headers=None):
        version = prepare(port, "PUT " + path, "x", headers)
        return f"{path}?versionId={version}" if version else path

    def upload(headers=None):
        return f"{own}?uploadId=" + prepare(port, f"POST {own}?uploads", "", headers)

    own, home, held, new = f"/data/private/{number}", f"/data/home/{user}/file", f"/vault/{number}", f"/new-{number}"
    public, private, locked = put("/data/public/file", OPEN), put("/data/private/file", SECRET), put(held, RETAIN)
    old, current = put(f"/history/{number}", OPEN), put(f"/history/{number}", SECRET).partition("?")[0]
    for bucket in BUCKETS:
        ask(f"ListBuckets shows {bucket}", "GET /", shows=f"<Name>{bucket}</Name>")
        ask(f"ListObjects of {bucket}", f"GET /{bucket}?list-type=2")
    for name, prefix in dict(empty="", public="public/", home="home/", own=f"home/{user}/").items():
        ask(f"ListObjects with the {name} prefix", f"GET /data?list-type=2&delimiter=/&prefix={prefix}")
        ask(f"ListObjectVersions with the {name} prefix", f"GET /data?versions&prefix={prefix}")
    for line in ["HEAD /data", "GET /data?uploads", "GET " + public, "GET " + private, "HEAD " + private,
                 f"GET {public}?tagging", f"GET {private}?tagging", f"GET {public}?acl", "GET /vault?object-lock",
                 *("GET /data?" + setting for setting in "location versioning tagging lifecycle policy acl".split())]:
        ask(line, line)
    reads = {"ListBuckets": "/", "ListObjectVersions of history": "/history?versions", "GetObject at home": put(home),
             "ListMultipartUploads with a prefix": "/data?uploads&prefix=public/", "GetObject of a version": old,
             "GetObject in another home": put("/data/home/other/file"), "GetObject in history": current,
             "GetObject of a missing key": "/data/public/missing", "GetObjectRetention": locked + "&retention",
             "GetObjectTagging of a version": old + "&tagging"}
    for name, target in reads.items():
        ask(name, "GET " + target)
    ask("GetObject shows the tag count", "GET " + public, shows="x-amz-tagging-count")
    ask("GetObject shows the retention", "GET " + locked, shows="x-amz-object-lock-mode")
    ask("GetObjectAttributes", f"GET {public}?attributes", "", {"x-amz-object-attributes": "ETag"})
    ask("GetObjectAttributes of a version", f"GET {old}&attributes", "", {"x-amz-object-attributes": "ETag"})
    ask("PutObject at home", "PUT " + home, "x")
    ask("PutObject with If-Match", "PUT " + put(own), "x", {"if-match": f'"{ETAG}"'})
    ask("PutObject with a retention", f"PUT {held}-new", "x", RETAIN)
    for name, source in {"a public object": public, "a private object": private, "a version": old}.items():
        ask(f"CopyObject of {name}", "PUT " + own, "", {"x-amz-copy-source": source})
    for name, headers in {"": None, " with tags": OPEN, " with encryption": ENCRYPT}.items():
        ask("PutObject" + name, "PUT " + own, "x", headers)
        ask("CreateMultipartUpload" + name, f"POST {own}?uploads", "", headers)
        ask("UploadPart in an upload" + name, f"PUT {upload(headers)}&partNumber=1", "x")
    ask("UploadPartCopy", f"PUT {(started := upload())}&partNumber=2", "", {"x-amz-copy-source": private})
    prepare(port, f"PUT {started}&partNumber=1", "x")
    ask("ListParts", "GET " + started)
    ask("CompleteMultipartUpload", "POST " + started, PARTS)
    ask("AbortMultipartUpload", "DELETE " + upload())
    ask("PutObjectTagging", f"PUT {put(own, SECRET)}?tagging", TAGS)
    ask("DeleteObjectTagging", f"DELETE {put(own, OPEN)}?tagging")
    ask("PutObjectRetention that extends", f"PUT {locked}&retention", RETENTION.format(2091))
    ask("PutObjectRetention that shortens", f"PUT {locked}&retention", RETENTION.format(2089), BYPASS)
    ask("PutObjectLegalHold", f"PUT {locked}&legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
    for name, path, made_with, headers in [("", own, OPEN, None), (" with a needless bypass", current, None, BYPASS),
            (" of a version", current, None, None), (" past a retention", held, RETAIN, BYPASS)]:
        ask("DeleteObject" + name, "DELETE " + put(path, made_with), "", headers)
        bucket, item, version = re.fullmatch(r"/(\w+)/([^?]+)(?:\?versionId=(.+))?", put(path, made_with)).groups()
        entry = f"<Object><Key>{item}</Key>" + (f"<VersionId>{version}</VersionId>" if version else "") + "</Object>"
        ask("DeleteObjects" + name, f"POST /{bucket}?delete", f"<Delete>{entry}</Delete>", headers, shows="<Deleted>")
    ask("PutBucketVersioning", "PUT /history?versioning", VERSIONING)
    ask("PutBucketPolicy", "PUT /data?policy", document([{**deny("GetObject", "data/unused"), "Principal": "*"}]))
    ask("DeleteBucketPolicy", "DELETE /data?policy")
    ask("CreateBucket with Object Lock", f"PUT {new}-locked", "", {"x-amz-bucket-object-lock-enabled": "true"})
    ask("CreateBucket", "PUT " + new)
    send(port, ROOT, "PUT " + new)  # The bucket has to exist even if the key could not create it.
    ask("ListBuckets shows the new bucket", "GET /", shows=f"<Name>{new[1:]}</Name>")
    ask("PutObject in the new bucket", f"PUT {new}/file", "x")
    prepare(port, f"DELETE {new}/file")
    ask("DeleteBucket of the new bucket", "DELETE " + new)


def create_identities(run, mc, folder):
    """Create all identities in MinIO, export them, and return the secret and the user of every access key."""
    def admin(command, *arguments):
        run(mc, "--config-dir", "mc", "admin", *command.split(), "old", *arguments)

    def policy_file(statements):
        (folder / "policy.json").write_text(document(statements))
        return "policy.json"

    # MinIO RELEASE.2025-01-20 enforces a statement with only NotAction, but then fails to export anything. These
    # policies therefore get their statements after the export, both in MinIO and in the exported file.
    late, keys = ["not-action", "deny-not-action"], {name: (SECRETS.get(name, "secret-0123"), name) for name in USERS}
    for name, statements in POLICIES.items():
        admin("policy create", name, policy_file([deny("*")] if name in late else statements))
    for name, policies in USERS.items():
        admin("user add", name, keys[name][0])
        if policies:
            admin("policy attach", *policies.split(), "--user", name)
    for name, (policies, member) in GROUPS.items():
        admin("group add", name, member)
        admin("policy attach", *policies.split(), "--group", name)
    for name, (parent, statements) in ACCOUNTS.items():
        keys[name] = ("key # secret 0123", parent)
        policy = ["--policy", policy_file(statements)] if statements else []
        admin("user svcacct add", parent, "--access-key", name, "--secret-key", keys[name][0], *policy)
    for kind, name in {"group": "closed", "user": "switched-off", "user svcacct": "key-off"}.items():
        admin(kind + " disable", name)
    admin("cluster iam export")
    shutil.unpack_archive(folder / "old-iam-info.zip", folder / "iam")
    exported = json.loads((file := folder / "iam/iam-assets/policies.json").read_text())
    file.write_text(json.dumps(exported | {name: json.loads(document(POLICIES[name])) for name in late}))
    for name in late:
        admin("policy create", name, policy_file(POLICIES[name]))
    return keys


def measure(programs, stack):
    """Start both servers, move the identities, and return the outcomes in MinIO and in Holdfast for every key."""
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="access-matrix-")))
    holdfast = processes.Dev(programs.holdfast, folder, ROOT)
    stack.callback(holdfast.stop)
    ports = free_port(), urllib.parse.urlsplit(holdfast.s3).port
    address = f"127.0.0.1:{ports[0]}"
    env = processes.environment(
        HOME=str(folder), MINIO_BROWSER="off", MINIO_ROOT_USER=ROOT[0], MINIO_ROOT_PASSWORD=ROOT[1],
        MINIO_KMS_SECRET_KEY="key:" + "A" * 43 + "=", MC_HOST_old=f"http://{ROOT[0]}:{ROOT[1]}@{address}",
        HOLDFAST_ROOT_ACCESS_KEY=ROOT[0], HOLDFAST_ROOT_SECRET_KEY=ROOT[1], HOLDFAST_ADMIN=holdfast.admin)

    minio = processes.Process([programs.minio, "server", "--address", address, "minio"], env, folder / "minio.log", cwd=folder)
    stack.callback(minio.stop)
    minio.until_ready(lambda: send(ports[0], ROOT, "GET /")[0] == 200)

    def run(*command, expect=0):
        done = processes.run(command, env, status=expect, cwd=folder)
        return done.stdout + done.stderr

    keys = {ROOT[0]: (ROOT[1], ROOT[0]), **create_identities(run, programs.mc, folder)}
    convert = ["provision", "--from-minio", "iam", "--minio-root-user", ROOT[0], "provision.toml"]
    print(said := run(programs.holdfast, *convert, expect=1), flush=True)
    disabled = set(re.findall(r'"([^"]+)"(?: of "[^"]+")? is disabled: .*cannot be translated', said))
    assert disabled == {"untranslatable", "untranslatable-member", "untranslatable-key"}, f"{disabled} are disabled."
    run(programs.holdfast, "provision", "provision.toml")

    def try_keys(port, outcomes):
        for bucket in BUCKETS:
            prepare(port, "PUT /" + bucket, "", {"x-amz-bucket-object-lock-enabled": str(bucket == "vault").lower()})
        prepare(port, "PUT /history?versioning", VERSIONING)
        for number, (name, (secret, user)) in enumerate(keys.items()):
            try_requests(port, (name, secret), user, number, outcomes.setdefault(name, {}))
        return outcomes

    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(try_keys, ports, [{}, {}]))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("holdfast", "minio", "mc"):
        parser.add_argument("--" + name, required=True, type=os.path.abspath, help=f"the path of the {name} program")
    with contextlib.ExitStack() as stack:
        before, after = measure(parser.parse_args(), stack)
    failed = [request for request, outcome in before[ROOT[0]].items() if outcome != "allowed"]
    assert not failed, f"These requests prove nothing, because they fail even for MinIO's root user: {failed}"
    kinds = {"allowed allowed": "same", "denied denied": "same", "denied allowed": "gained", "allowed denied": "lost"}
    totals, unexplained = collections.Counter(), 0
    for key, outcomes in before.items():
        for request, old in outcomes.items():
            totals[kind := kinds.get(f"{old} {(new := after[key][request])}", "unclear")] += 1
            if kind != "same":
                reasons = [why for keys, requests, why in {"lost": KNOWN_LOSSES, "gained": KNOWN_GAINS}.get(kind, [])
                           if re.fullmatch(keys, key) and re.fullmatch(requests, request)]
                unexplained += not reasons
                print(f"{kind}: {key}: {request}: {old} in MinIO, {new} in Holdfast.", *reasons[:1] or ["UNEXPLAINED"])
    counts = ", ".join(f"{totals[kind]} {kind}" for kind in ("same", "gained", "lost", "unclear"))
    print(f"{len(before)} keys, {totals.total()} requests: {counts}; {unexplained} unexplained.")
    return 1 if unexplained else 0


if __name__ == "__main__":
    sys.exit(main())
