"""Sends the same `mc admin` commands and requests to dulse and MinIO, and then imports that MinIO's users.

    scripts/check mc-admin [--seed N] [--changes N]

    --seed N     seed of the random commands and requests (default 1)
    --changes N  how many random commands follow the tour of all subcommands (default 30)

A command must have the same exit status and output on both, and every key that ever existed must get the same
decisions. The exceptions are the rules in mc_rules.py, and each of them must be observed.

After `dulse s3 import --users` into an empty dulse, every key must get MinIO's decisions without exception, and a
second import must change nothing. No secret key or session token may be in a log or in the import's output.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MINIO and
MC name MinIO's server and client; missing ones are installed with micromamba.
"""

import argparse
import itertools
import json
import re
from collections import Counter
from collections.abc import Iterable
from random import Random
from urllib.parse import quote

import mc_sequence
from connection import ALLOWED, DENIED
from mc_policies import BYSTANDER, REQUESTS, Request
from mc_rules import Rule
from mc_sequence import Step
from mc_server import Server
from policy_driver import Stores, drive, expect_both_decisions

from aws_clients import Credentials, assume_role, client
from dulse_process import Dulse
from entry import positive
from expectations import Expectations

# After each command: for each key that it names, and among all keys.
SAMPLE = 8
MIN_SHARE = 0.1
NEW_SECRET = re.compile(r"(?:user add \S+|--access-key|edit \S+) (\S+) (?:--secret-key )?(\S+-secret\S*)")
LISTINGS = ("user ls root", "group ls root", "policy ls root", "policy entities root", "accesskey ls root --all")


class Comparison:
    def __init__(self, dulse: Server, minio: Server, random: Random, expect: Expectations) -> None:
        self.dulse, self.minio, self.random, self.expect = dulse, minio, random, expect
        # Replaced secrets and deleted keys stay.
        self.keys: list[Credentials] = []
        self.commands, self.decisions = 0, Counter[str]()
        self.rules: set[Rule] = set()

    def run(self, steps: Iterable[Step], sends_requests: bool = True) -> None:
        for step in steps:
            self.compare_results(step)
            if (found := NEW_SECRET.search(step.command)) and Credentials(found[1], found[2]) not in self.keys:
                self.keys.append(Credentials(found[1], found[2]))
            if step.rule:
                self.rules.add(step.rule)
                for name, twin in step.twins.items():
                    self.compare_with_twin(step, self.latest(name), self.latest(twin))
            elif sends_requests:
                self.compare_decisions(f"after `{step.command}`", self.dulse, self.sample(step))

    def compare_results(self, step: Step) -> None:
        ours, theirs = self.dulse.admin(step.command), self.minio.admin(step.command)
        self.commands += 1
        if step.error is not None:
            is_met = all(not result.succeeded and step.error in result.output for result in (ours, theirs))
        elif step.prints is not None:
            is_met = ours.succeeded and step.prints in ours.output
        elif step.rule and not step.twins:
            is_met = theirs.succeeded and not ours.succeeded
        else:
            is_met = ours.succeeded and theirs.succeeded and ours.meaning() == theirs.meaning()
        if not is_met:
            self.expect.fail(f"mc admin {step.command}\n  dulse: {ours}\n  MinIO: {theirs}")

    def latest(self, name: str) -> Credentials:
        return next(key for key in reversed(self.keys) if key.access_key == name)

    def sample(self, step: Step) -> list[tuple[Credentials, Request]]:
        named = [key for key in self.keys if key.access_key in step.command.split()]
        keys = named * SAMPLE + self.random.choices(self.keys, k=SAMPLE)
        return [(key, self.random.choice(REQUESTS)) for key in keys]

    def everything(self) -> Iterable[tuple[Credentials, Request]]:
        return itertools.product(self.keys, REQUESTS)

    def compare_decisions(self, when: str, dulse: Server, pairs: Iterable[tuple[Credentials, Request]]) -> None:
        for key, request in pairs:
            ours, theirs = dulse.decide(key, request), self.minio.decide(key, request)
            self.decisions[DENIED if theirs == DENIED else ALLOWED] += 1
            if ours != theirs:
                self.expect.fail(f"{when}, {request} by {key.access_key}: {ours} by dulse, {theirs} by MinIO")

    def compare_with_twin(self, step: Step, key: Credentials, twin: Credentials) -> None:
        def allowed(server: Server, caller: Credentials) -> list[str]:
            return [str(request) for request in REQUESTS if server.decide(caller, request) != DENIED]

        what, expected = f"after `{step.command}`, {key.access_key}", allowed(self.minio, twin)
        self.expect.equal(f"{what} on dulse", allowed(self.dulse, key), expected)
        self.expect.equal(f"{what} differs on MinIO", allowed(self.minio, key) != expected, True)

    def generate_key(self, server: Server) -> Credentials:
        """The server chooses its name and secret."""
        created = json.loads(server.mc.run("admin", "accesskey", "create", "root", BYSTANDER, "--json"))
        key = Credentials(created["accessKey"], created["secretKey"])
        self.expect.equal("a generated key", server.decide(key, Request("GET", "app-logs/a")), ALLOWED)
        return key


def run_sequence(comparison: Comparison, seed: int, changes: int) -> None:
    generator = mc_sequence.Generator(Random(seed))
    comparison.run(mc_sequence.setup(), sends_requests=False)
    comparison.run(mc_sequence.tour())
    comparison.run(generator.step() for _ in range(changes))
    comparison.run(mc_sequence.one_key_for_each_rewritten_policy(), sends_requests=False)
    comparison.compare_decisions("after the sequence", comparison.dulse, comparison.everything())
    comparison.run(mc_sequence.ending())
    comparison.expect.equal("rules that were not observed", set(Rule) - comparison.rules, set())


def import_users(comparison: Comparison, stores: Stores, dulse: Dulse, destination: Server) -> str:
    """Returns what both imports printed."""
    expect = comparison.expect

    def run_import() -> tuple[list[str], str]:
        done = stores.import_into(dulse, "--users")
        if done.returncode:
            expect.fail(f"the import exited with {done.returncode}:\n{done.stdout}{done.stderr[-2000:]}")
        return re.findall(r"(?m)^(?:policy|group|user|service account) \S+: .*", done.stdout), done.stdout + done.stderr

    def identities() -> list[list[str]]:
        return [sorted(destination.mc.run("admin", *command.split(), "--json").splitlines()) for command in LISTINGS]

    first, first_output = run_import()
    expect.contains("the first import", first_output, "policy writeonly: copied as minio-writeonly")
    before = identities()
    second, second_output = run_import()
    # A notice describes the policy, so every import repeats it.
    repeated = [line if ": stricter than" in line else f"{line.partition(':')[0]}: unchanged" for line in first]
    expect.equal("the second import", second, repeated)
    untimed = [re.sub(r'"timestamp":"[^"]*"', "", str(listings)) for listings in (identities(), before)]
    expect.equal("the identities after the second import", *untimed)
    comparison.compare_decisions("after the import", destination, comparison.everything())
    print(f"imported {len(first)} identities")
    return first_output + second_output


def use_session(comparison: Comparison, server: Server) -> Credentials:
    session = assume_role(client("sts", server.endpoint.s3.address, comparison.latest("admin")), 900)
    decisions = {server.decide(session, request) for request in REQUESTS}
    comparison.expect.equal("decisions that a session never got", {ALLOWED, DENIED} - decisions, set())
    return session


def start_logging_dulse(stores: Stores, name: str) -> Dulse:
    return stores.start_dulse(name, f"--s3-access-log={stores.scratch / name}.access", settings={"RUST_LOG": "debug"})


def expect_no_secrets(expect: Expectations, texts: dict[str, str], keys: Iterable[Credentials]) -> None:
    secrets = {secret for key in keys for secret in (key.secret_key, key.session_token) if secret}
    for name, text in texts.items():
        expect.equal(f"{name} is empty", not text, False)
        expect.equal(f"secrets in {name}", {it for it in secrets if it in text or quote(it, safe="") in text}, set())


def compare(options: argparse.Namespace, stores: Stores, expect: Expectations) -> None:
    dulse = start_logging_dulse(stores, "dulse")
    ours, theirs = Server(dulse, stores.mc_program), Server(stores.minio, stores.mc_program)
    ours.store_objects()
    theirs.store_objects()
    comparison = Comparison(ours, theirs, Random(options.seed), expect)
    run_sequence(comparison, options.seed, options.changes)
    others = [Credentials(*dulse.key), comparison.generate_key(ours)]
    comparison.keys.append(comparison.generate_key(theirs))
    # It writes the rest of its access log.
    dulse.stop()

    dulse = start_logging_dulse(stores, "destination")
    destination = Server(dulse, stores.mc_program)
    texts = {"the import's output": import_users(comparison, stores, dulse, destination)}
    others.append(use_session(comparison, destination))
    dulse.stop()

    for name in ("dulse.log", "dulse.access", "destination.log", "destination.access"):
        texts[name] = (stores.scratch / name).read_text(errors="replace")
    expect_no_secrets(expect, texts, comparison.keys + others)
    expect_both_decisions(expect, "requests", comparison.decisions, MIN_SHARE)
    print("differences that a rule explains:", *(rule for rule in Rule if rule in comparison.rules), sep="\n  ")
    print(f"{comparison.commands} commands, {len(comparison.keys)} keys, {dict(comparison.decisions)}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check mc-admin")
    parser.add_argument("--changes", type=positive(int), default=30)
    drive(parser, compare)


if __name__ == "__main__":
    main()
