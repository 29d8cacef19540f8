//! What a history consists of. There are few names, so that steps meet and names are reused.

use std::fmt;

use dulse_s3_store::metadata::access::{identity::IdentityKind, permissions::Permission};

use super::{
    minio::Minio,
    policies::{BucketPolicy, Policy, TrustPolicy},
};

pub(super) type Name = &'static str;

pub(super) const USERS: [Name; 2] = ["ann", "bob"];
pub(super) const GROUPS: [Name; 2] = ["dev", "ops"];
pub(super) const ROLES: [Name; 2] = ["job", "web"];
pub(super) const POLICIES: [Name; 2] = ["one", "two"];
pub(super) const PROVIDER: Id = Id::Provider("id.example/realm");
pub(super) const ROOT_KEYS: [Name; 2] = ["root", "chief"];
pub(super) const BUCKETS: [Name; 2] = ["data", WRITERS_BUCKET];
/// Its objects belong to their writers.
pub(super) const WRITERS_BUCKET: Name = "drop";
/// It does not exist until an actor creates it, and stays empty.
pub(super) const LATE_BUCKET: Name = "late";
pub(super) const OBJECTS: [Name; 2] = ["a/file", "b/file"];
pub(super) const IAM_ARN: &str = "arn:aws:iam::000000000000";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Id {
    User(Name),
    Group(Name),
    Role(Name),
    Policy(Name),
    Provider(Name),
}

impl Id {
    pub(super) fn name(self) -> Name {
        let (Self::User(name)
        | Self::Group(name)
        | Self::Role(name)
        | Self::Policy(name)
        | Self::Provider(name)) = self;
        name
    }

    pub(super) fn kind(self) -> IdentityKind {
        match self {
            Self::User(_) => IdentityKind::User,
            Self::Group(_) => IdentityKind::Group,
            Self::Role(_) => IdentityKind::Role,
            Self::Policy(_) => IdentityKind::Policy,
            Self::Provider(_) => IdentityKind::Provider,
        }
    }

    pub(super) fn arn(self) -> String {
        match self {
            Self::Provider(name) => format!("{IAM_ARN}:oidc-provider/{name}"),
            _ => format!("{IAM_ARN}:{}/{}", self.kind(), self.name()),
        }
    }
}

/// A bucket or an object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) bucket: Name,
    pub(super) key: Option<Name>,
}

impl Place {
    pub(super) fn bucket(bucket: Name) -> Self {
        Self { bucket, key: None }
    }

    pub(super) fn path(self) -> String {
        self.key.map_or(self.bucket.to_owned(), |key| format!("{}/{key}", self.bucket))
    }
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path())
    }
}

/// Who may read, besides the owner.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) enum Acl {
    #[default]
    Private,
    Public,
    Reader(Id),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rights {
    OwnBuckets,
    On(Name, Permission),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Interface {
    Iam,
    Mc,
    Command,
    Apply,
}

pub(super) const INTERFACES: [Interface; 4] =
    [Interface::Iam, Interface::Mc, Interface::Command, Interface::Apply];

/// What the root key does to an identity.
#[derive(Clone, Debug)]
pub(super) enum Change {
    /// A user, a group or a provider.
    Create(Option<Rights>),
    /// It creates a missing role.
    Trust(TrustPolicy),
    /// It creates a missing managed policy.
    Document(Policy),
    Delete,
    Inline(Name, Option<Policy>),
    Attached(Name, bool),
    Member(Name, bool),
    Disabled(bool),
    MapGroup {
        theirs: Name,
        ours: Name,
    },
}

/// How a request names a role. All mean the same role on AWS.
#[derive(Clone, Copy, Debug)]
pub(super) enum Spelling {
    Exact,
    UpperCase,
    WithPath,
}

/// What the provider knows of a person, and how its token says that.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token {
    pub(super) person: Name,
    pub(super) is_email_verified: bool,
    pub(super) group: Option<Name>,
    /// OpenID Connect's distributed claims: the token only says where the groups are.
    pub(super) is_distributed: bool,
}

/// The position of a credential among those of its history.
pub(super) type ActorId = usize;

#[derive(Clone, Debug)]
pub(super) enum Issue {
    UserKey(Id, Interface),
    /// For the user or the root key behind an actor.
    ServiceAccount(ActorId, Option<Policy>),
    /// With the actor's access key in place of a user's name.
    SecondKey(ActorId, Interface),
    Rotation {
        of: ActorId,
        has_grace: bool,
    },
    Session(ActorId, Option<Policy>),
    RoleSession(ActorId, Name, Spelling),
    SignIn(Name, Token),
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    Change(Id, Change),
    /// An empty one deletes the policy.
    BucketPolicy(Name, BucketPolicy, Interface),
    Issue(Issue),
    Revoke(ActorId, Interface),
    /// Uploads an object or creates a bucket.
    Write(ActorId, Place, Acl),
    PutAcl(ActorId, Place, Acl),
    Import(Minio),
    Backup,
    Restore,
    ReplaceRootKey,
}
