"""python3 -B -m unittest discover -s scripts/runner -t scripts"""

import contextlib
import io
import os
import re
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

from .check import SCRIPTS, Check, NoSmall, Small
from .inputs import IMPORTED, digest_of_inputs, unit_of
from .plans import release_plan, small_plan
from .suite import Skip, run_suite
from .table import CHECKS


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
            name: script if isinstance(script, Skip) else ["sh", "-c", f"echo {name} >>{ran}; {script}"]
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
        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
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


class InputsTest(unittest.TestCase):
    PROGRAMS = ("own-check.sh", "other-check.sh", "checks/group/first.py", "power-cuts.sh")

    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "tracked").write_text("1")
        script = "git init -q && git add ."
        subprocess.run(script, shell=True, cwd=self.root, env={"PATH": os.environ["PATH"]}, check=True)

    def digest(self, binary=None):
        return digest_of_inputs(self.root, binary, "own-check.sh", self.PROGRAMS)

    def counts(self, name):
        before, path = self.digest(), self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write("more")
        return self.digest() != before

    def test_sources_the_binary_and_the_scripts_that_a_check_may_use_count(self):
        scripts = ["own-check.sh", "checks/own_check.py", "checks/power_cuts.py", "checks/unknown.py", "lib/group.py"]
        for name in ("tracked", "untracked", "untracked", "docs/s3.md", *(f"scripts/{each}" for each in scripts)):
            self.assertTrue(self.counts(name), name)
        self.assertNotEqual(self.digest(Path(__file__)), self.digest())

    def test_the_readme_counts_except_for_its_figures(self):
        def digest_with(figure, command):
            (self.root / "README.md").write_text(f"## Figures\n\n| Speed | {figure} |\n\n## Use\n\n| {command} |\n")
            return self.digest()

        self.assertEqual(digest_with(1, "run"), digest_with(2, "run"))
        self.assertNotEqual(digest_with(1, "run"), digest_with(1, "walk"))

    def test_reports_and_the_scripts_of_other_checks_do_not_count(self):
        scripts = ["other-check.sh", "checks/other_check.py", "checks/group/second.py"]
        for name in ("docs/benchmarks.md", "docs/pictures/a.png", *(f"scripts/{each}" for each in scripts)):
            self.assertFalse(self.counts(name), name)

    def test_every_program_that_another_check_imports_is_listed(self):
        units, imported = {unit_of(check.program) for check in CHECKS.values()}, set()
        for script in (*SCRIPTS.glob("checks/*.py"), *SCRIPTS.glob("bench/*.py")):
            modules = re.findall(r"^(?:from|import) (\w+)", script.read_text(), re.MULTILINE)
            imported |= {name for name in modules if name in units and script.with_name(f"{name}.py").exists()}
        self.assertEqual(imported, set(IMPORTED))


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
