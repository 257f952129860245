"""What people read names what is there: the pages of docs/, and the notes that the chart prints at the end."""

import pathlib
import re
import shutil
import subprocess
import tempfile

import yaml
from problems import complain

ROOT = pathlib.Path(__file__).resolve().parents[2]


def made(documents):
    """Names of objects and of pods, and of the Secrets and ConfigMaps that pods ask for."""
    names = {document["metadata"]["name"] for document in documents}
    for document in documents:
        if document["kind"] == "StatefulSet":
            names |= {f"{document['metadata']['name']}-{at}" for at in range(document["spec"]["replicas"])}
    asked = re.findall(r"(?:secretName|(?:secretKeyRef|configMapRef|secret)': {'name)': '([^']+)'", str(documents))
    return names | set(asked)


def unknown(text, documents, release="holdfast"):
    """Names in `text` that begin as the release does, and that nothing has."""
    text = text.replace("ghcr.io/holdfast-s3/", "")
    return sorted(set(re.findall(rf"(?<![\w-]){release}(?:-[a-z0-9]+)*", text)) - made(documents))


def page(documents):
    """The page for Kubernetes, and the reference."""
    for name in ("docs/install-kubernetes.md", "openshift/README.md"):
        for missing in unknown((ROOT / name).read_text(), documents):
            complain(name, f"nothing is called {missing}")


def reference(forms):
    """The reference lists every overlay and values file."""
    text = (ROOT / "openshift" / "README.md").read_text()
    for form in forms:
        if f"`{form}`" not in text:
            complain("openshift/README.md", f"does not list {form}")


def notes(chart, form, documents):
    """What `helm install shop` prints at the end, where it makes these documents."""
    where = f"notes of {form.stem}"
    text = printed(chart, "shop", "--namespace", "objects", "-f", str(form))
    if text is None:
        complain(where, "cannot be rendered")
        return
    for missing in unknown(text, documents, "shop"):
        complain(where, f"nothing is called {missing}")
    for key in ("root-access-key", "root-secret-key"):
        if f"{{.data.{key}}}" not in text or f"'key': '{key}'" not in str(documents):
            complain(where, f"{key} is not read out of the Secret")


def printed(chart, *words):
    """`helm template` does not print the notes, so here they are a file that a template reads."""
    with tempfile.TemporaryDirectory() as place:
        copy = pathlib.Path(place) / "chart"
        shutil.copytree(chart, copy)
        (copy / "templates" / "NOTES.txt").rename(copy / "files" / "NOTES.txt")
        (copy / "templates" / "notes.yaml").write_text('notes: {{ tpl (.Files.Get "files/NOTES.txt") . | toJson }}\n')
        command = ["helm", "template", *words, str(copy), "--show-only", "templates/notes.yaml"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    return yaml.safe_load(done.stdout)["notes"] if done.returncode == 0 else None


def promised(versions):
    """The versions that people are told are those of which the schemas are asked; and that they need an image of their own."""
    oldest, newest = versions[0], versions[-1]
    # OpenShift 4.N is Kubernetes 1.(N + 13).
    openshift = f"4.{int(oldest.split('.')[1]) - 13}"
    image = "ghcr.io/holdfast-s3/holdfast"
    told = {
        "docs/install-openshift.md": (f"OpenShift {openshift} or newer", f"{openshift} is Kubernetes {oldest}", f"schemas of Kubernetes {oldest} and {newest}", image),
        "docs/install-kubernetes.md": (f"Kubernetes {oldest} or newer", image),
        "openshift/overlays/openshift/kustomization.yaml": (f"OpenShift {openshift} and newer",),
        "openshift/overlays/kubernetes/kustomization.yaml": (f"Kubernetes {oldest} and newer",),
        "openshift/helm/holdfast/Chart.yaml": (f'kubeVersion: ">={oldest}.0-0"',),
    }
    for name, sentences in told.items():
        page = (ROOT / name).read_text()
        for sentence in sentences:
            if sentence not in page:
                complain(name, f"does not say: {sentence}")
