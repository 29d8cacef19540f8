//! An untrusted client, which repeats each upload and then tries to replace the file. It assigns several
//! fids at once, and uses some of them much later, after failovers and vacuums.

use dulse_shared::id::{Fid, NeedleKey};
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

/// The number of fids in one assignment.
const COUNT: u64 = 2;
/// The number of fids that wait for their upload. One is picked at random, so some wait for a long time.
const WAITING: usize = 100;

/// Uploads to a new fid, and to one of those that are `waiting`.
pub fn take_turn(client: &mut Client, rng: &mut StdRng, waiting: &mut Vec<Fid>) {
    let master = client.masters.choose(rng).unwrap().clone();
    if let Some((fid, _)) = client.assign_several(&master, COUNT) {
        let others = (1..COUNT).filter_map(|n| NeedleKey::new(fid.key.as_u64() + n));
        waiting.extend(others.map(|key| Fid { key, ..fid }));
        upload(client, rng, &master, fid);
    }
    if waiting.len() >= WAITING || (!waiting.is_empty() && rng.random_ratio(1, 3)) {
        let fid = waiting.swap_remove(rng.random_range(0..waiting.len()));
        upload(client, rng, &master, fid);
    }
}

/// Panics if an upload is refused for its key or its own earlier attempt, or if the file is replaced.
fn upload(client: &mut Client, rng: &mut StdRng, master: &(String, String), fid: Fid) {
    let urls = client.replicas(master, fid);
    if urls.is_empty() {
        return;
    }
    let limit = if rng.random_ratio(1, 20) { LARGE } else { 4 << 10 };
    let len = rng.random_range(0..limit);
    let mut is_stored = false;
    client.note(&urls[0], |http| {
        let mut result = Outcome::Failed(String::new());
        for _ in 0..ATTEMPTS {
            let reply = put(http, urls.choose(rng).unwrap(), body(fid, Version(1), len));
            if let Reply::Answer(answer) = &reply {
                assert_ne!(answer.status, 403, "an upload of {fid}: {}", answer.text());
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
