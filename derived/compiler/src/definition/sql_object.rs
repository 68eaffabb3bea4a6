//! The definitions that DDL statements create. Each is one YAML document without templates, so the cluster can compile it again.

use super::yaml;
use crate::definition::problem::Problem;
use serde_json::{Map, Value};

/// How the `file` of such a definition begins. The table's name follows. No path of a project begins so.
pub const FILE_PREFIX: &str = "sql:";
/// How the `file` of a deployed view begins, which is compiled only to be inlined.
pub(crate) const DEPLOYED_PREFIX: &str = "deployed:";

/// The keys of a definition.
pub type Document = Map<String, Value>;

/// Whether the definition's SQL is no template, and no defaults of a project apply to it.
pub(crate) fn is_literal(file: &str) -> bool {
    file.starts_with(FILE_PREFIX) || file.starts_with(DEPLOYED_PREFIX)
}

/// Whether Jinja would change this text.
#[must_use]
pub fn has_template_syntax(sql: &str) -> bool {
    ["{{", "{%", "{#"].iter().any(|opening| sql.contains(opening))
}

/// The keys of a stored definition, without a rename that has happened.
///
/// # Errors
/// The text is no YAML map.
pub fn from_yaml(text: &str) -> Result<Document, Problem> {
    let mut document: Document = yaml::read("", text)?;
    document.remove("renamed_from");
    Ok(document)
}

/// The document as YAML. Equal keys give equal text.
#[must_use]
pub fn to_yaml(document: &Document) -> String {
    let mut entries: Vec<_> = document.clone().into_iter().collect();
    entries.sort_by_key(|(key, _)| (key != "name", key == "sql", key.clone()));
    entries.iter_mut().for_each(|(_, value)| value.sort_all_objects());
    yaml::write(&Document::from_iter(entries)).expect("YAML can express every JSON value")
}
