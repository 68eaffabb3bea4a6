//! What is known of a plan node's expressions.
//!
//! A fact says of a row of the node in which the expression has the value v: whether it is there, how often, and all its
//! values depend on no rows of that scan but those whose event time t, through the fact's map, is at most v
//! ([`Side::Floor`]) or at least v ([`Side::Ceiling`]), and on those without an event time. Where the expression is null,
//! only the latter are left. Of a list it says this of each of its elements. All times are whole µs, rounded down. What is not known is left out.

use super::expr::{Move, moved, series};
use super::time_map::{Step, TimeMap};
use common::time::Micros;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::Expr;

/// A scan, by its place in the plan.
pub(super) type ScanId = usize;

/// Where the mapped event times lie, seen from an expression's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// `map(t) ≤ v`.
    Floor,
    /// `v ≤ map(t)`.
    Ceiling,
}

/// See the module.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Fact {
    pub expr: Expr,
    pub known: Known,
}

/// A fact without its expression.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Known {
    pub scan: ScanId,
    pub side: Side,
    pub map: TimeMap,
}

/// How far the values of one expression may lie from those of another, µs; `None`: any way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Within {
    /// Before it.
    pub back: Option<i64>,
    /// After it.
    pub ahead: Option<i64>,
}

/// All that is known at one node: of one expression, scan and side once.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts(Vec<Fact>);

impl Within {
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

impl Known {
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
        const THEN: Micros = Micros(1_709_210_096_789_012);
        let (own, others) = (self.map.apply(THEN), other.map.apply(THEN));
        match self.side {
            Side::Floor => own > others,
            Side::Ceiling => own < others,
        }
    }
}

/// An expression without its name.
pub(crate) fn unnamed(expr: &Expr) -> &Expr {
    match expr {
        Expr::Alias(alias) => unnamed(&alias.expr),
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
        let both = [Side::Floor, Side::Ceiling].map(|side| Known { scan, side, map: TimeMap::identity() });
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
    pub fn trace(&self, expr: &Expr, schema: &DFSchema) -> Vec<Known> {
        let mut out: Vec<Known> = Vec::new();
        let mut add = |found: Known| match out.iter_mut().find(|k| k.scan == found.scan && k.side == found.side) {
            Some(known) if found.is_closer(known) => *known = found,
            Some(_) => {}
            None => out.push(found),
        };
        let expr = unnamed(expr);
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
    pub fn restate(&self, expr: &Expr, schema: &DFSchema, within: Within, as_expr: &Expr, of: &DFSchema) -> Vec<Fact> {
        let traced = self.trace(expr, schema).into_iter();
        let traced: Vec<_> = traced.filter_map(|known| Some(known.clone().then(within.outward(known.side)?))).collect();
        if traced.is_empty() {
            return Vec::new();
        }
        let inward = |known: &Known, moves: &[Move]| moves.iter().fold(known.clone(), |known, m| known.clone().then(m.inward(known.side)));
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
fn undone(expr: &Expr, schema: &DFSchema) -> Vec<(Expr, Vec<Move>)> {
    let (mut expr, mut moves) = (unnamed(expr), Vec::new());
    let mut out = vec![(expr.clone(), Vec::new())];
    while let Some((of, by)) = moved(expr, schema) {
        moves.push(by);
        expr = unnamed(of);
        out.push((expr.clone(), moves.clone()));
    }
    out
}

fn rename(expr: &Expr, from: &[Expr], to: &[Expr]) -> Option<Expr> {
    let mut lost = false;
    let renamed = expr.clone().transform_down(|e| {
        if let Some(at) = from.iter().position(|f| unnamed(f) == &e) {
            return Ok(Transformed::new(to[at].clone(), true, TreeNodeRecursion::Jump));
        }
        lost |= matches!(e, Expr::Column(_));
        Ok(Transformed::no(e))
    });
    renamed.ok().map(|t| t.data).filter(|_| !lost)
}
