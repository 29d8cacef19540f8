"""Compares the failures of Ceph's S3 tests with the reasons in s3_tests_reasons.toml."""

import tomllib
from collections import Counter
from pathlib import Path

REASONS = Path(__file__).with_suffix(".toml")


def check_reasons(passed: set[str], failed: set[str], is_complete: bool) -> int:
    """Prints the number of failures for each reason, then each mismatch. Returns the number of mismatches."""
    groups = tomllib.loads(REASONS.read_text(encoding="utf-8"))["failures"]
    for group in groups:
        if count := len(failed.intersection(group["tests"])):
            print(f"{count:4}  {group['reason']}")
    listed = Counter(test for group in groups for test in group["tests"])
    expected = {test for group in groups if not group.get("only_with_website") for test in group["tests"]}
    mismatches = {
        "fails without a reason": failed - listed.keys(),
        "passes, but has a reason": passed & listed.keys(),
        "has several reasons": {test for test, count in listed.items() if count > 1},
        "has a reason, but did not run": expected - passed - failed if is_complete else set(),
    }
    for problem, tests in mismatches.items():
        for test in sorted(tests):
            print(f"FAILED {test} {problem}: see {REASONS.name}")
    return sum(map(len, mismatches.values()))
