"""Remote buckets."""

import gzip
import re
import time
from concurrent.futures import ThreadPoolExecutor

import conformance
from conformance import error_code, upload_parts
from fixtures import Test, holdfast, minio, other, other_gateway, proxy, with_each_source
from harness.clients import Response, send
from relay import CERTIFICATE, error, in_region
from stores import DOMAIN, TOKEN, file_with


class Remote(Test):
    def test_remote_conformance(self):
        def check(source):
            holdfast.cli("bucket", "create", f"remote-{source.name}", "--on", source.name)
            conformance.check(holdfast.s3, f"remote-{source.name}")

        with_each_source(check)

    def test_session_token(self):
        session = minio.client("sts").assume_role(RoleArn="arn:aws:iam::0:role/any", RoleSessionName="interop")
        keys = [session["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        holdfast.add_remote("session", minio.url, keys=keys, status=1)
        holdfast.add_remote("session", minio.url, f"--session-token-file={file_with(keys[2])}", keys=keys)
        holdfast.cli("bucket", "create", self.bucket, "--on", "session")
        conformance.objects(holdfast.s3, self.bucket)

    def test_virtual_hosts_through_a_proxy(self):
        holdfast.add_remote("virtual", f"https://{{bucket}}.{DOMAIN}", f"--endpoint-ca={CERTIFICATE}")
        holdfast.cli("bucket", "create", self.bucket, "--on", "virtual")
        conformance.listings(holdfast.s3, self.bucket)
        self.put(holdfast, "key")
        holdfast.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=f"{self.bucket}/key")
        self.assertEqual(self.contents(minio), {"key": b"data", "copy": b"data"})
        self.assertIn(f"{self.bucket}.{DOMAIN}:443", proxy.tunnels)

    def test_region_redirect_is_followed(self):
        self.create(minio)
        self.attach(self.remote(lambda request: None if request.path == "/" else in_region("eu-west-1", request)))
        conformance.objects(holdfast.s3, self.bucket)

    def test_endless_redirect_names_the_region(self):
        redirect = error(301, "PermanentRedirect", {"x-amz-bucket-region": "eu-west-1"})
        remote = self.remote(lambda request: redirect if self.bucket in request.path else None)
        self.assertIn("eu-west-1", self.attach(remote, status=1))

    def test_content_type_is_signed(self):
        def ceph(request):
            signed = re.search("SignedHeaders=([^,]*)", request.headers["authorization"])[1].split(";")
            if "content-type" in request.headers and "content-type" not in signed:
                return error(403, "AccessDenied")

        self.create(minio)
        self.attach(self.remote(ceph))
        conformance.objects(holdfast.s3, self.bucket)

    def test_gzip_object_is_read_and_migrated_as_stored(self):
        def r2(request):
            response = request.forward()
            is_gzip = request.command == "GET" and response.headers.get("content-encoding") == "gzip"
            if is_gzip and "gzip" not in request.headers.get("accept-encoding", ""):
                return Response(200, {"etag": "W/" + response.headers["etag"]}, [gzip.decompress(response.body)])
            return response

        compressed = gzip.compress(b"body { color: red }" * 100)
        self.create(minio)
        self.put(minio, "site.css", compressed, ContentEncoding="gzip")
        self.attach(self.remote(r2))
        self.assertEqual(self.read("site.css"), compressed)
        holdfast.cli("migrate", self.bucket)
        self.assertEqual(self.read("site.css"), compressed)

    def test_put_rejected_before_its_body(self):
        expectations = []

        def aws(request):
            if request.command == "PUT":
                expectations.append(request.headers["expect"])
                return error(412, "PreconditionFailed")

        self.create(minio, {"key": b"data"})
        self.attach(self.remote(aws))
        # Five failures would open the circuit breaker.
        for _ in range(6):
            response = holdfast.request("PUT", f"/{self.bucket}/key", {"if-none-match": "*"}, bytes(8 << 20))
            self.assertEqual(response.status, 412, response.body)
        self.assertEqual(expectations, ["100-continue"] * 6)
        self.assertEqual(self.read("key"), b"data")

    def test_copy_and_completion_outlast_the_response_timeout(self):
        """AWS responds with 200 at once, and sends spaces until it has the result. The timeout is 30 seconds."""

        def slowly(document):
            yield b'<?xml version="1.0" encoding="UTF-8"?>\n'
            for _ in range(11):
                time.sleep(3)
                yield b" "
            yield document.rpartition(b"?>")[2]

        def aws(request):
            response = request.forward()
            if request.command in ("PUT", "POST"):
                response.body = slowly(response.body)
            return response

        self.create(minio, {"key": b"data"})
        upload = upload_parts(minio.s3, self.bucket, "upload", {1: b"part"})
        self.attach(self.remote(aws))
        with ThreadPoolExecutor() as pool:
            copy = pool.submit(holdfast.s3.copy_object, Bucket=self.bucket, Key="copy", CopySource=f"{self.bucket}/key")
            completion = pool.submit(holdfast.s3.complete_multipart_upload, **upload)
        for key, result in ("copy", copy.result()["CopyObjectResult"]), ("upload", completion.result()):
            self.assertEqual(result["ETag"], minio.s3.head_object(Bucket=self.bucket, Key=key)["ETag"])

    def test_released_bucket_gets_no_more_writes(self):
        other.cli("bucket", "create", self.bucket, "--on", minio.name)
        self.put(other_gateway, "key", b"remote")
        # The gateway's record of the bucket expires within a second, and starting the CLI could take longer.
        release = send(other.admin, "POST", f"/v1/buckets/{self.bucket}/release", {"authorization": f"Bearer {TOKEN}"})
        self.assertLess(release.status, 300, release.body)
        self.create(other)
        self.put(other_gateway, "key", b"local")
        self.assertEqual((self.read("key", minio), self.read("key", other)), (b"remote", b"local"))

    def test_remote_metrics(self):
        def metrics():
            counter = "holdfast_remote_requests_total"
            answered, failed = (holdfast.metric(counter, remote=remote, result=each) for each in ("answered", "failed"))
            return holdfast.metric("holdfast_remote_up", remote=remote), answered, failed

        self.create(minio, {"key": b"data"})
        remote = self.remote(lambda request: error(500, "InternalError") if request.key == "broken" else None)
        self.attach(remote)
        self.read("key")
        _, answered, _ = metrics()
        self.assertEqual(error_code(holdfast.s3.delete_object, Bucket=self.bucket, Key="broken"), "ServiceUnavailable")
        self.assertEqual(metrics(), (0, answered, 1))
        self.read("key")
        self.assertEqual(metrics(), (1, answered + 1, 1))
