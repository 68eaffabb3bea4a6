//! The table that a definition makes: columns, types and row key.

use super::column_type::{accepts, stored_type, type_family};
use super::session::Plans;
use super::{expectations, references};
use crate::analysis::lineage::ColumnRef;
use crate::artifact::OutputColumn;
use crate::definition::fold::{MergeColumn, MergeRules, Part};
use crate::definition::problem::KeyError;
use crate::definition::row_test::RowTest;
use crate::definition::{ColumnTest, Definition, RangeSpec, StrategySpec};
use common::schema::{ColumnSpec, DATA_FAMILY, FamilySpec, GcRule, KeyPartSpec, PartRole, TableSpec, VIEW_KEY_PART};
use common::time::parse_duration;
use common::value::ValueType;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;
use sql_dialect::declared::stored_result_type;
use std::collections::BTreeSet;
use std::time::Duration;

/// The hidden key part that keeps rows apart which no declared key tells apart.
pub const TIE_PART: &str = "_tie";
/// The hidden key part that holds the bucket of a salt.
const SALT_PART: &str = "_salt";

/// A column of the plan's result, with whether it may be null.
#[derive(Clone, Debug)]
pub(super) struct Column {
    pub name: String,
    pub ty: ValueType,
    pub nullable: bool,
}

/// The result's columns in order.
pub(super) fn columns(definition: &Definition, schema: &DFSchema) -> Result<Vec<Column>, KeyError> {
    // Lineage, keys and time bounds find a column by its position, so the columns of tests must come last.
    if let Some([early, _]) = schema.fields().array_windows().find(|[a, b]| is_test_column(a.name()) && !is_test_column(b.name())) {
        return Err(("sql", format!("the name of output column '{}' is reserved for data tests: rename it with AS", early.name())));
    }
    let mut names = BTreeSet::new();
    let columns = schema.fields().iter().filter(|field| !is_test_column(field.name())).map(|field| {
        let refused = |hint| ("sql", format!("output column '{}' is of type {}: {hint}", field.name(), type_family(field)));
        let ty = stored_type(field, definition.sql_types).map_err(refused)?;
        if !names.insert(field.name().as_str()) {
            return Err(("sql", format!("two output columns are called '{}': name one with AS", field.name())));
        }
        column(definition, field, ty)
    });
    let columns: Vec<_> = columns.collect::<Result<_, _>>()?;
    match definition.columns.keys().find(|name| !columns.iter().any(|c| c.name == **name)) {
        Some(name) => Err(("columns", unknown("columns", name, &columns))),
        None => Ok(columns),
    }
}

/// Gives the table the SQL types and the column order of its query, where the definition asks for them.
pub(super) fn keep_presentation(definition: &Definition, plans: &Plans, spec: &mut TableSpec) {
    for (at, field) in
        plans.analyzed.schema().fields().iter().enumerate().filter(|_| definition.sql_types || definition.unique_index.is_some())
    {
        let Some(stored) = spec.type_of(field.name()) else { continue };
        let ty = stored_result_type(&plans.planned, at, field).filter(|ty| definition.sql_types && ty.fits(stored));
        spec.sql_types.extend(ty.map(|ty| (field.name().clone(), ty)));
        spec.column_order.extend(definition.unique_index.as_ref().map(|_| field.name().clone()));
    }
}

fn is_test_column(column: &str) -> bool {
    references::is_test_column(column) || expectations::is_test_column(column)
}

fn column(definition: &Definition, field: &Field, ty: ValueType) -> Result<Column, KeyError> {
    let declared = definition.columns.get(field.name()).and_then(|c| c.ty);
    let name = field.name();
    if definition.time_column.as_ref() == Some(name) && matches!(field.data_type(), DataType::Timestamp(_, Some(_))) {
        return Err(("sql", format!("output column '{name}' is of type {}: cast it to timestamp, which is in UTC", field.data_type())));
    }
    match declared {
        Some(want) if !accepts(want, ty) && !field.data_type().is_null() => {
            Err(("columns", format!("column '{name}' is declared {want} but the SQL gives {ty}: cast it")))
        }
        _ => Ok(Column { name: name.clone(), ty: declared.unwrap_or(ty), nullable: field.is_nullable() }),
    }
}

fn unknown(what: &str, name: &str, columns: &[Column]) -> String {
    let names: Vec<_> = columns.iter().map(|c| c.name.as_str()).collect();
    format!("{what}: '{name}' is not an output column; there are {}", names.join(", "))
}

pub(super) fn find<'a>(key: &'static str, what: &str, name: &str, columns: &'a [Column]) -> Result<&'a Column, KeyError> {
    columns.iter().find(|c| c.name == name).ok_or_else(|| (key, unknown(what, name, columns)))
}

/// The table's spec, and the rules if it is a merge.
pub(super) fn table(definition: &Definition, columns: &[Column]) -> Result<(TableSpec, Option<MergeRules>), KeyError> {
    let merge = match &definition.strategy {
        StrategySpec::Merge(_) => Some(merge_rules(definition, columns)?),
        _ => None,
    };
    if let Some(scd2) = definition.scd2() {
        for name in scd2.key.iter().chain(scd2.listed()) {
            find("strategy", "strategy.scd2", name, columns)?;
        }
        if let Some(name) = &scd2.updated_at {
            let ty = find("strategy", "strategy.scd2.updated_at", name, columns)?.ty;
            if !matches!(ty, ValueType::Timestamp | ValueType::Date) {
                return Err(("strategy", format!("strategy.scd2.updated_at: '{name}' is of type {ty}: cast it to timestamp")));
            }
        }
    }
    let mut spec = TableSpec {
        description: definition.description.clone(),
        key: key(definition, columns, merge.as_ref())?,
        undeclared: Some("none".into()),
        history: definition.history.clone(),
        read_replicas: definition.read_replicas,
        indexes: definition.indexes.clone(),
        ..TableSpec::named(&definition.name)
    };
    let in_key: BTreeSet<_> = spec.key.iter().map(|p| p.name.clone()).collect();
    let data = |name: &str, ty| ColumnSpec { name: name.into(), ty, family: DATA_FAMILY.into(), qualifier: None };
    match &merge {
        Some(rules) => {
            for c in &rules.columns {
                let ty = c.rule.output(find("strategy", "strategy.merge.columns", &c.name, columns)?.ty);
                let ty = ty.map_err(|e| ("strategy", format!("strategy: column '{}': {e}", c.name)))?;
                spec.columns.push(data(&c.name, ty));
            }
            if definition.window.is_some() {
                spec.families.insert(Part::FAMILY.into(), FamilySpec { gc: None, hidden: true, value_type: None });
            }
        }
        None => {
            let keep = definition.keep.as_deref().and_then(|text| parse_duration(text).ok());
            // Cells then carry the time of their row.
            spec.families
                .extend(keep.map(|keep| (DATA_FAMILY.to_owned(), FamilySpec { gc: Some(aged(keep)), hidden: false, value_type: None })));
            spec.columns = columns.iter().filter(|c| !in_key.contains(&c.name)).map(|c| data(&c.name, c.ty)).collect();
            spec.time_column.clone_from(&definition.time_column);
        }
    }
    if let Some(name) = &definition.time_column {
        let column = find("time_column", "time_column", name, columns)?;
        if !matches!(column.ty, ValueType::Timestamp | ValueType::Date) {
            return Err(("time_column", format!("time_column '{name}' is of type {}: it must be timestamp or date", column.ty)));
        }
    }
    spec.check().map_err(|e| {
        (["history", "read_replicas", "indexes"].into_iter().find(|key| e.subject.as_deref() == Some(*key)).unwrap_or("key"), e.message)
    })?;
    Ok((spec, merge))
}

fn aged(keep: Duration) -> GcRule {
    GcRule::Union(vec![GcRule::default(), GcRule::MaxAgeSeconds(keep.as_secs())])
}

fn merge_rules(definition: &Definition, columns: &[Column]) -> Result<MergeRules, KeyError> {
    let StrategySpec::Merge(merge) = &definition.strategy else { return Err(("strategy", "the strategy is not merge".into())) };
    if let Some(order_by) = &merge.order_by {
        find("strategy", "strategy.merge.order_by", order_by, columns)?;
    }
    for name in merge.columns.keys() {
        find("strategy", "strategy.merge.columns", name, columns)?;
        if merge.key.contains(name) {
            return Err(("strategy", format!("strategy: '{name}' is in the merge key and has a rule: remove one")));
        }
    }
    let by_name = |c: &&Column| merge.columns.get(&c.name).map(|&rule| MergeColumn { name: c.name.clone(), rule });
    // The result's order, so that the definition's map order does not matter.
    let rules: Vec<_> = columns.iter().filter_map(|c| by_name(&c)).collect();
    let used = |c: &&Column| {
        let is_time = definition.window.is_some() && definition.time_column.as_ref() == Some(&c.name);
        merge.key.contains(&c.name) || merge.columns.contains_key(&c.name) || merge.order_by.as_ref() == Some(&c.name) || is_time
    };
    match columns.iter().find(|c| !used(c)) {
        Some(c) => Err((
            "strategy",
            format!("strategy: column '{}' has no merge rule: add one to strategy.merge.columns, or do not select it", c.name),
        )),
        None => Ok(MergeRules { key: merge.key.clone(), order_by: merge.order_by.clone(), columns: rules }),
    }
}

fn key(definition: &Definition, columns: &[Column], merge: Option<&MergeRules>) -> Result<Vec<KeyPartSpec>, KeyError> {
    if definition.is_view() {
        return Ok(vec![hidden(VIEW_KEY_PART, ValueType::Bytes, PartRole::Declared)]);
    }
    let (salt, mut words) = definition.key.parts().map_err(|e| ("key", format!("key: {e}")))?;
    if let (Some(merge), true) = (merge, words.is_empty()) {
        words.clone_from(&merge.key);
    }
    if words.is_empty() {
        words.clone_from(&definition.key.unique);
    }
    // With the time in the key, a run reads only the stored rows of its windows.
    if words.is_empty() && definition.window.is_some() {
        words.extend(definition.time_column.clone());
    }
    let mut parts = Vec::from_iter(salt.map(|salt| hidden(SALT_PART, ValueType::Int64, PartRole::Salt(salt))));
    for words in &words {
        parts.push(part(definition, words, columns)?);
    }
    let unique = merge.map_or(&definition.key.unique, |merge| &merge.key);
    for name in unique {
        find("key", "key.unique", name, columns)?;
        if !parts.iter().any(|p| p.name == *name) {
            parts.push(KeyPartSpec { role: PartRole::Unique, ..part(definition, name, columns)? });
        }
    }
    parts.extend(unique.is_empty().then(|| hidden(TIE_PART, ValueType::Bytes, PartRole::Declared)));
    Ok(parts)
}

fn hidden(name: &str, ty: ValueType, role: PartRole) -> KeyPartSpec {
    KeyPartSpec { name: name.into(), ty, descending: false, nullable: false, hidden: true, role }
}

/// `column`, `column desc` or `column asc`.
fn part(definition: &Definition, words: &str, columns: &[Column]) -> Result<KeyPartSpec, KeyError> {
    let mut split = words.split_whitespace();
    let (name, order) = (split.next().unwrap_or_default(), split.next());
    let descending = match (order, split.next()) {
        (None | Some("asc"), None) => false,
        (Some("desc"), None) => true,
        _ => return Err(("key", format!("key: '{words}': write a column, or a column and desc"))),
    };
    let column = find("key", "key", name, columns)?;
    // A row without a time fails the run, so the time column is never null.
    let is_time = definition.time_column.as_deref() == Some(name);
    // The key of an scd2 table does not depend on inferred nullability, so that an edit of its SQL keeps the table.
    let nullable = definition.scd2().map_or(column.nullable && !is_time, |scd2| name != scd2.valid_from());
    Ok(KeyPartSpec { name: name.into(), ty: column.ty, descending, nullable, hidden: false, role: PartRole::Declared })
}

pub(super) fn tests(definition: &Definition, columns: &[Column], is_embedded: bool) -> Result<Vec<RowTest>, KeyError> {
    let mut out = Vec::new();
    for (column, rule) in &definition.columns {
        for test in &rule.tests {
            out.push(match test {
                ColumnTest::NotNull => RowTest::NotNull { column: column.clone() },
                ColumnTest::Unique => RowTest::Unique { column: published(definition, column)? },
                ColumnTest::AcceptedValues(values) => accepted(column, find("columns", "columns", column, columns)?.ty, values)?,
                ColumnTest::Range(range) => self::range(column, find("columns", "columns", column, columns)?.ty, range)?,
                ColumnTest::References(_) => continue,
            });
        }
    }
    out.extend(references::tests(definition, is_embedded));
    out.extend(expectations::tests(definition, &columns.iter().map(|c| c.name.as_str()).collect::<Vec<_>>(), is_embedded));
    Ok(out)
}

/// Warns of tests that give numbers for a column of text. Text has another order, and YAML drops the spelling of a fraction.
pub(super) fn test_warnings(definition: &Definition, columns: &[Column]) -> Vec<String> {
    let texts = columns.iter().filter(|column| column.ty == ValueType::String);
    let tests = texts
        .filter_map(|c| Some((&c.name, definition.columns.get(&c.name)?)))
        .flat_map(|(name, rule)| rule.tests.iter().map(move |t| (name, t)));
    let warning = |(column, test): (&String, &ColumnTest)| match test {
        ColumnTest::Range(range) if range.min.iter().chain(&range.max).any(serde_json::Value::is_number) => Some(format!(
            "columns: {column}: range compares it as text, in which '1000' is less than '9': cast it to a number, or quote the bounds"
        )),
        ColumnTest::AcceptedValues(values) if values.iter().any(serde_json::Value::is_f64) => {
            Some(format!("columns: {column}: accepted_values compares it as text, and YAML reads 1.10 as 1.1: quote the values"))
        }
        _ => None,
    };
    tests.filter_map(warning).collect()
}

/// A column that readers see: a merge folds its rows, so of others there is nothing to compare.
fn published(definition: &Definition, column: &str) -> Result<String, KeyError> {
    match &definition.strategy {
        StrategySpec::Merge(m) if !m.key.iter().any(|k| k == column) && !m.columns.contains_key(column) => {
            Err(("columns", format!("columns: {column}: unique: the merge does not publish it: add it to strategy.merge.columns")))
        }
        _ => Ok(column.to_owned()),
    }
}

fn range(column: &str, ty: ValueType, range: &RangeSpec) -> Result<RowTest, KeyError> {
    let wrong = |e: String| ("columns", format!("columns: {column}: range: {e}"));
    let end = |value: &Option<serde_json::Value>| match value {
        None => Ok(None),
        Some(value) => text(column, value).map(Some),
    };
    let (min, max) = (end(&range.min)?, end(&range.max)?);
    if min.is_none() && max.is_none() {
        return Err(wrong("give min, max, or both".into()));
    }
    let test = RowTest::Range { column: column.to_owned(), min, max };
    test.check(ty).map_err(wrong)?;
    Ok(test)
}

fn accepted(column: &str, ty: ValueType, values: &[serde_json::Value]) -> Result<RowTest, KeyError> {
    let canonical = |text: String| if ty == ValueType::Uuid { text.to_ascii_lowercase() } else { text };
    let values = values.iter().map(|value| text(column, value).map(canonical)).collect::<Result<_, _>>()?;
    let test = RowTest::AcceptedValues { column: column.to_owned(), values };
    test.check(ty).map_err(|e| ("columns", format!("columns: {column}: accepted_values: {e}")))?;
    Ok(test)
}

fn text(column: &str, value: &serde_json::Value) -> Result<String, KeyError> {
    match value {
        serde_json::Value::String(s) => Ok(s.clone()),
        serde_json::Value::Number(n) => Ok(n.to_string()),
        serde_json::Value::Bool(b) => Ok(b.to_string()),
        other => Err(("columns", format!("columns: {column}: {other} is not text, a number or a boolean"))),
    }
}

/// What a run casts each column to, and what it is made of.
pub(super) fn outputs(columns: &[Column], from: Vec<Vec<ColumnRef>>, tags: Vec<Vec<String>>) -> Vec<OutputColumn> {
    let all = columns.iter().zip(from).zip(tags);
    all.map(|((c, from), tags)| OutputColumn { name: c.name.clone(), ty: c.ty, tags, from }).collect()
}
