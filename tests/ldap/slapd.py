"""An OpenLDAP server on loopback, from the packages that `.ci/tools` has unpacked. It needs only the standard library.

    with Slapd(folder) as slapd:
        slapd.add_user("ann")                  # her password is password_of("ann")
        slapd.add_group("analysts", "ann")
        start_holdfast(env=slapd.holdfast_variables())
"""

import base64
import os
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

from harness.ports import free_port
from harness.processes import Process

ROOT = Path(os.getenv("TOOLS", Path.home() / ".cache/holdfast-tools")) / "slapd"
SUFFIX = "dc=example,dc=org"
PEOPLE, CONTRACTORS, GROUPS = (f"ou={unit},{SUFFIX}" for unit in ("people", "contractors", "groups"))
# The manager changes entries, and no limit applies to it. The service account only reads.
MANAGER, SERVICE = f"cn=manager,{SUFFIX}", f"cn=service,{SUFFIX}"
USER_FILTER, GROUP_FILTER = "(&(objectClass=inetOrgPerson)(uid=%s))", "(&(objectClass=groupOfNames)(member=%d))"
# The limit for any one wait, in seconds.
TIMEOUT = 120


def is_installed():
    return (ROOT / "usr/sbin/slapd").exists()


def password_of(name):
    return f"password of {name}"


def escaped(value):
    """A value as part of a distinguished name (RFC 4514)."""
    return "".join(f"\\{ord(character):02X}" if character in ',+"\\<>;=#' else character for character in value)


def user_dn(name, base=PEOPLE):
    return f"uid={escaped(name)},{base}"


def group_dn(name):
    return f"cn={escaped(name)},{GROUPS}"


def ldif(*lines):
    """Encodes pairs of an attribute and a value, so that a value may contain any character."""
    plain = "changetype", "add", "delete", "replace"
    encoded = lambda name, value: f"{name}: {value}" if name in plain else f"{name}:: {base64.b64encode(value.encode()).decode()}"
    return "".join(encoded(name, value) + "\n" for name, value in lines) + "\n"


def create_certificate(folder, name):
    """Creates a CA, and its certificate for 127.0.0.1 and localhost. Returns the files of the CA, certificate and key."""
    ca, ca_key, certificate, key = (Path(folder) / f"{name}-{part}.pem" for part in ("ca", "ca-key", "cert", "key"))
    request = "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"
    leaf = "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost", "-addext", "basicConstraints=CA:FALSE"
    for arguments in (
        ("-subj", f"/CN={name} CA", "-out", ca, "-keyout", ca_key),
        ("-subj", "/CN=localhost", *leaf, "-CA", ca, "-CAkey", ca_key, "-out", certificate, "-keyout", key),
    ):
        subprocess.run([*request, *arguments], check=True, capture_output=True, timeout=TIMEOUT)
    return ca, certificate, key


class Slapd:
    """A directory with the units PEOPLE, CONTRACTORS and GROUPS, and the account SERVICE.

    tls            offers StartTLS at `url` and LDAPS at `ldaps_url`, with a certificate of the CA in the file `ca`
    size_limit     truncates the service account's searches, paged or not, after this many entries
    hidden         distinguished names of entries that the service account cannot see
    bind_anon_dn   reports success for a name with an empty password, as Active Directory does

    The options are attributes, which `restart` changes. Entries survive a restart.
    """

    def __init__(self, folder, tls=False, size_limit="unlimited", bind_anon_dn=False):
        self.folder, self.tls, self.size_limit, self.bind_anon_dn = Path(folder), tls, size_limit, bind_anon_dn
        self.hidden = ()
        (self.folder / "data").mkdir(parents=True)
        self.port, self.ldaps_port, self.process = free_port(), free_port(), None
        self.url, self.ldaps_url = f"ldap://127.0.0.1:{self.port}", f"ldaps://127.0.0.1:{self.ldaps_port}"
        self.log, self.password_file = self.folder / "slapd.log", self.folder / "service-password"
        self.password_file.write_text(password_of("service"))
        self.ca, self.certificate, self.key = create_certificate(self.folder, "slapd") if tls else (None, None, None)
        libraries = ":".join(str(path) for path in ROOT.glob("usr/lib/*-linux-gnu"))
        self.environment = {"LD_LIBRARY_PATH": libraries, "LDAPNOINIT": "1"}

    def __enter__(self):
        self.start()
        self.add(SUFFIX, objectClass=["dcObject", "organization"], dc="example", o="Example")
        for unit in PEOPLE, CONTRACTORS, GROUPS:
            self.add(unit, objectClass="organizationalUnit")
        self.add(SERVICE, objectClass="person", sn="service", userPassword=password_of("service"))
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        lines = [f"include {ROOT}/etc/ldap/schema/{name}.schema" for name in ("core", "cosine", "inetorgperson", "nis")]
        lines += [f"modulepath {ROOT}/usr/lib/ldap", "moduleload back_mdb", "moduleload ppolicy", f"sizelimit {self.size_limit}"]
        lines += ["allow bind_anon_dn"] if self.bind_anon_dn else []
        lines += [f"TLSCertificateFile {self.certificate}", f"TLSCertificateKeyFile {self.key}"] if self.tls else []
        lines += ["database mdb", "dbnosync", f"directory {self.folder}/data", f"suffix {SUFFIX}"]
        lines += [f"rootdn {MANAGER}", f'rootpw "{password_of("manager")}"']
        lines += [f"access to dn.exact={dn} by * none" for dn in self.hidden]
        lines += ["access to attrs=userPassword by * auth", f"access to * by dn.exact={SERVICE} read by * none", "overlay ppolicy"]
        (self.folder / "slapd.conf").write_text("\n".join(lines) + "\n")
        urls = f"{self.url} {self.ldaps_url}" if self.tls else self.url
        # With -d, it stays in the foreground. The level `stats` logs every bind and search.
        command = ROOT / "usr/sbin/slapd", "-f", self.folder / "slapd.conf", "-h", urls, "-d", "stats", "-s", "0"
        self.process = Process(command, self.environment, self.log)
        self.process.until_ready(lambda: self.client("ldapwhoami").returncode == 0)

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def restart(self, **options):
        self.stop()
        vars(self).update(options)
        self.start()

    @contextmanager
    def frozen(self):
        """The kernel still accepts connections, but nothing responds."""
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def client(self, program, *arguments, text="", bind=(MANAGER, password_of("manager"))):
        command = ROOT / "usr/bin" / program, "-x", "-H", self.url, "-D", bind[0], "-w", bind[1], *arguments
        return subprocess.run(command, input=text, env=self.environment, capture_output=True, text=True, timeout=TIMEOUT)

    def change(self, dn, changetype, *lines, options=()):
        done = self.client("ldapmodify", *options, text=ldif(("dn", dn), ("changetype", changetype), *lines))
        assert done.returncode == 0, f"{changetype} {dn}: {done.stderr}"

    def add(self, dn, **attributes):
        listed = lambda values: [values] if isinstance(values, str) else values
        self.change(dn, "add", *((name, value) for name, values in attributes.items() for value in listed(values)))
        return dn

    def set(self, dn, attribute, value):
        """Replaces an attribute, even an operational one."""
        self.change(dn, "modify", ("replace", attribute), (attribute, value), options=("-e", "relax"))

    def delete(self, dn):
        self.change(dn, "delete")

    def move(self, dn, new_dn):
        """Renames an entry, which keeps its entryUUID."""
        name, _, parent = new_dn.partition(",")
        done = self.client("ldapmodrdn", "-r", "-s", parent, dn, name)
        assert done.returncode == 0, f"move {dn}: {done.stderr}"

    def add_user(self, name, base=PEOPLE, **attributes):
        """Returns the user's distinguished name."""
        usual = {"objectClass": "inetOrgPerson", "cn": name, "sn": name, "userPassword": password_of(name)}
        return self.add(user_dn(name, base), **usual | attributes)

    def add_group(self, name, *members):
        """Members are names in PEOPLE. A group cannot be empty, so the manager is always a member."""
        return self.add(group_dn(name), objectClass="groupOfNames", member=[MANAGER, *map(user_dn, members)])

    def join(self, group, name, base=PEOPLE):
        self.change(group_dn(group), "modify", ("add", "member"), ("member", user_dn(name, base)))

    def leave(self, group, name, base=PEOPLE):
        self.change(group_dn(group), "modify", ("delete", "member"), ("member", user_dn(name, base)))

    def holdfast_variables(self):
        """Holdfast's settings for this directory, without TLS."""
        return {
            "HOLDFAST_LDAP_URL": self.url,
            "HOLDFAST_LDAP_BIND_DN": SERVICE,
            "HOLDFAST_LDAP_BIND_PASSWORD_FILE": str(self.password_file),
            "HOLDFAST_LDAP_USER_BASE": f"{PEOPLE};{CONTRACTORS}",
            "HOLDFAST_LDAP_USER_FILTER": USER_FILTER,
            "HOLDFAST_LDAP_GROUP_BASE": GROUPS,
            "HOLDFAST_LDAP_GROUP_FILTER": GROUP_FILTER,
        }

    def minio_variables(self):
        """MinIO's settings for this directory, without TLS."""
        return {
            "MINIO_IDENTITY_LDAP_SERVER_ADDR": f"127.0.0.1:{self.port}",
            "MINIO_IDENTITY_LDAP_SERVER_INSECURE": "on",
            "MINIO_IDENTITY_LDAP_LOOKUP_BIND_DN": SERVICE,
            "MINIO_IDENTITY_LDAP_LOOKUP_BIND_PASSWORD": password_of("service"),
            "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_BASE_DN": f"{PEOPLE};{CONTRACTORS}",
            "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_FILTER": USER_FILTER,
            "MINIO_IDENTITY_LDAP_GROUP_SEARCH_BASE_DN": GROUPS,
            "MINIO_IDENTITY_LDAP_GROUP_SEARCH_FILTER": GROUP_FILTER,
        }
