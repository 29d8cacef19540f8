//! Reads MinIO's environment variables. Any variable that no translation takes is reported, by its
//! name only.

use std::{collections::BTreeMap, env, path::Path};

use dulse_cli_roles::flags::{read_minio_secret, read_text};
use dulse_shared::process::Exit;

use super::env_file;

/// The default `MINIO_CONFIG_ENV_FILE` of MinIO's image, which does not contain the file.
const DEFAULT_FILE: &str = "config.env";
/// The variables for the root access key and secret key: first the current pair, then the
/// deprecated one.
const KEY_NAMES: [[&str; 2]; 2] =
    [["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"], ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"]];

/// The variables that stop the start, each with its refused values (any value if the list is empty)
/// and the reason.
const REFUSED: [(&str, &[&str], &str); 5] = [
    (
        "MINIO_KMS_AUTO_ENCRYPTION",
        &["on", "true"],
        "new objects would not be encrypted. Set DULSE_S3_KEY_FILE, and each bucket's default encryption",
    ),
    (
        "MINIO_API_ROOT_ACCESS",
        &["off", "false"],
        "the root key would work. To have none, run `server` without a directory and without MINIO_ROOT_USER",
    ),
    (
        "MINIO_POLICY_PLUGIN_URL",
        &[],
        "requests would not be authorized by the plugin. Use IAM policies",
    ),
    ("MINIO_POLICY_OPA_URL", &[], "requests would not be authorized by OPA. Use IAM policies"),
    ("MINIO_CONFIG", &[], "dulse does not read MinIO's YAML file. Use flags and variables"),
];

/// Name prefixes of ignored variables, each with advice on what to use instead.
const REPLACEMENTS: [(&str, &str); 11] = [
    ("MINIO_AUDIT_", "set DULSE_S3_ACCESS_LOG"),
    ("MINIO_DEFAULT_BUCKETS", "set DULSE_S3_BUCKETS"),
    (
        "MINIO_IDENTITY_OPENID_",
        "only the exchange of tokens is translated. Declare the console's sign-in with `dulse s3 apply`",
    ),
    ("MINIO_IDENTITY_", "declare an OpenID Connect provider and a role with `dulse s3 apply`"),
    ("MINIO_KMS_", "set DULSE_S3_KEY_FILE"),
    ("MINIO_NOTIFY_WEBHOOK_", "a webhook needs MINIO_NOTIFY_WEBHOOK_ENABLE with the same suffix"),
    ("MINIO_NOTIFY_", "run `dulse s3 target add`"),
    ("MINIO_PROMETHEUS_", "the metrics are at /metrics on port 9333"),
    ("MINIO_REGION", "requests may name any region"),
    ("MINIO_SITE_REGION", "requests may name any region"),
    ("MINIO_STORAGE_CLASS_", "set DULSE_DEFAULT_REPLICATION or DULSE_ERASURE_CODING"),
];

/// The `MINIO_…` variables that are set, are not empty, and have not been taken yet.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Reads the variables from the environment and from the file in `MINIO_CONFIG_ENV_FILE`, which
    /// overrides it.
    pub(super) fn read() -> Result<Self, Exit> {
        let mut variables = Self(BTreeMap::new());
        for (name, value) in env::vars_os() {
            let name = name.to_string_lossy();
            match value.to_str() {
                Some(value) => variables.set(&name, value),
                None if name.starts_with("MINIO_") => {
                    return Err(Exit::Usage(format!("{name} is not valid UTF-8")));
                }
                None => {}
            }
        }
        if let Some(path) = variables.take("MINIO_CONFIG_ENV_FILE") {
            variables.add_file(&path)?;
        }
        // dulse never looks for updates.
        variables.take("MINIO_UPDATE");
        Ok(variables)
    }

    fn set(&mut self, name: &str, value: &str) {
        // Kubernetes injects such variables for a service that is named minio.
        let is_link = name.starts_with("MINIO_SERVICE_")
            || name.contains("_TCP")
            || value.starts_with("tcp://");
        if name.starts_with("MINIO_") && !is_link && !value.trim().is_empty() {
            self.0.insert(name.to_owned(), value.trim().to_owned());
        }
    }

    fn add_file(&mut self, path: &str) -> Result<(), Exit> {
        if Path::new(path).try_exists().is_ok_and(|exists| !exists) {
            let is_key =
                |name: &String| KEY_NAMES.iter().any(|[access, _]| name.starts_with(access));
            if path != DEFAULT_FILE && !self.0.keys().any(is_key) {
                return Err(Exit::Usage(format!(
                    "MINIO_CONFIG_ENV_FILE names {path:?}, which does not exist, so the root key would \
                     be MinIO's well-known default: provide the file, or set MINIO_ROOT_USER and \
                     MINIO_ROOT_PASSWORD"
                )));
            }
            tracing::warn!("ignoring MINIO_CONFIG_ENV_FILE: {path:?} does not exist");
            return Ok(());
        }
        let added = self.add_lines(&read_text(Path::new(path))?);
        added.map_err(|line| Exit::Usage(format!("line {line} of {path} is not NAME=VALUE")))
    }

    fn add_lines(&mut self, text: &str) -> Result<(), usize> {
        for (name, value) in env_file::parse(text)? {
            self.set(name, value);
        }
        Ok(())
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// The suffixes of the variables that begin with `name`, such as `_primary`, or "" for `name`
    /// itself. MinIO uses them for several instances of one setting.
    pub(super) fn suffixes_of(&self, name: &str) -> Vec<String> {
        let suffixes = self.0.keys().filter_map(|key| key.strip_prefix(name));
        suffixes.filter(|it| it.is_empty() || it.starts_with('_')).map(str::to_owned).collect()
    }

    /// Takes the root access key and secret key, if they are set.
    pub(super) fn take_root_key(&mut self) -> Result<Option<[String; 2]>, Exit> {
        for [access, secret] in KEY_NAMES {
            match (self.take_secret(access)?, self.take_secret(secret)?) {
                (Some(access), Some(secret)) => return Ok(Some([access, secret])),
                (None, None) => {}
                _ => {
                    return Err(Exit::Usage(format!("{access} and {secret} must be set together")));
                }
            }
        }
        Ok(None)
    }

    fn take_secret(&mut self, name: &str) -> Result<Option<String>, Exit> {
        let value = self.take(name);
        match self.take(&format!("{name}_FILE")) {
            Some(file) => read_minio_secret(Path::new(&file)).map(Some),
            None => Ok(value),
        }
    }

    /// Warns about each variable that was not taken, and fails on one that is unsafe to ignore.
    pub(super) fn report_rest(self) -> Result<(), Exit> {
        for (name, value) in &self.0 {
            let applies = |(refused, values, _): &&(&str, &[&str], &str)| {
                let is_refused = |it: &&str| value.eq_ignore_ascii_case(it);
                name == refused && (values.is_empty() || values.iter().any(is_refused))
            };
            let shown = name.escape_debug();
            if let Some((.., why)) = REFUSED.iter().find(applies) {
                return Err(Exit::Usage(format!(
                    "{shown} is not supported: {why}, and unset this variable"
                )));
            }
            match REPLACEMENTS.iter().find(|(start, _)| name.starts_with(start)) {
                Some((_, instead)) => tracing::warn!("ignoring {shown}: {instead}"),
                None => tracing::warn!("ignoring {shown}, which has no effect in dulse"),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_variables_is_read_as_a_shell_would() {
        let mut variables = Variables(BTreeMap::new());
        let text =
            "# keys\r\nexport MINIO_ROOT_USER=\"a b\"\r\n\r\nMINIO_ROOT_PASSWORD = 'c=#d'\nOTHER=1";
        variables.add_lines(text).unwrap();
        assert_eq!(variables.take_root_key().unwrap().unwrap(), ["a b", "c=#d"]);
        assert!(variables.0.is_empty());
        assert_eq!(variables.add_lines("\nsecret"), Err(2));
    }
}
