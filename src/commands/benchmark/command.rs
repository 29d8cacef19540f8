//! Runs the benchmark as a process: its threads, signals, output and exit code.
//!
//! The first signal skips to the clean-up, and a second one abandons it. Either way the report names what
//! remains. No failure to print can prevent the clean-up.

use std::{
    io::{self, IsTerminal, Write},
    sync::Arc,
    time::Duration,
};

use dulse_shared::net::peer::PeerClient;
use tokio::{
    runtime::{Builder, Runtime},
    signal::unix::{Signal, SignalKind, signal},
};

use super::{
    args::BenchmarkArgs,
    fid_target::FidTarget,
    report::Report,
    s3_target::{Endpoint, S3Target},
    target::Target,
    workload::Workload,
};
use crate::{
    commands::s3::{await_first_start, find_endpoint, find_full_access_key},
    process::{Exit, Signals, raise_open_files},
};

/// Workers stop at their next await; only a blocked name lookup takes longer.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(1);

pub(crate) fn run(args: &BenchmarkArgs) -> Result<(), Exit> {
    let plan = args.plan()?;
    raise_open_files();
    // One thread would limit the measured throughput.
    let runtime = Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Exit::Failed(format!("cannot start the async I/O runtime: {error}")))?;
    let run_name = format!("dulse-benchmark-{:016x}", rand::random::<u64>());
    if args.s3 {
        let target = runtime.block_on(s3_target(args, run_name))?;
        measure(runtime, &Workload::new(target, plan), args.output.json)
    } else {
        let target = FidTarget::new(args.admin.connect()?, args.assign_options()?, &run_name);
        measure(runtime, &Workload::new(target, plan), args.output.json)
    }
}

/// Asks the masters for the endpoint and the credentials, unless the flags give them.
async fn s3_target(args: &BenchmarkArgs, bucket: String) -> Result<S3Target, Exit> {
    let (keys, http) = (args.keys()?, args.admin.http()?);
    let http = match &args.endpoint {
        Some(endpoint) if !endpoint.is_https => PeerClient::for_public_ports(None),
        Some(_) if !http.url("", "").starts_with("https:") => {
            let reason = "an https endpoint requires --tls-ca-file, with the CA certificates \
                          that verify it";
            return Err(Exit::Usage(reason.to_owned()));
        }
        _ => http,
    };
    let catalog = args.catalog.connect(&args.admin)?;
    if keys.is_none() || args.endpoint.is_none() {
        await_first_start(&*catalog, args.endpoint.is_none()).await;
    }
    let keys = match keys {
        Some(keys) => keys,
        None => find_full_access_key(catalog.clone(), &args.key_file).await?,
    };
    let endpoint = match args.endpoint.clone() {
        Some(endpoint) => endpoint,
        None => {
            let url = find_endpoint(&*catalog, &args.admin).await?;
            let invalid = |_| format!("invalid gateway address {url}: pass --endpoint");
            url.parse::<Endpoint>().map_err(invalid).map_err(Exit::Failed)?
        }
    };
    Ok(S3Target::new(http, endpoint, keys, bucket))
}

fn measure<T: Target>(
    runtime: Runtime,
    workload: &Arc<Workload<T>>,
    is_json: bool,
) -> Result<(), Exit> {
    let interruption = runtime.block_on(run_until_signals(workload))?;
    // No worker may write after the ledger is read.
    runtime.shutdown_timeout(SHUTDOWN_LIMIT);
    let report = Report::new(workload, interruption.is_some());
    let printed = print(&report, is_json);
    report.notes().for_each(|line| note(&line));
    match (interruption, report.error) {
        (Some(signal), error) => {
            if let Some(error) = error {
                note(&format!("error: {error}"));
            }
            Err(Exit::Interrupted(signal))
        }
        (None, Some(error)) => Err(Exit::Failed(error)),
        (None, None) => {
            printed.map_err(|error| Exit::Failed(format!("cannot write standard output: {error}")))
        }
    }
}

/// Returns the number of the signal that interrupted the run, if any did.
async fn run_until_signals<T: Target>(workload: &Arc<Workload<T>>) -> Result<Option<i32>, Exit> {
    let mut signals = Signals::listen()?;
    // Closing the terminal interrupts too. Under nohup there is none, and SIGHUP must stay ignored.
    let mut hangup =
        io::stderr().is_terminal().then(|| signal(SignalKind::hangup()).ok()).flatten();
    let mut interruption = None;
    let watch = async {
        interruption = Some(tokio::select! {
            number = signals.next() => number,
            Some(()) = receive(hangup.as_mut()) => SignalKind::hangup().as_raw_value(),
        });
        workload.interrupt();
        note("\ninterrupted: cleaning up; press Ctrl-C again to stop at once");
        signals.next().await;
    };
    tokio::select! {
        () = workload.run() => {}
        () = watch => {}
    }
    Ok(interruption)
}

async fn receive(signal: Option<&mut Signal>) -> Option<()> {
    signal?.recv().await
}

fn print(report: &Report, is_json: bool) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    if is_json {
        writeln!(stdout, "{}", serde_json::to_string(report)?)?;
    } else if !report.phases.is_empty() {
        write!(stdout, "{}", report.table())?;
    }
    stdout.flush()
}

/// Unlike `eprintln!`, it does not panic when the terminal is gone.
fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}
