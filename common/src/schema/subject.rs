//! Data subjects: declares whose data the rows of a table are, for opt-outs and erasure.

use super::names::check_table_name;
use crate::value::ValueType;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Bytes of a subject kind or a purpose.
const MAX_WORD_BYTES: usize = 64;

/// The data subject of a table's rows, such as a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SubjectSpec {
    /// The key part or column that identifies the subject. Its type is `string`, `int64` or `uuid`.
    pub column: String,
    /// What the values identify. Equal values are the same subject only in tables of the same kind. Default: `user`.
    #[serde(default = "default_kind")]
    pub kind: String,
    /// A raw table or seed whose first key part lists the subjects who have opted out. Derived tables exclude their rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opt_out: Option<String>,
    /// The purposes to which the opt-out does not apply. A derived table names one in `purpose`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exempt: Vec<String>,
}

fn default_kind() -> String {
    "user".into()
}

impl SubjectSpec {
    /// The opt-out table that applies to a reader with this purpose.
    #[must_use]
    pub fn opt_out_for(&self, purpose: Option<&str>) -> Option<&str> {
        self.opt_out.as_deref().filter(|_| !self.exempt.iter().any(|exempt| Some(exempt.as_str()) == purpose))
    }

    /// Whether a column of this type can identify subjects.
    #[must_use]
    pub fn allows(ty: ValueType) -> bool {
        matches!(ty, ValueType::String | ValueType::Int64 | ValueType::Uuid)
    }

    /// `ty` is the type of the column, if the table has it.
    pub(super) fn check(&self, ty: Option<ValueType>) -> Result<(), String> {
        let column = &self.column;
        let ty = ty.ok_or_else(|| format!("'{column}' is neither a key part nor a column"))?;
        if !Self::allows(ty) {
            return Err(format!("'{column}' has the type {ty}: use a string, int64 or uuid"));
        }
        let is_word = |word: &str| {
            (1..=MAX_WORD_BYTES).contains(&word.len()) && word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
        };
        if let Some(word) = self.exempt.iter().chain([&self.kind]).find(|word| !is_word(word)) {
            return Err(format!("'{word}': a kind or purpose has 1 to {MAX_WORD_BYTES} lower-case letters, digits and underscores"));
        }
        match &self.opt_out {
            Some(table) => check_table_name(table).map_err(|e| format!("opt_out: {e}")),
            None if self.exempt.is_empty() => Ok(()),
            None => Err("exempt has no effect without opt_out: add opt_out, or remove exempt".into()),
        }
    }
}
