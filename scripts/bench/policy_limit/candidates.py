"""The space that the search explores: policies that are costly to evaluate, and texts for a request's headers."""

import itertools
import json
from collections.abc import Iterator
from dataclasses import dataclass, fields, replace
from random import Random
from typing import Any

from aws_clients import Statement, policy_document

BUCKET = "bucket"
BUCKET_ARN = f"arn:aws:s3:::{BUCKET}"
MAX_VALUE_BYTES, MAX_SPECIAL_TOKENS = 4096, 16
# A policy may have 100, and its first statement has two.
WILDCARD_ACTIONS = 98

KEYS = (
    "aws:Referer",
    "aws:username",
    "aws:PrincipalArn",
    "aws:SourceIp",
    "aws:CurrentTime",
    "s3:RequestObjectTag/a",
    "s3:ExistingObjectTag/é",
    "s3:x-amz-copy-source",
    "s3:x-amz-content-sha256",
    "s3:if-match",
)
TOKENS = ("a", "aa", "a" * 30, "é", "/", "?", "?", "*", "*", *(f"${{{key}}}" for key in KEYS))
CHOICES: dict[str, tuple[Any, ...]] = {
    "element": (
        "Resource",
        "NotResource",
        "Action",
        "StringLike",
        "StringEqualsIgnoreCase",
        "NumericEquals",
        "DateEquals",
        "IpAddress",
    ),
    "key": (*KEYS, "s3:RequestObjectTagKeys"),
    "per_statement": (1, 8, 10_000),
    "unit": ("a", "é", "aé", "a/", "1"),
    "header_bytes": (16, 256, MAX_VALUE_BYTES),
    "padding": ("", "tags", "parameters"),
    "is_session": (False, True),
}


@dataclass(frozen=True)
class Candidate:
    """Every policy is filled with Deny statements that nearly apply, so that all of them are evaluated."""

    # The element or the condition operator that has the patterns, and the key of that condition.
    element: str = "Resource"
    key: str = "aws:Referer"
    tokens: tuple[str, ...] = ("*", "a", "?", "a", "?", "a", "?", "a", "?")
    per_statement: int = 10_000
    # Headers and deleted keys repeat it.
    unit: str = "a"
    header_bytes: int = MAX_VALUE_BYTES
    # What fills the rest of the request's head.
    padding: str = ""
    is_session: bool = False

    def text(self, size: int) -> str:
        return self.unit * (size // len(self.unit.encode()))

    def policy(self, size: int, first: Statement, principal: Statement) -> str:
        """At most `size` bytes."""
        statements, values = [{**first, **principal}], self._values()
        left = size - len(policy_document(statements))
        while True:
            chosen: list[str] = []
            left -= _size({**self._statement([]), **principal}) + 1
            for value in itertools.islice(values, self.per_statement):
                if (left := left - _size(value) - 1) < 0:
                    break
                chosen.append(value)
            if not chosen:
                return policy_document(statements)
            statements.append({**self._statement(chosen), **principal})

    def _statement(self, values: list[str]) -> Statement:
        statement: dict[str, Any] = {"Effect": "Deny", "Action": "*", "Resource": "*"}
        if self.element == "Resource":
            return statement | {"Resource": values}
        if self.element == "NotResource":
            return {"Effect": "Deny", "Action": "*", "NotResource": [*values, "*"]}
        if self.element == "Action":
            return statement | {"Action": values, "Condition": {"Bool": {"aws:SecureTransport": "true"}}}
        return statement | {"Condition": {f"ForAnyValue:{self.element}": {self.key: values}}}

    def _values(self) -> Iterator[str]:
        pattern = "".join(self.tokens)
        for number in itertools.count():
            if self.element.endswith("Resource"):
                yield f"{BUCKET_ARN}/{pattern}#*"
            elif self.element == "Action":
                # Each matches s3:GetObjectVersionAttributes, and searches through all other names.
                letters = enumerate("ojcvrin")
                yield ("*t" + "".join(f"*{it}" for bit, it in letters if number % WILDCARD_ACTIONS >> bit & 1) + "*")
            elif self.element == "IpAddress":
                yield f"::{number + 2:x}"
            elif self.element.startswith("String"):
                yield f"{pattern}#{number}*"
            else:
                yield str(number + 2)


# Known bad cases, from which the search starts.
SEEDS = (
    Candidate(),
    Candidate(element="StringLike"),
    Candidate(tokens=("*", "${s3:RequestObjectTag/a}"), header_bytes=16, padding="tags", is_session=True),
    Candidate(element="StringEqualsIgnoreCase", tokens=("${aws:Referer}",) * 4, unit="é"),
    Candidate(element="Action"),
)


def mutate(random: Random, candidate: Candidate) -> Candidate:
    for field in random.sample(fields(Candidate), random.randint(1, 3)):
        if field.name != "tokens":
            candidate = replace(candidate, **{field.name: random.choice(CHOICES[field.name])})
    tokens, at = list(candidate.tokens), random.randint(0, len(candidate.tokens))
    tokens[at : at + random.randint(0, 2)] = random.choices(TOKENS, k=random.randint(0, 3))
    # Every pattern ends with one more wildcard.
    return replace(candidate, tokens=tuple(tokens[: MAX_SPECIAL_TOKENS - 1]))


def _size(value: object) -> int:
    return len(json.dumps(value, separators=(",", ":")))
