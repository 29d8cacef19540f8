//! `dulse cluster prepare-stop`: waits for a server's turn in a rolling restart.

use std::time::Duration;

use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{eprintln, net::routes, wire::Code};
use tokio::time::{Instant, sleep, timeout};

use super::Outcome;

const PAUSE: Duration = Duration::from_millis(250);
/// How long to wait without a response from a leader. No election takes this long, so the whole
/// cluster is probably stopping, and further waiting protects nothing.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(30);
const CALL_LIMIT: Duration = Duration::from_secs(5);

/// Waits up to `limit` until `server` can stop safely, and prints the reason for waiting on stderr.
pub async fn prepare_stop(
    client: &Client,
    server: &str,
    limit: Duration,
) -> Result<Outcome, ClientError> {
    let began = Instant::now();
    let mut last_response_at = began;
    let mut printed = String::new();
    let server = server.to_owned();
    loop {
        let call = client.post_to_the_leader(routes::PREPARE_STOP, &server, CALL_LIMIT);
        let reason = match timeout(LEADERLESS_LIMIT, call).await {
            Ok(Ok(None)) => {
                eprintln!("{server} may stop now");
                return Ok(Outcome::Done);
            }
            Ok(Ok(Some(reason))) => {
                last_response_at = Instant::now();
                reason
            }
            Ok(Err(error)) if error.code() == Some(Code::BadRequest) => return Err(error),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no master responds".to_owned(),
        };
        if began.elapsed() >= limit || last_response_at.elapsed() >= LEADERLESS_LIMIT {
            eprintln!("error: stopping {server} is not safe: {reason}");
            return Ok(Outcome::Partial);
        }
        if reason != printed {
            eprintln!("waiting: {reason}");
            printed = reason;
        }
        sleep(PAUSE).await;
    }
}
