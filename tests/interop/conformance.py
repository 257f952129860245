"""What every bucket must do, whether it is local, remote or migrating. Each check uses its own prefix."""

from botocore.exceptions import ClientError


def error_code(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]


def read(s3, bucket, key, **arguments):
    return s3.get_object(Bucket=bucket, Key=key, **arguments)["Body"].read()


def keys(s3, bucket, prefix="", page=1000):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix, MaxKeys=page)
    return [entry["Key"] for each in pages for entry in each.get("Contents", [])]


def upload_parts(s3, bucket, key, bodies):
    """Uploads a body for each part number. Returns the arguments that complete the upload."""
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(PartNumber=number, Body=body, **upload)["ETag"]}
        for number, body in bodies.items()
    ]
    return upload | {"MultipartUpload": {"Parts": parts}}


def objects(s3, bucket):
    key, headers = "object/ü +&%.txt", {"ContentType": "text/x", "CacheControl": "no-store", "Metadata": {"a": "b"}}
    etag = s3.put_object(Bucket=bucket, Key=key, Body=b"0123456789", **headers)["ETag"]
    head = s3.head_object(Bucket=bucket, Key=key)
    assert {name: head[name] for name in headers} == headers and head["ETag"] == etag, head
    assert read(s3, bucket, key, Range="bytes=2-4") == b"234"
    assert error_code(s3.get_object, Bucket=bucket, Key=key, IfNoneMatch=etag) == "304"
    code = error_code(s3.get_object, Bucket=bucket, Key=key, IfMatch='"0"')
    assert code == "PreconditionFailed", code
    s3.delete_object(Bucket=bucket, Key=key)
    assert error_code(s3.get_object, Bucket=bucket, Key=key) == "NoSuchKey"


def listings(s3, bucket):
    names = [f"list/{name}" for name in ("a", "b/1", "b/2", "c", "d/1")]
    for name in names:
        s3.put_object(Bucket=bucket, Key=name, Body=b"")
    assert keys(s3, bucket, "list/", page=2) == names
    page = s3.list_objects_v2(Bucket=bucket, Prefix="list/", Delimiter="/")
    assert [entry["Prefix"] for entry in page["CommonPrefixes"]] == ["list/b/", "list/d/"], page
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": name} for name in names]})
    assert keys(s3, bucket, "list/") == []


def uploads_and_copies(s3, bucket):
    bodies = {1: b"a" * (5 << 20), 2: b"b"}
    s3.complete_multipart_upload(**upload_parts(s3, bucket, "upload/parts", bodies))
    s3.copy_object(Bucket=bucket, Key="upload/copy", CopySource=f"{bucket}/upload/parts")
    s3.create_bucket(Bucket=f"{bucket}-copy")
    s3.copy_object(Bucket=f"{bucket}-copy", Key="copy", CopySource=f"{bucket}/upload/copy")
    s3.copy_object(Bucket=bucket, Key="upload/back", CopySource=f"{bucket}-copy/copy")
    assert read(s3, bucket, "upload/back") == b"".join(bodies.values())


def check(s3, bucket):
    for each in objects, listings, uploads_and_copies:
        each(s3, bucket)
