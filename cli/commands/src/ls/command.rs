//! The flags and the steps of `dulse ls`.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, OutputArgs, parse_duration};
use dulse_shared::{
    eprintln,
    id::{Collection, Ts},
    process::Exit,
};

use super::{
    deleted::list_deleted,
    errors::{blocking, failure},
    fetch,
    join::Join,
    output::Output,
    scratch::Scratch,
    wanted::Wanted,
};
use crate::time_range::{TimeRange, parse_time};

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
    /// List only this collection; "" is the unnamed one.
    #[arg(long)]
    collection: Option<Collection>,
    /// List only files that were uploaded since then: an age such as 2h, or a time in RFC 3339.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<Ts>,
    /// List only files that were uploaded before then.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<Ts>,
    /// List the deleted files that `dulse undelete` can bring back. The times are then those of the deletes.
    #[arg(long)]
    deleted: bool,
    /// Compare with a list of all the fids that you use, one to a line; - is standard input. Each line of
    /// the output then begins with orphan, missing or missing-chunk.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["collection", "since", "until", "deleted"])]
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
    pub async fn run(self) -> Result<(), Exit> {
        let range = TimeRange::new(self.since, self.until)?;
        let client = self.admin.connect()?;
        if self.deleted {
            return list_deleted(&client, self.collection.as_ref(), range, self.output.json).await;
        }
        let scratch = Scratch::create().map_err(failure)?;
        // The list comes first, so that each of its files is stored before its volume is read.
        let wanted = match self.compare {
            Some(path) => {
                let scratch = scratch.clone();
                Some(blocking(move || Wanted::read(&path, scratch)).await?)
            }
            None => None,
        };
        let mut listing = fetch::fetch_all(&client, self.collection.as_ref(), &scratch).await?;
        // The manifests of a lost volume may have chunks in others.
        let named = wanted.iter().flat_map(|wanted| wanted.fids.volumes());
        let absent = named.filter(|id| !listing.volumes.contains_key(id));
        listing.problems.extend(absent.map(|id| {
            format!("volume {id} does not exist: restore it, or remove its fids from the list")
        }));
        let problems = listing.problems.clone();
        let is_comparison = wanted.is_some();
        blocking(move || {
            let mut output = Output::new(self.output.json);
            let join = Join::new(listing);
            match wanted {
                Some(wanted) => {
                    let counts = join.compare(&wanted, self.older_than, &mut output)?;
                    output.finish()?;
                    eprintln!("{counts}");
                    Ok(())
                }
                None => {
                    join.list(range, &mut output)?;
                    output.finish()
                }
            }
        })
        .await?;
        if problems.is_empty() {
            return Ok(());
        }
        for problem in problems {
            eprintln!("{problem}");
        }
        let consequence = if is_comparison { ", so no orphan is printed" } else { "" };
        Err(Exit::Failed(format!("the listing is incomplete{consequence}: see `dulse status`")))
    }
}
