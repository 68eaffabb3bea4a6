//! The grammar of columns and of the actions of `ALTER TABLE`.

use super::constraints;
use super::cursor::{Cursor, unsupported};
use super::syntax::{Action, ColumnDefinition, ColumnType, DefaultValue};
use super::types::column_type;
use common::schema::{Generated, SqlType};
use common::value::ValueType;
use common::{Reason, Result};

/// What `LIKE` can include.
const LIKE_PARTS: [&str; 9] =
    ["comments", "compression", "constraints", "defaults", "generated", "identity", "indexes", "statistics", "storage"];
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
    actions.sort_by_key(|action| (matches!(action, Action::AddConstraint { .. }), matches!(action, Action::AddPrimaryKey(_))));
    Ok(actions)
}

/// The actions of `ALTER TABLE`.
pub(super) fn actions(c: &mut Cursor<'_>) -> Result<Vec<Action>> {
    c.refuse(&["RENAME CONSTRAINT", "ALTER CONSTRAINT"], "drop the constraint, and add it again")?;
    if c.eat_any(&["RENAME COLUMN", "RENAME"]) {
        let from = c.identifier()?;
        c.require("TO")?;
        return Ok(vec![Action::RenameColumn { from, to: c.identifier()? }]);
    }
    Ok(c.separated(",", action)?.concat())
}

fn action(c: &mut Cursor<'_>) -> Result<Vec<Action>> {
    if c.eat("DROP CONSTRAINT") {
        let action = Action::DropConstraint { if_exists: c.eat("IF EXISTS"), name: c.identifier()? };
        c.cascade();
        return Ok(vec![action]);
    }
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
        let ty = column_type(c)?;
        Ok(Action::SetType { using: using(c, &column, ty)?, column, ty })
    } else if c.eat("ADD GENERATED") {
        Ok(Action::SetDefault { column, default: Some(identity(c)?) })
    } else if c.eat_any(&["DROP IDENTITY IF EXISTS", "DROP IDENTITY"]) {
        Ok(Action::DropIdentity(column))
    } else {
        Err(unsupported("this form of ALTER COLUMN", "change the column's default, NOT NULL or type"))
    }
}

fn using(c: &mut Cursor<'_>, column: &str, ty: ColumnType) -> Result<Option<String>> {
    if !c.eat("USING") {
        return Ok(None);
    }
    let start = c.at;
    let is_column = c.identifier().is_ok_and(|name| name == column);
    let is_cast = c.eat("::");
    if is_column && (!is_cast || column_type(c).is_ok_and(|cast| cast == ty)) && (c.peek().is_none() || c.is(",")) {
        return Ok(ty.cutting_cast(column).filter(|_| is_cast));
    }
    c.at = start;
    Ok(Some(c.text_until(&[","])?.to_owned()))
}

fn element(c: &mut Cursor<'_>) -> Result<Vec<Action>> {
    if c.eat("LIKE") {
        return Ok(vec![like(c)?]);
    }
    let name = constraints::name(c)?;
    match constraints::parse(c, name.clone(), None)? {
        Some(action) => Ok(vec![action]),
        None if name.is_some() => Err(c.unexpected("PRIMARY KEY, UNIQUE, CHECK or FOREIGN KEY")),
        None => column(c, false),
    }
}

fn like(c: &mut Cursor<'_>) -> Result<Action> {
    let (table, mut including) = (c.name()?, Vec::new());
    while let Some(verb) = ["INCLUDING", "EXCLUDING"].into_iter().find(|verb| c.eat(verb)) {
        let parts = Vec::from_iter(LIKE_PARTS.into_iter().filter(|part| c.is_any(&["ALL", part])));
        if !c.eat("ALL") && !c.eat_any(&parts) {
            return Err(c.unexpected("ALL, CONSTRAINTS, DEFAULTS, IDENTITY or INDEXES"));
        }
        including.retain(|part| !parts.contains(part));
        including.extend(parts.into_iter().filter(|_| verb == "INCLUDING"));
    }
    Ok(Action::Like { table, including })
}

/// The rest of `GENERATED … AS IDENTITY`.
fn identity(c: &mut Cursor<'_>) -> Result<DefaultValue> {
    let (always, mut start) = (c.eat("ALWAYS AS IDENTITY"), None);
    if !always && !c.eat("BY DEFAULT AS IDENTITY") {
        return Err(unsupported("a generated column", "compute it in a view"));
    }
    let has_options = c.eat("(");
    while has_options && !c.eat(")") {
        if c.eat_any(&["START WITH", "START"]) && !c.is_any(&["0", "-"]) {
            start = Some(i64::from(c.number()?)).filter(|start| *start > 1);
        } else if c.eat("CACHE") {
            c.number()?;
        } else if c.eat("SEQUENCE NAME") {
            c.name()?;
        } else if !c.eat_any(&["INCREMENT BY 1", "INCREMENT 1", "MINVALUE 1", "NO MINVALUE", "NO MAXVALUE", "NO CYCLE"]) {
            return Err(unsupported("this sequence option", "an identity column counts up by 1 from a positive number"));
        }
    }
    Ok(DefaultValue::Identity { always, start })
}

fn column(c: &mut Cursor<'_>, if_not_exists: bool) -> Result<Vec<Action>> {
    const SERIAL: Option<DefaultValue> = Some(DefaultValue::Generated(Generated::Serial));
    let name = c.identifier()?;
    let serials = [
        (["smallserial", "serial2"], Some(SqlType::Smallint)),
        (["serial", "serial4"], Some(SqlType::Integer)),
        (["bigserial", "serial8"], None),
    ];
    let (ty, mut not_null) = match serials.into_iter().find(|(names, _)| c.eat_any(names)) {
        Some((_, sql)) => (ColumnType { stored: ValueType::Int64, sql, max_length: None }, true),
        None => (column_type(c)?, false),
    };
    let (mut defaults, mut actions, mut is_nullable) = (Vec::from_iter(not_null.then_some(SERIAL)), Vec::new(), false);
    loop {
        let constraint = constraints::name(c)?;
        if c.eat("NOT NULL") {
            not_null = true;
        } else if c.eat("NULL") {
            is_nullable = true;
        } else if c.eat("DEFAULT") {
            defaults.push(default(c)?);
        } else if let Some(action) = constraints::parse(c, constraint, Some(&name))? {
            actions.push(action);
        } else if c.eat("GENERATED") {
            not_null = true;
            defaults.push(Some(identity(c)?));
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
        [clock, "at", "time", "zone", "'utc'"]
        | [clock, "at", "time", "zone", "'utc'", "::", "text"]
        | ["timezone", "'utc'", ",", clock]
        | ["timezone", "'utc'", "::", "text", ",", clock]
            if CLOCKS.contains(clock) =>
        {
            DefaultValue::Generated(Generated::Utc)
        }
        ["current_date"] => DefaultValue::Today,
        [call] | [call, "::", "text"] if UUIDS.contains(call) => DefaultValue::Generated(Generated::Uuid),
        _ if words.iter().any(varies) || all.windows(2).any(|pair| pair[0] == "uuid" && pair[1] == "(") => {
            return Err(unsupported("this default", "write a constant, now(), current_date or gen_random_uuid(), or use the type serial"));
        }
        _ => DefaultValue::Expression(text.to_owned()),
    }))
}
