//! Changes in statement format: the tables that they write, and the functions that they may call.

use super::parser::Parser;
use crate::catalog::TableName;
use std::collections::BTreeSet;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Dml {
    /// All tables that the statement may write directly. It is empty if they are not known.
    pub targets: Vec<TableName>,
    /// The names before an opening parenthesis, in lower case.
    pub calls: BTreeSet<String>,
}

impl Dml {
    /// `parser` is after the verb.
    pub(super) fn parse(verb: &str, mut parser: Parser<'_>) -> Option<Self> {
        let names = parser.tokens.windows(2).filter(|pair| pair[1] == "(" && pair[0] != ",");
        let calls = names.filter_map(|pair| Some(Parser { tokens: pair, ..parser }.identifier()?.to_lowercase())).collect();
        while parser.eat("low_priority|high_priority|delayed|ignore") {}
        let targets = match verb {
            "insert" | "replace" => {
                parser.eat("into");
                vec![parser.table()?]
            }
            "load" if parser.seek("into table") => vec![parser.table()?],
            "update" => references(parser)?,
            "delete" if parser.seek("from") => references(parser)?,
            _ => return None,
        };
        Some(Self { targets, calls })
    }
}

/// The tables of a FROM clause. A statement over several tables counts as writing all of them.
fn references(mut parser: Parser<'_>) -> Option<Vec<TableName>> {
    let (mut tables, mut expects_table) = (Vec::new(), true);
    loop {
        if std::mem::take(&mut expects_table) {
            tables.push((!parser.is_at("(|{")).then(|| parser.table())??);
        } else if parser.eat("for order|join") || parser.eat(". set|where|order|limit|using|join") {
            // These words belong to an index hint, or are the names of columns.
        } else if parser.tokens.is_empty() || parser.is_at("set|where|order|limit") {
            return Some(tables);
        } else if parser.eat(",|join|straight_join") {
            expects_table = true;
        } else if !parser.is_at("using (") && parser.eat("using") {
            // The names so far were aliases.
            (tables, expects_table) = (Vec::new(), true);
        } else {
            parser.skip()?;
        }
    }
}
