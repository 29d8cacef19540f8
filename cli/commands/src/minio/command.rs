//! Turns MinIO's settings into those of `dulse server`, and replaces this process with it.

use std::{
    env,
    ffi::OsString,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
};

use clap::Args;
use dulse_cli_roles::flags::{
    AS_MINIO_VARIABLE, DEFAULTS_VARIABLE, MINIO_CERT_FILE, MINIO_CERTS_VARIABLE,
    MINIO_KMS_VARIABLES, MINIO_UPLOAD_EXPIRY_VARIABLE,
};
use dulse_shared::process::Exit;

use super::{
    arguments::{Arguments, parse_address},
    browser, declaration, directories, ports,
    variables::Variables,
};

/// The default settings of `dulse minio`. Like MinIO, the server listens on every address, and
/// stores nothing without an access key.
const DEFAULTS: &str = "bind=:: advertise=127.0.0.1 s3-port=9000 s3-only=true";

/// Run a server from MinIO's command line and environment variables.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse minio server /data --console-address :9001")]
pub struct MinioArgs {
    /// MinIO's arguments, and any flags of `dulse server`. Without a data directory, they run as a command of dulse.
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

impl MinioArgs {
    pub fn logs_json(&self) -> bool {
        self.words.iter().any(|word| word == "--json")
    }

    /// Replaces this process with the dulse command that MinIO's arguments describe, so it returns
    /// only on failure. `config` and `logs_json` are the global flags that preceded those
    /// arguments.
    pub fn run(self, config: Option<PathBuf>, logs_json: bool) -> Result<(), Exit> {
        let failed = |error| Exit::Failed(format!("cannot run dulse: {error}"));
        let mut dulse = Command::new(env::current_exe().map_err(failed)?);
        dulse.envs(config.map(|path| ("DULSE_CONFIG", path)));
        dulse.envs(logs_json.then_some(("DULSE_LOG_FORMAT", "json")));
        // MinIO's image accepts its command with and without the program's name.
        let words = self.words.strip_prefix(&["minio".to_owned()]).unwrap_or(&self.words);
        match minio_settings(words)? {
            Some((arguments, variables)) => translate(arguments, variables, &mut dulse)?,
            None => _ = dulse.args(words),
        }
        Err(failed(dulse.exec()))
    }
}

/// Parses MinIO's arguments and variables. `None` if `words` are one of dulse's own commands. That
/// includes `server` without a directory, which MinIO would not run, and which must not get MinIO's
/// default key.
fn minio_settings(words: &[String]) -> Result<Option<(Arguments, Variables)>, Exit> {
    let Some(mut arguments) = Arguments::parse(words).map_err(Exit::Usage)? else {
        return Ok(None);
    };
    let mut variables = Variables::read()?;
    if arguments.dirs.is_empty() {
        let dirs = variables.take("MINIO_VOLUMES").unwrap_or_default();
        arguments.dirs = dirs.split_whitespace().map(str::to_owned).collect();
    }
    Ok((!arguments.dirs.is_empty()).then_some((arguments, variables)))
}

fn translate(
    mut arguments: Arguments,
    mut variables: Variables,
    dulse: &mut Command,
) -> Result<(), Exit> {
    dulse.arg("server").args(&arguments.others);
    let dirs = directories::expand(&arguments.dirs).map_err(Exit::Usage)?;
    refuse_to_leave_data(&dirs)?;
    dulse.args(dirs.iter().map(|dir| format!("--dir={dir}"))).env(AS_MINIO_VARIABLE, "true");
    arguments.dirs = dirs;
    if arguments.flags.remove("json").is_some() {
        dulse.arg("--log-format=json");
    }
    set_addresses(&mut arguments, &mut variables, dulse).map_err(Exit::Usage)?;
    set_certificate(&mut arguments, dulse)?;
    declaration::translate(&mut variables, dulse);
    if !is_set("s3-console-url", &arguments.others) {
        dulse.envs(browser::console_url(&mut variables).map(|url| ("DULSE_S3_CONSOLE_URL", url)));
    }
    // The server reads these variables itself, but they may have come from `MINIO_CONFIG_ENV_FILE`.
    for name in
        ["MINIO_DOMAIN", MINIO_UPLOAD_EXPIRY_VARIABLE].into_iter().chain(MINIO_KMS_VARIABLES)
    {
        dulse.envs(variables.take(name).map(|value| (name, value)));
    }
    if !is_set("s3-access-key", &arguments.others)
        && let Some([access, secret]) = variables.take_root_key()?
    {
        dulse.env("MINIO_ROOT_USER", access).env_remove("MINIO_ROOT_USER_FILE");
        dulse.env("MINIO_ROOT_PASSWORD", secret).env_remove("MINIO_ROOT_PASSWORD_FILE");
    }
    for flag in arguments.flags.keys() {
        tracing::warn!("ignoring --{flag}, which has no effect in dulse");
    }
    variables.report_rest()
}

/// Refuses to start on empty `dirs` while the image's own directory holds a store. Earlier dulse
/// images kept their data there, whatever MinIO's settings said.
fn refuse_to_leave_data(dirs: &[String]) -> Result<(), Exit> {
    let defaults = env::var(DEFAULTS_VARIABLE).unwrap_or_default();
    let packaged = defaults.split_whitespace().find_map(|entry| entry.strip_prefix("dir="));
    let former = env::var("DULSE_DIR").ok().or(packaged.map(str::to_owned));
    let has_data = |dir: &String| dulse_cli_roles::roles::is_initialized(Path::new(dir));
    match former.filter(|former| has_data(former) && !dirs.iter().any(has_data)) {
        Some(former) => Err(Exit::Usage(format!(
            "{former} holds this server's data, but MinIO's settings name only empty directories. \
             To keep the data, run `server {former}`. To start without it, move it away"
        ))),
        None => Ok(()),
    }
}

/// Whether dulse's own setting `flag` is given in `flags` or in its environment variable.
fn is_set(flag: &str, flags: &[String]) -> bool {
    let variable = format!("DULSE_{}", flag.replace('-', "_").to_ascii_uppercase());
    env::var_os(variable).is_some_and(|value| !value.is_empty())
        || flags.iter().any(|word| word.starts_with(&format!("--{flag}")))
}

fn set_addresses(
    arguments: &mut Arguments,
    variables: &mut Variables,
    dulse: &mut Command,
) -> Result<(), String> {
    let browser = variables.take("MINIO_BROWSER").unwrap_or_default().to_lowercase();
    let has_console = !["off", "false", "0"].contains(&&*browser);
    let mut setting = |flag, variable| arguments.flags.remove(flag).or(variables.take(variable));
    let s3 = setting("address", "MINIO_ADDRESS");
    let s3 = s3.as_deref().map(|text| parse_address("address", text)).transpose()?;
    let console = setting("console-address", "MINIO_CONSOLE_ADDRESS").filter(|_| has_console);
    let console =
        console.as_deref().map(|text| parse_address("console-address", text)).transpose()?;
    if let Some((host, port)) = s3 {
        dulse.arg(format!("--s3-port={port}")).args(host.map(|host| format!("--bind={host}")));
    }
    if let Some((host, port)) = console {
        let host = host.or(s3.and_then(|(host, _)| host)).map(|host| format!("{host}:"));
        dulse.arg(format!("--s3-console={}{port}", host.unwrap_or_default()));
    }
    let given: Vec<u16> = s3.into_iter().chain(console).map(|(_, port)| port).collect();
    set_defaults(arguments, &given, dulse);
    Ok(())
}

fn set_defaults(arguments: &Arguments, given_ports: &[u16], dulse: &mut Command) {
    let has_config = dulse.get_envs().any(|(name, _)| name == "DULSE_CONFIG");
    let is_published = ports::PUBLISHING_FLAGS.iter().any(|flag| is_set(flag, &arguments.others));
    let [master, volume] =
        ports::choose(given_ports, arguments.dirs.len() == 1 && !has_config && !is_published);
    if master == 0 && !is_set("master-port", &arguments.others) {
        tracing::warn!(
            "the master's usual port is in use, so it takes a free one, and `dulse` commands need \
             --master: choose one with DULSE_MASTER_PORT"
        );
    }
    dulse.env(DEFAULTS_VARIABLE, format!("{DEFAULTS} master-port={master} volume-port={volume}"));
}

/// Enables TLS if MinIO's certificate directory holds a certificate, as MinIO does. dulse's own TLS
/// settings take precedence.
fn set_certificate(arguments: &mut Arguments, dulse: &mut Command) -> Result<(), Exit> {
    let mut path_of = |flag| arguments.flags.remove(flag).map(PathBuf::from);
    let certs = path_of("certs-dir");
    let config = path_of("config-dir");
    let config = config.or_else(|| Some(env::home_dir()?.join(".minio")));
    let Some(certs) = certs.or_else(|| Some(config?.join("certs"))) else { return Ok(()) };
    let shown = certs.display();
    if certs.join("CAs").read_dir().is_ok_and(|mut files| files.next().is_some()) {
        tracing::warn!("ignoring the certificates in {shown}/CAs: name them in SSL_CERT_DIR");
    }
    // An unreadable certificate must stop the start, rather than leave the ports without TLS.
    let has_certificate = |dir: &Path| dir.join(MINIO_CERT_FILE).symlink_metadata().is_ok();
    if !has_certificate(&certs) || is_set("tls-cert-file", &arguments.others) {
        return Ok(());
    }
    // Kubernetes keeps the files of a secret in hidden subdirectories.
    let is_domain = |name: &OsString| name != "CAs" && !name.as_encoded_bytes().starts_with(b".");
    let names = certs.read_dir().into_iter().flatten().flatten().map(|entry| entry.file_name());
    if let Some(name) = names.filter(is_domain).find(|name| has_certificate(&certs.join(name))) {
        return Err(Exit::Usage(format!(
            "{} has a second TLS certificate, but dulse serves only one: put all host names in \
             {shown}/{MINIO_CERT_FILE}, and move the others away",
            certs.join(name).display()
        )));
    }
    dulse.env(MINIO_CERTS_VARIABLE, &certs);
    Ok(())
}
