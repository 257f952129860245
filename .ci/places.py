"""Checks that CI runs every test exactly once: in each run, or in one slice of the rotation.

The compiled test programs list their tests, once in full and once for each command of .ci/suites. Run it through
`make suite NAME=places`.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

# The suites that reach `.ci/tests` through make, and their modes.
MODES = {"test": "quick", "test-slow": "slow"}
# These check nothing. `make bench ARGS=measure` and `make golden` run them.
NOT_TESTS = {
    "blob::measure::the_cost_of_parity",
    "blob::measure::the_cost_of_uploads_and_reads",
    "golden::make",
    "http::tests::cost::cost_of_the_outer_layer",
    "index::tests::cost::cost",
    "log::tests::load::cost_of_an_entry",
}

# A test program and the name of a test in it.
Test = tuple[str, str]


def commands_of_ci() -> dict[str, list[str]]:
    lines = Path(".ci/suites").read_text().splitlines()
    rows = [[cell.strip() for cell in line.split("|")] for line in lines if line and not line.startswith("#")]
    return {row[0]: row[-1].split() for row in rows if row[1] == "always" or row[1].isdigit()}


def output_of(*command: str) -> str:
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        sys.exit(f"{' '.join(command)} failed:\n{done.stdout[-3000:]}")
    return done.stdout


def listed(*arguments: str) -> Iterator[Test]:
    program = ""
    for line in output_of("env", "CARGO_TERM_COLOR=never", ".ci/tests", *arguments, "--list").splitlines():
        if header := re.fullmatch(r" +Running .*/(\w+)-\w+\)", line):
            program = header[1]
        elif line.endswith(": test"):
            yield program, line.removesuffix(": test")


def rust_places(commands: dict[str, list[str]]) -> dict[Test, list[str]]:
    """The suites that run each test."""
    places: dict[Test, list[str]] = {test: [] for test in listed("all") if test[1] not in NOT_TESTS}
    ignored = set(listed("all", "--ignored"))

    for suite, command in commands.items():
        if suite not in MODES and command[0] != ".ci/tests":
            continue
        arguments = [MODES[suite]] if suite in MODES else command[1:]

        # A listing includes the ignored tests that a run would leave out.
        runs_ignored = arguments[0] in ("faults", "long")
        tests = [test for test in listed(*arguments) if runs_ignored or test not in ignored]
        if not tests:
            sys.exit(f"The suite {suite} selects no test")
        for test in tests:
            places[test].append(suite)
    return places


def kubernetes_places(commands: dict[str, list[str]]) -> dict[Test, list[str]]:
    """The suites that run each part of the Kubernetes test."""
    parts = output_of("env", "PYTHONPATH=tests/compose", sys.executable, "-B", "tests/kube/test.py", "--list-for-ci")
    suites = {suite: command for suite, command in commands.items() if command[0] == ".ci/kube-test"}
    return {("kubernetes", part): [suite for suite in suites if part in suites[suite]] for part in parts.split()}


def unused_python_tests(commands: dict[str, list[str]]) -> Iterator[Path]:
    """The files `test*.py` that no suite, Rust test or `test.py` beside them refers to."""
    words = [word for command in commands.values() for word in command]
    scripts = [Path(word) for word in words if word.startswith(".ci/")]
    callers = [Path("Makefile"), *scripts, *Path("tests/tests").rglob("*.rs")]
    references = " ".join(words) + "".join(caller.read_text() for caller in callers)

    for file in Path("tests").glob("*/test*.py"):
        runner = file.with_name("test.py")
        is_imported = runner.exists() and f"from {file.stem} import " in runner.read_text()
        if not is_imported and str(file.relative_to("tests")) not in references:
            yield file


def main() -> None:
    commands = commands_of_ci()
    places = rust_places(commands) | kubernetes_places(commands)

    misplaced = {test: suites for test, suites in places.items() if len(suites) != 1}
    problems = [f"{' '.join(test)} runs in {' and '.join(suites) or 'no suite'}" for test, suites in misplaced.items()]
    problems += [f"{file} runs in no suite" for file in unused_python_tests(commands)]
    if problems:
        sys.exit("\n".join([*problems, "Give each test one place in .ci/tests or .ci/suites."]))

    print(f"Each of {len(places)} tests has one place.")


if __name__ == "__main__":
    main()
