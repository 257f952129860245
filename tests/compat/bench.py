"""The cluster that tools meet, and what every round trip gets."""

import filecmp
import hashlib
import importlib.metadata
import os
import shutil
import subprocess

from harness.clients import REGION, client

ACCESS = os.environ.get("COMPAT_ACCESS_KEY", "HFCOMPATTESTKEY")
SECRET = os.environ.get("COMPAT_SECRET_KEY", "compat-secret-of-a-test-cluster")
MIB = 1 << 20
LIMIT = 240


class Absent(Exception):
    """The tool is not installed."""


class Bench:
    """What every round trip gets: a fresh bucket, a scratch directory, and the environment that tools read."""

    def __init__(self, url, name, directory):
        self.url, self.port, self.dir = url, int(url.rpartition(":")[2]), directory
        self.bucket = f"compat-{name}"
        self.env = dict(
            os.environ,
            AWS_ACCESS_KEY_ID=ACCESS,
            AWS_SECRET_ACCESS_KEY=SECRET,
            AWS_REGION=REGION,
            AWS_DEFAULT_REGION=REGION,
            AWS_ENDPOINT_URL=self.url,
            HOME=directory,
        )
        # rclone and the AWS CLI take a configured bundle for a wish to replace what they have, even over plain HTTP.
        self.env.pop("AWS_CA_BUNDLE", None)

    def path(self, *parts):
        return os.path.join(self.dir, *parts)

    def file(self, name, size):
        """A file whose bytes do not repeat."""
        os.makedirs(os.path.dirname(self.path(name)), exist_ok=True)
        seed, left = hashlib.sha256(name.encode()).digest(), size
        with open(self.path(name), "wb") as out:
            while left > 0:
                seed = hashlib.sha256(seed).digest()
                block = (seed * 2048)[: min(left, 65536)]
                out.write(block)
                left -= len(block)
        return self.path(name)

    def run(self, *command, **environment):
        if shutil.which(command[0]) is None:
            raise Absent
        done = subprocess.run(
            command, env=dict(self.env, **environment), cwd=self.dir, capture_output=True, text=True, timeout=LIMIT
        )
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {(done.stderr or done.stdout).strip()[-600:]}")
        return done.stdout

    def tree(self, name):
        self.file(f"{name}/small.txt", 11)
        self.file(f"{name}/empty", 0)
        self.file(f"{name}/a dir/with ünïcode+&.bin", 70_000)
        self.file(f"{name}/deep/er/large.bin", 20 * MIB + 3)
        return self.path(name)

    def same(self, one, other):
        def files(root):
            return sorted(
                os.path.relpath(os.path.join(at, name), root) for at, _, names in os.walk(root) for name in names
            )

        assert files(one) == files(other), (files(one), files(other))
        for name in files(one):
            assert filecmp.cmp(os.path.join(one, name), os.path.join(other, name), shallow=False), name

    def s3(self, **config):
        return client(self.url, (ACCESS, SECRET), **config)


def first_line(*command):
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    except OSError:
        return ""
    return (done.stdout or done.stderr).strip().splitlines()[0]


def package(name):
    try:
        return importlib.metadata.version(name)
    except importlib.metadata.PackageNotFoundError:
        return ""
