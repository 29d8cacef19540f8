//! `dulse status --check`: fails only if an operator must act.

use dulse_client::{
    admin::cluster_health::{ClusterHealth, STARTING_LIMIT, fetch_once_started},
    files::client::Client,
};
use dulse_shared::{
    eprintln,
    process::{Exit, failed},
    wire::status::HealthState,
};

use super::report::by_message;
use crate::output::say;

/// Prints the findings and notices that need an operator, and fails if there are any. Work in
/// progress passes. While the cluster is starting, this waits for up to 20 seconds.
pub(super) async fn status_check(client: &Client) -> Result<(), Exit> {
    let status = fetch_once_started(client).await.map_err(failed)?;
    let problems = problems(&status);
    if problems.is_empty() {
        say::line(&format!("ok: {}", status.state().words()))?;
        return Ok(());
    }
    problems.iter().try_for_each(|problem| say::line(problem))?;
    eprintln!("error: the cluster needs an operator: see `dulse status`");
    Err(Exit::Reported)
}

/// One line for each reason why the check fails.
fn problems(status: &ClusterHealth) -> Vec<String> {
    let is_starting = status.state() == HealthState::Starting;
    let remark = if is_starting {
        format!(", for over {} s", STARTING_LIMIT.as_secs())
    } else {
        String::new()
    };
    let problems =
        status.all_findings().filter(|(finding, _)| is_starting || finding.needs_operator());
    let line =
        |(codes, sentence): (Vec<&str>, &str)| format!("{}: {sentence}{remark}", codes.join(", "));
    by_message(problems).into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn problems_of(verdict: &str, findings: &[(&str, bool)], notices: &[&str]) -> Vec<String> {
        let finding = |(code, in_progress): &(&str, bool)| json!({"verdict": verdict, "code": code, "sentence": code, "in_progress": in_progress});
        let notice = |code: &&str| json!({"code": code, "sentence": code});
        let findings: Value = findings.iter().map(finding).collect();
        let notices: Value = notices.iter().map(notice).collect();
        let sent = json!({
            "verdict": verdict, "findings": findings, "notices": notices, "leader": "a:1",
            "is_leader": true, "term": 1, "masters": [], "servers": [], "volumes": {},
        });
        let verbatim = [("findings".to_owned(), findings)].into_iter().collect();
        problems(&ClusterHealth { verbatim, ..serde_json::from_value(sent).unwrap() })
    }

    #[test]
    fn only_what_needs_an_operator_fails_the_check() {
        let moving = ("VOLUME_MOVING", true);
        assert!(problems_of("at_risk", &[moving], &["DRAINING", "SLOW_SYNCS"]).is_empty());
        let gone = problems_of("at_risk", &[("SERVER_GONE", false), moving], &[]);
        assert_eq!(gone, ["SERVER_GONE: SERVER_GONE"]);
        assert_eq!(problems_of("healthy", &[], &["MIRROR_LATE"]), ["MIRROR_LATE: MIRROR_LATE"]);
        assert_eq!(problems_of("at_risk", &[("OF_A_LATER_VERSION", false)], &[]).len(), 1);
    }

    #[test]
    fn a_start_that_persists_fails_the_check() {
        let problems = problems_of("unavailable", &[("STARTING", true)], &[]);
        assert_eq!(problems, ["STARTING: STARTING, for over 20 s"]);
    }
}
