//! The error codes of S3, IAM and STS that the gateway returns, each with its HTTP status.

use http::StatusCode;

macro_rules! error_codes {
    ($($status:ident: $($code:ident),+;)+) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum ErrorCode {
            $($($code,)+)+
        }

        impl ErrorCode {
            pub fn status(self) -> StatusCode {
                match self {
                    $($(Self::$code)|+ => StatusCode::$status,)+
                }
            }

            fn variant_name(self) -> &'static str {
                match self {
                    $($(Self::$code => stringify!($code),)+)+
                }
            }
        }
    };
}

error_codes! {
    NOT_MODIFIED: NotModified;
    BAD_REQUEST:
        AccessControlListNotSupported, BadDigest, EntityTooLarge, EntityTooSmall, ExpiredToken,
        ExpiredTokenException, IDPCommunicationError, InvalidIdentityToken,
        IncompleteBody, InvalidArgument, InvalidBucketAclWithObjectOwnership, InvalidBucketName,
        InvalidDigest, InvalidEncryptionAlgorithmError, InvalidPart, InvalidPartOrder,
        InvalidPolicyDocument, InvalidRedirectLocation, InvalidRequest, InvalidRetentionPeriod,
        InvalidStorageClass, InvalidTag, InvalidURI, KeyTooLongError, KmsNotFound, MalformedACLError,
        MalformedPOSTRequest, MalformedPolicy, MalformedPolicyDocument, MalformedXML,
        MaxMessageLengthExceeded, MaxPostPreDataLengthExceededError, MetadataTooLarge,
        MissingRequestBodyError, RequestTimeout, UnexpectedContent,
        UnresolvableGrantByEmailAddress, ValidationError, XAmzContentSHA256Mismatch;
    FORBIDDEN:
        AccessDenied, AccessForbidden, InvalidAccessKeyId, QuotaExceeded, RequestTimeTooSkewed,
        SignatureDoesNotMatch;
    NOT_FOUND:
        NoSuchBucket, NoSuchBucketPolicy, NoSuchCORSConfiguration, NoSuchEntity, NoSuchKey,
        NoSuchLifecycleConfiguration, NoSuchObjectLockConfiguration,
        NoSuchPublicAccessBlockConfiguration, NoSuchTagSet, NoSuchUpload, NoSuchVersion,
        NoSuchWebsiteConfiguration, ObjectLockConfigurationNotFoundError,
        OwnershipControlsNotFoundError, ReplicationConfigurationNotFoundError,
        ServerSideEncryptionConfigurationNotFoundError;
    METHOD_NOT_ALLOWED: MethodNotAllowed;
    CONFLICT:
        BucketAlreadyExists, BucketAlreadyOwnedByYou, BucketNotEmpty, DeleteConflict,
        EntityAlreadyExists, InvalidBucketState, LimitExceeded, OperationAborted;
    LENGTH_REQUIRED: MissingContentLength;
    PRECONDITION_FAILED: PreconditionFailed;
    RANGE_NOT_SATISFIABLE: InvalidRange;
    INTERNAL_SERVER_ERROR: InternalError;
    NOT_IMPLEMENTED: NotImplemented;
    SERVICE_UNAVAILABLE: ServiceUnavailable, SlowDown;
}

impl ErrorCode {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::KmsNotFound => "KMS.NotFoundException",
            _ => self.variant_name(),
        }
    }
}
