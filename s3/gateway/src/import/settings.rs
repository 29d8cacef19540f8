//! The settings of the source's bucket: which are copied, and which are only reported.

use std::collections::BTreeMap;

use dulse_s3_store::metadata::{
    bucket::lifecycle,
    encryption::bucket_default,
    object::object_lock,
    rows::{Bucket, Versioning},
    xml::Element,
};

use super::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    lifecycle_rules,
    report::Subject,
    source::{RequiredFeatures, Source},
};
use crate::api::bucket::setting_table::{
    IMPORTED_WEBSITE, NOT_IMPORTED, OnImport, SETTINGS, Setting, WEBSITE,
};

/// The elements of an encryption rule that dulse supports. AWS adds others to every new bucket.
const ENCRYPTION_OPTIONS: [&str; 2] = ["ApplyServerSideEncryptionByDefault", "BucketKeyEnabled"];

#[derive(Default)]
pub(super) struct SourceSettings {
    pub(super) versioning: Option<Versioning>,
    /// Each copied setting by its root element: the XML to store, or the reason why it cannot be
    /// copied.
    documents: BTreeMap<&'static str, Result<String, String>>,
    warnings: Vec<String>,
    /// Messages about omitted settings that leave the objects less protected, other than the errors
    /// in `documents`.
    lost_protection: Vec<String>,
    /// Whether object lock must be enabled although there is no lock configuration to copy, because
    /// objects may have locks.
    needs_object_lock: bool,
    /// Whether to overwrite all local settings. That is safe before a cut-over, when no operator
    /// can have adapted them, and lets a repaired setting replace its substitute.
    replaces_all: bool,
    pub(super) has_acls: bool,
}

impl SourceSettings {
    pub(super) async fn fetch(job: &Job<'_>) -> ImportResult<Self> {
        let mut settings = Self { replaces_all: job.options.precedes_cut_over, ..Self::default() };
        match job.source.setting(job.source_bucket, "versioning", "VersioningConfiguration").await {
            Ok(document) => settings.set_versioning(&document.unwrap_or_default()),
            Err(cause @ ImportFailure::Directory(_)) if job.options.precedes_cut_over => {
                settings.lost_protection.push(format!("none of its settings is copied: {cause}"));
                settings.provide(job.source.needs(job.source_bucket).await?);
                return Ok(settings);
            }
            Err(failure) => return Err(failure),
        }
        // A bucket's directory may have been copied or renamed without its settings.
        if job.created_ms == 0 && settings.versioning.is_none() {
            settings.provide(job.source.needs(job.source_bucket).await?);
        }
        for setting in SETTINGS.into_iter().filter(|it| !job.copies_later(it.subresource)) {
            settings.fetch_document(job, setting).await?;
        }
        for name in NOT_IMPORTED.into_iter().filter(|name| !job.copies_later(name)) {
            match job.source.subresource(job.source_bucket, name).await {
                Ok(Some(body)) => settings.note(job.source, name, &body),
                Ok(None) => {}
                Err(error) if error.is_transient() => return Err(error),
                Err(error) => settings
                    .warnings
                    .push(format!("cannot read the source's {name} setting: {error}")),
            }
        }
        Ok(settings)
    }

    async fn fetch_document(&mut self, job: &Job<'_>, setting: &Setting) -> ImportResult<()> {
        let root = setting.root();
        let admitted = match job.source.setting(job.source_bucket, setting.subresource, root).await
        {
            Ok(Some(mut document)) => {
                if root == bucket_default::SETTING {
                    self.drop_encryption_options(&mut document);
                }
                if root == lifecycle::SETTING {
                    let omit = |omission| self.warnings.push(omission);
                    document = lifecycle_rules::supported(job, adapted(document), omit);
                }
                if document.children.is_empty() {
                    return Ok(());
                }
                let setting = if root == WEBSITE.root() { &IMPORTED_WEBSITE } else { setting };
                setting.admit(job.store(), disabled(adapted(document)))
            }
            Ok(None) => return Ok(()),
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => Err(error.to_string()),
        };
        self.needs_object_lock |= root == object_lock::SETTING && admitted.is_err();
        self.documents.insert(root, admitted);
        Ok(())
    }

    /// Enables versioning and object lock if the source's objects cannot be stored without them.
    fn provide(&mut self, needs: RequiredFeatures) {
        if needs.versioning {
            self.versioning = Some(Versioning::Enabled);
            self.warnings
                .push("versioning is enabled, because its objects have versions".to_owned());
        }
        if needs.object_lock {
            self.needs_object_lock = true;
            self.warnings.push("object lock is enabled, because its objects have locks".to_owned());
        }
    }

    fn set_versioning(&mut self, document: &Element) {
        self.versioning = match document.text_of("Status") {
            Some("Enabled") => Some(Versioning::Enabled),
            Some("Suspended") => Some(Versioning::Suspended),
            _ => None,
        };
        let is_off =
            |it: &Element| it.name == "Status" || ["false", "Disabled"].contains(&it.text.as_str());
        if let Some(option) = document.children.iter().find(|it| !is_off(it)) {
            self.warnings.push(format!("the versioning option {} is not copied", option.name));
        }
    }

    /// Removes the encryption options that dulse lacks, with a warning for each. None of them
    /// changes how the objects are stored.
    fn drop_encryption_options(&mut self, document: &mut Element) {
        for rule in &mut document.children {
            for option in
                rule.children.extract_if(.., |it| !ENCRYPTION_OPTIONS.contains(&&*it.name))
            {
                self.warnings.push(format!("the encryption option {} is not copied", option.name));
            }
        }
        document.children.retain(|rule| rule.child(ENCRYPTION_OPTIONS[0]).is_some());
    }

    fn note(&mut self, source: &Source, name: &str, body: &[u8]) {
        let is_set = match Element::parse(body) {
            Ok(acl) if name == "acl" => {
                self.has_acls = !owner_of(&acl).is_empty();
                grants_to_others(&acl)
            }
            Ok(document) => is_set(name, &document) && !is_seaweedfs_default(source, &document),
            Err(_) => !body.is_empty(),
        };
        if is_set && name == "uploads" {
            self.warnings.push("unfinished multipart uploads are not copied".to_owned());
        } else if is_set && name == "replication" {
            self.lost_protection.push("the replication setting is not copied".to_owned());
        } else if is_set {
            self.warnings.push(format!("the {name} setting is not copied"));
        }
    }

    /// Fails if the object lock or encryption setting cannot be copied. Before a cut-over it never
    /// fails: an operator is asked instead, and the objects are copied without the setting.
    pub(super) fn check_essentials(&self, job: &Job<'_>, bucket: &Bucket) -> ImportResult<()> {
        if job.options.precedes_cut_over {
            return Ok(());
        }
        let required = SETTINGS.into_iter().filter(|it| it.on_import == OnImport::Require);
        for root in required.map(Setting::root).filter(|it| !bucket.settings.contains_key(*it)) {
            if let Some(Err(cause)) = self.documents.get(root) {
                return Err(ImportFailure::Refused(format!("cannot copy the {root}: {cause}")));
            }
        }
        Ok(())
    }

    /// Checks that the local bucket already has the versioning and object lock that the source's
    /// versions need, because a restore changes no setting.
    pub(super) fn check_restorable(&self, bucket: &Bucket, overwrites: bool) -> ImportResult<()> {
        let has_locks = self.documents.contains_key(object_lock::SETTING);
        let lacking = if has_locks && !object_lock::is_enabled(bucket) {
            "object lock"
        } else if !overwrites && self.versioning.is_some() && bucket.versioning.is_none() {
            "versioning"
        } else {
            return Ok(());
        };
        Err(ImportFailure::Refused(format!(
            "the source's bucket has {lacking}, and this one does not: enable it, or name a new \
             bucket with --to"
        )))
    }

    /// Applies the source's settings to the local bucket. It never removes a setting or suspends
    /// versioning, on which local writers and replication may rely.
    pub(super) fn apply(&self, bucket: &mut Bucket) {
        for setting in SETTINGS {
            let root = setting.root();
            let overwrites = self.replaces_all || setting.on_import == OnImport::Overwrite;
            if let Some(Ok(xml)) = self.documents.get(root)
                && (overwrites || !bucket.settings.contains_key(root))
            {
                bucket.settings.insert(root.to_owned(), xml.clone());
            }
        }
        if self.needs_object_lock && !object_lock::is_enabled(bucket) {
            object_lock::enable(bucket);
        }
        let is_enabled = bucket.versioning == Some(Versioning::Enabled);
        bucket.versioning = if is_enabled || object_lock::is_enabled(bucket) {
            Some(Versioning::Enabled)
        } else {
            self.versioning.or(bucket.versioning)
        };
    }

    /// Reports the settings that cannot be copied.
    pub(super) fn report_omissions(&self, job: &Job<'_>) {
        self.warnings.iter().for_each(|warning| job.warn(Subject::Bucket, warning));
        self.lost_protection.iter().for_each(|omission| job.lose_protection(omission));
        for setting in SETTINGS {
            let Some(Err(cause)) = self.documents.get(setting.root()) else { continue };
            let omission = format!("the {} setting is not copied: {cause}", setting.subresource);
            if setting.on_import == OnImport::Require {
                job.lose_protection(omission);
            } else {
                job.warn(Subject::Bucket, omission);
            }
        }
    }

    /// A warning for each setting in which the local bucket still differs from the source's after
    /// [`Self::apply`], apart from the reported omissions.
    pub(super) fn differences(&self, bucket: &Bucket) -> Vec<String> {
        let mut found = Vec::new();
        if bucket.versioning != self.versioning {
            found.push("the versioning state differs from the source's, and is kept".to_owned());
        }
        for (name, root) in SETTINGS.map(|it| (it.subresource, it.root())) {
            found.push(match (self.documents.get(root), bucket.settings.get(root)) {
                (Some(Ok(theirs)), Some(ours)) if theirs == ours => match root {
                    lifecycle::SETTING => {
                        "the lifecycle rules are disabled: review them, and enable them after the last import"
                            .to_owned()
                    }
                    _ => continue,
                },
                (Some(Ok(theirs)), Some(ours)) if is_enabled_form(ours, theirs) => continue,
                (Some(Err(_)), _) | (None, None) => continue,
                (None, Some(_)) if root == object_lock::SETTING && self.needs_object_lock => continue,
                _ => format!("the {name} setting differs from the source's, and is kept"),
            });
        }
        found
    }
}

/// Whether a subresource differs from that of a new bucket.
fn is_set(name: &str, document: &Element) -> bool {
    match name {
        "accelerate" => document.text_of("Status") == Some("Enabled"),
        "requestPayment" => document.text_of("Payer") == Some("Requester"),
        // Ceph returns these two for every bucket.
        "publicAccessBlock" => document.children.iter().any(|flag| flag.text != "false"),
        "replication" => document.child("Rule").is_some(),
        "uploads" => document.child("Upload").is_some(),
        _ => document.children.iter().any(|child| child.name != "IsTruncated"),
    }
}

/// Whether a document is the ownership setting that SeaweedFS shows for a bucket without one.
fn is_seaweedfs_default(source: &Source, document: &Element) -> bool {
    let ownership = document.child("Rule").and_then(|rule| rule.text_of("ObjectOwnership"));
    matches!(ownership, Some("BucketOwnerEnforced" | ""))
        && matches!(source, Source::Online(remote) if remote.is_seaweedfs())
}

/// Disables every lifecycle rule in a setting, because the rules would delete versions that the
/// next run copies again.
fn disabled(mut document: Element) -> Element {
    let fields = document.children.iter_mut().flat_map(|rule| &mut rule.children);
    fields.filter(|it| it.name == "Status").for_each(|it| "Disabled".clone_into(&mut it.text));
    document
}

pub(super) fn has_enabled_lifecycle_rules(bucket: &Bucket) -> bool {
    let rules = bucket.settings.get(lifecycle::SETTING).map(|xml| Element::parse(xml.as_bytes()));
    let is_enabled = |rule: &Element| rule.text_of("Status") == Some("Enabled");
    rules.and_then(Result::ok).is_some_and(|rules| rules.children.iter().any(is_enabled))
}

/// Whether the local lifecycle rules are the imported ones, except that they have been enabled
/// since.
fn is_enabled_form(ours: &str, imported: &str) -> bool {
    Element::parse(ours.as_bytes()).is_ok_and(|rules| disabled(rules).to_xml() == imported)
}

pub(super) fn adapted(mut element: Element) -> Element {
    if element.name == "KMSMasterKeyID" {
        element.text = master_key_name(&element.text).to_owned();
    }
    // `ExpiryUpdatedAt` is MinIO's internal bookkeeping.
    element.children.retain(|child| child.name != "ExpiryUpdatedAt");
    element.children = element.children.into_iter().map(adapted).collect();
    element
}

/// The master key's name for a KMS key id: the last field of an ARN, or else the id itself.
pub(super) fn master_key_name(key_id: &str) -> &str {
    key_id.strip_prefix("arn:").and_then(|arn| arn.rsplit([':', '/']).next()).unwrap_or(key_id)
}

/// Whether an `AccessControlPolicy` names anyone but its owner. Garage names no owner, so its first
/// grantee counts as one.
pub(super) fn grants_to_others(acl: &Element) -> bool {
    let grants = acl.child("AccessControlList").into_iter().flat_map(|list| &list.children);
    let grantees: Vec<&Element> = grants.filter_map(|grant| grant.child("Grantee")).collect();
    let owner = acl.child("Owner").or(grantees.first().copied()).map_or("", id_of);
    grantees.iter().any(|grantee| grantee.child("URI").is_some() || id_of(grantee) != owner)
}

fn owner_of(acl: &Element) -> &str {
    acl.child("Owner").map_or("", id_of)
}

fn id_of(account: &Element) -> &str {
    account.text_of("ID").unwrap_or_default()
}
