//! An untrusted client, which repeats each upload and then tries to replace the file.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use reqwest::Method;

use super::{Client, LARGE, outcome};
use crate::{
    body::body,
    history::{Event, Outcome, Version},
    http::{Http, Reply},
};

/// The attempts of one upload. They go on after a success, as if its response had been lost.
const ATTEMPTS: usize = 3;

/// Panics if an upload is refused for its own earlier attempt, or if the file is replaced.
pub fn upload(client: &mut Client, rng: &mut StdRng) {
    let Some((fid, urls)) = client.assign_with_replicas() else { return };
    let limit = if rng.random_ratio(1, 20) { LARGE } else { 4 << 10 };
    let len = rng.random_range(0..limit);
    let mut is_stored = false;
    client.note(&urls[0], |http| {
        let mut result = Outcome::Failed(String::new());
        for _ in 0..ATTEMPTS {
            let reply = put(http, urls.choose(rng).unwrap(), body(fid, Version(1), len));
            if let Reply::Answer(answer) = &reply {
                assert_ne!(answer.status, 403, "a repeat of {fid}: {}", answer.text());
            }
            match (outcome(reply).map(|_| ()), &result) {
                (_, Outcome::Ok(())) | (Outcome::Failed(_), Outcome::Unknown(_)) => {}
                (latest, _) => result = latest,
            }
        }
        is_stored = result == Outcome::Ok(());
        Event::Put(fid, Version(1), result)
    });
    if !is_stored {
        return;
    }
    let url = urls.choose(rng).unwrap();
    client.note(url, |http| {
        let replaced = outcome(put(http, url, body(fid, Version(2), len)));
        assert!(!matches!(replaced, Outcome::Ok(_)), "a visitor has replaced {fid}");
        // Even without a response it counts as failed, so that no later read may see it.
        Event::Put(fid, Version(2), Outcome::Failed("untrusted".to_owned()))
    });
    client.get(fid, url);
}

fn put(http: &Http, url: &str, body: Vec<u8>) -> Reply {
    let proxied = vec![("x-forwarded-for".to_owned(), "192.0.2.1".to_owned())];
    http.send_with(Method::PUT, url, proxied, body)
}
