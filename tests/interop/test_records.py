"""What event records promise: AWS's parser accepts them, IDs survive repeats, sequencers rise, metadata stays private."""

import http.client
import json
import re
from contextlib import closing
from datetime import datetime

from aws_lambda_powertools.utilities.data_classes import S3Event
from aws_lambda_powertools.utilities.parser.models import S3Model
from harness.clients import send
from harness.waiting import TIMEOUT
from stores import ACCESS_KEY, Holdfast, until
from test_brokers import OwnCluster
from webhook import Webhook

FAMILIES = "ObjectCreated ObjectRemoved LifecycleExpiration ObjectTagging ObjectRetention ObjectLegalHold"
EVERYTHING = [f"s3:{family}:*" for family in FAMILIES.split()] + ["s3:ObjectAcl:Put"]
NAMES = """ObjectCreated:Put ObjectCreated:Post ObjectCreated:Copy ObjectCreated:CompleteMultipartUpload ObjectRemoved:Delete
    ObjectRemoved:DeleteMarkerCreated LifecycleExpiration:Delete LifecycleExpiration:DeleteMarkerCreated ObjectTagging:Put
    ObjectTagging:Delete ObjectAcl:Put ObjectRetention:Put ObjectLegalHold:Put holdfast:ChangesLost"""


class Records(OwnCluster):
    variables = {"HOLDFAST_LIFECYCLE_DAY_SECONDS": "1", "HOLDFAST_CHANGES_MAX": "64KiB"}

    def setUp(self):
        super().setUp()
        self.webhook = Webhook()
        self.webhook.start()
        self.addCleanup(lambda: self.webhook.stop())

    def records(self):
        return [record for _, message in list(self.webhook.requests) for record in message["Records"]]

    def make_every_change(self):
        s3, at = self.cluster.s3, {"Bucket": self.bucket}
        key = at | {"Key": "a b+é"}
        version = {"VersionId": s3.put_object(**key, Body=b"")["VersionId"]}
        s3.copy_object(**at, Key="expiring", CopySource=key)
        # An anonymous writer has no name.
        s3.put_bucket_acl(**at, ACL="public-read-write")
        parts = 'name="key"\r\n\r\nform', 'name="file"; filename="f"\r\n\r\n1'
        body = "".join(f"--edge\r\nContent-Disposition: form-data; {part}\r\n" for part in parts) + "--edge--\r\n"
        posted = send(self.cluster.port, "POST", f"/{self.bucket}", {"content-type": "multipart/form-data; boundary=edge"}, body)
        self.assertEqual(posted.status, 204, posted.body)
        upload = at | {"Key": "parts", "UploadId": s3.create_multipart_upload(**at, Key="parts")["UploadId"]}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        s3.put_object_tagging(**key, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        s3.delete_object_tagging(**key)
        s3.put_object_acl(**key, ACL="private")
        s3.put_object_retention(**at, Key="parts", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": datetime(2099, 1, 1)})
        s3.put_object_legal_hold(**at, Key="parts", LegalHold={"Status": "ON"})
        s3.delete_object(**key)
        s3.delete_object(**key, **version)
        rule = {"Expiration": {"Days": 1}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
        rule |= {"Status": "Enabled", "Filter": {"Prefix": "expiring"}}
        s3.put_bucket_lifecycle_configuration(**at, LifecycleConfiguration={"Rules": [rule]})

    def test_the_parser_of_aws_accepts_every_kind_of_record(self):
        s3, at = self.cluster.s3, {"Bucket": self.bucket}
        s3.delete_bucket(**at)
        s3.create_bucket(**at, ObjectLockEnabledForBucket=True, ObjectOwnership="ObjectWriter")
        self.add(f"--webhook={self.webhook.url}", "--batch=10")
        self.notify(EVERYTHING)
        self.cluster.cli("bucket", "changes", self.bucket, "--keep=1h")

        def pull(cursor=""):
            return json.loads(self.cluster.request("POST", f"/{self.bucket}?changes", body=cursor.encode()).body)

        cursor = pull()["cursor"]
        self.make_every_change()
        until(lambda: len({record["eventName"] for record in self.records()}) == len(NAMES.split()) - 1)
        pulled = pull(cursor)
        self.assertEqual({record["eventName"] for record in pulled["Records"]}, set(NAMES.split()[:-1]))

        self.webhook.status = 500
        for number in range(100):
            self.put(self.cluster, f"{number:0900}")
        until(lambda: re.search(rb"^holdfast_feed_lost_total.* [1-9]", send(self.cluster.ops, "GET", "/metrics").body, re.M) is not None)
        self.webhook.status = 200
        until(lambda: "Lost" in json.dumps(self.records()))
        self.assertEqual({record["eventName"] for record in self.records()}, set(NAMES.split()))
        for message in [pulled, *(message for _, message in list(self.webhook.requests))]:
            parsed, wrapped = S3Model(**message).Records, S3Event(message).records
            self.assertEqual([record.s3.object.key for record in parsed], [record.s3.get_object.key for record in wrapped])
            self.assertTrue(all(record["eventId"] for record in message["Records"]))

    def test_a_repeat_keeps_its_id_in_another_batch_and_under_another_rule(self):
        keys = [f"k{number}" for number in range(20)]
        self.create(self.cluster, dict.fromkeys(keys, b""))
        self.add(f"--webhook={self.webhook.url}", "--batch=100")
        self.notify(["s3:ObjectRemoved:*"], Id="first")
        self.webhook.status = 502
        self.cluster.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": key} for key in keys]})
        until(lambda: len({record["s3"]["object"]["key"] for record in self.records()}) == len(keys))
        self.notify(["s3:ObjectRemoved:Delete"], Id="edited")
        until(lambda: self.records()[-1]["s3"]["configurationId"] == "edited")
        self.webhook.status = 200
        self.cluster.cli("parked", self.bucket, "--retry")
        self.until_delivered()
        pairs = {(record["s3"]["object"]["key"], record["eventId"]) for record in self.records()}
        self.assertEqual((len(pairs), len({id for _, id in pairs})), (len(keys), len(keys)))
        for headers, message in self.webhook.requests:
            self.assertEqual(headers["webhook-id"] == message["Records"][0]["eventId"], len(message["Records"]) == 1)

    def test_sequencers_rise_when_a_bucket_is_created_again(self):
        s3, keys = self.cluster.s3, [f"d{number}/k" for number in range(12)]
        self.add(f"--webhook={self.webhook.url}")
        for _ in range(3):
            self.notify(["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
            # The log of one shard gets far ahead of the others.
            for key in keys + keys[:1] * 40:
                self.put(self.cluster, key)
            s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": key} for key in keys]})
            self.until_delivered()
            s3.delete_bucket(Bucket=self.bucket)
            self.create(self.cluster)
        objects = {record["eventId"]: record["s3"]["object"] for record in self.records()}.values()
        self.assertEqual((len(objects), {len(each["sequencer"]) for each in objects}), (3 * (2 * len(keys) + 40), {20}))
        for key in keys:
            sequencers = [each["sequencer"] for each in objects if each["key"] == key]
            self.assertEqual(sequencers, sorted(set(sequencers)), key)

    def test_sequencers_rise_across_failovers_and_the_deletion_of_a_pair(self):
        east, west, requests = self.cluster, Holdfast("west-of-sequencers", HOLDFAST_SHARDS="1"), []
        west.start()
        self.addCleanup(west.kill)
        for site, partner in (east, west), (west, east):
            until(partner.s3.list_buckets)
            until(lambda: site.add_remote("partner", partner.url, f"--for={self.bucket}"))
            site.cli("remote", "add", "queue", "--for=*", f"--webhook={self.webhook.url}")

        def write(site):
            self.notify(store=site)
            until(lambda: requests.append(self.put(site, "k")["ResponseMetadata"]["RequestId"]))
            until(lambda: requests[-1] in json.dumps(self.records()))

        for _ in range(2):
            write(east)
            west.cli("bucket", "create", self.bucket, f"--standby-of=partner/{self.bucket}", f"--key={ACCESS_KEY}")
            east.cli("replicate", "start", self.bucket, "--to=partner")
            until(lambda: east.cli("replicate", "demote", self.bucket))
            west.cli("replicate", "promote", self.bucket)
            write(west)
            for site in west, east:
                site.cli("replicate", "stop", self.bucket, "--force", "--yes")
                site.s3.delete_object(Bucket=self.bucket, Key="k")
                until(lambda: site.s3.delete_bucket(Bucket=self.bucket))
            self.create(east)
        found = {record["responseElements"]["x-amz-request-id"]: record["s3"]["object"] for record in self.records()}
        sequencers = [found[request]["sequencer"] for request in requests]
        self.assertEqual(sequencers, sorted(set(sequencers)))
        self.assertEqual([sequencer[:3] for sequencer in sequencers], ["000", "001", "002", "003"])

    def test_metadata_is_that_of_the_version_and_only_for_its_readers(self):
        def allow(action, resource, **more):
            arn = f"arn:aws:s3:::{self.bucket}{resource}"
            return {"Effect": "Allow", "Principal": "*", "Action": action, "Resource": arn} | more

        def described(record):
            found = record["s3"]["object"]
            return found["key"].replace("%2F", "/"), found.get("contentType"), found.get("userMetadata")

        def set_policy(*statements):
            listening = allow(["s3:ListenBucketNotification", "s3:ListBucket"], "")
            policy = {"Version": "2012-10-17", "Statement": [listening, *statements]}
            self.cluster.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps(policy))

        def listen(*writes):
            with closing(http.client.HTTPConnection("127.0.0.1", self.cluster.port, timeout=TIMEOUT)) as connection:
                connection.request("GET", f"/{self.bucket}?events=s3:ObjectCreated:*")
                stream, heard = connection.getresponse(), []
                self.assertEqual(stream.status, 200)
                for key, room, more in writes:
                    self.put(self.cluster, key, ContentType="video/mp4", Metadata={"room": room}, **more)
                while len(heard) < len(writes):
                    heard += map(described, json.loads(stream.readline())["Records"])
                return sorted(heard, key=lambda each: each[0])

        def shown(key, room):
            return key, "video/mp4", {"content-type": "video/mp4", "X-Amz-Meta-Room": room}

        # The target gets its events only after the objects have been replaced.
        self.add(f"--webhook={self.webhook.url}", "--format=minio")
        self.notify()
        self.webhook.status = 503
        set_policy(allow("s3:GetObject", "/open/*"))
        heard = listen(("open/a", "1", {}), ("open/a", "2", {}), ("private", "3", {}))
        self.assertEqual(heard, [shown("open/a", "1"), shown("open/a", "2"), ("private", None, None)])
        set_policy(allow("s3:GetObject", "/*", Condition={"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}))
        heard = listen(("tagged", "4", {}), ("tagged", "5", {"Tagging": "open=yes"}))
        self.assertEqual(heard, [("tagged", None, None)] * 2)

        self.webhook.status = 200
        self.until_delivered()
        expected = [shown(key, str(room)) for room, key in enumerate(["open/a", "open/a", "private", "tagged", "tagged"], 1)]
        distinct = {json.dumps(record): described(record) for record in self.records()}
        self.assertEqual(sorted(distinct.values(), key=lambda each: each[2]["X-Amz-Meta-Room"]), expected)
