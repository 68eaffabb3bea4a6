//! `ALTER COLUMN … TYPE`: decides whether stored values must change, and writes the query that converts them.

use super::renames::sql_name;
use common::schema::{SqlType, Table, TableSpec};
use common::value::ValueType;
use common::{Reason, Result};
use query::client::PgType;
use sql_dialect::ddl::{Action, ColumnType, quoted, visible_columns};
use sql_dialect::lexer::tokens;

/// The alias of the table.
const ROW: &str = "$row";

/// The SQL that converts a value for a column. Tablets check lengths, where a cast would cut the text.
pub(super) fn cast(value: &str, ty: ColumnType) -> String {
    let target = match (ty.sql, ty.stored) {
        (Some(SqlType::Char(_)), _) => return format!("rtrim(CAST({value} AS text))"),
        (Some(SqlType::Time(_)), _) => "time".to_owned(),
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

/// The query of the converted rows, or `None` if the stored ones stay. `spec` is that after the actions.
pub(super) fn conversion(table: &Table, spec: &TableSpec, actions: &[Action], is_utc: bool) -> Result<Option<String>> {
    let refuse = |why: String| Err(Reason::FeatureNotSupported.error(why));
    let mut converted = std::collections::HashMap::new();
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
    let item = |name: String| format!("{} AS {}", converted.remove(&name).unwrap_or_else(|| quoted(&name)), quoted(&name));
    Ok(Some(format!(
        "SELECT {} FROM {} AS {}",
        Vec::from_iter(visible_columns(spec).into_iter().map(item)).join(", "),
        sql_name(&table.name),
        quoted(ROW)
    )))
}
