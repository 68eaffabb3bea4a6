//! Type marks: the field metadata that tells JSON and UUIDs from text, and the same for the elements of a list.
//!
//! A stored list has the mark on its element field, which is part of its Arrow type. DataFusion's list functions drop that mark, and a
//! type cannot change once a query is planned. So a computed list has the mark on its own field, until it reaches the result.

use super::row_function::is_text;
use crate::scalar::Scalar;
use common::value::{ValueType, arrow_field, is_json, is_uuid};
use datafusion::arrow::array::make_array;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use std::collections::HashMap;
use std::sync::Arc;

/// Field metadata that names the type of a computed list's elements.
const ELEMENTS_KEY: &str = "stele:elements";

/// A type whose values are text in Arrow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Mark {
    Json,
    Uuid,
}

impl Mark {
    const ALL: [Self; 2] = [Self::Json, Self::Uuid];

    /// The mark of a text, or of the texts in a list of any depth.
    pub(super) fn of(field: &Field) -> Option<Self> {
        match field.data_type() {
            ty if !holds_text(ty) => None,
            DataType::List(element) => Self::of_computed_list(field).or_else(|| Self::of(element)),
            _ if is_json(field) => Some(Self::Json),
            _ => is_uuid(field).then_some(Self::Uuid),
        }
    }

    pub(super) fn of_computed_list(field: &Field) -> Option<Self> {
        let name = field.metadata().get(ELEMENTS_KEY)?;
        Self::ALL.into_iter().find(|mark| mark.value_type().name() == name)
    }

    fn value_type(self) -> ValueType {
        if self == Self::Json { ValueType::Json } else { ValueType::Uuid }
    }

    /// The function that marks a text or a list without checking it.
    pub(super) fn marker(self, is_list: bool) -> &'static str {
        match (self, is_list) {
            (Self::Json, false) => "as_json",
            (Self::Json, true) => "as_json_list",
            (Self::Uuid, false) => "as_uuid",
            (Self::Uuid, true) => "as_uuid_list",
        }
    }

    pub(super) fn is_marker(function: &str) -> bool {
        Self::ALL.iter().any(|mark| [mark.marker(false), mark.marker(true)].contains(&function))
    }

    /// The type of a stored list with the depth of `list`.
    pub(super) fn stored_type(self, list: &DataType) -> DataType {
        match list {
            DataType::List(inner) if !is_text(inner.data_type()) => DataType::new_list(self.stored_type(inner.data_type()), true),
            _ => DataType::List(Arc::new(arrow_field(Field::LIST_FIELD_DEFAULT_NAME, self.value_type(), true))),
        }
    }
}

/// Whether a type is text, or a list of any depth of text.
pub(super) fn holds_text(ty: &DataType) -> bool {
    if let DataType::List(element) = ty { holds_text(element.data_type()) } else { is_text(ty) }
}

pub(super) fn functions() -> impl Iterator<Item = ScalarUDF> {
    let lists = Mark::ALL.map(|mark| Scalar::identity(mark.marker(true)).arity(1).returns_field(move |args| marked_list(mark, args)));
    lists.into_iter().chain([Scalar::new("with_json_fields", with_json_fields).returns_field(marked_struct)]).map(ScalarUDF::from)
}

fn marked_list(mark: Mark, args: ReturnFieldArgs) -> Result<Field> {
    let metadata = HashMap::from([(ELEMENTS_KEY.to_owned(), mark.value_type().name().to_owned())]);
    Ok(Field::new("", args.arg_fields[0].data_type().clone(), true).with_metadata(metadata))
}

fn marked_struct(args: ReturnFieldArgs) -> Result<Field> {
    let DataType::Struct(fields) = args.arg_fields[0].data_type() else { return Ok(Field::clone(&args.arg_fields[0])) };
    let is_named = |field: &Field| args.scalar_arguments.iter().flatten().any(|name| name.try_as_str() == Some(Some(field.name())));
    let fields = fields.iter().map(|field| match is_named(field) && *field.data_type() == DataType::Utf8 {
        true => Arc::new(arrow_field(field.name(), ValueType::Json, true)),
        false => field.clone(),
    });
    Ok(Field::new("", DataType::Struct(fields.collect()), true))
}

/// `with_json_fields(row, 'a', 'b')` returns a struct as it is, with the JSON mark on the named fields.
fn with_json_fields(args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let rows = args.args[0].to_array(args.number_rows)?.to_data().into_builder().data_type(args.return_type().clone());
    Ok(ColumnarValue::Array(make_array(rows.build()?)))
}
