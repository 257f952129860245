"""Debian's container registry, with skopeo as its client."""

import hashlib
import json
import os
from pathlib import Path

from application import DEBIAN, Application
from harness.clients import send
from harness.ports import free_port
from harness.processes import Process

MIB = 1 << 20
# The registry moves a layer above 32 MiB by ranged copies.
LAYER_BYTES = [40 * MIB, 3 * MIB, 1000]
OCI = "application/vnd.oci.image"


def make_image(folder: Path) -> None:
    """Writes an image with random layers, in the format of skopeo's transport `dir`."""
    folder.mkdir()

    def blob(kind: str, content: bytes) -> dict:
        digest = hashlib.sha256(content).hexdigest()
        (folder / digest).write_bytes(content)
        return {"mediaType": f"{OCI}.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    layers = [blob("layer.v1.tar", os.urandom(size)) for size in LAYER_BYTES]
    contents = {"type": "layers", "diff_ids": [layer["digest"] for layer in layers]}
    config = blob("config.v1+json", json.dumps({"architecture": "amd64", "os": "linux", "rootfs": contents}).encode())
    manifest = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": config, "layers": layers}
    (folder / "manifest.json").write_text(json.dumps(manifest))
    (folder / "version").write_text("Directory Transport Version: 1.1\n")


def contents(folder: Path) -> dict[str, str]:
    return {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.iterdir()}


def exercise(app: Application) -> None:
    port = free_port()
    config = app.folder / "config.yml"
    config.write_text(f"version: 0.1\nhttp: {{addr: '127.0.0.1:{port}'}}\n{app.settings('yaml')}")
    program = DEBIAN / "bin/docker-registry"
    skopeo = [DEBIAN / "bin/skopeo", "--insecure-policy"]
    copy = [*skopeo, "copy", "--preserve-digests", "--src-tls-verify=false", "--dest-tls-verify=false"]

    def push(name: str) -> None:
        app.run([*copy, f"dir:{name}", f"docker://127.0.0.1:{port}/{name}"])

    def verify(name: str) -> None:
        app.run([*copy, f"docker://127.0.0.1:{port}/{name}", "dir:pulled"])
        assert contents(app.folder / "pulled") == contents(app.folder / name), f"the image {name} has changed"

    for name in "first", "second":
        make_image(app.folder / name)
    registry = Process([program, "serve", config], app.environment, app.folder / "registry.log")
    try:
        registry.until_ready(lambda: send(port, "GET", "/v2/").status == 200)
        push("first")
        app.cluster.until_whole()
        with app.cluster.losing_a_node():
            push("second")
        verify("first")
        verify("second")

        app.run([*skopeo, "delete", "--tls-verify=false", f"docker://127.0.0.1:{port}/first"])
        app.run([program, "garbage-collect", config])
        layers = [size for key, size in app.stored().items() if "/blobs/" in key and size in LAYER_BYTES]
        assert sorted(layers) == sorted(LAYER_BYTES), f"garbage collection has left the layers {layers}"
        verify("second")
    finally:
        registry.stop()
