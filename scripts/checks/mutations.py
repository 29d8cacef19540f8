"""Seeds defects in the engine, and requires a test to catch each.

    scripts/check mutations [NAME...]
    scripts/check mutations --patterns

Without names all of them are tried, about a minute each on two cores. Exit 1 if one goes unnoticed, or no longer fits
the source. --patterns compiles nothing: it checks that each edit matches once and that its test exists.

Each is an edit of one file: a text that occurs there exactly once, what takes its place, and the
test that has to fail then. The edits are made in a copy of the tracked files below target/; the
checkout is never touched. The copy has a target directory of its own, kept for the next run: in the
checkout's, cargo would take the one for the other.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
COPY = TARGET / "mutations" / "source"
BUILD = TARGET / "mutations" / "target"
# Enough to notice what the named tests are for; the deep runs are for the unknown.
SEQUENCES = "4000"
LIMIT_SECONDS = 1_800

ENGINE = "volume/src/engine/"


class Mutation(NamedTuple):
    """A defect: its name, the file, the edits, and the test that has to fail."""

    name: str
    file: str
    edits: list
    test: str


SYNC = "        dat.sync_data().map_err(|error| {"
SETTLE = "        let synced = self.sync(volume)"
CRASHES = "model::a_crash_before_or_after_any_sync_loses_nothing_that_was_answered"
SEQUENCE = "model::a_volume_agrees_with_the_reference_whatever_happens_to_its_disk"

MUTATIONS = [
    Mutation(
        "skip the sync",
        ENGINE + "log/tail.rs",
        [(SYNC, SYNC.replace("dat.sync_data()", "Ok::<(), io::Error>(())"))],
        CRASHES,
    ),
    Mutation(
        "answer whatever the sync says",
        ENGINE + "log/commit.rs",
        [(SETTLE, SETTLE + ".or(Ok::<(), Failure>(()))")],
        "faults::a_failed_sync_is_never_retried",
    ),
    Mutation(
        "retry a failed sync",
        ENGINE + "log/tail.rs",
        [(SYNC, SYNC.replace("sync_data()", "sync_data().or_else(|_| dat.sync_data())"))],
        "faults::a_failed_sync_is_never_retried",
    ),
    Mutation(
        "make visible before the sync",
        ENGINE + "log/commit.rs",
        [(SETTLE, "        self.publish(volume, self.replica.log().end);\n" + SETTLE)],
        "faults::a_failed_sync_is_never_retried",
    ),
    Mutation(
        "leave a torn write in the file",
        ENGINE + "log/tail.rs",
        [("match dat.truncate(self.end) {", "match Ok::<(), io::Error>(()) {")],
        "faults::a_full_disk_is_taken_back_and_the_volume_goes_on",
    ),
    Mutation(
        "build answers on a failed batch",
        ENGINE + "log/validate.rs",
        [("existing.is_some_and(|existing| !existing.is_committed)", "false")],
        "faults::what_a_failed_batch_did_not_do_no_answer_of_it_builds_on",
    ),
    Mutation(
        "delete an expired needle whatever was written over it",
        ENGINE + "log/validate.rs",
        [("existing.filter(|existing| existing.ts == written)", "existing.filter(|existing| existing.ts >= written)")],
        "expiry::a_needle_that_was_written_again_is_not_deleted_for_the_age_of_its_old_version",
    ),
    Mutation(
        "leave the zeros at rest",
        ENGINE + "log/checkpoint.rs",
        [("        let trimmed = self.log().trim(self);\n        trimmed.and(self.checkpoint())", "        self.checkpoint()")],
        "recovery::zeros_behind_the_last_record_come_with_writing_and_go_with_rest",
    ),
    Mutation(
        "reuse a stamp",
        ENGINE + "open/recover.rs",
        [("(max_ts, modified_at_secs);", "(Ts::default(), modified_at_secs);")],
        "compaction::stamps_stay_above_that_of_a_dropped_tombstone",
    ),
    Mutation(
        "trust the index",
        ENGINE + "open/recover.rs",
        [("if (len, crc) != (idx_len, idx_crc32c)", "if len != idx_len")],
        "recovery::a_lost_cut_or_scribbled_index_is_made_anew_from_the_volume_file",
    ),
    Mutation(
        "believe the page cache at start",
        ENGINE + "open/recover.rs",
        [("        self.dat.forget_cached(start..self.dat_len)\n", "        let _ = start;\n        Ok(())\n")],
        SEQUENCE,
    ),
    Mutation(
        "cut a record that the index names",
        ENGINE + "open/walk.rs",
        [("named.filter(is_sure)", "named.filter(is_sure).filter(|_| false)")],
        "recovery::a_bad_record_that_an_index_row_names_is_not_cut_and_can_be_replaced",
    ),
    Mutation(
        "forget the torn tail",
        ENGINE + "open/tail.rs",
        [("                self.save_torn_tail(torn.clone(), trash, now_ns)\n", "                Ok(())\n")],
        "recovery::a_tail_torn_at_any_byte_is_cut_kept_and_written_over",
    ),
    Mutation(
        "cut what another program wrote",
        ENGINE + "open/tail.rs",
        [("Some(facts) if facts.own_from <= walked.end =>", "Some(_) =>")],
        "recovery::what_was_there_before_a_volume_was_taken_in_is_not_cut_at_a_later_start",
    ),
    Mutation(
        "believe a damaged superblock",
        ENGINE + "open/superblock.rs",
        [("if ttl != sidecar.config.ttl {", "if false {")],
        "recovery::a_superblock_that_its_sidecar_contradicts_is_not_believed",
    ),
    Mutation(
        "believe the sidecar of another volume",
        ENGINE + "log/sidecar.rs",
        [("if !sidecar.is_of(name)", "if !sidecar.is_of(name) && false")],
        "recovery::the_sidecar_and_the_index_of_another_volume_are_not_believed",
    ),
    Mutation(
        "leave strays",
        ENGINE + "open/opener.rs",
        [("            remove_stray(&**dir.files(), &dir.path().join(stray));\n", "            drop(stray);\n")],
        "recovery::what_a_crash_left_beside_the_files_is_gone_after_the_next_start",
    ),
    Mutation(
        "serve one of two files with one id",
        "volume/src/store/scan.rs",
        [("if let [one] = same {", "if let [one, ..] = same {")],
        "store::of_two_files_with_one_id_none_is_served_and_one_sentence_names_both",
    ),
    Mutation(
        "do not read the copy back",
        ENGINE + "compact/copy.rs",
        [("        let mut found = RoundDigest { from, ..RoundDigest::default() };\n", "        let mut found = self.round;\n        let from = self.len;\n")],
        "compaction::a_spoilt_copy_is_not_swapped_in",
    ),
    Mutation(
        "let the sidecar speak of one file only",
        ENGINE + "compact/run.rs",
        [("log.next = Some(copy.facts(&log));", "drop(copy.facts(&log));")],
        "compaction::a_crash_at_any_operation_leaves_the_old_files_or_the_new_ones",
    ),
    Mutation(
        "forget the last round",
        ENGINE + "compact/run.rs",
        [("    copy.copy_log(&mut |_| true)?;\n    let after_bytes", "    let after_bytes")],
        "compaction::readers_and_writers_go_on_while_a_volume_is_compacted_again_and_again",
    ),
    Mutation(
        "delete what expired by a clock that is not believed",
        ENGINE + "compact/copy.rs",
        [("trust.secs_to_delete_by().is_some_and(is_over)", "trust.secs_to_delete_by().is_none_or(is_over)")],
        "compaction::a_clock_that_is_not_believed_hides_what_expired_by_it_and_deletes_nothing",
    ),
    Mutation(
        "end a volume by a clock that is not believed",
        ENGINE + "expiry.rs",
        [("secs_to_delete_by().is_some_and(|now| over_at <= now)", "secs_to_delete_by().is_none_or(|now| over_at <= now)")],
        "expiry::a_volume_is_not_over_by_a_clock_that_is_not_believed",
    ),
    Mutation(
        "do not check the checksum",
        "volume/src/format/needle/decode.rs",
        [("        if !tail.checksum_matches(computed) {\n", "        if false {\n")],
        SEQUENCE,
    ),
    Mutation(
        "do not check the padding",
        "volume/src/format/needle/decode.rs",
        [("if checksums.starts_with(padding) {", "if checksums.starts_with(padding) || true {")],
        SEQUENCE,
    ),
    Mutation(
        "no directory sync after replacing a file",
        "volume/src/disk/file.rs",
        [("    renamed?;\n    disk.sync_dir(parent(path))\n", "    renamed\n")],
        "faults::a_sidecar_whose_replacement_failed_is_written_again",
    ),
    Mutation(
        "rename before the sync",
        "volume/src/disk/file.rs",
        [("&mut [IoSlice::new(contents)], 0)?;\n    file.sync_data()\n", "&mut [IoSlice::new(contents)], 0)\n")],
        SEQUENCE,
    ),
]


def copy_tree():
    """The tracked files as they are in the checkout."""
    listed = subprocess.run(
        ["git", "ls-files", "-z"], cwd=ROOT, check=True, capture_output=True, text=True
    )
    shutil.rmtree(COPY, ignore_errors=True)
    for name in filter(None, listed.stdout.split("\0")):
        if (ROOT / name).is_file():
            (COPY / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / name, COPY / name)


def run_tests(names):
    """Those of the named tests that fail, and what the compiler said if it did not build them."""
    # Built anew for each defect and run for seconds.
    quick = "profile.dev.package.dulse-volume.opt-level=0"
    command = ["cargo", "test", "--locked", "-p", "dulse-volume", "--test", "engine", "--config", quick, "--"]
    environment = dict(os.environ, CARGO_TARGET_DIR=str(BUILD), DULSE_SEQUENCES=SEQUENCES)
    environment["RUST_BACKTRACE"] = "0"
    ran = subprocess.run(
        command + ["--exact"] + sorted(names),
        cwd=COPY,
        env=environment,
        capture_output=True,
        text=True,
        timeout=LIMIT_SECONDS,
    )
    if "running " not in ran.stdout:
        return [], ran.stderr
    results = dict(re.findall(r"^test (\S+) \.\.\. (ok|FAILED)$", ran.stdout, re.MULTILINE))
    missing = [name for name in names if name not in results]
    return [name for name, result in results.items() if result == "FAILED"] + missing, None


def attempt(mutation):
    """What is wrong with a mutation's outcome; nothing if the test noticed it."""
    path = COPY / mutation.file
    sound = path.read_text()
    text = sound
    for old, new in mutation.edits:
        if text.count(old) != 1:
            return f"the edit no longer applies to {mutation.file}"
        text = text.replace(old, new)
    path.write_text(text)
    try:
        failed, errors = run_tests({mutation.test})
    finally:
        path.write_text(sound)
    if errors is not None:
        return f"does not compile:\n{errors[-2000:]}"
    if not failed:
        return f"{mutation.test} did not notice"
    print(f"caught    {mutation.name}: {mutation.test}", flush=True)
    return None


def check_patterns():
    """Checks, without compiling, that every edit matches exactly once and every test exists."""
    problems = []
    for mutation in MUTATIONS:
        path = ROOT / mutation.file
        text = path.read_text() if path.is_file() else ""
        for old, new in mutation.edits:
            if (count := text.count(old)) != 1:
                problems.append(f"{mutation.name}: {old!r} occurs {count} times in {mutation.file}")
            text = text.replace(old, new)
        module, test = mutation.test.split("::")
        tests = ROOT / "volume/tests/engine" / f"{module}.rs"
        if not tests.is_file() or f"fn {test}(" not in tests.read_text():
            problems.append(f"{mutation.name}: there is no test {mutation.test}")
    for problem in problems:
        print(f"{problem}: update scripts/checks/mutations.py", file=sys.stderr)
    if not problems:
        print(f"all {len(MUTATIONS)} mutations apply, and their tests exist")
    return 1 if problems else 0


def main(names):
    if names == ["--patterns"]:
        return check_patterns()
    known = {mutation.name for mutation in MUTATIONS}
    if unknown := set(names) - known:
        print(f"no such mutation: {', '.join(sorted(unknown))}", file=sys.stderr)
        return 2
    copy_tree()
    failed, errors = run_tests({mutation.test for mutation in MUTATIONS})
    if failed or errors is not None:
        print(f"without any defect: {failed or errors[-2000:]}", file=sys.stderr)
        return 1
    wanted = [mutation for mutation in MUTATIONS if not names or mutation.name in names]
    survivors = 0
    for mutation in wanted:
        if reason := attempt(mutation):
            survivors += 1
            print(f"SURVIVED  {mutation.name}: {reason}", flush=True)
    print(f"{len(wanted) - survivors} of {len(wanted)} defects were caught")
    return 1 if survivors else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
