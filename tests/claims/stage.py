"""One node, a Kubernetes API in memory, and a provisioner between them, all on loopback."""

import json
import urllib.error
import urllib.request

from api import CLAIMS, CLASSES, RECORDS, Api
from harness.clients import client
from harness.ports import free_port
from harness.processes import Process
from harness.waiting import until
from server import BEARER, ROOT, Server

PROVISIONER = "objects.holdfast.io/holdfast"


class Stage:
    def __init__(self, binary):
        self.binary, self.process, self.api = binary, None, Api()
        # ACLs give the writer of an object more rights than the default does.
        self.server = Server(binary, "--default-object-ownership=ObjectWriter")
        self.log = self.server.path / "claims.log"
        self.root = self.client(ROOT)
        self.rotate_token("first-token")

    def close(self):
        self.kill()
        self.server.stop()

    def rotate_token(self, token):
        (self.server.path / "token.new").write_text(token + "\n")
        (self.server.path / "token.new").replace(self.server.path / "token")
        self.api.token = token

    def start(self):
        self.ops = f"127.0.0.1:{free_port()}"
        command = [self.binary, "claims", "--provisioner", PROVISIONER, "--bucket-host=holdfast.objects.svc", "--bucket-port=80",
                   f"--peers=n1={self.server.address('peer')}", "--admin-listen=127.0.0.1:0", "--ops-listen", self.ops,
                   f"--kubernetes-url=http://127.0.0.1:{self.api.server_port}", "--service-account", self.server.path,
                   "--audit-log", self.server.path / "claims.audit", "--default-object-ownership=ObjectWriter"]
        env = {name: value for name, value in self.server.env.items() if "_ROOT_" not in name}
        self.process = Process(command, env, self.log)

    def kill(self):
        if self.process:
            self.process.stop()

    def page(self, path):
        """A page of the provisioner's ops listener, whatever its status."""
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.ops}{path}", timeout=20).read().decode()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except urllib.error.URLError:
            return ""

    def client(self, key, service="s3"):
        return client(f"http://{self.server.address('s3')}", key, service)

    def admin(self, method, path, body=None):
        with self.server.request("admin", method, f"/v1/{path}", BEARER, body and json.dumps(body)) as response:
            reply = json.load(response)
            assert response.status == 200, reply
            return reply

    def census(self):
        """The names of all users, policies, keys, buckets and ObjectBuckets."""
        names = {kind: {one.get("name") or one["access_key"] for one in self.admin("GET", kind)} for kind in ("users", "policies", "keys", "buckets")}
        return names | {RECORDS: {record["metadata"]["name"] for record in self.api.all(RECORDS)}}

    def audit(self, claim):
        records = map(json.loads, (self.server.path / "claims.audit").read_text().splitlines())
        return [record["what"] for record in records if record["who"] == f"claim {claim[1]}/{claim[2]}" and record["result"] == "done"]

    def storage_class(self, name, reclaim, provisioner=PROVISIONER, **parameters):
        self.api.create((CLASSES, None, name), {"provisioner": provisioner, "reclaimPolicy": reclaim, "parameters": parameters})

    def claim(self, path, storage_class, **spec):
        """Creates the claim NAMESPACE/NAME, and returns its key."""
        claim = (CLAIMS, *path.split("/"))
        self.api.create(claim, {"spec": {"storageClassName": storage_class, **spec}})
        return claim

    def phase(self, claim):
        return self.api.get(claim).get("status", {}).get("phase")

    def bound(self, claim):
        """Waits until the claim is bound, and returns its bucket and its access key."""
        until(f"{claim} is bound", lambda: self.phase(claim) == "Bound")
        return self.api.get(("configmaps", *claim[1:]))["data"]["BUCKET_NAME"], self.key(claim)

    def key(self, claim):
        data = until(f"{claim} has a Secret", lambda: self.api.get(("secrets", *claim[1:])))["stringData"]
        return data["AWS_ACCESS_KEY_ID"], data["AWS_SECRET_ACCESS_KEY"]

    def event(self, claim, reason):
        """Waits for an Event, and returns its message."""
        def messages():
            about = lambda event: (event["involvedObject"]["namespace"], event["involvedObject"]["name"], event["reason"])
            return [event["message"] for event in self.api.all("events") if about(event) == (*claim[1:], reason)]

        return until(f"{claim} has the Event {reason}", messages)[0]

    def gone(self, claim):
        until(f"{claim} is gone", lambda: not self.api.get(claim))
