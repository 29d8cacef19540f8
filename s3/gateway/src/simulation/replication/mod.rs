//! Seeded histories of a replicated bucket. Clients, the sender and the scan interleave and crash, requests to the
//! destination are lost, others write there, and the catalog loses rows that a rebuild restores.
//!
//! There is only one sender, because no S3 request can fence a second one at the destination.

mod destination;
mod oracle;
mod races;
mod run;
mod seeds;
