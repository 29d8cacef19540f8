//! Random identifiers of clusters, servers and the like, formatted as hex.

/// The error for a malformed random id. Holds the invalid input, and the expected number of hex
/// digits.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid ID {0:?}: expected {1} hex digits")]
pub struct ParseRandomIdError(pub String, pub usize);

/// Defines an identifier type whose values are random, so that they are unique without coordination.
#[macro_export]
macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident($number:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub struct $name($number);

        impl $name {
            const DIGITS: usize = size_of::<$number>() * 2;

            /// Generates a new random id.
            pub fn random() -> Self {
                Self(rand::random())
            }
        }

        impl From<$number> for $name {
            fn from(value: $number) -> Self {
                Self(value)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{:0width$x}", self.0, width = Self::DIGITS)
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }

        impl std::str::FromStr for $name {
            type Err = $crate::id::ParseRandomIdError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                let is_hex =
                    text.len() == Self::DIGITS && text.bytes().all(|b| b.is_ascii_hexdigit());
                let value = <$number>::from_str_radix(text, 16).ok().filter(|_| is_hex);
                let wrong = || $crate::id::ParseRandomIdError(text.to_owned(), Self::DIGITS);
                value.map(Self).ok_or_else(wrong)
            }
        }

        $crate::json_text!($name);
    };
}

random_id! {
    /// Identifies the cluster that a data directory belongs to. Generated when the first master starts.
    ClusterId(u128)
}

random_id! {
    /// Identifies the server that a data directory belongs to, independently of its address.
    ServerId(u128)
}

impl ServerId {
    pub const fn from_u128(value: u128) -> Self {
        Self(value)
    }

    pub const fn as_u128(self) -> u128 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_round_trips_through_text() {
        let id = ServerId::random();
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("12".parse::<ServerId>().is_err());
        assert!("+0000000000000000000000000000001".parse::<ServerId>().is_err());
    }
}
