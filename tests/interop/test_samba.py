"""Active Directory, with the settings that docs/ldap.md gives for it. `make suite NAME=samba` runs this file."""

import re
import tomllib
import unittest
from pathlib import Path

import stores
from directory import DENIED, DirectoryTest, SignIn, access
from samba import DOMAIN, PASSWORD, USERS, Samba

PAGE = Path(__file__).parent.parent.parent / "docs/ldap.md"


def documented_variables():
    settings = tomllib.loads(re.search(r"(?s)\n## Active Directory\n.*?```toml\n(.*?)```", PAGE.read_text())[1])
    return {f"HOLDFAST_{name.upper()}": value for name, value in settings.items()}


class ActiveDirectory(DirectoryTest):
    def test_samba(self):
        samba = self.enterContext(Samba(stores.HOME / "samba"))
        for name, surname in ("holdfast", "Service"), ("ann", "Lee"), ("bob", "Müller (IT)"):
            samba.tool("user", "create", name, PASSWORD, f"--given-name={name.title()}", f"--surname={surname}")
        for group, members in ("team", "ann"), ("readers", "team,bob"), ("writers", "ann"):
            samba.tool("group", "add", group)
            samba.tool("group", "addmembers", group, members)
        own = {"URL": samba.ldaps_url, "CA": samba.ca, "BIND_PASSWORD_FILE": samba.password_file}
        variables = documented_variables() | {f"HOLDFAST_LDAP_{name}": str(value) for name, value in own.items()}
        holdfast = self.holdfast(variables, f"CN=readers,{USERS}", f"CN=writers,{USERS}")

        def after(expected, *command):
            samba.tool(*command)
            holdfast.cli("ldap", "sync")
            self.expect(holdfast, expected, *ann)

        # Every search from the domain's root also returns a reference. Ann reads through a nested group.
        ann = SignIn(holdfast, "ANN", PASSWORD).credentials, self.key(holdfast, "ann")
        bob = SignIn(holdfast, "bob", PASSWORD).credentials
        self.assertEqual([access(holdfast, each) for each in (*ann, bob)], ["read write", "read write", "read"])
        self.assertEqual(SignIn(holdfast, "ann", "wrong").outcome, DENIED)
        self.assertEqual(SignIn(holdfast, "holdfast", PASSWORD).outcome, DENIED)

        after("", "user", "disable", "ann")
        self.assertEqual(SignIn(holdfast, "ann", PASSWORD).outcome, DENIED)
        after("read write", "user", "enable", "ann")
        samba.tool("ou", "add", f"OU=Staff,{DOMAIN}")
        samba.tool("user", "move", "ann", "OU=Staff")
        samba.tool("user", "rename", "ann", "--samaccountname=alee")
        after("write", "group", "removemembers", "readers", "team")

        samba.tool("ou", "add", f"OU=Teams,{DOMAIN}")
        after("write", "group", "move", "writers", "OU=Teams")

        # Ann is the last person of her unit, and the server does not say that a unit is empty.
        after("", "user", "delete", "alee")

        # Another objectGUID is another person.
        samba.tool("user", "create", "ann", PASSWORD, "--given-name=Ann", "--surname=Lee", "--userou=OU=Staff")
        after("", "group", "addmembers", "writers", "ann")
        self.assertEqual(SignIn(holdfast, "ann", PASSWORD).outcome, DENIED)

        holdfast.kill()
        holdfast.variables["HOLDFAST_LDAP_URL"] = samba.url
        holdfast.start()
        stores.until(holdfast.s3.list_buckets)
        self.assertEqual(access(holdfast, SignIn(holdfast, "bob", PASSWORD).credentials), "read", "with StartTLS")


if __name__ == "__main__":
    unittest.main(verbosity=2)
