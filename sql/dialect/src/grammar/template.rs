//! Constructors and accessors for syntax nodes.

use crate::traversal::{visit_expressions, visit_expressions_mut};
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName, Value,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use std::ops::ControlFlow;

/// The most expressions in an operand that a rewrite repeats. Nested rewrites would otherwise grow exponentially.
const MAX_REPEATED_NODES: usize = 20_000;

/// Parses `template` as PostgreSQL's SQL, and puts the operands in place of `$1`, `$2` and so on.
pub(crate) fn expand(template: &str, operands: &[&Expr]) -> Result<Expr> {
    for (at, operand) in operands.iter().enumerate() {
        if template.matches(&format!("${}", at + 1)).count() > 1 {
            check_repeatable(operand)?;
        }
    }
    let parsed = Parser::new(&PostgreSqlDialect {}).try_with_sql(template).and_then(|mut parser| parser.parse_expr());
    let mut expr = parsed.map_err(|e| Error::internal(format!("'{template}' does not parse: {e}")))?;
    let _ = visit_expressions_mut(&mut expr, |part| {
        if let Expr::Value(value) = &*part
            && let Value::Placeholder(name) = &value.value
            && let Some(operand) = name[1..].parse::<usize>().ok().and_then(|number| operands.get(number.checked_sub(1)?))
        {
            *part = (*operand).clone();
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(expr)
}

/// Fails if an operand is too large for a rewrite to repeat it.
pub(crate) fn check_repeatable(expr: &Expr) -> Result<()> {
    let mut nodes = 0;
    let _ = visit_expressions(expr, |_| {
        nodes += 1;
        ControlFlow::<()>::Continue(())
    });
    if nodes > MAX_REPEATED_NODES {
        return Err(Reason::StatementTooComplex
            .error(format!("an operand has more than {MAX_REPEATED_NODES} expressions: compute it in a subquery")));
    }
    Ok(())
}

/// A string literal.
pub(crate) fn string(text: &str) -> Expr {
    Expr::Value(Value::SingleQuotedString(text.to_owned()).with_empty_span())
}

/// The value of a string literal.
pub(crate) fn string_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Nested(inner) => string_of(inner),
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => Some(text.as_str()),
            _ => None,
        },
        _ => None,
    }
}

/// `name(argument)`.
pub(crate) fn call(name: &str, argument: Expr) -> Expr {
    call_of(vec![Ident::new(name)].into(), vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))])
}

/// `name(args)`.
pub(crate) fn call_of(name: ObjectName, args: Vec<FunctionArg>) -> Expr {
    Expr::Function(Function {
        name,
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// A name in lower case, without quotes and without PostgreSQL's schema.
pub(crate) fn name_of(name: &ObjectName) -> String {
    name.to_string().to_ascii_lowercase().replace('"', "").trim_start_matches("pg_catalog.").to_owned()
}

/// The name and the arguments of a call that has nothing but unnamed arguments.
pub(crate) fn plain_call(expr: &Expr) -> Option<(String, Vec<&Expr>)> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), filter: None, over: None, .. }) = expr else { return None };
    let args = list.args.iter().map(|arg| if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = arg { Some(value) } else { None });
    let args = args.collect::<Option<Vec<_>>>()?;
    (list.clauses.is_empty() && list.duplicate_treatment.is_none()).then(|| (name_of(name), args))
}

/// Moves an expression out of its parent.
pub(crate) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}
