"""Active Directory, with the settings that docs/ldap.md gives for it. `make suite NAME=samba` runs this file."""

import re
import tomllib
import unittest
from pathlib import Path

import stores
from directory import DENIED, DirectoryTest, SignIn, access, policy
from samba import DOMAIN, PASSWORD, USERS, Samba

# The GUIDs of attributes in the schema.
MEMBER = "bf9679c0-0de6-11d0-a285-00aa003049e2"
MEMBER_OF = "bf967991-0de6-11d0-a285-00aa003049e2"
TOKEN_GROUPS = "b7c69e6d-2cc7-11d2-854e-00a0c983f608"
PAGE = Path(__file__).parent.parent.parent / "docs/ldap.md"


def documented_variables():
    settings = tomllib.loads(re.search(r"(?s)\n## Active Directory\n.*?```toml\n(.*?)```", PAGE.read_text())[1])
    return {f"HOLDFAST_{name.upper()}": value for name, value in settings.items()}


class ActiveDirectory(DirectoryTest):
    def connect(self, samba):
        own = {"URL": samba.ldaps_url, "CA": samba.ca, "BIND_PASSWORD_FILE": samba.password_file}
        variables = documented_variables() | {f"HOLDFAST_LDAP_{name}": str(value) for name, value in own.items()}
        return self.holdfast(variables, f"CN=readers,{USERS}", f"CN=writers,{USERS}")

    def test_hidden_members_keep_their_denials(self):
        samba = self.enterContext(Samba(stores.HOME / "samba-hidden"))
        for name in "holdfast", "ann", "bob", "cyd":
            samba.tool("user", "create", name, PASSWORD)
        for group, members in ("readers", "ann,bob,cyd"), ("writers", "readers"), ("team", "ann,bob"), ("temps", "team"):
            samba.tool("group", "add", group)
            samba.tool("group", "addmembers", group, members)
        holdfast = self.connect(samba)
        holdfast.cli("policy", "set", "no-writes", policy("s3:PutObject", effect="Deny"))
        holdfast.cli("group", "set", "temps", "--ldap", f"CN=temps,{USERS}", "--policies", "no-writes")
        ann = SignIn(holdfast, "ann", PASSWORD).credentials
        self.expect(holdfast, "read", ann)

        def hide(verb, hidden):
            """Sets or deletes entries that deny every signed-in account an attribute, or all of them."""
            for name, attribute in hidden:
                entry = f"(OD;;RP;{attribute};;AU)" if attribute else "(D;;RPLCLORC;;;AU)"
                samba.tool("dsacl", verb, f"--objectdn=CN={name},{USERS}", f"--sddl={entry}")

        for hidden in (
            [("temps", MEMBER)],
            [("team", MEMBER)],
            [("team", None)],
            [("temps", MEMBER), ("ann", MEMBER_OF)],
            [("temps", MEMBER), ("ann", TOKEN_GROUPS)],
            [("temps", MEMBER), ("ann", MEMBER_OF), ("ann", TOKEN_GROUPS)],
        ):
            hide("set", hidden)
            self.assertEqual(access(holdfast, SignIn(holdfast, "ann", PASSWORD).credentials), "read", hidden)
            self.assertIn("group temps was not confirmed", holdfast.cli("ldap", "sync", status=1), hidden)
            self.assertEqual(SignIn(holdfast, "bob", PASSWORD).outcome, DENIED, hidden)
            hide("delete", hidden)

        # The group is now really empty. That releases its last member, and keeps nobody out.
        samba.tool("group", "removemembers", "temps", "team")
        holdfast.cli("ldap", "sync")
        self.expect(holdfast, "read write", ann, SignIn(holdfast, "cyd", PASSWORD).credentials)

    def test_samba(self):
        samba = self.enterContext(Samba(stores.HOME / "samba"))
        for name, surname in ("holdfast", "Service"), ("ann", "Lee"), ("bob", "Müller (IT)"):
            samba.tool("user", "create", name, PASSWORD, f"--given-name={name.title()}", f"--surname={surname}")
        for group, members in ("team", "ann"), ("readers", "team,bob"), ("writers", "ann"):
            samba.tool("group", "add", group)
            samba.tool("group", "addmembers", group, members)
        holdfast = self.connect(samba)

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
