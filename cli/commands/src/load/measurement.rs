//! Runs a workload to its end, and reports it.
//!
//! The first signal skips to the clean-up, and a second one abandons it. Either way the report names what
//! remains. No failure to print can prevent the clean-up.

use std::{
    io::{self, IsTerminal, Write},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    process::{Exit, Signals},
    terminal::escaped_lines,
};
use tokio::{
    runtime::Runtime,
    signal::unix::{Signal, SignalKind, signal},
};

use super::{
    fid_target::FidTarget,
    report::Report,
    s3_target::S3Target,
    target::Target,
    workload::{Plan, Workload},
};
use crate::output::say::{self, PrintError};

/// How long to wait for the runtime to shut down. Workers stop at their next await, so only a
/// blocked DNS lookup takes longer.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(1);

pub fn measure_fids(
    runtime: Runtime,
    target: FidTarget,
    plan: Plan,
    is_json: bool,
) -> Result<(), Exit> {
    measure(runtime, &Workload::new(target, plan), is_json)
}

pub fn measure_s3(
    runtime: Runtime,
    target: S3Target,
    plan: Plan,
    is_json: bool,
) -> Result<(), Exit> {
    measure(runtime, &Workload::new(target, plan), is_json)
}

fn measure<T: Target>(
    runtime: Runtime,
    workload: &Arc<Workload<T>>,
    is_json: bool,
) -> Result<(), Exit> {
    let interruption = runtime.block_on(run_until_signals(workload))?;
    // Stop the workers first, so that none writes an object after the report has listed those that
    // remain.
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
        (None, None) => printed.map_err(|error| Exit::Failed(error.to_string())),
    }
}

/// Returns the number of the signal that interrupted the run, if any did.
async fn run_until_signals<T: Target>(workload: &Arc<Workload<T>>) -> Result<Option<i32>, Exit> {
    let mut signals = Signals::listen()?;
    // Closing the terminal also interrupts the run. Under nohup there is no terminal, and SIGHUP
    // must stay ignored.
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

fn print(report: &Report, is_json: bool) -> Result<(), PrintError> {
    if is_json {
        say::json(report)
    } else if report.phases.is_empty() {
        Ok(())
    } else {
        say::verbatim(&report.table())
    }
}

/// Prints lines to stderr, unless the terminal is gone.
fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{}", escaped_lines(line));
}
