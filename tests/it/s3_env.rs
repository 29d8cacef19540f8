//! The endpoint and the credentials that `dulse s3 env` prints.

use std::process::Command;

use rustix::process::Signal;

use crate::{
    harness::{Role, Server, run},
    process::program,
    s3_client::{Caller, s3},
    s3_locality::standalone_gateway,
};

#[test]
fn env_never_prints_the_secret_of_a_named_user() {
    let server = Server::builder().start();
    let ok = |words: &[&str]| {
        let (is_success, output) = s3(&server, words);
        assert!(is_success, "{words:?}: {output}");
        output
    };
    let first = Caller::of(&server);
    ok(&["user", "add", "admin", "--bucket=*", "--right=all"]);
    ok(&["key", "add", "--user=admin"]);
    // The user's key lasts longer than this one.
    let shared = ok(&["key", "add", "--bucket=*", "--right=all", "--expires-in=1d", "--json"]);
    let shared = Caller::new(&server, &shared.parse().unwrap());
    ok(&["key", "delete", &first.access_key]);
    assert!(ok(&["env"]).contains(&shared.secret_key));

    ok(&["key", "delete", &shared.access_key]);
    let (is_success, output) = s3(&server, &["env"]);
    assert!(!is_success && output.contains("dulse s3 key add"), "{output}");
}

#[test]
#[ignore = "scenario"]
fn scenario_env_names_a_gateway_that_responds_when_the_first_one_hangs_or_dies() {
    let master = Server::builder().role(Role::Master).start();
    let _volume = master.volume_server().start();
    let (mut first, _) = standalone_gateway(&master);
    assert!(s3(&master, &["env"]).0);
    let (_second, caller) = standalone_gateway(&master);
    let assert_names_second = || {
        let (is_success, output) = s3(&master, &["env"]);
        let endpoint = format!("AWS_ENDPOINT_URL=http://{} ", caller.host);
        assert!(is_success && output.contains(&endpoint), "{output}");
    };
    first.signal(Signal::STOP);
    assert_names_second();
    first.kill9();
    assert_names_second();
}

#[test]
fn a_failed_env_fails_eval_and_replaces_the_users_own_account() {
    let scratch = tempfile::tempdir().unwrap();
    let script = r#"eval "$("$0" s3 env "$1")"; echo "$? $AWS_ACCESS_KEY_ID $AWS_ENDPOINT_URL""#;
    for flag in ["--config=absent", "--cluster-secret-file=absent", "--no-such-flag"] {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(program()).arg(flag).current_dir(&scratch);
        let output = run(shell.env("AWS_ACCESS_KEY_ID", "own"));
        let printed = String::from_utf8(output.stdout).unwrap();
        assert_eq!(printed, "1 none http://dulse-s3-env-failed.invalid\n", "{flag}");
    }
}
