"""SSE-KMS with a real Vault, and with OpenBao. Each test has its own cluster and its own keys."""

import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from functools import partial
from pathlib import Path

from botocore.exceptions import ClientError
from conformance import error_code, keys, upload_parts
from fixtures import Test, mc, minio, openbao, vault
from harness.waiting import TIMEOUT
from stores import CLUSTER_SECRET, HOME, ROOT_KEYS, Holdfast, file_with, run, until
from vault import Kubernetes, Vault

# The value of `kms-cache-ttl`, in seconds.
TTL = 3
# The exit status of `cluster status`.
DEGRADED = 3


def kms(key):
    return {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key}


def encryption(response):
    return {name: response.get(name) for name in ("ServerSideEncryption", "SSEKMSKeyId")}


def status(call):
    try:
        call()
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]
    return 200


def outlast_the_cache():
    """The documented limit is what is tested, so the next request must see the change."""
    time.sleep(TTL)


class Kms(Test):
    vault = vault

    def setUp(self):
        super().setUp()
        self.bucket = f"{self.vault.program}-{self.bucket}"

    def variables(self, server=None, **settings):
        """Settings are named without `HOLDFAST_KMS_`."""
        server = server or self.vault
        settings = {"URL": server.url, "CA": str(server.ca), "CACHE_TTL": f"{TTL}s"} | settings
        return {f"HOLDFAST_KMS_{name}": value for name, value in settings.items()}

    def start(self, *processes):
        for process in processes:
            process.start()
            self.addCleanup(lambda process=process: process.kill())
        for process in processes:
            until(process.s3.list_buckets)

    def cluster(self, server=None, **settings):
        cluster = Holdfast(f"kms-{self.bucket}", **self.variables(server, **settings))
        self.start(cluster)
        return cluster

    def approle(self, mount):
        """Creates the role `holdfast` in a new auth method, and returns its path."""
        role = f"auth/{mount}/role/holdfast"
        self.vault.post(f"sys/auth/{mount}", type="approle")
        self.vault.post(role, token_policies="holdfast", token_ttl="1h")
        self.vault.post(f"{role}/role-id", role_id=mount)
        return role

    def restart(self, cluster, **variables):
        cluster.kill()
        cluster.variables |= variables
        cluster.start()
        until(lambda: keys(cluster.s3, self.bucket))

    def head(self, cluster, key):
        return cluster.s3.head_object(Bucket=self.bucket, Key=key)

    def round_trip(self, cluster, key):
        body = os.urandom(100)
        self.assertEqual(encryption(self.put(cluster, "key", body, **kms(key))), kms(key))
        self.assertEqual(self.read("key", cluster), body)

    def test_objects_with_a_token_file(self):
        self.vault.create_keys("named", "fallback", "of-bucket")
        cluster = self.cluster(TOKEN_FILE=self.vault.token_file(), DEFAULT_KEY="fallback", CACHE_TTL="10m")
        self.create(cluster)
        s3, secret = cluster.s3, b"payroll-" * 20_000
        self.put(cluster, "named", secret, **kms("named"))
        self.put(cluster, "fallback", secret, ServerSideEncryption="aws:kms")
        s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=f"{self.bucket}/fallback", **kms("named"))
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "of-bucket"}}
        s3.put_bucket_encryption(Bucket=self.bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
        self.put(cluster, "default", secret)
        s3.complete_multipart_upload(**upload_parts(s3, self.bucket, "parts", {1: secret * 33, 2: secret}))
        self.assertEqual(error_code(partial(self.put, cluster, "typo"), **kms("unknown")), "KMS.NotFoundException")
        masters = {"named": "named", "fallback": "fallback", "copy": "named", "default": "of-bucket", "parts": "of-bucket"}
        self.assertEqual(self.contents(cluster), dict.fromkeys(masters, secret) | {"parts": secret * 34})
        for key, master in masters.items():
            self.assertEqual(encryption(self.head(cluster, key)), kms(master), key)
        for number in range(50):
            self.put(cluster, f"many/{number}")
            self.assertEqual(self.read(f"many/{number}", cluster), b"data")
        self.assertIn(len(self.vault.responses("transit/.*/of-bucket")), range(1, 4))
        cluster.kill()
        files = [path for path in cluster.directory.rglob("*") if path.is_file()]
        self.assertEqual([path for path in files if b"payroll-payroll-" in path.read_bytes()], [])

    def test_approle_token_is_renewed_and_replaced(self):
        self.vault.create_keys("approle")
        self.vault.post("sys/auth/approle", type="approle")
        lifetime = 10
        self.vault.post("auth/approle/role/short", token_policies="holdfast", token_ttl=6, token_max_ttl=lifetime)
        self.vault.post("auth/approle/role/short/role-id", role_id="short")
        secret_id = self.vault.post("auth/approle/role/short/secret-id")["data"]["secret_id"]
        cluster = self.cluster(ROLE_ID="short", SECRET_ID_FILE=file_with(secret_id))
        self.create(cluster)
        # No request may fail until well after the first token has expired.
        end = time.monotonic() + lifetime + TTL
        while time.monotonic() < end:
            self.round_trip(cluster, "approle")
            time.sleep(0.2)
        self.assertIn("approle", [record["auth"]["display_name"] for record in self.vault.responses("auth/token/renew-self")])
        self.assertIn(len(self.vault.responses("auth/approle/login")), range(2, 8))

    def test_outdated_secret_id_is_sent_once(self):
        """Five failed sign-ins would lock the role. Each process has a temporary directory of its own, as in a container."""
        self.vault.create_keys("outdated")
        role, file = self.approle("outdated"), Path(file_with("an-outdated-secret-id"))
        variables = self.variables(ROLE_ID="outdated", SECRET_ID_FILE=str(file), AUTH_MOUNT="outdated", DEFAULT_KEY="outdated")
        variables["TMPDIR"] = str(HOME / "read-only")
        cluster = Holdfast(f"kms-{self.bucket}", **variables)
        gateways = [Holdfast(f"kms-{self.bucket}-{number}", gateway_of=cluster, **variables) for number in range(5)]

        def refused(*processes):
            until(lambda: cluster.cli("cluster", "status", status=DEGRADED).count("at most once an hour") > 0)
            with ThreadPoolExecutor() as pool:
                self.assertEqual(set(pool.map(status, [partial(self.put, one, "key", **kms("outdated")) for one in processes])), {503})
            self.assertEqual(len(self.vault.records("request", "auth/outdated/login")), 1)

        # All of them start together, and the gateways before their cluster.
        self.start(*gateways, cluster)
        self.create(cluster)
        refused(cluster, *gateways)
        secrets = ROOT_KEYS | {"HOLDFAST_CLUSTER_SECRET": CLUSTER_SECRET}
        listen = (f"--{name}-listen=127.0.0.1:0" for name in ("s3", "admin", "ops"))
        report = run("holdfast", "doctor", "--role=gateway", f"--peers=n1=127.0.0.1:{cluster.peer}", *listen, **variables, **secrets)
        self.assertIn("recently rejected", report)
        for process in gateways[0], cluster:
            process.kill()
            process.start()
            until(process.s3.list_buckets)
            refused(process)
        file.write_text(self.vault.post(f"{role}/secret-id")["data"]["secret_id"])
        # A gateway repeats its last failure for a second.
        for process in cluster, *gateways:
            until(lambda: self.put(process, "key", **kms("outdated")))
            self.round_trip(process, "outdated")
        self.assertEqual(len(self.vault.responses("auth/outdated/login")), 1 + len(gateways))

    def test_locked_role_and_its_runbook(self):
        self.vault.create_keys("locked")
        secret_id = self.vault.post(self.approle("locked") + "/secret-id")["data"]["secret_id"]
        for _ in range(5):
            with self.assertRaisesRegex(AssertionError, "invalid"):
                self.vault.post("auth/locked/login", role_id="locked", secret_id="of-another-client")
        cluster = self.cluster(ROLE_ID="locked", SECRET_ID=secret_id, AUTH_MOUNT="locked")
        self.create(cluster)
        until(lambda: "failed sign-ins have locked the role" in cluster.cli("cluster", "status", status=DEGRADED))
        (namespace,) = json.loads(self.vault.cli("read", "-format=json", "sys/locked-users"))["data"]["by_namespace"]
        (mount,) = namespace["mount_accessors"]
        self.vault.cli("write", "-f", f"sys/locked-users/{mount['mount_accessor']}/unlock/locked")
        until(lambda: self.round_trip(cluster, "locked"))
        self.vault.cli("auth", "tune", "-user-lockout-disable=true", "locked/")

    def test_kubernetes_service_account(self):
        api = Kubernetes("objects", "holdfast")
        self.vault.create_keys("kubernetes")
        self.vault.post("sys/auth/shop", type="kubernetes")
        self.vault.post("auth/shop/config", kubernetes_host=api.url, kubernetes_ca_cert=self.vault.ca.read_text(), disable_local_ca_jwt=True)
        account = {"bound_service_account_names": "holdfast", "bound_service_account_namespaces": "objects"}
        self.vault.post("auth/shop/role/holdfast", audience="vault", token_policies="holdfast", **account)
        cluster = self.cluster(KUBERNETES_ROLE="holdfast", KUBERNETES_TOKEN_FILE=file_with(api.token), AUTH_MOUNT="shop")
        self.create(cluster)
        self.round_trip(cluster, "kubernetes")

    def test_disabled_key(self):
        def set_capability(capability):
            paths = "transit/decrypt/disabled", "transit/datakey/plaintext/disabled"
            rules = (f'path "{path}" {{ capabilities = ["{capability}"] }}' for path in paths)
            self.vault.post("sys/policies/acl/switch", policy="\n".join(rules))

        self.vault.create_keys("disabled", "enabled")
        set_capability("update")
        cluster = self.cluster(TOKEN_FILE=self.vault.token_file("switch"))
        self.create(cluster)
        for key in "enabled", "disabled":
            self.put(cluster, key, **kms(key))
            self.assertEqual(self.read(key, cluster), b"data")
        set_capability("deny")
        outlast_the_cache()
        self.assertEqual(error_code(self.read, key="disabled", store=cluster), "KMS.DisabledException")
        self.assertEqual(error_code(partial(self.put, cluster, "new"), **kms("disabled")), "KMS.DisabledException")
        self.assertEqual(self.read("enabled", cluster), b"data")
        self.assertNotIn("KMS is unavailable", cluster.cli("cluster", "status"))
        set_capability("update")
        until(lambda: self.read("disabled", cluster) == b"data")

    def test_sealed_and_stopped_vault(self):
        own = Vault(f"{self.vault.name}-outage", self.vault.program)
        own.start()
        self.addCleanup(own.kill)
        own.create_keys("main")
        cluster = self.cluster(own, TOKEN_FILE=own.token_file())
        self.create(cluster, {"plain": b"data"})
        self.put(cluster, "ring", ServerSideEncryption="AES256")
        self.put(cluster, "kms", **kms("main"))

        def check_outage():
            outlast_the_cache()
            calls = partial(self.read, "kms", cluster), partial(self.put, cluster, "new", **kms("main"))
            with ThreadPoolExecutor() as pool:
                statuses = pool.map(status, calls, timeout=TIMEOUT)
                self.assertEqual([self.read(key, cluster) for key in ("plain", "ring")], [b"data"] * 2)
                self.assertEqual(list(statuses), [503, 503])
            self.assertEqual(encryption(self.head(cluster, "kms")), kms("main"))
            self.assertEqual(keys(cluster.s3, self.bucket), ["kms", "plain", "ring"])
            until(lambda: "the KMS is unavailable" in cluster.cli("cluster", "status", status=DEGRADED))

        def check_recovery():
            until(lambda: self.read("kms", cluster) == b"data")
            until(lambda: self.put(cluster, "kms", **kms("main")))
            until(lambda: "KMS is unavailable" not in cluster.cli("cluster", "status"))

        own.post("sys/seal")
        check_outage()
        own.post("sys/unseal", key=own.unseal_key)
        check_recovery()
        # A development server keeps its keys in memory, so it is suspended instead of restarted.
        own.process.send_signal(signal.SIGSTOP)
        check_outage()
        own.process.send_signal(signal.SIGCONT)
        check_recovery()
        own.kill()
        check_outage()

    def test_rewrap_frees_old_keys(self):
        self.vault.create_keys("ledger", "sse-s3")
        cluster = self.cluster(TOKEN_FILE=self.vault.token_file())
        cluster.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        versions = {}

        def write(key, **arguments):
            body = os.urandom(100_000)
            versions[key, self.put(cluster, key, body, **arguments)["VersionId"]] = body

        write("ring", ServerSideEncryption="AES256")
        self.restart(cluster, HOLDFAST_KMS_SSE_S3_KEY="sse-s3")
        write("transit", ServerSideEncryption="AES256")
        self.assertTrue(self.vault.responses("transit/datakey/plaintext/sse-s3"))
        lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": datetime.now(timezone.utc) + timedelta(days=1)}
        write("locked", ChecksumAlgorithm="CRC32", **lock, **kms("ledger"))
        for _ in range(2):
            write("replaced", **kms("ledger"))
        before = cluster.s3.list_object_versions(Bucket=self.bucket)["Versions"]

        for master in "ledger", "sse-s3":
            self.vault.post(f"transit/keys/{master}/rotate")
        report = cluster.cli("encryption", "rewrap", self.bucket)
        for master in "ledger", "sse-s3":
            self.assertIn(f"versions of KMS key {master} below 2 are no longer needed", report)
            self.vault.post(f"transit/keys/{master}/config", min_decryption_version=2)
        self.assertIn("ring key k is no longer needed", report)

        self.restart(cluster, HOLDFAST_ENCRYPTION_KEYS=f"other:{'B' * 42}A=")
        self.assertEqual({(key, version): self.read(key, cluster, VersionId=version) for key, version in versions}, versions)
        self.assertEqual(cluster.s3.list_object_versions(Bucket=self.bucket)["Versions"], before)
        self.assertEqual(self.head(cluster, "ring")["ServerSideEncryption"], "AES256")

    def test_migration_from_minio_keeps_kms(self):
        # This is the name of the key in MINIO_KMS_SECRET_KEY.
        self.vault.create_keys("k")
        cluster = self.cluster(TOKEN_FILE=self.vault.token_file())
        self.create(minio, {"plain": b"plain"})
        self.put(minio, "named", b"named", **kms("k"))
        self.put(minio, "sse-s3", b"sse-s3", ServerSideEncryption="AES256")
        mc("encrypt", "set", "sse-kms", "k", f"minio/{self.bucket}")
        self.put(minio, "default", b"default")
        until(lambda: cluster.add_remote(minio.name, minio.url))
        cluster.cli("migrate", self.bucket, "--from", minio.name)
        cluster.cli("migrate", "finish", self.bucket)
        self.put(cluster, "new", b"new")
        self.assertEqual(self.contents(cluster), {key: key.encode() for key in ("plain", "named", "sse-s3", "default", "new")})
        for key in "named", "default", "new":
            head = self.head(cluster, key)
            self.assertEqual((head["ServerSideEncryption"], head["SSEKMSKeyId"].removeprefix("arn:aws:kms:")), ("aws:kms", "k"), key)
        self.assertEqual(self.head(cluster, "sse-s3")["ServerSideEncryption"], "AES256")
        self.assertTrue(self.vault.responses("transit/datakey/plaintext/k"))


class KmsOpenBao(Kms):
    vault = openbao
