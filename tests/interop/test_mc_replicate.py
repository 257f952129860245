"""`mc replicate` and the figures that `mc` shows, with a real MinIO as the destination."""

import json
import subprocess

from fixtures import MC_ALIASES, Test, dropin, holdfast, mc, mc_command, minio
from relay import Relay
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
