//! A program written against release 26a5cf9d of `dulse-client`.
//!
//! It uses the public items that were added since 6194be87, with the types of their fields, parameters and
//! results. If it stops compiling, fix the library, not this file.
//!
//! Run it with `cargo run -p dulse-client --example api_26a5cf9d`.

#![allow(deprecated, reason = "released items must keep working after they are deprecated")]

use dulse_client::{Client, ClientError};
use dulse_shared::{
    id::VolumeId,
    wire::{ChangeCluster, CopiesChanged, FeatureLevel, FindingCode},
};

fn main() {
    let levels: [FeatureLevel; 6] = [
        FeatureLevel::MARKS,
        FeatureLevel::SEND_AHEAD,
        FeatureLevel::BOUND_PRINCIPALS,
        FeatureLevel::CHANGE_LOG,
        FeatureLevel::SHARED_WORK,
        FeatureLevel::SAVED_GRAPHS,
    ];
    assert_eq!(levels, [FeatureLevel(5); 6]);
    let _: [FindingCode; 5] = [
        FindingCode::VolumeStale,
        FindingCode::ReplicaUnassigned,
        FindingCode::ReplicaSetAside,
        FindingCode::ServerUnused,
        FindingCode::ReplicasMisplaced,
    ];
}

#[expect(dead_code, reason = "compiled but not run: this call would discard a replica")]
async fn discard(client: &Client, volume: VolumeId) -> Result<CopiesChanged, ClientError> {
    let change = ChangeCluster::DiscardReplica { volume, replica: String::new(), may_lose: false };
    client.change_cluster(&change).await
}
