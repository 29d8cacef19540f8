//! `dulse backup serve`: its flags, and the shell variables that tell clients how to reach
//! it.

use std::{
    fs::Permissions,
    io::{self, Write},
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
};

use clap::Args;
use dulse_backup::{
    rounds::GenerationArgs,
    server::{BackupPort, new_key},
};
use dulse_cli_roles::flags::KeyFileArgs;
use dulse_s3::Keys;
use dulse_shared::{
    clock::Clock,
    eprintln,
    net::{
        metrics::{Metrics, RequestMetrics},
        port::Port,
        tasks::Tasks,
    },
    process::{Exit, failed},
    shell::ShellCommand,
};
use tokio::task::spawn_blocking;

use crate::output::say;

const OWNER_ONLY: u32 = 0o600;

/// Serve a generation of a backup read-only, over S3 and by fid, on this machine only.
///
/// The command needs no cluster, changes nothing, and runs until it is interrupted. Once it is
/// ready, it prints shell variables with its address and a new access key, which is the only key
/// that it accepts.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  \
    dulse backup serve /mnt/backup --at 2026-12-31 > served.env\n\n\
    In another shell:\n  \
    . ./served.env\n  \
    aws s3 sync s3://photos/2026/ recovered/\n  \
    curl -fOJ \"$BACKUP_FID_URL/3,01637037d6\"")]
pub struct ServeArgs {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    generation: GenerationArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    // Not `--port` or `--s3-port`, which a running server's configuration file would set.
    /// Port on 127.0.0.1; 0 picks a free port.
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    listen_port: u16,
}

impl ServeArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let key_file = self.key_file.read()?;
        let generation = self.generation.open(&self.dir)?;
        let port =
            Port::open("127.0.0.1", self.listen_port, "--listen-port").await.map_err(failed)?;
        let keys = new_key();
        let variables = shell_variables(port.address, &keys);
        let number = generation.number;
        let backup = spawn_blocking(move || BackupPort::open(generation, keys, key_file));
        let backup = backup.await.map_err(failed)?;
        for warning in &backup.warnings {
            eprintln!("warning: {warning}");
        }
        let tasks = Tasks::new();
        let metrics = RequestMetrics::register(&Metrics::default(), "backup");
        port.serve(backup, metrics, Clock::System, &tasks);
        eprintln!("serving generation {number} of {} until Ctrl-C", self.dir.display());
        print_privately(&variables)
            .map_err(|error| Exit::Failed(format!("cannot print the access key: {error}")))?;
        tasks.stopped().await;
        Err(Exit::Failed(tasks.failure().unwrap_or("the port was closed").to_owned()))
    }
}

/// Writes `text`, which holds a key that can read every object, to standard output. If that is a
/// file, it is first made readable only by its owner. The text is written at once, so a script that
/// sees the first line sees them all.
fn print_privately(text: &str) -> io::Result<()> {
    let mut output = say::stdout_file()?;
    if output.metadata()?.is_file()
        && let Err(error) = output.set_permissions(Permissions::from_mode(OWNER_ONLY))
    {
        eprintln!("warning: other users may be able to read the key in the output file: {error}");
    }
    output.write_all(text.as_bytes())
}

/// Formats the address and the key as shell exports.
fn shell_variables(address: SocketAddr, Keys { access_key, secret_key }: &Keys) -> String {
    let variables: [(_, &str); 5] = [
        ("AWS_ENDPOINT_URL", &format!("http://{address}")),
        ("AWS_ACCESS_KEY_ID", access_key),
        ("AWS_SECRET_ACCESS_KEY", secret_key),
        ("AWS_DEFAULT_REGION", "us-east-1"),
        ("BACKUP_FID_URL", &format!("http://{access_key}:{secret_key}@{address}")),
    ];
    let line = |(name, value)| format!("{}\n", ShellCommand::new("export").assign(name, value));
    variables.map(line).concat()
}
