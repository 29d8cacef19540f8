//! Identities and access control: who is calling, and whether they may do what they ask.

pub mod accounts;
pub mod admission;
pub mod assumption;
pub mod authorize;
pub mod bucket_rules;
pub mod built_in_policies;
pub mod decision;
pub mod dry_run;
pub mod dry_run_sts;
pub mod entities;
pub mod group_mapping;
mod hints;
pub mod identities;
pub mod listable;
pub(crate) mod loading;
pub mod managed_policies;
pub mod oidc;
pub mod policy;
pub mod policy_claim;
pub mod principals;
pub mod providers;
pub mod registry;
pub mod requirements;
pub mod role_sessions;
pub mod roles;
pub mod service_accounts;
pub mod sessions;
