//! `dulse s3 dialect`: shows or changes whose behaviour the store follows where AWS and MinIO differ.

use clap::{Args, ValueEnum};
use dulse_cli_roles::flags::S3AdminArgs;
use dulse_s3::dialect_admin::{self, Dialect};
use dulse_shared::{
    eprintln,
    process::{Exit, request_failed},
};

use super::keys::connect;
use crate::output::say;

/// Show or change whether the store follows AWS or MinIO where the two differ.
///
/// MinIO's dialect drops the leading slash of a key, applies bucket policies only to anonymous
/// requests, and aborts abandoned multipart uploads. A store that `dulse minio` creates uses
/// MinIO's dialect.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 dialect\n  \
    dulse s3 dialect minio\n  \
    dulse s3 dialect minio --yes")]
pub struct DialectArgs {
    /// The dialect to change to.
    dialect: Option<DialectName>,
    /// Change the dialect, instead of only showing what would change.
    #[arg(long, requires = "dialect")]
    yes: bool,
    #[command(flatten)]
    admin: S3AdminArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DialectName {
    Aws,
    Minio,
}

impl DialectArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let admin = connect(&self.admin)?;
        let current = dialect_admin::current(&admin).await.map_err(request_failed)?;
        let wanted = match self.dialect {
            Some(DialectName::Aws) => Dialect::Aws,
            Some(DialectName::Minio) => Dialect::Minio,
            None => {
                say::log(name_of(current));
                return Ok(());
            }
        };
        let name = name_of(wanted);
        if wanted != current {
            let review = dialect_admin::review(&admin, wanted).await.map_err(request_failed)?;
            say::log(&format!("in the dialect {name}:"));
            review.effects.iter().for_each(|effect| say::log(&format!("  {effect}")));
            refuse("nothing was changed", &review.obstacles)?;
            if !self.yes {
                return Err(Exit::Failed("nothing was changed: add --yes".to_owned()));
            }
        }
        if self.yes {
            dialect_admin::change(&admin, wanted).await.map_err(request_failed)?;
            // A client may have written between the review and the change.
            let review = dialect_admin::review(&admin, wanted).await.map_err(request_failed)?;
            let advice = format!("the dialect is {name}, but go back to the other one first");
            refuse(&advice, &review.obstacles)?;
        }
        say::log(&format!("the dialect is {name}"));
        Ok(())
    }
}

fn name_of(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Aws => "aws",
        Dialect::Minio => "minio",
    }
}

fn refuse(outcome: &str, obstacles: &[String]) -> Result<(), Exit> {
    if obstacles.is_empty() {
        return Ok(());
    }
    eprintln!("error: {outcome}:");
    obstacles.iter().for_each(|obstacle| eprintln!("  {obstacle}"));
    Err(Exit::Reported)
}
