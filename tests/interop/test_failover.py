"""The short form of failover.py. Other tests run meanwhile, so it checks no times."""

import failover
from fixtures import Test
from sites import HoldfastSites, MinIOSites


class Failover(Test):
    def test_one_key_works_through_a_switch_there_and_back(self):
        self.assertEqual(failover.run(HoldfastSites(), buckets=4, rounds=1).unlisted, 0)

    def test_the_same_script_runs_against_minio(self):
        failover.run(MinIOSites(), buckets=4, rounds=1)
