"""Measures a quiet tenant beside each kind of noisy tenant, and the throughput of a lone tenant.

Prints two tables (docs/results/benchmarks.md). Fails if a request of Holdfast's quiet tenant fails, or if a p99 of that
tenant is more than five times its p99 without noise.
"""

import argparse
import asyncio
import contextlib
import http.client
import json
import multiprocessing
import os
import resource
import socket
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import noise
from harness.ports import free_port
from harness.processes import Process, environment, run
from noise import Key
from server import MIB, ROOT, Server

KEYS = 8
QUIET_INTERVAL = 0.02
QUIET_REQUESTS = {
    "GET 4 KiB": ("GET", "/quiet/small", b""),
    "PUT 4 KiB": ("PUT", "/quiet/written", bytes(4096)),
    "PUT 2 MiB": ("PUT", "/quiet/large", bytes(2 * MIB)),
}
# Of ten requests of the quiet tenant, one is large.
QUIET_MIX = ["GET 4 KiB"] * 5 + ["PUT 4 KiB"] * 4 + ["PUT 2 MiB"]
LONE_KINDS = ["small GETs", "small PUTs", "fast downloads", "fast uploads", "listings", "DeleteObjects"]
LONE_CONNECTIONS = 64
# After a turn, a server counts as idle once it uses less than a tenth of a core for this long.
SETTLE_SECONDS = 0.3
SETTLE_CHECKS_MAX = 20
LAST_RESPONSE_SECONDS = 60
SLOWDOWN_MAX = 5
# A tenant stays a rival for ten seconds after its last request.
FORGOTTEN_AFTER = 11


@dataclass
class Samples:
    """What the quiet tenant has seen beside one kind of noise."""

    # The sorted durations by kind of request.
    milliseconds: dict[str, list[float]]
    # The failed requests by status or error.
    errors: Counter[str]
    # The threads that the server has kept busy on average, which shows how strong the noise was.
    server_cores: float
    # The cores that the hypervisor has withheld on average.
    stolen_cores: float

    def percentile(self, request: str, percent: int) -> float:
        durations = self.milliseconds[request]
        return durations[len(durations) * percent // 100]


@dataclass
class LoneTurn:
    # The successful requests in a second.
    rate: float
    # The server's CPU time for each of them.
    cpu_micros: float
    errors: int


class Holdfast(Server):
    def __init__(self, binary: Path) -> None:
        super().__init__(binary, memory="1GiB")

    def tenant(self, name: str, keys: int) -> list[Key]:
        first = self.user(name, "s3:*")
        more = [json.loads(self.run("key", "create", name, "-o", "json")) for _ in range(keys - 1)]
        return [first, *((key["access_key"], key["secret_key"]) for key in more)]


class Minio(Server):
    """One MinIO server with one drive, which uses the clients of `Server`. Its `mc` is in the same folder."""

    def __init__(self, binary: Path) -> None:
        self.binary = binary
        self.folder = tempfile.TemporaryDirectory(prefix="holdfast-neighbors-")
        self.path = Path(self.folder.name)
        self.ports = {"s3": free_port()}
        self.env = environment(
            HOME=self.folder.name,
            MINIO_ROOT_USER=ROOT[0],
            MINIO_ROOT_PASSWORD=ROOT[1],
            MINIO_BROWSER="off",
            MINIO_CI_CD="1",
            MINIO_SCANNER_SPEED="slowest",
            MC_HOST_store=f"http://{ROOT[0]}:{ROOT[1]}@{self.address('s3')}",
        )
        command = [binary, "server", "--address", self.address("s3"), self.path / "data"]
        self.process = Process(command, self.env, self.path / "log")
        self.process.until_ready(lambda: self.status("s3", "GET", "/minio/health/cluster") == 200)

    def admin(self, *words: str) -> None:
        run([self.binary.with_name("mc"), "admin", *words], self.env)

    def tenant(self, name: str, keys: int) -> list[Key]:
        secret = f"secret-of-{name}"
        self.admin("user", "add", "store", name, secret)
        self.admin("policy", "attach", "store", "readwrite", "--user", name)

        more = [f"{name}-key-{number}" for number in range(keys - 1)]
        for key in more:
            self.admin("user", "svcacct", "add", "store", name, "--access-key", key, "--secret-key", secret)
        return [(key, secret) for key in [name, *more]]


# A name, the class that starts the server, and its binary.
Store = tuple[str, type[Holdfast] | type[Minio], Path]


def call(server: Server, key: Key, method: str, target: str, body: bytes = b"") -> int | None:
    """The status of a request on a new connection; `None` if there was no response."""
    try:
        return server.status("s3", method, target, server.signed(method, target, body, key=key), body)
    except (OSError, http.client.HTTPException):
        return None


def prepare(server: Holdfast | Minio) -> tuple[Key, list[Key]]:
    """Creates both tenants with their objects, and returns their keys."""
    [quiet] = server.tenant("quiet", 1)
    noisy = server.tenant("noisy", KEYS)

    def put(key: Key, target: str, size: int = 0) -> None:
        status = call(server, key, "PUT", target, bytes(size))
        assert status == 200, f"PUT {target}: {status}"

    for key, bucket in (quiet, "quiet"), (noisy[0], noise.BUCKET):
        put(key, f"/{bucket}")
        put(key, f"/{bucket}/small", 4096)
    put(noisy[0], f"/{noise.BUCKET}/large", 16 * MIB)
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda number: put(noisy[0], f"/{noise.BUCKET}/listed/{number:04}.parquet", 1), range(1000)))
    return quiet, noisy


def cpu_seconds(server: Server) -> float:
    fields = Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def stolen_seconds() -> float:
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def timed(port: int, request: bytes) -> tuple[float, str]:
    """The milliseconds from connecting to the end of the response, and its status or the error."""
    began = time.monotonic()
    try:
        with socket.socket() as link:
            link.settimeout(20)
            link.connect(("127.0.0.1", port))
            link.sendall(request)
            response = b"".join(iter(lambda: link.recv(1 << 16), b""))
            ended = time.monotonic()
        return (ended - began) * 1000, response[9:12].decode() or "no response"
    except OSError as error:
        return (time.monotonic() - began) * 1000, type(error).__name__


@contextlib.contextmanager
def real_time_priority() -> Iterator[None]:
    """Keeps this thread and those that it starts from waiting for a core, as if they ran on another machine."""
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    except PermissionError:
        print("without CAP_SYS_NICE, the durations include the client's waits for a core", file=sys.stderr)
    try:
        yield
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


def sample_quiet(server: Server, key: Key, seconds: float) -> Samples:
    # Hashing and signing are not part of the durations.
    signed = {kind: noise.request(server, key, *parts, Connection="close") for kind, parts in QUIET_REQUESTS.items()}
    pending = []
    cpu_before = cpu_seconds(server)
    stolen_before = stolen_seconds()

    # Requests start on schedule, each in a free thread, so that a stall counts for all that it delays.
    start = time.monotonic()
    with real_time_priority(), ThreadPoolExecutor(1024) as pool:
        for number in range(int(seconds / QUIET_INTERVAL)):
            time.sleep(max(0, start + number * QUIET_INTERVAL - time.monotonic()))
            kind = QUIET_MIX[number % len(QUIET_MIX)]
            pending.append((kind, pool.submit(timed, server.ports["s3"], signed[kind])))
    elapsed = time.monotonic() - start
    server_cores = (cpu_seconds(server) - cpu_before) / elapsed
    stolen_cores = (stolen_seconds() - stolen_before) / elapsed

    results = [(kind, *request.result()) for kind, request in pending]
    milliseconds = {wanted: sorted(took for kind, took, _ in results if kind == wanted) for wanted in QUIET_REQUESTS}
    errors = Counter(status for _, _, status in results if status != "200")
    return Samples(milliseconds, errors, server_cores, stolen_cores)


def make_noise(port: int, connections: int, client: noise.Client) -> None:
    # The generator shares the machine with the server. With any nice value, it would keep a core until its time slice
    # ends. With this policy, it gives way at once.
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    asyncio.run(noise.run(port, connections, client))


@contextlib.contextmanager
def generating(server: Server, noisy: list[Key], kind: str, warm_up: float) -> Iterator[None]:
    arguments = (server.ports["s3"], *noise.kinds(server, noisy)[kind])
    generator = multiprocessing.get_context("fork").Process(target=make_noise, args=arguments)
    generator.start()
    try:
        time.sleep(warm_up)
        yield
        assert generator.is_alive(), f"the generator of {kind} has failed"
    finally:
        generator.kill()
        generator.join()
    time.sleep(warm_up)


def report(name: str, kind: str, samples: Samples, idle: Samples) -> bool:
    """Prints a row, and returns whether the quiet tenant was left undisturbed."""
    slowdowns = {request: samples.percentile(request, 99) / idle.percentile(request, 99) for request in QUIET_REQUESTS}
    cells = " | ".join(
        f"{samples.percentile(request, 50):.1f} / {samples.percentile(request, 99):.1f} ({slowdown:.1f}×)"
        for request, slowdown in slowdowns.items()
    )
    errors = ", ".join(f"{count} × {error}" for error, count in samples.errors.items()) or "0"
    cores = f"{samples.server_cores:.2f} | {samples.stolen_cores:.2f}"
    print(f"| {name} | {kind} | {cells} | {errors} | {cores} |", flush=True)
    return not samples.errors and max(slowdowns.values()) <= SLOWDOWN_MAX


def beside_noise(store: Store, only: list[str], seconds: float, warm_up: float) -> list[str]:
    """Prints a row for each kind of noise, and returns the kinds that have disturbed the quiet tenant."""
    name, start, binary = store
    server = start(binary)
    try:
        quiet, noisy = prepare(server)
        time.sleep(warm_up)
        idle = sample_quiet(server, quiet, seconds)
        disturbing = [] if report(name, "none", idle, idle) else ["none"]
        if idle.percentile("GET 4 KiB", 99) > SLOWDOWN_MAX * idle.percentile("GET 4 KiB", 50):
            sys.exit("the row without noise was disturbed, which would make every ratio too favorable")

        for kind in selected(noise.kinds(server, noisy), only):
            if "HTTP/2" in kind and isinstance(server, Minio):
                continue
            with generating(server, noisy, kind, warm_up):
                samples = sample_quiet(server, quiet, seconds)
            if not report(name, kind, samples, idle):
                disturbing.append(kind)
        return disturbing
    finally:
        server.stop()


def settle(server: Server) -> None:
    """Waits for the server's background work, which must not count against the next store."""
    for _ in range(SETTLE_CHECKS_MAX):
        before = cpu_seconds(server)
        time.sleep(SETTLE_SECONDS)
        if cpu_seconds(server) - before < SETTLE_SECONDS / 10:
            return


def lone_turn(server: Server, keys: list[Key], kind: str, seconds: float) -> LoneTurn:
    """Sends requests for so long, and waits for the last responses. Leaving those out would distort large requests."""
    statuses: list[int] = []

    def continues(status: int) -> bool:
        statuses.append(status)
        return time.monotonic() < began + seconds

    client = noise.kinds(server, keys, continues)[kind][1]
    cpu_before = cpu_seconds(server)
    began = time.monotonic()
    load = noise.run_once(server.ports["s3"], LONE_CONNECTIONS, client)
    broken = asyncio.run(asyncio.wait_for(load, seconds + LAST_RESPONSE_SECONDS))
    elapsed = time.monotonic() - began

    settle(server)
    done = statuses.count(200)
    assert done, f"all {kind} have failed: {Counter(statuses)}"
    return LoneTurn(done / elapsed, (cpu_seconds(server) - cpu_before) * 1e6 / done, len(statuses) - done + broken)


def alone(stores: list[Store], only: list[str], seconds: float, turns: int) -> None:
    """Prints the rows of a tenant that has a server to itself. The stores take turns, because speeds drift."""
    print("\n| Lone tenant | Store | Requests a second | Server CPU µs each | Holdfast's rate ÷ this | Errors |")
    print("|---" * 6 + "|")
    with contextlib.ExitStack() as stack:
        servers = []
        for name, start, binary in stores:
            server = start(binary)
            stack.callback(server.stop)
            servers.append((name, server, prepare(server)[1]))
        time.sleep(FORGOTTEN_AFTER)

        for kind in selected(LONE_KINDS, only):
            results: dict[str, list[LoneTurn]] = {name: [] for name, _, _ in servers}
            for number in range(turns):
                for name, server, keys in reversed(servers) if number % 2 else servers:
                    results[name].append(lone_turn(server, keys, kind, seconds))
            for name, own in results.items():
                report_lone(kind, name, own, results["Holdfast"])


def report_lone(kind: str, name: str, turns: list[LoneTurn], holdfast: list[LoneTurn]) -> None:
    """Prints the medians, and the quartiles of the ratio within a turn."""
    rate = statistics.median(turn.rate for turn in turns)
    cpu_micros = statistics.median(turn.cpu_micros for turn in turns)
    low, middle, high = statistics.quantiles(ours.rate / turn.rate for ours, turn in zip(holdfast, turns, strict=True))
    ratio = "–" if turns is holdfast else f"{middle:.2f} ({low:.2f} to {high:.2f})"
    errors = sum(turn.errors for turn in turns)
    print(f"| {kind} | {name} | {rate:.0f} | {cpu_micros:.0f} | {ratio} | {errors} |", flush=True)


def selected(kinds: Iterable[str], only: list[str]) -> list[str]:
    return [kind for kind in kinds if any(text in kind for text in only)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--minio", type=Path, help="also measure this MinIO; `mc` must be in the same folder")
    parser.add_argument("--baseline", type=Path, help="also measure this other build of Holdfast")
    parser.add_argument("--seconds", type=float, default=40, help="the duration of each row with noise; 0 skips them")
    parser.add_argument("--lone-seconds", type=float, default=2, help="the same for each turn of a lone tenant")
    parser.add_argument("--lone-turns", type=int, default=9, help="the number of those turns, at least 2")
    parser.add_argument("--warm-up", type=float, default=3, help="the seconds before and after each row")
    parser.add_argument("--only", nargs="+", default=[""], help="only the noise whose name contains such a text")
    arguments = parser.parse_args()
    if arguments.lone_turns < 2:
        parser.error("--lone-turns must be at least 2")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    known = [
        ("Holdfast", Holdfast, arguments.binary),
        ("baseline", Holdfast, arguments.baseline),
        ("MinIO", Minio, arguments.minio),
    ]
    stores = [store for store in known if store[2]]

    # This comes first, because the background work after a load would slow the row without noise.
    disturbing: dict[str, list[str]] = {}
    if arguments.seconds:
        columns = " | ".join(f"{request}: median / p99 ms" for request in QUIET_REQUESTS)
        print(f"| Store | Noise | {columns} | Errors | Server cores | Stolen cores |\n" + "|---" * 8 + "|")
        disturbing = {
            store[0]: beside_noise(store, arguments.only, arguments.seconds, arguments.warm_up) for store in stores
        }
    if arguments.lone_seconds:
        alone(stores, arguments.only, arguments.lone_seconds, arguments.lone_turns)

    if failed := disturbing.get("Holdfast"):
        print(f"errors, or more than {SLOWDOWN_MAX} times the p99, beside: {', '.join(failed)}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
