//! Compares the masters with their database, to detect rollbacks and clones. It uses their
//! [`Link`], or the rollback counter until they have one.

use dulse_catalog::{
    Catalog, Problem,
    lineage::{Link, LinkEnd, marker_revision},
};
use dulse_shared::wire::Lineage;

use super::{
    epoch_counter::{self, log_rollback},
    placement::BackendWithPlacement,
    refusal::REFUSED,
};

/// The two back ends of a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Backends<'a> {
    pub(crate) masters: BackendWithPlacement<'a>,
    pub(crate) database: BackendWithPlacement<'a>,
}

impl<'a> Backends<'a> {
    pub(super) fn link(self) -> Link<'a> {
        let end = |(catalog, placement): BackendWithPlacement<'a>| {
            LinkEnd::new(catalog, placement.revision)
        };
        let id = self.database.1.placement.map_or(0, |placement| placement.database);
        Link::new(end(self.masters), end(self.database), id, &Lineage::random_token)
    }

    /// Fails if the masters' history has diverged from the database's. Nothing is written.
    pub(crate) async fn require_owner(self) -> Result<(), Problem> {
        if self.database.1.placement.is_none() {
            return Ok(());
        }
        let is_in_use = self.masters.1.database_in_use().is_some();
        self.link().require_owner().await.map_err(|problem| match problem.code {
            // The usual advice, to take the database back, would replace the masters' own catalog
            // with a stale one.
            REFUSED if !is_in_use => Problem::new(
                REFUSED,
                "the database has diverged from the masters, whose own catalog is the current one: use \
                 an empty database, and drop this one's tables if no other cluster needs them",
            ),
            _ => problem,
        })
    }

    pub(crate) async fn has_diverged(self) -> Result<bool, Problem> {
        match self.require_owner().await {
            Err(problem) if problem.code == REFUSED => Ok(true),
            result => result.map(|()| false),
        }
    }

    /// Fails if the masters' history has diverged from the database's. Otherwise makes every
    /// existing clone of the masters diverge.
    pub(crate) async fn exclude_clones(self) -> Result<(), Problem> {
        self.link().exclude_clones().await
    }

    /// Checks the current database against the masters, and fails if they have diverged. Marks the
    /// database as outdated if it has lost commits, or if the masters are marked as outdated.
    pub(crate) async fn verify(self) -> Result<(), Problem> {
        self.compare_counters().await?;
        if self.link().verify().await? {
            log_rollback();
        }
        Ok(())
    }

    /// Like [`Self::verify`], but also guarantees that a later rollback to any time before the call
    /// is detected.
    pub(super) async fn anchor(self) -> Result<(), Problem> {
        self.compare_counters().await?;
        if self.link().anchor().await? {
            log_rollback();
        }
        Ok(())
    }

    /// Like [`Self::anchor`], but the guarantee covers only a rollback of the database.
    pub(super) async fn anchor_database(self) -> Result<(), Problem> {
        if !self.link().is_established().await? {
            return self.anchor().await;
        }
        if self.link().anchor_database().await? {
            log_rollback();
        }
        Ok(())
    }

    /// Compares the rollback counters, unless the lineage link between the back ends is already
    /// established.
    async fn compare_counters(self) -> Result<(), Problem> {
        if self.link().is_established().await? {
            return Ok(());
        }
        epoch_counter::detect_rollback(self.masters, self.database).await
    }
}

pub(crate) async fn is_marked(catalog: &dyn Catalog) -> Result<bool, Problem> {
    Ok(marker_revision(catalog).await?.is_some())
}
