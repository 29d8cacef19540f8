//! The outbox under crashes, skewed clocks, overlapping senders, failing targets and database failovers.

mod database;
mod holders;
mod oracle;
mod run;
mod seeds;
