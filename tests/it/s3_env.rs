//! The credentials that `dulse s3 env` prints.

use crate::{
    harness::Server,
    s3_client::{Caller, s3},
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
    ok(&["add-user", "admin", "--bucket=*", "--right=all"]);
    ok(&["add-key", "--user=admin"]);
    // The user's key lasts longer than this one.
    let shared = ok(&["add-key", "--bucket=*", "--right=all", "--expires-in=1d", "--json"]);
    let shared = Caller::new(&server, &shared.parse().unwrap());
    ok(&["delete-key", &first.access_key]);
    assert!(ok(&["env"]).contains(&shared.secret_key));

    ok(&["delete-key", &shared.access_key]);
    let (is_success, output) = s3(&server, &["env"]);
    assert!(!is_success && output.contains("dulse s3 key add"), "{output}");
}
