"""One server with every HTTP listener on loopback, and raw clients for them."""

import hashlib
import http.client
import json
import re
import socket
import subprocess
import tempfile
from pathlib import Path

from harness.ports import free_ports
from harness.processes import Process, environment
from harness.raw import sign

REPOSITORY = Path(__file__).resolve().parents[2]
ROOT = ("front-root", "front-root-secret-key")
TOKEN = "front-admin-token-0123456789"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
# The settings `NAME-listen`. The peer listener speaks the internal protocol, and has its own limits.
LISTENERS = sorted(set(re.findall(r'"([\w-]+)-listen"', (REPOSITORY / "src/config/table.rs").read_text())) - {"peer"})
MIB = 1 << 20


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class Server:
    """A node with a memory budget, by default of 256 MiB, and the public website bucket `site` with the object `page`."""

    def __init__(self, binary, *flags, wrap=(), memory="256MiB"):
        self.binary, self.folder = binary, tempfile.TemporaryDirectory(prefix="holdfast-front-")
        self.path = Path(self.folder.name)
        self.ports = dict(zip([*LISTENERS, "peer"], free_ports(len(LISTENERS) + 1)))
        self.env = environment(
            HOLDFAST_ROOT_ACCESS_KEY=ROOT[0],
            HOLDFAST_ROOT_SECRET_KEY=ROOT[1],
            HOLDFAST_CLUSTER_SECRET="front-cluster-secret-0123456789abcdef",
            HOLDFAST_ADMIN_TOKEN=TOKEN,
        )
        peer = self.address("peer")
        command = [*wrap, binary, "server", "--name", "n1", "--data", self.path / "data", "--shards", "1"]
        command += ["--peers", f"n1={peer}", "--peer-address", peer, "--memory", memory, *flags]
        command += ["--audit-log", self.path / "audit", *(f"--{name}-listen={self.address(name)}" for name in self.ports)]
        self.process = Process(command, self.env, self.path / "log")
        self.process.until_ready(lambda: self.status("ops", "GET", "/health/ready") == 200)
        self.prepare()

    def prepare(self):
        assert self.s3("PUT", "/site") == 200, self.process.output()[-3000:]
        public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"}
        denied = {**public, "Effect": "Deny", "Condition": {"IpAddress": {"aws:SourceIp": "203.0.113.0/24"}}}
        website = "<WebsiteConfiguration><IndexDocument><Suffix>page</Suffix></IndexDocument></WebsiteConfiguration>"
        self.s3("DELETE", "/site?publicAccessBlock=")
        for target, body in (("?policy=", policy(public, denied)), ("?website=", website), ("/page", "x" * 4096)):
            assert self.s3("PUT", "/site" + target, body.encode()) in (200, 204), target

    def stop(self):
        self.process.stop()
        self.folder.cleanup()

    def address(self, listener):
        return f"127.0.0.1:{self.ports[listener]}"

    def peak_mib(self):
        return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[1]) >> 10

    def run(self, *arguments, check=True):
        env = {**self.env, "HOLDFAST_ADMIN": f"http://{self.address('admin')}"}
        return subprocess.run([self.binary, *arguments], env=env, check=check, stdout=subprocess.PIPE).stdout

    def allow(self, user, action):
        (self.path / "policy").write_text(policy({"Effect": "Allow", "Action": action, "Resource": "*"}))
        self.run("policy", "set", user, self.path / "policy")

    def user(self, name, action):
        """Creates a user who may perform `action`, and returns the user's key."""
        self.allow(name, action)
        self.run("user", "set", name, "--policies", name)
        key = json.loads(self.run("key", "create", name, "-o", "json"))
        return key["access_key"], key["secret_key"]

    def signed(self, method, target, body=b"", region="us-east-1", key=ROOT, service="s3", more={}):
        """The headers of a SigV4 signature, which also covers `more`. `target` must be in canonical form."""
        headers = {"host": self.address("s3"), "x-amz-content-sha256": hashlib.sha256(body).hexdigest(), **more}
        return sign(key, method, target, headers, region, service)

    def headers(self, listener, more):
        """`more`, with the headers without which the listener refuses every request."""
        host = "site" if listener == "website" else self.address(listener)
        return {"host": host, **({"Origin": f"http://{host}"} if listener == "console" else {}), **more}

    def connect(self, listener):
        return http.client.HTTPConnection(self.address(listener), timeout=20)

    def request(self, listener, method, target, headers={}, body=None):
        """Returns the response, which closes its connection when it is closed."""
        connection = self.connect(listener)
        connection.request(method, target, body, self.headers(listener, {"Connection": "close", **headers}))
        return connection.getresponse()

    def status(self, *request):
        with self.request(*request) as response:
            response.read()
            return response.status

    def s3(self, method, target, body=b""):
        return self.status("s3", method, target, self.signed(method, target, body), body)

    def head(self, listener, method, target, headers):
        lines = "".join(f"{name}: {value}\r\n" for name, value in self.headers(listener, headers).items())
        return f"{method} {target} HTTP/1.1\r\n{lines}\r\n".encode()

    def send(self, listener, data):
        link = socket.create_connection(("127.0.0.1", self.ports[listener]), timeout=20)
        link.sendall(data)
        return link

    def sign_in(self, key=ROOT):
        """The headers of a console session."""
        body = json.dumps({"access_key": key[0], "secret_key": key[1]})
        with self.request("console", "POST", "/session", {}, body) as response:
            assert response.status == 200, response.read()
            return {"Cookie": response.getheader("set-cookie").split(";")[0], "x-holdfast-console": json.load(response)["header"]}

    def unfinished(self, listener, length):
        """The head of the request without credentials that the listener is most willing to wait for."""
        method, target = {
            "s3": ("POST", "/site?delete"),
            "console": ("POST", "/session"),
            "website": ("GET", "/page"),
            "admin": ("POST", "/v1/cluster/remove-node"),
            "ops": ("GET", "/health/live"),
            "mc": ("PUT", "/minio/admin/v3/add-user"),
            "iam": ("POST", "/?Action=ListUsers"),
        }[listener]
        headers = {"Content-Length": length, "Content-MD5": "1B2M2Y8AsgTpgAmY7PhCfg=="}
        if listener == "iam":
            # The body is read before the signature can be checked.
            headers["Authorization"] = self.signed(method, target, service="iam")["Authorization"]
        return self.head(listener if listener in LISTENERS else "s3", method, target, headers)
