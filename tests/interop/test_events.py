"""Bucket notifications with `mc`, and the events of MinIO mode compared with those of MinIO."""

import json
import subprocess
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from fixtures import MC_ALIASES, Test, dropin, holdfast, mc, mc_command, minio, webhooks
from stores import ENVIRONMENT, HOME, file_with, until
from webhook import ARN, TOKEN, subscribe

ODD_KEY = "d/a b+c&é~*=(x)%41.txt"
# Fields whose values depend on the server or the request. Both stores must have them, with the same type.
VARYING = {"eventTime", "sequencer", "versionId", "x-amz-request-id", "x-amz-id-2", "configurationId"}
VARYING |= {"principalId", "awsRegion", "region", "userAgent"}
# Fields that only MinIO has, because a change does not hold the HTTP exchange.
ONLY_MINIO = {"content-length", "x-minio-deployment-id", "x-minio-origin-endpoint"}
# MinIO also has these in `userMetadata`, although reading them takes permissions of their own.
ONLY_MINIO |= {f"x-amz-object-lock-{name}" for name in ("mode", "retain-until-date", "legal-hold")}


def comparable(value, omitted=()):
    """A message without the omitted fields, and with types in place of the values that vary."""
    if isinstance(value, list):
        return [comparable(each, omitted) for each in value]
    if isinstance(value, dict):
        fields = {name: each for name, each in value.items() if name not in omitted}
        return {name: type(each) if name in VARYING else comparable(each, omitted) for name, each in fields.items()}
    return value


@contextmanager
def running_mc(*arguments):
    """Runs `mc` in the background. Yields a function that returns the complete lines of its output so far."""
    output = Path(file_with(""))
    with output.open("w") as file:
        process = subprocess.Popen(mc_command(*arguments), env=ENVIRONMENT | MC_ALIASES, stdout=file, stderr=file)
    try:
        yield lambda: output.read_text().split("\n")[:-1]
    finally:
        process.kill()
        process.wait()


class Events(Test):
    maxDiff = None

    def operate(self, store, versioned):
        """Makes one change of each kind. Returns their number."""
        s3, at = store.s3, {"Bucket": self.bucket}
        headers = {"ContentType": "text/plain", "CacheControl": "no-cache", "ContentDisposition": "inline"}
        self.put(store, ODD_KEY, Metadata={"room-no": "12", "a_b": "c d"}, ContentLanguage="de", **headers)
        self.put(store, "empty", b"")
        copy = s3.copy_object(**at, Key="copy", CopySource=at | {"Key": ODD_KEY})
        upload = at | {"Key": "parts", "UploadId": s3.create_multipart_upload(**at, Key="parts")["UploadId"]}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        s3.put_object_tagging(**at, Key="copy", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        s3.delete_object_tagging(**at, Key="copy")
        s3.delete_object(**at, Key="copy")
        s3.delete_objects(**at, Delete={"Objects": [{"Key": "empty"}]})
        if not versioned:
            return 8
        retention = {"Mode": "GOVERNANCE", "RetainUntilDate": datetime(2099, 1, 1)}
        s3.put_object_retention(**at, Key="parts", Retention=retention)
        s3.put_object_legal_hold(**at, Key="parts", LegalHold={"Status": "ON"})
        s3.delete_object(**at, Key="copy", VersionId=copy["VersionId"])
        return 11

    def messages(self, store, versioned):
        webhook = webhooks[store.name]
        store.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=versioned)
        subscribe(store, self.bucket, "s3:ObjectCreated:*", "s3:ObjectRemoved:*")
        count = self.operate(store, versioned)
        until(lambda: self.assertEqual(len(webhook.messages(self.bucket)), count))
        for headers, _ in webhook.requests:
            self.assertEqual(headers["authorization"], f"Bearer {TOKEN}")
            self.assertEqual(headers["content-type"], "application/json")
        # MinIO sends in any order. No key has the same event twice.
        return sorted(webhook.messages(self.bucket), key=lambda message: (message["Key"], message["EventName"]))

    def compare(self, versioned):
        theirs, ours = self.messages(minio, versioned), self.messages(dropin, versioned)
        for message in theirs:
            # MinIO omits the size of an empty object, and Holdfast does not.
            if "Created:Put" in message["EventName"]:
                message["Records"][0]["s3"]["object"].setdefault("size", 0)
        self.assertEqual(comparable(ours, {"eventId"}), comparable(theirs, ONLY_MINIO))

    def test_events_equal_those_of_minio(self):
        self.compare(versioned=False)

    def test_events_of_versions_equal_those_of_minio(self):
        self.compare(versioned=True)

    def test_mc_event_adds_lists_and_removes_rules(self):
        def transcript(store):
            bucket, webhook = f"{store.name}/{self.bucket}", webhooks[store.name]

            def rules():
                lines = [json.loads(line) for line in mc("event", "ls", "--json", bucket).splitlines()]
                return [(rule["arn"], rule["event"], rule["prefix"], rule["suffix"]) for rule in lines]

            self.create(store)
            images = "--event=put", "--prefix=images/", "--suffix=.jpg"
            mc("event", "add", bucket, ARN.replace("PRIMARY", "OTHER"), *images, status=1)
            mc("event", "add", bucket, ARN, *images)
            # Without `--event`, `mc` also asks for reads.
            mc("event", "add", bucket, ARN, "--prefix=all/")
            mc("event", "add", bucket, ARN, "--prefix=all/", "--ignore-existing")
            lists = [rules()]
            for key in "images/a.png", "a.jpg", "images/a.jpg", "all/a":
                self.put(store, key)
            until(lambda: self.assertEqual(webhook.keys(self.bucket), {"images/a.jpg", "all/a"}))
            mc("event", "rm", bucket, ARN, *images)
            lists.append(rules())
            mc("event", "rm", bucket, "--force")
            return [*lists, rules()]

        ours = transcript(dropin)
        self.assertEqual([len(rules) for rules in ours], [2, 1, 0])
        self.assertEqual(ours, transcript(minio))

    def test_mc_watch_prints_the_same_as_with_minio(self):
        def transcript(store):
            self.create(store)
            with running_mc("watch", "--json", "--suffix=.txt", f"{store.name}/{self.bucket}") as lines:

                def events():
                    found = [json.loads(line)["events"] for line in lines()]
                    return [(it["type"], it["path"].removeprefix(store.url), it["size"]) for it in found]

                # `mc` does not say when it has begun to listen.
                until(lambda: bool(self.put(store, "ready.txt") and lines()))
                self.put(store, "filtered.jpg")
                self.put(store, ODD_KEY)
                store.s3.delete_object(Bucket=self.bucket, Key=ODD_KEY)
                until(lambda: any("Removed" in kind for kind, *_ in events()))
                return [event for event in events() if not event[1].endswith("/ready.txt")]

        ours = transcript(holdfast)
        self.assertEqual(len(ours), 2)
        self.assertEqual(ours, transcript(minio))

    def test_mc_mirror_follows_changes(self):
        mirror = HOME / self.bucket
        mirror.mkdir()
        self.create(holdfast, {"old": b"1", "doomed": b"12"})
        with running_mc("mirror", "--watch", "--remove", "--overwrite", f"holdfast/{self.bucket}", mirror):
            until(lambda: (mirror / "old").exists() and (mirror / "doomed").exists())
            # The first pass is over, so only an event can bring this key.
            until(lambda: bool(self.put(holdfast, "ready", b"")) and (mirror / "ready").exists())
            self.put(holdfast, "d/a b+c", b"123")
            self.put(holdfast, "old", b"1234")
            holdfast.s3.delete_object(Bucket=self.bucket, Key="doomed")
            until(lambda: (mirror / "d/a b+c").exists() and not (mirror / "doomed").exists())
            until(lambda: (mirror / "old").read_bytes() == b"1234")
            self.assertEqual((mirror / "d/a b+c").read_bytes(), b"123")
