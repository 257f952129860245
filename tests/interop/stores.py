"""Starts Holdfast, MinIO, SeaweedFS and Garage on loopback, without update checks or telemetry."""

import atexit
import json
import shutil
import tempfile
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError
from harness import clients, processes, waiting
from harness.clients import send
from harness.ports import free_ports

# Garage accepts only keys of this form.
ACCESS_KEY, SECRET_KEY = "GK" + "0" * 24, "1" * 64
CLUSTER_SECRET = "interop-cluster-secret-0123456789abcdef"
TOKEN = "interop-admin-token-0123456789"
ENCRYPTION_KEY = "k:" + "A" * 43 + "="
# MinIO's name for clients that connect through the proxy.
DOMAIN = "s3.localhost"
HOME = Path(tempfile.mkdtemp(prefix="holdfast-interop-"))
ENVIRONMENT = processes.environment(HOME=str(HOME))
AWS_KEYS = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
ROOT_KEYS = {"HOLDFAST_ROOT_ACCESS_KEY": ACCESS_KEY, "HOLDFAST_ROOT_SECRET_KEY": SECRET_KEY}
atexit.register(shutil.rmtree, HOME, ignore_errors=True)


def file_with(text):
    with tempfile.NamedTemporaryFile("w", dir=HOME, delete=False) as file:
        file.write(text)
    return file.name


def keep_logs():
    """Copies the servers' logs to a directory that outlives the run, and returns it."""
    logs = tempfile.mkdtemp(prefix="holdfast-interop-logs-")
    for log in HOME.glob("*.log"):
        shutil.copy(log, logs)
    return logs


def run(*command, status=0, **variables):
    """Checks the exit status of a command. Returns its output, which includes stderr if it has failed."""
    done = processes.run(command, ENVIRONMENT | variables, status=status)
    return done.stdout + (done.stderr if status else "")


def until(probe):
    """Calls `probe` until it neither fails nor returns False."""
    failures = AssertionError, BotoCoreError, ClientError
    waiting.until("the probe succeeds", lambda: probe() is not False, interval=0.2, tolerate=failures)


class Store:
    def __init__(self, name):
        self.name, self.directory, (self.port,) = name, HOME / name, free_ports(1)
        self.directory.mkdir()
        self.url = f"http://127.0.0.1:{self.port}"
        self.s3 = self.client("s3")

    def client(self, service):
        return clients.client(self.url, (ACCESS_KEY, SECRET_KEY), service, request_checksum_calculation="when_required")

    def request(self, method, target, headers={}, body=b""):
        return clients.send_signed(self.port, (ACCESS_KEY, SECRET_KEY), method, target, headers, body)

    def serve(self, *command, **variables):
        self.process = processes.Process(command, ENVIRONMENT | variables, HOME / f"{self.name}.log", cwd=self.directory)
        self.kill = self.process.stop


class Holdfast(Store):
    """A cluster of one node, or an additional gateway of the cluster `gateway_of`."""

    def __init__(self, name, gateway_of=None, **variables):
        super().__init__(name)
        self.admin, self.ops, self.console, self.peer = free_ports(4)
        self.gateway_of, self.variables = gateway_of, variables
        self.node, self.peers = "n1", gateway_of.peers if gateway_of else f"n1=127.0.0.1:{self.peer}"

    @classmethod
    def cluster(cls, name, size, **variables):
        """Returns the nodes of one cluster."""
        nodes = {f"n{number}": cls(f"{name}-{number}", **variables) for number in range(1, size + 1)}
        for node, store in nodes.items():
            store.node, store.peers = node, ",".join(f"{node}=127.0.0.1:{it.peer}" for node, it in nodes.items())
        return list(nodes.values())

    def start(self):
        peer = f"127.0.0.1:{self.peer}"
        server = "server", f"--name={self.node}", "--data=data", f"--peer-address={peer}", f"--peer-listen={peer}"
        self.serve(
            *("holdfast", *(["gateway"] if self.gateway_of else server), f"--peers={self.peers}"),
            *(f"--s3-listen=127.0.0.1:{self.port}", f"--admin-listen=127.0.0.1:{self.admin}"),
            *(f"--ops-listen=127.0.0.1:{self.ops}", f"--console-listen=127.0.0.1:{self.console}"),
            HOLDFAST_CLUSTER_SECRET=CLUSTER_SECRET,
            HOLDFAST_ADMIN_TOKEN=TOKEN,
            **ROOT_KEYS | {"HOLDFAST_ENCRYPTION_KEYS": ENCRYPTION_KEY} | self.variables,
        )

    def cli(self, *arguments, **options):
        admin = {"HOLDFAST_ADMIN": f"http://127.0.0.1:{self.admin}", "HOLDFAST_ADMIN_TOKEN": TOKEN}
        return run("holdfast", *arguments, **admin | options)

    def add_remote(self, name, url, *arguments, keys=(ACCESS_KEY, SECRET_KEY), status=0):
        credentials = f"--access-key={keys[0]}", f"--secret-key-file={file_with(keys[1])}"
        return self.cli("remote", "add", name, f"--endpoint={url}", *credentials, *arguments, status=status)

    def metric(self, name, **labels):
        """Returns the value of the series that has these labels, or None."""
        for line in send(self.ops, "GET", "/metrics").body.decode().splitlines():
            if line.startswith(name + "{") and all(f'{label}="{value}"' in line for label, value in labels.items()):
                return float(line.split()[-1])


class MinIO(Store):
    def __init__(self, name, **variables):
        super().__init__(name)
        self.variables = variables

    def start(self):
        self.serve(
            *("minio", "server", "data", f"--address=127.0.0.1:{self.port}"),
            MINIO_ROOT_USER=ACCESS_KEY,
            MINIO_ROOT_PASSWORD=SECRET_KEY,
            MINIO_KMS_SECRET_KEY=ENCRYPTION_KEY,
            MINIO_DOMAIN=DOMAIN,
            MINIO_BROWSER="off",
            **self.variables,
        )


class MinIOMode(MinIO):
    """Holdfast under the name `minio`."""

    def __init__(self, name, **variables):
        super().__init__(name, **variables)
        (self.directory / "minio").symlink_to(shutil.which("holdfast"))
        (self.admin,) = free_ports(1)

    cli, add_remote = Holdfast.cli, Holdfast.add_remote

    def start(self):
        self.serve(
            *(self.directory / "minio", "server", "data", f"--address=127.0.0.1:{self.port}"),
            MINIO_ROOT_USER=ACCESS_KEY,
            MINIO_ROOT_PASSWORD=SECRET_KEY,
            MINIO_BROWSER="off",
            HOLDFAST_ADMIN_LISTEN=f"127.0.0.1:{self.admin}",
            HOLDFAST_ADMIN_TOKEN=TOKEN,
            **self.variables,
        )


class SeaweedFS(Store):
    def start(self):
        credentials = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
        identity = {"name": "a", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
        (self.directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        names = [f"{part}.port{kind}" for part in ("master", "volume", "filer") for kind in ("", ".grpc")]
        ports = [f"-{name}={port}" for name, port in zip([*names, "s3.port.grpc"], free_ports(7))]
        self.serve(
            *("weed", "-logdir=.", "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false"),
            *("-master.volumeSizeLimitMB=64", "-volume.max=100", "-filer", "-s3", f"-s3.port={self.port}"),
            *("-s3.port.iceberg=0", "-s3.config=s3.json", *ports),
        )
        # For its first 15 seconds, SeaweedFS responds but delays or fails writes.
        until(self.s3.list_buckets)
        until(lambda: self.s3.create_bucket(Bucket="ready"))
        until(lambda: self.s3.put_object(Bucket="ready", Key="key", Body=b"data"))


class Garage(Store):
    def start(self):
        rpc, config = f"127.0.0.1:{free_ports(1)[0]}", self.directory / "garage.toml"
        config.write_text(
            f'metadata_dir = "{self.directory}/meta"\ndata_dir = "{self.directory}/data"\ndb_engine = "sqlite"\n'
            f'replication_factor = 1\nrpc_bind_addr = "{rpc}"\nrpc_public_addr = "{rpc}"\nrpc_secret = "{"2" * 64}"\n'
            f'[s3_api]\ns3_region = "us-east-1"\napi_bind_addr = "127.0.0.1:{self.port}"\n'
        )
        garage = "garage", "-c", str(config)
        self.serve(*garage, "server")
        until(lambda: run(*garage, "status"))
        run(*garage, "layout", "assign", "-z", "a", "-c", "1G", run(*garage, "node", "id", "-q").split("@")[0])
        run(*garage, "layout", "apply", "--version", "1")
        run(*garage, "key", "import", "--yes", "-n", "k", ACCESS_KEY, SECRET_KEY)
        run(*garage, "key", "allow", "--create-bucket", "k")
