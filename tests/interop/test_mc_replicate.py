"""`mc replicate` and the figures that `mc` shows, with a real MinIO as the destination."""

import json
import subprocess

from fixtures import MC_ALIASES, Test, dropin, holdfast, mc, mc_command, minio
from relay import Relay, error
from stores import ACCESS_KEY, ENVIRONMENT, SECRET_KEY, file_with, until


def printed(*arguments):
    return [json.loads(line) for line in mc("--json", *arguments).splitlines()]


class McReplicate(Test):
    def setUp(self):
        super().setUp()
        self.source = f"dropin/{self.bucket}"
        self.add = "replicate", "add", self.source, "--remote-bucket", f"minio/{self.bucket}"

    def prepare(self, objects={}):
        self.create(dropin, objects, versioned=True)
        self.create(minio, versioned=True)

    def allow(self, url=minio.url):
        dropin.add_remote(f"to-{self.bucket}", url, f"--for={self.bucket}")

    def wait_for(self, expected):
        until(lambda: self.assertEqual(self.contents(minio), expected))

    def history(self, key):
        """The data of a key's versions at the destination, oldest first."""
        listed = minio.s3.list_object_versions(Bucket=self.bucket, Prefix=key).get("Versions", [])
        return [self.read(key, minio, VersionId=it["VersionId"]) for it in reversed(listed) if it["Key"] == key]

    def wait_for_history(self, key, *expected):
        until(lambda: self.assertEqual(self.history(key), list(expected)))

    def write(self, key, *bodies):
        """Writes versions at the source, waits for their copies, and returns their IDs."""
        before = self.history(key)
        versions = [self.put(dropin, key, body)["VersionId"] for body in bodies]
        self.wait_for_history(key, *before, *bodies)
        return versions

    def remove(self, key, version):
        dropin.s3.delete_object(Bucket=self.bucket, Key=key, VersionId=version)

    def test_a_removed_version_loses_its_copies_and_nothing_else(self):
        self.prepare()
        self.put(minio, "k", b"2")
        self.allow()
        mc(*self.add, "--id", "all", "--priority", "1")
        # mc reads the first rule and writes it back.
        keeping = "--id", "kept", "--priority", "2", "--replicate", "delete-marker,existing-objects"
        mc("replicate", "add", f"{self.source}/kept", *self.add[3:], *keeping)
        rules = [line["rule"] for line in printed("replicate", "ls", self.source)]
        self.assertEqual([it["ID"] for it in rules if it["DeleteReplication"]["Status"] == "Enabled"], ["all"])

        self.remove("kept", self.write("kept", b"1", b"2")[1])
        self.wait_for_history("kept", b"1", b"2", b"1")

        first, second, third, fourth = self.write("k", b"1", b"2", b"2", b"4")
        self.remove("k", second)
        self.wait_for_history("k", b"2", b"1", b"2", b"4")
        self.remove("k", fourth)
        self.wait_for_history("k", b"2", b"1", b"2")
        marker = dropin.s3.delete_object(Bucket=self.bucket, Key="k")["VersionId"]
        self.wait_for({"kept": b"1"})
        self.remove("k", marker)
        self.wait_for_history("k", b"2", b"1", b"2", b"2")
        self.remove("k", first)
        self.remove("k", third)
        self.wait_for_history("k", b"2")

    def test_a_locked_copy_parks_the_removal(self):
        self.create(dropin, versioned=True)
        minio.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        self.allow()
        mc(*self.add)
        _, second = self.write("k", b"1", b"2")
        copy = {"Bucket": self.bucket, "Key": "k"}
        copy["VersionId"] = minio.s3.head_object(**copy)["VersionId"]
        minio.s3.put_object_legal_hold(**copy, LegalHold={"Status": "ON"})
        self.remove("k", second)
        until(lambda: self.assertIn("is locked at the destination", dropin.cli("parked", self.bucket)))
        self.assertEqual(self.history("k"), [b"1", b"2", b"1"])
        preview = dropin.cli("replicate", "start", self.bucket, status=1)
        self.assertIn(f"loses version {copy['VersionId']}", preview)
        minio.s3.put_object_legal_hold(**copy, LegalHold={"Status": "OFF"})
        dropin.cli("parked", self.bucket, "--retry")
        self.wait_for_history("k", b"1", b"1")

    def test_removals_are_cheap_and_survive_a_lost_response(self):
        self.prepare()
        lookups, removals = [], []

        def script(request):
            if "versionId" in request.query and request.command == "HEAD":
                lookups.append(request.query["versionId"])
            elif "versionId" in request.query and request.command == "DELETE":
                removals.append(request.forward())
                return error(500, "InternalError") if len(removals) == 1 else removals[-1]

        relay = Relay(minio, script)
        self.allow(relay.url)
        mc(*self.add[:4], f"{relay.url.replace('//', f'//{ACCESS_KEY}:{SECRET_KEY}@')}/{self.bucket}")
        bodies = [b"same"] * 20 + [b"last"]
        for version in self.write("k", *bodies)[:20]:
            self.remove("k", version)
        self.wait_for_history("k", b"last")
        self.assertEqual(len(removals), 20)
        self.assertLessEqual(len(lookups), 2 * len(bodies))

    def test_mc_adds_shows_changes_and_removes_rules(self):
        self.prepare({"old": b"old"})
        self.allow()
        mc(*self.add, "--id", "all", "--priority", "1")
        self.put(dropin, "new", b"new")
        self.wait_for({"old": b"old", "new": b"new"})
        self.assertIn(f"Remote Bucket: 127.0.0.1:{minio.port}/{self.bucket}", mc("replicate", "ls", f"{self.source}/"))

        def is_reported():
            (status,) = printed("replicate", "status", self.source)
            (target,) = status["remoteTargets"]
            figures = status["replicationstats"]["currStats"]["Stats"][target["arn"]]
            self.assertEqual((figures.get("replicationCount"), figures.get("completedReplicationSize")), (2, 6))
            self.assertTrue(target["isOnline"])

        until(is_reported)
        self.assertRegex(mc("replicate", "status", self.source), r"(?s)Replicated: +2 objects \(6 B\).* online")
        dropin.s3.delete_object(Bucket=self.bucket, Key="old")
        self.wait_for({"new": b"new"})

        def rules():
            return {line["rule"]["ID"]: line["rule"]["Status"] for line in printed("replicate", "ls", self.source)}

        mc("replicate", "add", f"{self.source}/logs/", *self.add[3:], "--id", "logs", "--priority", "2")
        mc("replicate", "update", self.source, "--id", "logs", "--state", "disable")
        self.assertEqual(rules(), {"all": "Enabled", "logs": "Disabled"})
        exported = mc("replicate", "export", self.source)
        mc("replicate", "rm", self.source, "--id", "logs")
        self.assertEqual(rules(), {"all": "Enabled"})
        mc("replicate", "rm", self.source, "--all", "--force")
        self.assertIn("not set", mc("replicate", "ls", self.source, status=1))
        self.assertEqual(json.loads(dropin.cli("replicate", "status", self.bucket, "--json")), [])
        with open(file_with(exported)) as file:
            subprocess.run(
                mc_command("replicate", "import", self.source),
                env=ENVIRONMENT | MC_ALIASES,
                stdin=file,
                capture_output=True,
                check=True,
            )
        self.assertEqual(rules(), {"all": "Enabled", "logs": "Disabled"})

    def test_mc_reaches_only_what_an_operator_has_allowed(self):
        self.prepare()
        requests = []
        relay = Relay(minio, lambda request: requests.append(request))
        elsewhere = f"{relay.url.replace('//', f'//{ACCESS_KEY}:{SECRET_KEY}@')}/{self.bucket}"
        self.assertRegex(mc(*self.add, status=1), f"`holdfast remote add .* --for {self.bucket}={self.bucket}`")
        self.allow()
        for target in elsewhere, "minio/another-bucket":
            self.assertIn("`holdfast remote add", mc(*self.add[:4], target, status=1))
        for flags, advice in [(["--sync"], "omit --sync"), (["--bandwidth", "1G"], "omit --bandwidth")]:
            self.assertIn(advice, mc(*self.add, *flags, status=1))
        self.assertIn("not set", mc("replicate", "ls", self.source, status=1))
        mc(*self.add, "--id", "all")
        self.assertIn("only one destination", mc(*self.add[:4], elsewhere, "--priority", "2", status=1))
        update = "replicate", "update", self.source, "--id", "all", "--remote-bucket", elsewhere
        self.assertIn("`holdfast remote add`", mc(*update, status=1))
        self.assertEqual(requests, [])
        self.assertNotIn(str(relay.server_port), dropin.cli("remote", "list"))

    def test_mc_replicates_under_the_name_holdfast(self):
        self.create(holdfast, {"old": b"old"})
        self.create(minio)
        holdfast.add_remote(f"to-{self.bucket}", minio.url, f"--for={self.bucket}")
        mc("replicate", "add", f"holdfast/{self.bucket}", *self.add[3:])
        self.wait_for({"old": b"old"})
        mc("replicate", "rm", f"holdfast/{self.bucket}", "--all", "--force")

    def test_mc_shows_the_usage(self):
        self.create(dropin, {"a": b"1", "b": b"22"}, versioned=True)
        self.put(dropin, "a", b"333")
        (stat,) = printed("stat", self.source)
        self.assertEqual([stat["Usage"][name] for name in ("objectsCount", "versionsCount", "size")], [2, 3, 6])
        (du,) = printed("du", self.source)
        self.assertEqual((du["objects"], du["size"]), (2, 5))
        # Other tests use the same server.
        info = printed("admin", "info", "dropin")[0]["info"]
        for figure, name, least in ("buckets", "count", 1), ("objects", "count", 2), ("usage", "size", 6):
            self.assertGreaterEqual(info[figure][name], least, figure)
        self.assertIn("arn:minio:sqs::PRIMARY:webhook", info["sqsARN"])
