//! S3 under faults: clients race on shared keys through several gateways, and the history of every
//! key must be linearizable.

mod chaos;
mod checker;
mod client;
mod model;
mod workload;
