//! The policies that histories write, and their documents. Nothing here uses the gateway's policy engine.

use std::fmt;

use serde_json::{Value, json};

use super::steps::{Id, Name, PROVIDER};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Dialect {
    Aws,
    Minio,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    Allow,
    Deny,
}

#[derive(Clone)]
pub(super) struct Statement {
    pub(super) effect: Effect,
    pub(super) actions: Vec<Name>,
    /// Without `arn:aws:s3:::`.
    pub(super) resource: String,
}

/// Patterns have at most one `*`, at their end.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == text, |start| text.starts_with(start))
}

impl Statement {
    pub(super) fn allow_everywhere(actions: &[Name]) -> Self {
        Self { effect: Effect::Allow, actions: actions.to_vec(), resource: "*".to_owned() }
    }

    /// By AWS's rules.
    pub(super) fn covers(&self, action: &str, path: &str) -> bool {
        self.actions.iter().any(|it| matches(it, action)) && matches(&self.resource, path)
    }

    fn json(&self, dialect: Dialect) -> Value {
        let mut json = json!({"Effect": format!("{:?}", self.effect), "Action": self.actions});
        match dialect {
            Dialect::Minio if self.actions[0].starts_with("admin:") => {}
            Dialect::Aws if self.resource == "*" => json["Resource"] = json!(["*"]),
            _ => json["Resource"] = json!([format!("arn:aws:s3:::{}", self.resource)]),
        }
        json
    }
}

impl fmt::Debug for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {} on {}", self.effect, self.actions.join(","), self.resource)
    }
}

#[derive(Clone)]
pub(super) struct Policy {
    pub(super) dialect: Dialect,
    pub(super) statements: Vec<Statement>,
}

impl Policy {
    pub(super) fn has(&self, effect: Effect) -> bool {
        self.statements.iter().any(|it| it.effect == effect)
    }

    pub(super) fn json(&self) -> Value {
        document(self.statements.iter().map(|it| it.json(self.dialect)))
    }

    pub(super) fn text(&self) -> String {
        self.json().to_string()
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?}", self.dialect, self.statements)
    }
}

/// Those that MinIO and the gateway both have from the start.
pub(super) fn built_in() -> [(Name, Policy); 3] {
    let policy = |statements: &[&[Name]]| Policy {
        dialect: Dialect::Minio,
        statements: statements.iter().map(|it| Statement::allow_everywhere(it)).collect(),
    };
    [
        ("consoleAdmin", policy(&[&["admin:*"], &["s3:*"]])),
        ("readonly", policy(&[&["s3:GetBucketLocation", "s3:GetObject"]])),
        ("readwrite", policy(&[&["s3:*"]])),
    ]
}

/// Each statement has its principal, or None for everyone.
pub(super) type BucketPolicy = Vec<(Option<Id>, Statement)>;

pub(super) fn bucket_policy_text(policy: &BucketPolicy) -> String {
    let statements = policy.iter().map(|(principal, statement)| {
        let mut json = statement.json(Dialect::Aws);
        json["Principal"] = json!({"AWS": principal.map_or("*".to_owned(), Id::arn)});
        json
    });
    document(statements).to_string()
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Trusted {
    /// Whoever has a policy that allows assuming the role.
    Account,
    User(Id),
    /// The provider's tokens in which the condition key `PREFIX:CLAIM` begins with the person's name.
    Token {
        prefix: Name,
        claim: Name,
        person: Name,
    },
}

pub(super) type TrustPolicy = Vec<(Effect, Trusted)>;

pub(super) fn trust_policy_text(policy: &TrustPolicy) -> String {
    let statements = policy.iter().map(|(effect, trusted)| {
        let mut json = json!({"Effect": format!("{effect:?}"), "Action": "sts:AssumeRole"});
        match trusted {
            Trusted::Account => json["Principal"] = json!({"AWS": "*"}),
            Trusted::User(user) => json["Principal"] = json!({"AWS": user.arn()}),
            Trusted::Token { prefix, claim, person } => {
                json["Action"] = "sts:AssumeRoleWithWebIdentity".into();
                json["Principal"] = json!({"Federated": PROVIDER.arn()});
                json["Condition"] =
                    json!({"StringLike": {format!("{prefix}:{claim}"): format!("{person}*")}});
            }
        }
        json
    });
    document(statements).to_string()
}

fn document(statements: impl Iterator<Item = Value>) -> Value {
    json!({"Version": "2012-10-17", "Statement": statements.collect::<Value>()})
}
