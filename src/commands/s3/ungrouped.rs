//! The older, ungrouped names of the `key`, `user` and `master-key` subcommands. They were
//! released, so they keep working, but help does not list them.

use clap::Subcommand;

use super::{
    command::S3Command,
    keys::{self, KeyCommand},
    master_keys::{self, MasterKeyCommand},
    users::{self, UserCommand},
};

#[derive(Debug, Subcommand)]
pub(crate) enum UngroupedCommand {
    /// List the access keys and their permissions.
    #[command(hide = true)]
    Keys(keys::KeyArgs),
    #[command(hide = true)]
    AddKey(keys::AddKeyArgs),
    #[command(hide = true)]
    RotateKey(keys::RotateKeyArgs),
    #[command(hide = true)]
    DeleteKey(keys::DeleteKeyArgs),
    #[command(hide = true)]
    Users(users::UsersArgs),
    #[command(hide = true)]
    AddUser(users::AddUserArgs),
    #[command(hide = true)]
    DeleteUser(users::DeleteUserArgs),
    #[command(hide = true)]
    SetPolicy(users::SetPolicyArgs),
    #[command(hide = true)]
    DeletePolicy(users::DeletePolicyArgs),
    #[command(hide = true)]
    MasterKeys(master_keys::MasterKeysArgs),
    #[command(hide = true)]
    AddMasterKey(master_keys::AddMasterKeyArgs),
}

impl UngroupedCommand {
    pub(super) fn grouped(self) -> S3Command {
        match self {
            Self::Keys(args) => S3Command::Key(KeyCommand::List(args)),
            Self::AddKey(args) => S3Command::Key(KeyCommand::Add(args)),
            Self::RotateKey(args) => S3Command::Key(KeyCommand::Rotate(args)),
            Self::DeleteKey(args) => S3Command::Key(KeyCommand::Delete(args)),
            Self::Users(args) => S3Command::User(UserCommand::List(args)),
            Self::AddUser(args) => S3Command::User(UserCommand::Add(args)),
            Self::DeleteUser(args) => S3Command::User(UserCommand::Delete(args)),
            Self::SetPolicy(args) => S3Command::User(UserCommand::SetPolicy(args)),
            Self::DeletePolicy(args) => S3Command::User(UserCommand::DeletePolicy(args)),
            Self::MasterKeys(args) => S3Command::MasterKey(MasterKeyCommand::List(args)),
            Self::AddMasterKey(args) => S3Command::MasterKey(MasterKeyCommand::Add(args)),
        }
    }
}
