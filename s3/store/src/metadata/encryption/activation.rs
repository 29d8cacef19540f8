//! Which version of each master key new writes use. The catalog holds only fingerprints, never
//! keys.
//!
//! Each live gateway registers the versions that it has. A version becomes active once all gateways
//! have it, so that any gateway can read what another has written. If no gateway has an active
//! version, their key file may belong to another cluster, so nothing is activated until an operator
//! confirms the loss.

use dulse_catalog::{Catalog, Problem};
use serde::{Deserialize, Serialize};

use super::key_file::{DEFAULT_MASTER_KEY, KeyVersion};
use crate::{
    error::{Error, Result},
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        transaction::Transaction,
        walk::Walk,
    },
};

/// The maximum number of gateway registrations that one commit can be conditional on.
pub const MAX_GATEWAYS: usize = 1_000;

/// The row in which a running gateway registers the master key versions that it has.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Registration {
    /// The gateway's `host:port`.
    pub gateway: String,
    /// The master key versions that the gateway has, in the order of its key file.
    pub versions: Vec<KeyVersion>,
    /// Whether the gateway can no longer read its key file, and so would fail to restart.
    pub has_invalid_file: bool,
}

/// The row that lists the master key versions with which data may be encrypted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Activations {
    /// The versions that new writes use, at most one for each key name.
    pub active: Vec<KeyVersion>,
    /// The versions that are no longer active, but that stored data may still need.
    pub retired: Vec<KeyVersion>,
    /// The versions in the order in which all gateways first had them. Reordering a key file cannot
    /// change this order.
    #[serde(default)]
    history: Vec<KeyVersion>,
}

impl RowValue for Registration {}
impl RowValue for Activations {}

impl Activations {
    pub(crate) fn active_version(&self, name: &str) -> Option<&KeyVersion> {
        self.active.iter().find(|version| version.name == name)
    }

    /// Returns the version's position in the order in which all gateways first had each version. A
    /// higher rank is newer.
    pub fn rank(&self, version: &KeyVersion) -> Option<usize> {
        self.history.iter().position(|known| known == version)
    }

    /// Activates the newest version of each master key that all gateways have. This does no I/O.
    ///
    /// A gateway with an outdated key file does not bring a retired version back.
    pub fn advance(&mut self, gateways: &[Registration]) {
        let Some(first) = gateways.first() else { return };
        if self.active.iter().any(|version| is_lost(version, gateways)) {
            return;
        }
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

    /// Retires an active version that is lost, and activates the newest version of the same key
    /// that all gateways have.
    fn replace(&mut self, fingerprint: &str, gateways: &[Registration]) -> Result<()> {
        let active = self.active.iter().find(|version| version.fingerprint == fingerprint);
        let lost = active.cloned().ok_or(Error::InvalidRequest(
            "no active version has this fingerprint: see `dulse s3 master-key list`",
        ))?;
        if !is_lost(&lost, gateways) {
            return Err(Error::InvalidRequest(
                "a live gateway has this version, so it is not lost: copy that key file to the \
                 others. A gateway that has died counts for about a minute",
            ));
        }
        let mut versions = gateways.iter().take(1).flat_map(|first| first.versions.iter().rev());
        let successor = versions.find(|version| {
            version.name == lost.name && gateways.iter().all(|it| it.versions.contains(version))
        });
        match successor {
            Some(successor) => self.activate(successor),
            // Without an active default key, new secret keys would be stored in plaintext.
            None if lost.name == DEFAULT_MASTER_KEY => {
                return Err(Error::InvalidRequest(
                    "the master key `default` needs a successor: add one with `dulse s3 \
                     master-key add`, and start every gateway with that key file",
                ));
            }
            None => self.retired.extend(self.active.extract_if(.., |active| *active == lost)),
        }
        self.advance(gateways);
        Ok(())
    }

    fn activate(&mut self, version: &KeyVersion) {
        self.retired.retain(|retired| retired != version);
        self.retired.extend(self.active.extract_if(.., |active| active.name == version.name));
        self.active.push(version.clone());
    }
}

fn is_lost(version: &KeyVersion, gateways: &[Registration]) -> bool {
    !gateways.iter().any(|gateway| gateway.can_read(version))
}

impl Registration {
    fn is_newer(&self, one: &KeyVersion, other: &KeyVersion) -> bool {
        let position = |wanted| self.versions.iter().position(|version| version == wanted);
        position(one) > position(other)
    }

    /// Whether the gateway has a key with this version's fingerprint, under any name.
    fn can_read(&self, version: &KeyVersion) -> bool {
        self.versions.iter().any(|known| known.fingerprint == version.fingerprint)
    }
}

/// What a version of a master key is used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyState {
    /// New writes are encrypted with this version.
    Active,
    /// Earlier writes were encrypted with this version, but new ones are not.
    Retired,
    /// The catalog knows of no write that was encrypted with this version.
    Inactive,
}

/// A version of a master key, as the cluster knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct KeyStatus {
    /// The version's key name and fingerprint.
    #[serde(flatten)]
    pub version: KeyVersion,
    /// Whether the version is active, retired or unused.
    pub state: KeyState,
    /// The `host:port` of each live gateway that lacks this version.
    pub missing_on: Vec<String>,
}

pub async fn read(catalog: &dyn Catalog) -> Result<(Activations, Vec<Registration>)> {
    let activations = codec::get(catalog, Table::MasterKeys.prefix()).await?;
    let gateways = Walk::new(catalog, Table::Gateways.prefix()).all().await?;
    let activations = activations.map(|row| row.value).unwrap_or_default();
    Ok((activations, gateways.into_iter().map(|row| row.value).collect()))
}

/// Returns the master key versions that new writes use.
pub async fn active_versions(catalog: &dyn Catalog) -> Result<Vec<KeyVersion>> {
    let row = codec::get::<Activations>(catalog, Table::MasterKeys.prefix()).await?;
    Ok(row.map(|row| row.value.active).unwrap_or_default())
}

/// Records that stored data needs this master key version, so that a gateway without it is
/// reported.
pub async fn note_needed(catalog: &dyn Catalog, version: &KeyVersion) -> Result<()> {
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

/// Returns the status of every known master key version, sorted by name and then oldest first.
pub fn statuses(activations: &Activations, gateways: &[Registration]) -> Vec<KeyStatus> {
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

/// Lists every master key version that was ever active, or that a live gateway has.
pub async fn list_master_keys(catalog: &dyn Catalog) -> Result<Vec<KeyStatus>, Problem> {
    let (activations, gateways) = read(catalog).await?;
    Ok(statuses(&activations, &gateways))
}

/// Confirms that an active master key version is lost, and retires it. The newest version of the
/// same name that every gateway has becomes active. Only the key `default` must have such a
/// successor.
pub async fn replace_master_key(catalog: &dyn Catalog, fingerprint: &str) -> Result<(), Problem> {
    let mut txn = Transaction::new(catalog);
    loop {
        let rows = txn.first::<Registration>(Table::Gateways.prefix(), MAX_GATEWAYS).await?;
        let gateways: Vec<_> = rows.into_iter().map(|row| row.value).collect();
        if !(1..MAX_GATEWAYS).contains(&gateways.len()) {
            let text = "a master key can be replaced only while 1 to 999 gateways are running";
            return Err(Error::InvalidRequest(text).into());
        }
        let row = txn.get::<Activations>(Table::MasterKeys.prefix()).await?;
        let mut activations = row.map(|row| row.value).unwrap_or_default();
        activations.replace(fingerprint, &gateways)?;
        txn.writes.put(Table::MasterKeys.prefix(), &activations)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Stops reporting a lost, retired master key version as missing. No object changes, and the
/// version works again if it is found.
pub async fn forget_master_key(catalog: &dyn Catalog, fingerprint: &str) -> Result<(), Problem> {
    let mut txn = Transaction::new(catalog);
    loop {
        let row = txn.get::<Activations>(Table::MasterKeys.prefix()).await?;
        let mut activations = row.map(|row| row.value).unwrap_or_default();
        let count = activations.retired.len();
        activations.retired.retain(|version| version.fingerprint != fingerprint);
        if activations.retired.len() == count {
            let text = "no retired version has this fingerprint: see `dulse s3 master-key list`, and \
                        replace an active one with --replace first";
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
    fn gateways(files: &[&str]) -> Vec<Registration> {
        let version = |text: &str| KeyVersion { name: text[..1].into(), fingerprint: text.into() };
        let gateway = |file: &&str| Registration {
            versions: file.split_whitespace().map(version).collect(),
            ..Registration::default()
        };
        files.iter().map(gateway).collect()
    }

    fn advance(activations: &mut Activations, files: &[&str]) -> String {
        activations.advance(&gateways(files));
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
        activations.replace("a1", &gateways(&["a2"])).unwrap();
        assert_eq!(advance(activations, &["a2 a1"]), "a2");
        assert_eq!(advance(activations, &["a2 a3 a1"]), "a3");
    }

    #[test]
    fn a_retired_version_returns_only_if_the_active_one_is_replaced() {
        let activations = &mut Activations::default();
        assert_eq!(advance(activations, &["a1 a2"]), "a2");
        for files in [&["a1", "a1 a2"][..], &[""], &["a1"]] {
            assert_eq!(advance(activations, files), "a2");
        }
        activations.replace("a2", &gateways(&["a1"])).unwrap();
        assert_eq!(advance(activations, &["a1"]), "a1");
        assert_eq!(advance(activations, &["a1 a2"]), "a2");
        assert_eq!(activations.retired.len(), 1);
    }

    #[test]
    fn a_file_without_an_active_version_changes_nothing() {
        let activations = &mut Activations::default();
        assert_eq!(advance(activations, &["a1 b1"]), "a1 b1");
        let before = activations.clone();
        for files in [&["a2"][..], &["a2 b2 c1", "a2 b2 c1"], &["c1"], &["a1 a2"]] {
            advance(activations, files);
            assert_eq!(*activations, before, "{files:?}");
        }
    }

    #[test]
    fn only_a_lost_version_is_replaced_and_only_default_needs_a_successor() {
        let activations = &mut Activations::default();
        assert_eq!(advance(activations, &["a1 b1"]), "a1 b1");
        assert!(activations.replace("a1", &gateways(&["a2", "a1"])).is_err());
        assert!(activations.replace("a2", &gateways(&["a2"])).is_err());
        activations.replace("a1", &gateways(&["a2 c1"])).unwrap();
        assert_eq!(advance(activations, &["a2 c1"]), "a2 b1");
        activations.replace("b1", &gateways(&["a2 c1"])).unwrap();
        assert_eq!(advance(activations, &["a2 c1"]), "a2 c1");
        assert_eq!(activations.retired.len(), 2);

        activations
            .activate(&KeyVersion { name: DEFAULT_MASTER_KEY.into(), fingerprint: "d1".into() });
        assert!(activations.replace("d1", &gateways(&["a2 c1"])).is_err());
    }
}
