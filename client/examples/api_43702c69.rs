//! A program written against release 43702c69 of `dulse-client`.
//!
//! It uses the public items that were added since 8950cd8d, with the types of their fields, parameters and
//! results. If it stops compiling, fix the library, not this file.
//!
//! Run it with `cargo run -p dulse-client --example api_43702c69`.

#![allow(deprecated, reason = "released items must keep working after they are deprecated")]

use dulse_client::{
    Client, ClientError,
    command::{self, Outcome},
};
use dulse_shared::wire::{FeatureLevel, FindingCode};

fn main() {
    let levels = [
        FeatureLevel::STAGED_MOVES,
        FeatureLevel::LEAST_SEPARATION,
        FeatureLevel::STORED_PAGE_CHECKSUMS,
        FeatureLevel::NEEDLE_RESTORES,
        FeatureLevel::DATED_GENERATIONS,
    ];
    assert_eq!(levels, [FeatureLevel(7); 5]);
    let _: FindingCode = FindingCode::Starting;
}

#[expect(dead_code, reason = "compiled but not run: it needs a cluster")]
async fn check_status(client: &Client) -> Result<Outcome, ClientError> {
    command::status_check(client).await
}
