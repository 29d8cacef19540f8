//! The process that renders one image, and the messages that it exchanges with its server.
//!
//! Its arguments are [`ARGUMENT`], the server's version and a [`Job`] in JSON. It reads the source
//! from its input, and writes an [`Outcome`] as a line of JSON, followed by the image.

use std::{
    ffi::OsString,
    io::{self, ErrorKind, Read, Write},
    process::ExitCode,
};

use bytes::Bytes;
use dulse_shared::{
    memory::MemoryLimit,
    platform, version,
    wire::{Code, Problem},
};
use flate2::bufread::MultiGzDecoder;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use crate::{
    limits::{WORKER_CPU_SECS, check_bytes, max_file_bytes, out_of_memory, worker_bytes},
    render::{Rendered, render},
    transform::{Transform, invalid},
};

/// The first argument of a worker.
pub(crate) const ARGUMENT: &str = "--image-worker";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Job {
    /// The server's memory limit, from which the worker's limits follow.
    pub(crate) memory_limit_bytes: u64,
    pub(crate) source_len: u64,
    pub(crate) is_gzipped: bool,
    pub(crate) transform: Transform,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    Image { media_type: String, len: usize },
    Refused { code: Code, message: String },
}

/// Does a worker's job, if these are the arguments of a worker.
pub fn run_if_worker(arguments: &[OsString]) -> Option<ExitCode> {
    let [_, first, server_version, job] = arguments else { return None };
    if first != ARGUMENT {
        return None;
    }
    let job = if server_version == version::current() {
        start(job).map_err(|error| unavailable(format!("an image worker cannot start: {error}")))
    } else {
        Err(unavailable("cannot resize or crop until the upgraded server is restarted"))
    };
    let result = job.and_then(|job| run(job, io::stdin().lock()));
    let written = reply(result, io::stdout().lock());
    Some(if written.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Parses the job, and applies its limits to this process.
fn start(job: &OsString) -> io::Result<Job> {
    let job: Job = serde_json::from_slice(job.as_encoded_bytes())?;
    let limit = MemoryLimit::configured(job.memory_limit_bytes);
    limit.install().map_err(|other| io::Error::other(format!("its memory limit is {other}")))?;
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    // The soft limit sends SIGXCPU only if it is below the hard one, which sends SIGKILL.
    let hard = getrlimit(Resource::Cpu).maximum.unwrap_or(u64::MAX).min(WORKER_CPU_SECS + 1);
    setrlimit(
        Resource::Cpu,
        Rlimit { current: Some(hard.saturating_sub(1)), maximum: Some(hard) },
    )?;
    platform::make_expendable(c"dulse-image", worker_bytes())?;
    Ok(job)
}

pub(crate) fn run(job: Job, input: impl Read) -> Result<Rendered, Problem> {
    let mut source = read_source(input, job.source_len)?;
    // Other programs flag some data as gzipped that is not.
    if job.is_gzipped && source.starts_with(&GZIP_MAGIC) {
        source = decompress(&source)?;
    }
    let rendered = render(Bytes::from(source), job.transform)?;
    check_bytes("the requested image", rendered.data.len() as u64)?;
    Ok(rendered)
}

/// Refuses a short input, because a decoder would fill the rest of the image with grey.
fn read_source(input: impl Read, len: u64) -> Result<Vec<u8>, Problem> {
    let mut source = Vec::with_capacity(len as usize);
    match input.take(len).read_to_end(&mut source) {
        Ok(read) if read as u64 == len => Ok(source),
        Ok(read) => Err(unavailable(format!("cannot read the image: got {read} of {len} bytes"))),
        Err(error) => Err(unavailable(format!("cannot read the image: {error}"))),
    }
}

fn decompress(stored: &[u8]) -> Result<Vec<u8>, Problem> {
    let mut plain = Vec::new();
    match MultiGzDecoder::new(stored).take(max_file_bytes() + 1).read_to_end(&mut plain) {
        Ok(len) => check_bytes("the decompressed file", len as u64).map(|()| plain),
        Err(error) if error.kind() == ErrorKind::OutOfMemory => Err(out_of_memory()),
        Err(error) => Err(invalid(format!("cannot decompress the image: {error}"))),
    }
}

pub(crate) fn reply(result: Result<Rendered, Problem>, mut output: impl Write) -> io::Result<()> {
    let (outcome, data) = match result {
        Ok(Rendered { media_type, data }) => (Outcome::Image { media_type, len: data.len() }, data),
        Err(Problem { code, message }) => (Outcome::Refused { code, message }, Bytes::new()),
    };
    let mut line = serde_json::to_vec(&outcome)?;
    line.push(b'\n');
    output.write_all(&line)?;
    output.write_all(&data)?;
    output.flush()
}

/// A failure that does not depend on the image, so that a retry may succeed.
pub(crate) fn unavailable(text: impl Into<String>) -> Problem {
    Problem::new(Code::Overloaded, text)
}
