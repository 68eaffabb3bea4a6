//! The functions `json_keys`, `json_array_length`, `json_array_elements` and `json_array_elements_text`.

use super::get::document_type;
use common::value::documents::{as_text, elements, names};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array, ListBuilder, StringBuilder};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, plan_err};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF};
use sql_dialect::scalar::Scalar;
use std::borrow::Cow;
use std::sync::Arc;

/// Functions of one document that look at all its members or elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ListFunction {
    /// `json_keys`: an object's names; none for other documents.
    Keys,
    /// `json_array_length`: the number of elements; 0 for other documents.
    Length,
    /// `json_array_elements`: the elements as JSON text; null for other documents.
    Elements,
    /// `json_array_elements_text`: the elements as SQL text; null for other documents.
    ElementTexts,
}

pub(super) fn functions() -> Vec<ScalarUDF> {
    vec![
        ListFunction::Keys.named("json_keys").with_aliases(["json_object_keys"]),
        ListFunction::Length.named("json_array_length"),
        ListFunction::Elements.named("json_array_elements"),
        ListFunction::ElementTexts.named("json_array_elements_text"),
    ]
}

fn coerce(name: &str, types: &[DataType]) -> Result<Vec<DataType>> {
    let [one] = types else { return plan_err!("{name} takes one document") };
    let Some(ty) = document_type(one) else { return plan_err!("{name} reads JSON text or a map of undeclared attributes, not {one}") };
    Ok(vec![ty])
}

impl ListFunction {
    fn named(self, name: &'static str) -> ScalarUDF {
        let kernel = move |args: ScalarFunctionArgs| {
            let documents = args.args[0].to_array(args.number_rows)?;
            Ok(ColumnarValue::Array(if self == Self::Length { lengths(&documents) } else { self.lists(&documents) }))
        };
        let result = if self == Self::Length { DataType::Int64 } else { DataType::new_list(DataType::Utf8, true) };
        Scalar::new(name, kernel).coerces(move |types| coerce(name, types)).returns(result).into()
    }

    fn lists(self, documents: &ArrayRef) -> ArrayRef {
        let mut out = ListBuilder::new(StringBuilder::new());
        for row in 0..documents.len() {
            match (!documents.is_null(row)).then(|| self.list(documents, row)).flatten() {
                Some(list) => {
                    list.into_iter().for_each(|text| out.values().append_option(text));
                    out.append(true);
                }
                None => out.append(false),
            }
        }
        Arc::new(out.finish())
    }

    fn list(self, documents: &ArrayRef, row: usize) -> Option<Vec<Option<Cow<'_, str>>>> {
        if let DataType::Map(..) = documents.data_type() {
            let maps = documents.as_map();
            let (from, to) = (maps.value_offsets()[row] as usize, maps.value_offsets()[row + 1] as usize);
            let keys = maps.keys().as_string::<i32>();
            return (self == Self::Keys).then(|| (from..to).map(|i| Some(Cow::Borrowed(keys.value(i)))).collect());
        }
        let document = documents.as_string::<i32>().value(row);
        match self {
            Self::Keys => Some(names(document).unwrap_or_default().into_iter().map(|n| Some(Cow::Owned(n))).collect()),
            Self::ElementTexts => Some(elements(document)?.into_iter().map(as_text).collect()),
            _ => Some(elements(document)?.into_iter().map(|e| Some(Cow::Borrowed(e))).collect()),
        }
    }
}

fn lengths(documents: &ArrayRef) -> ArrayRef {
    let length = |document: Option<&str>| document.map(|d| elements(d).map_or(0, |e| e.len() as i64));
    match documents.data_type() {
        DataType::Utf8 => Arc::new(documents.as_string::<i32>().iter().map(length).collect::<Int64Array>()),
        // A map stands for an object.
        _ => Arc::new((0..documents.len()).map(|i| (!documents.is_null(i)).then_some(0)).collect::<Int64Array>()),
    }
}
