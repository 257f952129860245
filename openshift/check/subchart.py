"""The chart as a dependency of another chart: `enabled`, `global`, and the values that change its name."""

import json
import pathlib
import re
import shutil
import subprocess
import tempfile

import yaml
from chart import CHART, KUBERNETES, OPENSHIFT, must, pod, render

# An object of the parent, which must keep the name of the release.
PARENT_OBJECT = "{apiVersion: v1, kind: ConfigMap, metadata: {name: {{ .Release.Name }}}}"


def render_parent(values: dict, aliases: tuple[str, ...] = ("holdfast",)) -> list[dict]:
    """The objects of the release `shop` of a chart that includes ours. There are none if Helm fails."""
    dependencies = [{"name": "holdfast", "version": "*", "alias": it, "condition": f"{it}.enabled"} for it in aliases]
    metadata = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": dependencies}

    with tempfile.TemporaryDirectory() as directory:
        parent = pathlib.Path(directory)
        shutil.copytree(CHART, parent / "charts" / "holdfast")
        (parent / "Chart.yaml").write_text(json.dumps(metadata))
        (parent / "templates").mkdir()
        (parent / "templates" / "own.yaml").write_text(PARENT_OBJECT)

        command = ["helm", "template", "shop", directory, "--kube-version=1.34.0", "-f", "-"]
        done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
    return [one for one in yaml.safe_load_all(done.stdout) if one]


def names(objects: list[dict], kind: str | None = None) -> list[str]:
    return [one["metadata"]["name"] for one in objects if kind in (None, one["kind"])]


def dependency() -> None:
    shared = {"imageRegistry": "mirror.example", "imagePullSecrets": ["a", {"name": "b"}], "unknown": 1}
    enabled = render_parent({"global": shared, "holdfast": {"enabled": True, "imagePullSecrets": [{"name": "a"}]}})
    must(names(enabled, "StatefulSet") == ["shop"], "be named after the release as a subchart too")
    for spec in (one["spec"]["template"]["spec"] for one in enabled if one["kind"] == "StatefulSet"):
        must(spec["containers"][0]["image"].startswith("mirror.example/holdfast-s3/"), "obey global.imageRegistry")
        must(spec["imagePullSecrets"] == [{"name": "a"}, {"name": "b"}], "add global.imagePullSecrets")

    own = render({"global": shared, "image": {"repository": "own.example/holdfast"}})
    must(pod(own)["containers"][0]["image"].startswith("own.example/"), "keep a repository of the user's")
    must(names(render_parent({"holdfast": {"enabled": False}})) == ["shop"], "render nothing if it is disabled")
    must("condition" in render({"enabled": False}), "refuse enabled=false where it has no effect")

    twice = render_parent({"hot": {"nameOverride": "hot"}, "cold": {"fullnameOverride": "archive"}}, ("hot", "cold"))
    must(sorted(names(twice, "StatefulSet")) == ["archive", "shop-hot"], "obey nameOverride and fullnameOverride")
    must(names(twice).count("shop") == 1, "leave the parent's release name alone")
    selectors = {str(one["spec"]["selector"]) for one in twice if one["kind"] == "StatefulSet"}
    certificates = re.findall(r"serving-cert-secret-name': '([^']+)", str(twice))
    must(len(selectors) == 2 and len(set(certificates)) == 4, "keep the pods and certificates of two aliases apart")


def overrides() -> None:
    values = {
        "fullnameOverride": "store",
        "form": "apart",
        "replicas": {"fit": "always"},
        "cluster": {"format": 6},
        "backup": {"enabled": True, "place": "s3://backups"},
        "provision": {"users": [{"name": "app"}]},
        "claims": {"enabled": True},
        "monitoring": {"enabled": True},
        "console": {"host": "console.example.com", "s3Url": "https://s3.example.com"},
    }
    made = render(values, OPENSHIFT, {})
    must(isinstance(made, dict) and "shop" not in str(made) + made.notes, "use fullnameOverride everywhere")
    must(render({"nameOverride": "shop"}) == render(), "not repeat a name that the release's name contains")
    must("45 characters" in render({"fullnameOverride": "a" * 46}), "refuse a name that is too long for its Jobs")


def renaming() -> None:
    def upgrade(values: dict, **annotations: str) -> dict | str:
        installed = render({}, KUBERNETES, {})["StatefulSet", "shop"]
        installed["metadata"]["annotations"] = {"meta.helm.sh/release-name": "shop"} | annotations
        cluster = {"StatefulSet/shop": installed, "StatefulSet/": {"items": [installed]}}
        return render(values | {"secretName": "ours"}, KUBERNETES, cluster, upgrade=True)

    must("Set fullnameOverride=shop" in upgrade({"nameOverride": "s3"}), "refuse to rename an installed release")
    must(("StatefulSet", "shop") in objects_of(upgrade({"fullnameOverride": "shop"})), "accept its present name")
    beside = upgrade({"nameOverride": "s3"}, **{"holdfast.io/chart": "other-alias"})
    must(("StatefulSet", "shop-s3") in objects_of(beside), "add a cluster beside that of another alias")


def renaming_without_cluster() -> None:
    guards = [render(values)["ConfigMap", "shop-fixed-name"] for values in ({}, {"fullnameOverride": "store"})]
    must([one["data"] for one in guards] == [{"name": "shop"}, {"name": "store"}], "record the name under Argo CD")
    must(all(one["immutable"] for one in guards), "make the recorded name immutable")
    waves = [int(one["metadata"]["annotations"]["argocd.argoproj.io/sync-wave"]) for one in guards]
    must(max(waves) < 0, "apply the recorded name before the pods")

    twice = names(render_parent({"hot": {"nameOverride": "hot"}, "cold": {"nameOverride": "cold"}}, ("hot", "cold")))
    must({"shop-hot-fixed-name", "shop-cold-fixed-name"} <= set(twice), "record the name of each alias")


def objects_of(made: dict | str) -> dict:
    """The objects, or none if Helm failed."""
    return made if isinstance(made, dict) else {}


def check() -> None:
    if shutil.which("helm"):
        dependency()
        overrides()
        renaming()
        renaming_without_cluster()
