"""Runs OpenTofu with the AWS provider from a filesystem mirror. `make suite NAME=terraform` installs both."""

import json
import shutil
import subprocess
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from stores import ENVIRONMENT, HOME

# The limit for one command, in seconds. The provider polls new lifecycle rules for a minute.
TIMEOUT = 400


class Refusal(BaseHTTPRequestHandler):
    def refuse(self):
        self.server.refused.append(self.requestline)
        self.send_error(400)

    do_CONNECT = do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = refuse

    def log_message(self, *arguments):
        pass


class Tofu:
    """A working directory. Go programs use a proxy for every host except loopback, and this one refuses them all."""

    def __init__(self, name, endpoint, key):
        self.directory = HOME / name
        self.directory.mkdir()
        self.proxy = ThreadingHTTPServer(("127.0.0.1", 0), Refusal)
        self.proxy.refused = self.refused = []
        Thread(target=self.proxy.serve_forever, daemon=True).start()
        proxy = f"http://127.0.0.1:{self.proxy.server_port}"
        self.environment = ENVIRONMENT | {"AWS_ENDPOINT_URL": endpoint, "AWS_REGION": "us-east-1"}
        self.environment |= {"AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1]}
        self.environment |= {"HTTP_PROXY": proxy, "HTTPS_PROXY": proxy, "TF_INPUT": "0"}

    def run(self, command, *arguments):
        """Returns the output of a command, which must succeed without contacting another host."""
        done = subprocess.run(
            ["tofu", command, "-no-color", *arguments],
            cwd=self.directory,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        assert not self.refused, f"tofu {command} tried to reach another host: {self.refused}"
        assert done.returncode == 0, f"tofu {command} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def init(self):
        self.run("init", f"-plugin-dir={Path(shutil.which('tofu')).parents[1] / 'plugins'}")

    def resources(self):
        """The attributes of each managed resource in the state, by its address."""
        state = json.loads((self.directory / "terraform.tfstate").read_text())
        managed = [it for it in state["resources"] if it["mode"] == "managed"]
        return {f"{it['type']}.{it['name']}": it["instances"][0]["attributes"] for it in managed}
