//! What a run needs in order to update the previous backup's catalog, and leaves for the next run.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    BackupDir, CatalogEntry, FileEntry,
    layers::{Layers, Rows},
};

/// Its part of the manifest.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Increments {
    /// Those of the catalog, without its base.
    pub(crate) catalog: Vec<FileEntry>,
    pub(crate) references: Vec<FileEntry>,
    summary: serde_json::Value,
}

impl Increments {
    pub(crate) fn catalog_files(&self, base: &CatalogEntry) -> Vec<FileEntry> {
        [&[base.file], &self.catalog[..]].concat()
    }
}

#[derive(Clone, Debug)]
pub struct CatalogState {
    pub catalog: Layers,
    pub references: Layers,
    /// Opaque here, like the rows.
    pub summary: serde_json::Value,
}

impl CatalogState {
    /// From the files in `location`, which is the directory or its staging area.
    pub(crate) fn open(
        dir: &Arc<BackupDir>,
        location: &Path,
        base: &CatalogEntry,
        increments: Increments,
    ) -> io::Result<Self> {
        Ok(Self {
            catalog: Layers::open(dir, Rows::Catalog, location, &increments.catalog_files(base))?,
            references: Layers::open(dir, Rows::References, location, &increments.references)?,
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
