"""The differential test against MinIO, and the table of differences in docs/results/conformance.md."""

import sys

import differential
from differential import table
from differential.comparison import Result
from fixtures import Test


class Differential(Test):
    def test_every_difference_from_minio_is_documented(self):
        results = differential.compare()
        print(f"\nCompared with MinIO, {differential.summary(results)}", file=sys.stderr)
        if problems := table.problems(results, table.listed()):
            self.fail("\n".join(["docs/results/conformance.md does not match:", *problems]))

    def test_the_table_must_match_in_both_directions(self):
        results = [Result("a-1", "refused", []), Result("a-2", "different", []), Result("b", "same", [])]
        right = [("a-1", "refused"), ("a-2", "different")]
        self.assertEqual(table.problems(results, right), [])
        for wrong in right[:1], [("a-*", "refused")], [*right, ("b", "refused")], [*right, ("c", "refused")]:
            self.assertEqual(len(table.problems(results, wrong)), 1, wrong)
