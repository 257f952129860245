"""The configurations of buckets, with the elements that minio-go's and minio-py's types can write."""

import json

from webhook import ARN

from .case import EMPTY, LOCKED, PLAIN, VERSIONED, Request, anonymous, elements, raw, versioning, xml
from .objects import tags

DAYS, ALL = elements(Expiration=elements(Days=30)), elements(Filter=elements(Prefix=""))
TAG, MARKER = elements(Tag=elements(Key="a", Value="b")), elements(ExpiredObjectDeleteMarker="true")

RULES = {
    "days": ALL + DAYS,
    "no-filter": DAYS,
    "empty-filter": elements(Filter="") + DAYS,
    "old-prefix": elements(Prefix="dir/") + DAYS,
    "prefix-and-filter": elements(Prefix="", Filter=elements(Prefix="dir/")) + DAYS,
    "tag": elements(Filter=TAG) + DAYS,
    "and": elements(Filter=elements(And=elements(Prefix="dir/") + TAG)) + DAYS,
    "and-of-one": elements(Filter=elements(And=elements(Prefix="dir/"))) + DAYS,
    "sizes": elements(Filter=elements(And=elements(ObjectSizeGreaterThan=1, ObjectSizeLessThan=100))) + DAYS,
    "date": ALL + elements(Expiration=elements(Date="2090-01-01T00:00:00Z")),
    "date-at-noon": ALL + elements(Expiration=elements(Date="2090-01-01T12:00:00Z")),
    "zero-days": ALL + elements(Expiration=elements(Days=0)),
    "no-action": ALL,
    "markers": ALL + elements(Expiration=MARKER),
    "markers-and-days": ALL + elements(Expiration=elements(Days=30) + MARKER),
    "noncurrent": ALL + elements(NoncurrentVersionExpiration=elements(NoncurrentDays=3)),
    "newer-and-days": ALL + elements(NoncurrentVersionExpiration=elements(NoncurrentDays=3, NewerNoncurrentVersions=2)),
    "newer-only": ALL + elements(NoncurrentVersionExpiration=elements(NewerNoncurrentVersions=2)),
    "newer-101": ALL + elements(NoncurrentVersionExpiration=elements(NewerNoncurrentVersions=101)),
    "abort-uploads": ALL + elements(AbortIncompleteMultipartUpload=elements(DaysAfterInitiation=2)),
    "all-versions": ALL + elements(Expiration=elements(Days=30, ExpiredObjectAllVersions="true")),
    "del-marker": ALL + elements(DelMarkerExpiration=elements(Days=3)),
    "transition": ALL + elements(Transition=elements(Days=3, StorageClass="WARM")),
}


def lifecycle(name, rule):
    document = xml("LifecycleConfiguration", elements(Rule=elements(ID="r", Status="Enabled") + rule))
    return raw(f"lifecycle-{name}", "PUT ?lifecycle", body=document, given=EMPTY)


def allow(action="s3:GetObject", resource="arn:aws:s3:::$bucket/*", **more):
    return {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": action, "Resource": resource} | more


def policy(name, *statements, given=PLAIN, **fields):
    """What anonymous clients may then do is part of the state."""
    document = json.dumps({"Version": "2012-10-17", "Statement": statements} | fields)
    probes = anonymous("HEAD /a"), anonymous("HEAD /dir/b"), anonymous("GET ?prefix=none")
    return raw(f"policy-{name}", "PUT ?policy", body=document, given=given, probes=probes)


def queue(name, *events, arn=ARN, more=""):
    inner = elements(Id="q", Queue=arn) + "".join(elements(Event=f"s3:{event}") for event in events) + more
    document = xml("NotificationConfiguration", elements(QueueConfiguration=inner))
    return raw(f"notify-{name}", "PUT ?notification", body=document, given=EMPTY)


def configure(name, subresource, root, inner, given=EMPTY, **more):
    return raw(name, f"PUT ?{subresource}", body=xml(root, inner), given=given, **more)


def encryption(name, **default):
    rule = elements(Rule=elements(ApplyServerSideEncryptionByDefault=elements(**default)))
    return configure(name, "encryption", "ServerSideEncryptionConfiguration", rule)


def lock(name, given, **retention):
    rule = elements(Rule=elements(DefaultRetention=elements(**retention))) if retention else ""
    return configure(
        name, "object-lock", "ObjectLockConfiguration", elements(ObjectLockEnabled="Enabled") + rule, given
    )


def versions(name, status, more="", given=EMPTY):
    return raw(name, "PUT ?versioning", body=versioning(status, more).body, given=given)


BUCKET = "arn:aws:s3:::$bucket"
PUBLIC = (*PLAIN, Request("PUT ?policy", body=json.dumps({"Version": "2012-10-17", "Statement": [allow()]})))
FILTER = "".join(elements(FilterRule=elements(Name=name, Value="x")) for name in ("prefix", "suffix"))
REPLICATE = elements(Status="Enabled", Priority=1, DeleteMarkerReplication=elements(Status="Disabled"), Filter="")
REPLICATE += elements(
    DeleteReplication=elements(Status="Disabled"), Destination=elements(Bucket="arn:minio:replication::x:copy")
)

CASES = [
    *(lifecycle(name, rule) for name, rule in RULES.items()),
    policy("download", allow(), allow(["s3:GetBucketLocation", "s3:ListBucket"], BUCKET)),
    policy("star-principal", allow(Principal="*")),
    policy("empty-sid", allow(Sid="")),
    policy("same-sids", allow(Sid="a"), allow("s3:ListBucket", BUCKET, Sid="a")),
    policy("prefix", allow(resource=f"{BUCKET}/dir*")),
    policy("all-actions", allow("s3:*", [BUCKET, f"{BUCKET}/*"])),
    policy("no-statements", given=PUBLIC),
    policy("no-version", allow(), Version=""),
    policy("old-version", allow(), Version="2008-10-17"),
    policy("id", allow(), ID="mine"),
    policy("deny", allow(), allow(resource=f"{BUCKET}/a", Effect="Deny")),
    policy("bucket-action-on-objects", allow(["s3:GetObject", "s3:ListBucket"])),
    policy("object-action-on-bucket", allow(resource=BUCKET)),
    policy("bucket-wildcard", allow(resource=f"{BUCKET}*")),
    policy("any-bucket", allow(resource="arn:aws:s3:::*")),
    policy("other-bucket", allow(resource="arn:aws:s3:::other/*")),
    policy("minio-action", allow(), allow(["s3:ListenBucketNotification", "s3:ForceDeleteBucket"], BUCKET)),
    policy("unknown-action", allow("s3:Nonsense")),
    policy("named-principal", allow(Principal={"AWS": ["ann"]})),
    policy("condition-prefix", allow("s3:ListBucket", BUCKET, Condition={"StringEquals": {"s3:prefix": ["none"]}})),
    policy("condition-address", allow(Condition={"IpAddress": {"aws:SourceIp": ["127.0.0.0/8"]}})),
    policy("condition-tag", allow(Condition={"StringEquals": {"s3:ExistingObjectTag/a": ["b"]}})),
    queue("created", "ObjectCreated:*", "ObjectRemoved:*"),
    queue("filtered", "ObjectCreated:Put", more=elements(Filter=elements(S3Key=FILTER))),
    queue("accessed", "ObjectAccessed:*"),
    queue("tagging", "ObjectCreated:PutTagging"),
    queue("replication", "Replication:*"),
    queue("scanner", "Scanner:ManyVersions"),
    queue("unknown-target", "ObjectCreated:*", arn="arn:minio:sqs::NONE:webhook"),
    versions("versioning-enable", "Enabled"),
    versions("versioning-suspend", "Suspended", given=VERSIONED),
    versions("versioning-suspend-locked", "Suspended", given=LOCKED),
    versions("versioning-exclude-prefixes", "Enabled", elements(ExcludedPrefixes=elements(Prefix="tmp/"))),
    versions("versioning-exclude-folders", "Enabled", elements(ExcludeFolders="true")),
    versions("versioning-mfa-off", "Enabled", elements(MfaDelete="Disabled")),
    lock("lock-default", LOCKED, Mode="GOVERNANCE", Days=1),
    lock("lock-years", LOCKED, Mode="COMPLIANCE", Years=1),
    lock("lock-clear", LOCKED),
    lock("lock-later", VERSIONED),
    encryption("encryption-s3", SSEAlgorithm="AES256"),
    encryption("encryption-kms", SSEAlgorithm="aws:kms", KMSMasterKeyID="k"),
    raw("bucket-tags", "PUT ?tagging", body=tags(team="a b"), given=EMPTY),
    configure("cors", "cors", "CORSConfiguration", elements(CORSRule=elements(AllowedMethod="GET", AllowedOrigin="*"))),
    configure("website", "website", "WebsiteConfiguration", elements(IndexDocument=elements(Suffix="index.html"))),
    configure(
        "replication-unknown-target",
        "replication",
        "ReplicationConfiguration",
        elements(Role="", Rule=REPLICATE),
        VERSIONED,
    ),
    raw("bucket-acl-private", "PUT ?acl", {"x-amz-acl": "private"}, given=EMPTY),
    raw("bucket-acl-public", "PUT ?acl", {"x-amz-acl": "public-read"}, given=EMPTY),
]
