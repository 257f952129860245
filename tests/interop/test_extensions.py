"""Forced deletes and archive uploads where they meet users, quotas, remote buckets and migrations."""

import io
import json
import os
import tarfile

import minio as sdk
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from fixtures import Test, minio
from harness.clients import http_pool, send
from minio.commonconfig import SnowballObject
from stores import ACCESS_KEY, ENCRYPTION_KEY, SECRET_KEY, MinIOMode, file_with, run, until

FORCE = {"x-minio-force-delete": "true"}
EXTRACT = {"x-amz-meta-snowball-auto-extract": "true"}


def archive(files):
    with io.BytesIO() as buffer:
        with tarfile.open(fileobj=buffer, mode="w") as tar:
            for name, content in files.items():
                entry = tarfile.TarInfo(name)
                entry.size = len(content)
                tar.addfile(entry, io.BytesIO(content))
        return buffer.getvalue()


def keys(store, bucket):
    listing = store.s3.list_object_versions(Bucket=bucket)
    return sorted(entry["Key"] for entry in listing.get("Versions", []) + listing.get("DeleteMarkers", []))


class Extensions(Test):
    def setUp(self):
        super().setUp()
        variables = {"HOLDFAST_ENCRYPTION_KEYS": ENCRYPTION_KEY, "HOLDFAST_LIFECYCLE_DAY_SECONDS": "1"}
        self.ours = MinIOMode(f"extensions-{self.bucket}", **variables)
        self.ours.start()
        self.addCleanup(self.ours.kill)
        until(self.ours.s3.list_buckets)

    def expect(self, status, method, path, headers, body=b""):
        response = self.ours.request(method, f"/{self.bucket}{path}", headers, body)
        self.assertEqual(response.status, status, response.body)
        return response.body.decode()

    def mc(self, *arguments, **options):
        hosts = {"root": f"{ACCESS_KEY}:{SECRET_KEY}", "ann": "ann:ann-secret"}
        hosts = {f"MC_HOST_{name}": f"http://{key}@127.0.0.1:{self.ours.port}" for name, key in hosts.items()}
        return run("mc", *arguments, **hosts | options)

    def test_a_remote_bucket_gets_ordinary_requests(self):
        self.create(minio, {"dir/a": b"1", "dir/+ b": b"2", "other": b"3"}, versioned=True)
        self.ours.add_remote("old", minio.url)
        self.ours.cli("bucket", "create", self.bucket, "--on", "old", "--existing", self.bucket)
        large = os.urandom(300_000)
        self.expect(200, "PUT", "/batch.tar", EXTRACT, archive({"dir/a": b"4", "new": large}))
        self.assertEqual(keys(minio, self.bucket), ["dir/+ b", "dir/a", "dir/a", "new", "other"])
        self.assertEqual(self.read("new", minio), large)
        self.expect(204, "DELETE", "/dir/", FORCE)
        self.assertEqual(keys(minio, self.bucket), ["new", "other"])

    def test_a_migration_does_not_bring_back_what_was_deleted(self):
        self.create(minio, {"dir/a": b"1", "dir/b": b"2", "other": b"3"}, versioned=True)
        self.put(minio, "dir/a")
        self.ours.add_remote("old", minio.url)
        self.ours.cli("migrate", self.bucket, "--from", "old")
        self.assertIn("migrat", self.expect(405, "DELETE", "", FORCE))
        self.expect(204, "DELETE", "/dir", FORCE)
        self.expect(200, "PUT", "/batch.tar", EXTRACT, archive({"new": b"4"}))
        self.ours.cli("migrate", "finish", self.bucket)
        self.assertEqual(keys(self.ours, self.bucket), ["new", "other"])

    def test_files_get_the_encryption_of_their_archive_and_count_towards_the_quota(self):
        self.create(self.ours)
        client = sdk.Minio(f"127.0.0.1:{self.ours.port}", ACCESS_KEY, SECRET_KEY, secure=False, http_client=http_pool())
        files = {"ü/a b": b"1", "large": os.urandom(6 << 20)}
        objects = [SnowballObject(name, data=io.BytesIO(data), length=len(data)) for name, data in files.items()]
        client.upload_snowball_objects(self.bucket, objects, sse=sdk.sse.SseS3(), compression=True)
        for name, content in files.items():
            stored = self.ours.s3.get_object(Bucket=self.bucket, Key=name)
            self.assertEqual((stored["Body"].read() == content, stored["ServerSideEncryption"]), (True, "AES256"))
        self.ours.cli("bucket", "quota", self.bucket, "--objects", "3")
        self.assertIn("QuotaExceeded", self.expect(403, "PUT", "/batch.tar", EXTRACT, archive({"a": b"", "b": b""})))
        self.assertLessEqual(len(keys(self.ours, self.bucket)), 3)

    def test_ignoring_errors_hides_neither_a_wrong_request_nor_a_full_bucket(self):
        self.create(self.ours)
        lenient = EXTRACT | {"x-amz-meta-minio-snowball-ignore-errors": "true"}
        files = archive({name: b"1" for name in "abc"})
        unknown_key = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "none"}
        for wrong in {"x-amz-storage-class": "NONE"}, unknown_key:
            self.assertIn("archive: 0.", self.expect(400, "PUT", "/batch.tar", lenient | wrong, files))
        self.ours.cli("bucket", "quota", self.bucket, "--objects", "2")
        self.assertIn("QuotaExceeded", self.expect(403, "PUT", "/batch.tar", lenient, files))

    def test_an_open_archive_stores_nothing_after_its_sender_is_disabled(self):
        self.create(self.ours)
        self.mc("admin", "user", "add", "root", "ann", "ann-secret")
        self.mc("admin", "policy", "attach", "root", "readwrite", "--user", "ann")
        first, rest = archive({"before": os.urandom(1 << 20)})[: (1 << 20) + 512], archive({"after": b"1"})
        headers = EXTRACT | {"x-amz-meta-minio-snowball-ignore-errors": "true"}
        request = AWSRequest("PUT", f"{self.ours.url}/{self.bucket}/batch.tar", headers)
        S3SigV4QueryAuth(Credentials("ann", "ann-secret"), "s3", "us-east-1").add_auth(request)

        def body():
            yield first
            until(lambda: keys(self.ours, self.bucket) == ["before"])
            self.mc("admin", "user", "disable", "root", "ann")
            yield rest

        headers["content-length"] = len(first + rest)
        response = send(self.ours.port, "PUT", request.url.removeprefix(self.ours.url), headers, body())
        self.assertEqual((response.status, keys(self.ours, self.bucket)), (403, ["before"]), response.body)

    def test_keys_that_are_long_in_xml_are_deleted_too(self):
        self.create(self.ours)
        self.expect(200, "PUT", "/batch.tar", EXTRACT, archive({f"dir/{'&' * 1000}{at}": b"" for at in range(430)}))
        self.expect(204, "DELETE", "/dir/", FORCE)
        self.assertEqual(keys(self.ours, self.bucket), [])

    def test_a_form_need_not_end_with_a_line_break(self):
        self.create(self.ours)
        for size in 5, 2 << 20:
            form = self.ours.s3.generate_presigned_post(self.bucket, "k", None, [["content-length-range", size, size]])
            form = form["fields"]
            part = '--edge\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}\r\n'.format
            for length, status in (size, 204), (size - 1, 400), (size + 1, 400):
                body = "".join(part(*field) for field in (form | {"file": "x" * length}).items()) + "--edge--"
                kind = {"content-type": "multipart/form-data; boundary=edge"}
                response = send(self.ours.port, "POST", f"/{self.bucket}", kind, body.encode())
                self.assertEqual(response.status, status, response.body)
            self.assertEqual(self.read("k", self.ours), b"x" * size)

    def test_a_user_needs_the_rights_that_minio_asks_for(self):
        self.create(self.ours, {"ann/a": b"1", "bob/a": b"2"})
        self.mc("admin", "user", "add", "root", "ann", "ann-secret")
        client = sdk.Minio(f"127.0.0.1:{self.ours.port}", "ann", "ann-secret", secure=False, region="us-east-1", http_client=http_pool())

        def allow(name, effect, actions, resources):
            arns = [f"arn:aws:s3:::{self.bucket}{resource}" for resource in resources]
            policy = {"Version": "2012-10-17", "Statement": [{"Effect": effect, "Action": actions, "Resource": arns}]}
            self.mc("admin", "policy", "create", "root", name, file_with(json.dumps(policy)))
            self.mc("admin", "policy", "attach", "root", name, "--user", "ann")

        def force(key=None):
            try:
                return client._execute("DELETE", self.bucket, key, headers=dict(FORCE)).status
            except sdk.S3Error as error:
                return error.response.status

        allow("own", "Allow", ["s3:DeleteObject"], ["/ann/*"])
        self.assertEqual((force("bob/"), force("ann/"), keys(self.ours, self.bucket)), (403, 204, ["bob/a"]))
        allow("all", "Allow", ["s3:DeleteObject", "s3:DeleteBucket"], ["", "/*"])
        self.assertEqual((force(), keys(self.ours, self.bucket)), (403, ["bob/a"]))
        allow("force", "Allow", ["s3:ForceDeleteBucket"], [""])
        self.assertEqual(force(), 204)
        self.assertRaises(ClientError, keys, self.ours, self.bucket)

    def test_a_rule_without_days_keeps_only_the_newest_versions(self):
        self.create(self.ours, versioned=True)
        self.mc("ilm", "rule", "add", "--noncurrent-expire-newer", "2", f"root/{self.bucket}")
        for _ in range(6):
            self.put(self.ours, "k")
        until(lambda: keys(self.ours, self.bucket) == ["k"] * 3)
