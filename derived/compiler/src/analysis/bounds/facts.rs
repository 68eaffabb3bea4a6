//! Dataflow facts: the time bounds known for the expressions of one plan node.
//!
//! Take a row in which a fact's expression has the value v. The row's presence, multiplicity and values depend only on these rows
//! of the fact's scan:
//!
//! - rows whose event time, through the fact's map, is at most v ([`Side::Floor`]) or at least v ([`Side::Ceiling`]);
//! - rows without an event time.
//!
//! If the expression is null, only the second group remains. A fact about a list applies to each element. Times are whole µs,
//! rounded down. An unknown bound has no fact.

use super::expr::{TimeTransform, moved, series};
use super::side::Side;
use super::time_map::{Step, TimeMap};
use common::time::Micros;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::Expr;
use sql_dialect::plan_traversal::TreeNode;

/// A scan, by its place in the plan.
pub(super) type ScanId = usize;

/// A bound on one scan's event times, relative to the value of `expr`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Fact {
    pub expr: Expr,
    pub known: ScanBound,
}

/// The bound of a [`Fact`], without its expression.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ScanBound {
    pub scan: ScanId,
    pub side: Side,
    pub map: TimeMap,
}

/// The maximum distance of one expression's value from another's, in µs. `None` is unbounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Distance {
    /// Before it.
    pub back: Option<i64>,
    /// After it.
    pub ahead: Option<i64>,
}

/// All that is known at one node: of one expression, scan and side once.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts(Vec<Fact>);

impl Distance {
    /// They are equal.
    pub const EQUAL: Self = Self { back: Some(0), ahead: Some(0) };

    /// The same, seen from the other expression.
    pub fn reversed(self) -> Self {
        Self { back: self.ahead, ahead: self.back }
    }

    /// Steps from a bound of the one to a bound of the other, if there is one.
    fn outward(self, side: Side) -> Option<Option<Step>> {
        let by = match side {
            Side::Floor => self.ahead?.checked_neg()?,
            Side::Ceiling => self.back?,
        };
        Some((by != 0).then_some(Step::Shift(by)))
    }
}

impl ScanBound {
    fn then(mut self, steps: impl IntoIterator<Item = Step>) -> Self {
        for step in steps {
            match (self.map.0.last_mut(), step) {
                (Some(Step::Shift(by)), Step::Shift(more)) => *by = by.saturating_add(more),
                _ => self.map.0.push(step),
            }
            if self.map.0.last() == Some(&Step::Shift(0)) {
                self.map.0.pop();
            }
        }
        self
    }

    /// Whether it says more than another one of the same scan and side. Both are right; which one is closer may differ from
    /// time to time, and is looked at for one.
    fn is_closer(&self, other: &Self) -> bool {
        const SAMPLE_TIME: Micros = Micros(1_709_210_096_789_012);
        let (own, others) = (self.map.apply(SAMPLE_TIME), other.map.apply(SAMPLE_TIME));
        match self.side {
            Side::Floor => own > others,
            Side::Ceiling => own < others,
        }
    }
}

/// An expression without its aliases.
pub(crate) fn strip_alias(expr: &Expr) -> &Expr {
    match expr {
        Expr::Alias(alias) => strip_alias(&alias.expr),
        other => other,
    }
}

/// The column of a schema at a position, as expressions above refer to it.
pub(super) fn column_at(schema: &DFSchema, at: usize) -> Expr {
    let (qualifier, field) = schema.qualified_field(at);
    Expr::Column(Column::new(qualifier.cloned(), field.name()))
}

impl Facts {
    /// That a scan's event time is that of its rows.
    pub fn of_scan(scan: ScanId, time: Expr) -> Self {
        let both = [Side::Floor, Side::Ceiling].map(|side| ScanBound { scan, side, map: TimeMap::identity() });
        Self(both.map(|known| Fact { expr: time.clone(), known }).into())
    }

    /// Adds a fact, or leaves what is closer.
    pub fn add(&mut self, fact: Fact) {
        let same = |f: &&mut Fact| f.known.scan == fact.known.scan && f.known.side == fact.known.side && f.expr == fact.expr;
        match self.0.iter_mut().find(same) {
            Some(known) if fact.known.is_closer(&known.known) => *known = fact,
            Some(_) => {}
            None => self.0.push(fact),
        }
    }

    /// Each of them.
    pub fn iter(&self) -> impl Iterator<Item = &Fact> {
        self.0.iter()
    }

    /// What is known of an expression over this node's rows: of each scan and side once.
    pub fn trace(&self, expr: &Expr, schema: &DFSchema) -> Vec<ScanBound> {
        let mut out: Vec<ScanBound> = Vec::new();
        let mut add = |found: ScanBound| match out.iter_mut().find(|k| k.scan == found.scan && k.side == found.side) {
            Some(known) if found.is_closer(known) => *known = found,
            Some(_) => {}
            None => out.push(found),
        };
        let expr = strip_alias(expr);
        self.0.iter().filter(|f| f.expr == *expr).for_each(|f| add(f.known.clone()));
        if let Some((of, by)) = moved(expr, schema) {
            self.trace(of, schema).into_iter().for_each(|k| add(k.clone().then(by.outward(k.side))));
        }
        if let Some((from, until)) = series(expr) {
            self.trace(from, schema).into_iter().filter(|k| k.side == Side::Floor).for_each(&mut add);
            self.trace(until, schema).into_iter().filter(|k| k.side == Side::Ceiling).for_each(&mut add);
        }
        out
    }

    /// What is known of `expr`, said of another expression over the same rows, of which it lies `within` some time; `of` is that
    /// one's schema. What the other expression moves is known, too: of `d - 1 day = t` that `d = t + 1 day`.
    pub fn restate(&self, expr: &Expr, schema: &DFSchema, within: Distance, as_expr: &Expr, of: &DFSchema) -> Vec<Fact> {
        let traced = self.trace(expr, schema).into_iter();
        let traced: Vec<_> = traced.filter_map(|known| Some(known.clone().then(within.outward(known.side)?))).collect();
        if traced.is_empty() {
            return Vec::new();
        }
        let inward = |known: &ScanBound, moves: &[TimeTransform]| {
            moves.iter().fold(known.clone(), |known, m| known.clone().then(m.inward(known.side)))
        };
        let said = undone(as_expr, of).into_iter();
        said.flat_map(|(expr, moves)| {
            traced.iter().map(|known| Fact { expr: expr.clone(), known: inward(known, &moves) }).collect::<Vec<_>>()
        })
        .collect()
    }

    /// The same facts where each of `from` is called as in `to`; those that mention anything else are lost.
    pub fn rename(&self, from: &[Expr], to: &[Expr]) -> Self {
        let renamed = self.0.iter().filter_map(|fact| Some(Fact { expr: rename(&fact.expr, from, to)?, known: fact.known.clone() }));
        renamed.collect()
    }
}

impl Extend<Fact> for Facts {
    fn extend<T: IntoIterator<Item = Fact>>(&mut self, facts: T) {
        facts.into_iter().for_each(|fact| self.add(fact));
    }
}

impl FromIterator<Fact> for Facts {
    fn from_iter<T: IntoIterator<Item = Fact>>(facts: T) -> Self {
        let mut out = Self::default();
        out.extend(facts);
        out
    }
}

impl IntoIterator for Facts {
    type Item = Fact;
    type IntoIter = std::vec::IntoIter<Fact>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// An expression, and those inside of it that it only moves, each with the moves on the way to it.
fn undone(expr: &Expr, schema: &DFSchema) -> Vec<(Expr, Vec<TimeTransform>)> {
    let (mut expr, mut moves) = (strip_alias(expr), Vec::new());
    let mut out = vec![(expr.clone(), Vec::new())];
    while let Some((of, by)) = moved(expr, schema) {
        moves.push(by);
        expr = strip_alias(of);
        out.push((expr.clone(), moves.clone()));
    }
    out
}

fn rename(expr: &Expr, from: &[Expr], to: &[Expr]) -> Option<Expr> {
    let mut lost = false;
    let renamed = expr.clone().transform_down(|e| {
        if let Some(at) = from.iter().position(|f| strip_alias(f) == &e) {
            return Ok(Transformed::new(to[at].clone(), true, TreeNodeRecursion::Jump));
        }
        lost |= matches!(e, Expr::Column(_));
        Ok(Transformed::no(e))
    });
    renamed.ok().map(|t| t.data).filter(|_| !lost)
}
