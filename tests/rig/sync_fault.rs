//! Makes the syncs of a running process fail or take long, with `strace`.

use std::{
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
    thread::sleep,
    time::Duration,
};

/// The time that `strace` needs to attach to all threads.
const ATTACHING: Duration = Duration::from_millis(300);
/// The time that a slow sync takes, as on a busy hard disk.
const SLOW_SYNC: Duration = Duration::from_millis(200);
/// The errors with which Linux reports a bad sector.
const MEDIUM_ERRORS: [&str; 3] = ["ENODATA", "EIO", "EILSEQ"];

/// A fault that lasts until it is dropped.
pub struct SyncFault(Child);

impl SyncFault {
    /// Makes every `fdatasync` fail. The faults of a run take the errors of a medium in turn.
    pub fn fail(pid: u32) -> Self {
        static FAULTS: AtomicUsize = AtomicUsize::new(0);
        let error = MEDIUM_ERRORS[FAULTS.fetch_add(1, Ordering::Relaxed) % MEDIUM_ERRORS.len()];
        Self::inject(pid, "fdatasync", &format!("error={error}"))
    }

    pub fn slow_down(pid: u32) -> Self {
        Self::inject(pid, "fdatasync,fsync", &format!("delay_exit={}", SLOW_SYNC.as_micros()))
    }

    fn inject(pid: u32, calls: &str, fault: &str) -> Self {
        let mut strace = Command::new("strace");
        strace.args([
            "-f",
            "-qq",
            &format!("--trace={calls}"),
            &format!("--inject={calls}:{fault}"),
        ]);
        strace.args(["-o", "/dev/null", "-p", &pid.to_string()]).stderr(Stdio::null());
        let fault = Self(strace.spawn().unwrap());
        sleep(ATTACHING);
        fault
    }
}

impl Drop for SyncFault {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Whether faults of syncs can be injected on this machine.
pub fn can_inject() -> bool {
    Command::new("strace").arg("--version").stdout(Stdio::null()).status().is_ok()
}
