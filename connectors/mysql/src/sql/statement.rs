//! Statement classification: the SQL of a query event goes in, and its effect on transactions and rows comes out.
//!
//! An unknown statement counts as DML that can reach any table.

use super::alter::{self, Caveat, PRIMARY};
use super::dml::Dml;
use super::parser::{Parser, tokenize};
use crate::catalog::TableName;

/// The session's `sql_mode`, as the log has it.
#[derive(Clone, Copy)]
pub(crate) struct SqlMode(pub u64);

impl SqlMode {
    const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;
    /// STRICT_TRANS_TABLES and STRICT_ALL_TABLES.
    const STRICT: u64 = 3 << 21;
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Statement {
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
    /// A rewrite that renames these columns.
    RenameColumns(Vec<TableName>, Vec<String>),
    /// DDL that keeps all rows, unless a caveat applies to the table.
    Alter(TableName, Vec<Caveat>),
    /// A change in statement format.
    Dml(Dml),
    Harmless,
}

impl Statement {
    /// `database` is the session's default.
    pub fn classify(sql: &str, database: &str, mode: SqlMode) -> Self {
        let tokens = tokenize(sql, mode.0 & SqlMode::NO_BACKSLASH_ESCAPES == 0);
        Parser { tokens: &tokens, database }.statement(mode.0 & SqlMode::STRICT != 0).unwrap_or_else(|| Self::Dml(Dml::default()))
    }
}

impl Parser<'_> {
    fn table_list(&mut self) -> Option<Statement> {
        let mut tables = vec![self.table()?];
        while self.seek(",|to") {
            tables.push(self.table()?);
        }
        Some(Statement::Rewrite(tables))
    }

    fn statement(&mut self, is_strict: bool) -> Option<Statement> {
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
            "alter" => self.alter(is_strict)?,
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
            other => Statement::Dml(Dml::parse(other, *self)?),
        })
    }

    fn drop_index(&mut self) -> Option<Statement> {
        let is_primary = self.has(PRIMARY);
        self.seek("on").then_some(())?;
        Some(if is_primary { Statement::Rewrite(vec![self.table()?]) } else { Statement::Alter(self.table()?, vec![Caveat::DropsIndex]) })
    }

    fn whole_database(&mut self) -> Option<Statement> {
        self.eat("if exists");
        Some(Statement::Rewrite(vec![TableName::new(&self.identifier()?, "")]))
    }

    fn alter(&mut self, is_strict: bool) -> Option<Statement> {
        self.eat("online");
        // With IGNORE, a new unique index deletes duplicates.
        let ignores = self.eat("ignore");
        self.eat("online");
        if !self.eat("table") {
            return Some(Statement::Harmless);
        }
        let table = self.table()?;
        if let Some(caveats) = alter::caveats(*self, is_strict).filter(|_| !ignores) {
            return Some(Statement::Alter(table, caveats));
        }
        let (mut tables, renamed) = (vec![table], alter::renamed_columns(*self));
        // A new name, and the other table of a partition exchange, change too.
        while self.seek("rename|table") {
            self.eat("to|as|=");
            tables.extend(self.table());
        }
        Some(if renamed.is_empty() { Statement::Rewrite(tables) } else { Statement::RenameColumns(tables, renamed) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effect(sql: &str) -> String {
        match Statement::classify(sql, "d", SqlMode(0)) {
            Statement::Truncate(table) => format!("truncate {table}"),
            Statement::Rewrite(tables) => tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
            Statement::RenameColumns(tables, columns) => format!("{} of {}", columns.join(" "), tables[0]),
            Statement::Alter(table, caveats) if caveats == [Caveat::DropsIndex] => format!("index of {table}"),
            Statement::Alter(_, caveats) if caveats.is_empty() => "Harmless".to_owned(),
            Statement::Alter(_, caveats) => format!("{} caveats", caveats.len()),
            Statement::Dml(dml) => dml.targets.iter().fold("Dml".to_owned(), |text, table| format!("{text} {table}")),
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
            ("alter table t add index (a), drop `index`, modify v text comment 'x'", "2 caveats"),
            ("alter table t change v w text", "v of d.t"),
            ("alter table t change column a a int, rename column if exists `b` to c", "b of d.t"),
            ("alter table t modify v int as (a + 1)", "d.t"),
            ("alter table t comment 'x' engine = blackhole", "d.t"),
            ("alter table t algorithm = inplace, drop partition p0", "d.t"),
            ("alter table t partition by hash (id) partitions 2", "Harmless"),
            ("alter table t reorganize partition a, b into (partition c values less than (5))", "Harmless"),
            ("alter table t reorganize partition a into (partition c values in (5))", "d.t"),
            ("alter ignore table t add unique (a)", "d.t"),
            ("drop index if exists `on` on e.t", "index of e.t"),
            ("create or replace unique index u using btree on t (a)", "index of d.t"),
            ("alter table t add index (a), drop constraint u", "index of d.t"),
            ("drop index `PRIMARY` on t", "d.t"),
            ("drop schema if exists e", "e."),
            ("insert into mysql.rds_heartbeat2 values (1)", "Dml mysql.rds_heartbeat2"),
            ("replace low_priority e.sums (a, b) select 1, count(*) from t", "Dml e.sums"),
            ("update ignore a x use index for order by (i) join e.b using (id), c set x.n = 1, n = 2", "Dml d.a e.b d.c"),
            ("update a, (b join c) set n = 1", "Dml"),
            ("delete quick from a where n in (select n from t) order by x, y", "Dml d.a"),
            ("delete from a order by x, y limit 1", "Dml d.a"),
            ("delete x from a as x left join b on x.id = b.id", "Dml d.a d.b"),
            ("delete from x, y using a x join b y using (id)", "Dml d.a d.b"),
            ("load data local infile 'into table x' ignore into table `a` (n)", "Dml d.a"),
            ("analyze delete from t", "Dml"),
            ("select f('", "Dml"),
        ] {
            assert_eq!(effect(sql), expected, "{sql}");
        }
    }
}
