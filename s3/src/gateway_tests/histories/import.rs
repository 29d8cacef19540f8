//! Imports the model of MinIO through its export on loopback, and compares the keys that arrive with it.

use std::{collections::BTreeMap, io::Write};

use axum::Router;
use dulse_s3_gateway::import::ImportSource;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{
    credentials::{ANONYMOUS, Actor},
    history::History,
    interfaces::{accepted, status},
    minio::{Holder, Minio},
    policies::Policy,
    probes::Probe,
    properties::Property,
    rows,
    steps::{Acl, ActorId, Id, Name, Place},
};
use crate::gateway_tests::memory_gateway::caller;

const PROBES_PER_KEY: usize = 12;

/// The lines that the import printed.
struct Report(Vec<String>);

impl Report {
    fn about(&self, kind: &str, name: &str) -> impl Iterator<Item = &str> {
        let start = format!("{kind} {name}: ");
        self.0.iter().filter_map(move |line| line.strip_prefix(&start))
    }

    fn says(&self, kind: &str, name: &str, start: &str) -> bool {
        self.about(kind, name).any(|text| text.starts_with(start))
    }

    /// The name that a policy has here, if it was copied.
    fn name_of(&self, policy: Name) -> Option<Name> {
        let renamed = self
            .about("policy", policy)
            .find_map(|it| it.strip_prefix("copied as ")?.split(',').next());
        let is_copied = !self.says("policy", policy, "not copied");
        is_copied.then(|| renamed.map_or(policy, |name| name.to_owned().leak()))
    }

    /// Whether it warns that a key may have lost an operation.
    fn warns(&self, minio: &Minio, key: Name, operation: &str) -> bool {
        let texts = minio.policies_of(key).flat_map(|name| self.about("policy", name));
        let mut lists = texts
            .chain(self.about("service account", key))
            .filter_map(|it| it.strip_prefix("stricter than on MinIO for "));
        lists.any(|list| list.split(", ").any(|name| name == operation))
            || minio.user_of(key).is_some_and(|user| self.says("user", user, "disabled"))
    }
}

impl History {
    pub(super) async fn import(&mut self, minio: &Minio) {
        if minio.accounts.values().any(|it| it.parent.is_none()) {
            // No worker runs here to record the gateway's root key. Its first service account does that too.
            self.create_account(self.ledger.root_key, None).await.unwrap();
        }
        let report = self.run_import(minio).await;
        self.note(report.0.join("; "));
        rows::outlast_caches(&self.cluster);
        self.record_identities(minio, &report);
        let users = minio.users.keys().map(|key| ("user", *key));
        for (kind, key) in users.chain(minio.accounts.keys().map(|key| ("service account", *key))) {
            if report.says(kind, key, "not copied") {
                continue;
            }
            let user = minio.user_of(key);
            let actor = self.add_actor(Actor {
                caller: caller(key, &self.new_secret(), None),
                principal: user.and_then(|name| self.ledger.incarnation(Id::User(name))),
                root_key: user.is_none().then_some(self.ledger.root_key),
                limits: Vec::from_iter(minio.accounts.get(key).and_then(|it| it.policy.clone())),
                ..Actor::default()
            });
            self.compare_with_minio(minio, &report, key, actor).await;
            self.check_privacy(actor).await;
        }
    }

    async fn run_import(&self, minio: &Minio) -> Report {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let source =
            ImportSource::new(&url, rows::root_keys(self.ledger.root_key), None, None).unwrap();
        let archive = export(minio, self.ledger.root_key, &self.new_secret());
        let routes = Router::new().fallback(move || std::future::ready(archive.clone()));
        let mut lines = Vec::new();
        let import = self.cluster.admin.import_users(&source, |line| lines.push(line));
        tokio::select! {
            result = import => assert!(result.is_ok(), "{result:?}"),
            result = axum::serve(listener, routes).into_future() => panic!("{result:?}"),
        }
        Report(lines)
    }

    /// Those that exist here stay as they are.
    fn record_identities(&mut self, minio: &Minio, report: &Report) {
        for (name, policy) in &minio.policies {
            let Some(own_name) = report.name_of(name) else { continue };
            let identity = self.ledger.ensure(Id::Policy(own_name), self.now);
            identity.document.get_or_insert(policy.clone());
            identity.former_name = (own_name != *name).then_some(name);
        }
        let groups = minio.groups.iter().map(|(name, it)| (Id::Group(name), it));
        for (id, holder) in groups.chain(minio.users.iter().map(|(name, it)| (Id::User(name), it)))
        {
            let says = |start| report.says(&id.kind().to_string(), id.name(), start);
            if says("not copied") || self.ledger.identities.contains_key(&id) {
                continue;
            }
            let is_whole = |group: &Name| {
                ["created", "unchanged"].iter().any(|it| report.says("group", group, it))
            };
            let identity = self.ledger.ensure(id, self.now);
            identity.is_disabled =
                !holder.is_enabled || says("disabled") || says("created disabled");
            identity.attached =
                holder.policies.iter().filter_map(|it| report.name_of(it)).collect();
            identity.groups = holder.groups.iter().copied().filter(is_whole).collect();
        }
    }

    /// Whether no policy or ACL of this cluster has a say, as none had on MinIO.
    fn is_untouched(&self, place: Place) -> bool {
        self.ledger.bucket_policies.get(place.bucket).is_none_or(|it| it.value.is_empty())
            && self.ledger.acls.get(&place).is_none_or(|it| it.value == Acl::Private)
    }

    async fn compare_with_minio(
        &mut self,
        minio: &Minio,
        report: &Report,
        key: Name,
        actor: ActorId,
    ) {
        for _ in 0..PROBES_PER_KEY {
            let (_, probe) = self.draw().telling_probe(&[actor]);
            let is_comparable = !matches!(probe, Probe::S3(_, place) if !self.is_untouched(place));
            let Some(there) = minio.answer(key, probe).filter(|_| is_comparable) else { continue };
            let here = self.can(actor, probe).await;
            // No client of MinIO has used IAM's API, so none can lose it.
            let may_be_lost =
                matches!(probe, Probe::Iam(_)) || report.warns(minio, key, probe.operation());
            self.require(Property::Import, here == there || (there && may_be_lost), || {
                format!("{probe:?} by actor {actor} is allowed: {here}, and on MinIO: {there}")
            });
        }
    }

    /// No ACL has an effect on MinIO.
    async fn check_privacy(&mut self, actor: ActorId) {
        for subresource in ["", "?acl"] {
            let place = self.draw().place();
            if !self.is_untouched(place) {
                continue;
            }
            let before = self.cluster.catalog.snapshot();
            if accepted(self.put(actor, place, subresource, Acl::Public).await).is_ok() {
                let is_public = self.can(ANONYMOUS, Probe::reading(place)).await;
                self.require(Property::Import, !is_public, || {
                    format!("actor {actor} publishes by PUT /{place:?}{subresource}")
                });
            }
            rows::revert(&self.cluster, &before).await;
        }
    }
}

fn each<T>(map: &BTreeMap<Name, T>, describe: impl Fn(Name, &T) -> Value) -> Value {
    map.iter().map(|(name, it)| (*name, describe(name, it))).collect()
}

/// The archive of `mc admin cluster iam export`.
fn export(minio: &Minio, root_key: Name, secret: &str) -> Vec<u8> {
    let mapping = |_, it: &Holder| json!({"policy": Vec::from_iter(it.policies.clone()).join(",")});
    let users =
        each(&minio.users, |_, it| json!({"secretKey": secret, "status": status(it.is_enabled)}));
    let groups = each(&minio.groups, |name, group| {
        let members = minio.users.iter().filter(|(_, it)| it.groups.contains(name));
        let members: Vec<_> = members.map(|(name, _)| name).collect();
        json!({"status": status(group.is_enabled), "members": members})
    });
    let accounts = each(&minio.accounts, |_, it| {
        let parent = it.parent.unwrap_or(root_key);
        let policy = it.policy.as_ref().map(Policy::json);
        json!({"parent": parent, "secretKey": secret, "status": "on", "sessionPolicy": policy})
    });
    let files = [
        ("policies", each(&minio.policies, |_, it| it.json())),
        ("users", users),
        ("groups", groups),
        ("svcaccts", accounts),
        ("user_mappings", each(&minio.users, mapping)),
        ("group_mappings", each(&minio.groups, mapping)),
    ];
    let mut bytes = Vec::new();
    let mut archive = rawzip::ZipArchiveWriter::new(&mut bytes);
    for (name, json) in files {
        let path = format!("iam-assets/{name}.json");
        let (mut entry, config) = archive.new_file(&*path).start().unwrap();
        let mut writer = config.wrap(&mut entry);
        writer.write_all(json.to_string().as_bytes()).unwrap();
        let (_, descriptor) = writer.finish().unwrap();
        entry.finish(descriptor).unwrap();
    }
    archive.finish().unwrap();
    bytes
}
