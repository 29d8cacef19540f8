//! The actions that policies name, and what else grants each: a built-in permission, or an ACL.

use std::fmt;

use super::pattern::Pattern;
use crate::metadata::{
    access_keys::Permission::{self, All, Read, Write},
    acl::AclPermission::{self, ReadAcp, WriteAcp},
};

/// The ACL that can grant an action, and the permission that it must have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AclNeed {
    Never,
    Bucket(AclPermission),
    Object(AclPermission),
}

macro_rules! actions {
    ($($service:literal { $($action:ident $permission:ident $acl:expr,)* })*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Action {
            $($($action,)*)*
        }

        impl Action {
            pub(crate) const ALL: &[Self] = &[$($(Self::$action,)*)*];

            pub(crate) fn name(self) -> &'static str {
                match self {
                    $($(Self::$action => concat!($service, ":", stringify!($action)),)*)*
                }
            }

            /// The weakest built-in permission that allows it.
            pub(crate) fn permission(self) -> Permission {
                match self {
                    $($(Self::$action => $permission,)*)*
                }
            }

            pub(crate) fn acl_need(self) -> AclNeed {
                use AclNeed::{Bucket, Never, Object};
                match self {
                    $($(Self::$action => $acl,)*)*
                }
            }
        }
    };
}

actions! {
    "s3" {
        ListAllMyBuckets Read Never,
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
        GetEncryptionConfiguration Read Never,
        PutEncryptionConfiguration All Never,
        GetLifecycleConfiguration Read Never,
        PutLifecycleConfiguration All Never,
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
    "admin" {
        SetBucketQuota All Never,
    }
    "iam" {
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
    "sts" {
        AssumeRole All Never,
    }
}

/// Actions of AWS and MinIO whose operations are all refused here. Existing policies name them.
const WITHOUT_OPERATION: &[&str] = &[
    "s3:DeleteBucketWebsite",
    "s3:ForceDeleteBucket",
    "s3:GetAccelerateConfiguration",
    "s3:GetAnalyticsConfiguration",
    "s3:GetBucketLogging",
    "s3:GetBucketNotification",
    "s3:GetBucketRequestPayment",
    "s3:GetBucketWebsite",
    "s3:GetIntelligentTieringConfiguration",
    "s3:GetInventoryConfiguration",
    "s3:GetMetricsConfiguration",
    "s3:GetObjectTorrent",
    "s3:GetObjectVersionForReplication",
    "s3:GetObjectVersionTorrent",
    "s3:GetReplicationConfiguration",
    "s3:ListenBucketNotification",
    "s3:ListenNotification",
    "s3:PutAccelerateConfiguration",
    "s3:PutAnalyticsConfiguration",
    "s3:PutBucketLogging",
    "s3:PutBucketNotification",
    "s3:PutBucketRequestPayment",
    "s3:PutBucketWebsite",
    "s3:PutIntelligentTieringConfiguration",
    "s3:PutInventoryConfiguration",
    "s3:PutMetricsConfiguration",
    "s3:PutReplicationConfiguration",
    "s3:ReplicateDelete",
    "s3:ReplicateObject",
    "s3:ReplicateTags",
    "s3:RestoreObject",
];

impl Action {
    /// Names are not case-sensitive.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| action.name().eq_ignore_ascii_case(name))
    }

    /// Whether a bucket's owner and policy have a say in it.
    pub(crate) fn is_s3(self) -> bool {
        self.name().starts_with("s3:")
    }

    /// Whether its decision sees the tags and the ACL of the version that it acts on.
    pub(crate) fn has_existing_object(self) -> bool {
        use Action::{
            AbortMultipartUpload, BypassGovernanceRetention, DeleteObject, DeleteObjectVersion,
            ListMultipartUploadParts, PutObject,
        };
        !matches!(
            self,
            PutObject
                | DeleteObject
                | DeleteObjectVersion
                | AbortMultipartUpload
                | ListMultipartUploadParts
                | BypassGovernanceRetention
        )
    }

    /// The action that applies instead when a request names a version.
    pub(crate) fn on_version(self, version_id: Option<&str>) -> Self {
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

/// Wildcards are expanded when a policy is parsed, so that a request only tests a bit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ActionSet(u128);

const _: () = assert!(Action::ALL.len() <= u128::BITS as usize);

impl ActionSet {
    /// A name that matches no action is refused: in a Deny statement, a typo would go unnoticed.
    pub(super) fn parse(names: &[String]) -> Result<Self, String> {
        let mut set = Self::default();
        for name in names {
            let pattern = Pattern::wildcards(&name.to_ascii_lowercase());
            let is_meant = |known: &str| pattern.matches_plain(&known.to_ascii_lowercase());
            let meant = Action::ALL.iter().filter(|action| is_meant(action.name()));
            let bits = meant.fold(0, |bits, action| bits | 1 << *action as u32);
            if bits == 0 && !WITHOUT_OPERATION.iter().any(|known| is_meant(known)) {
                return Err(format!("the action {name:?} is unknown or not implemented"));
            }
            set.0 |= bits;
        }
        Ok(set)
    }

    pub(super) fn complement(self) -> Self {
        Self(!self.0)
    }

    pub(super) fn contains(self, action: Action) -> bool {
        self.0 >> action as u32 & 1 == 1
    }
}
