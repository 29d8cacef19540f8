//! The state that each backup run leaves for the next, so that the catalog's copy can be updated
//! incrementally.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{BackupDir, CatalogEntry, layers::Layers, manifest::Increments, names::LayerKind};

#[derive(Clone, Debug)]
pub struct CatalogState {
    pub catalog: Layers,
    pub references: Layers,
    /// The JSON summary that the caller keeps for the next run. This crate does not interpret it.
    pub summary: serde_json::Value,
}

impl CatalogState {
    /// Opens the state's files in `location`, which is the backup directory or its staging
    /// directory.
    pub(crate) fn open(
        dir: &Arc<BackupDir>,
        location: &Path,
        base: &CatalogEntry,
        increments: Increments,
    ) -> io::Result<Self> {
        Ok(Self {
            catalog: Layers::open(
                dir,
                LayerKind::Catalog,
                location,
                &increments.catalog_files(base),
            )?,
            references: Layers::open(dir, LayerKind::References, location, &increments.references)?,
            summary: increments.summary,
        })
    }

    pub(crate) fn increments(&self) -> Increments {
        Increments {
            catalog: self.catalog.entries().into_iter().skip(1).collect(),
            references: self.references.entries(),
            summary: self.summary.clone(),
        }
    }

    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        self.catalog
            .files
            .iter()
            .chain(&self.references.files)
            .map(|(path, _)| path.clone())
            .collect()
    }
}
