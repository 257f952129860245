"""The `-minio` image in place of MinIO's images: in the Compose files of minio/, on the command line and in Testcontainers.

With MINIO=real, the Compose files run unchanged, which checks that they work with the images they were written for.
"""

import contextlib
import datetime
import os
import re
import time
import urllib.error
import urllib.request

from botocore.exceptions import ClientError

from clients import connect
from engine import ROOT, Compose, container, docker, run

IMAGE = "holdfast:dev-minio"
READY_SECONDS = 1
IDLE_MIB = 60


def get(url):
    """Returns the status and body of an anonymous GET."""
    try:
        with urllib.request.urlopen(url, timeout=20) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


def endpoint(name, port=9000):
    return f"http://{docker('port', name, str(port)).strip()}"


def buckets(s3):
    return [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


def read(s3, bucket, key):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def assert_denied(request, **arguments):
    try:
        request(**arguments)
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDenied", error
    else:
        raise AssertionError(f"{request.__name__} was allowed: {arguments}")


def assert_data_outlives_container(compose, keys, bucket):
    """An object written before `down` is there after `up`, and the server stops on SIGTERM."""
    server = compose.container("minio")
    connect(endpoint(server), *keys).put_object(Bucket=bucket, Key="kept", Body=b"kept")
    compose("stop", "minio")
    assert docker("inspect", "--format", "{{.State.ExitCode}}", server).strip() == "0", "the server did not stop cleanly"
    compose("down", "--timeout", "1")
    # Keeps an anonymous volume from hiding that the data is in the wrong directory.
    compose.up("--wait", "--renew-anon-volumes", "minio")
    assert read(connect(endpoint(server), *keys), bucket, "kept") == b"kept"


class DropIn:
    """The steps. Each has its own containers, on ports that Docker chooses."""

    def __init__(self, project, directory):
        self.project, self.directory = project, directory

    @contextlib.contextmanager
    def started(self, name):
        """Starts minio/NAME.yml with only its image names changed, and waits for its health check and init step."""
        text = (ROOT / f"tests/compose/minio/{name}.yml").read_text()
        file = self.directory / name / "compose.yml"
        file.parent.mkdir()
        file.write_text(text if os.environ.get("MINIO") == "real" else re.sub(r"(?m)^( +image:) .*", rf"\1 {IMAGE}", text))
        compose = Compose(f"{self.project}-{name}", files=[file])
        compose.remove()
        try:
            compose.up("--wait", "minio")
            if "init" in compose("config", "--services").split():
                compose.up("init")
                assert docker("wait", compose.container("init")).strip() == "0", "the init step failed"
            yield compose
        except Exception as error:
            raise AssertionError(f"{name}.yml: {error}\n{compose.logs()}") from error
        finally:
            compose.remove()

    def minio_buckets(self):
        """A curl health check passes, mc creates a public and a private bucket, and the console is on its port."""
        with self.started("buckets") as compose:
            server, keys = compose.container("minio"), ("shop", "shop-password")
            url = endpoint(server)
            s3 = connect(url, *keys)
            assert buckets(s3) == ["assets", "invoices"]
            assert get(f"{url}/assets/index.txt") == (200, b"welcome\n")
            s3.put_object(Bucket="invoices", Key="1.pdf", Body=b"private")
            assert get(f"{url}/invoices/1.pdf")[0] == 403
            status, page = get(endpoint(server, 9001))
            assert status == 200 and b"<html" in page, (status, page)
            assert_data_outlives_container(compose, keys, "invoices")

    def minio_users(self):
        """`mc ready local` passes without root, and users from `mc admin` may do only what their policies allow."""
        with self.started("users") as compose:
            url = endpoint(compose.container("minio"))
            app, auditor = connect(url, "app", "app-password"), connect(url, "auditor", "auditor-password")
            app.put_object(Bucket="uploads", Key="photo", Body=b"photo")
            assert_denied(app.put_object, Bucket="backups", Key="photo", Body=b"photo")
            assert read(auditor, "uploads", "photo") == b"photo"
            assert_denied(auditor.delete_object, Bucket="uploads", Key="photo")

    def minio_folders(self):
        """Folders that a shell creates in a bind mount become buckets."""
        try:
            with self.started("folders") as compose:
                keys = ("minio", "minio123")
                assert buckets(connect(endpoint(compose.container("minio")), *keys)) == ["logs-1", "logs-2", "media"]
                assert_data_outlives_container(compose, keys, "media")
        finally:
            # The files belong to root.
            docker("run", "--rm", "--volume", f"{self.directory}/folders:/mnt", "--entrypoint", "rm", IMAGE, "-rf", "/mnt/data")

    def minio_bitnami(self):
        """Without a command, the server uses Bitnami's directory, default buckets and alias `local`; `holdfast` reaches it."""
        with self.started("bitnami") as compose:
            keys = ("builder", "builder p@ss/word")
            assert buckets(connect(endpoint(compose.container("minio")), *keys)) == ["artifacts", "cache"]
            assert "artifacts" in docker("exec", compose.container("minio"), "holdfast", "bucket", "list")
            assert_data_outlives_container(compose, keys, "cache")

    def minio_commands(self):
        """The entry point chooses between the server, mc and other programs, and the image has the licences."""
        script = """
            docker-entrypoint.sh --json ls /licenses | jq -r .key | grep -qx NOTICE
            docker-entrypoint.sh mc config host add old http://localhost:9000 name password --api S3v4
            mc alias list old
            type awk curl find gzip hostname nc ps sed tar wget which xargs
            test -z "$(find -L /opt /usr/bin /licenses -type l)"
            docker-entrypoint.sh --version | grep -i holdfast
            /opt/bin/minio --version | grep -i holdfast
            grep -q 'GNU AFFERO GENERAL PUBLIC LICENSE' /licenses/mc
            grep -q 'Apache License' /licenses/LICENSE
            for package in $(ls /var/lib/dpkg/status.d); do test -s /usr/share/doc/$package/copyright; done
        """
        docker("run", "--rm", "--network", "none", "--user", "4321:4321", IMAGE, "sh", "-exc", script)
        said = docker("run", "--rm", "--network", "none", IMAGE, "--quiet", "server", "--no-such-flag", "ls", fails=True)
        assert "--no-such-flag" in said and "mc:" not in said, said

    def minio_testcontainers(self):
        """The Python Testcontainers module for MinIO starts the image."""
        python = f"{os.environ['TOOLS']}/testcontainers/bin/python"
        run(python, "tests/compose/with_testcontainers.py", IMAGE, env={"TESTCONTAINERS_RYUK_DISABLED": "true"})

    def minio_footprint(self):
        """The server's time to ready on an empty volume, and its idle memory."""
        with container(f"{self.project}-footprint", "--publish", "127.0.0.1::9000", IMAGE, "server", "/data") as name:
            url, deadline = f"{endpoint(name)}/minio/health/ready", time.monotonic() + 60
            # `until` polls too rarely to measure this.
            while True:
                with contextlib.suppress(OSError):
                    if get(url)[0] == 200:
                        break
                assert time.monotonic() < deadline, "the server was not ready within a minute"
                time.sleep(0.01)
            ready_at = time.time()
            # "Ready" must mean that the first request succeeds.
            connect(endpoint(name), "minioadmin", "minioadmin").create_bucket(Bucket="first")
            started = docker("inspect", "--format", "{{.State.StartedAt}}", name)
            started_at = datetime.datetime.strptime(re.sub(r"(\.\d{1,6})\d*", r"\1", started.strip()), "%Y-%m-%dT%H:%M:%S.%f%z")
            seconds = ready_at - started_at.timestamp()
            # This is the idle period to measure, not a wait for a condition.
            time.sleep(3)
            mib = int(re.search(r"VmRSS:\s+(\d+) kB", docker("exec", name, "cat", "/proc/1/status"))[1]) / 1024
        figures = f"ready {seconds:.2f} s after the container started; {mib:.0f} MiB resident when idle"
        if os.environ.get("PROFILE", "dev") == "dev":
            return f"{figures} (the limits apply only to optimized builds: set PROFILE=dist)"
        assert seconds < READY_SECONDS and mib < IDLE_MIB, f"{figures}; the limits are {READY_SECONDS} s and {IDLE_MIB} MiB"
        return figures
