"""MinIO and its drop-in replacement get the same variables and the same `mc` script. Then MinIO's export is imported."""

import json
import zipfile
from concurrent.futures import ThreadPoolExecutor

import stores
from directory import DirectoryTest, SignIn, access, policy, status
from fixtures import mc
from harness.clients import http_pool
from minio import MinioAdmin
from minio.credentials import StaticProvider
from slapd import CONTRACTORS, group_dn, password_of, user_dn

SECRET = "secret-of-a-key"
KEYS = "key-of-ann", "key-of-bob", "key-of-dee", "key-of-eve", "disabled-key"
FOLDERS = "ann", "bob"


def run_script(store):
    """Returns the output of the commands that list something."""

    def run(line, *more, **options):
        host = store.url.replace("//", f"//{stores.ACCESS_KEY}:{stores.SECRET_KEY}@")
        return mc(*line.split(), *more, MC_HOST_store=host, **options)

    home = policy("s3:PutObject", "home/${ldap:username}/*")
    run("admin policy create store home", home)
    run("idp ldap policy attach store readonly home diagnostics --group", group_dn("readers").upper())
    run("idp ldap policy detach store diagnostics --group", group_dn("readers"))
    run("idp ldap policy attach store writeonly --user", user_dn("dee", CONTRACTORS))
    run("idp ldap policy attach store writeonly --user nobody", status=1)
    for user, key, *more in [
        ("ann", "key-of-ann", "--expiry-duration=48h"),
        ("bob", "key-of-bob", f"--policy={home}"),
        ("dee", "key-of-dee"),
        ("ann", "disabled-key"),
    ]:
        run(f"idp ldap accesskey create store {user} --access-key {key} --secret-key {SECRET}", *more)
    run(f"admin user svcacct add store eve --access-key key-of-eve --secret-key {SECRET}")
    # The call that `mc admin policy set` used before 2023.
    root = StaticProvider(stores.ACCESS_KEY, stores.SECRET_KEY)
    admin = MinioAdmin(endpoint=f"127.0.0.1:{store.port}", credentials=root, secure=False, http_client=http_pool())
    admin.policy_set("diagnostics", group=group_dn("writers"))
    run("idp ldap accesskey disable store disabled-key")
    keys = map(json.loads, run("idp ldap accesskey ls store --json --svcacc-only").splitlines())
    return {
        "policies": json.loads(run("idp ldap policy entities store --json"))["result"]["policyMappings"],
        "keys": {each["user"]: sorted(key["accessKey"] for key in each["svcaccs"]) for each in keys},
    }


def permissions(store, credentials):
    homes = [name for name in FOLDERS if status(store, credentials, "PUT", f"home/{name}/new") == 200]
    return " ".join([access(store, credentials), *homes]).strip()


def permissions_of_keys(store):
    return [permissions(store, (key, SECRET)) for key in KEYS]


def sign_ins(store):
    def outcome(attempt):
        response = SignIn(store, *attempt[:2], **dict(attempt[2:]))
        return permissions(store, response.credentials) if response.outcome[0] == 200 else response.outcome

    with open(policy("s3:GetObject")) as file:
        fields = [("Policy", file.read()), ("DurationSeconds", "604800"), ("DurationSeconds", "10")]
    attempts = [(name, None) for name in ("ann", "bob", "cyd", "dee", "twin", "nobody")]
    attempts += [("ann", ""), ("", "a"), ("ann", "wrong"), ("an*", password_of("ann")), *(("ann", None, it) for it in fields)]
    with ThreadPoolExecutor(len(attempts)) as pool:
        return dict(zip(attempts, pool.map(outcome, attempts)))


class LdapMinio(DirectoryTest):
    maxDiff = None

    def test_same_as_minio(self):
        slapd = self.slapd(bind_anon_dn=True)
        for name in "eve", "twin":
            slapd.add_user(name)
            slapd.join("readers", name)
        for name in "dee", "twin":
            slapd.add_user(name, CONTRACTORS)
        with ThreadPoolExecutor() as pool:
            start = lambda kind: self.start(kind, kind.__name__, **slapd.minio_variables())
            both = minio, dropin = list(pool.map(start, (stores.MinIO, stores.MinIOMode)))
            self.assertEqual(*pool.map(run_script, both))
            self.assertEqual(*pool.map(sign_ins, both))
        expected = ["read ann", "bob", "write ann bob", "read", ""]
        self.assertEqual([permissions_of_keys(store) for store in both], [expected, expected])

        host = minio.url.replace("//", f"//{stores.ACCESS_KEY}:{stores.SECRET_KEY}@")
        archive, file = minio.directory / "iam.zip", minio.directory / "provision.toml"
        mc("admin", "cluster", "iam", "export", "store", "--output", archive, MC_HOST_store=host)
        with zipfile.ZipFile(archive) as export:
            export.extractall(minio.directory / "iam")
            expiry = json.loads(export.read("iam-assets/svcaccts.json"))["key-of-ann"]["expiration"]
        stores.run("holdfast", "provision", "--from-minio", minio.directory / "iam", file)

        # Eve has left since the export, and somebody else signs in with her name.
        slapd.delete(user_dn("eve"))
        slapd.add_user("eve", CONTRACTORS)
        slapd.join("readers", "eve", CONTRACTORS)
        holdfast = self.start(stores.Holdfast, "imported", **slapd.holdfast_variables())
        holdfast.cli("provision", file)
        SignIn(holdfast, "eve")
        holdfast.cli("ldap", "sync")
        expected[KEYS.index("key-of-eve")] = ""
        stores.until(lambda: self.assertEqual(permissions_of_keys(holdfast), expected))
        self.assertIn(expiry, holdfast.cli("key", "list"))
        self.assertEqual(permissions(holdfast, SignIn(holdfast, "bob").credentials), "read bob")
        self.assertEqual(json.loads(holdfast.cli("provision", file, "-o", "json"))["changed"], [])

        # Nor does her key go to a successor with the very same DN, whom the group still lists.
        slapd.delete(user_dn("eve", CONTRACTORS))
        slapd.add_user("eve")
        SignIn(holdfast, "eve")
        holdfast.cli("ldap", "sync")
        self.assertEqual(permissions_of_keys(holdfast), expected)
        self.assertIn("gone", holdfast.cli("user", "list"))
