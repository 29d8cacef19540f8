//! Clients that send requests continuously and record the responses.
//!
//! An asker requests fids from a single master, which shows whether that master is available. A
//! user requests them from any master, then writes, reads, overwrites and deletes its needles on
//! the volume servers. An ambiguous response is recorded as unknown, never as failed.

mod visitor;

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
    race::Race,
};

/// Long enough to leave CPU time to the servers, and short compared with an election.
const PAUSE: Duration = Duration::from_millis(5);
/// The pause of a racing client. It is short compared with a slow sync.
const RACE_PAUSE: Duration = Duration::from_millis(20);
/// Small bodies are batched by a volume server; the large ones are written alone and streamed.
const LARGE: usize = (3 << 20) / 2;
const FULL_LOAD: Load =
    Load { pause: PAUSE, small_bytes: 64 << 10, large_one_in: 40, max_needles: usize::MAX };

/// The write load of one user.
#[derive(Clone, Copy)]
pub struct Load {
    /// The pause between two rounds of requests.
    pub pause: Duration,
    /// The size limit of a small body.
    pub small_bytes: usize,
    /// The average number of bodies per large one.
    pub large_one_in: u32,
    /// At this limit, the user uploads no new needle until it has deleted one.
    pub max_needles: usize,
}

/// The running client threads.
pub struct Clients {
    stopping: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<Operation>>>,
}

/// A client that records its operations.
pub struct Client {
    name: String,
    http: Http,
    stopwatch: Stopwatch,
    masters: Vec<(String, String)>,
    done: Vec<Operation>,
}

impl Clients {
    /// Starts one asker for each master, `users` users, a visitor, and the clients of a [`Race`].
    pub fn start(cluster: &Cluster, stopwatch: &Stopwatch, seed: u64, users: u64) -> Self {
        let mut clients = Self::users(cluster, stopwatch, seed, users, FULL_LOAD);
        for master in cluster.masters() {
            let name = format!("asker of {}", master.0);
            let client = Client::new(name, cluster, stopwatch);
            clients.spawn(client, PAUSE, move |client| {
                client.assign(&master);
            });
        }
        let mut rng = StdRng::seed_from_u64(seed);
        let client = Client::new("visitor".to_owned(), cluster, stopwatch);
        let mut waiting = Vec::new();
        clients.spawn(client, RACE_PAUSE, move |client| {
            visitor::take_turn(client, &mut rng, &mut waiting);
        });
        let race = Arc::new(Race::default());
        let turns = [Race::write, Race::write, Race::read, Race::read];
        for (n, turn) in turns.into_iter().enumerate() {
            let client = Client::new(format!("racer {n}"), cluster, stopwatch);
            let race = race.clone();
            clients.spawn(client, RACE_PAUSE, move |client| turn(&race, client));
        }
        clients
    }

    /// Starts users without askers.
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

    /// Stops all clients after their current requests, and returns their operations.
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

/// The state of a client that writes and reads needles.
struct User {
    rng: StdRng,
    load: Load,
    /// The needles that this user has written and not deleted. No other client writes them.
    needles: Vec<Needle>,
}

pub struct Needle {
    pub fid: Fid,
    pub url: String,
    pub version: Version,
}

impl User {
    /// Writes and reads a new needle, then operates on a random existing one.
    fn use_one(&mut self, client: &mut Client) {
        let master = client.masters.choose(&mut self.rng).unwrap().clone();
        if self.needles.len() < self.load.max_needles
            && let Some((fid, url)) = client.assign(&master)
        {
            let needle = Needle { fid, url, version: Version(1) };
            client.put(&needle, self.len());
            client.get(needle.fid, &needle.url);
            self.needles.push(needle);
        }
        if self.needles.is_empty() {
            return;
        }
        let n = self.rng.random_range(0..self.needles.len());
        // Every replica accepts every kind of request.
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
                client.get(needle.fid, &needle.url);
            }
            _ => client.get(self.needles[n].fid, &self.needles[n].url),
        }
    }

    fn len(&mut self) -> usize {
        let is_large = self.rng.random_ratio(1, self.load.large_one_in);
        self.rng.random_range(0..if is_large { LARGE } else { self.load.small_bytes })
    }
}

impl Client {
    pub fn new(name: String, cluster: &Cluster, stopwatch: &Stopwatch) -> Self {
        let http = cluster.http().clone();
        let masters = cluster.masters();
        Self { name, http, stopwatch: stopwatch.clone(), masters, done: Vec::new() }
    }

    pub fn into_operations(self) -> Vec<Operation> {
        self.done
    }

    /// Uploads a needle. `None` if the assigned fid is in another volume or the upload fails.
    pub fn upload_to(&mut self, volume: VolumeId, len: usize) -> Option<Fid> {
        let master = self.masters[0].clone();
        let (fid, url) = self.assign(&master).filter(|(fid, _)| fid.volume == volume)?;
        (self.put(&Needle { fid, url, version: Version(1) }, len) == Outcome::Ok(())).then_some(fid)
    }

    /// Requests a fid from any master, and returns it with its URL at each replica.
    pub fn assign_with_replicas(&mut self) -> Option<(Fid, Vec<String>)> {
        let master = self.masters.choose(&mut rand::rng())?.clone();
        let (fid, _) = self.assign(&master)?;
        let urls = self.replicas(&master, fid);
        (!urls.is_empty()).then_some((fid, urls))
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

    /// Requests a fid from one master, and returns it with its upload URL.
    fn assign(&mut self, master: &(String, String)) -> Option<(Fid, String)> {
        self.assign_several(master, 1)
    }

    /// Like [`Self::assign`], for the first of `count` fids.
    fn assign_several(
        &mut self,
        (name, url): &(String, String),
        count: u64,
    ) -> Option<(Fid, String)> {
        let mut place = None;
        let mut ask = |http: &Http| {
            let outcome = outcome(http.get(&format!("{url}/dir/assign?count={count}")))
                .and_then_known(|answer| read_assigned(&answer));
            outcome.map(|(fid, url)| {
                place = Some((fid, url));
                fid
            })
        };
        self.note(name, |http| Event::Assign(ask(http)));
        place
    }

    pub fn put(&mut self, needle: &Needle, len: usize) -> Outcome<()> {
        let Needle { fid, url, version } = needle;
        let bytes = body(*fid, *version, len);
        let mut result = Outcome::Ok(());
        self.note(url, |http| {
            result = outcome(http.send(Method::PUT, url, bytes)).map(|_| ());
            Event::Put(*fid, *version, result.clone())
        });
        result
    }

    fn delete(&mut self, needle: &Needle) {
        let Needle { fid, url, .. } = needle;
        self.note(url, |http| {
            Event::Delete(*fid, outcome(http.send(Method::DELETE, url, Vec::new())).map(|_| ()))
        });
    }

    pub fn get(&mut self, fid: Fid, url: &str) {
        self.note(url, |http| Event::Get(fid, read(http, fid, url)));
    }

    /// A needle's URL at each of its replicas, according to the given master.
    fn replicas(&self, (_, url): &(String, String), fid: Fid) -> Vec<String> {
        let lookup = format!("{url}/dir/lookup?volumeId={}", fid.volume);
        let locations = self.http.json(&lookup).unwrap_or_default()["locations"].take();
        let servers = locations.as_array().into_iter().flatten();
        let servers = servers.filter_map(|location| location["publicUrl"].as_str());
        servers.map(|server| format!("http://{server}/{fid}")).collect()
    }

    /// The URL of one of a needle's replicas, according to the given master.
    fn locate(&self, (_, url): &(String, String), fid: Fid) -> Option<String> {
        match self.http.get(&format!("{url}/{fid}")) {
            Reply::Answer(answer) => answer.location,
            Reply::NotSent(_) | Reply::Lost(_) => None,
        }
    }

    /// Reads a needle from every replica that the master lists. Returns whether there are `copies`
    /// replicas and each gave a definite response.
    pub fn get_each_copy(&mut self, master: &(String, String), fid: Fid, copies: usize) -> bool {
        let urls = self.replicas(master, fid);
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

/// Classifies a reply as succeeded, failed or unknown.
fn outcome(reply: Reply) -> Outcome<Answer> {
    match reply {
        Reply::Answer(answer) if (200..300).contains(&answer.status) => Outcome::Ok(answer),
        Reply::Answer(answer) => {
            // After an unspecific server error, the request may still have taken effect.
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

/// Parses the fid and its upload URL from an assign response.
fn read_assigned(answer: &Answer) -> Option<(Fid, String)> {
    let body = answer.json();
    let fid = body["fid"].as_str()?;
    let url = format!("http://{}/{fid}", body["publicUrl"].as_str()?);
    Some((fid.parse().ok()?, url))
}
