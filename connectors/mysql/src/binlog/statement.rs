//! Statement classification: the SQL of a query event goes in, and its effect on transactions and rows comes out.
//!
//! It reads keywords and table names only, so it needs no grammar of either dialect. An unknown ALTER TABLE clause counts as a rewrite,
//! and an unknown statement as DML.

use crate::catalog::TableName;

const PRIMARY: &str = "primary|`primary`|\"primary\"";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Statement {
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    RollbackTo(String),
    XaStart,
    XaEnd(String),
    XaCommit(String),
    XaRollback(String),
    Truncate(TableName),
    /// DDL that may change rows without row events. An empty table name stands for the whole database.
    Rewrite(Vec<TableName>),
    /// DDL that drops a secondary index or a constraint, and keeps all rows.
    DropIndex(TableName),
    /// A change in statement format. Through triggers, views and functions it can reach any table.
    Dml,
    Harmless,
}

impl Statement {
    /// `database` is the session's default, and `escapes` says whether a backslash escapes in strings.
    pub fn classify(sql: &str, database: &str, escapes: bool) -> Self {
        Parser { tokens: &tokenize(sql, escapes), database }.statement().unwrap_or(Self::Dml)
    }
}

/// Words, quoted texts with their quotes, and single symbols. Executable comments count as code.
fn tokenize(mut sql: &str, escapes: bool) -> Vec<&str> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii();
    let mut tokens = Vec::new();
    while let Some(first) = sql.chars().next() {
        let through = |end: &str| sql.find(end).map_or(sql.len(), |at| at + end.len());
        let (length, is_token) = match sql.as_bytes() {
            [b'/', b'*', b'!', code @ ..] | [b'/', b'*', b'M', b'!', code @ ..] => {
                (through("!") + code.iter().take_while(|byte| byte.is_ascii_digit()).count(), false)
            }
            [b'/', b'*', ..] => (sql[2..].find("*/").map_or(sql.len(), |at| at + 4), false),
            [b'*', b'/', ..] => (2, false),
            [b'#', ..] | [b'-', b'-', 0..=b' ', ..] => (through("\n"), false),
            [b'`' | b'"' | b'\'', ..] => (quoted_length(sql.as_bytes(), escapes && first != '`'), true),
            _ if is_word(first) => (sql.find(|c| !is_word(c)).unwrap_or(sql.len()), true),
            _ => (1, !first.is_whitespace()),
        };
        tokens.extend(is_token.then_some(&sql[..length]));
        sql = &sql[length..];
    }
    tokens
}

fn quoted_length(text: &[u8], escapes: bool) -> usize {
    let (quote, mut at) = (text[0], 1);
    while let Some(&byte) = text.get(at) {
        if byte == quote && text.get(at + 1) != Some(&quote) {
            return at + 1;
        }
        at += if byte == quote || (escapes && byte == b'\\') { 2 } else { 1 };
    }
    text.len()
}

#[derive(Clone, Copy)]
struct Parser<'a> {
    tokens: &'a [&'a str],
    database: &'a str,
}

impl Parser<'_> {
    /// Consumes a phrase. Spaces separate its keywords, and `|` the alternatives for one keyword.
    fn eat(&mut self, phrase: &str) -> bool {
        let mut rest = self.tokens.iter();
        let found =
            phrase.split(' ').all(|words| rest.next().is_some_and(|token| words.split('|').any(|word| token.eq_ignore_ascii_case(word))));
        if found {
            self.tokens = rest.as_slice();
        }
        found
    }

    /// Consumes everything through the next occurrence of a phrase.
    fn seek(&mut self, phrase: &str) -> bool {
        while !self.eat(phrase) {
            if self.tokens.split_off_first().is_none() {
                return false;
            }
        }
        true
    }

    fn has(mut self, phrase: &str) -> bool {
        self.seek(phrase)
    }

    fn identifier(&mut self) -> Option<String> {
        let token = *self.tokens.split_off_first()?;
        let unquote = |quote: &str| Some(token.strip_prefix(quote)?.strip_suffix(quote)?.replace(&quote.repeat(2), quote));
        unquote("`").or_else(|| unquote("\"")).or_else(|| Some(token.to_owned()))
    }

    fn table(&mut self) -> Option<TableName> {
        let _ = self.eat("if exists") || self.eat("if not exists");
        self.eat(".");
        let first = self.identifier()?;
        Some(if self.eat(".") { TableName::new(&first, &self.identifier()?) } else { TableName::new(self.database, &first) })
    }

    fn table_list(&mut self) -> Option<Statement> {
        let mut tables = vec![self.table()?];
        while self.seek(",|to") {
            tables.push(self.table()?);
        }
        Some(Statement::Rewrite(tables))
    }

    fn statement(&mut self) -> Option<Statement> {
        while self.eat("set statement") {
            self.seek("for").then_some(())?;
        }
        let Some(verb) = self.tokens.split_off_first() else { return Some(Statement::Harmless) };
        Some(match verb.to_ascii_lowercase().as_str() {
            "begin" => Statement::Begin,
            "commit" => Statement::Commit,
            "savepoint" => Statement::Savepoint(self.identifier()?.to_lowercase()),
            "rollback" if self.eat("to") => Statement::RollbackTo(self.identifier()?.to_lowercase()),
            "rollback" => Statement::Rollback,
            "xa" if self.eat("start") => Statement::XaStart,
            "xa" if self.eat("end") => Statement::XaEnd(self.tokens.concat()),
            "xa" if self.eat("commit") => Statement::XaCommit(self.tokens.concat()),
            "xa" if self.eat("rollback") => Statement::XaRollback(self.tokens.concat()),
            "truncate" => {
                self.eat("table");
                Statement::Truncate(self.table()?)
            }
            "alter" => self.alter()?,
            "create" if self.eat("table if not exists") => Statement::Harmless,
            "create" if self.eat("table") || self.eat("or replace table") => Statement::Rewrite(vec![self.table()?]),
            "create" if self.eat("or replace database|schema") => self.whole_database()?,
            "create" if self.eat("or replace index|unique|fulltext|spatial") => self.drop_index()?,
            "drop" if self.eat("index") => self.drop_index()?,
            "drop" if self.eat("database|schema") => self.whole_database()?,
            "drop" | "rename" | "repair" if self.eat("table|tables") => self.table_list()?,
            "analyze" if self.eat("table|tables") => Statement::Harmless,
            "set" if self.eat("password|default") => Statement::Harmless,
            "create" | "drop" | "rename" | "repair" | "optimize" | "grant" | "revoke" | "flush" | "install" | "uninstall" => {
                Statement::Harmless
            }
            // Managed services write their heartbeats to system tables, in statement format.
            "insert" | "replace" | "delete" if self.eat("into|from") && self.table()?.database == "mysql" => Statement::Harmless,
            _ => Statement::Dml,
        })
    }

    fn drop_index(&mut self) -> Option<Statement> {
        let is_primary = self.has(PRIMARY);
        self.seek("on").then_some(())?;
        Some(if is_primary { Statement::Rewrite(vec![self.table()?]) } else { Statement::DropIndex(self.table()?) })
    }

    fn whole_database(&mut self) -> Option<Statement> {
        self.eat("if exists");
        Some(Statement::Rewrite(vec![TableName::new(&self.identifier()?, "")]))
    }

    fn alter(&mut self) -> Option<Statement> {
        self.eat("online");
        // With IGNORE, a new unique index deletes duplicates.
        let ignores = self.eat("ignore");
        self.eat("online");
        if !self.eat("table") {
            return Some(Statement::Harmless);
        }
        let (mut tables, mut depth) = (vec![self.table()?], 0);
        let mut clauses = self.tokens.split(|token| {
            depth += i32::from(*token == "(") - i32::from(*token == ")");
            depth == 0 && *token == ","
        });
        if !ignores && clauses.all(|tokens| Parser { tokens, ..*self }.keeps_rows()) {
            return Some(if self.has("drop index|key|constraint") { Statement::DropIndex(tables.pop()?) } else { Statement::Harmless });
        }
        // A new name, and the other table of a partition exchange, change too.
        while self.seek("rename|table") {
            self.eat("to|as|=");
            tables.extend(self.table());
        }
        Some(Statement::Rewrite(tables))
    }

    /// Whether a clause of ALTER TABLE keeps all values, and fills a new column with null.
    fn keeps_rows(mut self) -> bool {
        const HARMLESS: [&str; 7] = [
            "add index|key|unique|fulltext|spatial|constraint|foreign|check|partition",
            "drop index|key|foreign|check|constraint",
            "rename index|key",
            "enable|disable keys",
            "analyze|optimize|rebuild partition",
            "engine = innodb",
            "alter|algorithm|lock|comment|auto_increment|force|row_format|key_block_size",
        ];
        if self.has(PRIMARY) || self.has("versioning") {
            return false;
        }
        if HARMLESS.iter().any(|phrase| self.eat(phrase)) {
            return true;
        }
        let mut is_null = self.eat("add") && !self.has("not null") && !self.has("as|auto_increment|serial");
        while self.seek("default") {
            is_null &= self.eat("null");
        }
        is_null
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effect(sql: &str) -> String {
        match Statement::classify(sql, "d", true) {
            Statement::Truncate(table) => format!("truncate {table}"),
            Statement::Rewrite(tables) => tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
            Statement::DropIndex(table) => format!("index of {table}"),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn statements_name_the_tables_whose_rows_they_change() {
        for (sql, expected) in [
            ("/* drop table x */ TRUNCATE -- y\n `a``b` . \"é\"", "truncate a`b.é"),
            ("set statement lock_wait_timeout=1 for /*!50000 truncate table t */", "truncate d.t"),
            ("DROP TABLE IF EXISTS `a`,`e`.`b` /* generated by server */", "d.a e.b"),
            ("DROP /*!40005 TEMPORARY */ TABLE t", "Harmless"),
            ("rename table t to old, new to t", "d.t d.old d.new d.t"),
            ("alter table p exchange partition p0 with table e.t", "d.p e.t"),
            ("alter table t add c decimal(4,2) default null comment 'it\\'s, not null', add index (a, b)", "Harmless"),
            ("alter table t add (a int default null, b int default 1)", "d.t"),
            ("alter table t add index (a), drop `index`", "d.t"),
            ("alter ignore table t add unique (a)", "d.t"),
            ("drop index if exists `on` on e.t", "index of e.t"),
            ("create or replace unique index u using btree on t (a)", "index of d.t"),
            ("alter table t add index (a), drop constraint u", "index of d.t"),
            ("drop index `PRIMARY` on t", "d.t"),
            ("drop schema if exists e", "e."),
            ("insert into mysql.rds_heartbeat2 values (1)", "Harmless"),
            ("analyze delete from t", "Dml"),
            ("select f('", "Dml"),
        ] {
            assert_eq!(effect(sql), expected, "{sql}");
        }
    }
}
