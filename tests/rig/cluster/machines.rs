//! Machine-level operations on a cluster's servers: addresses, logs and power cuts.

use rustix::process::Signal;

use super::Cluster;
use crate::disk;

impl Cluster {
    pub fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    /// The name of the server at a `host:port`.
    pub fn name_at(&self, address: &str) -> Option<String> {
        let (host, _) = address.split_once(':')?;
        self.nodes.iter().find(|node| node.address == host).map(|node| node.name.clone())
    }

    /// Fails if a thread or task of a server has panicked since its last start.
    pub fn assert_no_panic(&self) {
        for node in &self.nodes {
            assert!(!node.process.stderr().contains("panicked"), "{} has panicked", node.name);
        }
    }

    /// Simulates a simultaneous power loss: kills the servers and discards their unsynced writes.
    pub fn cut_power(&mut self, names: &[String]) {
        names.iter().for_each(|name| self.signal(name, Signal::STOP));
        assert!(disk::cut_power(names.iter().map(|name| self.disk(name))), "cannot cut the power");
        names.iter().for_each(|name| self.kill(name));
        names.iter().for_each(|name| self.disk(name).restore_power());
    }
}
