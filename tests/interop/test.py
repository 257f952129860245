"""Tests Holdfast with real MinIO, SeaweedFS, Garage and `mc`, which must all be in PATH. `make interop` runs it."""

import json
import os
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import conformance
import stores
from conformance import error_code, keys, read


def setUpModule():
    global holdfast, sources
    with ThreadPoolExecutor() as pool:
        kinds = stores.Holdfast, stores.MinIO, stores.SeaweedFS, stores.Garage
        holdfast, *sources = pool.map(lambda kind: kind(), kinds)
    for source in sources:
        stores.until(lambda: holdfast.add_remote(source))


def with_each_source(check):
    with ThreadPoolExecutor() as pool:
        for source, future in [(source, pool.submit(check, source)) for source in sources]:
            if error := future.exception():
                raise AssertionError(f"with {source.name}") from error


class Conformance(unittest.TestCase):
    def test_local(self):
        holdfast.s3.create_bucket(Bucket="local")
        conformance.check(holdfast.s3, "local")

    def test_remote(self):
        def check(source):
            holdfast.cli("bucket", "create", f"remote-{source.name}", "--on", source.name)
            conformance.check(holdfast.s3, f"remote-{source.name}")

        with_each_source(check)

    def test_migrating(self):
        def check(source):
            bucket = f"migrating-{source.name}"
            source.s3.create_bucket(Bucket=bucket)
            holdfast.cli("migrate", bucket, "--from", source.name)
            conformance.check(holdfast.s3, bucket)

        with_each_source(check)


class Migration(unittest.TestCase):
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
        class Whole(stores.MinIO):
            pass

        source = Whole()
        holdfast.add_remote(source)
        for bucket in "one", "two":
            source.s3.create_bucket(Bucket=bucket)
            source.s3.put_object(Bucket=bucket, Key="key", Body=bucket)
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::one/*"}
        tags = [{"Key": "team", "Value": "a"}]
        source.s3.put_bucket_policy(Bucket="one", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        source.s3.put_bucket_tagging(Bucket="one", Tagging={"TagSet": tags})
        stores.mc("ilm", "rule", "add", "--prefix=tmp/", "--expire-days=3", "old/one", old=source)
        stores.mc("quota", "set", "old/one", "--size=1GiB", old=source)

        command = "migrate", "--all", "--from", source.name
        self.assertIn("policy, tags, lifecycle rules, quota", holdfast.cli(*command, "--dry-run").stdout)
        self.assertEqual(error_code(holdfast.s3.head_bucket, Bucket="one"), "404")
        self.assertIn("2 compared", holdfast.cli(*command).stdout)
        lifecycle = holdfast.s3.get_bucket_lifecycle_configuration
        self.assertEqual(error_code(lifecycle, Bucket="one"), "NoSuchLifecycleConfiguration")
        self.assertIn("2 finished", holdfast.cli(*command, "--finish").stdout)
        self.assertEqual(read(holdfast.s3, "two", "key"), b"two")
        self.assertEqual(holdfast.s3.get_bucket_tagging(Bucket="one")["TagSet"], tags)
        self.assertIn("s3:GetObject", holdfast.s3.get_bucket_policy(Bucket="one")["Policy"])
        self.assertEqual(lifecycle(Bucket="one")["Rules"][0]["Expiration"], {"Days": 3})
        self.assertIn(str(1 << 30), holdfast.cli("bucket", "usage", "one", "-o", "json").stdout)


class Mc(unittest.TestCase):
    def test_everyday_commands(self):
        def mc(*arguments):
            return stores.mc(*arguments, new=holdfast).stdout

        file = stores.HOME / "file"
        mc("mb", "new/mcs")
        mc("version", "enable", "new/mcs")
        for text in "first", "second":
            file.write_text(text)
            mc("cp", "--tags=a=b", str(file), "new/mcs/key")
        self.assertIn("key", mc("find", "new/mcs", "--tags=a=b"))
        mc("rm", "new/mcs/key")
        mc("undo", "new/mcs/key")
        self.assertEqual(mc("cat", "new/mcs/key"), "second")
        self.assertEqual(len(mc("ls", "--versions", "new/mcs").splitlines()), 2)
        mc("mirror", "new/mcs", str(stores.HOME / "mirror"))
        self.assertEqual((stores.HOME / "mirror/key").read_text(), "second")
        mc("rb", "--force", "new/mcs")


if __name__ == "__main__":
    unittest.main(verbosity=2)
