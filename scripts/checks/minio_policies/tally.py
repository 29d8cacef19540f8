"""Judges the two servers' outcomes of each request, and counts them."""

from collections import Counter

from connection import ALLOWED, DENIED
from differences import Difference
from policy_driver import expect_both_decisions
from reference import explain, is_allowed, is_allowed_by_dulse
from scenario import Caller, Request, Scenario

from expectations import Expectations

MIN_OUTCOME_SHARE = 0.2
# Below this, the shares vary too much to be judged.
MIN_JUDGED_REQUESTS = 1000
DIFFERENT = "different"


class Tally:
    def __init__(self) -> None:
        self.by_caller: dict[str, Counter[str]] = {caller: Counter() for caller in Caller}
        self.by_operation: dict[str, Counter[str]] = {}
        self.differences: Counter[Difference] = Counter()
        self.requests = self.agreed = self.explained = self.violations = 0

    def add(self, scenario: Scenario, request: Request, dulse: str, minio: str) -> str | None:
        """Returns the violation, if there is one."""
        self.requests += 1
        for counts in self.by_caller[scenario.caller], self.by_operation.setdefault(request.operation.name, Counter()):
            counts[dulse] += 1
            counts[DIFFERENT] += dulse != minio
        documented = ALLOWED if is_allowed_by_dulse(scenario, request) else DENIED
        predicted = ALLOWED if is_allowed(scenario, request, tuple(Difference)) else DENIED
        if (dulse, minio) != (documented, predicted):
            self.violations += 1
            return f"{request}\n    dulse: {dulse}, expected {documented}; MinIO: {minio}, expected {predicted}"
        if dulse == minio:
            self.agreed += 1
        else:
            self.explained += 1
            # Without a difference between MinIO and AWS, the cause is the address that dulse does not know.
            self.differences.update(explain(scenario, request) or [Difference.FORWARDED_ADDRESS])
        return None

    def expect_varied(self, expect: Expectations) -> None:
        for caller, counts in self.by_caller.items():
            if counts[ALLOWED] + counts[DENIED] >= MIN_JUDGED_REQUESTS:
                expect_both_decisions(expect, f"requests under a {caller}", counts, MIN_OUTCOME_SHARE)

    def print(self) -> None:
        for rows in self.by_caller, dict(sorted(self.by_operation.items())):
            print(f"\n{'':28}{'dulse allowed':>15}{'dulse denied':>15}{'MinIO differs':>15}")
            for name, counts in rows.items():
                print(f"{name:28}{counts[ALLOWED]:15}{counts[DENIED]:15}{counts[DIFFERENT]:15}")
        print("\nRequests that each difference explains, alone or with others:")
        for difference in Difference:
            print(f"{self.differences[difference]:6}  {difference}")
        print(
            f"\n{self.requests} requests: {self.agreed} with the same decision, "
            f"{self.explained} with an explained difference, {self.violations} violations"
        )
