//! The reference model: one bucket as plain lists of versions. It shares no logic with the gateway.

use std::collections::BTreeMap;

use dulse_s3_store::metadata::clock::DAY_MS;

pub(super) const KEYS: [&str; 2] = ["a", "tmp/b"];

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Version {
    pub(super) id: String,
    pub(super) created_ms: u64,
    /// The version's content. `None` for a delete marker.
    pub(super) body: Option<String>,
    pub(super) attributes: Attributes,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Attributes {
    /// The value of the tag `temp`.
    pub(super) tag: Option<String>,
    /// The end of the retention period in milliseconds, and whether the mode is COMPLIANCE.
    pub(super) retention: Option<(u64, bool)>,
    pub(super) legal_hold: bool,
}

/// A lifecycle rule whose periods are all one day.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Rule {
    pub(super) prefix: &'static str,
    pub(super) tag: Option<&'static str>,
    pub(super) kept_versions: usize,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Upload {
    pub(super) key: usize,
    pub(super) parts: BTreeMap<u32, String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Contents {
    /// The versions of each key, newest first.
    pub(super) versions: [Vec<Version>; KEYS.len()],
    pub(super) uploads: BTreeMap<String, Upload>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Model {
    /// Whether versioning is enabled or suspended. `None` if it was never enabled.
    pub(super) versioning: Option<bool>,
    pub(super) rule: Option<Rule>,
    pub(super) contents: Contents,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) key: usize,
    pub(super) operation: Operation,
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Get(Option<String>),
    Put { body: String, attributes: Attributes, if_absent: bool },
    PutWithWrongMd5(String),
    // A copy onto itself with this tag.
    Amend(Option<String>),
    Delete,
    DeleteVersion { id: String, bypass: bool },
    // A bulk deletion of these versions. The model follows each entry as a request of its own.
    DeleteVersions(Vec<String>),
    Tag(String, Option<String>),
    LegalHold(String, bool),
    Retain { id: String, retention: Option<(u64, bool)>, bypass: bool },
    SetVersioning(bool),
    SetRule(Option<Rule>),
    CreateUpload,
    PutPart { upload: String, number: u32, body: String },
    Complete { upload: String, parts: BTreeMap<u32, String> },
    Abort(String),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Response {
    Done,
    Body(String),
    NotFound,
    Locked,
    Rejected,
}

impl Attributes {
    fn is_retained(&self, now_ms: u64, bypass: bool) -> bool {
        self.retention
            .is_some_and(|(until_ms, compliance)| until_ms > now_ms && (compliance || !bypass))
    }
}

impl Model {
    /// Executes a request on the model. The gateway chooses the ids and times of new versions and
    /// uploads, so those are taken from `actual`.
    pub(super) fn apply(&mut self, request: &Request, now_ms: u64, actual: &Contents) -> Response {
        let key = request.key;
        let current = self.contents.versions[key].first().and_then(|newest| newest.body.clone());
        let uploads = &mut self.contents.uploads;
        match request.operation.clone() {
            Operation::Get(None) => return current.map_or(Response::NotFound, Response::Body),
            Operation::PutWithWrongMd5(_) => return Response::Rejected,
            Operation::Put { if_absent: true, .. } if current.is_some() => {
                return Response::Rejected;
            }
            Operation::Put { body, attributes, .. } => {
                self.push(key, Some(body), attributes, actual)
            }
            Operation::Amend(_) if current.is_none() => return Response::NotFound,
            Operation::Amend(tag) => {
                self.push(key, current, Attributes { tag, ..Attributes::default() }, actual)
            }
            Operation::Delete if self.versioning.is_none() => self.contents.versions[key].clear(),
            Operation::Delete => self.push(key, None, Attributes::default(), actual),
            Operation::SetVersioning(is_enabled) => self.versioning = Some(is_enabled),
            Operation::SetRule(rule) => self.rule = rule,
            Operation::CreateUpload => {
                let id = actual.uploads.keys().find(|id| !uploads.contains_key(*id));
                uploads
                    .insert(id.cloned().unwrap_or_default(), Upload { key, ..Upload::default() });
            }
            Operation::PutPart { upload, number, body } => {
                let Some(upload) = uploads.get_mut(&upload) else { return Response::NotFound };
                upload.parts.insert(number, body);
            }
            Operation::Complete { upload, parts } => {
                let Some(open) = uploads.get(&upload) else { return Response::NotFound };
                if parts.iter().any(|(number, body)| open.parts.get(number) != Some(body)) {
                    return Response::Rejected;
                }
                uploads.remove(&upload);
                self.push(key, Some(parts.into_values().collect()), Attributes::default(), actual);
            }
            Operation::Abort(upload) => {
                return uploads.remove(&upload).map_or(Response::NotFound, |_| Response::Done);
            }
            Operation::DeleteVersions(_) => unreachable!("each entry is applied by itself"),
            Operation::Get(Some(id))
            | Operation::DeleteVersion { id, .. }
            | Operation::Tag(id, _)
            | Operation::LegalHold(id, _)
            | Operation::Retain { id, .. } => return self.apply_to_version(request, &id, now_ms),
        }
        Response::Done
    }

    fn apply_to_version(&mut self, request: &Request, id: &str, now_ms: u64) -> Response {
        let versions = &mut self.contents.versions[request.key];
        let found = versions.iter_mut().find(|version| version.id == id);
        if let Operation::DeleteVersion { bypass, .. } = request.operation {
            if found.is_some_and(|it| {
                it.attributes.legal_hold || it.attributes.is_retained(now_ms, bypass)
            }) {
                return Response::Locked;
            }
            versions.retain(|version| version.id != id);
            return Response::Done;
        }
        let Some(Version { body: Some(body), attributes, .. }) = found else {
            return Response::NotFound;
        };
        match request.operation.clone() {
            Operation::Tag(_, tag) => attributes.tag = tag,
            Operation::LegalHold(_, is_on) => attributes.legal_hold = is_on,
            Operation::Retain { retention, bypass, .. } => {
                let old = attributes.retention.unwrap_or_default();
                let new = retention.unwrap_or_default();
                if attributes.is_retained(now_ms, bypass) && !(new.0 >= old.0 && new.1 == old.1) {
                    return Response::Locked;
                }
                attributes.retention = retention;
            }
            _ => return Response::Body(body.clone()),
        }
        Response::Done
    }

    fn push(
        &mut self,
        key: usize,
        body: Option<String>,
        attributes: Attributes,
        actual: &Contents,
    ) {
        let Version { mut id, created_ms, .. } =
            actual.versions[key].first().cloned().unwrap_or_default();
        let versions = &mut self.contents.versions[key];
        if self.versioning != Some(true) {
            id = "null".to_owned();
            versions.retain(|version| version.id != id);
        } else if id == "null" || versions.iter().any(|version| version.id == id) {
            id = "a new id".to_owned();
        }
        versions.insert(0, Version { id, created_ms, body, attributes });
    }

    /// The deletions that the lifecycle rule requires at `now_ms`, including those of locked
    /// versions.
    pub(super) fn due_expirations(&self, now_ms: u64) -> Vec<Request> {
        let Some(rule) = self.rule else { return Vec::new() };
        let is_old = |version: &Version| has_a_day_passed(version.created_ms, now_ms);
        let mut due = Vec::new();
        for (key, versions) in self.contents.versions.iter().enumerate() {
            for (index, version) in versions.iter().enumerate() {
                let has_tag = rule.tag.is_none() || rule.tag == version.attributes.tag.as_deref();
                let remove = Operation::DeleteVersion { id: version.id.clone(), bypass: false };
                let (is_due, operation) = match (index, &version.body) {
                    (0, Some(_)) => (is_old(version), Operation::Delete),
                    (0, None) => (versions.len() == 1, remove),
                    _ => (index > rule.kept_versions && is_old(&versions[index - 1]), remove),
                };
                if is_due && has_tag && KEYS[key].starts_with(rule.prefix) {
                    due.push(Request { key, operation });
                }
            }
        }
        due
    }

    /// The aborts that the lifecycle rule allows, given when each upload began.
    pub(super) fn due_aborts(
        &self,
        initiated_ms: &BTreeMap<String, u64>,
        now_ms: u64,
    ) -> Vec<Request> {
        let due = self.contents.uploads.iter().filter(|(id, upload)| {
            self.rule
                .is_some_and(|rule| rule.tag.is_none() && KEYS[upload.key].starts_with(rule.prefix))
                && has_a_day_passed(initiated_ms[*id], now_ms)
        });
        due.map(|(id, upload)| Request { key: upload.key, operation: Operation::Abort(id.clone()) })
            .collect()
    }
}

/// Whether a whole calendar day lies between two times, which a lifecycle rule of one day waits for.
fn has_a_day_passed(since_ms: u64, now_ms: u64) -> bool {
    now_ms / DAY_MS >= since_ms / DAY_MS + 2
}
