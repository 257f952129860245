"""Requests to objects: the options of minio-go's put, get, copy, remove and multipart calls."""

import base64
import gzip
import io
import tarfile
import zipfile
import zlib

from .case import (
    EMPTY,
    ETAG,
    FUTURE,
    GOVERNED,
    LOCKED,
    PAST,
    PLAIN,
    RICH,
    TEXT,
    UPLOADING,
    VERSIONED,
    Request,
    digest,
    elements,
    raw,
    xml,
)


def tar(*names, mtime=0):
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as archive:
        for name in names:
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(TEXT), mtime
            archive.addfile(member, io.BytesIO(TEXT))
    # Without padding, because MinIO's ETag covers only as much as it has happened to read.
    return data.getvalue()[: 1024 * (len(names) + 1)]


def zipped():
    with zipfile.ZipFile(data := io.BytesIO(), "w") as archive:
        archive.writestr(zipfile.ZipInfo("inner.txt"), TEXT)
    return data.getvalue()


def put(name, headers, key="new", body=TEXT, given=EMPTY, **more):
    return raw(name, f"PUT /{key}", {"content-type": "text/plain"} | headers, body, given, **more)


def copy(name, headers, key="new", source="a", **more):
    return raw(name, f"PUT /{key}", {"x-amz-copy-source": f"/$bucket/{source}"} | headers, **more)


def delete_many(name, *objects, more="", headers={}, **options):
    return raw(
        name, "POST ?delete", headers, xml("Delete", more + "".join(elements(Object=it) for it in objects)), **options
    )


def upload(name, line, headers={}, body=b""):
    return raw(name, line, headers, body, UPLOADING, ["GET /big?uploadId=$upload&max-parts=9"])


def parts(*pairs):
    return xml("CompleteMultipartUpload", "".join(elements(Part=elements(PartNumber=n, ETag=tag)) for n, tag in pairs))


def tags(**values):
    return xml("Tagging", elements(TagSet="".join(elements(Tag=elements(Key=k, Value=v)) for k, v in values.items())))


CRC32 = base64.b64encode(zlib.crc32(TEXT).to_bytes(4, "big")).decode()
CHECKSUM = [Request("HEAD /new", {"x-amz-checksum-mode": "ENABLED"})]
EXTRACT, FORCE = {"x-amz-meta-snowball-auto-extract": "true"}, {"x-minio-force-delete": "true"}
BYPASS, SSE = {"x-amz-bypass-governance-retention": "true"}, "x-amz-server-side-encryption"
CUSTOMER = {f"{SSE}-customer-algorithm": "AES256", f"{SSE}-customer-key": base64.b64encode(b"k" * 32).decode()}
CUSTOMER[f"{SSE}-customer-key-md5"] = digest("md5", b"k" * 32)
ZIP = (*EMPTY, Request("PUT /z.zip", {"content-type": "application/zip"}, zipped()))
FOLDER = (*PLAIN, Request("PUT /dir/", {"content-type": "application/x-directory"}))
FOREIGN_VERSION = "0c5a3e1e-7a5b-4a43-9a3e-111111111111"
SELECT = elements(Expression="select * from s3object", ExpressionType="SQL")
SELECT += elements(InputSerialization="<CSV></CSV>", OutputSerialization="<CSV></CSV>")
COMPLETE = "POST /big?uploadId=$upload"

PUTS = [
    put("put", RICH),
    put("put-empty", {}, body=b""),
    put("put-odd-key", {}, "d/a%20b%2Bc%26%C3%A9~%2A%3D%28x%29%2541"),
    put("put-folder", {}, "folder/", b""),
    put("put-below-object", {}, "a/below", given=PLAIN),
    put("key-leading-slash", {}, "/new"),
    put("key-double-slash", {}, "x//y"),
    put("key-long-segment", {}, "k" * 300),
    put("put-key-too-long", {}, "k/" * 600 + "k"),
    raw("put-without-type", "PUT /new.html", {}, TEXT, EMPTY),
    put("put-no-bucket", {}, given=()),
    put("put-anonymous", {}, signed=False),
    put("put-headers", {"content-disposition": "inline", "content-encoding": "gzip", "content-language": "de"}),
    put("put-expires", {"expires": PAST}),
    put("put-large-metadata", {"x-amz-meta-big": "x" * 3000}),
    put("put-redirect", {"x-amz-website-redirect-location": "/other"}),
    put("put-bad-md5", {"content-md5": digest("md5", b"other")}),
    put("put-bad-tags", {"x-amz-tagging": "a=1&a=2"}),
    put("put-canned-acl", {"x-amz-acl": "public-read"}, probes=[Request("GET /new", signed=False)]),
    put("put-grant", {"x-amz-grant-read": 'uri="http://acs.amazonaws.com/groups/global/AllUsers"'}),
    put("put-class-reduced", {"x-amz-storage-class": "REDUCED_REDUNDANCY"}),
    put("put-class-glacier", {"x-amz-storage-class": "GLACIER"}),
    put("put-class-unknown", {"x-amz-storage-class": "WARM"}),
    put("put-crc32", {"x-amz-checksum-crc32": CRC32}, probes=CHECKSUM),
    put("put-sha256", {"x-amz-checksum-sha256": digest("sha256", TEXT)}, probes=CHECKSUM),
    put("put-bad-checksum", {"x-amz-checksum-sha1": digest("sha1", b"other")}),
    put("put-if-absent", {"if-none-match": "*"}, given=PLAIN),
    put("put-if-absent-fails", {"if-none-match": "*"}, "a", b"other", PLAIN),
    put("put-if-match", {"if-match": ETAG}, "a", b"other", PLAIN),
    put("put-if-match-fails", {"if-match": '"0"'}, "a", b"other", PLAIN),
    put("put-if-match-any", {"if-match": "*"}, "a", b"other", PLAIN),
    put("put-if-match-missing", {"if-match": ETAG}),
    put("put-if-none-match-etag", {"if-none-match": '"0"'}, "a", b"other", PLAIN),
    put("put-append", {"x-amz-write-offset-bytes": "10"}, "a", b"more", PLAIN),
    put("put-other-owner", {"x-amz-expected-bucket-owner": "111122223333"}),
    put("put-versioned", {}, "a", given=VERSIONED),
    put("put-retention", GOVERNED, given=LOCKED),
    put("put-legal-hold", {"x-amz-object-lock-legal-hold": "ON"}, given=LOCKED),
    put("put-retention-unlocked", GOVERNED),
    put("sse-s3", {SSE: "AES256"}),
    put("sse-kms", {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": "k"}),
    put("sse-customer-over-http", CUSTOMER),
    put("archive-tar", EXTRACT, "x.tar", tar("one", "d/two")),
    put("archive-gzip", EXTRACT, "x.tgz", gzip.compress(tar("one"), mtime=0)),
    put("archive-types", EXTRACT, "x.tar", tar("one.html")),
    put("archive-mtime", EXTRACT, "x.tar", tar("one", mtime=1_577_880_000)),
    put("archive-prefix", EXTRACT | {"x-amz-meta-minio-snowball-prefix": "in"}, "x.tar", tar("one")),
    put("archive-broken", EXTRACT, "x.tar", b"not an archive" * 100),
    put("archive-trailing-data", EXTRACT, "x.tar", tar("one") + b"more"),
    put("archive-ignore-errors", EXTRACT | {"x-amz-meta-minio-snowball-ignore-errors": "true"}, "x.tar", tar("one")),
    put("archive-not-extracted", {"x-amz-meta-snowball-auto-extract": "false"}, "x.tar", tar("one")),
    put("replica-mtime", {"x-minio-source-mtime": "2020-01-01T00:00:00Z"}),
    put("replica-etag", {"x-minio-source-etag": "0" * 32, "x-minio-source-replication-request": "true"}),
    put("replica-status", {"x-amz-replication-status": "REPLICA"}, given=VERSIONED),
    put("replica-version", {}, f"new?versionId={FOREIGN_VERSION}", given=VERSIONED),
    raw(
        "replica-marker",
        f"DELETE /a?versionId={FOREIGN_VERSION}",
        {"x-minio-source-deletemarker": "true"},
        given=VERSIONED,
    ),
]

READS = [
    raw("get", "GET /a"),
    raw("head", "HEAD /a"),
    raw("get-missing", "GET /none"),
    raw("head-missing", "HEAD /none"),
    raw("get-prefix", "GET /dir/"),
    raw("get-no-bucket", "GET /a", given=()),
    raw("get-anonymous", "GET /a", signed=False),
    *(
        raw(f"get-range-{name}", "GET /a", {"range": f"bytes={value}"})
        for name, value in {
            "middle": "2-4",
            "open": "7-",
            "suffix": "-3",
            "long": "5-99",
            "beyond": "10-",
            "backwards": "5-2",
            "several": "0-1,3-4",
        }.items()
    ),
    raw("get-if-match", "GET /a", {"if-match": ETAG}),
    raw("get-if-match-fails", "GET /a", {"if-match": '"0"'}),
    raw("get-if-none-match", "GET /a", {"if-none-match": ETAG}),
    raw("get-if-modified", "GET /a", {"if-modified-since": PAST}),
    raw("get-if-unmodified-fails", "GET /a", {"if-unmodified-since": PAST}),
    raw(
        "get-overrides",
        "GET /a?response-content-type=a%2Fb&response-content-disposition=inline&response-cache-control=x",
    ),
    raw("get-part", "GET /a?partNumber=1"),
    raw("get-part-beyond", "GET /a?partNumber=2"),
    raw("get-custom-parameter", "GET /a?x-trace=1"),
    raw("get-version", "GET /a?versionId=$version", given=VERSIONED),
    raw("get-version-null", "GET /a?versionId=null"),
    raw("get-version-unknown", f"GET /a?versionId={FOREIGN_VERSION}", given=VERSIONED),
    raw("get-deleted", "GET /dir/b", given=VERSIONED),
    raw("get-locked", "HEAD /a", given=LOCKED),
    raw("get-attributes", "GET /a?attributes", {"x-amz-object-attributes": "ETag,ObjectSize,StorageClass"}),
    raw("get-acl", "GET /a?acl"),
    raw("get-lambda", "GET /a?lambdaArn=arn%3Aminio%3As3-object-lambda%3A%3Af%3Awebhook"),
    raw("get-proxy-request", "HEAD /a", {"x-minio-source-proxy-request": "true"}),
    raw("zip-member", "GET /z.zip/inner.txt", {"x-minio-extract": "true"}, given=ZIP),
    raw("zip-listing", "GET ?list-type=2&prefix=z.zip%2F", {"x-minio-extract": "true"}, given=ZIP),
    raw("select", "POST /dir/b?select&select-type=2", body=xml("SelectObjectContentRequest", SELECT)),
    raw("restore", "POST /a?restore", body=xml("RestoreRequest", elements(Days=1))),
]

COPIES = [
    copy("copy", {}),
    copy(
        "copy-replace-metadata", {"x-amz-metadata-directive": "REPLACE", "content-type": "a/b", "x-amz-meta-new": "1"}
    ),
    copy("copy-replace-tags", {"x-amz-tagging-directive": "REPLACE", "x-amz-tagging": "c=d"}),
    copy("copy-onto-itself", {}, "a"),
    copy("copy-onto-itself-replace", {"x-amz-metadata-directive": "REPLACE", "content-type": "a/b"}, "a"),
    copy("copy-missing", {}, source="none"),
    copy("copy-if-match-fails", {"x-amz-copy-source-if-match": '"0"'}),
    copy("copy-if-none-match-fails", {"x-amz-copy-source-if-none-match": ETAG}),
    copy("copy-if-unmodified-fails", {"x-amz-copy-source-if-unmodified-since": PAST}),
    copy("copy-version", {}, source="a?versionId=$version", given=VERSIONED),
    copy("copy-legal-hold", {"x-amz-object-lock-legal-hold": "ON"}, given=LOCKED),
]

DELETES = [
    raw("delete", "DELETE /a"),
    raw("delete-missing", "DELETE /none"),
    raw("delete-prefix", "DELETE /dir/"),
    raw("delete-versioned", "DELETE /a", given=VERSIONED),
    raw("delete-missing-versioned", "DELETE /none", given=VERSIONED),
    raw("delete-version", "DELETE /a?versionId=$version", given=VERSIONED),
    raw("delete-if-match-fails", "DELETE /a", {"if-match": '"0"'}),
    raw("delete-retained", "DELETE /a?versionId=$version", given=LOCKED),
    raw("delete-bypass", "DELETE /a?versionId=$version", BYPASS, given=LOCKED),
    raw("force-delete-prefix", "DELETE /dir/", FORCE),
    raw("force-delete-folder", "DELETE /dir", FORCE),
    raw("force-delete-part-of-name", "DELETE /di", FORCE),
    raw("force-delete-marker", "DELETE /dir", FORCE, given=FOLDER),
    raw("force-delete-version", "DELETE /a?versionId=$version", FORCE, given=VERSIONED),
    raw("force-delete-object", "DELETE /a", FORCE),
    raw("force-delete-versions", "DELETE /a", FORCE, given=VERSIONED),
    raw("force-delete-locked", "DELETE /a", FORCE, given=LOCKED),
    raw("force-delete-false", "DELETE /dir/", {"x-minio-force-delete": "false"}),
    delete_many("delete-many", elements(Key="a"), elements(Key="none")),
    delete_many("delete-many-quiet", elements(Key="a"), more=elements(Quiet="true")),
    delete_many("delete-many-versions", elements(Key="a", VersionId="$version"), given=VERSIONED),
    delete_many("delete-many-bypass", elements(Key="a", VersionId="$version"), headers=BYPASS, given=LOCKED),
    delete_many("delete-many-forced", elements(Key="dir/"), headers=FORCE),
]

UPLOADS = [
    raw("upload-create", "POST /big?uploads", RICH, given=EMPTY),
    upload("upload-part", "PUT /big?partNumber=2&uploadId=$upload", body=b"more"),
    upload("upload-part-10001", "PUT /big?partNumber=10001&uploadId=$upload", body=b"more"),
    upload(
        "upload-part-copy",
        "PUT /big?partNumber=2&uploadId=$upload",
        {"x-amz-copy-source": "/$bucket/a", "x-amz-copy-source-range": "bytes=1-3"},
    ),
    upload("upload-complete", COMPLETE, body=parts((1, ETAG))),
    upload("upload-complete-if-absent", COMPLETE, {"if-none-match": "*"}, parts((1, ETAG))),
    upload("upload-complete-wrong-etag", COMPLETE, body=parts((1, '"0"'))),
    upload("upload-complete-no-parts", COMPLETE, body=parts()),
    upload("upload-abort", "DELETE /big?uploadId=$upload"),
    upload("upload-list-parts", "GET /big?uploadId=$upload&max-parts=1&part-number-marker=0"),
    upload("upload-list", "GET ?uploads&prefix=big&max-uploads=10"),
    upload("upload-list-prefix", "GET ?uploads&prefix=b&max-uploads=10"),
]

ATTRIBUTES = [
    raw("tags-put", "PUT /a?tagging", body=tags(c="d e")),
    raw("tags-put-eleven", "PUT /a?tagging", body=tags(**{f"k{n}": n for n in range(11)})),
    raw("tags-put-version", "PUT /a?tagging&versionId=$version", body=tags(c="d"), given=VERSIONED),
    raw("tags-delete", "DELETE /a?tagging"),
    raw("tags-of-missing", "GET /none?tagging"),
    raw("legal-hold-put", "PUT /a?legal-hold", body=xml("LegalHold", elements(Status="ON")), given=LOCKED),
    raw("legal-hold-unset", "GET /a?legal-hold", given=LOCKED),
    raw("legal-hold-unlocked", "PUT /a?legal-hold", body=xml("LegalHold", elements(Status="ON"))),
    raw(
        "retention-extend",
        "PUT /a?retention",
        body=xml("Retention", elements(Mode="GOVERNANCE", RetainUntilDate="2091" + FUTURE[4:])),
        given=LOCKED,
    ),
    raw(
        "retention-shorten",
        "PUT /a?retention",
        body=xml("Retention", elements(Mode="GOVERNANCE", RetainUntilDate="2089" + FUTURE[4:])),
        given=LOCKED,
    ),
    raw("retention-clear", "PUT /a?retention", BYPASS, xml("Retention", ""), LOCKED),
]

CASES = PUTS + READS + COPIES + DELETES + UPLOADS + ATTRIBUTES
