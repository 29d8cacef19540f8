//! The flag that closes the fid API of masters and volume servers.

use clap::Args;

#[derive(Clone, Copy, Debug, Args)]
pub struct FidApiArgs {
    /// Close the fid API, so that data is reachable only through S3; set it on
    /// every master and volume server.
    #[arg(
        long,
        value_name = "BOOL",
        env = "DULSE_S3_ONLY",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        default_value = "false",
        value_parser = clap::builder::BoolishValueParser::new(),
        action = clap::ArgAction::Set
    )]
    pub(crate) s3_only: bool,
}
