//! Unsupported functions and types of PostgreSQL and other databases. Each is rejected with an alternative.

use super::template::name_of;
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{DataType, Expr, Function, FunctionArgumentClause, FunctionArguments, TableFactor};

const RANGE: &str = "keep the bounds in two columns, and write x >= low AND x < high, or (a, b) OVERLAPS (c, d)";

/// Functions of other databases, with their alternative.
const FOREIGN_FUNCTIONS: &[(&[&str], &str)] = &[
    (&["approx_quantile", "approx_quantiles"], "write approx_percentile_cont(0.5) WITHIN GROUP (ORDER BY x) for each fraction"),
    (&["first", "last"], "write first_value(x ORDER BY y) or last_value(x ORDER BY y)"),
    (&["printf", "sprintf"], "write format('%s of %s', a, b), with to_char(x, 'FM990.00') for a number"),
    (
        &["list_transform", "list_apply", "array_transform", "list_filter", "array_filter", "list_reduce"],
        "lambdas are not supported; write FROM t, unnest(t.list) AS u(x), and collect the results with array_agg",
    ),
    (&["json_type"], "write json_typeof(doc), which gives object, array, string, number, boolean or null"),
    (
        &["from_json", "from_json_strict", "json_transform", "json_transform_strict"],
        "write (doc->>'a')::int for each field, or ARRAY(SELECT e::int FROM jsonb_array_elements_text(doc) AS e) for a list",
    ),
    (&["crosstab"], "write an aggregate for each value, as in sum(x) FILTER (WHERE kind = 'a') AS a"),
];

/// Functions of PostgreSQL, with their alternative.
const MISSING_FUNCTIONS: &[(&[&str], &str)] = &[
    (
        &["jsonb_path_query", "jsonb_path_query_first", "jsonb_path_query_array", "jsonb_path_exists", "jsonb_path_match"],
        "write json_extract(doc, '$.a[0]') for one value, or filter the rows of jsonb_array_elements",
    ),
    (
        &["json_to_recordset", "jsonb_to_recordset", "json_populate_recordset", "jsonb_populate_recordset"],
        "write FROM jsonb_array_elements(doc) AS e, and (e->>'a')::int for each column",
    ),
    (&["json_to_record", "jsonb_to_record", "json_populate_record", "jsonb_populate_record"], "write (doc->>'a')::int for each column"),
    (&["pg_typeof"], "write arrow_typeof(x), or DESCRIBE the table"),
    (&["clock_timestamp"], "write now(), which is the start of the statement"),
    (&["asind", "acosd", "atand", "atan2d"], "convert the result in radians, as in degrees(asin(x))"),
    (&["scale", "min_scale", "trim_scale"], "a decimal has the scale of its type; to drop trailing zeros, write to_char(x, 'FM990.999')"),
    (&RANGES, RANGE),
];

/// Range types and their constructors.
const RANGES: [&str; 6] = ["daterange", "int4range", "int8range", "numrange", "tsrange", "tstzrange"];

pub(super) fn check_table(table: &TableFactor) -> Result<()> {
    match table {
        TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } => check_name(&name_of(name)),
        _ => Ok(()),
    }
}

pub(super) fn check_expr(expr: &Expr) -> Result<()> {
    match expr {
        Expr::Function(call) => check_call(call),
        Expr::Cast { data_type, .. } => check_type(data_type),
        _ => Ok(()),
    }
}

fn check_name(name: &str) -> Result<()> {
    for (functions, reason) in [(FOREIGN_FUNCTIONS, Reason::UndefinedFunction), (MISSING_FUNCTIONS, Reason::FeatureNotSupported)] {
        if let Some((_, hint)) = functions.iter().find(|(names, _)| names.contains(&name)) {
            return Err(reason.error(format!("there is no function {name}: {hint}")));
        }
    }
    Ok(())
}

fn check_call(call: &Function) -> Result<()> {
    let name = name_of(&call.name);
    if let FunctionArguments::List(list) = &call.args
        && list.clauses.iter().any(|clause| matches!(clause, FunctionArgumentClause::Limit(_)))
    {
        return Err(
            Reason::FeatureNotSupported.error(format!("{name} does not support LIMIT: take a slice, as in (array_agg(x ORDER BY y))[1:2]"))
        );
    }
    check_name(&name)
}

fn check_type(data_type: &DataType) -> Result<()> {
    let hint = match data_type {
        DataType::Bit(_) | DataType::BitVarying(_) | DataType::VarBit(_) => {
            "use an integer with & | # << >>; for a number from a hash, write get_byte(decode(md5(x), 'hex'), 0)"
        }
        DataType::Custom(name, _) if name_of(name) == "money" => "cast to numeric(19, 2), and format it with to_char(x, 'FM$999,990.00')",
        DataType::Custom(name, _) if RANGES.contains(&name_of(name).as_str()) => RANGE,
        _ => return Ok(()),
    };
    Err(Reason::FeatureNotSupported.error(format!("there is no type {data_type}: {hint}")))
}
