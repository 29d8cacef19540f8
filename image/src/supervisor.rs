//! The server's side of one worker: starts it, streams the source to it, and reads its result.

use std::{
    io::{self, PipeReader, PipeWriter},
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{Command, ExitStatus, Stdio},
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use dulse_shared::{platform, version, wire::Problem};
use futures_util::{TryStreamExt, stream::BoxStream};
use rustix::process::Signal;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::unix::pipe,
    sync::{SemaphorePermit, oneshot},
    task::{JoinHandle, spawn_blocking},
};

use crate::{
    decode::undecodable,
    limits::{out_of_memory, out_of_time},
    worker::{self, Job, Outcome, unavailable},
};

/// The stored bytes of an image.
pub type SourceData = BoxStream<'static, Result<Bytes, Problem>>;

/// The limit on a worker's line of JSON.
const MAX_OUTCOME_BYTES: u64 = 64 << 10;
/// The exit code of a Rust program that panics.
const PANIC_EXIT_CODE: i32 = 101;
/// The signals of a fault in the worker's own code.
const FAULTS: [Signal; 5] = [Signal::SEGV, Signal::BUS, Signal::ILL, Signal::FPE, Signal::TRAP];

static HAS_PROCESSES: AtomicBool = AtomicBool::new(false);

/// Has images rendered by new processes of this binary, whose `main` must call
/// [`run_if_worker`](crate::run_if_worker). Otherwise threads render them, without limits.
pub fn enable_worker_processes() {
    HAS_PROCESSES.store(true, Ordering::Relaxed);
}

/// A running worker. Dropping it kills its process.
pub(crate) struct Worker {
    input: Option<pipe::Sender>,
    output: BufReader<pipe::Receiver>,
    /// Keeps the process alive until it is dropped.
    keep_alive: Option<oneshot::Sender<()>>,
    exit: JoinHandle<io::Result<ExitStatus>>,
}

impl Worker {
    /// Starts a worker, which holds `permit` until its memory is free again.
    pub(crate) fn start(job: Job, permit: SemaphorePermit<'static>) -> Result<Self, Problem> {
        Self::with_pipes(job, permit).map_err(|error| cannot_start(&error))
    }

    fn with_pipes(job: Job, permit: SemaphorePermit<'static>) -> io::Result<Self> {
        let (its_input, input) = io::pipe()?;
        let (output, its_output) = io::pipe()?;
        let input = Some(pipe::Sender::from_owned_fd(input.into())?);
        let output = BufReader::new(pipe::Receiver::from_owned_fd(output.into())?);
        let (keep_alive, released) = oneshot::channel();
        let exit = spawn_blocking(move || {
            let _permit = permit;
            if HAS_PROCESSES.load(Ordering::Relaxed) {
                return run_process(job, its_input, its_output, released);
            }
            worker::reply(worker::run(job, its_input), its_output).map(|()| ExitStatus::default())
        });
        Ok(Self { input, output, keep_alive: Some(keep_alive), exit })
    }

    /// Sends the source. Fails only if that cannot be read: a worker that has stopped reading tells
    /// its reason in [`Self::outcome`].
    pub(crate) async fn send(&mut self, mut data: SourceData) -> Result<(), Problem> {
        let Some(mut input) = self.input.take() else { return Ok(()) };
        while let Some(piece) = data.try_next().await? {
            if input.write_all(&piece).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Waits for the type and the length of the result.
    pub(crate) async fn outcome(&mut self) -> Result<(String, usize), Problem> {
        let mut line = Vec::new();
        let read = (&mut self.output).take(MAX_OUTCOME_BYTES).read_until(b'\n', &mut line).await;
        match read.ok().and_then(|_| serde_json::from_slice(&line).ok()) {
            Some(Outcome::Image { media_type, len }) => Ok((media_type, len)),
            Some(Outcome::Refused { code, message }) => Err(Problem::new(code, message)),
            None => Err(self.cause_of_death().await),
        }
    }

    /// Reads the result, whose length [`Self::outcome`] has returned.
    pub(crate) async fn receive(mut self, len: usize) -> Result<Bytes, Problem> {
        let mut data = vec![0; len];
        match self.output.read_exact(&mut data).await {
            Ok(_) => Ok(data.into()),
            Err(_) => Err(self.cause_of_death().await),
        }
    }

    async fn cause_of_death(&mut self) -> Problem {
        self.keep_alive = None;
        match (&mut self.exit).await {
            Ok(Ok(status)) => problem_of(status),
            Ok(Err(error)) => cannot_start(&error),
            Err(error) if error.is_panic() => crashed(),
            Err(error) => unavailable(format!("the image worker was stopped: {error}")),
        }
    }
}

/// Runs a worker process until the request has `released` it, and returns how it has ended.
fn run_process(
    job: Job,
    input: PipeReader,
    output: PipeWriter,
    released: oneshot::Receiver<()>,
) -> io::Result<ExitStatus> {
    let mut child = Command::new(platform::own_program()?)
        .arg0("dulse")
        .args([worker::ARGUMENT, version::current(), &serde_json::to_string(&job)?])
        .env_clear()
        // mimalloc would map 1 GiB before the worker's limit applies, and allocate from that.
        .env("MIMALLOC_ARENA_RESERVE", "0")
        .stdin(input)
        .stdout(output)
        .stderr(Stdio::null())
        .spawn()?;
    let _ = released.blocking_recv();
    // A process whose output has ended keeps its own exit status.
    let _ = child.kill();
    child.wait()
}

/// The problem of a worker that has ended without a result.
fn problem_of(status: ExitStatus) -> Problem {
    match status.signal().and_then(Signal::from_named_raw) {
        // Rust aborts when an allocation fails.
        Some(Signal::ABORT) => out_of_memory(),
        Some(Signal::XCPU) => out_of_time(),
        Some(signal) if FAULTS.contains(&signal) => crashed(),
        _ if status.code() == Some(PANIC_EXIT_CODE) => crashed(),
        _ => {
            tracing::warn!("an image worker was stopped ({status})");
            unavailable(format!("the image worker was stopped ({status}): retry later"))
        }
    }
}

fn crashed() -> Problem {
    undecodable("its decoder has crashed")
}

fn cannot_start(error: &io::Error) -> Problem {
    tracing::warn!("cannot start an image worker: {error}");
    unavailable(format!("cannot start an image worker: {error}"))
}
