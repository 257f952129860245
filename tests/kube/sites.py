"""Steps that replicate between two releases of one pod each. The primary is installed first, which is the harder order:
it needs an answer from a site that does not exist yet."""

import json

import checks
import pages
from botocore.exceptions import ClientError
from clients import BUCKET
from engine import until
from namespace import TIMEOUT
from operations import CHART
from release import Release

ONE_POD = "--set replicas.count=1,cluster.copies=1"
PAIR_LOG = "logs -l app.kubernetes.io/component=pair"


def install(release, recipe, options=""):
    """Runs a recipe of the install page, with its values in a first `helm install`."""
    command = pages.adapt(pages.code("helm install holdfast"), {"install holdfast": f"install {release.name}"})
    release.sh(pages.adapt(recipe, {f"helm upgrade holdfast {CHART} --reuse-values": f"{command} {ONE_POD} {options}"}))
    release.rolled_out()


def without_secret(recipe):
    """Both releases share the namespace, and therefore the Secret that the first line creates."""
    first, rest = recipe.split("\n", 1)
    assert first.startswith("kubectl create secret"), first
    return rest


def waits(primary):
    until("the Job waits for the other site", lambda: "Waiting:" in primary.sh(pages.code(PAIR_LOG).splitlines()[0]), TIMEOUT)


def paired(primary):
    primary.sh("kubectl wait --for=condition=complete job -l app.kubernetes.io/component=pair --timeout=9m")


def arrives(primary, standby, bucket, keys=None):
    """An object that is written at the primary can be read at the standby, which refuses writes."""
    primary.connect(keys).put_object(Bucket=bucket, Key="replicated", Body=b"data")

    def probe():
        try:
            return standby.connect(keys).get_object(Bucket=bucket, Key="replicated")["Body"].read() == b"data"
        except ClientError as error:
            raise AssertionError(repr(error)) from error

    until("the object arrives", probe, 120)
    try:
        standby.connect(keys).put_object(Bucket=bucket, Key="other", Body=b"data")
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
    else:
        raise AssertionError("the standby took a write")


def remotes(primary, _options):
    standby, domain = Release(primary.namespace, primary.tally, "second"), f"{primary.namespace.name}.svc:9000"
    recipe = pages.code("cat > replication.yaml")
    primary.sh(pages.code("> partner-secret"))
    install(primary, pages.adapt(recipe, {"https://west.example": f"http://second.{domain}"}))
    waits(primary)
    install(standby, pages.adapt(without_secret(recipe), {
        "name: west": "name: east",
        "https://west.example": f"http://holdfast.{domain}",
        "replicate_to: west": pages.code("standby_of: east/photos"),
    }))
    paired(primary)
    for release in primary, standby:
        release.expose()
        release.sh(f"helm upgrade {release.name} {CHART} --reuse-values")
    arrives(primary, standby, "photos")


def site_pair(primary, _options):
    standby, domain = Release(primary.namespace, primary.tally, "second"), f"{primary.namespace.name}.svc"
    primary.sh(f"""{pages.code("> site-secret")}
        holdfast certs init certs --name s3=holdfast.{domain},second.{domain}
        kubectl create secret tls holdfast-s3-tls --cert=certs/s3.crt --key=certs/s3.key
        kubectl create secret generic site-ca --from-file=certs/ca.crt""")
    recipe, tls = pages.code("cat > site.yaml"), "--set tls.mode=secrets,tls.peerCertificates=derived,provision.site.ca.secretName=site-ca"
    values = json.dumps({"users": [{"name": "app"}], "buckets": [{"name": "reports", "owner": "app"}]})
    (primary.namespace.directory / "app.json").write_text(f'{{"provision": {values}}}')
    install(primary, pages.adapt(recipe, {"https://west.example": f"https://second.{domain}:9000"}), f"{tls} -f app.json")
    waits(primary)
    primary.expose("https")
    install(standby, pages.adapt(without_secret(recipe), {
        "begins_as: primary": "begins_as: standby",
        "partner: west": "partner: east",
        "https://west.example": f"https://holdfast.{domain}:9000",
    }), tls)
    paired(primary)
    # `expose` would otherwise try to create this bucket at the standby.
    until("the buckets arrive", lambda: BUCKET in standby.sh("kubectl exec second-0 -- holdfast bucket list"), 120)
    standby.expose("https")
    for release in primary, standby:
        release.sh(f"helm upgrade {release.name} {CHART} --reuse-values")
        checks.helm_test(release, None)
    assert "primary" in primary.sh(pages.code(PAIR_LOG).splitlines()[1])
    secret = primary.namespace.secret("holdfast-user-app")
    arrives(primary, standby, "reports", (secret["AWS_ACCESS_KEY_ID"], secret["AWS_SECRET_ACCESS_KEY"]))
