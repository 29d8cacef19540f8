"""python3 -B -m unittest discover -s scripts/runner -t scripts"""

import contextlib
import io
import os
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

from .check import SCRIPTS, Check, NoSmall, Small
from .plans import release_plan, small_plan
from .suite import Skip, run_suite, state_name
from .table import CHECKS


class SuiteTest(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def run_fakes(self, limit_s=60, resumes=True, is_unchanged=True, **scripts):
        """Returns the exit status and the names of the checks that ran."""
        ran = self.directory / "ran"
        ran.write_text("")
        plan = {
            name: script if isinstance(script, Skip) else ["sh", "-c", f"echo {name} >>{ran}; {script}"]
            for name, script in scripts.items()
        }
        with contextlib.redirect_stdout(io.StringIO()) as output:
            status = run_suite(plan, self.directory, 1, limit_s, lambda: is_unchanged, resumes)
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
        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        interrupt = f"sleep 0.2; kill -INT {os.getpid()}; exec sleep 60"
        self.assertEqual(self.run_fakes(a="true", b=interrupt, c="true"), (130, ["a", "b"]))
        self.assertEqual(self.run_fakes(a="true", b="true", c="true"), (0, ["b", "c"]))

    def test_a_pass_does_not_count_if_the_sources_have_changed(self):
        self.assertEqual(self.run_fakes(is_unchanged=False, a="true"), (1, ["a"]))
        self.assertEqual(self.run_fakes(a="true"), (0, ["a"]))

    def test_a_check_that_hangs_fails(self):
        self.assertEqual(self.run_fakes(limit_s=0.1, a="exec sleep 60")[0], 1)

    def test_a_skip_is_listed_and_does_not_count_as_a_pass(self):
        self.assertEqual(self.run_fakes(a=Skip("needs root")), (1, []))
        self.assertEqual(self.run_fakes(a=Skip("needs root"), b="true"), (0, ["b"]))
        self.assertRegex(self.output, "skipped +a +needs root")
        self.assertEqual(self.run_fakes(a="true"), (0, ["a"]))

    def test_each_state_of_the_tree_and_each_binary_has_its_own_results(self):
        (self.directory / "tracked").write_text("1")
        script = "git init -q && git add . && git -c user.name=a -c user.email=a commit -qm a"
        subprocess.run(script, shell=True, cwd=self.directory, env={"PATH": os.environ["PATH"]}, check=True)
        names = [state_name(self.directory, binary) for binary in (None, Path(__file__))]
        for file, text in (("tracked", "2"), ("untracked", "1"), ("untracked", "2")):
            (self.directory / file).write_text(text)
            names.append(state_name(self.directory, None))
        self.assertEqual(len(set(names)), 5)
        self.assertEqual(state_name(self.directory, None), names[-1])


class PlanTest(unittest.TestCase):
    FAKES = {
        "plain": Check("", Small("--before $DULSE"), "absent|sh"),
        "lacking": Check("", Small(), "sh", "absent /absent/*"),
        "asking": Check("", NoSmall("download"), asks_for="a checkout"),
        "measuring": Check("", Small(), only_measures=True),
    }

    def outline(self, plan):
        return [entry.reason if isinstance(entry, Skip) else " ".join(entry[1:]) for entry in plan.values()]

    def test_the_release_suite_says_why_it_skips(self):
        expected = ["plain", "needs absent, /absent/*", "needs a checkout: run it by itself"]
        self.assertEqual(self.outline(release_plan(self.FAKES, True)), [*expected, "measuring"])
        self.assertEqual(self.outline(release_plan(self.FAKES, False)), [*expected, "only measures: add --benchmarks"])

    def test_the_small_suite_runs_the_small_forms(self):
        expected = ["plain --before /a/dulse", "lacking", "no small form: download", "measuring"]
        self.assertEqual(self.outline(small_plan(self.FAKES, Path("/a/dulse"))), expected)

    def test_every_check_has_its_files_and_a_small_form_or_a_reason(self):
        for name, check in CHECKS.items():
            with self.subTest(name):
                self.assertTrue(isinstance(check.small, Small) or check.small.reason)
                self.assertTrue(check.description())
                self.assertTrue((SCRIPTS / (check.requirements or check.program)).is_file())
