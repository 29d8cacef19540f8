//! The actions of AWS and MinIO that no request to this store needs. They are recognized because
//! published policies name them.

use std::sync::LazyLock;

use super::{action::Action, pattern::Pattern};

/// The unimplemented actions from AWS's service authorization reference and from MinIO's list.
const NAMES: &str = "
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
    DescribeMultiRegionAccessPointOperation DissociateAccessGrantsIdentityCenter ForceDeleteBucket
    GetAccelerateConfiguration GetAccessGrant GetAccessGrantsInstance
    GetAccessGrantsInstanceForPrefix GetAccessGrantsInstanceResourcePolicy GetAccessGrantsLocation
    GetAccessPoint GetAccessPointConfigurationForObjectLambda GetAccessPointForObjectLambda
    GetAccessPointPolicy GetAccessPointPolicyForObjectLambda GetAccessPointPolicyStatus
    GetAccessPointPolicyStatusForObjectLambda GetAccountPublicAccessBlock GetAnalyticsConfiguration
    GetBucketAbac GetBucketLogging GetBucketMetadataTableConfiguration GetBucketRequestPayment
    GetDataAccess GetIntelligentTieringConfiguration GetInventoryConfiguration GetJobTagging
    GetMetricsConfiguration GetMultiRegionAccessPoint GetMultiRegionAccessPointPolicy
    GetMultiRegionAccessPointPolicyStatus GetMultiRegionAccessPointRoutes GetObjectAnnotation
    GetObjectTorrent GetObjectVersionAnnotation GetObjectVersionAnnotationForReplication
    GetObjectVersionForReplication GetObjectVersionTorrent GetStorageLensConfiguration
    GetStorageLensConfigurationTagging GetStorageLensDashboard GetStorageLensGroup HeadBucket
    InitiateReplication ListAccessGrants ListAccessGrantsInstances ListAccessGrantsLocations
    ListAccessPoints ListAccessPointsForObjectLambda ListCallerAccessGrants ListJobs
    ListMultiRegionAccessPoints ListObjectAnnotations ListObjectVersionAnnotations
    ListStorageLensConfigurations ListStorageLensGroups ListTagsForResource ListenNotification
    ObjectOwnerOverrideToBucketOwner PauseReplication PutAccelerateConfiguration
    PutAccessGrantsInstanceResourcePolicy PutAccessPointConfigurationForObjectLambda
    PutAccessPointPolicy PutAccessPointPolicyForObjectLambda PutAccessPointPublicAccessBlock
    PutAccountPublicAccessBlock PutAnalyticsConfiguration PutBucketAbac PutBucketLogging
    PutBucketRequestPayment PutIntelligentTieringConfiguration PutInventoryConfiguration
    PutJobTagging PutMetricsConfiguration PutMultiRegionAccessPointPolicy PutObjectAnnotation
    PutObjectFanOut PutObjectVersionAnnotation PutStorageLensConfiguration
    PutStorageLensConfigurationTagging ReplicateDelete ReplicateObject ReplicateObjectAnnotation
    ReplicateTags ResetBucketReplicationState RestoreObject SubmitMultiRegionAccessPointRoutes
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

static LOWERCASE_NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
    NAMES.split_whitespace().map(|name| format!("s3:{name}").to_lowercase()).collect()
});

/// Whether an unimplemented action matches `name`, which may contain wildcards.
pub(super) fn exists(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let pattern = Pattern::wildcards(&name);
    name.starts_with(OBJECT_LAMBDA)
        || LOWERCASE_NAMES.iter().any(|known| pattern.matches_plain(known))
}
