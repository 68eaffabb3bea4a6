//! The join graph: estimates the rows that result from joining any subset of a region's relations.
//!
//! An equality keeps one pair of rows in as many as its larger side has distinct values. Equalities are independent, except those
//! between the same two relations: a composite key has no more values than the smaller table has rows.

use super::region::{Region, Relations, Term};
use crate::statistics::cardinality::{Domain, Estimate};
use crate::statistics::selectivity::guess;
use std::collections::BTreeMap;

/// Keeps products of row counts finite.
const MAX_ROWS: f64 = 1e100;

/// One key of an equivalence class.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    relation: usize,
    distinct: Option<f64>,
}

/// The members of a class, from the relation and the domain of each key.
pub(super) fn members(keys: &[(usize, Domain)]) -> Vec<Member> {
    let member = |(relation, domain): &(usize, Domain)| {
        let partners = keys.iter().filter(|(other, _)| other != relation).filter_map(|(_, other)| other.keys.as_deref());
        let overlapping = partners.filter_map(|foreign| domain.keys.as_ref()?.distinct_for(foreign)).reduce(f64::max);
        Member { relation: *relation, distinct: overlapping.or(domain.distinct) }
    };
    keys.iter().map(member).collect()
}

/// Relations, and the conditions between them.
#[derive(Debug)]
pub(super) struct Graph {
    rows: Vec<f64>,
    unfiltered_rows: Vec<f64>,
    /// The relations, largest table first. Every subset is estimated in this order, whatever the join order.
    by_size: Vec<usize>,
    classes: Vec<Vec<Member>>,
    /// The relations of each class.
    edges: Vec<Relations>,
    /// The relations and the selectivity of each other condition.
    filters: Vec<(Relations, f64)>,
}

impl Graph {
    pub(super) fn new(relations: &[Estimate], classes: Vec<Vec<Member>>, filters: Vec<(Relations, f64)>) -> Self {
        let unfiltered_rows: Vec<f64> = relations.iter().map(|relation| relation.unfiltered_rows).collect();
        let mut by_size: Vec<usize> = (0..relations.len()).collect();
        by_size.sort_by(|a, b| unfiltered_rows[*b].total_cmp(&unfiltered_rows[*a]));
        let edges = classes.iter().map(|class| class.iter().fold(0, |set: Relations, key| set | (1 << key.relation))).collect();
        Self { rows: relations.iter().map(|relation| relation.rows).collect(), unfiltered_rows, by_size, classes, edges, filters }
    }

    /// The graph of a region whose relations have these estimates.
    pub(super) fn of(region: &Region, estimates: &[Estimate]) -> Self {
        let domain = |key: &Term| {
            let relation = key.relations.trailing_zeros() as usize;
            (relation, estimates[relation].of_expr(region.relations[relation].schema(), &key.expr))
        };
        let classes = region.classes.iter().map(|class| members(&class.iter().map(domain).collect::<Vec<_>>())).collect();
        Self::new(estimates, classes, region.filters.iter().map(|filter| (filter.relations, guess(&filter.expr, &|_| None))).collect())
    }

    pub(super) fn relations(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn all(&self) -> Relations {
        (1 << self.rows.len()) - 1
    }

    /// Whether two disjoint sets can be joined by a hash join.
    pub(super) fn has_key(&self, a: Relations, b: Relations) -> bool {
        self.edges.iter().any(|edge| edge & a != 0 && edge & b != 0)
    }

    /// Whether joining two disjoint sets lets another condition apply.
    pub(super) fn has_filter(&self, a: Relations, b: Relations) -> bool {
        self.filters.iter().any(|(used, _)| used & a != 0 && used & b != 0 && used & !(a | b) == 0)
    }

    /// The rows of a join of these relations, under all conditions among them.
    pub(super) fn rows(&self, set: Relations) -> f64 {
        let (mut rows, mut joined): (f64, Relations) = (1.0, 0);
        for relation in self.by_size.iter().copied().filter(|relation| set & (1_u64 << *relation) != 0) {
            rows = (rows * self.rows[relation] / self.divisor(joined, relation)).min(MAX_ROWS);
            joined |= 1 << relation;
        }
        let filters = self.filters.iter().filter(|(used, _)| used & !set == 0);
        (rows * filters.map(|(_, selectivity)| selectivity).product::<f64>()).max(1.0)
    }

    /// The inverse selectivity of the equalities between a relation and the larger ones in `joined`.
    fn divisor(&self, joined: Relations, relation: usize) -> f64 {
        let table_rows = self.unfiltered_rows[relation];
        // The product and the maximum of the distinct values of the keys that it shares with each other relation.
        let mut by_partner: BTreeMap<usize, (f64, f64)> = BTreeMap::new();
        let classes = self.classes.iter().zip(&self.edges).filter(|(_, edge)| **edge & joined != 0 && **edge & (1 << relation) != 0);
        for (class, _) in classes {
            let Some(own) = class.iter().find(|key| key.relation == relation) else { continue };
            let others = || class.iter().filter(|key| joined & (1 << key.relation) != 0);
            let Some(partner) = self.by_size.iter().find(|partner| others().any(|key| key.relation == **partner)) else { continue };
            let theirs = others().filter_map(|key| key.distinct).reduce(f64::min);
            // Without statistics, the key is taken to be unique in the smaller table.
            let values = own.distinct.into_iter().chain(theirs).reduce(f64::max).unwrap_or(table_rows).max(1.0);
            let (product, largest) = by_partner.entry(*partner).or_insert((1.0, 1.0));
            *product *= values;
            *largest = largest.max(values);
        }
        by_partner.into_values().map(|(product, largest)| product.min(largest.max(table_rows))).product()
    }
}
