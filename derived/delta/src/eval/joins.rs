//! The delta rule of joins, and lookups through them.
//!
//! Every kind of join `F(A, B)` is linear in its left input. With the inserted rows `A⁺`, the deleted rows `A⁻` and the others `A⁼`:
//!
//! ```text
//! ΔF = F(A⁺, B_new) − F(A⁻, B_old) + [F(A⁼, B_new) − F(A⁼, B_old)]
//! ```
//!
//! The bracket is `A⁼ ⋈ ΔB`, together with the rows of `A⁼` that get their first match or lose their last. No term pairs rows of
//! different versions, so no expression fails on a pair that never existed.

use super::matching::{Keyed, Matcher};
use crate::cost::Costs;
use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::spans::Spans;
use crate::tree::{Join, JoinKind, NodeId, Tree};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use datafusion::arrow::array::{Array, BooleanArray, new_null_array};
use datafusion::arrow::datatypes::SchemaRef;
use std::sync::Arc;

pub(super) struct Joiner<'a> {
    join: &'a Join,
    schema: &'a SchemaRef,
    /// The number of left columns.
    width: usize,
    upstream: &'a dyn Upstream,
    matcher: Matcher<'a>,
}

fn inserted(changes: &Weighted) -> Result<Weighted> {
    changes.retain(|_, weight| weight > 0)
}

fn deleted(changes: &Weighted) -> Result<Weighted> {
    changes.retain(|_, weight| weight < 0)
}

/// New rows without some changes.
fn undo(rows: Weighted, changes: &Weighted) -> Result<Weighted> {
    if changes.is_empty() { Ok(rows) } else { rows.minus(changes)?.into_relation() }
}

impl<'a> Joiner<'a> {
    pub fn new(tree: &'a Tree, node: NodeId, join: &'a Join, upstream: &'a dyn Upstream) -> Self {
        let matcher = Matcher { join, meter: upstream.meter() };
        Self { join, schema: &tree.nodes[node].schema, width: tree.width(join.left), upstream, matcher }
    }

    fn has_pairs(&self) -> bool {
        matches!(self.join.kind, JoinKind::Inner | JoinKind::Left)
    }

    /// The changes of the join. They are not consolidated.
    pub async fn changes(&self, costs: &Costs<'_>) -> Result<Weighted> {
        let (left, right) = (self.upstream.changes(self.join.left), self.upstream.changes(self.join.right));
        let mut parts = Vec::new();
        if !left.is_empty() {
            let partners = self.matcher.partners(Keyed(&left, &self.join.left_keys), &self.join.right_keys)?;
            let (new, touched) = (self.upstream.lookup(self.join.right, &partners).await?, partners.select(&right)?);
            if touched.is_empty() {
                parts.push(self.apply(&left, &new)?);
            } else {
                parts.push(self.apply(&inserted(&left)?, &new)?);
                parts.push(self.apply(&deleted(&left)?, &undo(new, &touched)?)?);
            }
        }
        if !right.is_empty() {
            parts.extend(self.right_changes(&left, &right, costs).await?);
        }
        Weighted::concat(self.schema, parts)
    }

    /// The effect of the right input's changes on the left rows that have not changed.
    async fn right_changes(&self, left: &Weighted, right: &Weighted, costs: &Costs<'_>) -> Result<Vec<Weighted>> {
        let keys = &self.join.right_keys;
        // If only the existence of a key matters, either input can rule a change out. The cheaper one is asked first.
        let starts_left = self.has_pairs() || self.join.filter.is_some() || costs.is_left_cheaper(self.join, right.len() as f64);
        let relevant = if starts_left { right.clone() } else { self.flips(Keyed(right, keys), right).await?.0 };
        let partners = self.matcher.partners(Keyed(&relevant, keys), &self.join.left_keys)?;
        let unchanged = undo(self.upstream.lookup(self.join.left, &partners).await?, &partners.select(&inserted(left)?)?)?;
        let mut parts = Vec::new();
        if self.has_pairs() {
            parts.push(self.matcher.product(&unchanged, right)?);
        }
        if self.join.kind != JoinKind::Inner {
            let (rows, is_matched) = self.flips(Keyed(&unchanged, &self.join.left_keys), right).await?;
            let was_matched: Vec<bool> = is_matched.iter().map(|is_matched| !is_matched).collect();
            parts.extend([self.unpaired(&rows, &is_matched)?, self.unpaired(&rows, &was_matched)?.negated()]);
        }
        Ok(parts)
    }

    /// The rows to which the right input's `changes` give their first match or from which they take their last, and which of the two.
    async fn flips(&self, rows: Keyed<'_>, changes: &Weighted) -> Result<(Weighted, Vec<bool>)> {
        let (gained, lost) = (self.matcher.counts(rows, &inserted(changes)?)?, self.matcher.counts(rows, &deleted(changes)?)?);
        // A row that both gains and loses a match has one at both versions.
        let candidates: Vec<u32> =
            (0..).take(rows.0.len()).filter(|&row| (gained[row as usize] == 0) != (lost[row as usize] == 0)).collect();
        let candidates = self.without_other_matches(rows, candidates, &gained).await?;
        let gained: Vec<i128> = candidates.iter().map(|&row| gained[row as usize]).collect();
        let candidates = rows.0.take(&candidates)?;
        let keyed = Keyed(&candidates, rows.1);
        let matches = self.upstream.lookup(self.join.right, &self.matcher.partners(keyed, &self.join.right_keys)?).await?;
        let now = self.matcher.counts(keyed, &matches)?;
        if now.iter().zip(&gained).any(|(now, gained)| now < gained) {
            return Err(Abandoned::Inconsistent("an inserted row is missing from the matches of a join".into()));
        }
        let is_matched = now.iter().zip(&gained).filter(|(now, gained)| now == gained).map(|(now, _)| *now > 0).collect();
        Ok((candidates.retain(|row, _| now[row] == gained[row])?, is_matched))
    }

    /// Drops the `candidates` among `rows` for which a cheap read finds more matches than they have `gained`. One of those is unchanged.
    async fn without_other_matches(&self, rows: Keyed<'_>, candidates: Vec<u32>, gained: &[i128]) -> Result<Vec<u32>> {
        let taken = rows.0.take(&candidates)?;
        let keyed = Keyed(&taken, rows.1);
        let some = self.upstream.some_matches(self.join.right, &self.matcher.partners(keyed, &self.join.right_keys)?).await?;
        let found = candidates.into_iter().zip(self.matcher.counts(keyed, &some)?);
        Ok(found.filter(|(row, found)| *found <= gained[*row as usize]).map(|(row, _)| row).collect())
    }

    /// The join of some left rows. `right` must have all their matches.
    fn apply(&self, left: &Weighted, right: &Weighted) -> Result<Weighted> {
        let mut parts = Vec::new();
        if self.has_pairs() {
            parts.push(self.matcher.product(left, right)?);
        }
        if self.join.kind != JoinKind::Inner {
            let counts = self.matcher.counts(Keyed(left, &self.join.left_keys), right)?;
            parts.push(self.unpaired(left, &counts.iter().map(|&count| count > 0).collect::<Vec<_>>())?);
        }
        Weighted::concat(self.schema, parts)
    }

    /// The result rows that depend only on whether a left row has a match.
    fn unpaired(&self, left: &Weighted, is_matched: &[bool]) -> Result<Weighted> {
        let rows = match self.join.kind {
            JoinKind::Inner => return Ok(Weighted::empty(self.schema.clone())),
            JoinKind::Left | JoinKind::Anti => left.retain(|row, _| !is_matched[row])?,
            JoinKind::Semi => left.retain(|row, _| is_matched[row])?,
            JoinKind::Mark => left.clone(),
        };
        let mut columns = rows.batch().columns().to_vec();
        if self.join.kind == JoinKind::Mark {
            columns.push(Arc::new(BooleanArray::from(is_matched.to_vec())));
        } else {
            columns.extend(self.schema.fields().iter().skip(self.width).map(|field| new_null_array(field.data_type(), rows.len())));
        }
        rows.with_columns(self.schema, columns)
    }

    /// At least the rows that `probe` selects. One input is looked up by the probe, and the other by the keys of the rows found.
    pub async fn lookup(&self, probe: &Probe, costs: &Costs<'_>) -> Result<Weighted> {
        let (join, width) = (self.join, self.width);
        if join.kind != JoinKind::Inner && !self.excludes_padding(probe) {
            let left = self.upstream.lookup(join.left, &probe.renamed(|column| (column < width).then_some(column))?).await?;
            let partners = self.matcher.partners(Keyed(&left, &join.left_keys), &join.right_keys)?;
            return self.apply(&left, &self.upstream.lookup(join.right, &partners).await?);
        }
        let (to_left, to_right) = (probe.renamed(|at| join.left_column(at, width))?, probe.renamed(|at| join.right_column(at, width))?);
        let mut sides = [(join.left, &join.left_keys, to_left), (join.right, &join.right_keys, to_right)];
        let starts_right = costs.starts_right(join, probe.columns(), probe.len() as f64);
        if starts_right {
            sides.reverse();
        }
        let [(first, first_keys, first_probe), (second, second_keys, second_probe)] = sides;
        let found = self.upstream.lookup(first, &first_probe).await?;
        let is_cross = first_keys.is_empty() && !found.is_empty();
        let partners = if is_cross { second_probe } else { self.matcher.partners(Keyed(&found, first_keys), second_keys)? };
        let partners = self.upstream.lookup(second, &partners).await?;
        if starts_right { self.matcher.product(&partners, &found) } else { self.matcher.product(&found, &partners) }
    }

    /// At least the rows that `spans` selects, if its columns are of one input.
    pub async fn lookup_spans(&self, spans: &Spans) -> Result<Option<Weighted>> {
        let (join, width) = (self.join, self.width);
        if let Some(spans) = spans.renamed(|column| (column < width).then_some(column)) {
            let left = self.upstream.lookup_spans(join.left, &spans).await?;
            let partners = self.matcher.partners(Keyed(&left, &join.left_keys), &join.right_keys)?;
            return self.apply(&left, &self.upstream.lookup(join.right, &partners).await?).map(Some);
        }
        // A span selects no null, and therefore no padded row.
        let Some(spans) = spans.renamed(|column| column.checked_sub(width)).filter(|_| self.has_pairs()) else { return Ok(None) };
        let right = self.upstream.lookup_spans(join.right, &spans).await?;
        let partners = self.matcher.partners(Keyed(&right, &join.right_keys), &join.left_keys)?;
        self.matcher.product(&self.upstream.lookup(join.left, &partners).await?, &right).map(Some)
    }

    /// Whether the join is a left join, and each key has a value in a right column. The selected rows are then those of an inner join.
    fn excludes_padding(&self, probe: &Probe) -> bool {
        let right = probe.columns().iter().zip(probe.keys()).filter(|(column, _)| **column >= self.width);
        let nulls: Vec<_> = right.map(|(_, keys)| keys.logical_nulls()).collect();
        let has_value = |key: usize| nulls.iter().any(|nulls| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(key)));
        self.join.kind == JoinKind::Left && (0..probe.len()).all(has_value)
    }
}
