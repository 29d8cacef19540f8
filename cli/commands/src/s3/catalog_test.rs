//! `dulse s3 catalog test`, which tests whether a database can hold the catalog.

use clap::Args;
use dulse_catalog_postgres::test_database;
use dulse_cli_roles::flags::CatalogArgs;
use dulse_shared::process::{Exit, request_failed};

use crate::output::say;

const URL_HELP: &str = "The database to test, as postgres://USER:PASSWORD@HOST:PORT/DATABASE";

/// Test whether a database gives the catalog the guarantees that it needs.
///
/// The test runs in a temporary schema, needs no cluster, and does not change an existing catalog.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  \
    dulse s3 catalog test --catalog-url postgres://dulse@db.example.com/dulse")]
#[command(mut_arg("catalog_url", |url| url.help(URL_HELP)))]
pub struct TestArgs {
    #[command(flatten)]
    url: CatalogArgs,
}

impl TestArgs {
    /// Runs the test until it ends or `signal` arrives. Either way it removes its temporary schema.
    pub(super) async fn run(&self, signal: impl Future<Output = i32>) -> Result<(), Exit> {
        let missing = || {
            Exit::Usage("pass the database as --catalog-url, or set DULSE_CATALOG_URL".to_owned())
        };
        let url = self.url.url()?.ok_or_else(missing)?;
        // A failed check panics, and is printed below, so silence the default panic message.
        std::panic::set_hook(Box::new(|_| {}));
        let mut has_failed = false;
        let mut interruption = None;
        let mut report = |name: &str, result: Result<(), String>| {
            has_failed |= result.is_err();
            say::log(&result.map_or_else(
                |cause| format!("FAILED  {name}: {cause}"),
                |()| format!("passed  {name}"),
            ));
        };
        let stop = async { interruption = Some(signal.await) };
        test_database(url, &mut report, stop).await.map_err(request_failed)?;
        match interruption {
            Some(code) => Err(Exit::Interrupted(code)),
            None if has_failed => Err(Exit::Failed(
                "the database did not pass: do not keep a catalog in it".to_owned(),
            )),
            None => Ok(()),
        }
    }
}
