"""Requests to buckets: their creation and removal, listings, and the subresources that minio-go reads."""

from .case import ABSENT, EMPTY, LOCKED, PLAIN, VERSIONED, Request, elements, raw, xml

FORCE = {"x-minio-force-delete": "true"}
LOCK = {"x-amz-bucket-object-lock-enabled": "true"}
LOCK_STATE = ["GET ?object-lock", "GET ?versioning"]
TREE = (*PLAIN, *(Request(f"PUT /{key}", body=b"x") for key in ("dir/c%20d%2B", "dir/sub/e", "z")))

LISTINGS = {
    "list-v1": "",
    "list-v1-page": "?marker=a&max-keys=1",
    "list-v1-delimiter": "?delimiter=%2F&prefix=dir%2F",
    "list": "?list-type=2",
    "list-as-minio-go": "?list-type=2&delimiter=%2F&encoding-type=url&fetch-owner=true&prefix=dir%2F",
    "list-page": "?list-type=2&max-keys=2",
    "list-no-keys": "?list-type=2&max-keys=0",
    "list-many-keys": "?list-type=2&max-keys=5000",
    "list-negative-keys": "?list-type=2&max-keys=-1",
    "list-start-after": "?list-type=2&start-after=dir%2Fb",
    "list-part-of-name": "?list-type=2&prefix=di&delimiter=%2F",
    "list-other-delimiter": "?list-type=2&delimiter=r",
    "list-leading-slash": "?list-type=2&prefix=%2Fdir%2F",
    "list-bad-token": "?list-type=2&continuation-token=%21",
    "list-metadata": "?list-type=2&metadata=true&prefix=a",
    "list-unsorted": "?list-type=2&unsorted=true",
    "list-versions-unversioned": "?versions&prefix=a",
}
UNSET = (
    "location policy policyStatus tagging versioning lifecycle encryption object-lock notification replication cors acl"
)
UNSET += " website logging accelerate requestPayment"

CASES = [
    raw("bucket-create", "PUT ", given=ABSENT),
    raw("bucket-create-again", "PUT ", given=EMPTY),
    raw(
        "bucket-create-region",
        "PUT ",
        body=xml("CreateBucketConfiguration", elements(LocationConstraint="eu-west-1")),
        given=ABSENT,
        probes=["GET ?location"],
    ),
    raw("bucket-create-locked", "PUT ", LOCK, given=ABSENT, probes=LOCK_STATE),
    raw(
        "bucket-create-public",
        "PUT ",
        {"x-amz-acl": "public-read"},
        given=ABSENT,
        probes=[Request("GET ", signed=False)],
    ),
    raw("bucket-create-bad-name", "PUT _B", given=ABSENT),
    raw("force-create", "PUT ", {"x-minio-force-create": "true"}, given=ABSENT),
    raw("force-create-again", "PUT ", {"x-minio-force-create": "true"}),
    raw("bucket-head", "HEAD "),
    raw("bucket-head-missing", "HEAD ", given=ABSENT),
    raw("bucket-delete", "DELETE ", given=EMPTY),
    raw("bucket-delete-missing", "DELETE ", given=ABSENT),
    raw("bucket-delete-filled", "DELETE "),
    raw("force-delete-bucket", "DELETE ", FORCE),
    raw("force-delete-versioned-bucket", "DELETE ", FORCE, given=VERSIONED),
    raw("force-delete-locked-bucket", "DELETE ", FORCE, given=LOCKED),
    *(raw(name, f"GET {query}", given=TREE) for name, query in LISTINGS.items()),
    raw("list-versions", "GET ?versions", given=VERSIONED),
    raw("list-versions-page", "GET ?versions&max-keys=1&encoding-type=url", given=VERSIONED),
    raw("list-versions-after", "GET ?versions&key-marker=a&delimiter=%2F", given=VERSIONED),
    raw("list-deleted-folder", "GET ?list-type=2&delimiter=%2F", given=VERSIONED),
    *(raw(f"unset-{name}", f"GET ?{name}") for name in UNSET.split()),
    *(
        raw(f"remove-{name}", f"DELETE ?{name}", given=EMPTY)
        for name in "policy tagging lifecycle encryption replication".split()
    ),
    *(
        raw(f"unset-{name.partition('=')[0]}", f"GET ?{name}")
        for name in ("replication-metrics=2", "replication-check", "replication-reset-status")
    ),
    raw("preflight", "OPTIONS /a", {"origin": "http://app", "access-control-request-method": "PUT"}, signed=False),
    raw("health-live", "GET ^/minio/health/live", signed=False),
]
