"""Sign-in and revocation with OpenLDAP. Each test has a directory and a cluster of its own."""

import json
from concurrent.futures import ThreadPoolExecutor

import minio.credentials
import stores
from directory import BUCKET, DENIED, UNAVAILABLE, DirectoryTest, SignIn, access, policy
from harness.clients import http_pool
from harness.ports import free_port
from slapd import CONTRACTORS, GROUPS, PEOPLE, SERVICE, SUFFIX, create_certificate, group_dn, password_of, user_dn


class Ldap(DirectoryTest):
    def with_directory(self, slapd, **variables):
        return self.holdfast(slapd.holdfast_variables() | variables, group_dn("readers"), group_dn("writers").upper())

    def test_access_follows_the_directory(self):
        slapd = self.slapd()
        holdfast = self.with_directory(slapd, HOLDFAST_LDAP_SYNC_INTERVAL="1s")
        provider = minio.credentials.LdapIdentityProvider(holdfast.url, "ann", password_of("ann"), http_client=http_pool())
        client = minio.Minio(f"127.0.0.1:{holdfast.port}", secure=False, region="us-east-1", credentials=provider, http_client=http_pool())
        self.assertEqual(client.get_object(BUCKET, "object").read(), b"data")
        ann, bob = (SignIn(holdfast, "ANN", password_of("ann")).credentials, self.key(holdfast, "ann")), SignIn(holdfast, "bob").credentials
        self.assertEqual([access(holdfast, each) for each in (*ann, bob)], ["read write", "read write", "read"])

        slapd.leave("writers", "ann")
        self.expect(holdfast, "read", *ann)
        slapd.move(user_dn("ann"), user_dn("ann.lee", CONTRACTORS))
        slapd.join("writers", "ann.lee", CONTRACTORS)
        self.expect(holdfast, "write", *ann)
        slapd.delete(user_dn("ann.lee", CONTRACTORS))
        self.expect(holdfast, "", *ann)

        # The group `readers` still lists the DN, which a new employee now gets.
        slapd.add_user("ann")
        self.assertEqual(SignIn(holdfast, "ann").outcome, DENIED)
        holdfast.cli("ldap", "sync")
        self.assertEqual([access(holdfast, each) for each in (*ann, bob)], ["", "", "read"])
        holdfast.cli("user", "remove", "ann")
        self.expect(holdfast, "read", SignIn(holdfast, "ann").credentials)
        self.assertEqual([access(holdfast, each) for each in ann], ["", ""])

    def test_refused_sign_ins(self):
        slapd = self.slapd(bind_anon_dn=True)
        self.assertEqual(slapd.client("ldapwhoami", bind=(user_dn("ann"), "")).returncode, 0, "the server accepts an empty password")
        for name in "twin", "a*b(c)\\", "local":
            slapd.add_user(name)
            slapd.join("readers", name)
        slapd.add_user("twin", CONTRACTORS)
        holdfast = self.with_directory(slapd)
        holdfast.cli("user", "set", "local")

        self.assertEqual(SignIn(holdfast, "ann", "").outcome, (400, "MissingParameter"))
        attempts = [("ann", "wrong"), ("ann", " "), ("ann", "\0"), ("nobody", None), ("cyd", None), ("twin", None), ("local", None)]
        attempts += [(name, password_of("ann")) for name in ("an*", "ann)(uid=ann", "\\61nn", "ann\0", user_dn("ann"))]
        with ThreadPoolExecutor(len(attempts)) as pool:
            responses = list(pool.map(lambda attempt: SignIn(holdfast, *attempt), attempts))
        for attempt, response in zip(attempts, responses):
            self.assertEqual((response.outcome, response.message), (DENIED, responses[0].message), attempt)
        self.assertEqual(access(holdfast, SignIn(holdfast, "a*b(c)\\").credentials), "read")
        namesake = stores.file_with("[[users]]\nname='a*b(c)\\'")
        self.assertIn("comes from the LDAP directory", holdfast.cli("provision", namesake, status=1))
        self.assertNotIn("password of", (stores.HOME / f"{holdfast.name}.log").read_text())

    def test_a_failing_directory_changes_nothing(self):
        slapd = self.slapd()
        audit = slapd.folder / "audit.log"
        holdfast = self.with_directory(slapd, HOLDFAST_AUDIT_LOG=str(audit))
        ann = SignIn(holdfast, "ann").credentials, self.key(holdfast, "ann")
        holdfast.cli("ldap", "sync")
        users, searches = holdfast.cli("user", "list"), slapd.log.read_text().count(" SRCH ")
        self.assertEqual([access(holdfast, each) for each in ann], ["read write"] * 2)
        self.assertEqual(slapd.log.read_text().count(" SRCH "), searches, "S3 requests do not use the directory")

        def nothing_changes():
            holdfast.cli("ldap", "sync", status=1)
            self.assertEqual(holdfast.cli("user", "list"), users)
            self.assertEqual([access(holdfast, each) for each in ann], ["read write"] * 2)

        with ThreadPoolExecutor() as pool, slapd.frozen():
            waiting = pool.submit(SignIn, holdfast, "bob")
            self.assertEqual([access(holdfast, each) for each in ann * 5], ["read write"] * 10)
            self.assertEqual(waiting.result().outcome, UNAVAILABLE)
        slapd.stop()
        self.assertEqual(SignIn(holdfast, "ann").outcome, UNAVAILABLE)
        nothing_changes()

        # Ann has three groups, of which the server now sends one. Of the two entries named bob, it also sends one.
        slapd.restart(size_limit=1)
        slapd.add(f"cn=other,{user_dn('cyd')}", objectClass="inetOrgPerson", sn="other", uid="bob")
        self.assertEqual([SignIn(holdfast, name).outcome for name in ("ann", "bob")], [DENIED, DENIED])
        nothing_changes()
        slapd.restart(size_limit="unlimited")
        holdfast.cli("ldap", "sync")
        self.assertEqual(access(holdfast, SignIn(holdfast, "ann").credentials), "read write")
        syncs = lambda: [json.loads(line)["result"] for line in audit.read_text().splitlines() if '"ldap sync"' in line]
        stores.until(lambda: self.assertEqual(syncs(), ["done", "failed", "failed", "done"]))

    def test_reorganizing_groups_never_widens_access(self):
        slapd = self.slapd()
        holdfast = self.with_directory(slapd)
        holdfast.cli("policy", "set", "no-write", policy("s3:PutObject", effect="Deny"))
        holdfast.cli("group", "set", "others", "--ldap", group_dn("others"), "--policies", "no-write")
        slapd.join("writers", "bob")
        ann, bob = (SignIn(holdfast, name).credentials for name in ("ann", "bob"))

        def synchronize(expected, status=0):
            output = holdfast.cli("ldap", "sync", status=status)
            stores.until(lambda: self.assertEqual([access(holdfast, each) for each in (ann, bob)], expected))
            return output

        # The mapping follows the group, and not the next one with its name.
        unit = slapd.add(f"ou=project,{GROUPS}", objectClass="organizationalUnit")
        moved = f"cn=external,{unit}"
        slapd.move(group_dn("others"), moved)
        slapd.add_group("others", "bob")
        synchronize(["read", "read write"])
        self.assertIn(moved, holdfast.cli("group", "list", "-o", "json"))

        slapd.restart(hidden=[moved])
        self.assertIn("group others was not confirmed", synchronize(["read", "read write"], status=1))
        self.assertIn('the mapped group "others"', holdfast.cli("cluster", "status", status=3))

        # The lost group does not hold up Ann's other groups, and its denial reaches Bob, who is in its successor.
        slapd.restart(hidden=[])
        slapd.delete(moved)
        slapd.delete(unit)
        slapd.leave("readers", "ann")
        synchronize(["", "read"], status=1)
        self.assertEqual(access(holdfast, SignIn(holdfast, "ann").credentials), "")

        holdfast.cli("group", "set", "others", "--ldap", group_dn("others"))
        synchronize(["write", "read"])
        self.assertNotIn("LDAP", holdfast.cli("cluster", "status"))

        outside = slapd.add(f"cn=outside,{SUFFIX}", objectClass="groupOfNames", member=user_dn("ann"))
        for dn, reason in (group_dn("misspelled"), "does not exist"), (outside, "is outside"), (GROUPS, "cannot match"):
            holdfast.cli("group", "set", "wrong", "--ldap", dn)
            self.assertIn(reason, holdfast.cli("ldap", "sync", status=1))

    def test_ended_accounts_lose_their_keys(self):
        slapd = self.slapd()
        holdfast = self.with_directory(slapd)
        unit = slapd.add(f"ou=unit,{PEOPLE}", objectClass="organizationalUnit")
        ends = {
            "ended": lambda dn: slapd.set(dn, "pwdEndTime", "20200101000000Z"),
            "locked": lambda dn: slapd.set(dn, "pwdAccountLockedTime", "00000101000000Z"),
            "expired": lambda dn: slapd.set(dn, "shadowExpire", "1"),
            "last": lambda dn: (slapd.delete(dn), slapd.delete(unit)),
        }
        for name, end in ends.items():
            base = unit if name == "last" else PEOPLE
            dn = slapd.add_user(name, base, objectClass=["inetOrgPerson", "shadowAccount"])
            slapd.join("readers", name, base)
            credentials = SignIn(holdfast, name).credentials, self.key(holdfast, name)
            self.expect(holdfast, "read", *credentials)
            end(dn)
            holdfast.cli("ldap", "sync")
            self.expect(holdfast, "", *credentials)

    def test_rotated_files_are_read_again(self):
        slapd = self.slapd(tls=True)
        holdfast = self.with_directory(slapd, HOLDFAST_LDAP_CA=str(slapd.ca))
        holdfast.cli("ldap", "sync")

        slapd.set(SERVICE, "userPassword", "rotated")
        self.assertIn("rejected ldap-bind-dn", holdfast.cli("ldap", "sync", status=1))
        self.assertIn("LDAP synchronization failed", holdfast.cli("cluster", "status", status=3))
        slapd.password_file.write_text("rotated\n")
        holdfast.cli("ldap", "sync")

        ca, certificate, key = create_certificate(slapd.folder, "next")
        slapd.restart(certificate=certificate, key=key)
        holdfast.cli("ldap", "sync", status=1)
        slapd.ca.write_text(ca.read_text())
        holdfast.cli("ldap", "sync")

    def test_tls_is_verified(self):
        slapd = self.slapd(tls=True)
        trusted = {"HOLDFAST_LDAP_CA": str(slapd.ca)}
        holdfast = self.with_directory(slapd, **trusted)
        wrong = {"HOLDFAST_LDAP_CA": str(create_certificate(slapd.folder, "wrong")[0])}
        closed = free_port()

        def sign_in_at_gateway(name, url, ca):
            variables = slapd.holdfast_variables() | ca | {"HOLDFAST_LDAP_URL": url}
            gateway = stores.Holdfast(f"{self.bucket}-{name}", gateway_of=holdfast, **variables)
            gateway.start()
            self.addCleanup(gateway.kill)
            stores.until(gateway.s3.list_buckets)
            return SignIn(gateway, "ann").outcome

        self.assertEqual(sign_in_at_gateway("starttls", slapd.url, wrong), UNAVAILABLE)
        self.assertEqual(sign_in_at_gateway("ldaps", slapd.ldaps_url, wrong), UNAVAILABLE)
        self.assertNotIn('BIND dn="uid=ann', slapd.log.read_text())
        self.assertEqual(sign_in_at_gateway("second", f"ldaps://127.0.0.1:{closed},{slapd.ldaps_url}", trusted), (200, None))
        self.assertEqual(SignIn(holdfast, "ann").outcome, (200, None))
        self.assertNotRegex(slapd.log.read_text(), r'BIND dn="(uid=ann|cn=service).* ssf=0\n', "a password was sent in clear")
        slapd.restart(tls=False)
        self.assertEqual(SignIn(holdfast, "ann").outcome, UNAVAILABLE)
