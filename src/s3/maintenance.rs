//! The commands that check and repair S3's data: check, rebuild, purge and confirm-clock.

use std::io::Write;

use clap::Args;
use dulse_client::{ClientError, S3Catalog};
use dulse_s3::{Admin, COLLECTION, Gateway, OnConflict, check_rows};
use dulse_shared::{id::Fid, size::ByteSize, wire::Problem};

use super::remote;
use crate::{
    administration::AdminArgs,
    cluster::TokenArgs,
    exit::{Exit, one_line},
};

/// How the catalog and the needles are reached.
#[derive(Debug, Args)]
pub(crate) struct DataArgs {
    #[command(flatten)]
    tokens: TokenArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl DataArgs {
    pub(super) async fn connect(&self) -> Result<Maintenance, Exit> {
        Maintenance::connect(&self.tokens, &self.admin).await
    }
}

/// A gateway that works for one command.
pub(super) struct Maintenance {
    catalog: S3Catalog,
    gateway: Gateway,
    admin: Admin,
}

/// Quarantines every needle that the catalog does not know, and returns their number.
pub(crate) async fn quarantine_orphans(tokens: &TokenArgs, admin: &AdminArgs) -> Result<u64, Exit> {
    Maintenance::connect(tokens, admin).await?.quarantine().await
}

impl Maintenance {
    async fn connect(tokens: &TokenArgs, admin: &AdminArgs) -> Result<Self, Exit> {
        let client = admin.connect()?;
        let mut config =
            remote::cluster(client.clone(), admin.http()?, admin.masters(), None).await?;
        config.tokens = tokens.keys("127.0.0.1")?;
        let gateway = Gateway::open(config);
        Ok(Self { catalog: client.into(), admin: Admin::new(gateway.clone()), gateway })
    }

    pub(super) async fn quarantine(&self) -> Result<u64, Exit> {
        self.sum_over_needles(async |page| self.admin.quarantine(page).await).await
    }

    pub(super) async fn check(&self) -> Result<(), Exit> {
        let (mut faults, mut needles) = (0, 0);
        let report = |finding: String| {
            faults += 1;
            say(&finding);
        };
        let rows = check_rows(&self.gateway, report).await.map_err(Exit::Failed)?;
        let orphans = self.sum_over_needles(async |page| {
            needles += page.len();
            let orphans = self.admin.orphans(page).await?;
            orphans.iter().for_each(|needle| say(&format!("unreferenced: {needle}")));
            Ok(orphans.len() as u64)
        });
        let orphans = orphans.await?;
        let quarantined = self.list_quarantine().await?;
        faults += orphans;
        say(&format!(
            "{rows} objects, versions and parts and {needles} needles looked at: {faults} wrong"
        ));
        if orphans + quarantined > 0 {
            let first = if orphans > 0 { "`dulse s3 check --quarantine` followed by " } else { "" };
            eprintln!(
                "if objects are missing, `dulse s3 rebuild` restores them from these needles; \
                 if none is, {first}`dulse s3 purge` frees the space"
            );
        }
        if faults == 0 { Ok(()) } else { Err(Exit::Told) }
    }

    pub(super) async fn rebuild(&self, on_conflict: OnConflict) -> Result<(), Exit> {
        if let Some(salvage) = self.catalog.salvage().await.map_err(unreachable_cluster)? {
            say(&salvage.to_string());
        }
        self.sum_over_needles(async |page| self.admin.quarantine_for_rebuild(page).await).await?;
        let report = self.admin.rebuild(on_conflict).await.map_err(failed)?;
        for object in &report.conflicts {
            say(&format!("kept in quarantine, newer than the catalog's version: {object}"));
        }
        for failure in &report.failures {
            say(&format!("left out: {failure}"));
        }
        if report.skipped > 0 {
            say(&format!(
                "{} overwritten or incomplete uploads stay in quarantine",
                report.skipped
            ));
        }
        say(&format!("{} objects are back", report.adopted));
        if !report.conflicts.is_empty() {
            eprintln!(
                "{} newer uploads were not adopted, because they may have been rejected; if the catalog \
                 is out of date, `dulse s3 rebuild --replace` adopts them",
                report.conflicts.len()
            );
        }
        if report.failures.is_empty() { Ok(()) } else { Err(Exit::Told) }
    }

    pub(super) async fn purge(&self) -> Result<(), Exit> {
        let purged = self.admin.purge().await.map_err(failed)?;
        say(&format!("{purged} needles were released to garbage collection"));
        Ok(())
    }

    pub(super) async fn preview_purge(&self) -> Result<(), Exit> {
        match self.list_quarantine().await? {
            0 => say("the quarantine is empty"),
            _ => eprintln!(
                "nothing was deleted: add --yes to delete these needles for good, or run \
                 `dulse s3 rebuild` first if objects are missing"
            ),
        }
        Ok(())
    }

    pub(super) async fn confirm_clock(&self, is_sure: bool) -> Result<(), Exit> {
        let (trusted_ms, wall_ms) = self.admin.clocks().await.map_err(failed)?;
        let minutes = trusted_ms.abs_diff(wall_ms) / 60_000;
        let direction = if wall_ms < trusted_ms { "behind" } else { "ahead of" };
        let (days, hours, minutes) = (minutes / 1_440, minutes / 60 % 24, minutes % 60);
        say(&format!(
            "this machine's clock is {days}d {hours}h {minutes}m {direction} trusted time"
        ));
        if is_sure {
            self.admin.confirm_clock().await.map_err(failed)?;
            say("trusted time is now this machine's time");
        } else {
            eprintln!("nothing was changed: check this machine's `date`, then add --yes");
        }
        Ok(())
    }

    /// Prints the quarantined needles, and returns their number.
    async fn list_quarantine(&self) -> Result<u64, Exit> {
        let (mut count, mut bytes) = (0, 0);
        let listed = self.admin.list_quarantine(|needle| {
            (count, bytes) = (count + 1, bytes + needle.size);
            say(&format!("quarantined: {needle}"));
        });
        listed.await.map_err(failed)?;
        if count > 0 {
            say(&format!("{count} needles ({}) are in quarantine", ByteSize(bytes)));
        }
        Ok(count)
    }

    /// Passes all needles of S3's collection to `visit`, a page at a time, and adds up its results.
    async fn sum_over_needles(
        &self,
        mut visit: impl AsyncFnMut(Vec<(Fid, u64, String)>) -> Result<u64, Problem>,
    ) -> Result<u64, Exit> {
        // Masters without a cluster list no volumes, which must not pass for success.
        self.catalog.rows(&[]).await.map_err(unreachable_cluster)?;
        let collection =
            COLLECTION.parse().map_err(|_| Exit::Failed("invalid collection".to_owned()))?;
        let mut sum = 0;
        for volume in self.catalog.held_volumes(&collection).await.map_err(unreachable_cluster)? {
            let mut first = None;
            loop {
                let page = self
                    .catalog
                    .described_needles(&volume, first)
                    .await
                    .map_err(unreachable_cluster)?;
                sum += visit(page.needles).await.map_err(failed)?;
                first = page.next;
                if first.is_none() {
                    break;
                }
            }
        }
        Ok(sum)
    }
}

pub(super) fn failed(problem: Problem) -> Exit {
    Exit::Failed(problem.message)
}

fn unreachable_cluster(error: ClientError) -> Exit {
    Exit::Failed(one_line(&error))
}

/// Prints a line. A closed pipe is no error.
pub(super) fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
