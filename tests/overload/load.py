"""S3 clients that cost little CPU time. They make one attempt for each request, and record its outcome."""

import asyncio
import base64
import collections
import contextlib
import hashlib
import itertools
import math
import random
import resource
import socket
import threading
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field

from harness.raw import read_response, sign
from harness.waiting import until

ROOT = ("overload-root", "overload-root-secret-key")
BUCKET = "/overload"
S3_PORT = 9000
KIB = 1 << 10
PIECE = memoryview(random.randbytes(256 * KIB))
# The default of the AWS SDKs, in seconds.
TIMEOUT = 60
# Arrivals beyond so many open requests are not sent.
OPEN_MAX = 2000
# A connection is not reused after so many idle seconds, because the server may be closing it.
IDLE_MAX = 2
OK = "200"


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    length: int = 0
    headers: Mapping[str, str] = field(default_factory=dict)
    # It is repeated as often as `length` requires.
    piece: bytes | memoryview = PIECE


def with_document(method: str, subresource: str, xml: str) -> Request:
    body = xml.encode()
    headers = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()}
    return Request(method, f"{BUCKET}?{subresource}=", len(body), headers, body)


def uploads(length: int) -> Callable[[], Request]:
    """New objects, in enough folders to reach every shard."""
    return lambda: Request("PUT", f"{BUCKET}/d{random.randrange(64)}/{random.getrandbits(64):x}", length)


def downloads(paths: Sequence[str]) -> Callable[[], Request]:
    return lambda: Request("GET", random.choice(paths))


class Gateway:
    """A pool of connections to one S3 endpoint."""

    def __init__(self, address: str, timeout: float = TIMEOUT) -> None:
        self.address = address
        self.timeout = timeout
        self.idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter, float]] = []

    async def send(self, request: Request) -> str:
        """Returns the HTTP status, `timeout` or `reset`."""
        try:
            return await asyncio.wait_for(self._exchange(request), self.timeout)
        except asyncio.TimeoutError:
            return "timeout"
        except (OSError, asyncio.IncompleteReadError):
            return "reset"

    def close(self) -> None:
        for _, writer, _ in self.idle:
            writer.transport.abort()
        self.idle.clear()

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self.idle:
            reader, writer, idle_since = self.idle.pop()
            if time.monotonic() - idle_since < IDLE_MAX and not reader.at_eof():
                return reader, writer
            writer.transport.abort()

        reader, writer = await asyncio.open_connection(self.address, S3_PORT)
        # Waiting bodies would otherwise use up the TCP memory of the servers' machine, which remote clients cannot.
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 128 * KIB)
        return reader, writer

    async def _write(self, writer: asyncio.StreamWriter, request: Request) -> None:
        headers = {"host": f"{self.address}:{S3_PORT}", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", **request.headers}
        headers = sign(ROOT, request.method, request.path, headers) | {"content-length": str(request.length)}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())

        # A server may respond and close the connection before the body has been sent. The response counts.
        with contextlib.suppress(OSError):
            writer.write(f"{request.method} {request.path} HTTP/1.1\r\n{lines}\r\n".encode())
            for left in range(request.length, 0, -len(request.piece)):
                writer.write(request.piece[:left])
                await writer.drain()

    async def _exchange(self, request: Request) -> str:
        reader, writer = await self._connect()
        writing = asyncio.create_task(self._write(writer, request))
        status = None
        try:
            status = str(await read_response(reader))
            return status
        finally:
            writing.cancel()
            if status == OK:
                self.idle.append((reader, writer, time.monotonic()))
            else:
                writer.transport.abort()


def send_all(address: str, requests: Sequence[Request]) -> set[str]:
    """Sends the requests one at a time, and returns their outcomes."""

    async def send() -> set[str]:
        with contextlib.closing(Gateway(address)) as gateway:
            return {await gateway.send(request) for request in requests}

    return asyncio.run(send())


@dataclass(frozen=True)
class Call:
    path: str
    outcome: str
    seconds: float


@dataclass(frozen=True)
class Figures:
    """The requests that ended in a period. The rate and the latencies, in seconds, are those of the successes."""

    rate: float
    median: float | None
    p99: float | None
    failures: dict[str, int]
    still_open: int


def quantile(ascending: Sequence[float], part: float) -> float | None:
    return round(ascending[math.ceil(part * len(ascending)) - 1], 4) if ascending else None


class Load:
    """Sends requests while its block runs, and then hangs up.

    Each of the `clients` waits for its last response. The `rate` requests a second arrive regardless of responses.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        requests: Callable[[], Request],
        *,
        clients: int = 0,
        rate: float = 0,
        timeout: float = TIMEOUT,
    ) -> None:
        self.calls: list[Call] = []
        self._gateways = [Gateway(address, timeout) for address in addresses]
        self._turns = itertools.cycle(self._gateways)
        self._requests = requests
        self._tasks: set[asyncio.Task[object]] = set()
        self._is_sending = True
        self._ended = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run(clients, rate)))

    def __enter__(self) -> "Load":
        _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))

        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_sending = False
        self._ended.set()
        self._thread.join()

    def measure(self, seconds: float) -> Figures:
        first = len(self.calls)
        began = time.monotonic()
        time.sleep(seconds)
        calls = self.calls[first:]

        latencies = sorted(call.seconds for call in calls if call.outcome == OK)
        return Figures(
            rate=round(len(latencies) / (time.monotonic() - began), 2),
            median=quantile(latencies, 0.5),
            p99=quantile(latencies, 0.99),
            failures=dict(collections.Counter(call.outcome for call in calls if call.outcome != OK)),
            still_open=len(self._tasks),
        )

    def finish(self) -> collections.Counter[str]:
        """Sends no more requests, waits for the open ones, and counts the outcomes of all."""
        self._is_sending = False
        until("the open requests end", lambda: not self._tasks)
        return collections.Counter(call.outcome for call in self.calls)

    async def _run(self, clients: int, rate: float) -> None:
        for _ in range(clients):
            self._spawn(self._client())
        if rate:
            await self._arrive(rate)

        await asyncio.to_thread(self._ended.wait)
        for gateway in self._gateways:
            gateway.close()

    def _spawn(self, work: Coroutine[None, None, object]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _client(self) -> None:
        while self._is_sending:
            if await self._call(time.monotonic()) != OK:
                # An SDK backs off too.
                await asyncio.sleep(random.uniform(0, 2))

    async def _arrive(self, rate: float) -> None:
        due = time.monotonic()
        while self._is_sending:
            if len(self._tasks) < OPEN_MAX:
                self._spawn(self._call(due))
            else:
                self.calls.append(Call("", "not sent", 0))

            due += 1 / rate
            if due > time.monotonic():
                await asyncio.sleep(due - time.monotonic())

    async def _call(self, due: float) -> str:
        request = self._requests()
        outcome = await next(self._turns).send(request)
        self.calls.append(Call(request.path, outcome, time.monotonic() - due))
        return outcome
