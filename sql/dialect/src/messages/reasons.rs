//! Classification of the errors of DataFusion, Arrow and sqlparser: by their variant where it suffices, and else by their text.
//!
//! A phrase matches only at the start of a message, where no value or name of the user can stand.

use common::Reason;
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::TokenizerError;

/// The start of a message, its reason, and a query with which the test provokes it. The first match counts.
const PHRASES: &[(&str, Reason, &str)] = &[
    ("Invalid function '", Reason::UndefinedFunction, "select nope(1)"),
    ("table function '", Reason::UndefinedFunction, "select * from nope(1)"),
    ("Cannot infer common argument type for logical", Reason::DatatypeMismatch, "select 1 and true"),
    ("Cannot infer common ", Reason::UndefinedFunction, "select true = current_date"),
    ("Cannot coerce arithmetic ", Reason::UndefinedFunction, "select true + 1"),
    ("Cannot get result type for ", Reason::UndefinedFunction, "select now() + now()"),
    ("There isn't a common type ", Reason::UndefinedFunction, "select 1 like 1"),
    ("Can not find compatible types ", Reason::UndefinedFunction, "select true in (current_date)"),
    ("expr type ", Reason::UndefinedFunction, "select 1 where true in (select current_date)"),
    ("Unary operator 'NOT'", Reason::DatatypeMismatch, "select not 1"),
    ("Unary operator '", Reason::UndefinedFunction, "select +true"),
    ("unnest() ", Reason::UndefinedFunction, "select unnest(1)"),
    ("Failed to coerce case ", Reason::UndefinedFunction, "select case true when current_date then 1 end"),
    ("Failed to coerce then ", Reason::DatatypeMismatch, "select case when true then true else current_date end"),
    ("Incompatible inputs for Union", Reason::DatatypeMismatch, "select true union select current_date"),
    ("Inconsistent data type ", Reason::DatatypeMismatch, "values (true), (current_date)"),
    ("Cannot create filter with non-boolean", Reason::DatatypeMismatch, "select 1 where 1"),
    ("Join condition must be boolean", Reason::DatatypeMismatch, "select 1 from (select 1 a) t join (select 1 b) u on 1"),
    ("Expected LIMIT ", Reason::DatatypeMismatch, "select 1 limit true"),
    ("Unsupported CAST from ", Reason::CannotCoerce, "select true::date"),
    ("Unsupported SQL type ", Reason::UndefinedObject, "select 1::nope"),
    ("The window ", Reason::UndefinedObject, "select rank() over w"),
    ("Invalid qualifier ", Reason::UndefinedTable, "select u.* from (select 1) t"),
    ("Invalid placeholder", Reason::UndefinedParameter, "select $0"),
    ("Placeholder '", Reason::UndefinedParameter, "select $1"),
    ("WITH query name ", Reason::DuplicateAlias, "with t as (select 1), t as (select 2) select 1"),
    ("Column in ", Reason::GroupingError, "select b from (select 1 a, 2 b) group by a"),
    ("HAVING clause references", Reason::GroupingError, "select a from (select 1 a) having a > 1"),
    ("Aggregate functions are not allowed ", Reason::GroupingError, "select 1 where count(*) > 1"),
    ("WITHIN GROUP is only ", Reason::WrongObjectType, "select sum(1) within group (order by 1)"),
    ("Order by ", Reason::InvalidColumnReference, "select 1 order by 2"),
    ("Cannot find column with position ", Reason::InvalidColumnReference, "select 1 group by 2"),
    ("For SELECT DISTINCT, ", Reason::InvalidColumnReference, "select distinct a from (select 1 a, 2 b) order by b"),
    ("Source table contains ", Reason::InvalidColumnReference, "select * from (select 1) t(a, b)"),
    ("Invalid window frame: frame offsets", Reason::InvalidPrecedingOrFollowingSize, "select sum(1) over (rows -1 preceding)"),
    ("Invalid window frame: ", Reason::WindowingError, "select sum(1) over (rows unbounded following)"),
    ("RANGE requires ", Reason::WindowingError, "select sum(1) over (range 1 preceding)"),
    ("GROUPS requires ", Reason::WindowingError, "select sum(1) over (groups 1 preceding)"),
    ("UNION queries have ", Reason::SyntaxError, "select 1 union select 1, 2"),
    ("INTERSECT queries have ", Reason::SyntaxError, "select 1 intersect select 1, 2"),
    ("EXCEPT queries have ", Reason::SyntaxError, "select 1 except select 1, 2"),
    ("Too many columns! ", Reason::SyntaxError, "select (select 1, 2)"),
    ("Inconsistent data length ", Reason::SyntaxError, "values (1), (1, 2)"),
    ("SELECT * with no tables ", Reason::SyntaxError, "select *"),
    ("Scalar subquery returned more than one row", Reason::CardinalityViolation, "select (select unnest([1, 2]))"),
    ("LIMIT must be ", Reason::InvalidRowCountInLimitClause, "select 1 limit -1"),
    ("OFFSET must be ", Reason::InvalidRowCountInResultOffsetClause, "select 1 offset -1"),
    ("NTILE requires ", Reason::InvalidArgumentForNtileFunction, "select ntile(0) over ()"),
    ("negative count not allowed", Reason::SubstringError, "select substr('a', 1, -1)"),
    ("Invalid escape character ", Reason::InvalidEscapeSequence, "select 'a' like 'a' escape 'xy'"),
    ("Regular expression did not compile", Reason::InvalidRegularExpression, "select regexp_match('a', '(')"),
    ("Error parsing timestamp ", Reason::InvalidDatetimeFormat, "select 'x'::timestamp"),
    ("Cannot cast string '", Reason::InvalidTextRepresentation, "select 'LIMIT must be division by zero'::int"),
    ("Cannot cast value '", Reason::InvalidTextRepresentation, "select 'x'::boolean"),
    ("Can't cast value ", Reason::NumericValueOutOfRange, "select 100000::smallint"),
    ("Cannot cast to Decimal", Reason::NumericValueOutOfRange, "select 1e100::decimal(5, 1)"),
    ("Int16Array overflow", Reason::NumericValueOutOfRange, "select abs('-32768'::smallint)"),
    ("Int32Array overflow", Reason::NumericValueOutOfRange, "select abs('-2147483648'::int)"),
    ("Int64Array overflow", Reason::NumericValueOutOfRange, "select abs('-9223372036854775808'::bigint)"),
    ("Signed integer overflow", Reason::NumericValueOutOfRange, "select lcm(9223372036854775807, 2)"),
    ("Overflow happened on FACTORIAL", Reason::NumericValueOutOfRange, "select factorial(99)"),
    ("factorial of a negative", Reason::NumericValueOutOfRange, "select factorial(-1)"),
    ("regexp_instr() requires", Reason::InvalidParameterValue, "select regexp_instr('a', 'a', 0)"),
    ("N must be 1 or greater", Reason::InvalidParameterValue, "select regexp_instr('a', 'a', 1, 0)"),
    ("Field ", Reason::UndefinedColumn, "select struct(1)['b']"),
];
/// The start of the message of a stage worker that has no plan for a task.
const NO_PLAN: &str = "Worker::execute_task timed-out while waiting for the plan";

/// The reason of an error that a library has raised.
#[must_use]
pub fn reason_of(error: &DataFusionError) -> Reason {
    let root = error.find_root();
    phrase_of(root).map_or_else(|| of_variant(root), |(_, reason, _)| reason)
}

fn phrase_of(root: &DataFusionError) -> Option<(&'static str, Reason, &'static str)> {
    let text = match root {
        DataFusionError::Plan(text) | DataFusionError::Execution(text) | DataFusionError::NotImplemented(text) => text,
        DataFusionError::ArrowError(cause, _) => match cause.as_ref() {
            ArrowError::CastError(text) | ArrowError::ParseError(text) | ArrowError::ComputeError(text) => text,
            _ => return None,
        },
        _ => return None,
    };
    PHRASES.iter().copied().find(|(phrase, ..)| text.starts_with(phrase))
}

fn of_variant(root: &DataFusionError) -> Reason {
    match root {
        DataFusionError::SQL(cause, _) if **cause == ParserError::RecursionLimitExceeded => Reason::StatementTooComplex,
        DataFusionError::SQL(..) => Reason::SyntaxError,
        DataFusionError::SchemaError(cause, _) => match cause.as_ref() {
            SchemaError::FieldNotFound { .. } => Reason::UndefinedColumn,
            SchemaError::AmbiguousReference { .. } => Reason::AmbiguousColumn,
            SchemaError::DuplicateQualifiedField { .. } | SchemaError::DuplicateUnqualifiedField { .. } => Reason::DuplicateColumn,
        },
        DataFusionError::ArrowError(cause, _) => match cause.as_ref() {
            ArrowError::DivideByZero => Reason::DivisionByZero,
            ArrowError::ArithmeticOverflow(_) => Reason::NumericValueOutOfRange,
            ArrowError::InvalidArgumentError(_) if decimal_overflow(root).is_some() => Reason::NumericValueOutOfRange,
            ArrowError::ParseError(_) => Reason::InvalidTextRepresentation,
            ArrowError::NotYetImplemented(_) => Reason::FeatureNotSupported,
            _ => Reason::DataException,
        },
        DataFusionError::External(cause) if cause.to_string().starts_with("regex parse error:") => Reason::InvalidRegularExpression,
        DataFusionError::Plan(text) if ends_with_signatures(text) => Reason::UndefinedFunction,
        DataFusionError::Plan(_) | DataFusionError::NotImplemented(_) | DataFusionError::Internal(_) => Reason::FeatureNotSupported,
        DataFusionError::Execution(text) if text.starts_with(NO_PLAN) => Reason::WorkerLost,
        // Nearly all of these are a function's complaint about the value of an argument.
        DataFusionError::Execution(_) => Reason::InvalidParameterValue,
        _ => Reason::DataException,
    }
}

/// The value that does not fit a decimal type, and the limit that it exceeds. This message starts with the value.
pub(super) fn decimal_overflow(root: &DataFusionError) -> Option<(&str, &str)> {
    let DataFusionError::ArrowError(cause, _) = root else { return None };
    let ArrowError::InvalidArgumentError(text) = cause.as_ref() else { return None };
    let (value, rest) = text.split_once(' ')?;
    let limit = rest.strip_prefix("is too large to store in a Decimal").or_else(|| rest.strip_prefix("is too small to store in a Decimal"));
    Some((value, limit?.rsplit_once(' ')?.1))
}

/// The message for wrong arguments has no fixed start. It ends with the signatures of the function, one on each line.
fn ends_with_signatures(text: &str) -> bool {
    let is_signature = |line: &str| line.starts_with('\t') && line.ends_with(')');
    text.rsplit_once("\n\tCandidate functions:\n").is_some_and(|(_, list)| list.lines().all(is_signature))
}

/// Valid SQL that the parser reports as a syntax error.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MissingSyntax {
    FrameExclusion,
    /// `ASOF JOIN … ON`. The parser knows only Snowflake's form.
    AsofJoin,
}

pub(crate) fn missing_syntax(error: &DataFusionError) -> Option<MissingSyntax> {
    let DataFusionError::SQL(cause, _) = error.find_root() else { return None };
    let ParserError::ParserError(text) = cause.as_ref() else { return None };
    let phrases =
        [("expected: ), found: exclude ", MissingSyntax::FrameExclusion), ("expected: match_condition,", MissingSyntax::AsofJoin)];
    phrases.into_iter().find(|(phrase, _)| text.to_ascii_lowercase().starts_with(phrase)).map(|(_, syntax)| syntax)
}

/// Whether the text has ended inside a string, a quoted name or a comment.
#[must_use]
pub fn is_unterminated(error: &TokenizerError) -> bool {
    ["Unterminated ", "Expected close delimiter ", "Unexpected EOF "].iter().any(|phrase| error.message.starts_with(phrase))
}

/// The position that the parser has put into the message of a syntax error. Both count from 1, and the column counts characters.
#[must_use]
pub fn line_and_column(message: &str) -> Option<(usize, usize)> {
    let (line, rest) = message.rsplit_once("Line: ")?.1.split_once(", Column: ")?;
    Some((line.parse().ok()?, rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::prelude::SessionContext;
    use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
    use datafusion::sql::sqlparser::tokenizer::Tokenizer;

    async fn failure(session: &SessionContext, sql: &str) -> DataFusionError {
        async { session.sql(sql).await?.collect().await }.await.expect_err(sql)
    }

    #[tokio::test]
    async fn datafusion_still_writes_each_phrase() {
        let (session, mut changed) = (SessionContext::new(), Vec::new());
        for entry @ (.., sql) in PHRASES {
            let error = failure(&session, sql).await;
            changed.extend((phrase_of(error.find_root()) != Some(*entry)).then(|| format!("{sql}: {error}")));
        }
        assert!(changed.is_empty(), "{changed:#?}");
    }

    #[tokio::test]
    async fn quoted_names_and_values_do_not_decide() {
        let session = SessionContext::new();
        for (sql, reason) in [
            (r#"select "Invalid function 'f'""#, Reason::UndefinedColumn),
            ("select 1 a 'Order by '", Reason::SyntaxError),
            ("select '\n\tCandidate functions:\n\tf()'::int", Reason::InvalidTextRepresentation),
            ("select abs(1, 2)", Reason::UndefinedFunction),
            ("select a ~ '(' from (values ('a'), ('b')) t(a)", Reason::InvalidRegularExpression),
            ("select 1 / 0", Reason::DivisionByZero),
            ("select 100::numeric(2, 0)", Reason::NumericValueOutOfRange),
            ("select (-100)::numeric(2, 0)", Reason::NumericValueOutOfRange),
        ] {
            assert_eq!(reason_of(&failure(&session, sql).await), reason, "{sql}");
        }
    }

    #[tokio::test]
    async fn syntax_errors_have_a_position_and_a_cause() {
        let session = SessionContext::new();
        assert_eq!(line_and_column(&failure(&session, "select\n 'é' a b").await.to_string()), Some((2, 8)));
        for (sql, syntax) in [
            ("select sum(1) over (rows current row exclude ties)", Some(MissingSyntax::FrameExclusion)),
            ("select 1 from a asof join b on true", Some(MissingSyntax::AsofJoin)),
            ("select 1 a 'Expected: MATCH_CONDITION,'", None),
        ] {
            assert_eq!(missing_syntax(&failure(&session, sql).await), syntax, "{sql}");
        }
    }

    #[test]
    fn open_quotes_and_comments_are_unterminated() {
        let is_open = |sql| is_unterminated(&Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize().unwrap_err());
        assert_eq!(["'a", "\"a", "/* a", r"U&'\x'"].map(is_open), [true, true, true, false]);
    }

    #[test]
    fn a_worker_without_a_plan_is_lost() {
        let text = "Worker::execute_task timed-out while waiting for the plan to be set by the coordinator. (timeout)";
        assert_eq!(reason_of(&DataFusionError::Execution(text.into())), Reason::WorkerLost);
    }
}
