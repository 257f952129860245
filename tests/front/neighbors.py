"""Measures a quiet tenant beside each kind of noisy tenant, and the throughput of a lone tenant.

Prints two tables (docs/results/benchmarks.md). Fails if a request of Holdfast's quiet tenant fails.
"""

import argparse
import asyncio
import http.client
import json
import multiprocessing
import os
import resource
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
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
WARM_UP = 3
# A tenant stays a rival for ten seconds after its last request.
FORGOTTEN_AFTER = 11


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


def sample_quiet(server: Server, key: Key, seconds: float) -> tuple[dict[str, list[float]], int]:
    """The milliseconds of each request by its kind, and the number of those that failed."""

    def timed(kind: str, due: float) -> tuple[str, float, bool]:
        status = call(server, key, *QUIET_REQUESTS[kind])
        return kind, (time.monotonic() - due) * 1000, status == 200

    # Requests start on schedule, so that a stall counts for all that it delays.
    start = time.monotonic()
    with ThreadPoolExecutor(64) as pool:
        pending = []
        for number in range(int(seconds / QUIET_INTERVAL)):
            due = start + number * QUIET_INTERVAL
            time.sleep(max(0, due - time.monotonic()))
            pending.append(pool.submit(timed, QUIET_MIX[number % len(QUIET_MIX)], due))

    results = [one.result() for one in pending]
    times = {wanted: sorted(took for kind, took, _ in results if kind == wanted) for wanted in QUIET_REQUESTS}
    return times, sum(not succeeded for _, _, succeeded in results)


def make_noise(port: int, connections: int, client: noise.Client) -> None:
    # The generator shares the machine with the server, and must not itself delay the quiet tenant.
    os.nice(10)
    asyncio.run(noise.run(port, connections, client))


def beside_noise(name: str, server: Server, quiet: Key, noisy: list[Key], kinds: list[str], seconds: float) -> int:
    """Prints a row for each kind of noise, and returns the number of the quiet tenant's errors."""
    idle: dict[str, float] = {}
    all_errors = 0
    for kind in ["none", *kinds]:
        if "HTTP/2" in kind and isinstance(server, Minio):
            continue
        generator = None
        if kind != "none":
            arguments = (server.ports["s3"], *noise.kinds(server, noisy)[kind])
            generator = multiprocessing.get_context("fork").Process(target=make_noise, args=arguments)
            generator.start()
        try:
            time.sleep(WARM_UP)
            times, errors = sample_quiet(server, quiet, seconds)
            assert generator is None or generator.is_alive(), f"the generator of {kind} has failed"
        finally:
            if generator:
                generator.kill()
                generator.join()

        p99 = {request: samples[len(samples) * 99 // 100] for request, samples in times.items()}
        idle = idle or p99
        cells = " | ".join(f"{p99[request]:.1f} ({p99[request] / idle[request]:.1f}×)" for request in p99)
        print(f"| {name} | {kind} | {cells} | {errors} |", flush=True)
        all_errors += errors
        time.sleep(WARM_UP)
    return all_errors


def alone(name: str, server: Server, noisy: list[Key], kinds: list[str], seconds: float) -> list[str]:
    """The rows of a tenant that has the server to itself."""
    time.sleep(FORGOTTEN_AFTER)
    rows = []
    for kind in [kind for kind in LONE_KINDS if kind in kinds]:
        client = noise.kinds(server, noisy, statuses := [])[kind][1]
        before = cpu_seconds(server)
        asyncio.run(noise.run(server.ports["s3"], LONE_CONNECTIONS, client, seconds))

        done = statuses.count(200)
        cpu_micros = (cpu_seconds(server) - before) * 1e6 / max(done, 1)
        rows.append(f"| {name} | {kind} | {done / seconds:.0f} | {cpu_micros:.0f} | {len(statuses) - done} |")
        time.sleep(WARM_UP)
    return rows


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--minio", type=Path, help="also measure this MinIO; `mc` must be in the same folder")
    parser.add_argument("--baseline", type=Path, help="also measure this other build of Holdfast")
    parser.add_argument("--seconds", type=float, default=20, help="the duration of each row")
    parser.add_argument("--only", help="only the kinds of noise whose names contain this text", default="")
    arguments = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    stores = [
        ("Holdfast", Holdfast, arguments.binary),
        ("baseline", Holdfast, arguments.baseline),
        ("MinIO", Minio, arguments.minio),
    ]
    columns = " | ".join(f"{request}: p99 ms" for request in QUIET_REQUESTS)
    print(f"| Store | Noise | {columns} | Errors |\n" + "|---" * 6 + "|")
    errors, lone_rows = {}, []
    for name, start, binary in [store for store in stores if store[2]]:
        server = start(binary)
        try:
            quiet, noisy = prepare(server)
            kinds = [kind for kind in noise.kinds(server, noisy) if arguments.only in kind]
            lone_rows += alone(name, server, noisy, kinds, arguments.seconds)
            errors[name] = beside_noise(name, server, quiet, noisy, kinds, arguments.seconds)
        finally:
            server.stop()

    print("\n| Store | Lone tenant | Requests a second | Server CPU µs each | Errors |\n" + "|---" * 5 + "|")
    print("\n".join(lone_rows))
    return 1 if errors["Holdfast"] else 0


if __name__ == "__main__":
    sys.exit(main())
