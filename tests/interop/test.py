"""Tests Holdfast with real MinIO, SeaweedFS, Garage, Vault, OpenBao, NATS, Redis, `mc`, `aws` and `openssl`, which must all be in PATH,
and with the OpenLDAP that `.ci/tools` unpacks.

`make suite NAME=interop` runs this file. It takes the arguments of unittest, such as `Import` or `-k region`.
The arguments `outage` and `failover` run the comparisons in outage.py and failover.py instead of the tests, and
`differential` shows how Holdfast differs from MinIO.
"""

import sys
import unittest
from concurrent.futures import ThreadPoolExecutor, as_completed

import differential
import failover
import fixtures
import outage
from stores import keep_logs
from test_backup import Backup  # noqa: F401
from test_brokers import Brokers  # noqa: F401
from test_clients import Clients  # noqa: F401
from test_differential import Differential  # noqa: F401
from test_events import Events  # noqa: F401
from test_extensions import Extensions  # noqa: F401
from test_failover import Failover  # noqa: F401
from test_import import Import  # noqa: F401
from test_kms import Kms, KmsOpenBao  # noqa: F401
from test_ldap import Ldap  # noqa: F401
from test_ldap_minio import LdapMinio  # noqa: F401
from test_mc_admin import McAdmin  # noqa: F401
from test_mc_replicate import McReplicate  # noqa: F401
from test_migrate import Migration  # noqa: F401
from test_records import Records  # noqa: F401
from test_remote import Remote  # noqa: F401
from test_replication import Replication  # noqa: F401

# Most tests spend their time waiting for a cutover.
CONCURRENCY = 12


class Recording(list):
    """Records the calls to a test result, so that the output of concurrent tests is not interleaved."""

    def __getattr__(self, name):
        return lambda *arguments: self.append((name, arguments))


def flatten(suite):
    return [test for each in suite for test in flatten(each)] if isinstance(suite, unittest.TestSuite) else [suite]


class ConcurrentRunner(unittest.TextTestRunner):
    def run(self, suite):
        def run_all(result):
            fixtures.start()
            pool = ThreadPoolExecutor(CONCURRENCY)
            try:
                for future in as_completed([pool.submit(test.run, Recording()) for test in flatten(suite)]):
                    for name, arguments in future.result():
                        getattr(result, name)(*arguments)
                    if result.shouldStop:
                        break
            finally:
                pool.shutdown(cancel_futures=True)

        result = super().run(run_all)
        if not result.wasSuccessful():
            self.stream.writeln(f"The servers' logs are in {keep_logs()}")
        return result


if __name__ == "__main__":
    if sys.argv[1:] == ["outage"]:
        sys.exit(outage.main())
    if sys.argv[1:2] == ["differential"]:
        sys.exit(differential.main(sys.argv[2:]))
    if sys.argv[1:2] == ["failover"]:
        sys.exit(failover.main(sys.argv[2:]))
    unittest.main(testRunner=ConcurrentRunner, verbosity=2)
