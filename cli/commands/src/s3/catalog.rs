//! `dulse s3 catalog`: shows and changes which back end has the catalog.

use std::sync::Arc;

use clap::{Subcommand, ValueEnum};
use dulse_catalog_postgres::{Backend, CatalogStatus, DatabaseContent, Migration, Progress};
use dulse_cli_roles::{
    command_log::{self, announced},
    flags::{OutputArgs, S3AdminArgs},
    s3_catalog::S3Catalog,
};
use dulse_shared::{
    eprintln,
    process::{Exit, request_failed},
};

use super::{catalog_test::TestArgs, migration_progress::MigrationProgress};
use crate::output::say;

/// Show where the catalog is, or move it between the masters and PostgreSQL.
#[derive(Debug, Subcommand)]
pub enum CatalogCommand {
    /// Show which back end has the catalog, and whether a migration is unfinished.
    #[command(before_help = "Example:\n  dulse s3 catalog status")]
    Status {
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
    /// Copy the catalog to the other back end, verify the copy, and make it current.
    ///
    /// Reads and writes continue meanwhile. First restart every gateway with --catalog-url, so that
    /// it can follow the catalog: the command refuses otherwise. If the command is interrupted, run it again.
    #[command(before_help = "Examples:\n  \
        dulse s3 catalog migrate --to postgres --catalog-url postgres://dulse@db.example.com/dulse\n  \
        dulse s3 catalog migrate --to embedded --catalog-url-file /etc/dulse/catalog-url\n  \
        dulse s3 catalog migrate --abort")]
    Migrate {
        /// The back end to move the catalog to.
        #[arg(long, value_name = "BACKEND", required_unless_present = "abort")]
        to: Option<BackendName>,
        /// Cancel an unfinished migration.
        #[arg(long, conflicts_with = "to")]
        abort: bool,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
    Test(TestArgs),
    /// Delete the stale copy that a migration left in its source.
    #[command(before_help = "Example:\n  dulse s3 catalog prune --yes")]
    Prune {
        /// Delete the stale copy, instead of only showing where it is.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
    /// Give up a lost catalog, and make a back end current as it is: empty, or with an older copy.
    ///
    /// Prefer a backup of the database. Stop the clients first, and run
    /// `dulse s3 rebuild --replace` afterwards: until then nothing is garbage collected.
    ///
    /// The command also takes back a database that has diverged from the masters. Any other cluster
    /// that uses this database is then refused, so never run it on a clone with the original's
    /// --catalog-url.
    #[command(before_help = "Example:\n  dulse s3 catalog replace --with postgres --yes")]
    Replace {
        /// The back end to use from now on.
        #[arg(long, value_name = "BACKEND")]
        with: BackendName,
        /// Confirm that the current catalog is given up.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum BackendName {
    /// The catalog that is embedded in the masters.
    Embedded,
    /// The database of --catalog-url.
    #[value(alias = "postgresql")]
    Postgres,
}

impl From<BackendName> for Backend {
    fn from(name: BackendName) -> Self {
        match name {
            BackendName::Embedded => Self::Embedded,
            BackendName::Postgres => Self::Postgres,
        }
    }
}

pub(super) async fn run(command: CatalogCommand) -> Result<(), Exit> {
    match command {
        CatalogCommand::Status { output, admin } => {
            let status = connect(&admin)?.status().await.map_err(request_failed)?;
            if output.json {
                say::log(&serde_json::json!(status).to_string())
            } else {
                print_status(&status)
            }
        }
        CatalogCommand::Migrate { to: Some(to), admin, .. } => {
            migrate(&connect(&admin)?, to.into()).await?
        }
        CatalogCommand::Migrate { to: None, admin, .. } => {
            if connect(&admin)?.abort().await.map_err(request_failed)? {
                say::log("the migration was aborted, and writes go on")
            } else {
                say::log("no migration is unfinished")
            }
        }
        CatalogCommand::Test(args) => args.run(std::future::pending()).await?,
        CatalogCommand::Prune { yes, admin } => {
            let migration = connect(&admin)?;
            let retired = migration.retired().await.map_err(request_failed)?;
            if !yes {
                return Err(unconfirmed(&format!("delete the stale copy in {retired}")));
            }
            let pruning = migration.prune(&print_progress);
            let pruning = announced("delete the stale copy of the S3 catalog", pruning);
            let rows = pruning.await.map_err(request_failed)?;
            say::log(&format!("deleted {rows} rows from {retired}"));
        }
        CatalogCommand::Replace { with, yes, admin } => {
            let with = Backend::from(with);
            if !yes {
                return Err(unconfirmed(&format!(
                    "give up the current catalog and use {with} without a copy"
                )));
            }
            let migration = connect(&admin)?;
            let replacement = announced("give up the S3 catalog", migration.replace(with));
            replacement.await.map_err(request_failed)?;
            say::log(&format!("{with} is current, and marked as outdated"));
            eprintln!("{}, then run `dulse s3 rebuild --replace`", restart_advice(with));
        }
    }
    Ok(())
}

fn connect(admin: &S3AdminArgs) -> Result<Migration, Exit> {
    let client = admin.cluster.connect()?;
    command_log::report_to(&client);
    Ok(Migration::new(Arc::new(S3Catalog::for_command(client)), admin.url.database()?))
}

async fn migrate(migration: &Migration, to: Backend) -> Result<(), Exit> {
    let progress = MigrationProgress::default();
    match migration.migrate(to, &|event| progress.show(event)).await {
        Ok(Some(migrated)) => {
            say::log(&format!(
                "migrated {} rows to {to}, digest {}",
                migrated.rows, migrated.digest
            ));
            eprintln!(
                "{}; later, `dulse s3 catalog prune` deletes the stale copy",
                restart_advice(to)
            );
            Ok(())
        }
        Ok(None) => {
            say::log(&format!("nothing to migrate: the cluster uses {to}"));
            Ok(())
        }
        Err(problem) if problem.code.status() < 500 => Err(request_failed(problem)),
        Err(problem) => Err(Exit::Failed(format!(
            "{problem}; if `dulse s3 catalog status` shows an unfinished migration, run the \
             command again, or with --abort"
        ))),
    }
}

fn restart_advice(current: Backend) -> &'static str {
    match current {
        Backend::Postgres => {
            "every gateway, backup and mirror needs this --catalog-url from now on: restart any that lacks it"
        }
        Backend::Embedded => {
            "restart every gateway without --catalog-url before you remove the database"
        }
    }
}

fn unconfirmed(action: &str) -> Exit {
    Exit::Failed(format!("nothing was changed: add --yes to {action}"))
}

fn print_progress(progress: Progress) {
    eprintln!("{progress}");
}

fn print_status(status: &CatalogStatus) {
    say::log(&format!("the cluster uses {}", status.current));
    if let Some(target) = status.migrating_to {
        let writes = match status.is_paused {
            Some(true) => ", so writes are paused",
            Some(false) => ", and writes go on",
            None => "",
        };
        say::log(&format!("a migration to {target} is unfinished{writes}"));
    }
    let content = match status.database {
        None => return,
        Some(_) if status.has_diverged && status.current == Backend::Embedded => {
            "a catalog from another history, which this cluster does not use"
        }
        Some(_) if status.has_diverged => {
            "a history that the masters lack, because they are a clone or were rolled back: see `dulse s3 \
             catalog replace --help`"
        }
        Some(DatabaseContent::Current) => "the current catalog",
        Some(DatabaseContent::Outdated) => {
            "the current catalog, which is outdated: run `dulse s3 rebuild --replace`"
        }
        Some(DatabaseContent::PartialCopy) => "the copy of an unfinished migration",
        Some(DatabaseContent::StaleCopy) => "a catalog that is no longer current",
        Some(DatabaseContent::Empty) => "no catalog",
    };
    say::log(&format!("the database of --catalog-url has {content}"));
}
