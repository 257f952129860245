"""`holdfast import` from MinIO."""

import json
import subprocess

from conformance import upload_parts
from fixtures import Test, holdfast, mc, minio
from relay import Relay, error, in_region, with_storage_class
from stores import AWS_KEYS, ROOT_KEYS, run


class Import(Test):
    def run_import(self, *arguments, source=minio, status=0):
        command = "holdfast", "import", "--from", source.url, "--to", holdfast.url, *arguments, self.bucket
        return run(*command, status=status, **AWS_KEYS | ROOT_KEYS)

    def test_second_import_copies_changes(self):
        self.create(minio, dict.fromkeys(["deleted", "retagged", "retyped", "unchanged"], b"data"))
        self.run_import()
        bucket, tags = {"Bucket": self.bucket}, [{"Key": "class", "Value": "secret"}]
        minio.s3.delete_object(**bucket, Key="deleted")
        minio.s3.put_object_tagging(**bucket, Key="retagged", Tagging={"TagSet": tags})
        self.put(minio, "retyped", b"data", ContentType="a/b")
        counts = json.loads(self.run_import("-o", "json"))["buckets"][self.bucket]
        self.assertEqual((counts["copied"], counts["same"], counts["orphans"]), (2, 1, ["deleted"]))
        self.assertEqual(holdfast.s3.get_object_tagging(**bucket, Key="retagged")["TagSet"], tags)
        self.assertEqual(holdfast.s3.head_object(**bucket, Key="retyped")["ContentType"], "a/b")

    def test_encryption_is_kept(self):
        self.create(minio)
        mc("encrypt", "set", "sse-s3", f"minio/{self.bucket}")
        self.put(minio, "key", b"payroll-" * 20_000)
        self.run_import()
        self.assertEqual(self.read("key"), b"payroll-" * 20_000)
        self.assertEqual(holdfast.s3.head_object(Bucket=self.bucket, Key="key")["ServerSideEncryption"], "AES256")
        self.assertEqual(self.put(holdfast, "new")["ServerSideEncryption"], "AES256")
        plaintext = subprocess.run(["grep", "-rlsF", "payroll-payroll-", holdfast.directory], stdout=subprocess.PIPE)
        self.assertEqual(plaintext.stdout, b"")

    def test_unusual_objects(self):
        self.create(minio)
        for key, bodies in ("gaps", {1: bytes(5 << 20), 3: b"b"}), ("empty-last", {1: bytes(5 << 20), 2: b""}):
            minio.s3.complete_multipart_upload(**upload_parts(minio.s3, self.bucket, key, bodies))
        self.put(minio, "metadata", Metadata={"large": "v" * 2025})
        minio.request("PUT", f"/{self.bucket}/disposition", {"content-disposition": 'inline; filename="Ü"'})
        self.run_import()
        self.assertEqual(self.contents(), self.contents(minio))
        for key, header in ("metadata", "x-amz-meta-large"), ("disposition", "content-disposition"):
            source, copy = (store.request("HEAD", f"/{self.bucket}/{key}").headers for store in (minio, holdfast))
            self.assertEqual(copy[header], source[header])
        self.assertIn("4 up to date", self.run_import())

    def test_storage_class_unknown_to_s3(self):
        """MinIO reports the name of a tier as the class. Ceph and Google have classes of their own."""
        self.create(minio, {"key": b"data"})
        self.run_import(source=Relay(minio, lambda request: with_storage_class("NEARLINE", request)))
        self.assertEqual(self.contents(), {"key": b"data"})

    def test_import_from_other_regions(self):
        def aws(request):
            if request.path.startswith("/always-redirected"):
                return error(301, "PermanentRedirect", {"x-amz-bucket-region": "ap-east-1"})
            return in_region("eu-west-1", request)

        self.create(minio, {"key": b"data"})
        report = self.run_import("always-redirected", source=Relay(minio, aws), status=1)
        self.assertRegex(report, "always-redirected.*\n  FAILED")
        self.assertEqual(self.contents(), {"key": b"data"})
