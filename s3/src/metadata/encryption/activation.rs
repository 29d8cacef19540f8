//! Which version of each master key new writes use. The catalog holds fingerprints, never keys.
//!
//! Each live gateway registers the versions that it has. A version becomes active once all have it, so that
//! any gateway can read what another has written.

use dulse_catalog::{Catalog, Problem};
use serde::{Deserialize, Serialize};

use super::key_file::KeyVersion;
use crate::{
    error::{Error, Result},
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        transaction::Transaction,
        walk::Walk,
    },
};

/// The row of one run of a gateway.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Registration {
    /// Its `host:port`.
    pub(crate) gateway: String,
    /// In the order of its key file.
    pub(crate) versions: Vec<KeyVersion>,
    /// Whether it can no longer read that file, and so would not start again.
    pub(crate) has_invalid_file: bool,
}

/// The row of the versions that data may be encrypted with.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Activations {
    /// At most one for each name.
    pub(crate) active: Vec<KeyVersion>,
    /// Those that were active before.
    pub(crate) retired: Vec<KeyVersion>,
    /// In the order in which all gateways first had them, which a key file's order cannot undo.
    #[serde(default)]
    history: Vec<KeyVersion>,
}

impl RowValue for Registration {}
impl RowValue for Activations {}

impl Activations {
    pub(crate) fn active_version(&self, name: &str) -> Option<&KeyVersion> {
        self.active.iter().find(|version| version.name == name)
    }

    /// Its position in the history.
    pub(crate) fn rank(&self, version: &KeyVersion) -> Option<usize> {
        self.history.iter().position(|known| known == version)
    }

    /// Activates the newest version of each key that all gateways have. Pure.
    ///
    /// A gateway with an outdated file does not bring a retired version back, unless no gateway has the
    /// active one any more.
    pub(crate) fn advance(&mut self, gateways: &[Registration]) {
        let Some(first) = gateways.first() else { return };
        let is_common =
            |version: &KeyVersion| gateways.iter().all(|it| it.versions.contains(version));
        for version in first.versions.iter().filter(|version| is_common(version)) {
            if self.rank(version).is_none() {
                self.history.push(version.clone());
            }
        }
        let mut decided = Vec::new();
        for candidate in first.versions.iter().rev() {
            let is_superseded = self.active_version(&candidate.name).is_some_and(|active| {
                is_common(active) && self.rank(candidate) < self.rank(active)
            });
            if !is_common(candidate) || is_superseded || decided.contains(&&candidate.name) {
                continue;
            }
            decided.push(&candidate.name);
            let is_current = |active: &KeyVersion| {
                active == candidate || gateways.iter().any(|it| it.is_newer(active, candidate))
            };
            if !self.active_version(&candidate.name).is_some_and(is_current) {
                self.activate(candidate);
            }
        }
    }

    fn activate(&mut self, version: &KeyVersion) {
        self.retired.retain(|retired| retired != version);
        self.retired.extend(self.active.extract_if(.., |active| active.name == version.name));
        self.active.push(version.clone());
    }
}

impl Registration {
    fn is_newer(&self, one: &KeyVersion, other: &KeyVersion) -> bool {
        let position = |wanted| self.versions.iter().position(|version| version == wanted);
        position(one) > position(other)
    }

    /// Under any name.
    fn can_read(&self, version: &KeyVersion) -> bool {
        self.versions.iter().any(|known| known.fingerprint == version.fingerprint)
    }
}

/// What a version of a master key is used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum KeyState {
    /// New writes use it.
    Active,
    /// Earlier writes have used it.
    Retired,
    /// The catalog knows of no write that has used it.
    Inactive,
}

/// A version of a master key, as the cluster knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct KeyStatus {
    /// Its name and fingerprint.
    #[serde(flatten)]
    pub version: KeyVersion,
    /// What it is used for.
    pub state: KeyState,
    /// The `host:port` of each live gateway that lacks it.
    pub missing_on: Vec<String>,
}

pub(crate) async fn read(catalog: &dyn Catalog) -> Result<(Activations, Vec<Registration>)> {
    let activations = codec::get(catalog, Table::MasterKeys.prefix()).await?;
    let gateways = Walk::new(catalog, Table::Gateways.prefix()).all().await?;
    let activations = activations.map(|row| row.value).unwrap_or_default();
    Ok((activations, gateways.into_iter().map(|row| row.value).collect()))
}

/// Records that stored data needs a version, so that a gateway without it is reported.
pub(crate) async fn note_needed(catalog: &dyn Catalog, version: &KeyVersion) -> Result<()> {
    let mut txn = Transaction::new(catalog);
    loop {
        let row = txn.get::<Activations>(Table::MasterKeys.prefix()).await?;
        let mut activations = row.map(|row| row.value).unwrap_or_default();
        if activations.active.contains(version) || activations.retired.contains(version) {
            return Ok(());
        }
        activations.retired.push(version.clone());
        txn.writes.put(Table::MasterKeys.prefix(), &activations)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// By name, then oldest first.
pub(crate) fn statuses(activations: &Activations, gateways: &[Registration]) -> Vec<KeyStatus> {
    let retired = activations.retired.iter().map(|version| (version, KeyState::Retired));
    let active = activations.active.iter().map(|version| (version, KeyState::Active));
    let registered = gateways.iter().flat_map(|gateway| &gateway.versions);
    let mut statuses: Vec<KeyStatus> = Vec::new();
    for (version, state) in
        retired.chain(active).chain(registered.map(|it| (it, KeyState::Inactive)))
    {
        if statuses.iter().all(|status| status.version != *version) {
            let lacking = gateways.iter().filter(|gateway| !gateway.can_read(version));
            let missing_on = lacking.map(|gateway| gateway.gateway.clone()).collect();
            statuses.push(KeyStatus { version: version.clone(), state, missing_on });
        }
    }
    statuses.sort_by(|one, other| one.version.name.cmp(&other.version.name));
    statuses
}

/// Every version of a master key that was ever active, or that a live gateway has.
pub async fn list_master_keys(catalog: &dyn Catalog) -> Result<Vec<KeyStatus>, Problem> {
    let (activations, gateways) = read(catalog).await?;
    Ok(statuses(&activations, &gateways))
}

/// Stops reporting a lost version as missing. It changes no object, and the version works again if it is found.
pub async fn forget_master_key(catalog: &dyn Catalog, fingerprint: &str) -> Result<(), Problem> {
    let mut txn = Transaction::new(catalog);
    loop {
        let row = txn.get::<Activations>(Table::MasterKeys.prefix()).await?;
        let mut activations = row.map(|row| row.value).unwrap_or_default();
        let count = activations.retired.len();
        activations.retired.retain(|version| version.fingerprint != fingerprint);
        if activations.retired.len() == count {
            let text = "no retired version has this fingerprint: see `dulse s3 master-keys`, and \
                        replace an active one with `dulse s3 add-master-key` first";
            return Err(Error::InvalidRequest(text).into());
        }
        txn.writes.put(Table::MasterKeys.prefix(), &activations)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A version is a letter, which is its key's name, and a digit.
    fn advance(activations: &mut Activations, files: &[&str]) -> String {
        let version = |text: &str| KeyVersion { name: text[..1].into(), fingerprint: text.into() };
        let gateway = |file: &&str| Registration {
            versions: file.split_whitespace().map(version).collect(),
            ..Registration::default()
        };
        activations.advance(&files.iter().map(gateway).collect::<Vec<_>>());
        let mut active: Vec<_> = activations.active.iter().map(|it| &*it.fingerprint).collect();
        active.sort_unstable();
        active.join(" ")
    }

    #[test]
    fn a_version_becomes_active_only_once_every_gateway_has_it() {
        let activations = &mut Activations::default();
        assert_eq!(advance(activations, &["a1", ""]), "");
        assert_eq!(advance(activations, &["a1 b1", "a1"]), "a1");
        assert_eq!(advance(activations, &["a1 b1 a2", "a1 b1"]), "a1 b1");
        assert_eq!(advance(activations, &["a1 b1 a2 a3", "a1 b1 a2"]), "a2 b1");
        assert_eq!(activations.retired[0].fingerprint, "a1");
    }

    #[test]
    fn a_lost_version_that_is_found_and_appended_stays_retired() {
        let activations = &mut Activations::default();
        assert_eq!(advance(activations, &["a1"]), "a1");
        assert_eq!(advance(activations, &["a2"]), "a2");
        assert_eq!(advance(activations, &["a2 a1"]), "a2");
        assert_eq!(advance(activations, &["a2 a3 a1"]), "a3");
    }

    #[test]
    fn a_retired_version_returns_only_if_no_gateway_has_the_active_one() {
        let activations = &mut Activations::default();
        assert_eq!(advance(activations, &["a1 a2"]), "a2");
        assert_eq!(advance(activations, &["a1", "a1 a2"]), "a2");
        assert_eq!(advance(activations, &[""]), "a2");
        assert_eq!(advance(activations, &["a1"]), "a1");
        assert_eq!(advance(activations, &["a1 a2"]), "a2");
        assert_eq!(activations.retired.len(), 1);
    }
}
