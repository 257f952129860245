"""Clients that send each request once, so that a test sees every failure. They use no proxy.

A test that must repeat a request says so, by sending it in `waiting.until`.
"""

import http.client
import threading
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field

import boto3
import urllib3
from botocore import UNSIGNED
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.client import BaseClient
from botocore.config import Config
from botocore.credentials import Credentials

from .waiting import TIMEOUT

REGION = "us-east-1"
# An access key and its secret key, and for temporary credentials also the session token.
Key = tuple[str, str] | tuple[str, str, str | None]

# A session is not thread-safe, and one for each client would take long to load.
_SESSION = boto3.Session()
_SESSION_LOCK = threading.Lock()


def client(
    endpoint: str,
    key: Key | None,
    service: str = "s3",
    *,
    region: str = REGION,
    verify: str | bool | None = None,
    **options: object,
) -> BaseClient:
    """A boto3 client, which is anonymous without a key. `options` are those of botocore's `Config`."""
    defaults = {"proxies": {}, "read_timeout": TIMEOUT, "s3": {"addressing_style": "path"}}
    if key is None:
        defaults["signature_version"] = UNSIGNED
    config = Config(retries={"total_max_attempts": 1}, **defaults | options)

    names = "aws_access_key_id", "aws_secret_access_key", "aws_session_token"
    credentials = dict(zip(names, key or (), strict=False))
    with _SESSION_LOCK:
        return _SESSION.client(service, region, endpoint_url=endpoint, verify=verify, config=config, **credentials)


def http_pool() -> urllib3.PoolManager:
    """The `http_client` for minio-py, whose own pool repeats a request up to five times."""
    return urllib3.PoolManager(retries=False, timeout=TIMEOUT)


@dataclass
class Response:
    status: int = 200
    # Names are in lower case.
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""


def send(
    port: int,
    method: str,
    target: str,
    headers: Mapping[str, str | bytes] | None = None,
    body: bytes | Iterable[bytes] | None = None,
) -> Response:
    """Sends a request to a loopback port, on a connection of its own."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        # A server may respond and close the connection before the body has been sent. The response counts.
        with suppress(BrokenPipeError):
            connection.request(method, target, body, headers or {})

        response = connection.getresponse()
        response_headers = {name.lower(): value for name, value in response.getheaders()}
        return Response(response.status, response_headers, response.read())


def send_signed(
    port: int, key: Key, method: str, target: str, headers: Mapping[str, str] | None = None, body: bytes = b""
) -> Response:
    """Signs and sends an S3 request that boto3 would not send. Header values are encoded as UTF-8."""
    request = AWSRequest(method, f"http://127.0.0.1:{port}{target}", headers, body)
    S3SigV4Auth(Credentials(*key), "s3", REGION).add_auth(request)

    return send(port, method, target, {name: value.encode() for name, value in request.headers.items()}, body)
