//! A program written against release 8950cd8d of `dulse-client`.
//!
//! It uses the public items that were added since 26a5cf9d, with the types of their fields, parameters and
//! results. If it stops compiling, fix the library, not this file.
//!
//! Run it with `cargo run -p dulse-client --example api_8950cd8d`.

#![allow(deprecated, reason = "released items must keep working after they are deprecated")]

use dulse_shared::wire::{FeatureLevel, FindingCode, GatewayOrders, GatewayReport};

fn main() {
    assert_eq!(FeatureLevel::GENERATIONS, FeatureLevel(6));
    let _: FindingCode = FindingCode::S3GcPaused;
}

#[expect(dead_code, reason = "compiled but not run: only a gateway has these messages")]
fn access_log(report: GatewayReport, orders: GatewayOrders) {
    let _: bool = report.has_access_log;
    let _: Vec<u64> = report.logged;
    let _: Vec<(u64, String)> = orders.log_lines;
}
