//! Who is calling, and whether they may do what they ask.

pub(crate) mod accounts;
pub(crate) mod admission;
pub(crate) mod authorize;
pub(crate) mod bucket_rules;
pub(crate) mod decision;
pub(crate) mod dry_run;
pub(crate) mod identities;
pub(crate) mod policy;
pub(crate) mod principals;
pub(crate) mod requirements;
pub(crate) mod sessions;
