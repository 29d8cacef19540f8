//! Stores needles and verifies later that they can be read back.

use std::time::Duration;

use reqwest::Method;

use crate::{
    harness::{Server, eventually},
    http::{self, Answer},
};

/// The expected content of each fid. `None` means deleted.
#[derive(Default)]
pub(crate) struct Needles {
    kept: Vec<(String, Option<Vec<u8>>)>,
}

/// An assigned fid and its upload URL.
pub(crate) struct Assigned {
    pub(crate) fid: String,
    pub(crate) url: String,
}

/// Creates `count` volumes in advance.
pub(crate) fn grow(server: &Server, count: usize) {
    let answer = http::get(&format!("{}/vol/grow?count={count}", server.master_url()));
    assert_eq!(answer.status, 200, "{}", answer.text());
}

/// Requests a fid from the master. `query` is the query string without the `?`.
pub(crate) fn try_assign(server: &Server, query: &str) -> Result<Assigned, Box<Answer>> {
    let answer = http::get(&format!("{}/dir/assign?{query}", server.master_url()));
    if answer.status != 200 {
        return Err(Box::new(answer));
    }
    let body = answer.json();
    let text = |name: &str| body[name].as_str().unwrap().to_owned();
    Ok(Assigned { url: format!("http://{}/{}", text("url"), text("fid")), fid: text("fid") })
}

/// Requests a fid from the master, and panics on failure.
#[track_caller]
pub(crate) fn assign(server: &Server) -> Assigned {
    match try_assign(server, "") {
        Ok(assigned) => assigned,
        Err(answer) => panic!("assign: {} {}", answer.status, answer.text()),
    }
}

impl Needles {
    /// Stores a body under a fresh fid.
    #[track_caller]
    pub(crate) fn put(&mut self, server: &Server, body: &[u8]) -> Assigned {
        let assigned = assign(server);
        let answer = http::send(Method::PUT, &assigned.url, &[], body.to_vec());
        assert_eq!(answer.status, 201, "{}", answer.text());
        self.kept.push((assigned.fid.clone(), Some(body.to_vec())));
        assigned
    }

    /// Records a needle that the test has uploaded itself.
    pub(crate) fn note(&mut self, fid: &str, body: &[u8]) {
        self.kept.push((fid.to_owned(), Some(body.to_vec())));
    }

    /// Records that a needle was deleted.
    pub(crate) fn note_deleted(&mut self, fid: &str) {
        self.kept.push((fid.to_owned(), None));
    }

    /// Appends the entries of `other`.
    pub(crate) fn extend(&mut self, other: Self) {
        self.kept.extend(other.kept);
    }

    /// The number of entries, including deletions.
    pub(crate) fn len(&self) -> usize {
        self.kept.len()
    }

    /// Reads every needle back through the master's redirect, and compares it with the last entry
    /// for its fid.
    #[track_caller]
    pub(crate) fn assert_kept(&self, server: &Server) {
        let master = server.master_url();
        for (at, (fid, body)) in self.kept.iter().enumerate() {
            if self.kept.iter().skip(at + 1).any(|(later, _)| later == fid) {
                continue;
            }
            // Replicas may have to contact each other first, for up to the duration of a lease.
            let answer = eventually("an answer", Duration::from_secs(10), || {
                Some(http::get_by_way_of(&master, fid)).filter(|answer| answer.status != 503)
            });
            match body {
                Some(body) => {
                    assert_eq!(answer.status, 200, "{fid}: {}", answer.text());
                    assert!(answer.body == *body, "{fid}: other bytes than were stored");
                }
                None => assert_eq!(answer.status, 404, "{fid} was deleted"),
            }
        }
    }
}

/// Pseudorandom bytes that depend on `seed`.
pub(crate) fn body(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let step = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[3]
    };
    std::iter::repeat_with(step).take(length).collect()
}

/// Words that depend on `seed`, which compress well.
pub(crate) fn text(seed: u64, length: usize) -> Vec<u8> {
    const WORDS: [&str; 8] =
        ["needle ", "volume ", "replica\n", "of ", "the ", "checksum, ", "žluťoučký ", "42 "];
    let choices = body(seed, length / 2 + 1);
    let mut text = Vec::with_capacity(length + 16);
    for choice in choices {
        if text.len() >= length {
            break;
        }
        text.extend_from_slice(WORDS[usize::from(choice % 8)].as_bytes());
    }
    text.truncate(length);
    text
}

/// [`text`] for an even `seed`, and otherwise the incompressible [`body`].
pub(crate) fn any_content(seed: u64, length: usize) -> Vec<u8> {
    if seed.is_multiple_of(2) { text(seed, length) } else { body(seed, length) }
}

/// A stopped server with three needles.
pub(crate) fn stopped_server() -> (Server, Needles) {
    let mut server = Server::builder().start();
    let mut needles = Needles::default();
    for text in ["one", "two", "three"] {
        needles.put(&server, text.as_bytes());
    }
    assert!(server.terminate().success());
    (server, needles)
}
