"""`holdfast migrate`."""

import json
import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote_to_bytes

import conformance
from conformance import error_code, keys, read, upload_parts
from fixtures import Test, holdfast, mc, minio, other, seaweedfs, with_each_source
from harness.clients import send
from harness.waiting import TIMEOUT
from relay import anonymous, error, with_storage_class, xml
from stores import AWS_KEYS, HOME, run, until


def is_full_listing(request):
    """Whether a request is for a page of the copy, and not for one key or the check before the cutover."""
    return not request.query.get("prefix") and int(request.query.get("max-keys", 0)) > 100


def only_buckets(*names, script=lambda request: None):
    """A script that hides the buckets of other tests."""
    buckets = "".join(f"<Bucket><Name>{name}</Name></Bucket>" for name in names)
    listing = xml("ListAllMyBucketsResult", f"<Buckets>{buckets}</Buckets>")
    return lambda request: listing if request.path == "/" else script(request)


def policy(*statements):
    """A bucket policy for everyone, from (effect, action, resource) triples."""
    statements = [
        {"Effect": effect, "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{resource}"}
        for effect, action, resource in statements
    ]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class Migration(Test):
    def migrate(self, remote, *arguments, status=0):
        return holdfast.cli("migrate", self.bucket, "--from", remote, *arguments, status=status)

    def finish(self, *arguments):
        holdfast.cli("migrate", "finish", self.bucket, *arguments)

    def test_migrating_conformance(self):
        def check(source):
            bucket = f"migrating-{source.name}"
            source.s3.create_bucket(Bucket=bucket)
            holdfast.cli("migrate", bucket, "--from", source.name)
            conformance.check(holdfast.s3, bucket)

        with_each_source(check)

    def test_under_load(self):
        def check(source):
            bucket, done = f"load-{source.name}", threading.Event()
            source.s3.create_bucket(Bucket=bucket)
            # Some stores list these by directory, not in byte order.
            names = [f"data/{number:03}" for number in range(60)] + ["data.csv", "data-1/x", "data0"]
            expected = {name: os.urandom(100) for name in names}
            for key, body in expected.items():
                source.s3.put_object(Bucket=bucket, Key=key, Body=body)
            holdfast.cli("bucket", "create", bucket, "--on", source.name, "--existing", bucket)

            def load():
                step = 0
                while not done.wait(0.05):
                    step += 1
                    key, old = names[step * 7 % 30], names[step % len(names)]
                    expected[key] = os.urandom(100)
                    holdfast.s3.put_object(Bucket=bucket, Key=key, Body=expected[key])
                    self.assertEqual(read(holdfast.s3, bucket, old), expected[old], old)

            with ThreadPoolExecutor() as pool:
                client = pool.submit(load)
                try:
                    holdfast.cli("migrate", bucket)
                    holdfast.cli("migrate", "finish", bucket)
                finally:
                    done.set()
                client.result()
            self.assertEqual({key: read(holdfast.s3, bucket, key) for key in keys(holdfast.s3, bucket)}, expected)

        with_each_source(check)

    def test_whole_store(self):
        for bucket in "one", "two":
            minio.s3.create_bucket(Bucket=bucket)
            minio.s3.put_object(Bucket=bucket, Key="key", Body=bucket)
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::one/*"}
        tags = [{"Key": "team", "Value": "a"}]
        minio.s3.put_bucket_policy(Bucket="one", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        minio.s3.put_bucket_tagging(Bucket="one", Tagging={"TagSet": tags})
        mc("ilm", "rule", "add", "--prefix=tmp/", "--expire-days=3", "minio/one")
        mc("ilm", "rule", "add", "--noncurrent-expire-newer=3", "minio/one")
        mc("quota", "set", "minio/one", "--size=1GiB")

        command = "migrate", "--all", "--from", self.remote(only_buckets("one", "two"))
        self.assertIn("tags, lifecycle rules, quota, policy", holdfast.cli(*command, "--dry-run"))
        self.assertEqual(error_code(holdfast.s3.head_bucket, Bucket="one"), "404")
        self.assertIn("2 compared", holdfast.cli(*command))
        lifecycle = holdfast.s3.get_bucket_lifecycle_configuration
        self.assertEqual(error_code(lifecycle, Bucket="one"), "NoSuchLifecycleConfiguration")
        report = holdfast.cli(*command, "--finish")
        self.assertIn("2 finished", report)
        self.assertEqual(report.count("not copied: lifecycle rule 2"), 1, report)
        self.assertEqual(read(holdfast.s3, "two", "key"), b"two")
        self.assertEqual(holdfast.s3.get_bucket_tagging(Bucket="one")["TagSet"], tags)
        self.assertIn("s3:GetObject", holdfast.s3.get_bucket_policy(Bucket="one")["Policy"])
        self.assertEqual(lifecycle(Bucket="one")["Rules"][0]["Expiration"], {"Days": 3})
        self.assertIn(str(1 << 30), holdfast.cli("bucket", "usage", "one", "-o", "json"))

    def test_minio_policy_decides_the_same(self):
        self.create(minio, {"open": b"data", "secret/x": b"data"})
        rules = ("Allow", "s3:*", "*"), ("Deny", "s3:GetObject", "secret/*"), ("Deny", "s3:DeleteObject", "*")
        document = policy(*((effect, action, f"{self.bucket}/{keys}") for effect, action, keys in rules))
        minio.s3.put_bucket_policy(Bucket=self.bucket, Policy=document)
        holdfast.cli("migrate", "--all", "--finish", "--from", self.remote(only_buckets(self.bucket, script=anonymous)))
        targets = [f"/{self.bucket}/{key}{query}" for key in ("open", "secret/x") for query in ("", "?versionId=null")]
        requests = [(method, target) for method in ("GET", "DELETE") for target in targets]
        for store in minio, holdfast:
            statuses = [send(store.port, method, target).status for method, target in requests]
            self.assertEqual(statuses, [200, 200] + [403] * 6, store.name)
            self.assertEqual(self.read("secret/x", store), b"data")

    def test_public_access_block_is_copied(self):
        self.create(other, {"key": b"data"})
        other.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(("Allow", "s3:GetObject", f"{self.bucket}/*")))
        block = {"RestrictPublicBuckets": True}
        other.s3.put_public_access_block(Bucket=self.bucket, PublicAccessBlockConfiguration=block)
        holdfast.cli("migrate", "--all", "--finish", "--from", self.remote(only_buckets(self.bucket), other))
        self.assertEqual((send(holdfast.port, "GET", f"/{self.bucket}/key").status, self.read("key")), (403, b"data"))

    def test_settings_of_attached_buckets_are_kept(self):
        renamed = f"{self.bucket}-2"
        for bucket in self.bucket, renamed:
            minio.s3.create_bucket(Bucket=bucket)
            minio.s3.put_bucket_policy(Bucket=bucket, Policy=policy(("Allow", "s3:GetObject", f"{bucket}/*")))
        remote = self.remote(only_buckets(self.bucket, renamed))
        self.attach(remote)
        holdfast.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(("Allow", "s3:GetObject", f"{self.bucket}/a")))
        holdfast.cli("bucket", "create", f"{renamed}-local", "--on", remote, "--existing", renamed)
        report = holdfast.cli("migrate", "--all", "--from", remote, "--no-wait", status=1)
        self.assertIn("not copied: policy: this cluster has its own", report)
        self.assertEqual(error_code(holdfast.s3.head_bucket, Bucket=renamed), "404")

    def test_last_settings_outlast_an_outage(self):
        down = threading.Event()
        outage = lambda request: error(503, "SlowDown") if down.is_set() and "cors" in request.query else None
        self.create(minio)
        mc("quota", "set", f"minio/{self.bucket}", "--size=1GiB")
        holdfast.cli("migrate", "--all", "--from", self.remote(only_buckets(self.bucket, script=outage)))
        down.set()
        self.finish("--no-wait")
        until(lambda: self.assertIn("finished (waiting:", holdfast.cli("migrate", "status", self.bucket)))
        down.clear()
        self.finish()
        self.assertIn(str(1 << 30), holdfast.cli("bucket", "usage", self.bucket, "-o", "json"))

    def test_extra_slashes_do_not_name_another_key(self):
        """MinIO and SeaweedFS ignore them, so a policy that denies `secret/*` could be evaded."""
        for source in minio, seaweedfs:
            self.bucket = f"extra-slashes-{source.name}"
            self.create(source, {"secret": b"hides the other"} if source is minio else {})
            self.put(source, "secret/x")
            self.attach(source.name)
            alias = {"Bucket": self.bucket, "Key": "/secret/x"}
            self.assertEqual(error_code(holdfast.s3.get_object, **alias), "InvalidArgument")
            code = error_code(holdfast.s3.get_object, Bucket=self.bucket, Key="secret\\x")
            self.assertEqual(code, "NoSuchKey" if source is minio else "InvalidArgument")
            delete = {"Bucket": self.bucket, "Delete": {"Objects": [{"Key": "/secret/x"}]}}
            self.assertEqual(error_code(holdfast.s3.delete_objects, **delete), "InvalidArgument")
            holdfast.cli("migrate", self.bucket)
            for key in "/secret/x", "secret//x":
                self.assertEqual(error_code(holdfast.s3.get_object, Bucket=self.bucket, Key=key), "NoSuchKey")

    def test_unsorted_listing_at_the_end_of_a_page(self):
        """SeaweedFS lists `data/` before `data.csv`. The copy has pages of 250 keys, and asks for one more."""
        names = sorted([f"data/{number:03}" for number in range(251)] + ["data-old/1", "data.csv", "z"])
        self.create(seaweedfs, dict.fromkeys(names, b"data"))
        # Holdfast recognizes SeaweedFS by a header, which a proxy may remove.
        unrecognized, remote = f"{self.bucket}-proxied", self.remote(anonymous, seaweedfs)
        holdfast.cli("migrate", unrecognized, "--from", remote, "--existing", self.bucket, "--no-wait")
        self.migrate(seaweedfs.name)
        for bucket in self.bucket, unrecognized:
            holdfast.cli("migrate", bucket)
            holdfast.cli("migrate", "finish", bucket)
            self.assertEqual(keys(holdfast.s3, bucket), names, bucket)

    def test_key_marker_that_is_not_encoded(self):
        """Some Ceph releases URL-encode the keys of a listing, but not NextKeyMarker."""
        markers = []

        def decode(marker):
            markers.append(unquote_to_bytes(marker[0]))
            return markers[-1]

        def ceph(request):
            response = anonymous(request, {"max-keys": 2} if "versions" in request.query else None)
            response.body = re.sub(b"(?<=<NextKeyMarker>)[^<]+", decode, response.body)
            return response

        self.create(other, {"a": b"", "z": b""}, versioned=True)
        bodies = {self.put(other, "libstdc++.so", body)["VersionId"]: body for body in (b"1", b"2", b"3", b"4", b"5")}
        self.migrate(self.remote(ceph, other))
        self.finish()
        self.assertIn(b"libstdc++.so", markers)
        self.assertEqual({version: self.read("libstdc++.so", VersionId=version) for version in bodies}, bodies)

    def test_hidden_key_stays_readable(self):
        """MinIO does not list `a/b` while there is an object `a`."""
        objects = {"report": b"listed", "report/2024.csv": b"hidden"}
        self.create(minio, objects)
        self.assertIn("hidden key", self.migrate(minio.name))
        self.assertEqual(self.read("report/2024.csv"), b"hidden")
        until(lambda: self.assertEqual(self.contents(), objects))
        self.finish()
        self.assertEqual(self.contents(), objects)

    def test_hidden_versions_are_a_difference(self):
        self.create(minio, {"report": b"listed", "report/2024.csv": b"hidden"}, versioned=True)
        self.migrate(minio.name)
        self.assertEqual(self.read("report/2024.csv"), b"hidden")
        until(lambda: self.assertIn("report/2024.csv", self.contents()))
        self.assertIn("older versions cannot be found", holdfast.cli("migrate", "finish", self.bucket, status=1))

    def test_upload_in_another_bucket_does_not_block_finish(self):
        """Without a prefix, older MinIO releases list the uploads of all buckets."""

        def older_minio(request):
            if "uploads" in request.query and not request.query.get("prefix"):
                upload = "<Upload><Key>foreign</Key><UploadId>1</UploadId></Upload>"
                return xml("ListMultipartUploadsResult", f"<IsTruncated>false</IsTruncated>{upload}")

        self.create(minio, {"key": b"data"})
        self.migrate(self.remote(older_minio))
        self.finish()

    def test_unlisted_upload_can_be_completed_after_finish(self):
        """After a restart, MinIO lists an upload only if the prefix is its key."""

        def restarted_minio(request):
            if request.command == "GET" and "uploads" in request.query and not request.query.get("prefix"):
                return xml("ListMultipartUploadsResult", "<IsTruncated>false</IsTruncated>")

        self.create(minio)
        self.attach(self.remote(restarted_minio))
        upload = upload_parts(holdfast.s3, self.bucket, "key", {1: b"data"})
        holdfast.cli("migrate", self.bucket)
        self.finish()
        holdfast.s3.complete_multipart_upload(**upload)
        self.assertEqual(self.contents(), {"key": b"data"})

    def test_report_names_lost_settings_and_failed_objects(self):
        """On AWS, archived objects allow only HEAD, and SSE-S3 does not change the ETag of a multipart object."""

        def aws(request):
            if "notification" in request.query:
                queue = "<QueueConfiguration><Event>s3:ObjectCreated:*</Event></QueueConfiguration>"
                return xml("NotificationConfiguration", queue)
            if (request.command, request.key) == ("GET", "archived") and "tagging" not in request.query:
                return error(403, "InvalidObjectState")
            response = anonymous(request)
            response.headers |= {"x-amz-server-side-encryption": "AES256"} if request.key else {}
            if request.key == "corrupt":
                response.body = response.body.replace(b"last part", b"lost part")
            return response

        self.create(minio)
        for key in "archived", "corrupt", "intact":
            bodies = {1: bytes(5 << 20), 2: b"last part"}
            minio.s3.complete_multipart_upload(**upload_parts(minio.s3, self.bucket, key, bodies))
        report = self.migrate(self.remote(aws), status=1)
        self.assertIn("not copied: event notifications", report)
        self.assertIn("missing or different: 2\n", report)
        self.assertRegex(report, '"archived": .*InvalidObjectState')
        self.assertRegex(report, '"corrupt": .*does not match')
        until(lambda: self.assertEqual(holdfast.metric("holdfast_migration_differences", bucket=self.bucket), 2))

    def test_aws_sync_does_not_skip_archive_classes(self):
        self.create(minio, {"migrated": b"data"})
        self.migrate(self.remote(lambda request: with_storage_class("GLACIER", request)))
        self.put(holdfast, "written", StorageClass="DEEP_ARCHIVE")
        run("aws", "--endpoint-url", holdfast.url, "s3", "sync", f"s3://{self.bucket}", HOME / self.bucket, **AWS_KEYS)
        self.assertEqual(sorted(os.listdir(HOME / self.bucket)), ["migrated", "written"])

    def test_delete_before_the_copy_can_be_undone(self):
        copying, deleted = threading.Event(), threading.Event()

        def hold_the_copy(request):
            if is_full_listing(request):
                copying.set()
                deleted.wait(TIMEOUT)

        self.create(minio, {"key": b"data"})
        self.migrate(self.remote(hold_the_copy), "--no-wait")
        self.assertTrue(copying.wait(TIMEOUT))
        holdfast.s3.delete_object(Bucket=self.bucket, Key="key")
        deleted.set()
        holdfast.cli("migrate", self.bucket)
        self.assertEqual(self.contents(), {})
        holdfast.cli("undelete", self.bucket, "--prefix", "key")
        self.assertEqual(self.contents(), {"key": b"data"})

    def test_version_ids_survive_an_abort(self):
        def versions(**arguments):
            return holdfast.s3.list_object_versions(Bucket=self.bucket, **arguments)

        self.create(other, versioned=True)
        for size in range(5):
            self.put(other, "key", bytes(size))
        self.migrate(other.name)
        first = versions(MaxKeys=2)
        holdfast.cli("migrate", "abort", self.bucket)
        rest = versions(KeyMarker=first["NextKeyMarker"], VersionIdMarker=first["NextVersionIdMarker"])
        self.assertEqual([version["Size"] for version in first["Versions"] + rest["Versions"]], [4, 3, 2, 1, 0])
        second_newest = first["Versions"][1]["VersionId"]
        self.assertEqual(self.read("key", VersionId=second_newest), bytes(3))
        holdfast.s3.delete_object(Bucket=self.bucket, Key="key", VersionId=second_newest)
        self.assertEqual([version["Size"] for version in versions()["Versions"]], [4, 2, 1, 0])

    def test_renamed_version_keeps_its_place_and_age(self):
        """A renamed object keeps its timestamp, so timestamps show neither order nor when a version was replaced."""

        def noncurrent_since(store):
            head = store.s3.head_object(Bucket=self.bucket, Key="d/replaced", VersionId=replaced)
            return head["ResponseMetadata"]["HTTPHeaders"]["x-holdfast-noncurrent-since"]

        self.create(other, {"d/1": b"renamed", "d/2": b"renamed"}, versioned=True)
        written = time.time()
        until(lambda: time.time() > written + 1)
        other.s3.delete_object(Bucket=self.bucket, Key="d/deleted")
        replaced = self.put(other, "d/replaced")["VersionId"]
        for source, key in ("d/1", "d/deleted"), ("d/2", "d/replaced"):
            other.s3.rename_object(Bucket=self.bucket, Key=key, RenameSource=f"/{self.bucket}/{source}")
        newest = self.put(other, "d/deleted")["VersionId"]
        self.migrate(other.name)
        self.finish()
        holdfast.s3.delete_object(Bucket=self.bucket, Key="d/deleted", VersionId=newest)
        self.assertEqual(self.read("d/deleted"), b"renamed")
        # Lifecycle rules count NoncurrentDays from this time.
        self.assertEqual(noncurrent_since(holdfast), noncurrent_since(other))

    def test_migration_metrics(self):
        def expect(name, value, **labels):
            metric = f"holdfast_migration_{name}"
            until(lambda: self.assertEqual(holdfast.metric(metric, bucket=self.bucket, **labels), value, metric))

        repaired = threading.Event()

        def outage(request):
            if is_full_listing(request) and not repaired.is_set():
                return error(403, "AccessDenied")

        self.create(minio, {"a": b"123", "b": b"4567"})
        self.migrate(self.remote(outage), "--no-wait")
        expect("waiting", 1, stage="copying")
        repaired.set()
        for name, value in {"keys": 2, "bytes": 7, "differences": 0, "waiting": 0}.items():
            expect(name, value, stage="compared")
        self.finish()
        expect("keys", None)
