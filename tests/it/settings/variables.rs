//! Environment variables that match no setting.

use crate::harness::{Server, dulse, run};

/// What a command that needs no cluster logs with these variables.
fn log_with(variables: &[(&str, &str)]) -> String {
    let output = run(dulse().args(["completions", "bash"]).envs(variables.iter().copied()));
    assert!(output.status.success());
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn an_unknown_variable_gets_a_warning_that_names_the_nearest_one() {
    let server = Server::builder().env("DULSE_PEER", "127.0.0.1").start();
    let log = server.stderr();
    assert!(log.contains("DULSE_PEER: did you mean DULSE_PEERS?"), "{log}");
    for (unknown, nearest) in [
        ("DULSE_MASTERS", "DULSE_MASTER"),
        ("dulse_ip", "DULSE_IP"),
        ("DULSE_S3_SECRETKEY", "DULSE_S3_SECRET_KEY"),
        ("DULSE_CLUSTER_WAIT_TIMOUT", "DULSE_CLUSTER_WAIT_TIMEOUT"),
        ("DULSE_MASTER_SERVICE_PORT", "DULSE_MASTER_CLUSTER_PORT"),
    ] {
        let log = log_with(&[(unknown, "hidden")]);
        assert!(log.contains(&format!("{unknown}: did you mean {nearest}?")), "{log}");
        assert!(!log.contains("hidden"), "{log}");
    }
}

#[test]
fn service_links_and_the_variables_of_other_commands_get_no_warning() {
    let link = "tcp://127.0.0.1:1";
    let log = log_with(&[
        ("DULSE_PEERS", "127.0.0.1"),
        ("DULSE_CLUSTER_WAIT_TIMEOUT", "1s"),
        ("DULSE_S3_SECRET_KEY", "secret"),
        ("DULSE_LOG_FORMAT", "text"),
        ("DULSE_TEST_BINARY", "dulse"),
        ("DULSE_PORT", link),
        ("DULSE_SERVICE_HOST", "127.0.0.1"),
        ("DULSE_PROD_S3_PORT", link),
        ("DULSE_PROD_S3_PORT_1_TCP", link),
        ("DULSE_PROD_S3_PORT_1_TCP_ADDR", "127.0.0.1"),
        ("DULSE_PROD_S3_SERVICE_PORT_HTTP", "1"),
    ]);
    assert_eq!(log, "");
}
