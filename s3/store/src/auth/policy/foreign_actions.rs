//! The actions of AWS and MinIO that no request to this store needs. They are recognized because
//! published policies name them.

use std::sync::LazyLock;

use super::{action::Action, pattern::Pattern};

/// The unimplemented actions that gateways at feature level 2 accept. They cannot load a policy
/// with any other, so this list must never grow.
const SINCE_LEVEL_2: &str = "
    ForceDeleteBucket GetAccelerateConfiguration GetAnalyticsConfiguration
    GetBucketLogging GetBucketRequestPayment
    GetIntelligentTieringConfiguration GetInventoryConfiguration GetMetricsConfiguration
    GetObjectTorrent GetObjectVersionForReplication GetObjectVersionTorrent
    ListenNotification
    PutAccelerateConfiguration PutAnalyticsConfiguration PutBucketLogging
    PutBucketRequestPayment PutIntelligentTieringConfiguration
    PutInventoryConfiguration PutMetricsConfiguration ReplicateDelete
    ReplicateObject ReplicateTags RestoreObject";

/// The remaining unimplemented actions from AWS's service authorization reference and from MinIO's
/// list. They need feature level 3.
const SINCE_LEVEL_3: &str = "
    AllowVendedLogDeliveryForResource AssociateAccessGrantsIdentityCenter CreateAccessGrant
    CreateAccessGrantsInstance CreateAccessGrantsLocation CreateAccessPoint
    CreateAccessPointForObjectLambda CreateBucketMetadataTableConfiguration CreateJob
    CreateMultiRegionAccessPoint CreateStorageLensGroup DeleteAccessGrant DeleteAccessGrantsInstance
    DeleteAccessGrantsInstanceResourcePolicy DeleteAccessGrantsLocation DeleteAccessPoint
    DeleteAccessPointForObjectLambda DeleteAccessPointPolicy DeleteAccessPointPolicyForObjectLambda
    DeleteBucketCors DeleteBucketMetadataTableConfiguration DeleteBucketOwnershipControls
    DeleteJobTagging DeleteMultiRegionAccessPoint DeleteObjectAnnotation
    DeleteObjectVersionAnnotation DeleteStorageLensConfiguration
    DeleteStorageLensConfigurationTagging DeleteStorageLensGroup DescribeJob
    DescribeMultiRegionAccessPointOperation DissociateAccessGrantsIdentityCenter GetAccessGrant
    GetAccessGrantsInstance GetAccessGrantsInstanceForPrefix GetAccessGrantsInstanceResourcePolicy
    GetAccessGrantsLocation GetAccessPoint GetAccessPointConfigurationForObjectLambda
    GetAccessPointForObjectLambda GetAccessPointPolicy GetAccessPointPolicyForObjectLambda
    GetAccessPointPolicyStatus GetAccessPointPolicyStatusForObjectLambda GetAccountPublicAccessBlock
    GetBucketAbac GetBucketMetadataTableConfiguration GetDataAccess GetJobTagging
    GetMultiRegionAccessPoint GetMultiRegionAccessPointPolicy GetMultiRegionAccessPointPolicyStatus
    GetMultiRegionAccessPointRoutes GetObjectAnnotation GetObjectVersionAnnotation
    GetObjectVersionAnnotationForReplication GetStorageLensConfiguration
    GetStorageLensConfigurationTagging GetStorageLensDashboard GetStorageLensGroup HeadBucket
    InitiateReplication ListAccessGrants ListAccessGrantsInstances ListAccessGrantsLocations
    ListAccessPoints ListAccessPointsForObjectLambda ListCallerAccessGrants ListJobs
    ListMultiRegionAccessPoints ListObjectAnnotations ListObjectVersionAnnotations
    ListStorageLensConfigurations ListStorageLensGroups ListTagsForResource
    ObjectOwnerOverrideToBucketOwner PauseReplication PutAccessGrantsInstanceResourcePolicy
    PutAccessPointConfigurationForObjectLambda PutAccessPointPolicy
    PutAccessPointPolicyForObjectLambda PutAccessPointPublicAccessBlock PutAccountPublicAccessBlock
    PutBucketAbac PutJobTagging PutMultiRegionAccessPointPolicy PutObjectAnnotation PutObjectFanOut
    PutObjectVersionAnnotation PutStorageLensConfiguration PutStorageLensConfigurationTagging
    ReplicateObjectAnnotation ResetBucketReplicationState SubmitMultiRegionAccessPointRoutes
    TagResource UntagResource UpdateAccessGrantsLocation
    UpdateBucketMetadataAnnotationTableConfiguration UpdateBucketMetadataInventoryTableConfiguration
    UpdateBucketMetadataJournalTableConfiguration UpdateJobPriority UpdateJobStatus
    UpdateObjectEncryption UpdateStorageLensGroup";

/// The prefix of Object Lambda's actions, which AWS's managed policies for S3 also name.
const OBJECT_LAMBDA: &str = "s3-object-lambda:";

/// Actions that are named after an implemented operation but do not control it, each with the
/// action that does.
pub(super) const MISLEADING: [(&str, Action); 3] = [
    ("s3:DeleteBucketCors", Action::PutBucketCORS),
    ("s3:DeleteBucketOwnershipControls", Action::PutBucketOwnershipControls),
    ("s3:HeadBucket", Action::ListBucket),
];

#[derive(Clone, Copy)]
pub(super) enum ForeignActionList {
    SinceLevel2,
    SinceLevel3,
}

static LOWERCASE_NAMES: LazyLock<Vec<(String, ForeignActionList)>> = LazyLock::new(|| {
    let entries = |list: &'static str, listed| {
        list.split_whitespace().map(move |name| (format!("s3:{name}").to_lowercase(), listed))
    };
    let earlier = entries(SINCE_LEVEL_2, ForeignActionList::SinceLevel2);
    earlier.chain(entries(SINCE_LEVEL_3, ForeignActionList::SinceLevel3)).collect()
});

/// Returns the earliest list of unimplemented actions that has a match for `name`, which may
/// contain wildcards.
pub(super) fn find(name: &str) -> Option<ForeignActionList> {
    let name = name.to_ascii_lowercase();
    if name.starts_with(OBJECT_LAMBDA) {
        return Some(ForeignActionList::SinceLevel3);
    }
    let pattern = Pattern::wildcards(&name);
    let found = LOWERCASE_NAMES.iter().find(|(known, _)| pattern.matches_plain(known));
    found.map(|(_, listed)| *listed)
}
