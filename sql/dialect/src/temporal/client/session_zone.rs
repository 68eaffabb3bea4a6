//! The session time zone of a PostgreSQL client: rewrites a plan so that each implicit conversion names the zone.
//!
//! For example, `at::date` becomes `(at AT TIME ZONE zone)::date`. Stored timestamps count as `timestamptz`.

use super::text::SessionZone;
use crate::error::into_datafusion;
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::temporal::casts::{INSTANT, WALL_CLOCK, marked};
use crate::temporal::function::Function;
use crate::temporal::interval::Interval;
use crate::temporal::unit::Outcome;
use crate::temporal::value::{Out, Type as T};
use crate::temporal::walk::{cast, rewrite_expressions, text_of, type_of};
use crate::temporal::zone::Zone;
use crate::temporal::{input, library, ordering, overrides, wall_clock};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, LogicalPlan, Operator, lit};
use std::mem::take;

/// Rewrites a plan that has not been analyzed yet.
///
/// # Errors
/// For an unknown zone.
pub fn localize(plan: LogicalPlan, zone: &str) -> Result<LogicalPlan> {
    let is_utc = SessionZone::parse(zone).map_err(into_datafusion)? == SessionZone::UTC;
    let localized = plan.transform_plans_down(|node| {
        rewrite_expressions(node.clone(), |expr, schema| {
            let scope = Scope { zone, node: &node, schema };
            expr.transform_up(|mut part| {
                let changed = (!is_utc && scope.convert(&mut part)) || scope.mark_instant(&mut part);
                Ok(Transformed::new_transformed(part, changed))
            })
        })
    })?;
    Ok(localized.data)
}

/// The functions that a session's settings put into plans. A zone is the last argument.
pub(in crate::temporal) fn functions() -> Vec<Function> {
    vec![from_zone(), to_zone(), text_in_zone(), add_in_zone(), series_in_zone(), super::interval_style::iso_text()]
}

fn from_zone() -> Function {
    Function::new("from_zone").with(&[T::Text, T::Zone], T::Timestamp, |a| input::instant_in(a.text(0), a.zone(1)).map(Out::Int)).with(
        &[T::Timestamp, T::Zone],
        T::Timestamp,
        |a| Ok(Out::Int(a.zone(1).instant(a.int(0)))),
    )
}

fn to_zone() -> Function {
    Function::new("to_zone").with(&[T::Timestamp, T::Zone], T::Timestamp, |a| Ok(Out::Int(a.zone(1).wall_clock(a.int(0)))))
}

fn text_in_zone() -> Function {
    Function::new("text_in_zone").with(&[T::Timestamp, T::Zone], T::Text, |a| Ok(Out::Text(SessionZone(a.zone(1)).instant_text(a.int(0)))))
}

fn add_in_zone() -> Function {
    let parameters = [T::Timestamp, T::Interval, T::Zone];
    Function::new("add_in_zone").with(&parameters, T::Timestamp, |a| add(a.int(0), a.interval(1), a.zone(2)).map(Out::Int))
}

fn series_in_zone() -> Function {
    let parameters = [T::Timestamp, T::Timestamp, T::Interval, T::Zone];
    Function::new("series_in_zone").with(&parameters, T::Series, |a| library::steps_by(a, true, |step, at| add(at, step, a.zone(3))))
}

/// Months and days keep the wall-clock time across a clock change.
fn add(at: i64, interval: Interval, zone: Zone) -> Outcome<i64> {
    let calendar = Interval { micros: 0, ..interval };
    let shifted = if calendar == Interval::default() { at } else { zone.instant(calendar.after(zone.wall_clock(at))?) };
    Interval::of_micros(interval.micros).after(shifted)
}

/// The expressions of one plan node. Each method that takes a mutable expression returns whether it has changed it.
struct Scope<'a> {
    zone: &'a str,
    node: &'a LogicalPlan,
    schema: &'a DFSchema,
}

impl Scope<'_> {
    fn is_instant(&self, expr: &Expr) -> bool {
        wall_clock::is_instant(expr, self.node, self.schema)
    }

    /// Makes a stored timestamp a `timestamptz` where the two differ.
    fn mark_instant(&self, expr: &mut Expr) -> bool {
        let operand = match expr {
            Expr::ScalarFunction(call) if call.name() == "timezone" => call.args.get_mut(1),
            Expr::Cast(Cast { expr, field }) if T::of(field.data_type()) == T::Text => Some(expr.as_mut()),
            _ => None,
        };
        let Some(operand) = operand.filter(|operand| self.is_instant(operand)) else { return false };
        *operand = marked(take(operand), INSTANT);
        true
    }

    fn make_local(&self, expr: &mut Expr) -> bool {
        let converts = self.is_instant(expr);
        if converts {
            *expr = marked(to_zone().call(vec![take(expr), lit(self.zone)]), WALL_CLOCK);
        }
        converts
    }

    fn make_instant(&self, expr: &mut Expr) -> bool {
        let converts = matches!(type_of(expr, self.schema), T::Text | T::Date | T::Timestamp) && !self.is_instant(expr);
        if converts {
            *expr = marked(from_zone().call(vec![take(expr), lit(self.zone)]), INSTANT);
        }
        converts
    }

    /// Makes all operands instants if one is.
    fn unify<'e>(&self, operands: impl IntoIterator<Item = &'e mut Expr>) -> bool {
        let operands: Vec<_> = operands.into_iter().collect();
        operands.iter().any(|operand| self.is_instant(operand))
            && operands.into_iter().fold(false, |changed, operand| changed | self.make_instant(operand))
    }

    fn convert(&self, expr: &mut Expr) -> bool {
        let replacement = match expr {
            Expr::Cast(cast) => return self.convert_cast(cast),
            Expr::Between(range) => return self.unify([&mut *range.expr, &mut *range.low, &mut *range.high]),
            Expr::InList(list) => return self.unify(list.list.iter_mut().chain([&mut *list.expr])),
            Expr::Case(case) => {
                return self.unify(case.when_then_expr.iter_mut().map(|(_, then)| &mut **then).chain(case.else_expr.as_deref_mut()));
            }
            Expr::BinaryExpr(binary) if ordering::is_comparison(binary.op) => return self.unify([&mut *binary.left, &mut *binary.right]),
            Expr::BinaryExpr(binary) => self.addition(binary),
            Expr::ScalarFunction(call) => match self.replace_call(call) {
                None => return self.convert_arguments(call),
                replacement => replacement,
            },
            _ => None,
        };
        let Some(replacement) = replacement else { return false };
        *expr = replacement;
        true
    }

    fn convert_cast(&self, Cast { expr, field }: &mut Cast) -> bool {
        match (T::of(field.data_type()), field.name().as_str()) {
            (T::Timestamp, INSTANT) => self.make_instant(expr),
            (T::Timestamp, WALL_CLOCK) | (T::Date | T::Time, _) => self.make_local(expr),
            (T::Text, _) if self.is_instant(expr) => {
                **expr = text_in_zone().call(vec![take(&mut **expr), lit(self.zone)]);
                true
            }
            _ => false,
        }
    }

    fn addition(&self, BinaryExpr { left, op, right }: &BinaryExpr) -> Option<Expr> {
        let is_pair = |at: &Expr, interval: &Expr| type_of(interval, self.schema) == T::Interval && self.is_instant(at);
        let (at, interval) = match op {
            Operator::Plus if is_pair(left, right) => (left, Expr::clone(right)),
            Operator::Plus if is_pair(right, left) => (right, Expr::clone(left)),
            Operator::Minus if is_pair(left, right) => (left, Expr::Negative(right.clone())),
            _ => return None,
        };
        Some(add_in_zone().call(vec![Expr::clone(at), interval, lit(self.zone)]))
    }

    fn replace_call(&self, call: &ScalarFunction) -> Option<Expr> {
        let in_zone = |mut expr: Expr| {
            self.make_instant(&mut expr);
            expr
        };
        Some(match (call.name(), call.args.as_slice()) {
            (name @ ("current_date" | "current_time"), []) => {
                let now = to_zone().call(vec![overrides::now().call(Vec::new()), lit(self.zone)]);
                cast(now, if name == "current_date" { T::Date } else { T::Time })
            }
            ("date_trunc", [unit, at]) if self.is_instant(at) || type_of(at, self.schema) == T::Date => {
                call.func.call(vec![unit.clone(), in_zone(at.clone()), lit(self.zone)])
            }
            ("make_timestamptz", [_, _, _, _, _, _]) | ("to_timestamp", [_, _]) => {
                in_zone(marked(Expr::ScalarFunction(call.clone()), WALL_CLOCK))
            }
            _ if wall_clock::is_local_series(call, self.node, self.schema) => return None,
            ("generate_series" | "timestamp_series", [from, to, step]) if type_of(from, self.schema).is_temporal() => {
                series_in_zone().call(vec![in_zone(from.clone()), in_zone(to.clone()), step.clone(), lit(self.zone)])
            }
            _ => return None,
        })
    }

    fn convert_arguments(&self, ScalarFunction { func, args }: &mut ScalarFunction) -> bool {
        let is_epoch = |unit: &Expr| text_of(unit).is_some_and(|unit| unit.eq_ignore_ascii_case("epoch"));
        match (func.name(), args.as_mut_slice()) {
            ("date_part" | "extract", [unit, at]) => !is_epoch(unit) && self.make_local(at),
            ("to_char", [at, _]) => self.make_local(at),
            ("timestamp_age", [a, b]) => self.make_local(a) | self.make_local(b),
            ("date_bin", [_, times @ ..]) | ("coalesce" | "nullif" | "greatest" | "least" | "time_difference", times) => self.unify(times),
            _ => false,
        }
    }
}
