"""Single containers, and what people meet who start one."""

import os
import re

from botocore.exceptions import BotoCoreError, ClientError

from clients import BUCKET, connect
from engine import Compose, container, docker, run, until

IMAGE = "holdfast:dev"


class Single:
    """The steps. Each has containers of its own, so that they may run side by side."""

    def __init__(self, project, variables, keys, directory):
        self.project, self.variables, self.keys, self.directory = project, variables, keys, directory

    def buckets(self, endpoint):
        """The names; none while nobody answers."""
        try:
            return [bucket["Name"] for bucket in connect(endpoint, *self.keys).list_buckets()["Buckets"]]
        except (BotoCoreError, ClientError):
            return []

    def laptop(self):
        """`docker run … dev` is reached from outside, with the keys and the commands that it prints."""
        with container(f"{self.project}-dev", "--publish", "127.0.0.1:19010:9000", IMAGE, "dev") as name:
            until("dev is ready", lambda: "Copy and paste" in docker("logs", name))
            said = docker("logs", name)
            assert len(re.findall("data is deleted with the container", said)) == 1, said
            pasted = said.split("Copy and paste:\n\n")[1].split("\n\n")[0].replace(":9000", ":19010")
            # One of the commands is kept where AWS's tools look for their settings.
            answered = run("bash", "-euc", pasted, env={"AWS_CONFIG_FILE": str(self.directory / "aws.config")})
            assert answered.endswith("hello\n"), answered
            until("dev is well", lambda: docker("exec", name, "/usr/bin/holdfast", "health") == "")

    def folders(self):
        """A folder that cannot be used is refused with the command that mends it; no volume, with how to get one."""
        data = self.directory / "data"
        data.mkdir(mode=0o755)
        hardened = ["--read-only", "--cap-drop", "ALL", "--user", "123456:0"]
        mounted = [*hardened, "--volume", f"{data}:/data", IMAGE, "dev"]
        said = docker("run", "--rm", *mounted, fails=True)
        assert f"user {os.getuid()} and group {os.getgid()} (mode 755)" in said, said
        mend = re.search("`sudo (chown -R 123456:0) FOLDER`", said)
        assert mend, said
        as_root = [] if os.getuid() == 0 else ["sudo"]
        run(*as_root, *mend[1].split(), str(data))
        try:
            with container(f"{self.project}-folder", *mounted) as name:
                until("dev is ready", lambda: "Copy and paste" in docker("logs", name))
        finally:
            run(*as_root, "rm", "-r", str(data))
        said = docker("run", "--rm", *hardened, IMAGE, "dev", fails=True)
        assert "no volume is mounted" in said and "-v holdfast:/data" in said, said

    def full(self):
        """A container with a full volume refuses writes, and says why."""
        volume, endpoint = f"{self.project}-full", "http://127.0.0.1:19011"
        docker("volume", "create", "--opt", "type=tmpfs", "--opt", "device=tmpfs", "--opt", "o=size=160m,mode=0770,uid=1001", volume)
        access, secret = self.keys
        env = [f"--env=HOLDFAST_ROOT_ACCESS_KEY={access}", f"--env=HOLDFAST_ROOT_SECRET_KEY={secret}", f"--env=HOLDFAST_DEFAULT_BUCKETS={BUCKET}"]
        with container(volume, *env, "--volume", f"{volume}:/data", "--publish", "127.0.0.1:19011:9000", IMAGE) as name:
            until("the bucket is there", lambda: BUCKET in self.buckets(endpoint))
            s3, piece, refused = connect(endpoint, *self.keys), os.urandom(25_000_000), None
            for number in range(20):
                try:
                    s3.put_object(Bucket=BUCKET, Key=str(number), Body=piece)
                except ClientError as error:
                    refused = error.response["Error"]
                    break
            assert refused and refused["Code"] == "SlowDown", refused or "the volume never was full"
            told = docker("exec", name, "/usr/bin/holdfast", "cluster", "status", fails=None)
            assert re.search("nearly full|full: no writes|MiB of disk left", told), told
        docker("volume", "rm", volume)

    def server(self):
        """The one container of the profile `single`; and the program takes the variables of `.env`."""
        compose = Compose(f"{self.project}-single", self.variables)
        try:
            compose("--profile", "single", "up", "--detach", "--no-build", "single", env={"HOLDFAST_SINGLE_PORT": "19012", "HOLDFAST_SINGLE_CONSOLE_PORT": "19024"})
            until("the single server answers", lambda: BUCKET in self.buckets("http://127.0.0.1:19012"))
        finally:
            compose.remove()
        docker("run", "--rm", "--env-file", str(self.variables), IMAGE, "config", "check", "--role", "dev")
