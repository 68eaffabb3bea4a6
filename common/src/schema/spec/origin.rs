//! Origins: whether SQL statements or the files of a project manage a table.

use super::TableSpec;
use serde::{Deserialize, Serialize};

/// The manager of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// DDL statements.
    Sql,
    /// The project with this `name` in its `stele.yaml`.
    Project(String),
}

impl Origin {
    /// The manager in words, such as `the project 'shop'`.
    #[must_use]
    pub fn describe(origin: Option<&Self>) -> String {
        match origin {
            Some(Self::Sql) => "SQL".into(),
            Some(Self::Project(name)) => format!("the project '{name}'"),
            None => "a project".into(),
        }
    }
}

impl TableSpec {
    /// Whether DDL statements manage the table.
    #[must_use]
    pub fn is_from_sql(&self) -> bool {
        self.origin == Some(Origin::Sql)
    }
}
