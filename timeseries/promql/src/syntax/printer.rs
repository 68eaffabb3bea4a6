//! The pretty-printer. A node stays on one line if it fits, and otherwise puts each child on an indented line.

use super::parser::parse;
use super::scanner::is_plain_label;
use super::tree::{At, BinaryExpr, Call, Expr, Selector, Shift};
use crate::error::Result;
use crate::time::{display_duration, seconds};

/// As in Prometheus, indentation does not count.
const LINE_BYTES: usize = 100;

/// Pretty-prints a query.
pub fn format_query(text: &str) -> Result<String> {
    Ok(print(&parse(text)?))
}

fn print(expr: &Expr) -> String {
    match expr {
        Expr::Number { value, has_unit } => number(*value, *has_unit),
        Expr::Text(text) => quoted(text),
        Expr::Selector(inner) => selector(inner),
        Expr::Subquery(subquery) => {
            let step = subquery.step.as_ref().map(duration).unwrap_or_default();
            format!("{}[{}:{step}]{}", print(&subquery.inner), duration(&subquery.range), shift(&subquery.shift))
        }
        Expr::Parentheses(inner) => enclosed("", &[print(inner)]),
        Expr::Negation(inner) => format!("-{}", print(inner)),
        Expr::Binary(binary) => infix(&print(&binary.left), &operator(binary), &print(&binary.right)),
        Expr::Call(call) => enclosed(&call_head(call), &call.arguments.iter().map(print).collect::<Vec<_>>()),
    }
}

fn indented(text: &str) -> String {
    format!("  {}", text.replace('\n', "\n  "))
}

fn infix(left: &str, operator: &str, right: &str) -> String {
    let line = format!("{left} {operator} {right}");
    if line.len() <= LINE_BYTES { line } else { format!("{}\n{operator}\n{}", indented(left), indented(right)) }
}

fn enclosed(head: &str, items: &[String]) -> String {
    let line = format!("{head}({})", items.join(", "));
    if line.len() <= LINE_BYTES { line } else { format!("{head}(\n{}\n)", indented(&items.join(",\n"))) }
}

fn call_head(call: &Call) -> String {
    match &call.grouping {
        Some(list) if !list.is_inclusive => format!("{} without {} ", call.name, labels(&list.names)),
        Some(list) if !list.names.is_empty() => format!("{} by {} ", call.name, labels(&list.names)),
        _ => call.name.to_owned(),
    }
}

fn operator(BinaryExpr { operator, modifiers, .. }: &BinaryExpr) -> String {
    let (mut text, on) = (operator.text().to_owned(), &modifiers.on);
    if modifiers.returns_bool {
        text.push_str(" bool");
    }
    if on.is_inclusive || !on.names.is_empty() || modifiers.copied.is_some() {
        text.extend([if on.is_inclusive { " on " } else { " ignoring " }, &labels(&on.names)]);
    }
    if let Some(copied) = &modifiers.copied {
        text.extend([if modifiers.is_group_right { " group_right " } else { " group_left " }, &labels(copied)]);
    }
    text
}

fn selector(selector: &Selector) -> String {
    let (name, others) = selector.matchers.split_at(usize::from(selector.has_bare_name));
    let mut text: String = name.iter().map(|name| name.value()).collect();
    let mut matchers: Vec<_> = others.iter().map(|one| format!("{}{}{}", label(one.name()), one.op(), quoted(one.value()))).collect();
    matchers.sort();
    if !matchers.is_empty() {
        text.extend(["{", &matchers.join(","), "}"]);
    }
    if let Some(range) = &selector.range {
        text.extend(["[", &duration(range), "]"]);
    }
    text + shift(&selector.shift).as_str()
}

fn shift(shift: &Shift) -> String {
    let at = shift.at.map(|at| match at {
        At::Start => " @ start()".to_owned(),
        At::End => " @ end()".to_owned(),
        At::Time(time) => format!(" @ {:.3}", seconds(time)),
    });
    at.into_iter().chain(shift.offset.iter().map(|offset| format!(" offset {}", duration(offset)))).collect()
}

fn duration(expr: &Expr) -> String {
    if let Expr::Number { value, .. } = expr { number(*value, true) } else { print(expr) }
}

fn number(value: f64, has_unit: bool) -> String {
    display_duration(value).filter(|_| has_unit).unwrap_or_else(|| value.to_string().replace("inf", "Inf"))
}

fn labels(names: &[String]) -> String {
    format!("({})", names.iter().map(|name| label(name)).collect::<Vec<_>>().join(", "))
}

fn label(name: &str) -> String {
    if is_plain_label(name) { name.to_owned() } else { quoted(name) }
}

/// The escapes that JSON writes are valid in PromQL.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
