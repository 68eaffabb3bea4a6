//! Sets of strings in API responses, as enums that the server and its clients share.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Declares an enum that is serialized as a string. Its `Other` variant keeps a string that this version does not know.
macro_rules! string_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
            /// A value that a server of another version sent.
            Other(String),
        }

        impl $name {
            /// The serialized string.
            #[must_use]
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)+
                    Self::Other(text) => text.as_str(),
                }
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                match text.as_str() {
                    $($text => Self::$variant,)+
                    _ => Self::Other(text),
                }
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.as_str().to_owned()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

string_enum! {
    /// The state of a derived table.
    TableState {
        /// No window is due or blocked.
        Fresh = "fresh",
        /// A run is planned.
        Due = "due",
        /// The table may be out of date, but no run can start yet.
        Waiting = "waiting",
        /// A run is in progress.
        Running = "running",
        /// The last run of some windows failed.
        Failed = "failed",
        /// The table's runs are paused.
        Paused = "paused",
        /// The definition cannot be run.
        Broken = "broken",
    }
}

string_enum! {
    /// The outcome of verifying a derived table.
    VerifyState {
        /// The rows match the published counts and checksums.
        Sound = "sound",
        /// The rows do not match the published counts and checksums.
        Altered = "altered",
        /// The rows cannot be read.
        Unreadable = "unreadable",
    }
}

string_enum! {
    /// The effect of an apply on one seed.
    SeedStatus {
        /// The seed's table is created.
        Created = "created",
        /// Rows are written or deleted.
        Changed = "changed",
        /// The columns or the key change, so the seed is loaded into a second table.
        Rebuilt = "rebuilt",
        /// Nothing is written.
        Unchanged = "unchanged",
    }
}

string_enum! {
    /// One of the two environments that a diff compares.
    DiffSide {
        /// The first environment.
        First = "first",
        /// The second environment.
        Second = "second",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn known_and_unknown_states_round_trip() {
        for (text, state) in [("fresh", TableState::Fresh), ("archived", TableState::Other("archived".into()))] {
            assert_eq!(serde_json::from_value::<TableState>(json!(text)).unwrap(), state);
            assert_eq!(serde_json::to_value(&state).unwrap(), json!(text));
            assert_eq!(state.to_string(), text);
        }
    }
}
