//! An application that stores, reads and deletes files by fid.

use std::{process::Output, time::Duration};

use reqwest::Method;
use serde_json::json;

use crate::{
    golden_expiring::Store,
    harness::{Server, dulse, eventually, run},
    http::{Answer, attempt, get},
};

pub(crate) const LIMIT: Duration = Duration::from_secs(120);

/// A cluster, through its master and one volume server.
pub(crate) struct Site {
    pub(crate) master: String,
    pub(crate) master_url: String,
    pub(crate) volume_url: String,
}

impl Site {
    pub(crate) fn of(master: &Server, volume: &Server) -> Self {
        Self {
            master: master.master_address(),
            master_url: master.master_url(),
            volume_url: volume.volume_url(),
        }
    }

    pub(crate) fn in_process(store: &Store) -> Self {
        Self {
            master: store.master_address(),
            master_url: store.master_url(),
            volume_url: store.volume_url(),
        }
    }

    pub(crate) fn try_put(&self, target: &str, content: &[u8]) -> Option<()> {
        let url = format!("{}/{target}", self.volume_url);
        let stored = attempt(Method::PUT, &url, &[], content.to_vec()).ok()?;
        (stored.status < 300).then_some(())
    }

    /// Stores a needle, under a new fid for each attempt.
    pub(crate) fn store(&self, collection: &str, query: &str, content: &[u8]) -> String {
        eventually("an upload", LIMIT, || {
            let assigned = get(&format!("{}/dir/assign?collection={collection}", self.master_url));
            let fid = assigned.json()["fid"].as_str()?.to_owned();
            self.try_put(&format!("{fid}?{query}"), content).map(|()| fid)
        })
    }

    /// Stores the chunks of `content`, and returns their manifest and their fids.
    pub(crate) fn store_chunks(&self, collection: &str, content: &[u8]) -> (Vec<u8>, Vec<String>) {
        self.store_chunks_with(collection, "", content)
    }

    /// Like [`Self::store_chunks`], with a `query` for the upload of each chunk.
    pub(crate) fn store_chunks_with(
        &self,
        collection: &str,
        query: &str,
        content: &[u8],
    ) -> (Vec<u8>, Vec<String>) {
        let fids: Vec<_> =
            content.chunks(100).map(|chunk| self.store(collection, query, chunk)).collect();
        let chunk = |(fid, chunk): (&String, &[u8])| json!({ "fid": fid, "size": chunk.len() });
        let chunks: Vec<_> = fids.iter().zip(content.chunks(100)).map(chunk).collect();
        (json!({ "name": "film.mp4", "chunks": chunks }).to_string().into(), fids)
    }

    pub(crate) fn delete(&self, target: &str) {
        let url = format!("{}/{target}", self.volume_url);
        eventually("a delete", LIMIT, || {
            attempt(Method::DELETE, &url, &[], Vec::new())
                .ok()
                .filter(|it| matches!(it.status, 202 | 404))
        });
    }

    pub(crate) fn command(&self, words: &[&str]) -> Output {
        run(dulse().args(words).args(["--master", &self.master]))
    }

    /// Runs a command, and returns all that it printed.
    #[track_caller]
    pub(crate) fn expect(&self, code: i32, words: &str) -> String {
        let output = self.command(&words.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), Some(code), "{words}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    pub(crate) fn fetch(&self, fid: &str) -> Answer {
        let url = format!("{}/{fid}", self.volume_url);
        let read = || attempt(Method::GET, &url, &[], Vec::new()).ok();
        eventually("a read", LIMIT, || read().filter(|answer| matches!(answer.status, 200 | 404)))
    }

    pub(crate) fn read(&self, fid: &str) -> Option<Vec<u8>> {
        Some(self.fetch(fid)).filter(|answer| answer.status == 200).map(|answer| answer.body)
    }
}
