//! Runs a program under `strace`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

use crate::{
    harness::{Server, ServerBuilder, eventually},
    prerequisites::skip,
    several_disks::LIMIT,
};

/// Whether `strace` works on this machine. If not, reports a skip, and the test must return.
pub fn can_trace() -> bool {
    let works =
        Command::new("strace").args(["-z", "true"]).output().is_ok_and(|it| it.status.success());
    if !works {
        skip("strace");
    }
    works
}

/// Delays each rename of `file` by two heartbeats.
pub fn with_slow_renames(server: ServerBuilder, file: &Path) -> ServerBuilder {
    // With -D, the server keeps the process id.
    let strace = ["strace", "-Dfqq", "-o", "/dev/null", "-P", file.to_str().unwrap()];
    let delay = ["-e", "trace=/^rename", "-e", "inject=/^rename:delay_exit=1100ms"];
    server.run_by(&[&strace[..], &delay].concat())
}

/// The errors with which Linux reports a bad sector.
pub const MEDIUM_ERRORS: [&str; 3] = ["EIO", "ENODATA", "EILSEQ"];

/// Makes each positional read of `file` fail with `error`.
pub fn with_unreadable(server: ServerBuilder, file: &Path, error: &str) -> ServerBuilder {
    let strace = ["strace", "-Dfqq", "-o", "/dev/null", "-P", file.to_str().unwrap()];
    let inject = format!("inject=pread64:error={error}");
    server.run_by(&[&strace[..], &["-e", "trace=pread64", "-e", &inject]].concat())
}

/// Makes the positional reads of all files fail with `error`. The first four of each thread succeed,
/// because the dynamic loader needs them.
pub fn with_unreadable_disk(server: ServerBuilder, error: &str) -> ServerBuilder {
    let inject = format!("inject=pread64:error={error}:when=5+");
    server.run_by(&["strace", "-Dfqq", "-o", "/dev/null", "-e", "trace=pread64", "-e", &inject])
}

/// Blocks each thread of a server that uses certain paths, until this is dropped. A held thread also
/// keeps an ended process from being waited for.
pub struct Hold {
    strace: Pid,
}

impl Hold {
    /// Starts the server without waiting for it.
    pub fn spawn(server: ServerBuilder, paths: &[PathBuf]) -> (Server, Self) {
        let mut strace = vec!["strace", "-Dfqq", "-o", "/dev/null"];
        strace.extend(paths.iter().flat_map(|path| ["-P", path.to_str().unwrap()]));
        strace.extend(["-e", "trace=%file", "-e", "inject=%file:delay_enter=600s"]);
        let server = server.run_by(&strace).spawn();
        let strace = eventually("strace has attached", LIMIT, || {
            Pid::from_raw(status_field(&server, "TracerPid:").parse().unwrap())
        });
        (server, Self { strace })
    }

    /// Releases the server's threads only once its main thread has exited.
    pub fn release_after_exit(self, server: &Server) {
        let has_exited = || status_field(server, "State:").starts_with('Z').then_some(());
        eventually("the server exits", LIMIT, has_exited);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // `strace` is gone already if the server has ended with no thread held.
        let _ = kill_process(self.strace, Signal::KILL);
    }
}

fn status_field(server: &Server, name: &str) -> String {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().to_owned()
}

/// Delays every sync of a running server, until this is dropped.
pub struct SlowSyncs {
    strace: Child,
    trace: NamedTempFile,
}

impl SlowSyncs {
    /// Returns once a sync has been delayed.
    pub fn of(server: &Server, delay: Duration) -> Self {
        let trace = NamedTempFile::new().unwrap();
        let inject = format!("inject=fsync,fdatasync:delay_exit={}ms", delay.as_millis());
        let mut strace = Command::new("strace");
        strace.args(["-fqq", "-e", "trace=fsync,fdatasync", "-e", &inject]);
        strace.args(["-p", &server.pid().to_string(), "-o"]).arg(trace.path());
        let slow = Self { strace: strace.spawn().unwrap(), trace };
        eventually("a sync is delayed", LIMIT, || {
            fs::read_to_string(&slow.trace).ok()?.contains("DELAYED").then_some(())
        });
        slow
    }
}

impl Drop for SlowSyncs {
    fn drop(&mut self) {
        self.strace.kill().unwrap();
        self.strace.wait().unwrap();
    }
}
