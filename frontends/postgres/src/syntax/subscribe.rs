//! `SUBSCRIBE [TO] table [WHERE key = value [AND …] [AND key LIKE 'prefix%']] [WITH (cursor = '…' | snapshot = false)]`.

use common::{Reason, Result};
use sql_dml::syntax::{Cursor, TableName};

/// A parsed `SUBSCRIBE`.
#[derive(Debug)]
pub(crate) struct Subscribe {
    pub table: TableName,
    /// The values of key parts. `None` is null.
    pub parts: Vec<(String, Option<String>)>,
    /// The next key part, and its prefix.
    pub prefix: Option<(String, String)>,
    /// A cursor, or `now`.
    pub cursor: Option<String>,
}

impl Subscribe {
    /// `None` for another statement.
    pub(crate) fn parse(sql: &str) -> Result<Option<Self>> {
        let cursor = &mut Cursor::new(sql);
        if !cursor.eat("subscribe") {
            return Ok(None);
        }
        cursor.eat("to");
        if cursor.sees(&["("]) {
            return Err(Reason::FeatureNotSupported.error("SUBSCRIBE takes a table: create a materialized view of the query"));
        }
        let mut subscribe = Self { table: cursor.table()?, parts: Vec::new(), prefix: None, cursor: None };
        let mut has_condition = cursor.eat("where");
        while has_condition {
            cursor.count(1)?;
            subscribe.condition(cursor)?;
            has_condition = cursor.eat("and");
        }
        if cursor.eat("with") {
            cursor.tuple(|cursor| subscribe.option(cursor))?;
        }
        if cursor.is_at_end() { Ok(Some(subscribe)) } else { Err(cursor.error()) }
    }

    fn condition(&mut self, cursor: &mut Cursor<'_>) -> Result<()> {
        let unsupported = || Reason::FeatureNotSupported.error("SUBSCRIBE selects by key: write key = constant, or key LIKE 'prefix%'");
        let name = cursor.name()?;
        match cursor.eat_any(&["=", "is null", "like"]) {
            Some("=") if cursor.sees(&["true", "false"]) || cursor.clone().name().is_err() => {
                self.parts.push((name, Some(cursor.option_value()?)))
            }
            Some("is null") => self.parts.push((name, None)),
            Some("like") if self.prefix.is_none() => self.prefix = Some((name, prefix_of(&cursor.string()?).ok_or_else(unsupported)?)),
            _ => return Err(unsupported()),
        }
        Ok(())
    }

    fn option(&mut self, cursor: &mut Cursor<'_>) -> Result<()> {
        let name = cursor.name()?;
        cursor.eat("=");
        match (name.as_str(), cursor.option_value()?) {
            ("cursor", value) => self.cursor = Some(value),
            ("snapshot", value) if value == "false" => self.cursor = self.cursor.take().or_else(|| Some("now".into())),
            ("snapshot", value) if value == "true" => {}
            _ => return Err(Reason::SyntaxError.error("SUBSCRIBE has the options cursor = '…' and snapshot = false")),
        }
        Ok(())
    }
}

/// The text before the final `%` of a pattern that has no other wildcard.
fn prefix_of(pattern: &str) -> Option<String> {
    let (mut prefix, mut rest) = (String::new(), pattern.chars());
    loop {
        match rest.next()? {
            '%' => return rest.next().is_none().then_some(prefix),
            '_' => return None,
            '\\' => prefix.push(rest.next()?),
            other => prefix.push(other),
        }
    }
}
