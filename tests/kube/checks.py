"""Steps that inspect a running release without changing it."""

import ssl

import pages
from engine import until
from namespace import TIMEOUT, Skipped, zones

TLS_ALERT = b"\x15"


def helm_test(release, _options):
    release.sh(pages.code("helm test holdfast"))
    assert release.connect().list_objects_v2(Bucket="helm-test")["KeyCount"] > 0, "`helm test` wrote nothing"


def peer_mtls(release, _options):
    """Every peer port refuses plaintext, and TLS without a client certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    for pod in release.pods():
        with release.namespace.forward(pod, 9003) as connection:
            connection.sendall(b"plain")
            response = connection.recv(1)
            assert response == TLS_ALERT, f"{pod} responded to plaintext with {response}"
        with release.namespace.forward(pod, 9003) as connection:
            try:
                with context.wrap_socket(connection) as session:
                    response = session.recv(1)
            except ssl.SSLError as error:
                response = error.reason
            assert response == "TLSV13_ALERT_CERTIFICATE_REQUIRED", f"{pod} responded to TLS without a certificate with {response}"


def env_from(release, _options):
    """A pod with nothing but a user's Secret lists that user's bucket. The S3 client is that of `holdfast backup`."""
    container = {
        "name": "application",
        "image": release.pods()["holdfast-0"]["spec"]["containers"][0]["image"],
        "args": ["backup", "list", "s3://reports/backups"],
        "envFrom": [{"secretRef": {"name": "holdfast-user-app"}}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    security = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    release.namespace.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "application"},
                             "spec": {"restartPolicy": "Never", "enableServiceLinks": False, "securityContext": security, "containers": [container]}})

    def phase():
        return release.namespace.get("pod application")["status"]["phase"]

    until("the application ends", lambda: phase() in ("Succeeded", "Failed"), TIMEOUT)
    assert phase() == "Succeeded", release.sh("kubectl logs application")


def zones_are_distinct(release, _options):
    """Every Raft group has its three copies in three zones, according to the labels of the Kubernetes nodes."""
    of_node = zones()
    of_pod = {name: of_node[pod["spec"]["nodeName"]] for name, pod in release.pods().items()}
    if len(set(of_node.values()) - {None}) < 3:
        raise Skipped("the cluster has fewer than three zones")
    status = release.healthy(5)
    names = {node["id"]: node["name"] for node in status["nodes"]}
    for group in status["groups"]:
        copies = [of_pod[names[voter]] for voter in group["voters"]]
        assert len(set(copies)) >= 3, f"the status is ok, but group {group['id']} has its copies in {copies}"
    return ", ".join(sorted(of_pod.values()))
