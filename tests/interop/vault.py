"""A real Vault or OpenBao on loopback with TLS, and a mock of the Kubernetes API that reviews service account tokens."""

import base64
import http.client
import json
import re
import ssl
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.ports import free_ports
from harness.waiting import TIMEOUT
from stores import HOME, Store, file_with, run

ROOT_TOKEN = "interop-root-token"
# What Holdfast's documentation asks for.
POLICY = """
path "transit/datakey/plaintext/*" { capabilities = ["update"] }
path "transit/decrypt/*" { capabilities = ["update"] }
"""


class Vault:
    """It has the transit engine, an audit log and the policy `holdfast`."""

    serve = Store.serve

    def __init__(self, name, program):
        self.name, self.program, self.directory = name, program, HOME / name
        self.directory.mkdir()
        self.ca, self.audit = self.directory / "vault-ca.pem", self.directory / "audit.json"
        # Vault also listens on the next port.
        while (ports := free_ports(2))[1] != ports[0] + 1:
            pass
        self.port = ports[0]
        self.url = f"https://127.0.0.1:{self.port}"

    def start(self):
        # OpenBao enables audit devices only in its configuration, and Vault only through its API.
        config = f'audit "file" "log" {{ options {{ file_path = "{self.audit}" }} }}' if self.program == "bao" else ""
        (self.directory / "config.hcl").write_text(config)
        self.serve(
            *(self.program, "server", "-config=config.hcl", "-dev-tls", f"-dev-tls-cert-dir={self.directory}", "-dev-no-store-token"),
            *(f"-dev-listen-address=127.0.0.1:{self.port}", f"-dev-root-token-id={ROOT_TOKEN}"),
            HOME=str(self.directory),
        )
        self.process.until_ready(lambda: "Root Token:" in self.process.output())
        self.unseal_key = re.search(r"Unseal Key: ([A-Za-z0-9+/=]+)", self.process.output())[1]
        self.post("sys/mounts/transit", type="transit")
        if not config:
            self.post("sys/audit/file", type="file", options={"file_path": str(self.audit)})
        self.post("sys/policies/acl/holdfast", policy=POLICY)

    def post(self, path, **body):
        context = ssl.create_default_context(cafile=self.ca)
        with closing(http.client.HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT, context=context)) as connection:
            connection.request("POST", f"/v1/{path}", json.dumps(body), {"X-Vault-Token": ROOT_TOKEN})
            response = connection.getresponse()
            text = response.read()
        assert response.status < 300, f"{path}: {response.status} {text}"
        return json.loads(text or "{}")

    def cli(self, *arguments):
        return run(self.program, *arguments, VAULT_ADDR=self.url, VAULT_CACERT=str(self.ca), VAULT_TOKEN=ROOT_TOKEN, CHECKPOINT_DISABLE="1")

    def create_keys(self, *names):
        for name in names:
            self.post(f"transit/keys/{name}")

    def token_file(self, *policies):
        return file_with(self.post("auth/token/create", policies=["holdfast", *policies])["auth"]["client_token"] + "\n")

    def responses(self, path):
        """The audit records of the successful requests whose path matches a pattern."""
        return [record for record in self.records("response", path) if not record.get("error")]

    def records(self, kind, path):
        # The last line may be incomplete.
        records = map(json.loads, self.audit.read_text().split("\n")[:-1])
        return [record for record in records if record["type"] == kind and re.fullmatch(path, record["request"].get("path", ""))]


class TokenReview(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["content-length"])))
        user = {"username": self.server.subject, "uid": self.server.UID}
        valid = review["spec"]["token"] == self.server.token
        status = {"authenticated": True, "user": user, "audiences": ["vault"]} if valid else {"authenticated": False}
        body = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "status": status}).encode()
        self.send_response(201)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)


class Kubernetes(ThreadingHTTPServer):
    """Accepts only `token`, which looks like the one that the chart projects. Vault leaves the signature to the API."""

    UID = "00000000-0000-4000-8000-000000000001"

    def __init__(self, namespace, account):
        super().__init__(("127.0.0.1", 0), TokenReview)
        self.url, self.subject = f"http://127.0.0.1:{self.server_port}", f"system:serviceaccount:{namespace}:{account}"
        now = int(time.time())
        claims = {"iss": "interop", "sub": self.subject, "aud": ["vault"], "iat": now, "nbf": now, "exp": now + 3600}
        claims["kubernetes.io"] = {"namespace": namespace, "serviceaccount": {"name": account, "uid": self.UID}}
        parts = json.dumps({"alg": "RS256", "typ": "JWT"}).encode(), json.dumps(claims).encode(), bytes(256)
        self.token = ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)
        threading.Thread(target=self.serve_forever, daemon=True).start()
