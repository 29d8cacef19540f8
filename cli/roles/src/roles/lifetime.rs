//! A server process from start to end: start, serve until a signal or a failure, stop accepting,
//! drain, close.
//!
//! The first SIGTERM or SIGINT begins an orderly stop, the second ends the process at once. The
//! failure of an essential task also causes an orderly stop, with exit code 1.

use std::{
    env, future::pending, io::IsTerminal, os::unix::process::CommandExt, process::Command,
    time::Duration,
};

use dulse_s3::AccessLog;
use dulse_shared::{
    clock::Clock,
    net::{public_tls::PublicTls, tasks::Tasks},
    process::{
        Exit, Signals, background_runtime, connection_threads, listen_for, raise_open_files,
        restrict_file_permissions,
    },
};
use tokio::signal::unix::{Signal, SignalKind};

/// How long requests in progress have to finish when the process stops.
const DRAIN_LIMIT: Duration = Duration::from_secs(10);
/// How long requests have to finish after a failed start, or when S3 requests have already used up
/// `DRAIN_LIMIT`.
const SHORT_DRAIN_LIMIT: Duration = Duration::from_secs(2);
/// How long to wait for a blocked thread after everything is closed, before abandoning it.
const BLOCKED_THREAD_LIMIT: Duration = Duration::from_millis(500);
/// How often the TLS certificate's files are reloaded, in addition to each SIGHUP.
const CERTIFICATE_POLL: Duration = Duration::from_secs(60);

/// The running roles of a process, with the steps of their orderly stop.
pub(super) trait RunningRoles {
    /// Does the rest of the start, during which some roles already serve. A signal or a failure
    /// cancels it, and the stop is orderly.
    async fn finish_start(&mut self, _tasks: &Tasks) -> Result<(), Exit> {
        Ok(())
    }

    /// The tasks of the S3 port's requests, if there is such a port. They are drained first,
    /// because they need the other roles.
    fn s3_requests(&self) -> Option<&Tasks> {
        None
    }

    /// Transfers leadership to another master. Called before the ports close.
    async fn hand_over_leadership(&self) {}

    /// Stops the roles and closes their files. Called once the requests in progress have ended.
    async fn close(self);
}

/// Runs the roles that `start` returns until the process is told to stop.
pub(super) fn run<R: RunningRoles>(
    tls: Option<PublicTls>,
    access_log: Option<AccessLog>,
    start: impl AsyncFnOnce(&Tasks) -> Result<R, Exit>,
) -> Result<(), Exit> {
    restrict_file_permissions();
    raise_open_files();
    let runtime = background_runtime()?;
    let connections = connection_threads()?;
    let tasks = Tasks::placed(connections.clone(), runtime.handle().clone());
    let outcome = runtime.block_on(async {
        if let Some(tls) = tls.clone() {
            tasks.spawn("certificate files", follow_certificate_files(tls, tasks.clone()));
        }
        // Without a terminal, SIGHUP is a service manager's reload, and must not end the process.
        let log_file = access_log.clone().filter(AccessLog::is_file);
        if tls.is_some() || log_file.is_some() || !std::io::stderr().is_terminal() {
            let hangups = listen_for(SignalKind::hangup())?;
            tasks.spawn("reload", reload_on_hangup(tls, log_file, hangups, tasks.clone()));
        }
        run_until_stopped(&tasks, start).await
    });
    connections.end();
    runtime.shutdown_timeout(BLOCKED_THREAD_LIMIT);
    if let Some(log) = access_log {
        log.flush();
    }
    match tasks.failure() {
        Some(reason) if tasks.needs_restart() => Err(start_again(reason)),
        _ => outcome,
    }
}

/// Re-executes the program with the same command line and process id. Returns only if that fails.
fn start_again(reason: &str) -> Exit {
    let error = match env::current_exe() {
        Ok(program) => {
            let mut args = env::args_os();
            Command::new(program).arg0(args.next().unwrap_or_default()).args(args).exec()
        }
        Err(error) => error,
    };
    Exit::Failed(format!("{reason}: {error}"))
}

async fn run_until_stopped<R: RunningRoles>(
    tasks: &Tasks,
    start: impl AsyncFnOnce(&Tasks) -> Result<R, Exit>,
) -> Result<(), Exit> {
    let mut signals = Signals::listen()?;
    let mut running = tokio::select! {
        started = start(tasks) => match started {
            Ok(running) => running,
            Err(exit) => {
                // Another role may already be serving.
                tasks.stop();
                tasks.drain(SHORT_DRAIN_LIMIT).await;
                return Err(exit);
            }
        },
        _ = signals.next() => return Ok(()),
        () = tasks.stopped() => return outcome(tasks),
    };
    let serve = async {
        running.finish_start(tasks).await?;
        pending().await
    };
    let served = tokio::select! {
        failed = serve => failed,
        code = signals.next() => {
            tracing::info!(signal = code, "stopping; a second signal exits immediately");
            Ok(())
        }
        () = tasks.stopped() => Ok(()),
    };
    tokio::select! {
        () = stop(running, tasks) => served.and_then(|()| outcome(tasks)),
        code = signals.next() => std::process::exit(128 + code),
    }
}

/// Reloads the TLS certificate of the client ports, and reopens the access log, at each SIGHUP.
async fn reload_on_hangup(
    tls: Option<PublicTls>,
    log_file: Option<AccessLog>,
    mut hangups: Signal,
    tasks: Tasks,
) {
    let reload = async {
        while hangups.recv().await.is_some() {
            if let Some(log) = &log_file {
                log.reopen();
            }
            match tls.as_ref().map(PublicTls::read_again) {
                None if log_file.is_some() => {}
                None => tracing::info!("ignoring SIGHUP: there is no certificate or log to reload"),
                Some(Ok(())) => tracing::info!("TLS certificate reloaded"),
                Some(Err(error)) => tracing::error!(
                    "cannot reload the TLS certificate, keeping the current one: {error}"
                ),
            }
        }
    };
    tokio::select! {
        () = reload => {}
        () = tasks.stopped() => {}
    }
}

/// Reloads the TLS certificate periodically, because renewals by cert-manager and similar tools
/// send no signal.
async fn follow_certificate_files(tls: PublicTls, tasks: Tasks) {
    let mut last_error = None;
    while tasks.pause(CERTIFICATE_POLL).await {
        let tls = tls.clone();
        let Ok(result) = tokio::task::spawn_blocking(move || tls.read_again()).await else {
            continue;
        };
        let error = result.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::warn!("cannot reload the TLS certificate, keeping the current one: {error}");
        }
        last_error = error;
    }
}

async fn stop(running: impl RunningRoles, tasks: &Tasks) {
    let began = Clock::System.boot();
    let mut is_drained = true;
    if let Some(requests) = running.s3_requests() {
        requests.stop();
        is_drained = requests.drain(DRAIN_LIMIT).await;
    }
    let limit = DRAIN_LIMIT.saturating_sub(Clock::System.since(began)).max(SHORT_DRAIN_LIMIT);
    running.hand_over_leadership().await;
    tasks.stop();
    if !(tasks.drain(limit).await && is_drained) {
        tracing::warn!("aborting requests still in progress after {DRAIN_LIMIT:?}");
    }
    running.close().await;
}

fn outcome(tasks: &Tasks) -> Result<(), Exit> {
    match tasks.failure() {
        Some(reason) => Err(Exit::Failed(reason.to_owned())),
        None => Ok(()),
    }
}
