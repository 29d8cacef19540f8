//! `dulse cluster prepare-stop`: waits for a server's turn in a rolling restart.

use std::time::Duration;

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, parse_interval};
use dulse_shared::{
    eprintln,
    net::routes,
    process::{Exit, failed},
    wire::Code,
};
use tokio::time::{Instant, sleep, timeout};

const PAUSE: Duration = Duration::from_millis(250);
/// How long to wait without a response from a leader. No election takes this long, so the whole
/// cluster is probably stopping, and further waiting protects nothing.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(30);
const CALL_LIMIT: Duration = Duration::from_secs(5);

/// Wait until a server may stop in a rolling restart, and reserve its turn.
///
/// Exit code 1 on timeout. A server may stop once no replica, shard or master is missing. Stop
/// it within a minute. No other server gets a turn during that minute, or until this server's
/// replicas are back.
#[derive(Debug, Args)]
#[command(
    before_help = "Example:\n  dulse cluster prepare-stop 10.0.0.2 && systemctl restart dulse"
)]
pub struct PrepareStopArgs {
    /// The machine, or one of its volume servers.
    #[arg(value_name = "HOST[:PORT]")]
    server: String,
    /// Maximum time to wait.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_interval)]
    timeout: Duration,
    #[command(flatten)]
    admin: AdminArgs,
}

impl PrepareStopArgs {
    /// Waits until the server can stop safely, and prints the reason for waiting on stderr.
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.admin.connect()?;
        let server = self.server.as_str();
        let began = Instant::now();
        let mut last_response_at = began;
        let mut printed = String::new();
        let server = server.to_owned();
        loop {
            let call = client.post_to_the_leader(routes::PREPARE_STOP, &server, CALL_LIMIT);
            let reason = match timeout(LEADERLESS_LIMIT, call).await {
                Ok(Ok(None)) => {
                    eprintln!("{server} may stop now");
                    return Ok(());
                }
                Ok(Ok(Some(reason))) => {
                    last_response_at = Instant::now();
                    reason
                }
                Ok(Err(error)) if error.code() == Some(Code::BadRequest) => {
                    return Err(failed(error));
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no master responds".to_owned(),
            };
            if began.elapsed() >= self.timeout || last_response_at.elapsed() >= LEADERLESS_LIMIT {
                eprintln!("error: stopping {server} is not safe: {reason}");
                return Err(Exit::Reported);
            }
            if reason != printed {
                eprintln!("waiting: {reason}");
                printed = reason;
            }
            sleep(PAUSE).await;
        }
    }
}
