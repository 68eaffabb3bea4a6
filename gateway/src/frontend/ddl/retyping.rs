//! `ALTER COLUMN … TYPE`: decides whether stored values must change, and writes the query that converts them.

use super::renames::sql_name;
use super::session::Session;
use common::schema::{SqlType, Table, TableSpec};
use common::value::{Value, ValueType};
use common::{ErrorKind, Reason, Result};
use query::client::PgType;
use sql_dialect::ddl::{Action, ColumnType, DefaultValue, quoted, visible_columns};
use sql_dialect::lexer::tokens;
use std::collections::{BTreeSet, HashMap};

/// The alias of the table.
const ROW: &str = "$row";

/// The SQL that converts a value for a column. Tablets check lengths, where a cast would cut the text.
pub(super) fn cast(value: &str, ty: ColumnType) -> String {
    let target = match (ty.sql, ty.stored) {
        (Some(SqlType::Char(_)), _) => return format!("rtrim(CAST({value} AS text))"),
        (Some(SqlType::Time(Some(digits))), _) => {
            return format!("CAST(CAST(DATE '2000-01-01' + CAST({value} AS time) AS timestamp({digits})) AS time)");
        }
        (Some(SqlType::Time(None)), _) => "time".to_owned(),
        (Some(declared @ (SqlType::Timestamp(_) | SqlType::Timestamptz(_) | SqlType::Json)), _) => declared.to_string(),
        (_, ValueType::Decimal { .. }) => ty.stored.to_string(),
        _ => PgType::from(ty.stored).to_string(),
    };
    format!("CAST({value} AS {target})")
}

fn changes_values(table: &Table, column: &str, new: ColumnType, is_utc: bool) -> bool {
    let Some(old) = ColumnType::of(&table.spec, column).filter(|old| *old != new) else { return false };
    let is_local = |ty: ColumnType| matches!(ty.sql, Some(SqlType::Timestamp(_)));
    let is_normalized = match (old.sql, new.sql) {
        (Some(SqlType::Char(_)), Some(SqlType::Char(_))) => false,
        (_, Some(SqlType::Time(_) | SqlType::Char(_))) | (Some(SqlType::Json), Some(SqlType::Jsonb)) => true,
        (Some(from), Some(to)) => to.precision().unwrap_or(6) < from.precision().unwrap_or(6),
        _ => false,
    };
    let fits = old.stored == new.stored || (table.column(column).is_some() && old.stored.widens_to(new.stored));
    !fits || is_normalized || (!is_utc && is_local(old) != is_local(new))
}

/// Removes each `USING c::varchar(n)` that cuts no value, and so needs no rewrite.
pub(super) async fn skip_idle_casts(session: &Session<'_>, table: &Table, actions: &mut [Action]) -> Result<()> {
    for action in actions {
        let Action::SetType { column, ty, using } = action else { continue };
        let old = ColumnType::of(&table.spec, column).filter(|old| old.stored == ValueType::String && *using == ty.cutting_cast(column));
        let Some((old, length)) = old.zip(ty.max_length) else { continue };
        let longer = format!("SELECT 1 FROM {} WHERE length(CAST({} AS text)) > {length} LIMIT 1", sql_name(&table.name), quoted(column));
        if old.max_length.is_some_and(|old| old <= length) || session.value(&longer, ValueType::Int64).await?.is_none() {
            *using = None;
        }
    }
    Ok(())
}

/// The columns whose types the actions set.
pub(super) fn retyped_columns(actions: &[Action]) -> BTreeSet<String> {
    actions.iter().filter_map(|action| if let Action::SetType { column, .. } = action { Some(column.clone()) } else { None }).collect()
}

/// The query of the converted rows, or `None` if the stored ones stay. `spec` is that after the actions.
pub(super) fn conversion(table: &Table, spec: &TableSpec, actions: &[Action], is_utc: bool) -> Result<Option<String>> {
    let refuse = |why: String| Err(Reason::FeatureNotSupported.error(why));
    let mut converted = HashMap::new();
    for action in actions {
        let Action::SetType { column, ty, using } = action else { continue };
        let ty = ColumnType::of(spec, column).unwrap_or(*ty);
        if using.is_none() && !changes_values(table, column, ty, is_utc) {
            continue;
        }
        if spec.subject.as_ref().is_some_and(|subject| subject.column == *column) {
            return refuse(format!("erasures find rows by \"{column}\", so its values cannot be converted: create another table"));
        }
        // The column would take other values without their tags.
        let is_foreign =
            |name: String| name != *column && (spec.type_of(&name).is_some() || ["select", "table", ROW].contains(&name.as_str()));
        if using.iter().flat_map(|text| tokens(text)).filter_map(|token| token.name()).any(is_foreign) {
            return refuse(format!("USING can read only \"{column}\": add a column, fill it with UPDATE, and drop the old one"));
        }
        converted.insert(column.clone(), cast(&using.clone().unwrap_or_else(|| quoted(column)), ty));
    }
    if converted.is_empty() {
        return Ok(None);
    }
    if !actions.iter().all(|action| matches!(action, Action::SetType { .. } | Action::SetNotNull { .. } | Action::SetDefault { .. })) {
        return refuse("this change of a type rewrites the table: give it a statement of its own".into());
    }
    Ok(Some(query(&sql_name(&table.name), spec, converted)))
}

/// The columns of `spec` in a table or subquery, with other expressions for some.
fn query(from: &str, spec: &TableSpec, mut converted: HashMap<String, String>) -> String {
    let item = |name: String| format!("{} AS {}", converted.remove(&name).unwrap_or_else(|| quoted(&name)), quoted(&name));
    let items = Vec::from_iter(visible_columns(spec).into_iter().map(item));
    format!("SELECT {} FROM {from} AS {}", items.join(", "), quoted(ROW))
}

/// Adds actions that cast the constant default of each column with a new type, unless the statement sets that default itself.
pub(super) fn convert_defaults(spec: &TableSpec, actions: &mut Vec<Action>) {
    let is_set = |name: &String| actions.iter().any(|action| matches!(action, Action::SetDefault { column, .. } if column == name));
    let converted = |action: &Action| {
        let Action::SetType { column, ty, .. } = action else { return None };
        let old = ColumnType::of(spec, column).filter(|old| old != ty && !matches!(old.stored, ValueType::List(_)))?;
        let constant = spec.constraints.get(column).filter(|rule| rule.generated.is_none() && !is_set(column))?.default_sql(old.stored)?;
        Some(Action::SetDefault { column: column.clone(), default: Some(DefaultValue::Expression(cast(&constant, old))) })
    };
    let defaults: Vec<_> = actions.iter().filter_map(converted).collect();
    actions.extend(defaults);
}

/// Checks the values of the numeric columns that get another type, in one scan of the table or of its `conversion`.
///
/// Returns the query of the rows that readers will get, if it rounds some values.
pub(super) async fn check_numbers(
    session: &mut Session<'_>,
    table: &Table,
    spec: &TableSpec,
    actions: &[Action],
    conversion: Option<&str>,
) -> Result<Option<String>> {
    let (mut tests, mut rounded) = (Vec::new(), HashMap::new());
    for name in visible_columns(&table.spec) {
        let [Some(old), Some(new)] = [&table.spec, spec].map(|spec| ColumnType::of(spec, &name)) else { continue };
        let has_using = actions.iter().any(|action| matches!(action, Action::SetType { column, using: Some(_), .. } if *column == name));
        let column = quoted(&name);
        let beyond = match (old.sql.filter(|_| !has_using), new.sql) {
            (old, new) if old == new => continue,
            (Some(SqlType::Real), None) if old.stored == new.stored => {
                session.outcome.notices.push(format!("the values of {column} keep their digits: 1.1 does not become 1.100000023841858"));
                continue;
            }
            (Some(SqlType::Smallint), Some(SqlType::Integer)) => continue,
            (_, Some(SqlType::Smallint)) => format!("{column} NOT BETWEEN {} AND {}", i16::MIN, i16::MAX),
            (_, Some(SqlType::Integer)) => format!("{column} NOT BETWEEN {} AND {}", i32::MIN, i32::MAX),
            (_, Some(SqlType::Real)) => {
                rounded.insert(name, format!("CAST({column} AS real)"));
                // The cast fails for a value that readers could not get.
                format!("CAST({column} AS real) IS NULL AND {column} IS NOT NULL")
            }
            _ => continue,
        };
        tests.push((column, beyond));
    }
    let from = conversion.map_or_else(|| sql_name(&table.name), |query| format!("({query})"));
    for (column, problem) in columns_beyond(session, &from, tests).await? {
        let message = format!("column {column} {problem} beyond its new type: correct them, or choose a wider type");
        if spec.strict_types {
            return Err(Reason::NumericValueOutOfRange.error(message));
        }
        session.outcome.notices.push(message);
    }
    Ok((!rounded.is_empty()).then(|| query(&from, &table.spec, rounded)))
}

/// The columns whose condition holds for some row, each with how certain that is.
async fn columns_beyond(session: &Session<'_>, from: &str, tests: Vec<(String, String)>) -> Result<Vec<(String, &'static str)>> {
    if tests.is_empty() {
        return Ok(Vec::new());
    }
    let flags = Vec::from_iter(tests.iter().map(|(_, test)| format!("CASE WHEN bool_or({test}) THEN 't' ELSE 'f' END")));
    let sql = format!("SELECT concat({}) FROM {from} AS {}", flags.join(", "), quoted(ROW));
    let columns = tests.into_iter().map(|(column, _)| column);
    match session.value(&sql, ValueType::String).await {
        Err(e) if e.kind == ErrorKind::PermissionDenied => Ok(columns.map(|column| (column, "may have values")).collect()),
        found => {
            let flags = found?.as_ref().map(Value::to_text).unwrap_or_default();
            Ok(columns.zip(flags.chars()).filter(|(_, flag)| *flag == 't').map(|(column, _)| (column, "has values")).collect())
        }
    }
}
