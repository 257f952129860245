"""Checks with boto3 the defaults that applications rely on in MinIO, and that version 2 signatures grant nothing more.

Usage: minio_defaults.py ENDPOINT ROOT_ACCESS_KEY ROOT_SECRET_KEY
The server must have a user `ann` with the key `ann-key` and `ann-secret`, whose policy allows everything.
"""

import json
import sys

import urllib3
from botocore.exceptions import ClientError
from harness import clients

ENDPOINT, ACCESS, SECRET = sys.argv[1:]
BUCKET = "defaults"
HTTP = urllib3.PoolManager(retries=False)


def client(access=ACCESS, secret=SECRET, region="us-east-1", version=None):
    return clients.client(ENDPOINT, (access, secret), region=region, signature_version=version)


def expect(status, method, url, **request):
    response = HTTP.request(method, url, **request)
    assert response.status == status, f"{method} {url} {request}: {response.status} {response.data}"
    return response


def error_code(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def presign(s3, operation, key, seconds=60, **parameters):
    return s3.generate_presigned_url(operation, {"Bucket": BUCKET, "Key": key, **parameters}, seconds)


def post(status, form, content=b"form", **changes):
    expect(status, "POST", form["url"], fields={**form["fields"], **changes, "file": ("name", content)})


def any_region():
    s3 = client(region="eu-central-1", version="s3v4")
    s3.create_bucket(Bucket=BUCKET, CreateBucketConfiguration={"LocationConstraint": "eu-central-1"})
    client(region="auto").put_object(Bucket=BUCKET, Key="a", Body=b"first")
    url = presign(s3, "get_object", "a")
    assert expect(200, "GET", url).data == b"first"
    assert HTTP.request("GET", url.replace("/a?", "/b?")).status in (400, 403)
    post(204, s3.generate_presigned_post(BUCKET, "form"))


def buckets(root, ann):
    assert error_code(root.create_bucket, Bucket=BUCKET) == "BucketAlreadyOwnedByYou"
    assert error_code(root.create_bucket, Bucket="minio") == "InvalidBucketName"
    ann.create_bucket(Bucket="of-ann")
    assert root.get_bucket_acl(Bucket="of-ann")["Owner"] == root.get_bucket_acl(Bucket=BUCKET)["Owner"]


def acls_grant_nothing(root):
    root.create_bucket(Bucket="public", ACL="public-read", ObjectOwnership="ObjectWriter")
    root.put_object(Bucket="public", Key="a", Body=b"", ACL="public-read")
    try:
        root.put_object_acl(Bucket="public", Key="a", ACL="public-read")
        raise AssertionError("a request whose only purpose is a public ACL succeeded")
    except ClientError as error:
        assert error.response["Error"]["Code"] == "NotImplemented", error
    expect(403, "GET", f"{ENDPOINT}/public/a")
    expect(403, "GET", f"{ENDPOINT}/public")


def cors(root):
    origin = {"Origin": "http://app.example"}
    preflight = {**origin, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "content-type"}
    allowed = expect(200, "OPTIONS", f"{ENDPOINT}/{BUCKET}/a", headers=preflight).headers
    assert allowed["Access-Control-Allow-Origin"] == origin["Origin"]
    assert allowed["Access-Control-Allow-Credentials"] == "true"
    read = expect(200, "GET", presign(root, "get_object", "a"), headers=origin)
    assert "ETag" in read.headers["Access-Control-Expose-Headers"]
    assert expect(200, "GET", presign(root, "get_object", "a")).headers["Vary"] == "Origin"
    rule = {"AllowedOrigins": ["http://other.example"], "AllowedMethods": ["PUT"]}
    root.put_bucket_cors(Bucket=BUCKET, CORSConfiguration={"CORSRules": [rule]})
    expect(403, "OPTIONS", f"{ENDPOINT}/{BUCKET}/a", headers=preflight)


def version_2_urls(root):
    put = presign(root, "put_object", "b +ü", ContentType="text/plain", Metadata={"by": "ann"}, ACL="public-read")
    assert "AWSAccessKeyId=" in put, put
    plain = {"Content-Type": "text/plain"}
    expect(200, "PUT", put, body=b"second", headers=plain)
    get = presign(root, "get_object", "b +ü", ResponseContentDisposition='attachment; filename="a&b"')
    read = expect(200, "GET", get)
    assert (read.data, read.headers["x-amz-meta-by"]) == (b"second", "ann")
    upload = root.create_multipart_upload(Bucket=BUCKET, Key="parts")["UploadId"]
    expect(200, "PUT", presign(root, "upload_part", "parts", UploadId=upload, PartNumber=1), body=b"part")

    expect(403, "GET", presign(root, "get_object", "a", seconds=-5))
    expect(403, "GET", presign(client(secret="a-wrong-secret"), "get_object", "a"))
    expect(403, "DELETE", get)
    expect(403, "GET", get.replace("/b%20", "/c%20"))
    expect(403, "GET", get.replace("Expires=", "Expires=1"))
    for added in ["acl", "attributes", "retention", "versionId=null", "x-amz-meta-a=1"]:
        expect(403, "GET", f"{get}&{added}")
    expect(403, "PUT", put, headers={"Content-Type": "text/html"})
    expect(403, "PUT", put, headers={**plain, "x-amz-copy-source": f"{BUCKET}/a"})
    expect(403, "PUT", put.replace("by=ann", "by=bob"), headers=plain)
    expect(403, "GET", root.generate_presigned_url("list_buckets") + "&Action=GetCallerIdentity")
    assert error_code(client(version="s3").list_buckets) == "InvalidRequest"


def version_2_forms(root):
    form = root.generate_presigned_post(BUCKET, "posted", Conditions=[["content-length-range", 1, 4]])
    assert "AWSAccessKeyId" in form["fields"], form
    post(204, form)
    assert root.get_object(Bucket=BUCKET, Key="posted")["Body"].read() == b"form"
    post(400, form, b"too long")
    post(403, form, key="other")
    post(403, form, acl="private")
    post(403, form, policy=root.generate_presigned_post(BUCKET, "posted")["fields"]["policy"])
    post(403, root.generate_presigned_post(BUCKET, "posted", ExpiresIn=-5))


def policies_apply_to_version_2(root, ann):
    for condition in [
        {"StringNotEquals": {"s3:signatureversion": "AWS4-HMAC-SHA256"}},
        {"NumericGreaterThan": {"s3:signatureAge": "600000"}},
    ]:
        expect(200, "GET", presign(ann, "get_object", "a"))
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
        policy = {"Version": "2012-10-17", "Statement": [{**deny, "Condition": condition}]}
        root.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps(policy))
        expect(403, "GET", presign(ann, "get_object", "a"))
        post(403, ann.generate_presigned_post(BUCKET, "posted"))
        ann.get_object(Bucket=BUCKET, Key="a")["Body"].read()
        root.delete_bucket_policy(Bucket=BUCKET)


def main():
    root, ann = client(), client("ann-key", "ann-secret")
    any_region()
    buckets(root, ann)
    acls_grant_nothing(root)
    cors(root)
    version_2_urls(root)
    version_2_forms(root)
    policies_apply_to_version_2(root, ann)


main()
