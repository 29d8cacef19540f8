//! Who is calling, and whether they may do what they ask.

pub(crate) mod accounts;
pub(crate) mod admission;
pub(crate) mod assumption;
pub(crate) mod authorize;
pub(crate) mod bucket_rules;
pub(crate) mod built_in_policies;
pub(crate) mod decision;
pub(crate) mod dry_run;
pub(crate) mod dry_run_sts;
pub(crate) mod entities;
pub(crate) mod group_mapping;
mod hints;
pub(crate) mod identities;
pub(crate) mod loading;
pub(crate) mod managed_policies;
pub(crate) mod oidc;
pub(crate) mod policy;
pub(crate) mod principals;
pub(crate) mod providers;
pub(crate) mod registry;
pub(crate) mod requirements;
pub(crate) mod role_sessions;
pub(crate) mod roles;
pub(crate) mod service_accounts;
pub(crate) mod sessions;
