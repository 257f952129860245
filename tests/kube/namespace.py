"""A temporary namespace that enforces `restricted`, and a shell with the rights of its administrator."""

import base64
import contextlib
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import socket
import subprocess
import tempfile

from engine import ROOT, run, until

# Seconds after which a command or a wait has failed. It is generous, because nodes share this machine's processors.
TIMEOUT = 600


class Skipped(Exception):
    """The cluster or the clone lacks a prerequisite of a step."""


def as_owner(*arguments):
    """Runs kubectl with the rights of the given kubeconfig."""
    return run("kubectl", *arguments, within=TIMEOUT)


def nodes():
    """The ready nodes that accept pods."""
    found = json.loads(as_owner("get", "nodes", "-o", "json"))["items"]
    return [node for node in found if not any(taint["effect"] != "PreferNoSchedule" for taint in node["spec"].get("taints", []))]


def zones():
    """The zone of each node, or `None`."""
    return {node["metadata"]["name"]: node["metadata"]["labels"].get("topology.kubernetes.io/zone") for node in nodes()}


class Namespace:
    """Commands run in a directory with a copy of `openshift`, as they would in a clone."""

    def __init__(self):
        self.name = f"holdfast-test-{secrets.token_hex(3)}"
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix=self.name))
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "HOLDFAST_", "HELM_"))} | {
            "KUBECONFIG": str(self.directory / "kubeconfig"),
            "KUBECACHEDIR": str(self.directory / "cache"),
            "IMAGE": os.environ["KUBE_IMAGE"],
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        # The environment for the few commands that need the rights of the given kubeconfig.
        self.owner = {"KUBECONFIG": str(self.directory / "owner")}

    def __enter__(self):
        shutil.copytree(ROOT / "openshift", self.directory / "openshift")
        as_owner("create", "namespace", self.name)
        try:
            as_owner("label", "namespace", self.name, "pod-security.kubernetes.io/enforce=restricted")
            self.log_in()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.directory)
        # The namespace controller would wait for half of the pods' grace period, which is an hour, before it checks again.
        as_owner("-n", self.name, "delete", "statefulsets,deployments,cronjobs,jobs", "--all")
        as_owner("-n", self.name, "delete", "pods", "--all", "--now")
        as_owner("delete", "namespace", self.name)

    def log_in(self):
        as_owner("-n", self.name, "create", "serviceaccount", "installer")
        as_owner("-n", self.name, "create", "rolebinding", "installer", "--clusterrole=admin", f"--serviceaccount={self.name}:installer")
        token = as_owner("-n", self.name, "create", "token", "installer", "--duration=2h").strip()
        config = json.loads(as_owner("config", "view", "--minify", "--flatten", "-o", "json"))
        config["contexts"][0]["context"]["namespace"] = self.name
        # Only this user can read the directory.
        pathlib.Path(self.owner["KUBECONFIG"]).write_text(json.dumps(config))
        config["users"][0]["user"] = {"token": token}
        pathlib.Path(self.env["KUBECONFIG"]).write_text(json.dumps(config))
        until("the role binding takes effect", lambda: self.sh("kubectl auth can-i create statefulsets"), TIMEOUT)
        self.sh("! kubectl auth can-i list nodes")

    def sh(self, script, stdin="", env=None):
        """Runs a script and returns its standard output. Ends the processes that it leaves in the background."""
        functions = 'oc() { kubectl "$@"; }; holdfast() { "$PROGRAM" "$@"; }\n'
        # Background processes would keep pipes open.
        with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as errors:
            shell = subprocess.Popen(["bash", "-euo", "pipefail", "-c", functions + script], cwd=self.directory, env=self.env | (env or {}),
                                     stdin=subprocess.PIPE, stdout=out, stderr=errors, text=True, start_new_session=True)
            try:
                shell.communicate(stdin, TIMEOUT)
                outcome = f"exited with {shell.returncode}"
            except subprocess.TimeoutExpired:
                outcome = f"did not finish in {TIMEOUT} s"
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(shell.pid, signal.SIGKILL)
                shell.wait()
            out.seek(0)
            errors.seek(0)
            assert shell.returncode == 0, f"{script}\n{outcome}:\n{out.read()[-2000:]}{errors.read()[-3000:]}"
            return out.read()

    @contextlib.contextmanager
    def forward(self, pod, port):
        """A connection to a port of a pod."""
        command = ["kubectl", "port-forward", "--address", "127.0.0.1", pod, f":{port}"]
        with subprocess.Popen(command, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            try:
                line = process.stdout.readline()
                local = re.match(r"Forwarding from 127.0.0.1:(\d+)", line)
                assert local, line
                with socket.create_connection(("127.0.0.1", int(local[1])), timeout=60) as connection:
                    yield connection
            finally:
                process.kill()

    def get(self, arguments):
        return json.loads(self.sh(f"kubectl get {arguments} -o json"))

    def apply(self, resource):
        self.sh("kubectl apply -f -", json.dumps(resource))

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get(f"secret {name}")["data"].items()}

    def diagnosis(self):
        return self.sh("""set +e
            kubectl get pods,pvc,jobs -o wide
            kubectl get events --field-selector type=Warning --sort-by lastTimestamp | tail -n 15
            for pod in $(kubectl get pods -o name); do kubectl logs "$pod" --all-containers --prefix --tail 25 2>&1; done | cut -c -400
            true""")
