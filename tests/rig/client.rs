//! Clients that ask all the time and write down what they were answered.
//!
//! One kind asks one master for fids and no other, so that what it gets tells whether that master
//! serves. The other does what a client does: it asks any master, then writes, reads, overwrites
//! and deletes its needles on the volume servers. An answer that leaves open whether something
//! happened is noted as unknown, never as failed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{JoinHandle, sleep},
    time::Duration,
};

use dulse_shared::id::{Fid, VolumeId};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use reqwest::Method;

use crate::{
    body::{body, content_of},
    cluster::Cluster,
    history::{Content, Event, Operation, Outcome, Stopwatch, Version},
    http::{Answer, Http, Reply},
};

/// Long enough that the servers have processors left, short beside an election.
const PAUSE: Duration = Duration::from_millis(5);
/// Small bodies are batched by a volume server; the large ones are written alone and streamed.
const LARGE: usize = (3 << 20) / 2;
const FULL_LOAD: Load =
    Load { pause: PAUSE, small_bytes: 64 << 10, large_one_in: 40, max_needles: usize::MAX };

/// How much a user writes.
#[derive(Clone, Copy)]
pub struct Load {
    /// Between two turns.
    pub pause: Duration,
    /// Most bodies are shorter.
    pub small_bytes: usize,
    /// The average number of bodies per large one.
    pub large_one_in: u32,
    /// At this limit, the user uploads no new needle until it has deleted one.
    pub max_needles: usize,
}

/// Clients at work.
pub struct Clients {
    stopping: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<Operation>>>,
}

/// One client.
pub struct Client {
    name: String,
    http: Http,
    stopwatch: Stopwatch,
    masters: Vec<(String, String)>,
    done: Vec<Operation>,
}

impl Clients {
    /// One client for each master that asks for fids, and `users` that use them.
    pub fn start(cluster: &Cluster, stopwatch: &Stopwatch, seed: u64, users: u64) -> Self {
        let mut clients = Self::users(cluster, stopwatch, seed, users, FULL_LOAD);
        for master in cluster.masters() {
            let name = format!("asker of {}", master.0);
            let client = Client::new(name, cluster, stopwatch);
            clients.spawn(client, PAUSE, move |client| {
                client.assign(&master);
            });
        }
        clients
    }

    /// Only the users.
    pub fn users(
        cluster: &Cluster,
        stopwatch: &Stopwatch,
        seed: u64,
        users: u64,
        load: Load,
    ) -> Self {
        let mut clients = Self { stopping: Arc::default(), threads: Vec::new() };
        for n in 0..users {
            let client = Client::new(format!("user {n}"), cluster, stopwatch);
            let mut user = User { rng: StdRng::seed_from_u64(seed ^ n), load, needles: Vec::new() };
            clients.spawn(client, load.pause, move |client| user.use_one(client));
        }
        clients
    }

    /// Stops all clients once their last requests have ended; what they were answered.
    pub fn stop(self) -> Vec<Operation> {
        self.stopping.store(true, Ordering::Relaxed);
        let ended = self.threads.into_iter().map(|thread| thread.join().expect("a client's work"));
        ended.flatten().collect()
    }

    fn spawn(
        &mut self,
        mut client: Client,
        pause: Duration,
        mut turn: impl FnMut(&mut Client) + Send + 'static,
    ) {
        let stopping = Arc::clone(&self.stopping);
        self.threads.push(std::thread::spawn(move || {
            while !stopping.load(Ordering::Relaxed) {
                turn(&mut client);
                sleep(pause);
            }
            client.done
        }));
    }
}

/// What a client that uses needles goes by.
struct User {
    rng: StdRng,
    load: Load,
    /// What it wrote and did not delete. Nobody else writes these.
    needles: Vec<Needle>,
}

struct Needle {
    fid: Fid,
    url: String,
    version: Version,
}

impl User {
    /// A new needle written and read, and something done to one of the others.
    fn use_one(&mut self, client: &mut Client) {
        let master = client.masters.choose(&mut self.rng).unwrap().clone();
        if self.needles.len() < self.load.max_needles
            && let Some((fid, url)) = client.assign(&master)
        {
            let needle = Needle { fid, url, version: Version(1) };
            client.put(&needle, self.len());
            client.get(&needle);
            self.needles.push(needle);
        }
        if self.needles.is_empty() {
            return;
        }
        let n = self.rng.random_range(0..self.needles.len());
        // Any copy takes any request.
        if self.rng.random()
            && let Some(url) = client.locate(&master, self.needles[n].fid)
        {
            self.needles[n].url = url;
        }
        match self.rng.random_range(0..4) {
            0 => {
                let len = self.len();
                let needle = &mut self.needles[n];
                needle.version.0 += 1;
                client.put(needle, len);
            }
            1 => {
                let needle = self.needles.swap_remove(n);
                client.delete(&needle);
                client.get(&needle);
            }
            _ => client.get(&self.needles[n]),
        }
    }

    fn len(&mut self) -> usize {
        let is_large = self.rng.random_ratio(1, self.load.large_one_in);
        self.rng.random_range(0..if is_large { LARGE } else { self.load.small_bytes })
    }
}

impl Client {
    /// One that has asked for nothing yet.
    pub fn new(name: String, cluster: &Cluster, stopwatch: &Stopwatch) -> Self {
        let http = cluster.http().clone();
        let masters = cluster.masters();
        Self { name, http, stopwatch: stopwatch.clone(), masters, done: Vec::new() }
    }

    /// What it was answered.
    pub fn into_operations(self) -> Vec<Operation> {
        self.done
    }

    /// Uploads a needle, unless the fid that it gets is of another volume or the upload fails.
    pub fn upload_to(&mut self, volume: VolumeId, len: usize) -> Option<Fid> {
        let master = self.masters[0].clone();
        let (fid, url) = self.assign(&master).filter(|(fid, _)| fid.volume == volume)?;
        self.put(&Needle { fid, url, version: Version(1) }, len);
        matches!(self.done.last()?.event, Event::Put(_, _, Outcome::Ok(()))).then_some(fid)
    }

    /// Whether every master assigns a fid at the first attempt.
    pub fn is_served_by_all_masters(&mut self) -> bool {
        self.masters.clone().iter().all(|master| self.assign(master).is_some())
    }

    /// Tries once to delete a needle on any of its members.
    pub fn delete_anywhere(&mut self, fid: Fid) {
        if let Some(url) = self.locate(&self.masters[0], fid) {
            self.delete(&Needle { fid, url, version: Version(1) });
        }
    }

    /// Asks this master for a fid; where to write it, if there is one.
    fn assign(&mut self, (name, url): &(String, String)) -> Option<(Fid, String)> {
        let mut place = None;
        let mut ask = |http: &Http| {
            let outcome = outcome(http.get(&format!("{url}/dir/assign")))
                .and_then_known(|answer| read_assigned(&answer));
            outcome.map(|(fid, url)| {
                place = Some((fid, url));
                fid
            })
        };
        self.note(name, |http| Event::Assign(ask(http)));
        place
    }

    fn put(&mut self, needle: &Needle, len: usize) {
        let Needle { fid, url, version } = needle;
        let bytes = body(*fid, *version, len);
        self.note(url, |http| {
            let reply = http.send(Method::PUT, url, bytes);
            Event::Put(*fid, *version, outcome(reply).map(|_| ()))
        });
    }

    fn delete(&mut self, needle: &Needle) {
        let Needle { fid, url, .. } = needle;
        self.note(url, |http| {
            Event::Delete(*fid, outcome(http.send(Method::DELETE, url, Vec::new())).map(|_| ()))
        });
    }

    fn get(&mut self, needle: &Needle) {
        self.note(&needle.url, |http| Event::Get(needle.fid, read(http, needle.fid, &needle.url)));
    }

    /// Where one of the copies of a needle is, by what this master says.
    fn locate(&self, (_, url): &(String, String), fid: Fid) -> Option<String> {
        match self.http.get(&format!("{url}/{fid}")) {
            Reply::Answer(answer) => answer.location,
            Reply::NotSent(_) | Reply::Lost(_) => None,
        }
    }

    /// Reads every copy of a needle that this master knows of; whether there are `copies`, and each gave
    /// an answer.
    pub fn get_each_copy(&mut self, (_, url): &(String, String), fid: Fid, copies: usize) -> bool {
        let lookup = format!("{url}/dir/lookup?volumeId={}", fid.volume);
        let locations = self.http.json(&lookup).unwrap_or_default()["locations"].take();
        let urls = locations.as_array().into_iter().flatten();
        let urls: Vec<String> = urls
            .filter_map(|location| {
                Some(format!("http://{}/{fid}", location["publicUrl"].as_str()?))
            })
            .collect();
        let mut known = 0;
        for url in &urls {
            self.note(url, |http| {
                let outcome = read(http, fid, url);
                known += usize::from(matches!(outcome, Outcome::Ok(_)));
                Event::Get(fid, outcome)
            });
        }
        known == urls.len() && known >= copies
    }

    fn note(&mut self, server: &str, ask: impl FnOnce(&Http) -> Event) {
        let start = self.stopwatch.now();
        let event = ask(&self.http);
        let end = self.stopwatch.now();
        let client = self.name.clone();
        let server = server.to_owned();
        self.done.push(Operation { client, server, start, end, event });
    }
}

/// What an answer says about whether it was done.
fn outcome(reply: Reply) -> Outcome<Answer> {
    match reply {
        Reply::Answer(answer) if (200..300).contains(&answer.status) => Outcome::Ok(answer),
        Reply::Answer(answer) => {
            // A server that does not say more than that something went wrong may have done it.
            let is_open =
                answer.code() == "write_unknown" || matches!(answer.status, 500 | 502 | 504);
            let sentence = answer.sentence();
            if is_open { Outcome::Unknown(sentence) } else { Outcome::Failed(sentence) }
        }
        Reply::NotSent(error) => Outcome::Failed(error),
        Reply::Lost(error) => Outcome::Unknown(error),
    }
}

fn read(http: &Http, fid: Fid, url: &str) -> Outcome<Content> {
    match http.get(url) {
        Reply::Answer(answer) if answer.status == 404 && answer.body.is_empty() => {
            Outcome::Ok(Content::Absent)
        }
        reply => outcome(reply).map(|answer| content_of(fid, &answer.body)),
    }
}

/// The fid, and where to write it.
fn read_assigned(answer: &Answer) -> Option<(Fid, String)> {
    let body = answer.json();
    let fid = body["fid"].as_str()?;
    let url = format!("http://{}/{fid}", body["publicUrl"].as_str()?);
    Some((fid.parse().ok()?, url))
}
