//! Column types, from DDL or from the catalog, and the changes between them that keep every value.

use super::parser::{Parser, tokenize};

/// Each type holds all values of the earlier ones.
const INTEGERS: [&str; 5] = ["tinyint", "smallint", "mediumint", "int", "bigint"];
const TEXTS: [&str; 4] = ["tinytext", "text", "mediumtext", "longtext"];
const BLOBS: [&str; 4] = ["tinyblob", "blob", "mediumblob", "longblob"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ColumnType {
    name: String,
    /// Lengths or quoted labels, without defaults and display widths.
    arguments: Vec<String>,
    is_unsigned: bool,
    /// `None` if the type has no text, or takes the table's default.
    charset: Option<String>,
}

/// The character set of a collation. The name of a character set stands for itself.
pub(crate) fn charset_of(collation: &str) -> String {
    match collation.trim_matches(['\'', '"', '`']).split('_').next().unwrap_or_default().to_ascii_lowercase() {
        name if name == "utf8" => "utf8mb3".to_owned(),
        name => name,
    }
}

impl ColumnType {
    /// Reads a type as the catalog prints it, followed by its collation.
    pub fn printed(text: &str) -> Option<Self> {
        let tokens = tokenize(text, true);
        let mut ty = Self::declared(Parser { tokens: &tokens, database: "" })?;
        ty.charset = tokens.last().filter(|_| ty.has_text()).map(|collation| charset_of(collation));
        Some(ty)
    }

    /// Reads the type at the start of a column definition. `None` for a spelling that it does not know.
    pub(super) fn declared(mut parser: Parser<'_>) -> Option<Self> {
        let name = match parser.identifier()?.to_ascii_lowercase().as_str() {
            "integer" => "int".to_owned(),
            "bool" | "boolean" => "tinyint".to_owned(),
            "numeric" | "dec" | "fixed" => "decimal".to_owned(),
            other => other.to_owned(),
        };
        parser.eat("precision");
        let listed = if parser.is_at("(") { parser.skip()? } else { &[] };
        let mut arguments: Vec<_> = listed.iter().filter(|token| **token != ",").map(|token| (*token).to_owned()).collect();
        match (name.as_str(), arguments.len()) {
            (name, _) if INTEGERS.contains(&name) => arguments.clear(),
            ("decimal", 0) => arguments = vec!["10".to_owned(), "0".to_owned()],
            ("decimal", 1) | ("datetime" | "timestamp" | "time", 0) => arguments.push("0".to_owned()),
            ("char" | "binary" | "bit", 0) => arguments.push("1".to_owned()),
            _ => {}
        }
        if parser.is_at("varying") || parser.has_outside("ascii|unicode|byte") {
            return None;
        }
        let is_unsigned = parser.has_outside("unsigned|zerofill");
        let named = |mut rest: Parser<'_>, phrase| rest.seek(phrase).then(|| rest.identifier()).flatten();
        let charset = named(parser, "character|char set").or_else(|| named(parser, "charset")).or_else(|| named(parser, "collate"));
        Some(Self { name, arguments, is_unsigned, charset: charset.map(|name| charset_of(&name)) })
    }

    fn has_text(&self) -> bool {
        TEXTS.contains(&self.name.as_str()) || matches!(self.name.as_str(), "char" | "varchar" | "enum" | "set")
    }

    pub fn is_timestamp(&self) -> bool {
        self.name == "timestamp"
    }

    pub fn is_json(&self) -> bool {
        self.name == "json"
    }

    /// The type within a table that has this default. `None` if it depends on a default that is not known.
    pub fn within(&self, default_charset: Option<&str>) -> Option<Self> {
        let charset = if self.has_text() { Some(self.charset.as_deref().or(default_charset)?.to_owned()) } else { None };
        Some(Self { charset, ..self.clone() })
    }

    /// Whether both are integers, times, strings or labels, and a change to `wider` keeps every value.
    pub fn widens_to(&self, wider: &Self) -> bool {
        let (old, new) = (self.name.as_str(), wider.name.as_str());
        let rank = |family: &[&str], name: &str| family.iter().position(|member| *member == name);
        let length = |ty: &Self| ty.arguments.first().and_then(|number| number.parse::<u32>().ok());
        let keeps_values = match old {
            "enum" | "set" => old == new && wider.arguments.starts_with(&self.arguments),
            "char" | "varchar" | "varbinary" | "datetime" | "timestamp" | "time" if old == new => {
                length(self).is_some() && length(self) <= length(wider)
            }
            // The length of TEXT(n) selects a type.
            _ if !wider.arguments.is_empty() => false,
            "varchar" => rank(&TEXTS, new) > Some(0),
            "varbinary" => rank(&BLOBS, new) > Some(0),
            _ => [&INTEGERS[..], &TEXTS, &BLOBS].iter().any(|family| rank(family, old).is_some() && rank(family, old) <= rank(family, new)),
        };
        let charsets = (self.charset.as_deref(), wider.charset.as_deref());
        keeps_values
            && self.is_unsigned == wider.is_unsigned
            && (charsets.0 == charsets.1 || charsets == (Some("utf8mb3"), Some("utf8mb4")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lossless_changes_widen() {
        for (old, new, widens) in [
            ("int(11)", "bigint", true),
            ("int", "bigint unsigned", false),
            ("bigint", "int", false),
            ("varchar(9) utf8mb3_bin", "varchar(10) utf8mb4_general_ci", true),
            ("varchar(10) utf8mb4_bin", "varchar(9) utf8mb4_bin", false),
            ("varchar(9) latin1_bin", "varchar(9) utf8mb4_bin", false),
            ("varchar(300) latin1_bin", "tinytext latin1_bin", false),
            ("varchar(300) latin1_bin", "text latin1_bin", true),
            ("binary(2)", "binary(4)", false),
            ("enum('a','b') latin1_bin", "enum('a','b','c') latin1_bin", true),
            ("enum('a','b') latin1_bin", "enum('a','B','c') latin1_bin", false),
            ("datetime", "datetime(3)", true),
            ("datetime(3)", "datetime", false),
            ("float", "double", false),
            ("inet6", "inet6 as printed", false),
        ] {
            assert_eq!(ColumnType::printed(old).unwrap().widens_to(&ColumnType::printed(new).unwrap()), widens, "{old} to {new}");
        }
    }
}
