//! The columns that discovery proposes for a schema.

use common::value::ValueType;
use std::collections::BTreeMap;

/// The levels of nested records whose fields become columns, as for JSON documents.
const MAX_DEPTH: usize = 3;
const MAX_COLUMNS: usize = 200;

/// Dotted paths with their types.
pub(crate) type Columns = Vec<(String, ValueType)>;

/// One node of a schema.
pub(super) enum Shape<T> {
    Scalar(ValueType),
    Record(Vec<(String, T)>),
}

/// The columns of a record, or of its field `within`.
pub(super) fn columns<T>(root: T, within: Option<&str>, shape: &impl Fn(T) -> Shape<T>) -> Columns {
    let mut found = Vec::new();
    match (shape(root), within) {
        (Shape::Scalar(_), _) => {}
        (Shape::Record(fields), None) => add(fields, "", MAX_DEPTH, shape, &mut found),
        (Shape::Record(fields), Some(member)) => {
            found.extend(fields.into_iter().filter(|(name, _)| name == member).flat_map(|(_, inner)| columns(inner, None, shape)));
        }
    }
    found
}

/// The type of the scalar at a path.
pub(super) fn type_at<T>(node: T, path: &[String], shape: &impl Fn(T) -> Shape<T>) -> Option<ValueType> {
    match (shape(node), path.split_first()) {
        (Shape::Scalar(ty), None) => Some(ty),
        (Shape::Record(fields), Some((first, rest))) => type_at(fields.into_iter().find(|(name, _)| name == first)?.1, rest, shape),
        _ => None,
    }
}

/// The names of a record's fields, each with its number if the format has one.
pub(super) type Fields = BTreeMap<String, Option<u32>>;

/// The fields of the record at a path.
pub(super) fn fields_at<T>(node: T, path: &[String], shape: &impl Fn(T) -> Shape<T>) -> Option<Fields> {
    let Shape::Record(fields) = shape(node) else { return None };
    match path.split_first() {
        None => Some(fields.into_iter().map(|(name, _)| (name, None)).collect()),
        Some((first, rest)) => fields_at(fields.into_iter().find(|(name, _)| name == first)?.1, rest, shape),
    }
}

fn add<T>(fields: Vec<(String, T)>, prefix: &str, depth: usize, shape: &impl Fn(T) -> Shape<T>, found: &mut Columns) {
    for (name, node) in fields.into_iter().filter(|(name, _)| !name.is_empty() && !name.contains('.')) {
        match shape(node) {
            _ if found.len() >= MAX_COLUMNS => return,
            Shape::Record(inner) if depth > 1 && !inner.is_empty() => add(inner, &format!("{prefix}{name}."), depth - 1, shape, found),
            Shape::Record(_) => found.push((format!("{prefix}{name}"), ValueType::Json)),
            Shape::Scalar(ty) => found.push((format!("{prefix}{name}"), ty)),
        }
    }
}
