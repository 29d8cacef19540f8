//! A program written against release 0.1.1 (6194be87) of `dulse-client`.
//!
//! It uses the public items that were added since 3f9cc79b, with the types of their fields, parameters and
//! results. If it stops compiling, fix the library, not this file.
//!
//! Run it with `cargo run -p dulse-client --example api_6194be87 -- BACKUP_DIR`.

#![allow(deprecated, reason = "released items must keep working after they are deprecated")]

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    path::Path,
};

use dulse_client::{
    Client, ClientError,
    backup::{self, BackupDir, BackupWriter, Decisions, NeedleSet},
    command::{self, Bar, Outcome},
};
use dulse_shared::{
    id::{Collection, ReplicaPlacement, VolumeId},
    wire::{ChangeCluster, ClusterIntent, CopiesChanged, RestoredSetting},
};

fn main() -> Result<(), Box<dyn Error>> {
    let dir = std::env::args().nth(1).ok_or("missing argument: a backup's directory")?;
    let decisions: Decisions = BackupDir::open(Path::new(&dir))?.decisions()?;
    let _: ClusterIntent = decisions.intent;
    let _: BTreeMap<VolumeId, BTreeSet<u64>> = decisions.accepted_missing;
    Ok(())
}

#[expect(dead_code, reason = "compiled but not run: these calls would reconfigure the cluster")]
mod compile_only {
    use super::*;

    /// Callers spawn these futures on a multi-threaded runtime.
    fn sendable<F: Future + Send>(future: F) -> F {
        future
    }

    async fn administer(client: &Client, placement: ReplicaPlacement) -> Result<(), ClientError> {
        let accept = ChangeCluster::AcceptCopy { server: String::new(), is_sure: false };
        let lower = ChangeCluster::SetReplication {
            collection: None::<Collection>,
            placement,
            keep: None::<String>,
            is_sure: false,
        };
        let _: CopiesChanged = sendable(client.change_cluster(&accept)).await?;
        let _: Outcome = command::change_cluster(client, &lower).await?;
        Ok(())
    }

    fn display(bar: &Bar) {
        bar.add(1_u64);
    }

    async fn back_up(writer: &mut BackupWriter) -> Result<(), ClientError> {
        let needles: NeedleSet = writer.accepted_missing();
        writer.accept_missing(needles);
        writer.prune_early(true).await
    }

    async fn restore(client: &Client, settings: &[RestoredSetting]) -> Result<(), ClientError> {
        sendable(backup::restore_settings(client, settings)).await
    }
}
