"""python3 -B -m unittest discover -s scripts/runner -t scripts"""

import contextlib
import io
import os
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from . import members
from .check import SCRIPTS, Check, NoSmall, Small
from .comparison import Cost, Measurement, compare
from .inputs import digest_of_check, digest_of_product
from .plans import Planner
from .soak import run_soak
from .suite import Skip, Step, run_suite
from .table import CHECKS
from .unoptimized import measures, refuse_unoptimized


def setUpModule():
    # Checks are stopped by SIGINT, which a background job ignores. The command line installs a handler too.
    inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
    unittest.addModuleCleanup(signal.signal, signal.SIGINT, inherited)


def shell(script, is_alone=False):
    return Step("", ["sh", "-c", script], is_alone)


class SuiteTest(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.source = self.directory / "source"
        self.source.write_text("1")

    def run_fakes(self, limit_s=60, resumes=True, **scripts):
        """Returns the exit status and the names of the checks that ran."""
        ran = self.directory / "ran"
        ran.write_text("")
        plan = {
            name: script if isinstance(script, Skip) else shell(f"echo {name} >>{ran}; {script}")
            for name, script in scripts.items()
        }
        with contextlib.redirect_stdout(io.StringIO()) as output:
            status = run_suite(plan, self.directory, 1, limit_s, lambda _: self.source.read_text(), resumes)
        self.output = output.getvalue()
        return status, ran.read_text().split()

    def test_a_failure_fails_the_suite_and_only_it_is_repeated(self):
        self.assertEqual(self.run_fakes(a="echo cause >&2; exit 3", b="true"), (1, ["a", "b"]))
        self.assertRegex(self.output, "cause\nFAILED +a +exit status 3")
        self.assertEqual(self.run_fakes(a="echo repaired", b="true"), (0, ["a"]))
        logs = [(self.directory / name).read_text() for name in ("a.1.log", "a.log")]
        self.assertEqual(logs, ["cause\n", "repaired\n"])

    def test_a_repetition_that_fails_revokes_the_pass(self):
        self.run_fakes(a="true")
        self.assertEqual(self.run_fakes(resumes=False, a="false"), (1, ["a"]))
        self.assertEqual(self.run_fakes(a="false"), (1, ["a"]))

    def test_an_interrupted_suite_resumes_at_the_interrupted_check(self):
        interrupt = f"sleep 0.2; kill -INT {os.getpid()}; exec sleep 60"
        self.assertEqual(self.run_fakes(a="true", b=interrupt, c="true"), (130, ["a", "b"]))
        self.assertEqual(self.run_fakes(a="true", b="true", c="true"), (0, ["b", "c"]))

    def test_a_pass_does_not_count_if_the_sources_have_changed(self):
        self.assertEqual(self.run_fakes(a=f"echo 2 >{self.source}"), (1, ["a"]))
        self.assertEqual(self.run_fakes(a="true"), (0, ["a"]))
        self.source.write_text("3")
        self.assertEqual(self.run_fakes(a="true"), (0, ["a"]))

    def test_a_check_that_hangs_fails(self):
        self.assertEqual(self.run_fakes(limit_s=0.1, a="exec sleep 60")[0], 1)

    def test_a_skip_is_listed_and_does_not_count_as_a_pass(self):
        self.assertEqual(self.run_fakes(a=Skip("needs root")), (1, []))
        self.assertEqual(self.run_fakes(a=Skip("needs root"), b="true"), (0, ["b"]))
        self.assertRegex(self.output, "skipped +a +needs root")
        self.assertEqual(self.run_fakes(a="true"), (0, ["a"]))

    def test_a_required_check_that_cannot_run_fails_the_suite(self):
        self.assertEqual(self.run_fakes(a=Skip("needs root", fails=True), b="true"), (1, ["b"]))

    def test_nothing_runs_beside_a_step_that_is_alone(self):
        script = f"mkdir {self.directory}/lock && sleep 0.5 && rmdir {self.directory}/lock"
        for is_alone, status in ((True, 0), (False, 1)):
            plan = {"a": shell(script), "b": shell(script, is_alone), "c": shell(script)}
            with contextlib.redirect_stdout(io.StringIO()):
                self.assertEqual(run_suite(plan, self.directory, 2, 60, lambda _: "", resumes=False), status)


class SoakTest(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def logs(self, label):
        return [log.read_text() for log in self.directory.glob(f"{label}*.log")]

    def test_a_seeded_check_is_repeated_with_new_seeds_until_it_fails(self):
        seeded = {"a": shell(f"echo $SEED; test ! -e {self.directory}/a.2.log")}
        self.assertEqual(run_soak(seeded, {"b": shell("true")}, self.directory, 60), 1)
        self.assertEqual((len(set(self.logs("a"))), len(self.logs("b"))), (3, 1))

    def test_the_end_of_the_time_neither_passes_nor_fails_a_check(self):
        began = time.monotonic()
        self.assertEqual(run_soak({"a": shell("exec sleep 60")}, {}, self.directory, 0.2), 1)
        second_hangs = shell(f"test ! -e {self.directory}/b.1.log || exec sleep 60")
        self.assertEqual(run_soak({"b": second_hangs}, {}, self.directory, 2), 0)
        self.assertLess(time.monotonic() - began, 60)


class ComparisonTest(unittest.TestCase):
    def failure(self, released, *current):
        with contextlib.redirect_stdout(io.StringIO()):
            return compare(lambda: released, iter(current).__next__)

    def costing(self, value, noise=0, is_correct=True):
        return Measurement(is_correct, {"start, s": Cost(value, noise)})

    def test_a_cost_fails_if_it_has_doubled_in_every_round(self):
        self.assertIsNone(self.failure(self.costing(1), self.costing(1.9)))
        self.assertIsNone(self.failure(self.costing(1), *map(self.costing, (5, 5, 1))))
        self.assertIn("start, s", self.failure(self.costing(1), *map(self.costing, (2, 3, 2))))

    def test_noise_is_not_compared(self):
        self.assertIsNone(self.failure(self.costing(0.1, noise=1), self.costing(1.5, noise=1)))

    def test_only_a_wrong_result_of_this_tree_fails(self):
        self.assertTrue(self.failure(self.costing(1), self.costing(1, is_correct=False)))
        self.assertIsNone(self.failure(self.costing(1, is_correct=False), self.costing(1)))

    def test_it_fails_if_nothing_was_compared(self):
        self.assertTrue(self.failure(Measurement(False, {}), self.costing(1)))


class UnoptimizedTest(unittest.TestCase):
    def setUp(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.optimized, self.unoptimized = str(directory / "release"), str(directory / "debug")
        for path, suffix in ((self.optimized, ""), (self.unoptimized, " unoptimized")):
            Path(path).write_text(f"#!/bin/sh\necho 'dulse 0.2.0 (abcd1234){suffix}'\n")
            os.chmod(path, 0o755)

    def is_measured(self, line):
        name, *arguments = line.split()
        return measures(name, arguments)

    def test_benchmarks_measure_with_any_arguments(self):
        for line in ("start-time", "peers --rounds 1", "memory-limit", "s3-import --objects 9 benchmark"):
            self.assertTrue(self.is_measured(line), line)
        self.assertTrue(self.is_measured("side-by-side pages --only night"))

    def test_fault_checks_saved_results_and_benchmarks_that_build_do_not(self):
        for line in (
            "operator",
            "s3-import cut-over",
            "peers --from-json=a",
            "first-run --before HEAD",
            "side-by-side",
        ):
            self.assertFalse(self.is_measured(line), line)

    def test_no_small_form_measures(self):
        for name, check in CHECKS.items():
            if isinstance(check.small, Small):
                self.assertFalse(self.is_measured(f"{name} {check.small.arguments}"), name)

    def test_each_way_to_name_a_binary_is_refused_by_its_name(self):
        for setting, arguments, environment in (
            ("DULSE", [], {"DULSE": self.unoptimized}),
            ("RELEASED_DULSE", [], {"DULSE": self.optimized, "RELEASED_DULSE": self.unoptimized}),
            ("--before", ["--before", self.unoptimized], {}),
            ("--before", [f"--before={self.unoptimized}"], {}),
        ):
            with self.assertRaisesRegex(SystemExit, f"^{setting} names an unoptimized .*cargo build --release"):
                refuse_unoptimized(arguments, environment)
        refuse_unoptimized(["--before", self.optimized], {"DULSE": self.optimized, "RELEASED_DULSE": "/absent"})

    def test_the_command_refuses_before_it_starts_a_benchmark(self):
        for line in ("start-time", "benchmarks start-time", "side-by-side start-time"):
            command, environment = [SCRIPTS / "check", *line.split()], os.environ | {"DULSE": self.unoptimized}
            done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
            self.assertEqual((done.returncode, done.stdout), (1, ""), line)
            self.assertIn("DULSE names an unoptimized build", done.stderr)


class InputsTest(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "-q"], cwd=self.root, env={"PATH": os.environ["PATH"]}, check=True)
        self.check = Check("own.sh", Small(), reads="docs/read.md")
        self.counts("scripts/own.sh", "python3 scripts/checks/own.py")
        self.counts("scripts/checks/own.py", "import sibling\nfrom used import name\nfrom flows import first")
        self.counts("src/main.rs")

    def digests(self):
        return digest_of_product(self.root, None), digest_of_check(self.root, self.check)

    def counts(self, name, line="more"):
        before, path = self.digests(), self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            print(line, file=file)
        return self.digests() != before

    def test_sources_and_what_a_check_uses_count(self):
        beside = ["own.py", "own.toml", "sibling.py", "flows/__init__.py", "flows/first.py"]
        for name in ("src/main.rs", "docs/read.md", "scripts/lib/used.py", *(f"scripts/checks/{it}" for it in beside)):
            self.assertTrue(self.counts(name), name)

    def test_a_named_binary_counts(self):
        binary = self.root / "docs/binary"
        self.counts("docs/binary")
        before = digest_of_product(self.root, binary)
        self.counts("docs/binary")
        self.assertNotEqual(digest_of_product(self.root, binary), before)

    def test_documents_and_other_scripts_do_not_count(self):
        for name in ("README.md", "docs/s3.md", "scripts/checks/other.py", "scripts/lib/unused.py", ".ci/run"):
            self.assertFalse(self.counts(name), name)

    def test_comments_do_not_count(self):
        for name, line in (("src/main.rs", "  // a"), ("scripts/own.sh", "# a"), ("scripts/checks/own.py", "# a")):
            self.assertFalse(self.counts(name, line), name)

    def test_rust_tests_count_only_for_a_check_that_runs_cargo(self):
        self.assertFalse(self.counts("tests/rig/main.rs"))
        self.check = Check("own.sh", Small(), "cargo")
        self.assertTrue(self.counts("tests/rig/main.rs"))


class PlanTest(unittest.TestCase):
    FAKES = {
        "plain": Check("", Small("--quick"), "absent|sh"),
        "lacking": Check("", Small(), "absent /absent/*"),
        "package": Check("", NoSmall("download"), "sh", "absent"),
    }

    def test_the_gate_fails_on_a_skip_unless_it_was_asked_for(self):
        for skipped, failing in (([], {"lacking.small", "package"}), (["package"], {"lacking.small"})):
            plan = Planner(self.FAKES, skipped).release()
            self.assertEqual({label for label, step in plan.items() if isinstance(step, Skip) and step.fails}, failing)

    def test_the_small_suite_runs_the_small_forms(self):
        plain, *skips = Planner(self.FAKES).small().values()
        self.assertEqual(plain.command[1:], ["plain", "--quick"])
        self.assertEqual(skips, [Skip("needs absent, /absent/*"), Skip("no small form: download")])

    def test_every_check_is_in_a_suite_and_every_member_is_planned(self):
        planner = Planner(CHECKS, skipped=CHECKS)
        labels = [label for plan in (planner.release(), *planner.soak(), planner.benchmarks()) for label in plan]
        self.assertEqual({label.split(".")[0] for label in labels}, set(CHECKS) - {"side-by-side"})
        lines = members.GATE + members.GATE_ALONE + members.SOAK_SEEDED + members.SOAK_ONCE
        lines += members.BENCHMARKS_COMPARED + members.BENCHMARKS_REPORTED
        self.assertEqual(sum(not label.endswith(".small") for label in labels), len(lines))

    def test_every_check_has_its_files_and_a_small_form_or_a_reason(self):
        for name, check in CHECKS.items():
            with self.subTest(name):
                self.assertTrue(isinstance(check.small, Small) or check.small.reason)
                self.assertTrue(check.description())
                self.assertTrue((SCRIPTS / (check.requirements or check.program)).is_file())
