//! Seeded histories of a replicated bucket. Clients, the sender and the scan interleave and crash, requests to the
//! destination are lost, others write there, and the catalog loses rows that a rebuild restores.

mod destination;
mod oracle;
mod races;
mod run;
mod seeds;
