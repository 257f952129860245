"""Starts the image named in the argument with the Testcontainers module for MinIO, and uses it with MinIO's client."""

import io
import sys

from testcontainers.community.minio import MinioContainer

with MinioContainer(sys.argv[1], access_key="tester", secret_key="tester-password") as server:
    client = server.get_client()
    client.make_bucket("reports")
    client.put_object("reports", "today.txt", io.BytesIO(b"all well"), length=8)
    assert client.get_object("reports", "today.txt").data == b"all well"
    assert [entry.object_name for entry in client.list_objects("reports")] == ["today.txt"]
