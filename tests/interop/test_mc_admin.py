"""Runs the same `mc admin` script against MinIO and Holdfast, and compares exit codes, output and permissions."""

import json
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import ClientError
from fixtures import Test, holdfast, mc, minio, other, other_gateway
from harness import clients
from stores import ACCESS_KEY, SECRET_KEY, file_with

SECRET = "p@ss/w0rd+ =,;"


def policy(*statements):
    return file_with(json.dumps({"Version": "2012-10-17", "Statement": statements}))


def statement(effect, actions, *resources, **more):
    arns = [f"arn:aws:s3:::{resource}" for resource in resources]
    return {"Effect": effect, "Action": [f"s3:{action}" for action in actions.split()], "Resource": arns} | more


POLICIES = {
    "bucket": policy(statement("Allow", "*", "mca-app/*", Principal={"AWS": ["*"]})),
    "keep": policy(statement("Allow", "*", "*"), statement("Deny", "DeleteObject", "mca-app/*")),
    "home": policy(
        statement("Allow", "ListBucket", "mca-app", Condition={"StringLike": {"s3:prefix": ["${aws:username}/*"]}}),
        statement("Allow", "GetObject PutObject", "mca-app/${aws:username}/*"),
    ),
}
PREDEFINED = ["readwrite", "readonly", "writeonly", "consoleAdmin", "diagnostics"]
READ = policy(statement("Allow", "GetObject ListBucket", "mca-app", "mca-app/*"))


def client(store, key, secret=SECRET):
    s3 = clients.client(store.url, (key, secret))
    if store is minio:
        # After some denied GETs, MinIO closes the connection without saying so, and the next request on it would fail.
        s3.meta.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
    return s3


def permissions(store, key, secret=SECRET):
    """The names of the requests that are allowed."""
    s3, allowed = client(store, key, secret), []
    requests = {
        "buckets": s3.list_buckets,
        "create": lambda: s3.create_bucket(Bucket=f"mca-of-{key.lower()}"),
        "put-created": lambda: s3.put_object(Bucket=f"mca-of-{key.lower()}", Key="k"),
        "list-home": lambda: s3.list_objects_v2(Bucket="mca-app", Prefix=f"{key}/"),
        "put-home": lambda: s3.put_object(Bucket="mca-app", Key=f"{key}/k"),
    }
    # Another user has created the second bucket, after the policies were attached.
    for bucket in "mca-app", "mca-later":
        requests |= {
            f"list {bucket}": lambda b=bucket: s3.list_objects_v2(Bucket=b),
            f"get {bucket}": lambda b=bucket: s3.get_object(Bucket=b, Key="k")["Body"].read(),
            f"put {bucket}": lambda b=bucket: s3.put_object(Bucket=b, Key="new"),
            f"delete {bucket}": lambda b=bucket: s3.delete_object(Bucket=b, Key="new"),
            f"versioning {bucket}": lambda b=bucket: s3.get_bucket_versioning(Bucket=b),
        }
    for name, request in requests.items():
        try:
            request()
        except ClientError as error:
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            if status == 403 or (name, status) == ("put-created", 404):
                continue
            assert error.response["Error"]["Code"] == "BucketAlreadyOwnedByYou", f"{store.name}: {key}: {name}: {error}"
        allowed.append(name)
    return allowed


def script(store):
    """Checks each exit code. Returns the observations, which must be the same for both stores."""
    seen, alias = {}, store.name

    def admin(command, *arguments, status=0):
        return mc("admin", *command.split(), alias, *arguments, status=status)

    def observe(name, key, secret=SECRET):
        seen[name] = permissions(store, key, secret)

    def fields(name, command, *arguments, names):
        lines = [json.loads(line) for line in admin(command, *arguments, "--json").splitlines()]
        seen[name] = sorted([line.get(field) for field in names] for line in lines if "mca-" in line["accessKey"])

    admin("info")
    store.s3.create_bucket(Bucket="mca-app")
    store.s3.put_object(Bucket="mca-app", Key="k")
    for name in [*PREDEFINED, *POLICIES, "home"]:
        if name in POLICIES:
            admin("policy create", name, POLICIES[name])
        admin("user add", f"mca-{name}", SECRET)
        admin("policy attach", name, f"--user=mca-{name}")
    client(store, "mca-consoleAdmin").create_bucket(Bucket="mca-later")
    store.s3.put_object(Bucket="mca-later", Key="k")
    for name in [*PREDEFINED, *POLICIES]:
        observe(name, f"mca-{name}")
    seen["document"] = json.loads(admin("policy info", "bucket"))["Policy"]
    seen["policies"] = sorted({*admin("policy list").split()} & {*PREDEFINED, *POLICIES})

    def account(user, key, *arguments, status=0):
        admin("user svcacct add", user, f"--access-key={key}", f"--secret-key={SECRET}", *arguments, status=status)

    account("mca-keep", "mca-inherits")
    account("mca-keep", "mca-limited", f"--policy={READ}")
    account("mca-writeonly", "mca-disjoint", f"--policy={READ}")
    admin("accesskey create", "--access-key=mca-root", f"--secret-key={SECRET}", "--expiry-duration=24h")
    for key in "inherits", "limited", "disjoint", "root":
        observe(f"account {key}", f"mca-{key}")
    fields("accounts", "user svcacct list", "mca-keep", names=["accessKey"])
    fields("account", "user svcacct info", "mca-root", names=["parentUser", "accountStatus", "impliedPolicy"])
    fields("account without expiry", "user svcacct info", "mca-inherits", names=["expiration"])
    generated = json.loads(admin("user svcacct add", "mca-bucket", "--json"))
    observe("account generated", generated["accessKey"], generated["secretKey"])

    account("mca-keep", "mca-limited", status=1)
    account("mca-keep", "mca-home", status=1)
    account("mca-nobody", "mca-other", status=1)
    for taken in ACCESS_KEY, "mca-limited", "a=b":
        admin("user add", taken, "another secret", status=1)
    admin("user info", "mca-nobody", status=1)
    admin("user enable", "mca-nobody", status=1)
    admin("policy attach", "missing", "--user=mca-home", status=1)
    admin("policy create", "wrong", policy(statement("Deny", "GetObjcet", "*")), status=1)
    admin("policy create", "wrong", policy(statement("Allow", "GetObject")), status=1)
    admin("policy remove", "home", status=1)
    # This request has two encrypted fragments.
    admin("policy detach", *(f"{number:0100}" for number in range(200)), "--user=mca-home")
    observe("account limited, after refusals", "mca-limited")

    admin("user add", "jürgen@example.com", "pässwörd-密码")
    admin("policy attach", "readwrite", "--user=jürgen@example.com")
    mc("ls", "user/mca-app", MC_HOST_user=f"http://jürgen@example.com:pässwörd-密码@127.0.0.1:{store.port}")

    admin("user svcacct disable", "mca-inherits")
    observe("account disabled", "mca-inherits")
    admin("user svcacct remove", "mca-limited")
    observe("account removed", "mca-limited")
    admin("user svcacct info", "mca-limited", status=1)
    seen["detach"] = admin("policy detach", "readwrite", "readonly", "--user=mca-readwrite")
    observe("detached", "mca-readwrite")
    admin("user disable", "mca-readonly")
    observe("disabled", "mca-readonly")
    fields("users", "user list", names=["accessKey", "userStatus"])
    admin("user enable", "mca-readonly")
    admin("user add", "mca-readonly", "another secret")
    observe("old secret", "mca-readonly")
    observe("new secret", "mca-readonly", "another secret")
    fields("user", "user info", "mca-readonly", names=["policyName", "userStatus"])
    admin("user remove", "mca-home")
    observe("removed", "mca-home")
    admin("user remove", "mca-home", status=1)
    for _ in range(2):
        admin("policy remove", "home")
    return seen


class McAdmin(Test):
    maxDiff = None

    def test_script_has_the_same_effect_as_on_minio(self):
        with ThreadPoolExecutor() as pool:
            expected, found = pool.map(script, [minio, holdfast])
        self.assertEqual(found, expected)
        self.assertEqual((len(found["readwrite"]), found["detached"]), (15, []))

    def test_change_has_reached_other_gateways_when_mc_returns(self):
        host = {"MC_HOST_gateway": f"http://{ACCESS_KEY}:{SECRET_KEY}@127.0.0.1:{other_gateway.port}"}
        mc("admin", "user", "add", "gateway", "mca-prompt", SECRET, **host)
        s3 = client(other, "mca-prompt")
        self.assertRaisesRegex(ClientError, "AccessDenied", s3.list_buckets)
        mc("admin", "policy", "attach", "gateway", "readwrite", "--user=mca-prompt", **host)
        s3.list_buckets()
