//! Rewrites of function calls in the syntax tree: synonyms, SQL templates, `WITHIN GROUP` and the JSON aggregates.

use crate::grammar::template::{call_of, check_repeatable, expand, string};
use crate::traversal::visit_expressions;
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{
    Array, DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, Ident, ObjectName,
    OrderByExpr, OrderByOptions, Value,
};
use std::ops::ControlFlow;

/// Names, each with the function that it stands for.
const SYNONYMS: &[(&str, &str)] = &[
    ("arbitrary", "any_value"),
    ("array_replace", "array_replace_all"),
    ("editdist3", "levenshtein"),
    ("every", "bool_and"),
    ("gen_random_uuid", "uuid"),
    ("generate_array", "generate_series"),
    ("generate_uuid", "uuid"),
    ("json_query", "json_extract"),
    ("json_value", "json_extract_scalar"),
    ("jsonb_extract_path", "json_extract_path"),
    ("jsonb_extract_path_text", "json_extract_path_text"),
    ("jsonb_typeof", "json_typeof"),
    ("lcase", "lower"),
    ("len", "value_length"),
    ("list", "array_agg"),
    ("list_pack", "make_array"),
    ("list_value", "make_array"),
    ("parse_json", "json_in"),
    ("prefix", "starts_with"),
    ("quantile_cont", "percentile_cont"),
    ("quantile_disc", "percentile_disc"),
    ("regexp_contains", "regexp_matches"),
    ("split", "string_split"),
    ("str_split", "string_split"),
    ("str_split_regex", "regexp_split_to_array"),
    ("string_split_regex", "regexp_split_to_array"),
    ("suffix", "ends_with"),
    ("ucase", "upper"),
    ("unicode", "ascii"),
];

/// The name, the number of arguments and the expansion of each template. An expansion is not rewritten again.
const TEMPLATES: &[(&str, usize, &str)] = &[
    ("array_length", 2, "nullif(cast(array_length($1, $2) as bigint), 0)"),
    ("array_lower", 2, "case when array_length($1, $2) > 0 then 1 end"),
    ("array_remove", 2, "case when $2 is null then array_compact($1) else array_remove_all($1, $2) end"),
    ("array_to_json", 1, "to_json($1)"),
    ("array_upper", 2, "nullif(cast(array_length($1, $2) as bigint), 0)"),
    ("bool", 1, "cast($1 as bool)"),
    ("byte_length", 1, "octet_length($1)"),
    ("float4", 1, "cast($1 as float4)"),
    ("float8", 1, "cast($1 as float8)"),
    ("from_base64", 1, "decode($1, 'base64')"),
    ("from_hex", 1, "decode($1, 'hex')"),
    ("int2", 1, "cast($1 as int2)"),
    ("int4", 1, "cast($1 as int4)"),
    ("int8", 1, "cast($1 as int8)"),
    ("jsonb_object", 1, "jsonb_in(json_object($1))"),
    ("jsonb_object", 2, "jsonb_in(json_object($1, $2))"),
    ("row_to_json", 1, "to_json($1)"),
    ("split", 1, "string_split($1, ',')"),
    ("strlen", 1, "octet_length($1)"),
    ("subscript_list", 2, "generate_series(1, cast(array_length($1, $2) as bigint))"),
    ("text", 1, "cast($1 as text)"),
    ("to_base64", 1, "encode($1, 'base64pad')"),
    ("to_json_string", 1, "text_out(to_json($1))"),
    ("to_jsonb", 1, "jsonb_in(to_json($1))"),
    ("trim_array", 2, "array_slice($1, 1, trimmed_length($1, $2))"),
    ("unhex", 1, "decode($1, 'hex')"),
];

pub(super) fn string_value(expr: &Expr) -> Option<&str> {
    let Expr::Value(value) = expr else { return None };
    match &value.value {
        Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => Some(text),
        _ => None,
    }
}

/// The lower-case name of a function, without PostgreSQL's schema.
pub(super) fn name_of(name: &ObjectName) -> String {
    name.to_string().to_ascii_lowercase().trim_start_matches("pg_catalog.").to_owned()
}

pub(super) fn object_name(name: &str) -> ObjectName {
    ObjectName::from(vec![Ident::new(name)])
}

pub(super) fn unnamed(expr: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(expr))
}

pub(crate) fn call(name: &str, args: Vec<FunctionArg>) -> Expr {
    call_of(object_name(name), args)
}

/// The arguments of a call, if all are unnamed expressions.
pub(crate) fn arguments(function: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &function.args else { return None };
    let mut args = Vec::new();
    for arg in &list.args {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = arg else { return None };
        args.push(expr);
    }
    Some(args)
}

/// The same call, with its `DISTINCT`, `ORDER BY`, `FILTER` and `OVER`, of another function on other arguments.
fn recast(function: &Function, name: &str, args: Vec<Expr>) -> Function {
    let mut function = function.clone();
    function.name = object_name(name);
    if let FunctionArguments::List(list) = &mut function.args {
        list.args = args.into_iter().map(unnamed).collect();
    }
    function
}

fn is_distinct(function: &Function) -> bool {
    matches!(&function.args, FunctionArguments::List(list) if list.duplicate_treatment == Some(DuplicateTreatment::Distinct))
}

/// Changes a call in place, and returns its replacement if it has one.
pub(super) fn rewrite(function: &mut Function) -> Result<Option<Expr>> {
    let mut name = name_of(&function.name);
    let count = arguments(function).map(|args| args.len());
    let template = TEMPLATES.iter().find(|(known, arity, _)| *known == name && Some(*arity) == count);
    if let (Some((_, _, template)), Some(args), None, None) = (template, arguments(function), &function.over, &function.filter) {
        return expand(template, &args).map(Some);
    }
    if let Some((_, meaning)) = SYNONYMS.iter().find(|(known, _)| *known == name) {
        (*meaning).clone_into(&mut name);
        function.name = object_name(meaning);
    }
    match name.as_str() {
        "percentile_cont" | "percentile_disc" | "mode" => ordered_set(&name, function)?,
        "array_agg" | "string_agg" | "listagg" | "group_concat" | "json_agg" | "jsonb_agg" => order_distinct(function)?,
        "struct_pack" => return struct_pack(function).map(Some),
        _ => {}
    }
    replacement(&name, function)
}

fn replacement(name: &str, function: &Function) -> Result<Option<Expr>> {
    let Some(args) = arguments(function) else { return Ok(None) };
    let with = |name: &str, args: Vec<Expr>| Expr::Function(recast(function, name, args));
    let owned = || args.iter().map(|arg| (*arg).clone()).collect::<Vec<Expr>>();
    let json = match (name, args.as_slice()) {
        ("string_agg" | "listagg" | "group_concat", [value]) if function.within_group.is_empty() => {
            return Ok(Some(with("string_agg", vec![(*value).clone(), string(",")])));
        }
        ("percentile_cont" | "percentile_disc", [value, fractions @ Expr::Array(_), ..]) => {
            let percentiles = each_element(fractions, &|fraction| {
                check_repeatable(value)?;
                Ok(with(name, [*value, fraction].into_iter().chain(args[2..].iter().copied()).cloned().collect()))
            })?;
            return expand("case when $1 > 0 then $2 end", &[&with("count", vec![(*value).clone()]), &percentiles]).map(Some);
        }
        // DataFusion's aggregate takes only a constant separator.
        ("string_agg", [_, separator]) if reads_column(separator) && !is_distinct(function) && function.within_group.is_empty() => {
            let pair = expand("make_array(cast($1 as text), cast($2 as text))", &args)?;
            return expand("joined_pairs($1)", &[&with("array_agg", vec![pair])]).map(Some);
        }
        ("subscript_list", [list, dimension, is_reversed]) => {
            let ascending = expand("generate_series(1, cast(array_length($1, $2) as bigint))", &[list, dimension])?;
            return expand("case when $2 then array_reverse($1) when not $2 then $1 end", &[&ascending, is_reversed]).map(Some);
        }
        ("encode", [_, format]) if string_value(format) == Some("escape") => return expand("escaped_bytes($1)", &args).map(Some),
        ("decode", [_, format]) if string_value(format) == Some("escape") => return expand("bytea_in($1)", &args).map(Some),
        ("group_concat", [_, _]) => return Ok(Some(with("string_agg", owned()))),
        // The result of `md5` is hexadecimal text already. In BigQuery it is bytes.
        ("to_hex", [Expr::Function(inner)]) if name_of(&inner.name) == "md5" => return Ok(Some(args[0].clone())),
        ("to_hex", [Expr::Function(inner)]) if name_of(&inner.name).starts_with("sha") => {
            return expand("encode($1, 'hex')", &args).map(Some);
        }
        ("encode", [_, format]) if string_value(format) == Some("base64") => {
            let lines = string("\\1\n");
            return expand("regexp_replace(encode($1, 'base64pad'), '(.{76})', $2, 'g')", &[args[0], &lines]).map(Some);
        }
        ("array_fill", [value, Expr::Array(lengths)]) if lengths.elem.len() == 1 => {
            return expand("array_repeat($1, fill_length($2))", &[*value, &lengths.elem[0]]).map(Some);
        }
        ("regexp_instr", [_, _, _, _, end_option, ..]) if end_option.to_string().parse::<i64>().is_ok() => {
            return Ok(Some(with("regexp_position", owned())));
        }
        ("array_fill", _) => {
            return Err(Reason::FeatureNotSupported.error("array_fill supports one dimension: write array_fill(value, array[length])"));
        }
        ("jsonb_build_object", _) => with("json_build_object", owned()),
        ("jsonb_build_array", _) => with("json_build_array", owned()),
        // `DISTINCT` must see the values themselves. `any_value` tells whether they are JSON, which a list does not record.
        ("json_agg" | "jsonb_agg", [_]) if is_distinct(function) => {
            expand("json_from_elements($1, any_value($2))", &[&with("array_agg", owned()), args[0]])?
        }
        ("json_agg" | "jsonb_agg", [_]) => expand("json_from_elements($1)", &[&with("array_agg", vec![expand("to_json($1)", &args)?])])?,
        ("json_object_agg" | "jsonb_object_agg", [_, _]) => {
            let member = match &function.filter {
                // A null name is an error only in a row that passes the filter.
                Some(filter) => {
                    check_repeatable(filter)?;
                    expand("case when $3 then json_member($1, $2) end", &[args[0], args[1], filter.as_ref()])?
                }
                None => expand("json_member($1, $2)", &args)?,
            };
            expand("json_from_members($1)", &[&with("array_agg", vec![member])])?
        }
        _ => return Ok(None),
    };
    Ok(Some(if name.starts_with("jsonb") { call("jsonb_in", vec![unnamed(json)]) } else { json }))
}

fn reads_column(expr: &Expr) -> bool {
    let is_column = |part: &Expr| matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    visit_expressions(expr, |part| if is_column(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// Replaces the elements of an `ARRAY[…]` of any depth.
fn each_element(expr: &Expr, replace: &dyn Fn(&Expr) -> Result<Expr>) -> Result<Expr> {
    let Expr::Array(array) = expr else { return replace(expr) };
    let elem = array.elem.iter().map(|element| each_element(element, replace)).collect::<Result<_>>()?;
    Ok(Expr::Array(Array { elem, named: true }))
}

/// Turns `WITHIN GROUP (ORDER BY x DESC)` into the first argument `x` and the last argument `true`.
fn ordered_set(name: &str, function: &mut Function) -> Result<()> {
    let FunctionArguments::List(list) = &mut function.args else { return Ok(()) };
    if function.within_group.len() > 1 || !list.clauses.is_empty() {
        return Err(
            Reason::UndefinedFunction.error(format!("{name} orders by one expression: write WITHIN GROUP (ORDER BY x) after the call"))
        );
    }
    if let Some(order) = function.within_group.pop() {
        if order.options.asc == Some(false) {
            list.args.push(unnamed(Expr::value(Value::Boolean(true))));
        }
        list.args.insert(0, unnamed(order.expr));
    }
    Ok(())
}

/// PostgreSQL removes duplicates by sorting, so `DISTINCT` without `ORDER BY` gives ascending values.
fn order_distinct(function: &mut Function) -> Result<()> {
    if !is_distinct(function) || function.over.is_some() || !function.within_group.is_empty() {
        return Ok(());
    }
    let value = arguments(function).and_then(|args| args.first().map(|value| (*value).clone()));
    if let (Some(expr), FunctionArguments::List(list)) = (value, &mut function.args)
        && list.clauses.is_empty()
        // The planner would read a number as the position of a column.
        && !matches!(expr, Expr::Value(_))
    {
        check_repeatable(&expr)?;
        let order = OrderByExpr { expr, options: OrderByOptions { asc: None, nulls_first: None }, with_fill: None };
        list.clauses.push(FunctionArgumentClause::OrderBy(vec![order]));
    }
    Ok(())
}

fn struct_pack(function: &Function) -> Result<Expr> {
    let unnamed_field = || Reason::FeatureNotSupported.error("struct_pack needs a name for each field: write struct_pack(a := 1, b := 2)");
    let FunctionArguments::List(list) = &function.args else { return Err(unnamed_field()) };
    let mut args = Vec::new();
    for arg in &list.args {
        let (name, value) = match arg {
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. }
            | FunctionArg::ExprNamed { name: Expr::Identifier(name), arg: FunctionArgExpr::Expr(value), .. }
            | FunctionArg::Unnamed(FunctionArgExpr::Expr(value @ Expr::Identifier(name))) => (name, value),
            _ => return Err(unnamed_field()),
        };
        let name = if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() };
        args.extend([unnamed(string(&name)), unnamed(value.clone())]);
    }
    Ok(call("named_struct", args))
}
