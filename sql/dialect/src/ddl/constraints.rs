//! The grammar of keys, `UNIQUE`, `CHECK` and foreign keys.

use super::cursor::{Cursor, unsupported};
use super::syntax::Action;
use common::Result;
use common::schema::ConstraintRule;

const IMMEDIATE: [&str; 2] = ["NOT DEFERRABLE", "INITIALLY IMMEDIATE"];
const DEFERRED: [&str; 2] = ["DEFERRABLE", "INITIALLY DEFERRED"];

/// `CONSTRAINT name`, if that follows.
pub(super) fn name(c: &mut Cursor<'_>) -> Result<Option<String>> {
    c.eat("CONSTRAINT").then(|| c.identifier()).transpose()
}

/// A constraint of `column`, or else of the table, if one follows.
pub(super) fn parse(c: &mut Cursor<'_>, name: Option<String>, column: Option<&String>) -> Result<Option<Action>> {
    c.refuse(&["EXCLUDE USING", "EXCLUDE (", "UNIQUE NULLS NOT", "UNIQUE USING"], "remove it, or test it in a materialized view")?;
    let columns = |c: &mut Cursor<'_>| column.map_or_else(|| c.list(Cursor::identifier), |column| Ok(vec![column.clone()]));
    let of_column = column.cloned();
    let action = if c.eat("PRIMARY KEY") {
        Action::AddPrimaryKey(match column {
            Some(column) => vec![(column.clone(), false)],
            None => c.list(|c| Ok((c.identifier()?, !c.eat("ASC") && c.eat("DESC"))))?,
        })
    } else if c.eat_any(&["UNIQUE NULLS DISTINCT", "UNIQUE"]) {
        Action::AddConstraint { name, columns: columns(c)?, rule: ConstraintRule::Unique, is_enforced: true, time_zone: None, of_column }
    } else if c.eat("CHECK (") {
        Action::AddConstraint { name, columns: Vec::new(), rule: check(c)?, is_enforced: true, time_zone: None, of_column }
    } else if c.eat("FOREIGN KEY") || (column.is_some() && c.is("REFERENCES")) {
        let (columns, (rule, is_enforced)) = (columns(c)?, references(c)?);
        Action::AddConstraint { name, columns, rule, is_enforced, time_zone: None, of_column }
    } else {
        return Ok(None);
    };
    while c.eat_any(&IMMEDIATE) {}
    c.refuse(&[DEFERRED, ["NOT VALID", "NOT ENFORCED"]].concat(), "this constraint holds for all rows at all times, so remove the clause")?;
    Ok(Some(action))
}

fn check(c: &mut Cursor<'_>) -> Result<ConstraintRule> {
    let (first, condition) = (c.at, c.text_until(&[])?.to_owned());
    if c.words_since(first).iter().any(|word| word == "select" || word == "table") {
        return Err(unsupported("a subquery in a check constraint", "test it in a materialized view"));
    }
    c.require(")").map(|()| ConstraintRule::Check(condition))
}

/// Also returns whether the statement expects the key to be enforced.
fn references(c: &mut Cursor<'_>) -> Result<(ConstraintRule, bool)> {
    c.require("REFERENCES")?;
    let (mut target, mut is_enforced) = (c.name()?.to_string(), true);
    if c.is("(") {
        target += &format!(" ({})", c.list(Cursor::identifier)?.join(", "));
    }
    loop {
        if c.eat("NOT ENFORCED") {
            is_enforced = false;
        } else if c.eat_any(&["ON DELETE", "ON UPDATE"]) {
            if !c.eat_any(&["CASCADE", "RESTRICT", "SET NULL", "SET DEFAULT"]) {
                c.require("NO ACTION")?;
            }
        } else if !(c.eat_any(&IMMEDIATE) || c.eat_any(&DEFERRED) || c.eat_any(&["MATCH FULL", "MATCH SIMPLE", "NOT VALID"])) {
            return Ok((ConstraintRule::References(target), is_enforced));
        }
    }
}
