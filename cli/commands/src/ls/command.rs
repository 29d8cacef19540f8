//! The flags and the steps of `dulse ls`.

use std::{
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, OutputArgs, parse_duration};
use dulse_client::{Client, ClientError, CompareOptions, ListOptions, Observer};
use dulse_shared::{
    eprintln,
    id::Collection,
    plural::counted,
    process::{Exit, failed},
};

use super::output::Output;
use crate::{
    observer::{Display, failure},
    time_range::{parse_time, require_order},
};

/// List the files that are stored by fid, or compare them with your database.
///
/// Each line has the fid, the size, the time of the upload, the type and the name, separated by tabs.
/// The order is unspecified. S3's objects and the chunks of large files are left out.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse ls --collection uploads --json\n  \
    dulse ls --deleted --since 2h\n  \
    psql -Atc 'select fid from files' | dulse ls --compare -")]
pub struct LsArgs {
    /// List only this collection, or look for orphans only there; "" is the unnamed one.
    #[arg(long)]
    collection: Option<Collection>,
    /// List only files that were uploaded since then: an age such as 2h, a date, or a time with its zone.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<SystemTime>,
    /// List only files that were uploaded before then.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<SystemTime>,
    /// List the deleted files that `dulse undelete` can bring back. The times are then those of the deletes.
    #[arg(long)]
    deleted: bool,
    /// Compare with a list of all the fids that you use, one to a line or in a CSV column named fid; - is standard input. Each line of
    /// the output then begins with orphan, missing or missing-chunk.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["since", "until", "deleted"])]
    compare: Option<PathBuf>,
    /// How much older than the list an orphan must be. It must exceed the time from the start of an upload
    /// until its fid is in your database.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "2d", requires = "compare")]
    older_than: Duration,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl LsArgs {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        require_order(self.since, self.until)?;
        let client = self.admin.connect()?;
        let display = Display::default();
        let observer = Observer::new(move |event| display.show(event));
        let Self { collection, since, until, older_than, output: OutputArgs { json }, .. } = self;
        if let Some(list) = &self.compare {
            return compare(
                &client,
                list,
                &CompareOptions { collection, older_than, observer },
                json,
            )
            .await;
        }
        let options = ListOptions { collection, since, until, observer };
        if self.deleted {
            let listing = client.list_deleted(&options).await.map_err(to_exit)?;
            return print(json, move |output| listing.for_each(|file| output.file(None, &file)))
                .await;
        }
        let listing = client.list(&options).await.map_err(to_exit)?;
        let leftovers =
            print(json, move |output| listing.for_each(|file| output.file(None, &file))).await?;
        if leftovers > 0 {
            eprintln!(
                "left out {} of uploads that are in progress, abandoned or overwritten: `dulse volume vacuum \
                 --erase` deletes them, unless their upload may still be running",
                counted(leftovers, "leftover chunk")
            );
        }
        Ok(())
    }
}

async fn compare(
    client: &Client,
    list: &Path,
    options: &CompareOptions,
    is_json: bool,
) -> Result<(), Exit> {
    let comparison = client.compare(list, options).await.map_err(to_exit)?;
    let completeness = comparison.require_complete();
    let counts =
        print(is_json, move |output| comparison.for_each(|it| output.difference(&it))).await?;
    eprintln!("{counts}");
    if counts.newer_than_list > 0 {
        eprintln!(
            "warning: every file of the list is older than {}: before you delete any, make sure that the \
             list is not from an outdated copy of your database",
            counted(counts.newer_than_list, "orphan")
        );
    }
    completeness.map_err(to_exit)
}

/// Runs `write`, which blocks on files, and flushes what it has printed.
async fn print<T: Send + 'static>(
    is_json: bool,
    write: impl FnOnce(&mut Output) -> Result<T, ClientError> + Send + 'static,
) -> Result<T, Exit> {
    let printed = tokio::task::spawn_blocking(move || {
        let unwritable = |source| ClientError::Sink { name: "the listing".to_owned(), source };
        let mut output = Output::new(is_json).map_err(unwritable)?;
        let written = write(&mut output);
        output.finish().map_err(unwritable)?;
        written
    });
    printed.await.map_err(failed)?.map_err(to_exit)
}

fn to_exit(error: ClientError) -> Exit {
    failure(error, "see the causes above, and `dulse status`")
}
