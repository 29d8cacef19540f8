//! The message of each S3 error: AWS's wording for its code, followed by dulse's explanation. Pure.
//!
//! Programs compare messages, often for equality. So where the code and the elements of the error
//! body say everything, the message is exactly AWS's, including its spelling and punctuation.

use dulse_catalog::PRIVATE_DETAIL;

use crate::api::errors::S3Error;

pub(crate) fn message_of(error: &S3Error) -> String {
    let code = error.code().as_str();
    let explanation = explanation_of(error);
    if code == "AccessDenied" {
        return denial(error);
    }
    match (whole_message(code), opening(code)) {
        (Some(message), _) => message.to_owned(),
        (None, Some(opening)) if explanation.is_empty() => opening.to_owned(),
        (None, Some(opening)) if opening.ends_with('.') => format!("{opening} ({explanation})"),
        (None, Some(opening)) => format!("{opening}: {explanation}"),
        (None, None) => explanation.to_owned(),
    }
}

/// The part of an error's message that a client may see. A database's errors name its hosts and
/// users, which belong only in the log.
pub(crate) fn explanation_of(error: &S3Error) -> &str {
    let message = error.message();
    let parts = message.split_once(PRIVATE_DETAIL).filter(|_| error.status().is_server_error());
    parts.map_or(message, |(public, _)| public)
}

fn denial(error: &S3Error) -> String {
    if error.is_worded_by_aws() {
        error.message().to_owned()
    } else {
        format!("Access Denied: {}", error.cause())
    }
}

fn whole_message(code: &str) -> Option<&'static str> {
    Some(match code {
        "AccessForbidden" => {
            "CORSResponse: This CORS request is not allowed. This is usually because the evalution \
             of Origin, request method / Access-Control-Request-Method or \
             Access-Control-Request-Headers are not whitelisted by the resource's CORS spec."
        }
        "BucketAlreadyExists" => {
            "The requested bucket name is not available. The bucket namespace is shared by all \
             users of the system. Please select a different name and try again."
        }
        "InvalidPartOrder" => {
            "The list of parts was not in ascending order. Parts must be ordered by part number."
        }
        "InvalidRange" => "The requested range is not satisfiable",
        "NoSuchBucket" => "The specified bucket does not exist",
        "NoSuchBucketPolicy" => "The bucket policy does not exist",
        "NoSuchCORSConfiguration" => "The CORS configuration does not exist",
        "NoSuchKey" => "The specified key does not exist.",
        "NoSuchLifecycleConfiguration" => "The lifecycle configuration does not exist",
        "NoSuchObjectLockConfiguration" => {
            "The specified object does not have a ObjectLock configuration"
        }
        "NoSuchPublicAccessBlockConfiguration" => {
            "The public access block configuration was not found"
        }
        "NoSuchTagSet" => "The TagSet does not exist",
        "NoSuchUpload" => {
            "The specified upload does not exist. The upload ID may be invalid, or the upload may \
             have been aborted or completed."
        }
        "NoSuchVersion" => "The specified version does not exist.",
        "NoSuchWebsiteConfiguration" => {
            "The specified bucket does not have a website configuration"
        }
        "ObjectLockConfigurationNotFoundError" => {
            "Object Lock configuration does not exist for this bucket"
        }
        "OwnershipControlsNotFoundError" => "The bucket ownership controls were not found",
        "PreconditionFailed" => "At least one of the pre-conditions you specified did not hold",
        "ReplicationConfigurationNotFoundError" => "The replication configuration was not found",
        "ServerSideEncryptionConfigurationNotFoundError" => {
            "The server side encryption configuration was not found"
        }
        _ => return None,
    })
}

/// AWS's standard wording for an error code, to which dulse appends its explanation. `None` for
/// codes whose message varies on AWS too, such as InvalidArgument.
fn opening(code: &str) -> Option<&'static str> {
    of_invalid_input(code).or_else(|| of_refusal(code))
}

fn of_invalid_input(code: &str) -> Option<&'static str> {
    Some(match code {
        "EntityTooLarge" => "Your proposed upload exceeds the maximum allowed size",
        "EntityTooSmall" => "Your proposed upload is smaller than the minimum allowed size",
        "IncompleteBody" => {
            "You did not provide the number of bytes specified by the Content-Length HTTP header"
        }
        "InvalidBucketName" => "The specified bucket is not valid.",
        "InvalidDigest" => "The Content-MD5 you specified was invalid.",
        "InvalidEncryptionAlgorithmError" => {
            "The Encryption request you specified is not valid. Supported value: AES256."
        }
        "InvalidPart" => {
            "One or more of the specified parts could not be found.  The part may not have been \
             uploaded, or the specified entity tag may not match the part's entity tag."
        }
        "InvalidStorageClass" => "The storage class you specified is not valid",
        "InvalidURI" => "Couldn't parse the specified URI.",
        "KeyTooLongError" => "Your key is too long",
        "MalformedACLError" | "MalformedXML" => {
            "The XML you provided was not well-formed or did not validate against our published \
             schema"
        }
        "MalformedPOSTRequest" => {
            "The body of your POST request is not well-formed multipart/form-data."
        }
        "MaxMessageLengthExceeded" => "Your request was too big.",
        "MaxPostPreDataLengthExceededError" => {
            "Your POST request fields preceding the upload file were too large."
        }
        "MetadataTooLarge" => "Your metadata headers exceed the maximum allowed metadata size",
        "MissingContentLength" => "You must provide the Content-Length HTTP header.",
        "MissingRequestBodyError" => "Request Body is empty",
        "UnexpectedContent" => "This request does not support content",
        "XAmzContentSHA256Mismatch" => {
            "The provided 'x-amz-content-sha256' header does not match what was computed."
        }
        _ => return None,
    })
}

fn of_refusal(code: &str) -> Option<&'static str> {
    Some(match code {
        "BucketAlreadyOwnedByYou" => {
            "Your previous request to create the named bucket succeeded and you already own it."
        }
        "BucketNotEmpty" => "The bucket you tried to delete is not empty",
        "ExpiredToken" => "The provided token has expired.",
        "InternalError" => "We encountered an internal error. Please try again.",
        "InvalidAccessKeyId" => "The AWS Access Key Id you provided does not exist in our records.",
        "MethodNotAllowed" => "The specified method is not allowed against this resource.",
        "NotImplemented" => "A header you provided implies functionality that is not implemented",
        "OperationAborted" => {
            "A conflicting conditional operation is currently in progress against this resource. \
             Please try again."
        }
        "RequestTimeTooSkewed" => {
            "The difference between the request time and the current time is too large."
        }
        "RequestTimeout" => {
            "Your socket connection to the server was not read from or written to within the \
             timeout period."
        }
        "ServiceUnavailable" => "Service is unable to handle request.",
        "SignatureDoesNotMatch" => {
            "The request signature we calculated does not match the signature you provided. Check \
             your key and signing method."
        }
        "SlowDown" => "Please reduce your request rate.",
        "UnresolvableGrantByEmailAddress" => {
            "The e-mail address you provided does not match any account on record."
        }
        _ => return None,
    })
}
