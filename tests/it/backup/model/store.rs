//! The cluster of a history, and a model of what it stores.

use std::collections::BTreeMap;

use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use reqwest::Method;

use crate::{
    backup::{
        commands::{administer, at},
        serving::Served,
        volume_of,
    },
    copies::{LIMIT, copies, lose},
    harness::{Server, ServerBuilder, eventually},
    http::attempt,
    needles::{Needles, any_content, try_assign},
    s3_client::{Caller, elements},
};

const BUCKET: &str = "photos";
/// The number of keys: few enough that objects are often overwritten.
const KEYS: u32 = 12;
const HEALTHY: &str = "cluster wait --healthy --servers=3 --timeout=100s";

/// What a cluster stores at one time. A fid without content was deleted.
#[derive(Clone, Default)]
pub(super) struct Contents {
    files: BTreeMap<String, Option<Vec<u8>>>,
    objects: BTreeMap<String, Vec<u8>>,
}

impl Contents {
    #[track_caller]
    pub(super) fn assert_served_by(&self, served: &Served) {
        assert!(served.list_keys(BUCKET).iter().eq(self.objects.keys()));
        for (key, data) in &self.objects {
            assert!(served.get_object(BUCKET, key).as_ref() == Some(data), "{key}");
        }
        for (fid, data) in &self.files {
            assert!(served.get_fid(fid) == *data, "{fid}");
        }
    }

    #[track_caller]
    pub(super) fn assert_restored_in(&self, server: &Server, root: &Caller) {
        let root = at(server, root);
        let listed = elements(&root.get(&format!("/{BUCKET}?list-type=2")).text(), "Key");
        assert!(listed.iter().eq(self.objects.keys()), "{listed:?}");
        for (key, data) in &self.objects {
            assert!(root.get(&format!("/{BUCKET}/{key}")).body == *data, "{key}");
        }
        let mut needles = Needles::default();
        for (fid, data) in &self.files {
            match data {
                Some(data) => needles.note(fid, data),
                None => needles.note_deleted(fid),
            }
        }
        needles.assert_kept(server);
    }
}

/// Three volume servers with two replicas of each volume.
pub(super) struct Store {
    pub(super) server: Server,
    others: Vec<Server>,
    pub(super) root: Caller,
    pub(super) contents: Contents,
    /// One fid for each assign query that gets its own volume.
    special: BTreeMap<&'static str, String>,
}

impl Store {
    pub(super) fn start() -> Self {
        let flags = ["--default-replication=001", "--repair-delay=1s"];
        let server = flags.into_iter().fold(Server::builder(), ServerBuilder::flag).start();
        let others = vec![server.volume_server().start(), server.volume_server().start()];
        administer(&server, HEALTHY);
        let root = Caller::of(&server);
        root.put(&format!("/{BUCKET}"), Vec::new());
        let mut store =
            Self { server, others, root, contents: Contents::default(), special: BTreeMap::new() };
        for query in ["collection=coded", "collection=temporary", "ttl=1d"] {
            let fid = store.put_file(query, query.as_bytes().to_vec());
            store.special.insert(query, fid);
        }
        store
    }

    /// Writes and deletes a few files and objects. At least one object is new or overwritten.
    pub(super) fn change(&mut self, random: &mut StdRng) {
        self.put_object(random);
        for _ in 0..random.random_range(2..8) {
            match random.random_range(0..5) {
                0 | 1 => self.put_object(random),
                2 => self.delete_object(random),
                3 => drop(self.put_file("", data(random))),
                _ => self.delete_file(random),
            }
        }
    }

    fn put_object(&mut self, random: &mut StdRng) {
        let key = format!("key-{}", random.random_range(0..KEYS));
        let data = data(random);
        self.root.put(&format!("/{BUCKET}/{key}"), data.clone());
        self.contents.objects.insert(key, data);
    }

    fn delete_object(&mut self, random: &mut StdRng) {
        let key = format!("key-{}", random.random_range(0..KEYS));
        let response = self.root.send(Method::DELETE, &format!("/{BUCKET}/{key}"), &[], Vec::new());
        assert_eq!(response.status, 204, "{}", response.text());
        self.contents.objects.remove(&key);
    }

    fn put_file(&mut self, query: &str, data: Vec<u8>) -> String {
        let assigned = eventually("a fid", LIMIT, || try_assign(&self.server, query).ok());
        self.send(Method::PUT, &assigned.fid, &data);
        self.contents.files.insert(assigned.fid.clone(), Some(data));
        assigned.fid
    }

    fn delete_file(&mut self, random: &mut StdRng) {
        let live = self.contents.files.iter().filter(|(_, data)| data.is_some());
        if let Some(fid) = live.map(|(fid, _)| fid.clone()).choose(random) {
            self.send(Method::DELETE, &fid, &[]);
            self.contents.files.insert(fid, None);
        }
    }

    /// Sends a request for a fid, retrying while its volume changes members.
    fn send(&self, method: Method, fid: &str, data: &[u8]) {
        eventually(&format!("{method} {fid}"), LIMIT, || {
            let url = copies(&self.server, fid).pop()?;
            let response = attempt(method.clone(), &url, &[], data.to_vec()).ok()?;
            (response.status < 300).then_some(())
        });
    }

    /// Removes a record that the backup has not received, so that the next run copies its volume in full.
    pub(super) fn overwrite_and_vacuum(&mut self, random: &mut StdRng) {
        let fid = self.put_file("", data(random));
        let data = data(random);
        self.send(Method::PUT, &fid, &data);
        self.contents.files.insert(fid, Some(data));
        administer(&self.server, "volume vacuum --garbage-threshold=0");
    }

    pub(super) fn encode(&mut self) {
        // A new fid might lie in another volume. This one would then be decoded at once, if it is empty.
        let fid = self.special["collection=coded"].clone();
        let volume = volume_of(&fid).to_owned();
        let data = b"not yet in the backup".to_vec();
        self.send(Method::PUT, &fid, &data);
        self.contents.files.insert(fid, Some(data));
        administer(&self.server, &format!("volume encode {volume} --code=2+1"));
        administer(&self.server, HEALTHY);
    }

    /// Replaces a volume server, and waits until the cluster has repaired its replicas and shards.
    pub(super) fn replace_a_server(&mut self) {
        let mut lost = self.others.remove(0);
        let address = lost.volume_url().replace("http://", "");
        lose(&self.server, &mut lost);
        self.others.push(self.server.volume_server().start());
        administer(&self.server, &format!("cluster forget {address} --yes"));
        administer(&self.server, HEALTHY);
    }

    /// Deletes the volume of an assign query, and returns its id.
    pub(super) fn delete_volume_of(&mut self, query: &str) -> String {
        let volume = volume_of(&self.special[query]).to_owned();
        administer(&self.server, &format!("volume delete {volume} --yes"));
        self.contents.files.retain(|fid, _| volume_of(fid) != volume);
        volume
    }
}

fn data(random: &mut StdRng) -> Vec<u8> {
    any_content(random.random(), random.random_range(1..6_000))
}
