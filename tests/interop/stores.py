"""Starts Holdfast, MinIO, SeaweedFS and Garage on loopback, without update checks or telemetry."""

import atexit
import json
import os
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

# Garage accepts only keys of this form.
ACCESS_KEY, SECRET_KEY = "GK" + "0" * 24, "1" * 64
TOKEN = "interop-admin-token-0123456789"
ENCRYPTION_KEY = "k:" + "A" * 43 + "="
HOME = Path(tempfile.mkdtemp(prefix="holdfast-interop-"))
ENVIRONMENT = {"PATH": os.environ["PATH"], "HOME": str(HOME), "MINIO_UPDATE": "off", "MC_UPDATE": "off"}
atexit.register(shutil.rmtree, HOME, ignore_errors=True)


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def run(*command, check=True, **variables):
    done = subprocess.run(command, env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0 or not check, f"{command}: {done.stdout}{done.stderr}"
    return done


def until(probe):
    deadline = time.monotonic() + 90
    while True:
        try:
            return probe()
        except (AssertionError, BotoCoreError, ClientError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


class Store:
    def __init__(self):
        self.name = type(self).__name__.lower()
        self.directory = HOME / self.name
        self.directory.mkdir()
        (self.port,) = free_ports(1)
        self.url = f"http://127.0.0.1:{self.port}"
        config = Config(
            s3={"addressing_style": "path"},
            retries={"max_attempts": 0},
            request_checksum_calculation="when_required",
            proxies={},
        )
        keys = {"aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY}
        self.s3 = boto3.client("s3", endpoint_url=self.url, region_name="us-east-1", config=config, **keys)
        self.start()
        until(self.s3.list_buckets)

    def serve(self, *command, **variables):
        log = open(HOME / f"{self.name}.log", "w")
        process = subprocess.Popen(command, env=ENVIRONMENT | variables, cwd=self.directory, stdout=log, stderr=log)
        atexit.register(lambda: (process.kill(), process.wait()))


class Holdfast(Store):
    def start(self):
        self.admin, ops, peer = (f"127.0.0.1:{port}" for port in free_ports(3))
        self.serve(
            *("holdfast", "server", "--name=n1", "--data=data", f"--peers=n1={peer}", f"--peer-address={peer}"),
            *(f"--peer-listen={peer}", f"--s3-listen=127.0.0.1:{self.port}"),
            *(f"--admin-listen={self.admin}", f"--ops-listen={ops}"),
            HOLDFAST_ROOT_ACCESS_KEY=ACCESS_KEY,
            HOLDFAST_ROOT_SECRET_KEY=SECRET_KEY,
            HOLDFAST_CLUSTER_SECRET="interop-cluster-secret-0123456789abcdef",
            HOLDFAST_ADMIN_TOKEN=TOKEN,
            HOLDFAST_ENCRYPTION_KEYS=ENCRYPTION_KEY,
        )

    def cli(self, *arguments, check=True):
        variables = {"HOLDFAST_ADMIN": f"http://{self.admin}", "HOLDFAST_ADMIN_TOKEN": TOKEN}
        return run("holdfast", *arguments, check=check, **variables)

    def add_remote(self, store):
        secret = HOME / "secret"
        secret.write_text(SECRET_KEY)
        keys = f"--access-key={ACCESS_KEY}", f"--secret-key-file={secret}"
        self.cli("remote", "add", store.name, f"--endpoint={store.url}", *keys)


class MinIO(Store):
    def start(self):
        self.serve(
            *("minio", "server", "data", f"--address=127.0.0.1:{self.port}"),
            MINIO_ROOT_USER=ACCESS_KEY,
            MINIO_ROOT_PASSWORD=SECRET_KEY,
            MINIO_KMS_SECRET_KEY=ENCRYPTION_KEY,
            MINIO_BROWSER="off",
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
        run(*garage, "layout", "assign", "-z", "a", "-c", "1G", run(*garage, "node", "id", "-q").stdout.split("@")[0])
        run(*garage, "layout", "apply", "--version", "1")
        run(*garage, "key", "import", "--yes", "-n", "k", ACCESS_KEY, SECRET_KEY)
        run(*garage, "key", "allow", "--create-bucket", "k")


def mc(*arguments, check=True, **stores):
    """Runs `mc` with an alias for each keyword argument."""
    aliases = {f"MC_HOST_{alias}": f"http://{ACCESS_KEY}:{SECRET_KEY}@127.0.0.1:{s.port}" for alias, s in stores.items()}
    return run("mc", *arguments, check=check, **aliases)
