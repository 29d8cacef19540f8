//! The actions that policies name: what each acts on, and which built-in permission or ACL also grants it.

use std::fmt;

use crate::metadata::access::{
    acl::AclPermission::{self, ReadAcp, WriteAcp},
    identity::IdentityKind,
    permissions::Permission::{self, All, Read, Write},
};

/// Which ACL can grant an action, and the permission that the ACL must contain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclNeed {
    Never,
    Bucket(AclPermission),
    Object(AclPermission),
}

/// The kind of resource that an action applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Service,
    Bucket,
    Object,
    User,
    Group,
    Role,
    Policy,
    Provider,
    /// The cluster itself, which only the resource `*` matches.
    Cluster,
}

impl Target {
    pub fn identity(self) -> Option<IdentityKind> {
        match self {
            Self::User => Some(IdentityKind::User),
            Self::Group => Some(IdentityKind::Group),
            Self::Role => Some(IdentityKind::Role),
            Self::Policy => Some(IdentityKind::Policy),
            Self::Provider => Some(IdentityKind::Provider),
            Self::Service | Self::Bucket | Self::Object | Self::Cluster => None,
        }
    }
}

macro_rules! actions {
    ($($service:literal $target:ident { $($action:ident $permission:ident $acl:expr,)* })*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Action {
            $($($action,)*)*
        }

        impl Action {
            pub const ALL: &[Self] = &[$($(Self::$action,)*)*];

            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$action => concat!($service, ":", stringify!($action)),)*)*
                }
            }

            pub fn target(self) -> Target {
                match self {
                    $($(Self::$action => Target::$target,)*)*
                }
            }

            /// The weakest built-in permission that allows this action.
            pub fn permission(self) -> Permission {
                match self {
                    $($(Self::$action => $permission,)*)*
                }
            }

            pub fn acl_need(self) -> AclNeed {
                use AclNeed::{Bucket, Never, Object};
                match self {
                    $($(Self::$action => $acl,)*)*
                }
            }
        }
    };
}

actions! {
    "s3" Service {
        ListAllMyBuckets Read Never,
    }
    "s3" Bucket {
        CreateBucket All Never,
        DeleteBucket All Never,
        ListBucket Read Bucket(AclPermission::Read),
        ListBucketVersions Read Bucket(AclPermission::Read),
        ListBucketMultipartUploads Read Bucket(AclPermission::Read),
        GetBucketAcl All Bucket(ReadAcp),
        PutBucketAcl All Bucket(WriteAcp),
        GetBucketCORS Read Never,
        PutBucketCORS All Never,
        GetBucketLocation Read Never,
        GetBucketNotification Read Never,
        PutBucketNotification All Never,
        ListenBucketNotification Read Never,
        GetBucketObjectLockConfiguration Read Never,
        PutBucketObjectLockConfiguration All Never,
        GetBucketOwnershipControls Read Never,
        PutBucketOwnershipControls All Never,
        GetBucketPolicy Read Never,
        PutBucketPolicy All Never,
        DeleteBucketPolicy All Never,
        GetBucketPolicyStatus Read Never,
        GetBucketPublicAccessBlock Read Never,
        PutBucketPublicAccessBlock All Never,
        GetBucketTagging Read Never,
        PutBucketTagging All Never,
        GetBucketUsage Read Never,
        GetBucketVersioning Read Never,
        PutBucketVersioning All Never,
        GetBucketWebsite Read Never,
        PutBucketWebsite All Never,
        DeleteBucketWebsite All Never,
        GetEncryptionConfiguration Read Never,
        PutEncryptionConfiguration All Never,
        GetLifecycleConfiguration Read Never,
        PutLifecycleConfiguration All Never,
        GetReplicationConfiguration Read Never,
        PutReplicationConfiguration All Never,
    }
    "s3" Object {
        GetObject Read Object(AclPermission::Read),
        GetObjectVersion Read Object(AclPermission::Read),
        GetObjectAttributes Read Object(AclPermission::Read),
        GetObjectVersionAttributes Read Object(AclPermission::Read),
        PutObject Write Bucket(AclPermission::Write),
        DeleteObject Write Bucket(AclPermission::Write),
        DeleteObjectVersion Write Never,
        AbortMultipartUpload Write Bucket(AclPermission::Write),
        ListMultipartUploadParts Read Bucket(AclPermission::Write),
        GetObjectAcl All Object(ReadAcp),
        GetObjectVersionAcl All Object(ReadAcp),
        PutObjectAcl All Object(WriteAcp),
        PutObjectVersionAcl All Object(WriteAcp),
        GetObjectTagging Read Never,
        GetObjectVersionTagging Read Never,
        PutObjectTagging Write Never,
        PutObjectVersionTagging Write Never,
        DeleteObjectTagging Write Never,
        DeleteObjectVersionTagging Write Never,
        GetObjectLegalHold Read Never,
        PutObjectLegalHold All Never,
        GetObjectRetention Read Never,
        PutObjectRetention All Never,
        BypassGovernanceRetention All Never,
    }
    "admin" Bucket {
        SetBucketQuota All Never,
    }
    "iam" User {
        ListUsers All Never,
        CreateUser All Never,
        GetUser All Never,
        DeleteUser All Never,
        ListAccessKeys All Never,
        CreateAccessKey All Never,
        UpdateAccessKey All Never,
        DeleteAccessKey All Never,
        ListUserPolicies All Never,
        PutUserPolicy All Never,
        GetUserPolicy All Never,
        DeleteUserPolicy All Never,
    }
    "sts" User {
        AssumeRole All Never,
    }
    "sts" Role {
        AssumeRoleWithWebIdentity All Never,
    }
    "iam" User {
        UpdateUser All Never,
        ListGroupsForUser All Never,
        ListAttachedUserPolicies All Never,
        AttachUserPolicy All Never,
        DetachUserPolicy All Never,
        ListUserTags All Never,
        TagUser All Never,
        UntagUser All Never,
    }
    "iam" Group {
        ListGroups All Never,
        CreateGroup All Never,
        GetGroup All Never,
        UpdateGroup All Never,
        DeleteGroup All Never,
        AddUserToGroup All Never,
        RemoveUserFromGroup All Never,
        ListGroupPolicies All Never,
        PutGroupPolicy All Never,
        GetGroupPolicy All Never,
        DeleteGroupPolicy All Never,
        ListAttachedGroupPolicies All Never,
        AttachGroupPolicy All Never,
        DetachGroupPolicy All Never,
    }
    "iam" Role {
        ListRoles All Never,
        CreateRole All Never,
        GetRole All Never,
        UpdateRole All Never,
        UpdateRoleDescription All Never,
        UpdateAssumeRolePolicy All Never,
        DeleteRole All Never,
        ListInstanceProfilesForRole All Never,
        ListRolePolicies All Never,
        PutRolePolicy All Never,
        GetRolePolicy All Never,
        DeleteRolePolicy All Never,
        ListAttachedRolePolicies All Never,
        AttachRolePolicy All Never,
        DetachRolePolicy All Never,
        ListRoleTags All Never,
        TagRole All Never,
        UntagRole All Never,
    }
    "iam" Policy {
        ListPolicies All Never,
        CreatePolicy All Never,
        GetPolicy All Never,
        DeletePolicy All Never,
        ListPolicyVersions All Never,
        CreatePolicyVersion All Never,
        GetPolicyVersion All Never,
        ListEntitiesForPolicy All Never,
        ListPolicyTags All Never,
        TagPolicy All Never,
        UntagPolicy All Never,
    }
    "iam" Provider {
        ListOpenIDConnectProviders All Never,
        CreateOpenIDConnectProvider All Never,
        GetOpenIDConnectProvider All Never,
        DeleteOpenIDConnectProvider All Never,
        AddClientIDToOpenIDConnectProvider All Never,
        RemoveClientIDFromOpenIDConnectProvider All Never,
        UpdateOpenIDConnectProviderThumbprint All Never,
        ListOpenIDConnectProviderTags All Never,
        TagOpenIDConnectProvider All Never,
        UntagOpenIDConnectProvider All Never,
    }
    "admin" Cluster {
        ManageCluster All Never,
        ServerInfo All Never,
    }
}

impl Action {
    /// Finds the action with this name, such as `s3:GetObject`, ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| action.name().eq_ignore_ascii_case(name))
    }

    /// Whether this is an `s3:` action. Only those are subject to a bucket's ownership and policy.
    pub fn is_s3(self) -> bool {
        self.name().starts_with("s3:")
    }

    /// Whether the action is read-only.
    pub fn is_read(self) -> bool {
        let starts = ["s3:Get", "s3:List", "iam:Get", "iam:List", "admin:ServerInfo"];
        starts.iter().any(|start| self.name().starts_with(start))
    }

    /// Whether the action changes identities, access keys or their policies.
    pub fn changes_identities(self) -> bool {
        self.name().starts_with("iam:") && !self.is_read()
    }

    /// Whether the action lists all identities of one kind, so that its resource is `KIND/*`.
    pub fn lists_identities(self) -> bool {
        matches!(
            self,
            Self::ListUsers
                | Self::ListGroups
                | Self::ListRoles
                | Self::ListPolicies
                | Self::ListOpenIDConnectProviders
        )
    }

    pub(crate) fn is_listing(self) -> bool {
        matches!(
            self,
            Self::ListBucket
                | Self::ListBucketVersions
                | Self::ListBucketMultipartUploads
                | Self::ListenBucketNotification
        )
    }

    /// Whether the access decision for this action sees the tags and the ACL of the existing object
    /// version.
    pub(crate) fn has_existing_object(self) -> bool {
        self.target() == Target::Object
            && !matches!(
                self,
                Self::PutObject
                    | Self::DeleteObject
                    | Self::DeleteObjectVersion
                    | Self::AbortMultipartUpload
                    | Self::ListMultipartUploadParts
                    | Self::BypassGovernanceRetention
            )
    }

    /// Returns the variant of this action for a specific version, such as GetObjectVersion, if the
    /// request has a version id. Otherwise returns the action itself.
    pub fn on_version(self, version_id: Option<&str>) -> Self {
        match self {
            _ if version_id.is_none() => self,
            Self::GetObject => Self::GetObjectVersion,
            Self::GetObjectAttributes => Self::GetObjectVersionAttributes,
            Self::DeleteObject => Self::DeleteObjectVersion,
            Self::GetObjectAcl => Self::GetObjectVersionAcl,
            Self::PutObjectAcl => Self::PutObjectVersionAcl,
            Self::GetObjectTagging => Self::GetObjectVersionTagging,
            Self::PutObjectTagging => Self::PutObjectVersionTagging,
            Self::DeleteObjectTagging => Self::DeleteObjectVersionTagging,
            _ => self,
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
