"""Runs `holdfast claims` against a real node and a Kubernetes API in memory: `test.py BINARY`.

`tests/kube/claims.py` covers the chart and a real API server.
"""

import json
import re
import sys
import time
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "front"))

from api import CLAIMS, CLASSES, RECORDS, Refusal
from botocore.exceptions import ClientError
from harness.ports import free_port
from harness.waiting import until
from server import policy
from stage import PROVISIONER, Stage

BINARY = sys.argv.pop(1)
# The steps for a class with versioning and a quota, and for a bucket that has objects.
STEPS_TO_BIND, STEPS_TO_DELETE = 12, 7


def setUpModule():
    global stage, api
    stage = Stage(BINARY)
    api = stage.api
    unittest.addModuleCleanup(stage.close)
    unittest.addModuleCleanup(lambda: print(stage.log.read_text()[-6000:]))
    stage.storage_class("delete", "Delete", versioning="true", maxSize="1Gi", objectStoreName="my-store")
    stage.storage_class("retain", "Retain")
    stage.storage_class("rook", "Delete", provisioner="rook-ceph.ceph.rook.io/bucket")


def error_of(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]


def added(before):
    """How many users, policies, keys, buckets and ObjectBuckets are new. None may be missing."""
    now = stage.census()
    assert all(before[kind] <= now[kind] for kind in now), (before, now)
    return [len(now[kind] - before[kind]) for kind in now]


class Case(unittest.TestCase):
    def setUp(self):
        self.before = stage.census()
        self.addCleanup(setattr, api, "intercept", api.intercept)
        self.addCleanup(stage.kill)


class Crashes(Case):
    namespace = "team"

    def one_step(self, claim):
        """Runs a provisioner until it reads the claim for its second step, and kills it there."""
        reads = []

        def intercept(method, key):
            reads.extend([key] if (method, key) == ("GET", claim) else [])
            if len(reads) > 1:
                stage.kill()
                raise Refusal(503, "ServiceUnavailable")

        api.intercept = intercept
        stage.start()
        until("the provisioner takes a step", lambda: stage.process.poll() is not None)
        self.assertGreater(len(reads), 1, "the provisioner has exited by itself")
        self.assertLessEqual(max(added(self.before)), 1)

    def test_a_kill_after_every_step_leaves_one_bucket_and_one_key_and_then_none(self):
        claim = stage.claim(f"{self.namespace}/crash", "delete", generateBucketName="crash", additionalConfig={"maxObjects": "9", "maxSize": "2G"})
        for _ in range(STEPS_TO_BIND):
            self.assertNotEqual(stage.phase(claim), "Bound")
            self.one_step(claim)
        self.assertEqual((stage.phase(claim), added(self.before)), ("Bound", [1, 1, 1, 1, 1]))
        bucket, key = stage.bound(claim)
        usage = stage.admin("GET", f"buckets/{bucket}/usage")[0]
        self.assertEqual((usage["quota_bytes"], usage["quota_objects"]), (1 << 30, 9))
        s3 = stage.client(key)
        for name in "kept", "kept", "deleted":
            s3.put_object(Bucket=bucket, Key=name, Body=b"data")
        self.assertTrue(s3.delete_object(Bucket=bucket, Key="deleted")["DeleteMarker"])
        s3.create_multipart_upload(Bucket=bucket, Key="open")

        api.delete(claim)
        for step in range(STEPS_TO_DELETE):
            if step == 3:
                until("the bucket is empty", lambda: not {"Versions", "DeleteMarkers"} & set(stage.root.list_object_versions(Bucket=bucket)))
            self.assertIsNotNone(api.get(claim))
            self.one_step(claim)
        self.assertEqual((api.get(claim), added(self.before)), (None, [0, 0, 0, 0, 0]))
        self.assertEqual(stage.audit(claim), ["bucket create", "bucket versioning", "bucket quota", "key create",
                                              "user remove", "policy remove", "bucket empty", "bucket remove"])

    def test_a_claim_that_is_deleted_after_any_step_leaves_nothing(self):
        reads = {}

        def intercept(method, key):
            if method == "GET" and key[:2] == (CLAIMS, "hasty"):
                reads[key] = reads.get(key, 0) + 1
                if reads[key] == int(key[2]) + 1:
                    api.delete(key)

        api.intercept = intercept
        claims = [stage.claim(f"hasty/{steps}", "delete", generateBucketName="hasty") for steps in range(STEPS_TO_BIND + 1)]
        stage.start()
        for claim in claims:
            stage.gone(claim)
        self.assertEqual(added(self.before), [0, 0, 0, 0, 0])


class CrashesWithNoobaaSchema(Crashes):
    namespace = "noobaa"

    def setUp(self):
        super().setUp()
        api.prunes_claim_ref = True
        self.addCleanup(setattr, api, "prunes_claim_ref", False)


class OlderRecords(Case):
    """Release 0.2.0 named a record's claim only in `claimRef`."""

    def setUp(self):
        super().setUp()
        self.addCleanup(setattr, api, "prunes_claim_ref", False)

    def record_of(self, claim):
        return RECORDS, None, api.get(claim)["spec"]["objectBucketName"]

    def make_older(self, record):
        api.patch(record, {"spec": {"additionalState": dict.fromkeys(["claimNamespace", "claimName", "claimUid"])}})

    def identified(self, record):
        return until(f"{record} names its claim", lambda: api.get(record)["spec"]["additionalState"].get("claimUid"))

    def test_bound_records_get_their_own_claims_under_either_schema(self):
        stage.storage_class("older", "Delete", bucketName="site", namespaces="older")
        for prunes in False, True:
            api.prunes_claim_ref = prunes
            stage.start()
            claims = []
            # The customary names of the first two records are the same.
            for path, storage_class in ("older-a/b", "delete"), ("older/a-b", "delete"), ("older/shared", "older"):
                claims.append(stage.claim(path, storage_class, generateBucketName="older"))
                stage.bound(claims[-1])
            stage.kill()
            for claim in claims:
                self.make_older(self.record_of(claim))

            stage.start()
            for claim in claims:
                self.assertEqual(self.identified(self.record_of(claim)), api.get(claim)["metadata"]["uid"])
                api.delete(claim)
                stage.gone(claim)
            stage.kill()
            self.assertEqual(added(self.before), [0, 0, 0, 0, 0])

    def test_a_claim_does_not_get_the_record_of_another(self):
        api.prunes_claim_ref = True
        stage.start()
        owner = stage.claim("owner-a/b", "delete", bucketName="owned")
        stage.bound(owner)
        stage.kill()
        record = self.record_of(owner)
        self.make_older(record)

        def hide_owner(method, key):
            if key == owner:
                raise Refusal(503, "ServiceUnavailable")

        api.intercept = hide_owner
        stage.start()
        other = stage.claim("owner/a-b", "delete", bucketName="owned")
        api.patch(other, {"spec": {"objectBucketName": record[2]}})
        stage.event(other, "BucketAlreadyExists")
        api.delete(other)
        self.assertNotIn("claimUid", api.get(record)["spec"]["additionalState"])
        api.intercept = lambda method, key: None
        api.delete(owner)
        stage.gone(owner)
        self.assertEqual(added(self.before), [0, 0, 0, 0, 0])

    def test_claims_that_were_stuck_with_two_empty_records_bind_and_go(self):
        api.prunes_claim_ref = True
        marks = {"finalizers": ["objectbucket.io/finalizer"], "labels": {"bucket-provisioner": PROVISIONER.replace("/", "-")}}
        waiting, deleted = claims = [stage.claim(f"pruned/{name}", "delete", generateBucketName=name) for name in ("waiting", "deleted")]
        for claim in claims:
            uid = api.patch(claim, {"metadata": marks})["metadata"]["uid"]
            for name in f"obc-pruned-{claim[2]}", f"obc-pruned-{claim[2]}-{uid}":
                api.create((RECORDS, None, name), {"metadata": marks, "spec": {"additionalState": {"provisioner": PROVISIONER}}})
        api.delete(deleted)

        stage.start()
        stage.bound(waiting)
        stage.gone(deleted)
        self.assertEqual(added(self.before), [1, 1, 1, 1, 1])
        api.delete(waiting)
        stage.gone(waiting)


class Running(Case):
    def setUp(self):
        super().setUp()
        stage.start()

    def test_a_key_reaches_no_other_bucket(self):
        # The customary names of their ObjectBuckets are the same.
        claims = [stage.claim(path, "retain", generateBucketName="apart") for path in ("a-b/c", "a/b-c")]
        (own, key), (other, other_key) = map(stage.bound, claims)
        s3, sts = stage.client(key), stage.client(key, "sts")
        stage.client(other_key).put_object(Bucket=other, Key="page", Body=b"private")
        s3.put_object(Bucket=own, Key="page", Body=b"own")
        s3.copy_object(Bucket=own, Key="copy", CopySource=f"{own}/page")
        s3.put_bucket_cors(Bucket=own, CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
        self.assertEqual(s3.get_object(Bucket=own, Key="copy")["Body"].read(), b"own")
        self.assertEqual([bucket["Name"] for bucket in s3.list_buckets()["Buckets"]], [own])

        everybody = {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}
        stage.admin("PUT", "roles/open", {"trust": policy(everybody)})
        public = policy({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{own}/*"})
        upload = {"Bucket": own, "Key": "parts", "UploadId": s3.create_multipart_upload(Bucket=own, Key="parts")["UploadId"]}
        denied = [
            (s3.create_bucket, {"Bucket": "another"}),
            (s3.delete_bucket, {"Bucket": own}),
            (s3.put_bucket_policy, {"Bucket": own, "Policy": public}),
            (s3.put_bucket_acl, {"Bucket": own, "ACL": "public-read"}),
            (s3.put_object_acl, {"Bucket": own, "Key": "page", "ACL": "public-read"}),
            (s3.put_object, {"Bucket": own, "Key": "public", "ACL": "public-read"}),
            (s3.put_object_lock_configuration, {"Bucket": own, "ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}}),
            (sts.assume_role, {"RoleArn": "arn:aws:iam::000000000000:role/open", "RoleSessionName": "claim"}),
        ]
        # Everybody else may read `site`.
        for bucket in other, "site":
            denied += [
                (s3.list_objects_v2, {"Bucket": bucket}),
                *((call, {"Bucket": bucket, "Key": "page"}) for call in (s3.get_object, s3.put_object, s3.delete_object)),
                (s3.copy_object, {"Bucket": own, "Key": "taken", "CopySource": f"{bucket}/page"}),
                (s3.copy_object, {"Bucket": bucket, "Key": "given", "CopySource": f"{own}/page"}),
                (s3.upload_part_copy, {**upload, "PartNumber": 1, "CopySource": f"{bucket}/page"}),
            ]
        for call, arguments in denied:
            self.assertEqual(error_of(call, **arguments), "AccessDenied", (call.__name__, arguments))
        server, users = stage.server, "/minio/admin/v3/list-users"
        self.assertEqual(server.status("s3", "GET", users, server.signed("GET", users, region="", key=key)), 403)
        self.assertEqual(server.status("admin", "GET", "/v1/users", {"Authorization": f"Bearer {key[1]}"}), 401)
        session = server.sign_in(key)
        for method, path, body in ("GET", "/v1/keys", None), ("PUT", f"/v1/buckets/{own}/quota", '{"bytes": "none"}'):
            self.assertEqual(server.status("console", method, path, session, body), 403, path)
        self.assertNotIn("obc-", json.dumps(stage.admin("GET", "policy-check")))

    def test_a_later_bucket_of_the_same_name_is_neither_reached_nor_deleted(self):
        claim = stage.claim("team/replaced", "delete", bucketName="replaced")
        bucket, key = stage.bound(claim)
        stage.root.delete_bucket(Bucket=bucket)
        stage.root.create_bucket(Bucket=bucket)
        self.assertEqual(error_of(stage.client(key).put_object, Bucket=bucket, Key="x"), "AccessDenied")
        api.delete(claim)
        stage.gone(claim)
        self.assertEqual(added(self.before), [0, 0, 0, 1, 0])

    def test_a_bad_claim_gets_an_event_and_nothing_else(self):
        stage.storage_class("open", "Retain", bucketName="site")
        stage.storage_class("theirs", "Retain", bucketName="site", namespaces="web")
        stage.storage_class("typo", "Retain", maxsize="1G")
        taken = api.create(("secrets", "bad", "secret"), {"stringData": {"password": "ours"}})
        api.create(("configmaps", "bad", "config"), {})
        foreign = stage.claim("bad/rook", "rook", bucketName="rook")
        untouched = api.get(foreign)
        for name, storage_class, spec, reason, cause in [
            ("takeover", "delete", {"bucketName": "site"}, "BucketAlreadyExists", "site"),
            ("nameless", "delete", {}, "InvalidBucketName", "generateBucketName"),
            ("wildcard", "delete", {"bucketName": "*"}, "InvalidBucketName", '"*"'),
            ("owner", "delete", {"bucketName": "new", "additionalConfig": {"bucketOwner": "ann"}}, "InvalidAdditionalConfig", "bucketOwner"),
            ("size", "delete", {"bucketName": "new", "additionalConfig": {"maxSize": ["1G"]}}, "InvalidAdditionalConfig", "maxSize"),
            ("secret", "delete", {"bucketName": "new"}, "NameConflict", "Secret"),
            ("config", "delete", {"bucketName": "new"}, "NameConflict", "ConfigMap"),
            ("classless", "../secrets", {"bucketName": "new"}, "StorageClassNotFound", "../secrets"),
            ("open", "open", {}, "InvalidStorageClass", "namespaces"),
            ("typo", "typo", {"bucketName": "new"}, "InvalidStorageClass", "maxsize"),
            ("outsider", "theirs", {}, "NamespaceNotAllowed", "theirs"),
        ]:
            claim = stage.claim(f"bad/{name}", storage_class, **spec)
            self.assertIn(cause, stage.event(claim, reason))
            self.assertEqual(stage.phase(claim), {"StorageClassNotFound": None, "NameConflict": "Pending"}.get(reason, "Failed"))
            api.delete(claim)
            self.assertIsNone(api.get(claim), "a refused claim has no finalizer")
        self.assertEqual(added(self.before), [0, 0, 0, 0, 0])
        self.assertEqual((api.get(foreign), api.get(("secrets", "bad", "secret"))), (untouched, taken))

    def test_data_stays_unless_the_class_says_delete(self):
        stage.storage_class("shared", "Delete", bucketName="site", namespaces="web, team")
        retained = stage.claim("team/retained", "retain", bucketName="retained")
        vanishing = stage.claim("team/vanishing", "delete", bucketName="vanishing")
        claims = retained, vanishing, stage.claim("team/shared", "shared")
        bound = [stage.bound(claim) for claim in claims]
        for bucket, key in bound:
            stage.client(key).put_object(Bucket=bucket, Key="kept", Body=b"data")
        with api.changed:
            api.patch(retained, {"spec": {"storageClassName": "delete"}})
            api.patch(vanishing, {"metadata": {"finalizers": None}})
            for claim in claims:
                api.delete(claim)
        for claim in claims:
            stage.gone(claim)
        until("the record is released", lambda: not api.get((RECORDS, None, "obc-team-vanishing"))["metadata"]["finalizers"])
        self.assertEqual(added(self.before), [0, 0, 0, 2, 1])
        for bucket, key in bound:
            self.assertEqual(stage.root.get_object(Bucket=bucket, Key="kept")["Body"].read(), b"data")
            self.assertEqual(error_of(stage.root.get_bucket_lifecycle_configuration, Bucket=bucket), "NoSuchLifecycleConfiguration")
            s3 = stage.client(key)
            until("the key is revoked", lambda: error_of(s3.list_objects_v2, Bucket=bucket) == "InvalidAccessKeyId")
        stage.event(stage.claim("other/retained", "delete", bucketName="retained"), "BucketAlreadyExists")
        api.delete((CLAIMS, "other", "retained"))

    def test_object_lock_holds(self):
        claim = stage.claim("team/locked", "delete", bucketName="locked")
        bucket, key = stage.bound(claim)
        stage.root.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
        locks = [{"ObjectLockLegalHoldStatus": "ON"}, {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": "2999-01-01"}]
        locked = {stage.root.put_object(Bucket=bucket, Key=f"locked{n}", Body=b"x", **lock)["VersionId"] for n, lock in enumerate(locks)}
        stage.client(key).put_object(Bucket=bucket, Key="unlocked", Body=b"x")
        api.delete(claim)
        self.assertIn("Retain", stage.event(claim, "ObjectLock"))
        versions = lambda: {version["VersionId"] for version in stage.root.list_object_versions(Bucket=bucket)["Versions"]}
        until("the unlocked object expires", lambda: len(versions()) < 3)
        metrics, manual = stage.page("/metrics"), (Path(__file__).resolve().parents[2] / "docs/metrics.md").read_text()
        self.assertIn('holdfast_claims{state="deleting"} 1', metrics)
        self.assertCountEqual(re.findall(r"# TYPE (holdfast_claims\w*)", metrics), re.findall(r"\| `(holdfast_claims\w*)`", manual))
        api.patch((RECORDS, None, "obc-team-locked"), {"spec": {"reclaimPolicy": "Retain"}})
        stage.gone(claim)
        self.assertEqual(versions(), locked)
        self.assertEqual(error_of(stage.root.get_bucket_lifecycle_configuration, Bucket=bucket), "NoSuchLifecycleConfiguration")

    def test_a_name_that_a_class_or_a_remote_grants_cannot_be_claimed(self):
        stage.storage_class("future", "Retain", bucketName="future", namespaces="finance")
        stage.storage_class("former", "Retain", bucketName="former", namespaces="finance")
        stage.root.create_bucket(Bucket="former")
        stage.bound(stage.claim("finance/former", "former"))
        stage.root.delete_bucket(Bucket="former")
        api.delete((CLASSES, None, "former"))
        stage.server.run("remote", "add", "hook", "--webhook", f"http://127.0.0.1:{free_port()}/", "--for", "opened*")
        self.addCleanup(stage.server.run, "remote", "remove", "hook")
        for name in "future", "former", "opened":
            claim = stage.claim(f"squatter/{name}", "delete", bucketName=name)
            until("the claim is decided", lambda: stage.phase(claim))
            self.assertEqual(stage.phase(claim), "Failed", name)
            self.assertIn(name, stage.event(claim, "BucketNameReserved"))
            api.delete(claim)
        stage.bound(stage.claim("squatter/generated", "retain", generateBucketName="opened"))

    def test_emptying_takes_no_new_data(self):
        claim = stage.claim("team/stuck", "delete", bucketName="stuck")
        bucket, _ = stage.bound(claim)
        stage.root.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
        stage.root.put_object(Bucket=bucket, Key="held", Body=b"x", ObjectLockLegalHoldStatus="ON")
        api.delete(claim)
        stage.event(claim, "ObjectLock")
        stage.storage_class("stuck", "Retain", bucketName=bucket, namespaces="team")
        heir = stage.claim("team/heir", "stuck")
        self.assertEqual(until("the claim is decided", lambda: stage.phase(heir)), "Pending")
        api.patch(claim, {"metadata": {"finalizers": None}})
        stage.bound(heir)
        self.assertEqual(error_of(stage.root.get_bucket_lifecycle_configuration, Bucket=bucket), "NoSuchLifecycleConfiguration")

    def test_a_deeply_nested_claim_stops_no_other(self):
        deep = stage.claim("deep/nested", "retain", bucketName="nested", extra=json.loads("[" * 150 + "]" * 150))
        self.addCleanup(api.patch, deep, {"spec": {"extra": None}})
        stage.bound(stage.claim("team/beside", "retain", bucketName="beside"))
        stage.bound(deep)

    def test_edits_are_noticed_across_a_new_token_and_an_expired_watch(self):
        claim = stage.claim("team/edited", "late", bucketName="edited")
        stage.event(claim, "StorageClassNotFound")
        stage.storage_class("late", "Retain")
        bucket, key = stage.bound(claim)
        stage.rotate_token("second-token")
        with api.changed:
            api.patch(claim, {"spec": {"additionalConfig": {"maxObjects": "3"}}})
            api.compact()
        until("the quota is set", lambda: stage.admin("GET", f"buckets/{bucket}/usage")[0]["quota_objects"] == 3)

        stage.admin("DELETE", f"keys/{key[0]}")
        old = stage.client(key)
        until("the key is revoked", lambda: error_of(old.list_objects_v2, Bucket=bucket) == "InvalidAccessKeyId")
        api.patch(claim, {"metadata": {"annotations": {"rotated": "1"}}})
        stage.event(claim, "AccessKeyRemoved")
        api.delete(("secrets", *claim[1:]))
        api.patch(claim, {"metadata": {"annotations": {"rotated": "2"}}})
        self.assertNotEqual(stage.key(claim), key)
        stage.client(stage.key(claim)).put_object(Bucket=bucket, Key="x")

    def test_a_full_quota_of_secrets_blocks_new_claims_and_no_edits(self):
        claim = stage.claim("full/edited", "retain", bucketName="full-edited")
        bucket, _ = stage.bound(claim)

        def intercept(method, key):
            if key[:2] == ("secrets", "full"):
                raise Refusal(403, "exceeded quota")

        api.intercept = intercept
        api.patch(claim, {"spec": {"additionalConfig": {"maxObjects": "777"}}})
        until("the quota is set", lambda: stage.admin("GET", f"buckets/{bucket}/usage")[0]["quota_objects"] == 777)
        self.assertIn("Secret", stage.event(claim, "ExistenceNotChecked"))
        new = stage.claim("full/new", "retain", bucketName="full-new")
        self.assertIn("exceeded quota", stage.event(new, "ProvisioningFailed"))
        api.delete(new)
        self.assertEqual(added(self.before), [1, 1, 1, 1, 1])

    def test_after_a_restore_of_etcd_changes_are_noticed_and_a_key_without_a_claim_is_reported(self):
        old = stage.claim("restored/old", "delete", bucketName="restored-old")
        stage.bound(old)
        snapshot = api.snapshot()
        for number in range(100):
            api.create(("configmaps", "restored", f"activity-{number}"), {})
        later = stage.claim("restored/later", "retain", bucketName="restored-later")
        bucket, key = stage.bound(later)
        user = f"obc-{api.get(later)['metadata']['uid']}"

        # Binding a claim queues it once more. That job must end first, or it finds the claim gone and revokes the key.
        barrier = stage.claim("restored/barrier", "delete", bucketName="restored-barrier")
        stage.bound(barrier)
        api.delete(barrier)
        stage.gone(barrier)

        def list_records_first(_method, key):
            """With the claim gone and its record still known, the provisioner would rightly revoke the key instead."""
            if key == ("objectbucketclaims", None, None):
                until("the records are listed", lambda: "objectbuckets" in api.watched)

        self.addCleanup(setattr, api, "intercept", api.intercept)
        api.intercept = list_records_first
        api.restore(snapshot)
        api.delete(old)
        stage.bound(stage.claim("restored/new", "retain", bucketName="restored-new"))
        stage.gone(old)
        until("the key is logged", lambda: f"holdfast user remove {user}" in stage.log.read_text())
        self.assertIn("holdfast_claims_orphaned_keys 1", stage.page("/metrics"))
        stage.client(key).put_object(Bucket=bucket, Key="the claim may be in another cluster")

        stage.admin("DELETE", f"users/{user}")
        api.restore(api.snapshot())
        until("the report ends", lambda: "holdfast_claims_orphaned_keys 0" in stage.page("/metrics"))

    def test_a_throttled_request_is_repeated_after_its_retry_after(self):
        times = []

        def intercept(method, key):
            if (method, key) == ("POST", (RECORDS, None, "obc-team-throttled")):
                times.append(time.monotonic())
                if len(times) == 1:
                    raise Refusal(429, "TooManyRequests", retry_after=3)

        api.intercept = intercept
        stage.bound(stage.claim("team/throttled", "retain", bucketName="throttled"))
        self.assertGreaterEqual(times[1] - times[0], 3)
        self.assertEqual([event for event in api.all("events") if "returned 429" in event["message"]], [])

    def test_a_standby_keeps_claims_waiting_until_it_takes_changes(self):
        partner, secret = f"http://127.0.0.1:{free_port()}", stage.server.path / "site.secret"
        stage.server.run("site", "accept", "east", "--endpoint", partner, "--secret-file", secret)
        claim = stage.claim("team/standby", "retain", bucketName="standby")
        stage.event(claim, "SiteIsStandby")
        self.assertEqual((stage.phase(claim), api.get(claim)["metadata"].get("finalizers")), ("Pending", None))
        stage.server.run("site", "stop", "--force", "--yes")
        stage.bound(claim)

    def test_a_restart_waits_for_the_api_and_leaves_bound_claims_alone(self):
        stage.bound(stage.claim("idle/first", "retain", bucketName="idle-first"))
        stage.kill()
        api.token = "a token that the provisioner lacks"
        stage.start()
        until("readiness names the cause", lambda: "returned 401" in stage.page("/health/ready"))
        api.requests.clear()
        stage.rotate_token("third-token")
        stage.bound(stage.claim("busy/second", "retain", bucketName="idle-second"))
        self.assertEqual([request for request in api.requests if request[1][1] == "idle"], [])
        until("the provisioner is ready", lambda: '"ready":true' in stage.page("/health/ready"))


if __name__ == "__main__":
    unittest.main()
