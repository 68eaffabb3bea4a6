//! The grammar of columns, constraints and the actions of `ALTER TABLE`.

use super::cursor::{Cursor, unsupported};
use super::syntax::{Action, ColumnDefinition, ColumnType, DefaultValue};
use super::types::column_type;
use common::schema::Generated;
use common::value::ValueType;
use common::{Reason, Result};

const UNENFORCED: [&str; 8] =
    ["UNIQUE", "CHECK", "REFERENCES", "FOREIGN KEY", "EXCLUDE USING", "EXCLUDE (", "DEFERRABLE", "INITIALLY DEFERRED"];
const REMOVE_IT: &str = "Stele does not enforce this constraint; remove it, or test it in a materialized view";
/// The phrases that end the expression of a default.
const AFTER_DEFAULT: [&str; 11] =
    [",", "NOT NULL", "NULL", "PRIMARY KEY", "CONSTRAINT", "UNIQUE", "CHECK", "REFERENCES", "DEFAULT", "GENERATED", "COLLATE"];
const CLOCKS: [&str; 6] = ["now", "current_timestamp", "localtimestamp", "transaction_timestamp", "statement_timestamp", "clock_timestamp"];
/// With the clocks and `current_…`, the words of an expression that is not constant.
const VARYING: [&str; 13] = [
    "select",
    "table",
    "random",
    "rand",
    "nextval",
    "age",
    "today",
    "getdate",
    "localtime",
    "timeofday",
    "user",
    "session_user",
    "pg_backend_pid",
];
const UUIDS: [&str; 3] = ["gen_random_uuid", "uuid_generate_v4", "uuidv4"];

/// The columns and constraints of `CREATE TABLE`.
pub(super) fn elements(c: &mut Cursor<'_>) -> Result<Vec<Action>> {
    let mut actions = if c.eat("( )") { Vec::new() } else { c.list(element)?.concat() };
    actions.sort_by_key(|action| matches!(action, Action::AddPrimaryKey(_)));
    Ok(actions)
}

/// The actions of `ALTER TABLE`.
pub(super) fn actions(c: &mut Cursor<'_>) -> Result<Vec<Action>> {
    c.refuse(&["RENAME CONSTRAINT"], "Stele keeps no names of constraints")?;
    if c.eat_any(&["RENAME COLUMN", "RENAME"]) {
        let from = c.identifier()?;
        c.require("TO")?;
        return Ok(vec![Action::RenameColumn { from, to: c.identifier()? }]);
    }
    Ok(c.separated(",", action)?.concat())
}

fn action(c: &mut Cursor<'_>) -> Result<Vec<Action>> {
    c.refuse(&["DROP CONSTRAINT", "ALTER CONSTRAINT"], "a primary key cannot change; copy the rows to a new table")?;
    if c.eat_any(&["ADD COLUMN", "ADD"]) {
        return if c.eat("IF NOT EXISTS") { column(c, true) } else { element(c) };
    }
    Ok(vec![if c.eat_any(&["DROP COLUMN", "DROP"]) {
        Action::DropColumn { if_exists: c.eat("IF EXISTS"), name: c.identifier()?, cascade: c.cascade() }
    } else if c.eat_any(&["ALTER COLUMN", "ALTER"]) {
        alter_column(c)?
    } else if c.is("SET (") && c.eat("SET") {
        Action::SetOptions(c.options()?)
    } else if c.eat("RESET") {
        Action::ResetOptions(c.list(Cursor::identifier)?)
    } else {
        let others = ["SET", "ENABLE", "DISABLE", "FORCE", "NO", "CLUSTER", "INHERIT", "ATTACH", "DETACH", "REPLICA", "VALIDATE"];
        c.refuse(&others, "ALTER TABLE changes columns, options and names")?;
        return Err(c.unexpected("ADD, DROP, ALTER, RENAME, SET or RESET"));
    }])
}

fn alter_column(c: &mut Cursor<'_>) -> Result<Action> {
    let column = c.identifier()?;
    let is_set = c.is("SET");
    if c.eat_any(&["SET NOT NULL", "DROP NOT NULL"]) {
        Ok(Action::SetNotNull { column, not_null: is_set })
    } else if c.eat_any(&["SET DEFAULT", "DROP DEFAULT"]) {
        Ok(Action::SetDefault { column, default: if is_set { default(c)? } else { None } })
    } else if c.eat_any(&["SET DATA TYPE", "TYPE"]) {
        Ok(Action::SetType { column, ty: column_type(c)? })
    } else {
        Err(unsupported("this form of ALTER COLUMN", "change the column's default, NOT NULL or type"))
    }
}

fn element(c: &mut Cursor<'_>) -> Result<Vec<Action>> {
    c.refuse(&["LIKE"], "write CREATE TABLE … AS SELECT * FROM … WITH NO DATA")?;
    if !constraint_name(c)? && !c.is("PRIMARY KEY") {
        return column(c, false);
    }
    c.require("PRIMARY KEY")?;
    let key = c.list(|c| Ok((c.identifier()?, !c.eat("ASC") && c.eat("DESC"))))?;
    c.refuse(&UNENFORCED, REMOVE_IT)?;
    Ok(vec![Action::AddPrimaryKey(key)])
}

/// Skips `CONSTRAINT name`, and returns whether it was there. Refuses the constraints that Stele does not enforce.
fn constraint_name(c: &mut Cursor<'_>) -> Result<bool> {
    let is_named = c.eat("CONSTRAINT");
    if is_named {
        c.identifier()?;
    }
    c.refuse(&UNENFORCED, REMOVE_IT).map(|()| is_named)
}

fn column(c: &mut Cursor<'_>, if_not_exists: bool) -> Result<Vec<Action>> {
    const SERIAL: Option<DefaultValue> = Some(DefaultValue::Generated(Generated::Serial));
    let name = c.identifier()?;
    let mut not_null = c.eat_any(&["serial", "bigserial", "smallserial", "serial2", "serial4", "serial8"]);
    let ty = if not_null { ColumnType { stored: ValueType::Int64, max_length: None } } else { column_type(c)? };
    let (mut defaults, mut actions, mut is_nullable) = (Vec::from_iter(not_null.then_some(SERIAL)), Vec::new(), false);
    loop {
        constraint_name(c)?;
        c.refuse(&["GENERATED ALWAYS"], "write GENERATED BY DEFAULT AS IDENTITY, or compute the column in a view")?;
        if c.eat("NOT NULL") {
            not_null = true;
        } else if c.eat("NULL") {
            is_nullable = true;
        } else if c.eat("DEFAULT") {
            defaults.push(default(c)?);
        } else if c.eat("PRIMARY KEY") {
            actions.push(Action::AddPrimaryKey(vec![(name.clone(), false)]));
        } else if c.eat("GENERATED BY DEFAULT AS IDENTITY") {
            if c.is("(") {
                return Err(unsupported("a sequence option", "an identity column counts from 1; remove the options"));
            }
            not_null = true;
            defaults.push(SERIAL);
        } else if !c.eat("COLLATE") {
            break;
        } else if !["C", "POSIX", "default"].contains(&c.name()?.name.as_str()) {
            return Err(unsupported("this collation", "text sorts by code point; remove COLLATE"));
        }
    }
    if defaults.len() > 1 || (not_null && is_nullable) {
        let what = if defaults.len() > 1 { "multiple default values specified" } else { "conflicting NULL/NOT NULL declarations" };
        return Err(Reason::SyntaxError.error(format!("{what} for column \"{name}\"")));
    }
    actions
        .insert(0, Action::AddColumn { column: ColumnDefinition { name, ty, not_null, default: defaults.pop().flatten() }, if_not_exists });
    Ok(actions)
}

fn default(c: &mut Cursor<'_>) -> Result<Option<DefaultValue>> {
    let (first, text) = (c.at, c.text_until(&AFTER_DEFAULT)?);
    let all = c.words_since(first);
    let words: Vec<&str> = all.iter().map(String::as_str).filter(|word| !["(", ")"].contains(word)).collect();
    let varies = |word: &&str| CLOCKS.contains(word) || UUIDS.contains(word) || VARYING.contains(word) || word.starts_with("current_");
    Ok(Some(match words.as_slice() {
        ["null"] => return Ok(None),
        [clock] if CLOCKS.contains(clock) => DefaultValue::Generated(Generated::Now),
        ["current_date"] => DefaultValue::Today,
        [call] | [call, "::", "text"] if UUIDS.contains(call) => DefaultValue::Generated(Generated::Uuid),
        _ if words.iter().any(varies) || all.windows(2).any(|pair| pair[0] == "uuid" && pair[1] == "(") => {
            return Err(unsupported("this default", "write a constant, now(), current_date or gen_random_uuid(), or use the type serial"));
        }
        _ => DefaultValue::Expression(text.to_owned()),
    }))
}
