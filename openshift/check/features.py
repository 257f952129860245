"""The chart's values for static websites, a KMS, an LDAP directory and signatures, in both deployment modes."""

import shutil

import kubernetes_validate
from chart import KUBERNETES, OPENSHIFT, must, render

WORKLOADS = {"servers": ("StatefulSet", "shop"), "apart": ("Deployment", "shop-gateway")}
VAULT = "https://vault.example.com:8200"


def serving(made, form):
    """The spec, container and Holdfast's variables of the pods that serve S3."""
    spec = made[WORKLOADS[form]]["spec"]["template"]["spec"]
    container = spec["containers"][0]
    return spec, container, {entry["name"].removeprefix("HOLDFAST_"): entry.get("value") for entry in container["env"]}


def websites():
    website = {"enabled": True, "domains": ["sites.example.com"], "hosts": ["www.example.org"]}
    hosts = ["www.example.org", "*.sites.example.com"]

    def routes(made):
        specs = [one["spec"] for (kind, name), one in made.items() if kind == "Route" and "website" in name]
        return {spec["host"]: spec["wildcardPolicy"] for spec in specs}

    for form, termination in ("servers", "reencrypt"), ("apart", "edge"):
        made = render({"form": form, "website": website, "route": {"termination": termination}}, OPENSHIFT)
        _, container, env = serving(made, form)
        must((env["WEBSITE_LISTEN"], env["WEBSITE_DOMAINS"]) == ("[::]:9005", "sites.example.com"), f"start the website listener: {form}")
        must(("website" in env["TLS_PLAIN"].split(",")) == (termination == "edge"), f"serve websites with the TLS of S3: {termination}")
        must({"name": "website", "containerPort": 9005, "protocol": "TCP"} in container["ports"], f"name the website port: {form}")
        must("website" in [port["targetPort"] for port in made["Service", "shop"]["spec"]["ports"]], "add websites to the Service")
        must({"ports": [{"port": "website", "protocol": "TCP"}]} in made["NetworkPolicy", "shop"]["spec"]["ingress"], "let visitors in")
        must(routes(made) == {"wildcard.sites.example.com": "Subdomain", "www.example.org": "None"}, "make a Route for each domain and host")
    must("website" not in str(made["StatefulSet", "shop"]).lower(), "serve no websites from separate replicas")
    must(routes(render({"website": website | {"wildcard": False}})) == {"www.example.org": "None"}, "make no wildcard Route on request")
    exposed = {"enabled": True, "host": "s3.example.com"}
    values = {"website": website, "tls": {"mode": "secrets"}, "ingress": exposed, "tlsRoute": exposed | {"gateway": {"name": "shared"}}}
    made = render(values, [*KUBERNETES, "gateway.networking.k8s.io/v1/TLSRoute"])
    ingress = made["Ingress", "shop-website"]
    kubernetes_validate.validate(ingress, "1.30", strict=True)
    must([rule["host"] for rule in ingress["spec"]["rules"]] == ingress["spec"]["tls"][0]["hosts"] == hosts, "list the sites in the Ingress")
    must(made["TLSRoute", "shop-website"]["spec"]["hostnames"] == hosts, "list the sites in the TLSRoute")
    must("share their origin" in render({"website": website, "route": {"host": "www.example.org"}}), "refuse a site on the host of S3")


def kms():
    def secret(name, key, path="credential"):
        return {"name": name, "items": [{"key": key, "path": path}]}

    file = "/etc/holdfast/kms/credential"
    token = {"serviceAccountToken": {"path": "credential", "expirationSeconds": 3600, "audience": "vault"}}
    for form, auth, wanted, source in (
        ("servers", {"method": "token", "secretName": "ours"}, {"KMS_TOKEN_FILE": file}, {"secret": secret("ours", "token")}),
        ("servers", {"method": "approle", "roleId": "id", "secretName": "ours"}, {"KMS_ROLE_ID": "id", "KMS_SECRET_ID_FILE": file}, {"secret": secret("ours", "secret-id")}),
        ("apart", {"role": "shop"}, {"KMS_KUBERNETES_ROLE": "shop", "KMS_KUBERNETES_TOKEN_FILE": file}, token),
    ):
        made = render({"form": form, "kms": {"url": VAULT, "auth": auth, "ca": {"configMapName": "roots"}, "defaultKey": "main"}})
        spec, container, env = serving(made, form)
        wanted |= {"KMS_URL": VAULT, "KMS_CA": "/etc/holdfast/kms/ca.crt", "KMS_DEFAULT_KEY": "main"}
        must({name: value for name, value in env.items() if name.startswith("KMS_")} == wanted, f"configure the KMS for {auth}")
        sources = [source, {"configMap": secret("roots", "ca.crt", "ca.crt")}]
        must({"name": "kms", "projected": {"sources": sources}} in spec["volumes"], f"project the credential and CA for {auth}")
        must({"name": "kms", "mountPath": "/etc/holdfast/kms", "readOnly": True} in container["volumeMounts"], "mount the KMS's files")
        must({"ports": [{"port": 8200, "protocol": "TCP"}]} in made["NetworkPolicy", "shop"]["spec"]["egress"], "allow egress to the KMS")
    must("kms" not in str(made["StatefulSet", "shop"]).lower(), "give separate replicas no access to the KMS")
    must("kms.auth.role is required" in render({"kms": {"url": VAULT}}), "refuse a KMS without a sign-in")
    must("kms.url is required" in render({"kms": {"sseS3Key": "main"}}), "refuse keys without a KMS")
    must("is a secret" in render({"settings": {"kms_secret_id": "x"}}), "refuse a secret ID in settings")


def ldap():
    anonymous = {"urls": ["ldaps://a.example", "ldap://b.example", "ldaps://c.example:3269"], "userBases": ["ou=a,dc=x", "ou=b,dc=x"]}
    full = anonymous | {"bindDn": "cn=s,dc=x", "secretName": "ours", "ca": {"secretName": "roots"}, "userFilter": '(&(o="a")(cn=%s))', "groupBases": ["ou=g,dc=x"]}
    least = {"LDAP_URL": ",".join(anonymous["urls"]), "LDAP_USER_BASE": "ou=a,dc=x;ou=b,dc=x"}
    files = {"LDAP_BIND_PASSWORD_FILE": "/etc/holdfast/ldap/bind-password", "LDAP_CA": "/etc/holdfast/ldap/ca.crt"}
    most = least | files | {"LDAP_BIND_DN": "cn=s,dc=x", "LDAP_USER_FILTER": full["userFilter"], "LDAP_GROUP_BASE": "ou=g,dc=x"}
    sources = [{"secret": {"name": name, "items": [{"key": key, "path": key}]}} for name, key in (("ours", "bind-password"), ("roots", "ca.crt"))]
    for form, values, wanted in ("servers", anonymous, least), ("apart", full, most):
        made = render({"form": form, "ldap": values})
        spec, container, env = serving(made, form)
        must({name: value for name, value in env.items() if name.startswith("LDAP_")} == wanted, f"configure the directory: {form}")
        volumes = [volume["projected"]["sources"] for volume in spec["volumes"] if volume["name"] == "ldap"]
        is_mounted = {"name": "ldap", "mountPath": "/etc/holdfast/ldap", "readOnly": True} in container["volumeMounts"]
        must((volumes, is_mounted) == (([sources], True) if values is full else ([], False)), f"mount the directory's files, if any: {form}")
        for port in 636, 389, 3269:
            must({"ports": [{"port": port, "protocol": "TCP"}]} in made["NetworkPolicy", "shop"]["spec"]["egress"], f"allow egress to port {port}")
    must("ldap" not in str(made["StatefulSet", "shop"]).lower(), "give separate replicas no directory password")
    must("Set both ldap.bindDn" in render({"ldap": anonymous | {"bindDn": "cn=s"}}), "refuse a service account without a password")
    must("ldap.userBases is required" in render({"ldap": {"urls": anonymous["urls"]}}), "refuse a directory without users")
    must("ldap.urls is required" in render({"ldap": {"userBases": ["dc=x"]}}), "refuse a directory without servers")
    must("is a secret" in render({"settings": {"ldap_bind_password": "x"}}), "refuse the bind password in settings")


def signatures():
    for form in WORKLOADS:
        _, _, env = serving(render({"form": form, "otherRegions": ["minio", "*"], "signatureV2": True}), form)
        must(env["OTHER_REGIONS"] == "minio,*", f"accept other regions: {form}")
        must(env["SIGNATURE_V2"] == "true", f"accept Signature Version 2: {form}")
    _, _, env = serving(render(), "servers")
    must("OTHER_REGIONS" not in env and "SIGNATURE_V2" not in env, "set nothing by default that an older image refuses")


def check():
    if shutil.which("helm"):
        websites()
        kms()
        ldap()
        signatures()
