"""Steps that inspect a running release without changing it."""

import ssl

import pages
from clients import BUCKET
from engine import until
from namespace import TIMEOUT, Skipped, zones

TLS_ALERT = b"\x15"


def helm_test(release, _options):
    """The second run replaces the pod of the first, and must not collide with its objects."""
    command, count = pages.adapt(pages.code("helm test holdfast --logs"), {"holdfast": release.name}), 0
    for _ in range(2):
        output = release.sh(command)
        assert output.partition(f"POD LOGS: {release.name}-test")[2].strip(), f"`{command}` printed no log:\n{output}"
        before, count = count, release.connect().list_objects_v2(Bucket="helm-test")["KeyCount"]
        assert count > before, "`helm test` wrote nothing"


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
    """A pod with only a user's Secret can list that user's bucket and no other. The image's only S3 client is `backup`."""
    containers = [{
        "name": bucket,
        "image": release.pods()["holdfast-0"]["spec"]["containers"][0]["image"],
        "args": ["backup", "list", f"s3://{bucket}/backups"],
        "envFrom": [{"secretRef": {"name": "holdfast-user-app"}}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    } for bucket in ("reports", BUCKET)]
    security = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    spec = {"restartPolicy": "Never", "enableServiceLinks": False, "securityContext": security, "containers": containers}
    release.namespace.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": spec})
    until("the pod ends", lambda: release.namespace.get("pod app")["status"]["phase"] in ("Succeeded", "Failed"), TIMEOUT)
    for bucket, expected in [("reports", "there is no backup in"), (BUCKET, "AccessDenied")]:
        log = release.sh(f"kubectl logs app -c {bucket}")
        assert expected in log, log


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
