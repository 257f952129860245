"""Local buckets with the clients and requests that users bring from other stores."""

import conformance
from fixtures import Test, holdfast, mc
from stores import HOME, file_with


class Clients(Test):
    def test_local_conformance(self):
        self.create(holdfast)
        conformance.check(holdfast.s3, self.bucket)

    def test_everyday_mc_commands(self):
        bucket, mirror = f"holdfast/{self.bucket}", HOME / self.bucket
        mc("mb", bucket)
        mc("version", "enable", bucket)
        for text in "first", "second":
            mc("cp", file_with(text), f"{bucket}/key")
        mc("rm", f"{bucket}/key")
        mc("undo", f"{bucket}/key")
        self.assertEqual(mc("cat", f"{bucket}/key"), "second")
        self.assertEqual(len(mc("ls", "--versions", bucket).splitlines()), 2)
        mc("mirror", bucket, mirror)
        self.assertEqual((mirror / "key").read_text(), "second")
        mc("rb", "--force", bucket)

    def test_mc_undo_removes_only_delete_markers(self):
        """`mc` relies on the order of versions and delete markers within the listing document."""
        self.create(holdfast, {"a": b"older", "b": b"older"}, versioned=True)
        for key in "ab":
            self.put(holdfast, key, b"newest")
            holdfast.s3.delete_object(Bucket=self.bucket, Key=key)
        mc("undo", "--recursive", "--force", "--action=DELETE", f"holdfast/{self.bucket}")
        self.assertEqual(self.contents(), {"a": b"newest", "b": b"newest"})

    def test_mc_finds_by_tags(self):
        self.create(holdfast, {"untagged": b""})
        self.put(holdfast, "tagged", Tagging="a=b")
        bucket = f"holdfast/{self.bucket}"
        self.assertEqual(mc("find", bucket, "--tags=a=b").split(), [f"{bucket}/tagged"])

    def test_mc_is_told_what_is_not_implemented(self):
        self.create(holdfast)
        bucket = f"holdfast/{self.bucket}"
        commands = "admin group ls holdfast", "ilm tier ls holdfast", f"quota info {bucket}"
        for command, instead in zip(commands, ["group", "remote", "bucket quota"]):
            self.assertRegex(mc(*command.split(), status=1), f"does not implement .* `holdfast {instead}")
        self.assertRegex(mc("replicate", "status", bucket, status=1), "replication configuration was not found")

    def test_header_beyond_ascii(self):
        disposition, target = 'attachment; filename="Übersicht.pdf"', f"/{self.bucket}/key"
        self.create(holdfast)
        self.assertEqual(holdfast.request("PUT", target, {"content-disposition": disposition}).status, 200)
        served = holdfast.request("GET", target).headers["content-disposition"]
        self.assertEqual(served.encode("latin-1").decode(), disposition)
