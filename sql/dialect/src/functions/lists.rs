//! Functions over the elements of a list, for the casts, operators and aggregates that DataFusion lacks or defines differently.

pub(super) mod comparisons;

use super::document::quote;
use super::row_function::Param::{Any, Int, Texts};
use super::row_function::{Out, Returns, Row, RowFunction, function};
use super::values::{list_at, matrix, text_list, texts_of};
use crate::error::{sql_err, sql_error};
use bigdecimal::{BigDecimal, RoundingMode};
use common::value::pg_array;
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::common::Result;

pub(super) fn functions() -> Vec<RowFunction> {
    vec![
        function("null_position", &[Any], Returns::Int, |row| {
            let items = elements(row)?;
            Ok((0..items.len()).find(|at| items.is_null(*at)).map_or(Out::Null, |at| Out::count(at + 1)))
        }),
        function("trimmed_length", &[Any, Int], Returns::Int, |row| {
            let (length, count) = (elements(row)?.len(), row.int(1).unwrap_or_default());
            let kept = usize::try_from(count).ok().and_then(|count| length.checked_sub(count));
            kept.map(Out::count)
                .ok_or_else(|| sql_error!(ArraySubscriptError, "trim_array cannot remove {count} elements: give 0 to {length}"))
        }),
        function("shortened_elements", &[Texts, Int], Returns::Texts, |row| {
            let length = usize::try_from(row.int(1).unwrap_or_default()).unwrap_or_default();
            Ok(Out::Texts(text_list(row, 0)?.into_iter().map(|text| Some(text?.chars().take(length).collect())).collect()))
        }),
        comparisons::compare_lists(),
        comparisons::interval_key(),
        comparisons::interval_keys(),
        function("rounded_elements", &[Any], Returns::Texts, rounded),
        function("joined_pairs", &[Any], Returns::Text, joined),
        function("json_object", &[Texts, Texts], Returns::Json, object).requiring(1),
    ]
}

fn elements(row: &Row<'_>) -> Result<ArrayRef> {
    let (array, at) = row.cell(0);
    list_at(array, at).map(|(items, _)| items).ok_or_else(|| sql_error!(UndefinedFunction, "expected a list, found {}", array.data_type()))
}

/// The text of each number, rounded as in a cast to an integer.
fn rounded<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let items = elements(row)?;
    let mode = if items.data_type().is_floating() { RoundingMode::HalfEven } else { RoundingMode::HalfUp };
    let round = |text: String| text.parse::<BigDecimal>().map_or(text, |number| number.with_scale_round(0, mode).to_plain_string());
    Ok(Out::Texts(texts_of(&items)?.into_iter().map(|text| text.map(round)).collect()))
}

/// The `string_agg` of a list of `[value, separator]`. A separator precedes its value.
fn joined<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let (pairs, mut out) = (elements(row)?, None::<String>);
    for (pair, _) in (0..pairs.len()).filter_map(|at| list_at(&pairs, at)) {
        if let [Some(value), separator] = texts_of(&pair)?.as_slice() {
            let separator = separator.as_deref().filter(|_| out.is_some());
            out.get_or_insert_default().extend([separator.unwrap_or_default(), value]);
        }
    }
    Ok(out.map_or(Out::Null, Out::text))
}

/// An object from a list of names and a list of values, or from one list in which they alternate or form pairs.
fn object<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let first = match matrix(row.text(0)) {
        None => text_list(row, 0)?,
        Some(rows) => {
            let pair = |text: &String| pg_array::split(text, 2).filter(|pair| pair.len() == 2 && row.count() == 1);
            let pairs: Option<Vec<_>> = rows.iter().map(pair).collect();
            pairs
                .ok_or_else(|| sql_error!(ArraySubscriptError, "json_object takes one array of pairs, or arrays of one dimension"))?
                .concat()
        }
    };
    let alternate = |skipped: usize| first.iter().skip(skipped).step_by(2).cloned().collect::<Vec<_>>();
    let (names, values) = if row.count() == 2 { (first, text_list(row, 1)?) } else { (alternate(0), alternate(1)) };
    if names.len() != values.len() {
        return sql_err!(ArraySubscriptError, "json_object needs one value for each name: write json_object('{{a,1}}')");
    }
    if names.contains(&None) {
        return sql_err!(NullValueNotAllowed, "json_object takes no null name: remove that pair");
    }
    let member = |(name, value): (&String, Option<String>)| format!("{} : {}", quote(name), value.as_deref().map_or("null".into(), quote));
    Ok(Out::text(format!("{{{}}}", names.iter().flatten().zip(values).map(member).collect::<Vec<_>>().join(", "))))
}
