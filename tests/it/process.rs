//! Runs the program as a child process that is awaited with a deadline and killed on drop.
//!
//! `tests/rig` includes this file too, so all tests start the program in the same way. Each start
//! writes its output to a new pair of files, which are printed if the test fails. The caller
//! chooses the arguments and ports.

#![allow(dead_code, reason = "neither binary uses every convenience")]

use std::{
    fs::File,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Output, Stdio},
    thread::sleep,
    time::Duration,
};

use dulse_shared::clock::Clock;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// A server that is not ready after this long is broken, however slow the machine.
const READY_LIMIT: Duration = Duration::from_secs(30);
/// Draining takes at most 10 s; the rest is for a busy machine.
const EXIT_LIMIT: Duration = Duration::from_secs(30);
/// Drains and imports do real work, which takes long on a busy machine.
const COMMAND_LIMIT: Duration = Duration::from_secs(120);
/// The bounds of the polling interval.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// The binary under test: the one that cargo built, unless `DULSE_TEST_BINARY` names another.
pub fn program() -> PathBuf {
    std::env::var_os("DULSE_TEST_BINARY")
        .map_or_else(|| env!("CARGO_BIN_EXE_dulse").into(), PathBuf::from)
}

/// A command that runs the binary under test.
pub fn dulse() -> Command {
    without_settings(Command::new(program()))
}

/// Keeps the developer's environment variables from affecting the tests.
fn without_settings(mut command: Command) -> Command {
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("DULSE_")) {
        command.env_remove(name);
    }
    command.env_remove("RUST_LOG");
    // Nothing can be created below it, so no server records its mount points in the developer's home.
    command.env("XDG_STATE_HOME", "/dev/null");
    command
}

/// Runs a command to completion. Panics after [`COMMAND_LIMIT`].
pub fn run(command: &mut Command) -> Output {
    let scratch = tempfile::tempdir().unwrap();
    let out = scratch.path().join("out");
    let err = scratch.path().join("err");
    let mut child = command
        .stdin(Stdio::null())
        .stdout(File::create(&out).unwrap())
        .stderr(File::create(&err).unwrap())
        .spawn()
        .unwrap();
    let status = wait(&mut child, COMMAND_LIMIT).unwrap_or_else(|| {
        child.kill().unwrap();
        let text = std::fs::read_to_string(&err).unwrap();
        panic!("{command:?} did not end within {COMMAND_LIMIT:?}:\n{text}");
    });
    Output { status, stdout: std::fs::read(out).unwrap(), stderr: std::fs::read(err).unwrap() }
}

/// Polls `probe` until it returns a value. Panics with `what` after `limit`.
pub fn eventually<T>(what: &str, limit: Duration, mut probe: impl FnMut() -> Option<T>) -> T {
    let clock = Clock::System;
    let start = clock.boot();
    loop {
        if let Some(value) = probe() {
            return value;
        }
        assert!(clock.since(start) < limit, "not within {limit:?}: {what}");
        pause_after(clock.since(start));
    }
}

/// The pauses grow with the wait, so that a waiting test leaves the CPU to the servers.
fn pause_after(waited: Duration) {
    sleep((waited / 8).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
}

fn wait(child: &mut Child, limit: Duration) -> Option<ExitStatus> {
    let clock = Clock::System;
    let start = clock.boot();
    loop {
        if let Some(status) = child.try_wait().unwrap() {
            return Some(status);
        }
        if clock.since(start) >= limit {
            return None;
        }
        pause_after(clock.since(start));
    }
}

/// A child process that can be restarted with the same arguments.
pub struct Process {
    /// A wrapper program and its arguments, which precede the program's path.
    prefix: Vec<String>,
    args: Vec<String>,
    envs: Vec<(String, String)>,
    scratch: TempDir,
    starts: u32,
    child: Option<Child>,
}

impl Process {
    /// Creates an unstarted process. `scratch` holds its output and is removed on drop.
    pub fn new(scratch: TempDir, args: Vec<String>) -> Self {
        Self { prefix: Vec::new(), args, envs: Vec::new(), scratch, starts: 0, child: None }
    }

    /// Sets the environment variables.
    pub fn envs(mut self, envs: Vec<(String, String)>) -> Self {
        self.envs = envs;
        self
    }

    /// Runs the program through the wrapper in `prefix`. The wrapper must `exec` it, because
    /// signals go to the child's process id.
    pub fn run_by(mut self, prefix: Vec<String>) -> Self {
        self.prefix = prefix;
        self
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// Whether the process has been started, and neither killed nor waited for since.
    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    /// The standard output since the last start.
    pub fn stdout(&self) -> String {
        std::fs::read_to_string(self.output_path("out")).unwrap()
    }

    /// The standard error since the last start.
    pub fn stderr(&self) -> String {
        std::fs::read_to_string(self.output_path("err")).unwrap()
    }

    /// Kills the process with `SIGKILL`, to simulate a crash.
    pub fn kill9(&mut self) {
        let mut child = self.child.take().expect("it runs");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Sends `SIGTERM` and waits for the exit.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_for_exit()
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.pid()).unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    }

    /// Waits until the process exits by itself.
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("it runs");
        wait(&mut child, EXIT_LIMIT).unwrap_or_else(|| {
            child.kill().unwrap();
            child.wait().unwrap();
            panic!("the server did not end within {EXIT_LIMIT:?}");
        })
    }

    /// Starts a stopped or killed server again, with the same flags, ports and directory.
    pub fn restart(&mut self) {
        self.spawn();
        self.await_ready();
    }

    /// Starts the process without waiting until it is ready.
    pub fn spawn(&mut self) {
        assert!(self.child.is_none(), "it runs already");
        self.starts += 1;
        let child = self
            .command()
            .args(&self.args)
            .envs(self.envs.iter().cloned())
            .stdin(Stdio::null())
            .stdout(File::create(self.output_path("out")).unwrap())
            .stderr(File::create(self.output_path("err")).unwrap())
            .spawn()
            .unwrap();
        self.child = Some(child);
    }

    fn command(&self) -> Command {
        let Some((runner, words)) = self.prefix.split_first() else { return dulse() };
        let mut command = without_settings(Command::new(runner));
        command.args(words).arg(program());
        command
    }

    /// Waits until the process prints `ready`.
    pub fn await_ready(&mut self) {
        let clock = Clock::System;
        let start = clock.boot();
        while !self.stdout().lines().any(|line| line == "ready") {
            let ended = self.child.as_mut().expect("it runs").try_wait().unwrap();
            if let Some(status) = ended {
                panic!("the server ended ({status}) before it was ready");
            }
            assert!(
                clock.since(start) < READY_LIMIT,
                "the server was not ready within {READY_LIMIT:?}"
            );
            pause_after(clock.since(start));
        }
    }

    fn output_path(&self, stream: &str) -> PathBuf {
        let name = format!("{}.{stream}", self.starts);
        self.scratch.path().join(name)
    }

    fn print_output(&self) {
        eprintln!("==== dulse {}", self.args.join(" "));
        for start in 1..=self.starts {
            for stream in ["out", "err"] {
                let path = self.scratch.path().join(format!("{start}.{stream}"));
                let text = std::fs::read_to_string(path).unwrap_or_default();
                eprintln!("---- start {start}, std{stream}\n{text}");
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            self.print_output();
        }
    }
}
