//! Error messages: a DataFusion error goes in, and its cause comes out without the labels of the libraries that it passed through.
//!
//! No other module examines the text of an error of DataFusion, Arrow or sqlparser.
//!
//! - `reasons` classifies an error.
//! - `dumps` and `ungrouped` reword messages.
//! - `faults` recognizes the optimizer's own failures.

mod dumps;
mod faults;
mod reasons;
mod ungrouped;

use crate::error::wrapped_error;
use common::{Error, Reason};
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use dumps::{argument_error, without_dump};
pub use faults::is_planner_fault;
pub(crate) use reasons::{MissingSyntax, missing_syntax};
pub use reasons::{is_unterminated, line_and_column, reason_of};
use ungrouped::ungrouped_column;

/// Phrases of DataFusion and Arrow, with their replacements. They also occur inside messages that quote another error.
const PHRASES: [(&str, &str); 17] = [
    (" or disable the datafusion.sql_parser.enable_ident_normalization configuration", ""),
    (
        ".\nThis issue was likely caused by a bug in DataFusion's code. Please help us to resolve this by filing a bug report in our \
         issue tracker: https://github.com/apache/datafusion/issues",
        "",
    ),
    ("Arrow error: ", ""),
    ("Cast error: ", ""),
    ("Compute error: ", ""),
    ("Error during planning: ", ""),
    ("Execution error: ", ""),
    ("External error: ", ""),
    ("Internal error: ", ""),
    ("Invalid argument error: ", ""),
    ("Parser error: ", ""),
    ("Schema error: ", ""),
    ("SQL error: ", ""),
    ("Arithmetic overflow: ", "arithmetic overflow: "),
    ("Divide by zero error", "division by zero"),
    ("Not yet implemented: ", "not supported: "),
    ("This feature is not implemented: ", "not supported: "),
];

/// A shorter name that lacks one letter of a function is often another function, as `last` is for `least`.
const MIN_BYTES_FOR_OMISSION: usize = 5;

/// An `InvalidArgument` error with the cause of a failure to parse, plan or run SQL.
#[must_use]
pub fn refusal(error: &DataFusionError) -> Error {
    if let Some(own) = wrapped_error(error) {
        return own.clone();
    }
    if is_planner_fault(error) {
        return Reason::FeatureNotSupported.error(faults::MESSAGE);
    }
    let root = error.find_root();
    if let Some((value, limit)) = reasons::decimal_overflow(root) {
        return Reason::NumericValueOutOfRange.error(format!("numeric out of range: {value} is beyond {limit}; use a wider type"));
    }
    let text = match root {
        DataFusionError::SQL(cause, _) => match cause.as_ref() {
            ParserError::ParserError(text) | ParserError::TokenizerError(text) => format!("syntax error: {text}"),
            ParserError::RecursionLimitExceeded => root.strip_backtrace(),
        },
        // DataFusion reports many combinations of types and constructs that it lacks as internal errors.
        DataFusionError::Internal(text) => format!("the SQL engine cannot run this query: {text}"),
        _ => root.strip_backtrace(),
    };
    let text = PHRASES.iter().fold(text, |text, (phrase, replacement)| text.replace(phrase, replacement));
    let text = argument_error(&text).or_else(|| ungrouped_column(&text)).unwrap_or(text);
    reason_of(root).error(unknown_function(&text).or_else(|| without_dump(&text)).unwrap_or(text))
}

/// Rewords the error for an unknown function. DataFusion suggests the nearest name, however far it is and whatever it computes.
fn unknown_function(text: &str) -> Option<String> {
    let (name, nearest) = text.strip_prefix("Invalid function '")?.strip_suffix("'?")?.rsplit_once("'.\nDid you mean '")?;
    Some(match is_typo(name.to_lowercase().as_bytes(), nearest.as_bytes()) {
        true => format!("Invalid function '{name}': did you mean '{nearest}'?"),
        false => format!("Invalid function '{name}': no function has this name"),
    })
}

/// Whether `name` is `function` in another case, with two adjacent letters swapped, or with one letter doubled or omitted.
///
/// Another letter or an extra letter does not count: `array_avg` is not `array_agg`, and `asind` is not `asin`.
fn is_typo(name: &[u8], function: &[u8]) -> bool {
    let common = name.iter().zip(function).take_while(|(a, b)| a == b).count();
    let (typed, meant) = (&name[common..], &function[common..]);
    let swapped = matches!((typed, meant), ([a, b, rest @ ..], [c, d, other @ ..]) if a == d && b == c && rest == other);
    let doubled = typed.split_first().is_some_and(|(extra, rest)| rest == meant && name[..common].last() == Some(extra));
    let omitted = meant.split_first().is_some_and(|(missing, rest)| rest == typed && !missing.is_ascii_digit());
    name == function || swapped || doubled || (omitted && name.len() >= MIN_BYTES_FOR_OMISSION)
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::error::ArrowError;

    #[test]
    fn a_message_has_the_cause_and_no_labels() {
        let internal = DataFusionError::Internal("no match".into());
        let cases: [(DataFusionError, &str); 6] = [
            (DataFusionError::from(ArrowError::DivideByZero).context("Optimizer rule 'x' failed"), "division by zero"),
            (ArrowError::CastError("Cannot cast 'a'".into()).into(), "Cannot cast 'a'"),
            (DataFusionError::Plan(format!("abs: {internal}")), "abs: no match"),
            (internal, "the SQL engine cannot run this query: no match"),
            (DataFusionError::NotImplemented("PIVOT".into()), "not supported: PIVOT"),
            (ParserError::ParserError("Expected: x".into()).into(), "syntax error: Expected: x"),
        ];
        for (error, expected) in cases {
            assert_eq!(refusal(&error).message, expected);
        }
    }

    #[tokio::test]
    async fn a_column_in_another_case_names_no_setting() {
        let error = datafusion::prelude::SessionContext::new().sql(r#"select id from (select 1 as "Id")"#).await.unwrap_err();
        let message = refusal(&error).message;
        assert!(message.contains("double quotes") && !message.contains("datafusion"), "{message}");
    }

    #[test]
    fn a_function_is_suggested_only_for_a_typo() {
        let suggests = |(name, nearest): (&str, &str)| {
            let error = DataFusionError::Plan(format!("Invalid function '{name}'.\nDid you mean '{nearest}'?"));
            refusal(&error).message.contains(&format!("'{nearest}'"))
        };
        assert_eq!([("lenght", "length"), ("coalese", "coalesce"), ("uppper", "upper"), ("ABS", "abs")].map(suggests), [true; 4]);
        assert_eq!([("array_avg", "array_agg"), ("asind", "asin"), ("last", "least"), ("age", "avg")].map(suggests), [false; 4]);
    }
}
