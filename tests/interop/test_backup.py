"""`holdfast backup` to S3 stores. The tests back up the second cluster, which has little data."""

import os

from conformance import keys
from fixtures import Test, minio, other
from relay import CERTIFICATE, Relay, error, in_region
from stores import AWS_KEYS, DOMAIN


class Backup(Test):
    def back_up(self, url, **variables):
        self.create(minio)
        other.cli("backup", "create", f"s3://{self.bucket}/backups", "--endpoint", url, **AWS_KEYS | variables)
        self.assertTrue([key for key in keys(minio.s3, self.bucket) if "manifest" in key])

    def test_checksums_can_be_switched_off(self):
        def google(request):
            prefixes = "x-amz-checksum-crc", "x-amz-checksum-algorithm", "x-amz-sdk-checksum", "x-amz-trailer"
            if any(name.lower().startswith(prefixes) for name in request.headers):
                return error(403, "SignatureDoesNotMatch")

        self.back_up(Relay(minio, google).url, AWS_REQUEST_CHECKSUM_CALCULATION="when_required")

    def test_part_checksums_are_announced(self):
        algorithms = {}

        def aws(request):
            if request.command == "POST" and "uploads" in request.query:
                algorithms[request.key] = request.headers["x-amz-checksum-algorithm"]
            elif request.command == "POST" and b"<Checksum" in request.body and not algorithms[request.key]:
                return error(400, "InvalidPart")

        self.create(other, {"large": os.urandom(17 << 20)})
        self.back_up(Relay(minio, aws).url)
        self.assertTrue(algorithms, "the backup had no multipart upload")

    def test_backup_through_a_proxy_to_another_region(self):
        proxy = Relay(minio, lambda request: in_region("eu-west-1", request))
        self.back_up(f"https://{DOMAIN}", HTTPS_PROXY=proxy.url, SSL_CERT_FILE=str(CERTIFICATE))
        self.assertEqual(set(proxy.tunnels), {f"{DOMAIN}:443"})
