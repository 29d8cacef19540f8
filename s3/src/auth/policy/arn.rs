//! The names of resources. A cluster is one account, so the account in a policy's ARNs is not compared.

pub(crate) const ACCOUNT: &str = "000000000000";
pub(crate) const S3_ARN: &str = "arn:aws:s3:::";
pub(super) const IAM_ARN: &str = "arn:aws:iam::";

pub(crate) fn user_arn(name: &str) -> String {
    format!("{IAM_ARN}{ACCOUNT}:user/{name}")
}

/// The account and the resource of an IAM ARN.
pub(super) fn split_iam(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix(IAM_ARN)?.split_once(':')
}

/// None unless it is the ARN of users.
pub(super) fn in_own_account(text: &str) -> Option<String> {
    let (_, resource) = split_iam(text)?;
    let names_users = resource == "*" || resource.starts_with("user/");
    names_users.then(|| format!("{IAM_ARN}{ACCOUNT}:{resource}"))
}
