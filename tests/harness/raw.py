"""Signatures and responses for load generators, which cannot afford the CPU time of an SDK."""

import asyncio
import hashlib
import hmac
import re
import time
from collections.abc import Mapping


def sign(
    key: tuple[str, str],
    method: str,
    target: str,
    headers: Mapping[str, str],
    region: str = "us-east-1",
    service: str = "s3",
) -> dict[str, str]:
    """Adds a SigV4 signature to `headers`, which have `host` and `x-amz-content-sha256`. `target` must be canonical."""
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    signed = dict(sorted({"x-amz-date": stamp, **headers}.items()))
    names = ";".join(signed)
    lines = "".join(f"{name}:{value}\n" for name, value in signed.items())
    path, _, query = target.partition("?")
    canonical = "\n".join([method, path, query, lines, names, signed["x-amz-content-sha256"]])
    digest = hashlib.sha256(canonical.encode()).hexdigest()

    scope = f"{stamp[:8]}/{region}/{service}/aws4_request"
    mac = f"AWS4{key[1]}".encode()
    for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{digest}"]:
        mac = hmac.digest(mac, text.encode(), "sha256")

    signature = f"Credential={key[0]}/{scope}, SignedHeaders={names}, Signature={mac.hex()}"
    return {**signed, "Authorization": f"AWS4-HMAC-SHA256 {signature}"}


async def read_response(reader: asyncio.StreamReader) -> int:
    """Reads a response to its end, and returns its status."""
    head = (await reader.readuntil(b"\r\n\r\n")).lower()
    if b"transfer-encoding: chunked" in head:
        while size := int(await reader.readline(), 16):
            await reader.readexactly(size + 2)
        await reader.readline()
    elif length := re.search(rb"content-length: (\d+)", head):
        # Collecting a large body in one buffer would take longer than the server needs to send it.
        left = int(length[1])
        while left:
            piece = await reader.read(left)
            if not piece:
                raise asyncio.IncompleteReadError(b"", left)
            left -= len(piece)
    return int(head[9:12])
