//! Runs a program under `strace`.

use std::{
    fs,
    path::Path,
    process::{Child, Command},
    time::Duration,
};

use tempfile::NamedTempFile;

use crate::{
    harness::{Server, ServerBuilder, eventually},
    prerequisites::skip,
    several_disks::LIMIT,
};

/// If not, the caller returns.
pub fn can_trace() -> bool {
    let works =
        Command::new("strace").args(["-z", "true"]).output().is_ok_and(|it| it.status.success());
    if !works {
        skip("strace");
    }
    works
}

/// Each rename of `file` lasts for two heartbeats.
pub fn with_slow_renames(server: ServerBuilder, file: &Path) -> ServerBuilder {
    // With -D, the server keeps the process id.
    let strace = ["strace", "-Dfqq", "-o", "/dev/null", "-P", file.to_str().unwrap()];
    let delay = ["-e", "trace=/^rename", "-e", "inject=/^rename:delay_exit=1100ms"];
    server.run_by(&[&strace[..], &delay].concat())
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
