//! Plan traversal: propagates event-time facts from the scans to the root, and records the time filters of each scan.
//!
//! The input is the analyzed plan. Its types are resolved, and the optimizer has not moved anything.

use super::conditions::{belongs, conjuncts, limits, relations};
use super::facts::{Distance, Facts, ScanId, column_at, strip_alias};
use super::frames::framed;
use super::reach::{Bound, Span};
use super::side::Side;
use super::time_map::TimeMap;
use datafusion::common::{DFSchema, JoinType};
use datafusion::logical_expr::logical_plan::{Join, Unnest};
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use std::collections::BTreeMap;

/// What was found about one scan.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    /// `dataset.name`.
    pub table: String,
    /// `lower ≤ map(t)`, for every row that can matter.
    pub lower: Vec<(TimeMap, Bound)>,
    /// `map(t) < upper`.
    pub upper: Vec<(TimeMap, Bound)>,
}

/// The state of one bottom-up traversal.
#[derive(Debug)]
pub(super) struct BoundsVisitor<'a> {
    /// The time column of each table that has one.
    pub times: &'a BTreeMap<&'a str, &'a str>,
    /// In the order they were met.
    pub scans: Vec<Scan>,
    /// What is known of columns of the query around the one that is looked at.
    pub outer: Facts,
}

impl BoundsVisitor<'_> {
    /// What is known of a node's rows; finds scans and filters on the way.
    pub fn facts(&mut self, plan: &LogicalPlan) -> Facts {
        let asked = self.subqueries(plan);
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(&scan.table_name.to_string(), plan.schema()),
            LogicalPlan::SubqueryAlias(alias) => {
                let facts = self.facts(&alias.input);
                by_position(&facts, alias.input.schema(), plan.schema())
            }
            LogicalPlan::Projection(p) => {
                let facts = self.rows(&p.input, asked);
                project(&facts, p.input.schema(), &p.expr, plan.schema())
            }
            LogicalPlan::Filter(f) => {
                let facts = self.rows(&f.input, asked);
                self.filtered(facts, f.input.schema(), &f.predicate)
            }
            LogicalPlan::Aggregate(a) => {
                let facts = self.rows(&a.input, asked);
                if a.group_expr.iter().any(|e| matches!(strip_alias(e), Expr::GroupingSet(_))) {
                    return Facts::default();
                }
                project(&facts, a.input.schema(), &a.group_expr, plan.schema())
            }
            LogicalPlan::Window(w) => {
                let facts = self.rows(&w.input, asked);
                framed(&facts, w)
            }
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Union(u) => u.inputs.iter().flat_map(|i| by_position(&self.facts(i), i.schema(), plan.schema())).collect(),
            LogicalPlan::Distinct(Distinct::All(input)) => self.facts(input),
            LogicalPlan::Distinct(Distinct::On(d)) => {
                let (facts, schema) = (self.rows(&d.input, asked), d.input.schema());
                let kept = d.on_expr.iter().flat_map(|e| facts.restate(e, schema, Distance::EQUAL, e, schema)).collect();
                project(&kept, schema, &d.select_expr, plan.schema())
            }
            LogicalPlan::Sort(s) if s.fetch.is_none() => self.facts(&s.input),
            LogicalPlan::Repartition(r) => self.facts(&r.input),
            LogicalPlan::Unnest(u) => {
                let facts = self.facts(&u.input);
                unnested(&facts, u, plan.schema())
            }
            LogicalPlan::Subquery(lateral) => {
                // What it says of columns around it is about the other side of a join.
                let around = std::mem::take(&mut self.outer);
                let _ = self.facts(&lateral.subquery);
                self.outer = around;
                Facts::default()
            }
            // What a row of these depends on is not known: a limit looks at all rows, a recursion at its own.
            other => {
                for input in other.inputs() {
                    let _ = self.facts(input);
                }
                Facts::default()
            }
        }
    }

    /// What is known of a node's input, whose rows the node's subqueries are asked for.
    fn rows(&mut self, input: &LogicalPlan, asked: Facts) -> Facts {
        let mut facts = self.facts(input);
        facts.extend(asked);
        facts
    }

    fn scan(&mut self, table: &str, schema: &DFSchema) -> Facts {
        let id: ScanId = self.scans.len();
        self.scans.push(Scan { table: table.to_owned(), lower: Vec::new(), upper: Vec::new() });
        let time = self.times.get(table).and_then(|t| (0..schema.fields().len()).find(|i| schema.field(*i).name() == t));
        time.map_or_else(Facts::default, |at| Facts::of_scan(id, column_at(schema, at)))
    }

    fn filtered(&mut self, mut facts: Facts, schema: &DFSchema, predicate: &Expr) -> Facts {
        let conditions = conjuncts(predicate);
        for condition in &conditions {
            self.limit(&facts, schema, condition);
        }
        let related: Vec<_> = conditions.iter().flat_map(|c| relations(c, &[schema])).collect();
        // A second time, as one may follow from those behind it.
        for relation in related.iter().chain(related.iter().filter(|_| related.len() > 1)) {
            let (a, b, within) = (relation.a, relation.b, relation.within);
            if belongs(a, schema) && belongs(b, schema) {
                facts.extend(facts.restate(a, schema, within, b, schema));
                facts.extend(facts.restate(b, schema, within.reversed(), a, schema));
            }
        }
        facts
    }

    fn join(&mut self, join: &Join) -> Facts {
        let (left, right) = (self.facts(&join.left), self.facts(&join.right));
        let (ls, rs) = (join.left.schema(), join.right.schema());
        let (keeps_left, keeps_right) = kept(sql_dialect::dependency_join_type(join));
        let mut out = Facts::default();
        if keeps_left {
            out.extend(left.iter().cloned());
        }
        if keeps_right {
            out.extend(right.iter().cloned());
        }
        let conditions: Vec<_> = join.filter.iter().flat_map(conjuncts).collect();
        let equal = join.on.iter().map(|(a, b)| (a, b, Distance::EQUAL));
        let related = conditions.iter().flat_map(|c| relations(c, &[ls, rs])).map(|r| (r.a, r.b, r.within));
        for (a, b, within) in equal.chain(related) {
            // Written in either order; `a` is to be the left one.
            let (a, b, within) = if belongs(a, ls) && belongs(b, rs) { (a, b, within) } else { (b, a, within.reversed()) };
            if !(belongs(a, ls) && belongs(b, rs)) {
                continue;
            }
            if keeps_left {
                out.extend(right.restate(b, rs, within.reversed(), a, ls));
            }
            if keeps_right {
                out.extend(left.restate(a, ls, within, b, rs));
            }
        }
        self.limit_sides(join, &conditions, (&left, &right));
        out
    }

    /// A condition removes rows of a side for good unless that side's rows come through unmatched.
    fn limit_sides(&mut self, join: &Join, conditions: &[&Expr], (left, right): (&Facts, &Facts)) {
        use JoinType::{Inner, Left, LeftAnti, LeftSemi, Right, RightAnti, RightSemi};
        for condition in conditions {
            if matches!(join.join_type, Inner | Right | LeftSemi | RightSemi | RightAnti) {
                self.limit(left, join.left.schema(), condition);
            }
            if matches!(join.join_type, Inner | Left | LeftSemi | RightSemi | LeftAnti) {
                self.limit(right, join.right.schema(), condition);
            }
        }
    }

    /// Takes note of a condition on rows that compares an event time with a window's end, or with a column of the query around.
    fn limit(&mut self, facts: &Facts, schema: &DFSchema, condition: &Expr) {
        for (expr, side, bound) in limits(condition, schema) {
            for known in facts.trace(expr, schema).into_iter().filter(|known| known.side == side) {
                let found = &mut self.scans[known.scan];
                let limits = if side == Side::Ceiling { &mut found.lower } else { &mut found.upper };
                limits.push((known.map, bound.clone()));
            }
        }
        self.limit_by_outer(facts, schema, condition);
    }
}

impl Scan {
    /// The range that filters give; `None` if there are none.
    pub fn span(&self) -> Option<Span> {
        let same = self.lower.iter().find_map(|lower| Some((lower, self.upper.iter().find(|upper| upper.0 == lower.0)?)));
        let (lower, upper) = match same {
            Some((lower, upper)) => (Some(lower), Some(upper)),
            None => (self.lower.first(), self.upper.first()),
        };
        let owned = |limit: Option<&(TimeMap, Bound)>| limit.cloned();
        Span::between(owned(lower), owned(upper))
    }
}

/// Whether the rows of the left and the right side come through with their own values, never as nulls
/// for want of a match.
fn kept(join: JoinType) -> (bool, bool) {
    match join {
        JoinType::Inner => (true, true),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti => (true, false),
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti => (false, true),
        _ => (false, false),
    }
}

fn by_position(facts: &Facts, from: &DFSchema, to: &DFSchema) -> Facts {
    let columns = |schema: &DFSchema| (0..schema.fields().len()).map(|i| column_at(schema, i)).collect::<Vec<_>>();
    if from.fields().len() != to.fields().len() {
        return Facts::default();
    }
    facts.rename(&columns(from), &columns(to))
}

/// The facts of `exprs` as columns of `to`, which begins with them.
fn project(facts: &Facts, from: &DFSchema, exprs: &[Expr], to: &DFSchema) -> Facts {
    let columns: Vec<_> = (0..exprs.len().min(to.fields().len())).map(|i| column_at(to, i)).collect();
    let mut out = facts.rename(&exprs[..columns.len()], &columns);
    for (expr, column) in exprs.iter().zip(&columns) {
        out.extend(facts.restate(expr, from, Distance::EQUAL, column, to));
    }
    out
}

/// Each row becomes some rows that keep its other columns. What is known of a list is known of each of its elements.
fn unnested(facts: &Facts, unnest: &Unnest, schema: &DFSchema) -> Facts {
    let stays = |fact: &&super::facts::Fact| {
        let columns = fact.expr.column_refs();
        columns.iter().all(|c| schema.has_column(c) && !unnest.exec_columns.contains(c))
    };
    let mut out: Facts = facts.iter().filter(stays).cloned().collect();
    // Of several lists the shorter ones are filled up with nulls.
    if let ([(at, list)], false) = (unnest.list_type_columns.as_slice(), unnest.options.preserve_nulls())
        && list.depth == 1
    {
        let element = Expr::Column(list.output_column.clone());
        out.extend(facts.rename(&[column_at(unnest.input.schema(), *at)], &[element]));
    }
    out
}
