"""`PutBucketReplication` to other S3 stores. Both sides are read and compared with boto3 alone."""

import itertools
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

from conformance import keys, upload_parts
from fixtures import Test, holdfast, minio, with_each_source
from stores import MinIO, until


def replicate(bucket, store, prefix=""):
    """Replicates a bucket to the one of the same name in `store`, through a remote of its own."""
    holdfast.add_remote(f"to-{bucket}", store.url, f"--for={bucket}")
    rule = {
        "Status": "Enabled",
        "Priority": 1,
        "Filter": {"Prefix": prefix},
        "DeleteMarkerReplication": {"Status": "Enabled"},
        "Destination": {"Bucket": f"arn:aws:s3:::{bucket}"},
    }
    configuration = {"Role": "arn:aws:iam::000000000000:role/replication", "Rules": [rule]}
    holdfast.s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=configuration)


def status(bucket):
    (only,) = json.loads(holdfast.cli("replicate", "status", bucket, "--json"))
    return only


def wait_until_sent(bucket, parked=0):
    def is_sent():
        now = status(bucket)
        assert (now["complete"], now["backlog"], now["parked"]) == (True, 0, parked), now

    until(is_sent)


def put_parts(bucket, key):
    bodies = {1: os.urandom(5 << 20), 2: os.urandom(100)}
    holdfast.s3.complete_multipart_upload(**upload_parts(holdfast.s3, bucket, key, bodies))
    return b"".join(bodies.values())


def describe(store, bucket, key):
    """An object's data, and the headers that its copy must share."""
    response = store.s3.get_object(Bucket=bucket, Key=key)
    metadata = {name: value for name, value in response["Metadata"].items() if name != "holdfast-source"}
    return response["Body"].read(), response.get("ContentType"), response.get("CacheControl"), metadata


class Replication(Test):
    def replication_status(self, key):
        return holdfast.s3.head_object(Bucket=self.bucket, Key=key).get("ReplicationStatus")

    def assert_equal_sides(self, store, expected):
        """`expected` has the data of the objects that the filter takes."""

        def facts(side, key):
            tags = side.s3.get_object_tagging(Bucket=self.bucket, Key=key)["TagSet"]
            etag = side.s3.head_object(Bucket=self.bucket, Key=key)["ETag"]
            return *describe(side, self.bucket, key), etag, {tag["Key"]: tag["Value"] for tag in tags}

        self.assertEqual(keys(holdfast.s3, self.bucket, "data/"), sorted(expected))
        self.assertEqual(keys(store.s3, self.bucket), sorted(expected))
        for key, body in expected.items():
            (ours, *our_facts), (theirs, *their_facts) = facts(holdfast, key), facts(store, key)
            self.assertTrue(body == ours == theirs, f"the data of {key} differs")
            self.assertEqual(their_facts, our_facts, key)

    def verify(self, *arguments, parked=0):
        """Runs a pass that must find differences, and returns their keys."""
        output = holdfast.cli("replicate", "verify", self.bucket, *arguments, status=1)
        named = [difference["key"] for difference in status(self.bucket)["last_pass"]["named"]]
        for key in named:
            self.assertIn(key, output)
        wait_until_sent(self.bucket, parked)
        return named

    def replace_after_naming(self, store, key, body):
        """Somebody else's newer object stays until an operator has seen it named."""
        self.assertIn(key, holdfast.cli("replicate", "start", self.bucket, status=1))
        self.assertEqual(self.read(key, store), body)
        holdfast.cli("replicate", "start", self.bucket, "--yes")
        wait_until_sent(self.bucket)

    def test_destination_is_killed(self):
        store, expected, done = MinIO("minio-killed"), {}, threading.Event()
        store.start()
        until(store.s3.list_buckets)
        self.create(store, versioned=True)
        self.create(holdfast, {"private/existing": b"filtered", "data/deleted-before": b"gone"}, versioned=True)

        def put(key, **arguments):
            expected[key] = os.urandom(1000)
            self.put(holdfast, key, expected[key], ContentType="text/x-test", **arguments)

        def delete(key):
            expected.pop(key, None)
            holdfast.s3.delete_object(Bucket=self.bucket, Key=key)

        for name in "deleted", "retagged", "lost", "altered", "rotten", "ü +&%.txt":
            put(f"data/existing/{name}", Tagging="age=old", Metadata={"origin": "first"}, CacheControl="no-store")
        expected["data/existing/parts"] = put_parts(self.bucket, "data/existing/parts")
        delete("data/deleted-before")
        replicate(self.bucket, store, "data/")
        wait_until_sent(self.bucket)

        def load():
            # The client does not retry, so one failed write fails the test.
            for step in itertools.count():
                if done.wait(0.03):
                    return
                key = f"data/load/{step * 7 % 25:02}"
                if step % 6 == 5:
                    delete(key)
                else:
                    put(key, Tagging=f"step={step}", Metadata={"step": str(step)})

        with ThreadPoolExecutor() as pool:
            client = pool.submit(load)
            try:
                until(lambda: client.done() or len(keys(store.s3, self.bucket, "data/load/")) >= 15)
                store.kill()
                put("data/outage")
                expected["data/outage-parts"] = put_parts(self.bucket, "data/outage-parts")
                delete("data/existing/deleted")
                tags = {"TagSet": [{"Key": "age", "Value": "new"}]}
                holdfast.s3.put_object_tagging(Bucket=self.bucket, Key="data/existing/retagged", Tagging=tags)
                self.put(holdfast, "private/new")
                lag = status(self.bucket)["lag_seconds"]
                until(lambda: status(self.bucket)["lag_seconds"] > lag + 1.5)
                self.assertEqual(self.replication_status("data/outage"), "PENDING")
                store.start()
                until(lambda: self.replication_status("data/outage") == "COMPLETED")
                self.assertEqual(self.read("data/outage", store), expected["data/outage"])
            finally:
                done.set()
            client.result()
        wait_until_sent(self.bucket)
        self.assertLess(status(self.bucket)["lag_seconds"], 1)
        self.assertIsNone(self.replication_status("private/new"))
        self.assert_equal_sides(store, expected)
        history = store.s3.list_object_versions(Bucket=self.bucket, Prefix="data/existing/deleted")
        self.assertTrue(history["Versions"] and history["DeleteMarkers"], history)

        store.s3.delete_object(Bucket=self.bucket, Key="data/existing/lost")
        self.put(store, "data/existing/altered", b"altered")
        self.assertEqual(self.verify(parked=1), ["data/existing/altered", "data/existing/lost"])
        self.replace_after_naming(store, "data/existing/altered", b"altered")
        # This copy keeps its size, tags and metadata.
        head = store.s3.head_object(Bucket=self.bucket, Key="data/existing/rotten")
        same = {name: head[name] for name in ("ContentType", "CacheControl", "Metadata")}
        self.put(store, "data/existing/rotten", bytes(1000), Tagging="age=old", **same)
        self.assertEqual(self.verify("--bytes=100%", parked=1), ["data/existing/rotten"])
        self.replace_after_naming(store, "data/existing/rotten", bytes(1000))
        self.assert_equal_sides(store, expected)
        store.kill()

    def test_object_locks_arrive(self):
        for store in holdfast, minio:
            store.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        tomorrow = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=1)

        def put(key, mode, **arguments):
            lock = {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": tomorrow}
            self.put(holdfast, key, ChecksumAlgorithm="CRC32", **lock, **arguments)

        def lock(key):
            head = minio.s3.head_object(Bucket=self.bucket, Key=key)
            return head["ObjectLockMode"], head["ObjectLockRetainUntilDate"], head.get("ObjectLockLegalHoldStatus")

        put("existing", "COMPLIANCE")
        replicate(self.bucket, minio)
        put("new", "GOVERNANCE", ObjectLockLegalHoldStatus="ON")
        wait_until_sent(self.bucket)
        self.assertEqual(lock("existing")[:2], ("COMPLIANCE", tomorrow))
        self.assertEqual(lock("new"), ("GOVERNANCE", tomorrow, "ON"))

        later = tomorrow + timedelta(days=1)
        retention = {"Mode": "COMPLIANCE", "RetainUntilDate": later}
        holdfast.s3.put_object_retention(Bucket=self.bucket, Key="existing", Retention=retention)
        holdfast.s3.put_object_legal_hold(Bucket=self.bucket, Key="existing", LegalHold={"Status": "ON"})
        wait_until_sent(self.bucket)
        self.assertEqual(lock("existing"), ("COMPLIANCE", later, "ON"))

    def test_objects_arrive_at_each_store(self):
        def check(store):
            bucket = f"replicated-{store.name}"
            for side in holdfast, store:
                side.s3.create_bucket(Bucket=bucket)

            def put(key):
                headers = {"ContentType": "text/x-test", "Metadata": {"colour": "green"}}
                holdfast.s3.put_object(Bucket=bucket, Key=key, Body=os.urandom(1000), **headers)

            put("existing")
            replicate(bucket, store)
            put("new/ü +&%.txt")
            parts = put_parts(bucket, "parts")
            wait_until_sent(bucket)
            self.assertEqual(sorted(keys(store.s3, bucket)), ["existing", "new/ü +&%.txt", "parts"])
            for key in "existing", "new/ü +&%.txt":
                self.assertEqual(describe(store, bucket, key), describe(holdfast, bucket, key))
            self.assertTrue(describe(store, bucket, "parts")[0] == parts, "the data of the parts differs")
            holdfast.cli("replicate", "verify", bucket)

        with_each_source(check)
