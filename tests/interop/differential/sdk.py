"""Calls of minio-py, which also parses the responses, and the event that a webhook gets."""

import io
import json
from datetime import datetime, timedelta, timezone

import stores
from harness import clients
import urllib3
from minio.commonconfig import ENABLED, ComposeSource, CopySource, Filter, SnowballObject, Tags
from minio.datatypes import PostPolicy
from minio.deleteobjects import DeleteObject
from minio.error import S3Error
from minio.lifecycleconfig import Expiration, LifecycleConfig, NoncurrentVersionExpiration, Rule
from minio.versioningconfig import VersioningConfig
from webhook import subscribe

from minio import Minio

from . import facts
from .case import EMPTY, PLAIN, TEXT, VERSIONED, Case, Outcome, Request

PART = 5 << 20


def call(name, function, given=PLAIN, probes=()):
    """`function` takes the client and the bucket, and returns what is compared."""

    def action(context):
        keys = {"access_key": stores.ACCESS_KEY, "secret_key": stores.SECRET_KEY}
        client = Minio(
            f"127.0.0.1:{context.store.port}", **keys, secure=False, http_client=clients.http_pool()
        )
        client.store = context.store
        try:
            return Outcome(True, function(client, context.bucket))
        except S3Error as error:
            return Outcome(False, error.code, error.message)

    return Case(f"py-{name}", action, given, tuple(map(Request, probes)))


def listed(client, bucket, **options):
    return [
        (it.object_name, it.size, it.etag, it.is_latest, it.is_delete_marker)
        for it in client.list_objects(bucket, **options)
    ]


def stat(client, bucket):
    found = client.stat_object(bucket, "a")
    return found.size, found.etag, found.content_type, found.metadata["x-amz-meta-color"]


def presigned(client, method, url, body=None):
    response = clients.send(client.store.port, method, url.removeprefix(client.store.url), {"content-type": "a/b"}, body)
    return response.status, response.body


def form(client, bucket, **more):
    policy = PostPolicy(bucket, datetime.now(timezone.utc) + timedelta(hours=1))
    policy.add_starts_with_condition("key", "")
    policy.add_content_length_range_condition(1, 100)
    for name in more:
        policy.add_starts_with_condition(name, "")
    fields = (
        client.presigned_post_policy(policy)
        | {"key": "up/${filename}"}
        | more
        | {"file": ("f.txt", TEXT, "text/plain")}
    )
    body, kind = urllib3.encode_multipart_formdata(fields)
    outcome = facts.of_response(
        clients.send(client.store.port, "POST", f"/{bucket}", {"content-type": kind}, body), False
    )
    if not outcome.succeeded:
        raise S3Error(
            response=None, code=outcome.facts["code"], message=outcome.message, resource="", request_id="", host_id=""
        )
    return outcome.facts


def lifecycle(client, bucket, **rule):
    client.set_bucket_lifecycle(bucket, LifecycleConfig([Rule(ENABLED, rule_id="r", **rule)]))
    return [rule.rule_id for rule in client.get_bucket_lifecycle(bucket).rules]


def tags(client, bucket):
    values = Tags.new_object_tags()
    values["c"] = "d e"
    client.set_object_tags(bucket, "a", values)
    return dict(client.get_object_tags(bucket, "a"))


def snowball(client, bucket, **options):
    members = [SnowballObject(name, data=io.BytesIO(TEXT), length=len(TEXT)) for name in ("one", "d/two")]
    client.upload_snowball_objects(bucket, members, **options)


def event(client, bucket, **headers):
    subscribe(client.store, bucket, "s3:ObjectCreated:*")
    metadata = {"Color": "red", "Cache-Control": "no-cache"} | headers
    client.put_object(bucket, "a b+c", io.BytesIO(TEXT), len(TEXT), "text/plain", metadata)
    stores.until(lambda: bool(client.store.webhook.messages(bucket)))
    (message,) = client.store.webhook.messages(bucket)
    (record,) = message["Records"]
    described = record["s3"]["object"] | {"sequencer": "…"}
    return {
        "Key": message["Key"],
        "EventName": message["EventName"],
        "source": record["eventSource"],
        "object": described,
    }


FAN_OUT = {"x-minio-fanout-list": "".join(json.dumps({"key": key}) + "\n" for key in ("one", "two"))}

CASES = [
    call("exists", lambda client, bucket: (client.bucket_exists(bucket), client.bucket_exists("no-such-bucket"))),
    call("buckets", lambda client, bucket: bucket in [each.name for each in client.list_buckets()], EMPTY),
    call("stat", stat),
    call("list", listed),
    call("list-v1", lambda *at: listed(*at, recursive=True, use_api_v1=True)),
    call("list-versions", lambda *at: listed(*at, recursive=True, include_version=True), VERSIONED),
    call(
        "list-metadata",
        lambda client, bucket: [
            (it.metadata["X-Amz-Meta-Color"], it.tags)
            for it in client.list_objects(bucket, "a", include_user_meta=True)
        ],
    ),
    call(
        "multipart",
        lambda client, bucket: client.put_object(bucket, "big", io.BytesIO(bytes(PART + 1)), -1, part_size=PART).etag,
        EMPTY,
    ),
    call("copy", lambda client, bucket: client.copy_object(bucket, "new", CopySource(bucket, "a")).etag),
    call(
        "compose",
        lambda client, bucket: (
            client.compose_object(bucket, "new", [ComposeSource(bucket, "a", offset=2, length=3)]).etag
        ),
    ),
    call("remove-many", lambda client, bucket: list(client.remove_objects(bucket, map(DeleteObject, ["a", "none"])))),
    call("tags", tags),
    call("presigned-get", lambda client, bucket: presigned(client, "GET", client.presigned_get_object(bucket, "a"))),
    call(
        "presigned-put",
        lambda client, bucket: presigned(client, "PUT", client.presigned_put_object(bucket, "new"), TEXT),
        EMPTY,
    ),
    call("form", lambda *at: form(*at, **{"Content-Type": "a/b"}), EMPTY),
    call("form-without-type", form, EMPTY),
    call("form-fan-out", lambda *at: form(*at, **FAN_OUT), EMPTY),
    call(
        "versioning",
        lambda client, bucket: client.set_bucket_versioning(bucket, VersioningConfig(ENABLED)),
        EMPTY,
        ["GET ?versioning"],
    ),
    call(
        "lifecycle", lambda *at: lifecycle(*at, rule_filter=Filter(prefix="dir/"), expiration=Expiration(days=3)), EMPTY
    ),
    call(
        "lifecycle-newer",
        lambda *at: lifecycle(
            *at,
            rule_filter=Filter(prefix=""),
            noncurrent_version_expiration=NoncurrentVersionExpiration(newer_noncurrent_versions=2),
        ),
        EMPTY,
    ),
    call(
        "unset",
        lambda client, bucket: [
            get(bucket)
            for get in (
                client.get_bucket_lifecycle,
                client.get_bucket_tags,
                client.get_bucket_encryption,
                client.get_bucket_replication,
            )
        ],
        EMPTY,
    ),
    call("snowball", snowball, EMPTY),
    call("snowball-compressed", lambda *at: snowball(*at, compression=True), EMPTY),
    call("event", event, EMPTY),
    call("event-storage-class", lambda *at: event(*at, **{"x-amz-storage-class": "REDUCED_REDUNDANCY"}), EMPTY),
]
