//! The flags that select the catalog's back end.

use std::{env, fmt, path::PathBuf, sync::Arc};

use clap::Args;
use dulse_catalog::Catalog;
use dulse_catalog_postgres::{Database, DatabaseUrl, PostgresCatalog, SelectedCatalog};
use dulse_shared::{process::Exit, text_file};

use super::{AdminArgs, TokenArgs};
use crate::{command_log, s3_catalog::S3Catalog};

const URL_VARIABLE: &str = "DULSE_CATALOG_URL";
const FILE_VARIABLE: &str = "DULSE_CATALOG_URL_FILE";

/// The flags that name the catalog's database. clap does not validate the URL, because its errors
/// would repeat the password.
#[derive(Clone, Args)]
pub struct CatalogArgs {
    /// PostgreSQL database of the S3 catalog, as postgres://USER:PASSWORD@HOST:PORT/DATABASE [default: the
    /// catalog embedded in the masters].
    #[arg(long, value_name = "URL", env = URL_VARIABLE, hide_env_values = true)]
    catalog_url: Option<String>,
    /// File containing the catalog URL, which keeps its password out of the process list.
    #[arg(long, value_name = "FILE", env = FILE_VARIABLE)]
    catalog_url_file: Option<PathBuf>,
}

impl fmt::Debug for CatalogArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CatalogArgs").finish_non_exhaustive()
    }
}

struct GivenUrl<'a> {
    url: DatabaseUrl,
    /// The flag that supplied the URL, for error messages.
    source: String,
    file: Option<&'a PathBuf>,
}

impl CatalogArgs {
    /// The URL of the catalog's database. None if the embedded catalog is used.
    pub fn url(&self) -> Result<Option<DatabaseUrl>, Exit> {
        Ok(self.read()?.map(|given| given.url))
    }

    fn read(&self) -> Result<Option<GivenUrl<'_>>, Exit> {
        // Compose files leave an unset variable empty.
        let given = self.catalog_url.as_deref().filter(|url| !url.trim().is_empty());
        let mut file = self.catalog_url_file.as_ref();
        // Either flag on the command line overrides the other flag's environment variable.
        let is_url_variable = given.is_some() && env::var(URL_VARIABLE).ok().as_deref() == given;
        let is_file_variable =
            file.is_some() && env::var_os(FILE_VARIABLE).map(PathBuf::from).as_ref() == file;
        let given = given.filter(|_| !(is_url_variable && file.is_some() && !is_file_variable));
        file.take_if(|_| is_file_variable && given.is_some() && !is_url_variable);
        let (text, source) = match (given, file) {
            (None, None) => return Ok(None),
            (Some(url), None) => (url.to_owned(), "--catalog-url".to_owned()),
            (None, Some(file)) => {
                let source = format!("--catalog-url-file {}", file.display());
                let unreadable = |error| Exit::Usage(format!("cannot read {source}: {error}"));
                (text_file::read(file).map_err(unreadable)?, source)
            }
            (Some(_), Some(_)) => {
                let message = "--catalog-url and --catalog-url-file cannot be combined, nor can their variables";
                return Err(Exit::Usage(message.to_owned()));
            }
        };
        let url = parse(&text).map_err(|cause| invalid(&source, &cause))?;
        Ok(Some(GivenUrl { url, source, file }))
    }

    /// Creates a handle for the catalog's database, without connecting yet. None if the embedded
    /// catalog is used.
    pub fn database(&self) -> Result<Option<Arc<dyn Database>>, Exit> {
        let Some(GivenUrl { url, source, file }) = self.read()? else { return Ok(None) };
        // Reload the URL only from a regular file, because a pipe can be read only once.
        let database = match file.filter(|file| file.is_file()).cloned() {
            Some(file) => PostgresCatalog::with_reload(url, move || {
                let text = text_file::read(&file).map_err(|error| error.to_string());
                text.and_then(|text| parse(&text))
            }),
            None => PostgresCatalog::new(url),
        };
        Ok(Some(Arc::new(database.map_err(|cause| invalid(&source, &cause))?)))
    }

    /// Returns the current catalog of the cluster that `admin` reaches.
    pub fn connect(&self, admin: &AdminArgs) -> Result<Arc<dyn Catalog>, Exit> {
        Ok(Arc::new(self.select(admin)?))
    }

    fn select(&self, admin: &AdminArgs) -> Result<SelectedCatalog, Exit> {
        let client = admin.connect()?;
        command_log::report_to(&client);
        let masters = Arc::new(S3Catalog::for_command(client));
        Ok(SelectedCatalog::new(masters, self.database()?))
    }
}

fn invalid(source: &str, cause: &str) -> Exit {
    Exit::Usage(format!("invalid {source}: {cause}"))
}

fn parse(text: &str) -> Result<DatabaseUrl, String> {
    DatabaseUrl::parse(text, |name| env::var(name).ok())
}

/// The flags that a command needs to reach the masters and the catalog.
#[derive(Debug, Args)]
pub struct S3AdminArgs {
    #[command(flatten)]
    pub cluster: AdminArgs,
    #[command(flatten)]
    pub url: CatalogArgs,
}

impl S3AdminArgs {
    pub fn catalog(&self) -> Result<Arc<dyn Catalog>, Exit> {
        self.url.connect(&self.cluster)
    }

    /// Returns a catalog that stays with its back end, so it fails after a migration instead of
    /// following it.
    pub(crate) fn pinned_catalog(&self) -> Result<Arc<dyn Catalog>, Exit> {
        Ok(Arc::new(self.url.select(&self.cluster)?.pinned()))
    }
}

/// The flags that a command needs to reach the catalog and the needles.
#[derive(Debug, Args)]
pub struct S3DataArgs {
    #[command(flatten)]
    pub tokens: TokenArgs,
    #[command(flatten)]
    pub admin: S3AdminArgs,
}
