//! JSON functions, and the functions behind the JSON operators. A document is JSON text or a map of undeclared attributes.

use super::document::{Jsonb, element, elements, excerpt, jsonb_text, key, member, members, position, quote, unquote, validate};
use super::marks::Mark;
use super::row_function::Param::{Any, Document, Key, Text, Texts};
use super::row_function::{Out, Returns, Row, RowFunction, function};
use super::values::{json_of, jsons_of, list_at, text_list, text_of};
use crate::error::{sql_err, sql_error};
use crate::scalar::Scalar;
use bigdecimal::RoundingMode;
use common::value::is_json;
use datafusion::arrow::array::{Array, AsArray, StringArray};
use datafusion::arrow::compute;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF};
use std::borrow::Cow;

pub(super) fn functions() -> Vec<RowFunction> {
    [casts(), accessors(), operators(), constructors()].into_iter().flatten().collect()
}

/// `jsonb_normalized(document)` has the field of its argument. Unlike a cast, it passes on a text that is no valid `jsonb`.
pub(super) fn normalizer() -> ScalarUDF {
    ScalarUDF::from(Scalar::new("jsonb_normalized", normalize).arity(1))
}

fn normalize(args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let texts = compute::cast(args.args[0].to_array(args.number_rows)?.as_ref(), &DataType::Utf8)?;
    let normalized = |text: &str| jsonb_text(text).unwrap_or_else(|| text.to_owned());
    let documents: StringArray = texts.as_string::<i32>().iter().map(|text| text.map(normalized)).collect();
    Ok(ColumnarValue::Array(compute::cast(&documents, args.return_type())?))
}

/// With a second argument, a cast gives null for invalid input.
fn casts() -> Vec<RowFunction> {
    vec![
        function("json_in", &[Document, Any], Returns::Json, |row| {
            let text = document(row, 0)?;
            let checked = validate(&text).map(|_| ());
            cast_result(row, checked.map(|()| Out::Text(text)))
        })
        .requiring(1),
        function("jsonb_in", &[Document, Any], Returns::Json, |row| cast_result(row, jsonb(row, 0).map(|value| written(&value))))
            .requiring(1),
        function("json_list_in", &[Texts, Any], Returns::Texts, |row| cast_elements(row, |text| validate(text).map(|_| text.to_owned())))
            .requiring(1),
        function("jsonb_list_in", &[Texts, Any], Returns::Texts, |row| cast_elements(row, |text| Ok(Jsonb::parse(text)?.to_string())))
            .requiring(1),
        function("as_json", &[Text], Returns::Json, |row| Ok(Out::text(row.text(0)))),
        function("json_number_text", &[Document], Returns::Text, |row| number_text(row, false)),
        function("json_integer_text", &[Document], Returns::Text, |row| number_text(row, true)),
        function("json_valid", &[Document], Returns::Bool, |row| Ok(Out::Bool(validate(&document(row, 0)?).is_ok()))),
    ]
}

fn accessors() -> Vec<RowFunction> {
    vec![
        function("json_get", &[Document, Key], Returns::Json, |row| Ok(get(row).map_or(Out::Null, Out::text))).operator("->"),
        function("json_get_text", &[Document, Key], Returns::Text, |row| Ok(get(row).and_then(unquote).map_or(Out::Null, Out::Text)))
            .operator("->>"),
        function("json_get_path", &[Document, Texts], Returns::Json, |row| at_path(row, &text_list(row, 1)?, Form::Json)).operator("#>"),
        function("json_get_path_text", &[Document, Texts], Returns::Text, |row| at_path(row, &text_list(row, 1)?, Form::Text))
            .operator("#>>"),
        function("json_extract_path", &[Document, Text], Returns::Json, |row| at_path(row, &rest(row), Form::Json)).variadic(),
        function("json_extract_path_text", &[Document, Text], Returns::Text, |row| at_path(row, &rest(row), Form::Text)).variadic(),
        function("json_extract", &[Document, Key], Returns::Json, |row| extract(row, Form::Json)),
        function("json_extract_string", &[Document, Key], Returns::Text, |row| extract(row, Form::Text)),
        function("json_extract_scalar", &[Document, Key], Returns::Text, |row| extract(row, Form::Scalar)).requiring(1),
        function("jsonb_part_text", &[Text], Returns::Text, |row| Ok(part_text(row.text(0)).map_or(Out::Null, Out::Text))),
        function("json_typeof", &[Document], Returns::Text, |row| Ok(Out::text(type_name(validate(&document(row, 0)?)?)))),
        function("jsonb_array_length", &[Document], Returns::Int, |row| Ok(Out::count(array(&document(row, 0)?)?.len()))),
        function("jsonb_array_elements", &[Document], Returns::Texts, |row| {
            let text = document(row, 0)?;
            let items = array(&text)?;
            Ok(Out::Texts(items.into_iter().map(|item| Some(item.to_owned())).collect()))
        }),
        function("jsonb_array_elements_text", &[Document], Returns::Texts, |row| {
            let text = document(row, 0)?;
            let items = array(&text)?;
            Ok(Out::Texts(items.into_iter().map(|item| unquote(item).map(Cow::into_owned)).collect()))
        }),
        function("jsonb_object_keys", &[Document], Returns::Texts, |row| match jsonb(row, 0)? {
            Jsonb::Object(object) => Ok(Out::Texts(object.into_keys().map(|(_, name)| Some(name)).collect())),
            _ => sql_err!(InvalidParameterValue, "jsonb_object_keys takes an object: check jsonb_typeof first"),
        }),
        // The columns of `json_each` and `json_each_text`.
        function("json_each_keys", &[Document], Returns::Texts, |row| each(row, |name, _| Some(name.to_owned()))),
        function("json_each_values", &[Document], Returns::Texts, |row| each(row, |_, value| Some(value.to_owned()))),
        function("json_each_texts", &[Document], Returns::Texts, |row| each(row, |_, value| unquote(value).map(Cow::into_owned))),
    ]
}

fn operators() -> Vec<RowFunction> {
    vec![
        function("jsonb_contains", &[Document, Document], Returns::Bool, |row| Ok(Out::Bool(jsonb(row, 0)?.contains(&jsonb(row, 1)?)))),
        function("jsonb_exists", &[Document, Text], Returns::Bool, |row| Ok(Out::Bool(jsonb(row, 0)?.has(row.text(1))))),
        function("jsonb_exists_any", &[Document, Texts], Returns::Bool, |row| Ok(Out::Bool(existing(row)?.contains(&true)))),
        function("jsonb_exists_all", &[Document, Texts], Returns::Bool, |row| Ok(Out::Bool(!existing(row)?.contains(&false)))),
        function("jsonb_concat", &[Document, Document], Returns::Json, |row| Ok(written(&jsonb(row, 0)?.concat(jsonb(row, 1)?)))),
        function("jsonb_delete", &[Document, Key], Returns::Json, delete),
        function("jsonb_strip_nulls", &[Document], Returns::Json, |row| Ok(written(&jsonb(row, 0)?.apply(strip_nulls)))),
        function("jsonb_nullif", &[Document, Document], Returns::Json, |row| {
            let canonical = |arg| jsonb(row, arg).map(|value| value.apply(strip_zeros).to_string());
            Ok(if row.is_null(0) || (!row.is_null(1) && canonical(0)? == canonical(1)?) { Out::Null } else { Out::Text(document(row, 0)?) })
        })
        .called_on_null(),
        // Equal `jsonb` values have equal text here.
        function("jsonb_cmp", &[Document, Document], Returns::Int, |row| Ok(Out::Int(jsonb(row, 0)?.compare(&jsonb(row, 1)?) as i64))),
        function("jsonb_canonical", &[Document], Returns::Text, |row| Ok(written(&jsonb(row, 0)?.apply(strip_zeros)))),
    ]
}

fn constructors() -> Vec<RowFunction> {
    vec![
        function("to_json", &[Any], Returns::Json, |row| Ok(Out::text(json_arg(row, 0)?))),
        function("json_build_array", &[Any], Returns::Json, |row| {
            let items = (0..row.count()).map(|arg| json_arg(row, arg)).collect::<Result<Vec<_>>>()?;
            Ok(Out::text(format!("[{}]", items.join(", "))))
        })
        .variadic()
        .called_on_null(),
        function("json_build_object", &[Any], Returns::Json, |row| Ok(Out::text(format!("{{{}}}", pairs(row)?))))
            .variadic()
            .called_on_null(),
        function("json_row", &[Any], Returns::Json, record).variadic().called_on_null(),
        // The JSON aggregates are `array_agg` between these functions.
        function("json_member", &[Any, Any], Returns::Text, |row| Ok(Out::text(pairs(row)?))).called_on_null(),
        function("json_from_members", &[Texts], Returns::Json, |row| {
            Ok(Out::text(format!("{{ {} }}", text_list(row, 0)?.into_iter().flatten().collect::<Vec<_>>().join(", "))))
        }),
        function("json_from_elements", &[Any, Any], Returns::Json, from_elements).requiring(1).called_on_null(),
    ]
}

/// An error, or null if the call has the second argument that `TRY_CAST` adds.
pub(super) fn cast_result<'a>(row: &Row<'_>, result: Result<Out<'a>>) -> Result<Out<'a>> {
    if row.count() > 1 { Ok(result.unwrap_or(Out::Null)) } else { result }
}

/// The text of a JSON number, for a cast. A cast to an integer rounds it as a `numeric`.
fn number_text<'a>(row: &Row<'a>, rounds: bool) -> Result<Out<'a>> {
    let text = document(row, 0)?;
    let kind = type_name(text.trim_ascii_start());
    if kind != "number" {
        return sql_err!(
            InvalidParameterValue,
            "cannot cast a JSON {kind} to a number: extract text with ->>, or check jsonb_typeof first"
        );
    }
    if rounds
        && text.contains(['.', 'e', 'E'])
        && let Jsonb::Number(number) = &Jsonb::parse(&text)?
    {
        return Ok(Out::text(number.with_scale_round(0, RoundingMode::HalfUp).to_plain_string()));
    }
    Ok(Out::Text(text))
}

/// Casts each element of a list or of an array literal.
pub(super) fn cast_elements<'a>(row: &Row<'_>, cast: fn(&str) -> Result<String>) -> Result<Out<'a>> {
    let elements = text_list(row, 0).and_then(|texts| texts.iter().map(|text| text.as_deref().map(cast).transpose()).collect());
    cast_result(row, elements.map(Out::Texts))
}

pub(super) fn document<'a>(row: &Row<'a>, arg: usize) -> Result<Cow<'a, str>> {
    match row.optional_text(arg) {
        Some(text) => Ok(Cow::Borrowed(text)),
        None => json_arg(row, arg).map(Cow::Owned),
    }
}

pub(super) fn jsonb(row: &Row<'_>, arg: usize) -> Result<Jsonb> {
    Jsonb::parse(&document(row, arg)?)
}

pub(super) fn written<'a>(value: &Jsonb) -> Out<'a> {
    Out::text(value.to_string())
}

fn json_arg(row: &Row<'_>, arg: usize) -> Result<String> {
    let (array, at) = row.cell(arg);
    json_of(array, at, Mark::of(row.field(arg)) == Some(Mark::Json))
}

fn type_name(valid: &str) -> &'static str {
    match valid.as_bytes().first() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        Some(b'n') => "null",
        _ => "number",
    }
}

fn array(text: &str) -> Result<Vec<&str>> {
    elements(text)
        .ok_or_else(|| sql_error!(InvalidParameterValue, "expected a JSON array, found '{}': check jsonb_typeof first", excerpt(text)))
}

/// One text for each member of an object, from its name and its value.
fn each<'a>(row: &Row<'a>, column: fn(&str, &str) -> Option<String>) -> Result<Out<'a>> {
    let text = document(row, 0)?;
    let Some(found) = members(validate(&text)?) else {
        return sql_err!(InvalidParameterValue, "json_each takes an object, found '{}': check jsonb_typeof first", excerpt(&text));
    };
    Ok(Out::Texts(found.into_iter().map(|(name, value)| column(&name, value)).collect()))
}

/// A row as an object, from alternating names and values.
fn record<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let mut fields = Vec::new();
    for arg in (1..row.count()).step_by(2) {
        fields.push(format!("{}:{}", quote(row.text(arg - 1)), json_arg(row, arg)?));
    }
    Ok(Out::text(format!("{{{}}}", fields.join(","))))
}

/// The operator `->`. A map is searched without being converted to text.
fn get<'a>(row: &Row<'a>) -> Option<&'a str> {
    let (array, at) = row.cell(0);
    let Some(maps) = array.as_map_opt() else {
        return match row.int(1) {
            Some(index @ (0 | -1)) => element(row.text(0), index).or_else(|| scalar(row.text(0))),
            Some(index) => element(row.text(0), index),
            None => member(row.text(0), row.text(1)),
        };
    };
    let (name, offsets) = (row.optional_text(1)?, maps.value_offsets());
    let (names, values) = (maps.keys().as_string_opt::<i32>()?, maps.values().as_string_opt::<i32>()?);
    let found = (offsets[at] as usize..offsets[at + 1] as usize).find(|entry| names.value(*entry) == name)?;
    values.is_valid(found).then(|| values.value(found))
}

/// The document, if it is neither an object nor an array. To `->`, such a `jsonb` value is an array of one element.
fn scalar(text: &str) -> Option<&str> {
    if text.trim_ascii_start().starts_with(['{', '[']) { None } else { validate(text).ok() }
}

/// How a part of a document is returned.
#[derive(Clone, Copy)]
enum Form {
    Json,
    Text,
    /// As text, but null for objects and arrays.
    Scalar,
}

fn part<'a>(found: Option<&str>, form: Form) -> Out<'a> {
    let text = found.and_then(|json| match form {
        Form::Json => Some(json.to_owned()),
        Form::Scalar if json.starts_with(['{', '[']) => None,
        Form::Text | Form::Scalar => unquote(json).map(Cow::into_owned),
    });
    text.map_or(Out::Null, Out::text)
}

/// A part of a stored `jsonb` as `->>` gives it.
fn part_text(json: &str) -> Option<Cow<'_, str>> {
    let text = unquote(json)?;
    Some(if json.starts_with('"') { text } else { jsonb_text(json).map_or(text, Cow::Owned) })
}

fn rest(row: &Row<'_>) -> Vec<Option<String>> {
    (1..row.count()).map(|arg| Some(row.text(arg).to_owned())).collect()
}

fn child<'a>(json: &'a str, step: &str) -> Option<&'a str> {
    if json.starts_with('[') { element(json, step.parse().ok()?) } else { member(json, step) }
}

fn at_path<'a>(row: &Row<'a>, path: &[Option<String>], form: Form) -> Result<Out<'a>> {
    let text = document(row, 0)?;
    let found = path.iter().try_fold(text.trim_ascii(), |json, step| child(json, step.as_deref()?));
    Ok(part(found, form))
}

/// DuckDB's and BigQuery's extraction: by a JSONPath, a JSON Pointer, a name or an index.
fn extract<'a>(row: &Row<'a>, form: Form) -> Result<Out<'a>> {
    let text = document(row, 0)?;
    let (json, path) = (text.trim_ascii(), row.optional_text(1).unwrap_or("$"));
    let found = if let Some(index) = row.int(1) {
        element(json, index)
    } else if let Some(pointer) = path.strip_prefix('/') {
        pointer.split('/').try_fold(json, |json, step| child(json, &step.replace("~1", "/").replace("~0", "~")))
    } else if let Some(steps) = path.strip_prefix('$') {
        let Some(steps) = parse_path(steps) else {
            return sql_err!(FeatureNotSupported, "unsupported JSON path '{}': write names and indexes, as in '$.a[0].b'", excerpt(path));
        };
        steps.into_iter().try_fold(json, |json, step| match step {
            Step::Name(name) => member(json, name),
            Step::Index(index) => element(json, index),
        })
    } else {
        member(json, path)
    };
    Ok(part(found, form))
}

enum Step<'a> {
    Name(&'a str),
    Index(i64),
}

fn parse_path(mut path: &str) -> Option<Vec<Step<'_>>> {
    let mut steps = Vec::new();
    while !path.is_empty() {
        let (step, rest) = if let Some(quoted) = path.strip_prefix(".\"") {
            quoted.split_once('"').map(|(name, rest)| (Step::Name(name), rest))?
        } else if let Some(quoted) = path.strip_prefix("['") {
            quoted.split_once("']").map(|(name, rest)| (Step::Name(name), rest))?
        } else if let Some(bracket) = path.strip_prefix('[') {
            let (index, rest) = bracket.split_once(']')?;
            (Step::Index(index.strip_prefix('#').unwrap_or(index).parse().ok()?), rest)
        } else {
            let plain = path.strip_prefix('.')?;
            let (name, rest) = plain.split_at(plain.find(['.', '[']).unwrap_or(plain.len()));
            (!name.is_empty() && !name.starts_with('*')).then_some((Step::Name(name), rest))?
        };
        steps.push(step);
        path = rest;
    }
    Some(steps)
}

fn existing(row: &Row<'_>) -> Result<Vec<bool>> {
    let value = jsonb(row, 0)?;
    Ok(text_list(row, 1)?.into_iter().flatten().map(|name| value.has(&name)).collect())
}

fn delete<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let mut value = jsonb(row, 0)?;
    match (&mut value, row.int(1)) {
        (Jsonb::Object(object), None) => {
            object.remove(&key(row.text(1)));
        }
        (Jsonb::Array(items), None) => items.retain(|item| !item.is_string(row.text(1))),
        (Jsonb::Array(items), Some(index)) => {
            if let Some(at) = position(index, items.len()) {
                items.remove(at);
            }
        }
        _ => {
            return sql_err!(
                InvalidParameterValue,
                "the operator - deletes a name from a JSON object or array, or an index from an array: check jsonb_typeof"
            );
        }
    }
    Ok(written(&value))
}

fn strip_nulls(value: &mut Jsonb) {
    if let Jsonb::Object(object) = value {
        object.retain(|_, member| *member != Jsonb::Null);
    }
}

pub(super) fn strip_zeros(value: &mut Jsonb) {
    if let Jsonb::Number(number) = value {
        *number = number.normalized();
    }
}

/// Alternating names and values as the members of an object.
fn pairs(row: &Row<'_>) -> Result<String> {
    if !row.count().is_multiple_of(2) {
        return sql_err!(InvalidParameterValue, "json_build_object takes alternating names and values, found {} arguments", row.count());
    }
    let mut members = Vec::new();
    for arg in (0..row.count()).step_by(2) {
        let (array, at) = row.cell(arg);
        let name = json_of(array, at, false)?;
        if text_of(array, at)?.is_none() || name.starts_with('[') {
            return sql_err!(
                InvalidParameterValue,
                "the name of a JSON member must be a scalar that is not null: filter the rows, or use coalesce"
            );
        }
        members.push(format!("{} : {}", if name.starts_with('"') { name } else { quote(&name) }, json_arg(row, arg + 1)?));
    }
    Ok(members.join(", "))
}

/// An array from a list of JSON texts. With a second argument, the elements are values of that argument's type instead.
fn from_elements<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let (array, at) = row.cell(0);
    let Some((items, _)) = list_at(array, at).filter(|_| !row.is_null(0)) else { return Ok(Out::Null) };
    let are_documents = row.count() == 1 || is_json(row.field(1));
    Ok(Out::text(format!("[{}]", jsons_of(items.as_ref(), are_documents)?.join(", "))))
}
