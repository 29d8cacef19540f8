//! The flags of the commands that upload, download and look up files, and those that all clients share.

use std::path::{Path, PathBuf};

use clap::Args;
use dulse_client::{AssignOptions, Client, command};
use dulse_shared::{
    id::{Collection, Fid, ReplicaPlacement, Ttl},
    net::cluster_identity::ClusterIdentity,
};

use crate::{
    cli_values::{parse_fid, parse_ttl},
    cluster::AuthorityArgs,
    exit::{Exit, one_line},
};

/// Which masters a client asks.
#[derive(Debug, Args)]
pub(crate) struct Masters {
    /// Comma-separated master addresses; a host name may resolve to several masters.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        default_value = "127.0.0.1:9333"
    )]
    pub(crate) master: Vec<String>,
    #[command(flatten)]
    pub(crate) tls: AuthorityArgs,
}

impl Masters {
    /// A client; one that has an identity may administer a cluster with a secret.
    pub(crate) fn connect(&self, identity: Option<&ClusterIdentity>) -> Result<Client, Exit> {
        let authorities = self.tls.authorities()?;
        let client = Client::with_trust(&self.master, identity, authorities.as_ref());
        client.map_err(|error| Exit::Usage(one_line(&error)))
    }
}

/// How results are printed.
#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Upload files and print their fids.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse put photo.jpg\n  \
    dulse put *.jpg --collection pictures --json\n  \
    dulse put -r photos\n  \
    tar c src | dulse put - --name src.tar")]
pub(crate) struct PutArgs {
    /// Files to upload; - is standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Upload directories recursively.
    #[arg(short, long)]
    recursive: bool,
    /// Target collection.
    #[arg(long, env = "DULSE_COLLECTION")]
    collection: Option<Collection>,
    /// Replication [default: the master's --default-replication].
    #[arg(long, value_name = "XYZ", env = "DULSE_REPLICATION")]
    replication: Option<ReplicaPlacement>,
    /// Time to live, such as 3d (units: m, h, d, w, M, y).
    #[arg(long, env = "DULSE_TTL", value_parser = parse_ttl)]
    ttl: Option<Ttl>,
    /// Override the stored file name; for a single file only.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}

impl PutArgs {
    pub(crate) fn request(&self) -> Result<command::PutRequest, Exit> {
        if self.name.is_some() && (self.files.len() > 1 || self.recursive) {
            let reason = "--name applies to a single file: upload the files separately, or omit it";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(command::PutRequest {
            files: self.files.clone(),
            recursive: self.recursive,
            name: self.name.clone(),
            assign: AssignOptions {
                collection: self.collection.clone().unwrap_or_default(),
                replication: self.replication,
                ttl: self.ttl.unwrap_or(Ttl::NONE),
                ..AssignOptions::default()
            },
            json: self.output.json,
        })
    }
}

/// Download files.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse get 3,01637037d6 -o photo.jpg\n  \
    dulse get 3,01637037d6 http://10.0.0.2:8080/4,02d6aab0c1 -o photos/\n  \
    dulse get 3,01637037d6 | less")]
pub(crate) struct GetArgs {
    /// Fids to download, or URLs that end in a fid.
    #[arg(required = true, value_name = "FID|URL", value_parser = parse_fid)]
    fids: Vec<Fid>,
    /// Output file, written atomically, or a directory for files named by fid; - is standard output.
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    output: PathBuf,
    #[command(flatten)]
    pub(crate) master: Masters,
}

impl GetArgs {
    pub(crate) fn request(&self) -> Result<command::GetRequest, Exit> {
        let output = self.output.clone();
        if self.fids.len() > 1 && output != Path::new("-") && !output.is_dir() {
            let reason = "--output must be an existing directory when downloading several files";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(command::GetRequest { fids: self.fids.clone(), output })
    }
}

/// Delete needles.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse delete 3,01637037d6 3,02b4f1a2c9")]
pub(crate) struct DeleteArgs {
    /// Fids to delete, or URLs that end in a fid.
    #[arg(required = true, value_name = "FID|URL", value_parser = parse_fid)]
    pub(crate) fids: Vec<Fid>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}

/// Show which servers hold a volume.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse lookup 3\n  dulse lookup 3,01637037d6")]
pub(crate) struct LookupArgs {
    /// A volume id or a fid.
    #[arg(value_name = "VOLUME|FID", value_parser = command::parse_subject)]
    pub(crate) subject: command::LookupSubject,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}

/// Show cluster health, masters, volume servers and volume states.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse status\n  dulse status --json --master a:9333,b:9333")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}
