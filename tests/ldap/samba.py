"""Samba's Active Directory domain controller, from the packages that `.ci/samba` has unpacked. It requires root.

Its ports are fixed, so the calling process must have a network of its own (`.ci/own-network`). Only LDAP is served.
"""

import socket
import subprocess
from pathlib import Path

import slapd
from harness.waiting import until

ROOT = slapd.ROOT.parent / "samba"
DOMAIN = "DC=example,DC=org"
USERS = f"CN=Users,{DOMAIN}"
PASSWORD = "Passw0rd of the domain"
OPTIONS = "interfaces=127.0.0.1", "bind interfaces only=yes", "server services=ldap"
# The packages stay unchanged: all that Samba writes goes to the folder, which is /tmp to it.
DIRECTORIES = "pid directory", "ncalrpc dir", "winbindd socket directory", "ntp signd socket directory"
ENTER = 'mount --bind "$2" "$1/tmp"; mount --rbind /dev "$1/dev"; mount -t proc proc "$1/proc"; root=$1; shift 2; exec chroot "$root" "$@"'


class Samba:
    """The domain example.org. `url` offers StartTLS, and `ldaps_url` LDAPS, with a certificate of the CA in `ca`."""

    url, ldaps_url = "ldap://127.0.0.1", "ldaps://127.0.0.1"

    def __init__(self, folder):
        assert [name for _, name in socket.if_nameindex()] == ["lo"], "run the test with .ci/own-network"
        self.folder = Path(folder)
        self.folder.mkdir(parents=True)
        self.ca, self.certificate, self.key = slapd.create_certificate(self.folder, "samba")
        self.log, self.password_file = self.folder / "samba.log", self.folder / "password"
        self.password_file.write_text(PASSWORD)

    def command(self, *words):
        """All processes of a PID namespace end with its first one."""
        unshare = "unshare", "--mount", "--pid", "--fork", "--kill-child"
        return *unshare, "sh", "-ec", ENTER, "-", ROOT, self.folder, *words

    def run(self, *words):
        done = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=5 * slapd.TIMEOUT)
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"

    def tool(self, *words):
        """Runs `samba-tool` on the domain's database."""
        self.run("samba-tool", *words, "--configfile=/tmp/etc/smb.conf")

    def __enter__(self):
        options = [*OPTIONS, *(f"{name}=/tmp/run-{number}" for number, name in enumerate(DIRECTORIES)), "log file=/tmp/log"]
        options += [f"tls certfile=/tmp/{self.certificate.name}", f"tls keyfile=/tmp/{self.key.name}", "tls cafile="]
        # Without extended attributes, the file system need not support them.
        options += ["vfs objects=acl_xattr xattr_tdb", "xattr_tdb:file=/tmp/xattr.tdb"]
        self.run(
            *("samba-tool", "domain", "provision", "--targetdir=/tmp", "--realm=EXAMPLE.ORG", "--domain=EXAMPLE"),
            *("--host-name=dc", "--host-ip=127.0.0.1", "--dns-backend=NONE", f"--adminpass={PASSWORD}"),
            *(f"--option={option}" for option in options),
        )
        server = "samba", "--interactive", "--model=single", "--configfile=/tmp/etc/smb.conf"
        with self.log.open("w") as log:
            # It exits when its standard input is closed.
            command = self.command(*server, *(f"--option={option}" for option in options))
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)

        def listens():
            assert self.process.poll() is None, f"Samba exited with {self.process.returncode}"
            with socket.create_connection(("127.0.0.1", 636)):
                return True

        try:
            until("Samba listens", listens, slapd.TIMEOUT, interval=0.2, tolerate=(ConnectionRefusedError,))
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log.read_text()}") from error
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()
