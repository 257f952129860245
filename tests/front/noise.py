"""The loads of a noisy tenant. Each runs against one server on loopback until its process is killed."""

import asyncio
import base64
import contextlib
import functools
import hashlib
import socket
import struct
from collections.abc import Awaitable, Callable

from harness.raw import read_response
from server import MIB, Server

Key = tuple[str, str]
Client = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
# Receives the status of a response, and returns whether the client sends another request.
Continues = Callable[[int], bool]

BUCKET = "noisy"
LISTING = f"/{BUCKET}?list-type=2&prefix=listed"
STREAMS = 100
RECONNECT = 0.1


def request(server: Server, key: Key, method: str, target: str, body: bytes = b"", **more: str) -> bytes:
    """A signed HTTP/1.1 request. `more` are further headers, with underscores for hyphens."""
    more = {name.replace("_", "-"): value for name, value in more.items()}
    signed = {name: value for name, value in more.items() if name.startswith("x-amz-")}
    headers = {**server.signed(method, target, body, key=key, more=signed), **more, "content-length": len(body)}
    return server.head("s3", method, target, headers) + body


def in_a_loop(*requests: bytes, pause: float = 0, continues: Continues = lambda _: True) -> Client:
    """Sends the requests in turn, each as soon as the last has its response."""

    async def client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            for one in requests:
                writer.write(one)
                if not continues(await read_response(reader)):
                    return
                await asyncio.sleep(pause)

    return client


def trickling(upload: bytes) -> Client:
    """Sends at 64 KiB/s, which is too fast to be closed as a slow client."""

    async def client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for at in range(0, len(upload), 16 << 10):
            writer.write(upload[at : at + (16 << 10)])
            await writer.drain()
            await asyncio.sleep(0.25)
        await read_response(reader)

    return client


def pausing(download: bytes) -> Client:
    async def client(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # A growing receive buffer would use up the TCP memory of the server's machine, which a remote client cannot.
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
        writer.write(download)
        await writer.wait_closed()

    return client


def multiplexing(server: Server, key: Key, target: str) -> Client:
    """Keeps many GETs in flight on one HTTP/2 connection (RFC 9113), with headers as literals (RFC 7541)."""

    def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
        return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload

    def text(value: str) -> bytes:
        rest = len(value) - 127
        length = [len(value)] if rest < 0 else [127, rest] if rest < 128 else [127, rest % 128 + 128, rest // 128]
        return bytes(length) + value.encode()

    signed = server.signed("GET", target, key=key)
    fields = {":method": "GET", ":scheme": "http", ":path": target, ":authority": signed["host"], **signed}
    block = b"".join(b"\0" + text(name.lower()) + text(value) for name, value in fields.items())
    data, headers, reset, settings, window_update, end_stream, end_headers = 0, 1, 3, 4, 8, 1, 4

    async def client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        opening = (frame(headers, end_stream | end_headers, stream, block) for stream in range(1, 1 << 31, 2))
        writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(settings, 0, 0, struct.pack(">HI", 4, 1 << 30)))
        writer.write(frame(window_update, 0, 0, struct.pack(">I", 1 << 30)))
        writer.write(b"".join(next(opening) for _ in range(STREAMS)))
        while True:
            head = await reader.readexactly(9)
            payload = await reader.readexactly(int.from_bytes(head[:3], "big"))
            kind, flags = head[3:5]
            if kind == settings and not flags:
                writer.write(frame(settings, 1, 0))
            if kind == data and payload:
                writer.write(frame(window_update, 0, 0, struct.pack(">I", len(payload))))
            if kind == reset or (kind in (data, headers) and flags & end_stream):
                writer.write(next(opening))

    return client


def kinds(server: Server, keys: list[Key], continues: Continues = lambda _: True) -> dict[str, tuple[int, Client]]:
    """The number of connections of each kind of noise, and their client. All `keys` are those of one user.

    The clients that repeat requests ask `continues` after each response.
    """
    key = keys[0]
    repeating = functools.partial(in_a_loop, continues=continues)

    def of(method: str, target: str, body: bytes = b"", **more: str) -> bytes:
        return request(server, key, method, target, body, **more)

    deletion = "".join(f"<Object><Key>absent/{number:040}</Key></Object>" for number in range(1000))
    deletion = f"<Delete>{deletion}</Delete>".encode()
    digest = base64.b64encode(hashlib.md5(deletion).digest()).decode()
    small, large = f"/{BUCKET}/small", f"/{BUCKET}/large"
    return {
        "slow uploads": (200, trickling(of("PUT", f"/{BUCKET}/slow", bytes(8 * MIB)))),
        "fast uploads": (64, repeating(of("PUT", f"/{BUCKET}/fast", bytes(4 * MIB)))),
        "paused downloads": (300, pausing(of("GET", large))),
        "fast downloads": (64, repeating(of("GET", large))),
        "small GETs": (500, repeating(of("GET", small))),
        "small PUTs": (500, repeating(of("PUT", f"/{BUCKET}/written", bytes(4096)))),
        "listings": (200, repeating(of("GET", LISTING))),
        "listings with many keys": (200, repeating(*(request(server, one, "GET", LISTING) for one in keys))),
        "listings over HTTP/2": (4, multiplexing(server, key, LISTING)),
        "DeleteObjects": (200, repeating(of("POST", f"/{BUCKET}?delete=", deletion, content_md5=digest))),
        "copies": (200, repeating(of("PUT", f"/{BUCKET}/copy", x_amz_copy_source=large))),
        "idle connections": (9000, repeating(of("GET", small), pause=8)),
        "bad signatures": (500, repeating(request(server, (key[0], "wrong"), "GET", small))),
        "unknown keys": (2000, repeating(request(server, ("unknown", "wrong"), "GET", small))),
    }


async def connect(port: int, client: Client) -> bool:
    """Runs `client` on a new connection, and returns whether that broke."""
    with contextlib.suppress(OSError, asyncio.IncompleteReadError):
        reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=MIB)
        try:
            await client(reader, writer)
            return False
        finally:
            writer.transport.abort()
    return True


async def run_once(port: int, connections: int, client: Client) -> int:
    """Runs `client` on so many connections until all have ended, and returns how many of them broke."""
    return sum(await asyncio.gather(*(connect(port, client) for _ in range(connections))))


async def run(port: int, connections: int, client: Client) -> None:
    """Runs `client` on so many connections, and replaces those that end."""

    async def keep_connected() -> None:
        while True:
            await connect(port, client)
            await asyncio.sleep(RECONNECT)

    await asyncio.gather(*(keep_connected() for _ in range(connections)))
