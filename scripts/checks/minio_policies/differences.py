"""The ways in which MinIO departs from AWS. reference.py implements each as a switch.

A source is a page of AWS's documentation, as the public copies of the user guides and botocore's API reference have it.
"""

from policy_driver import DocumentedDifference


class Difference(DocumentedDifference):
    VERSION_READ = (
        "reading a version takes s3:GetObject",
        "it takes s3:GetObjectVersion, and not s3:GetObject",
        "S3 API Reference, GetObject, Permissions",
    )
    VERSION_ACTION_COVERS_OBJECT = (
        "a statement that names s3:GetObjectVersion also applies to s3:GetObject",
        "reading the current version depends only on s3:GetObject",
        "S3 API Reference, GetObject, Permissions",
    )
    VERSION_DELETE = (
        "deleting a version takes s3:DeleteObject, and for a signed request no Deny of s3:DeleteObjectVersion",
        "it takes s3:DeleteObjectVersion",
        "S3 User Guide, Required permissions for S3 API operations (using-with-s3-policy-actions), DeleteObject",
    )
    VERSION_LISTING = (
        "s3:ListBucket also allows ListObjectVersions, even if s3:ListBucketVersions is denied",
        "it takes s3:ListBucketVersions",
        "S3 API Reference, ListObjectVersions",
    )
    TAGGED_UPLOAD = (
        "an upload with tags takes only s3:PutObject",
        "it also takes s3:PutObjectTagging",
        "S3 API Reference, PutObject, Permissions",
    )
    OBJECT_PATTERN_MATCHES_BUCKET = (
        "in user and session policies, BUCKET/* also matches the bucket",
        "it identifies the objects in the bucket",
        "S3 User Guide, Amazon S3 resources (s3-arn-format)",
    )
    EMPTY_REFERER = (
        "without a Referer header, aws:Referer exists and is empty",
        "the key is absent",
        "IAM User Guide, AWS global condition context keys (reference_policies_condition-keys), aws:referer",
    )
    EMPTY_USERNAME = (
        "in an anonymous request, aws:username exists and is empty",
        "the key is absent",
        "IAM User Guide, AWS global condition context keys (reference_policies_condition-keys), aws:username",
    )
    EMPTY_USER_ID = (
        "in an anonymous request, aws:userid is empty",
        "it is `anonymous`",
        "IAM User Guide, Variables and tags (reference_policies_variables), Principal key values",
    )
    TAG_NAME_CASE = (
        "the name of a tag in a condition key is case-sensitive",
        "it is not",
        "IAM User Guide, Condition element (reference_policies_elements_condition)",
    )
    FORWARDED_ADDRESS = (
        "aws:SourceIp is whatever the client sends in X-Forwarded-For",
        "it is the requester's address; the page does not mention the header",
        "IAM User Guide, AWS global condition context keys (reference_policies_condition-keys), aws:SourceIp",
    )
    REQUEST_TAGS_AS_EXISTING = (
        "in PutObject and PutObjectTagging, s3:ExistingObjectTag has the tags of the request",
        "it has the tags of the stored object, and does not apply to PutObject",
        "S3 User Guide, Tagging and access control policies (tagging-and-policies)",
    )
    EXISTING_TAGS_AS_REQUEST = (
        "in reads and DeleteObjectTagging, s3:RequestObjectTag and s3:RequestObjectTagKeys have the object's tags",
        "they have the tags that a request adds",
        "S3 User Guide, Tagging and access control policies (tagging-and-policies)",
    )
    NUMERIC_NOT_EQUALS_ABSENT = (
        "NumericNotEquals is false if the key is absent",
        "a negated operator is then true",
        "IAM User Guide, Condition operators (reference_policies_elements_condition_operators)",
    )
