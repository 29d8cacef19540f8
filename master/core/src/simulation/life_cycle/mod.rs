//! The life of a cluster, from one seed each: it fills, empties, grows, shrinks, fails and is upgraded.
//!
//! The leader's real code runs here: heartbeats, growth, repair, erasure coding, convergence and the health
//! assessment. Simulated are time, the clients, and volume servers with byte-accurate disks and trash. Consensus
//! and the replication protocol are not: a write reaches all members at once. A failing seed replays exactly.
//!
//! - `server`, `jobs`: a volume server, and the work that involves several.
//! - `world`: the leader and its turns. `clients`, `events`: what happens to the cluster.
//! - `oracles`: what must hold. `flaw`: rules that are broken to show that the oracles notice.

mod clients;
mod events;
mod flaw;
mod jobs;
mod oracles;
mod racks;
mod runs;
mod server;
mod world;
