//! Branches: the clauses of one scope go in, and a query that selects their rows and values comes out.
//!
//! `UPDATE t SET n = n + 1, a = 'x' FROM s WHERE t.id = s.id` becomes `SELECT t.id, 0, n + 1 FROM t, s WHERE t.id = s.id ORDER BY 1`.
//! The columns are the key, the position of the clause, the expressions of all clauses, and those for `RETURNING`.

use super::relation::{FromItem, Relation};
use super::state::Executor;
use crate::host::Batches;
use crate::limits::{CHUNK_BYTES, CHUNK_ROWS};
use crate::rows::{Target, Values};
use crate::syntax::{Action, Clause, Modify, Operand, Scope};
use crate::values::{Datum, check_assignable, datums, datums_of, keep_real_digits};
use common::{Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use query::client::{Scalar, key_columns};
use sql_dialect::parse::MAX_SQL_BYTES;

/// The clauses of one scope.
pub(super) struct Branch<'a> {
    pub relation: Relation<'a>,
    pub modify: &'a Modify,
    pub scope: Scope,
    pub arms: Vec<Arm<'a>>,
    /// The key columns of the target's row. A row that is only in the source has none.
    key: Vec<String>,
    /// The number of columns before those for `RETURNING`.
    pub width: usize,
}

/// A clause with its columns.
pub(super) struct Arm<'a> {
    pub clause: &'a Clause,
    pub target: Target,
    /// The position of each expression among the values, and among the columns of the query.
    expressions: Vec<(usize, usize)>,
    /// The values that are constants, once they are evaluated.
    pub constants: Vec<Option<Datum>>,
}

impl<'a> Branch<'a> {
    /// Inserts come last, so that they can reuse the keys of deleted rows.
    pub(super) fn all(relation: Relation<'a>, modify: &'a Modify) -> Result<Vec<Self>> {
        let scopes = [Scope::Matched, Scope::TargetOnly, Scope::SourceOnly].into_iter();
        scopes
            .filter(|scope| modify.clauses.iter().any(|clause| clause.scope == *scope))
            .map(|scope| Self::new(relation, modify, scope))
            .collect()
    }

    pub(super) fn new(relation: Relation<'a>, modify: &'a Modify, scope: Scope) -> Result<Self> {
        let key =
            key_columns(relation.table).iter().filter(|_| scope != Scope::SourceOnly).map(|name| relation.column(name)).collect::<Vec<_>>();
        let (mut width, mut arms) = (key.len() + 1, Vec::new());
        for clause in modify.clauses.iter().filter(|clause| clause.scope == scope) {
            let (table, names) = (relation.table.clone(), clause.columns.as_deref());
            let target = match clause.action {
                Action::Insert => Target::of_insert(table, names, Some(clause.values.len()))?,
                _ => Target::new(table, names)?,
            };
            target.check_identities(|at| !clause.overrides && clause.values.get(at).is_some_and(|value| !value.is_default()))?;
            let expressions: Vec<_> =
                (0..clause.values.len()).filter(|at| clause.values[*at].expression().is_some()).zip(width..).collect();
            width += expressions.len();
            arms.push(Arm { clause, target, expressions, constants: vec![None; clause.values.len()] });
        }
        Ok(Self { relation, modify, scope, arms, key, width })
    }

    /// Whether a row of the target can occur several times. Its occurrences are then adjacent.
    pub(super) fn is_join(&self) -> bool {
        self.scope == Scope::Matched && self.modify.source.is_some()
    }

    /// The position of the first clause whose condition holds, or null if that does nothing. `None` if it is always the first.
    fn choice(&self) -> Option<String> {
        let when = |(at, Arm { clause, .. }): (usize, &Arm<'_>)| {
            let position = if clause.action == Action::Nothing { "cast(null as integer)".to_owned() } else { at.to_string() };
            format!("when ({}) then {position} ", clause.condition.as_deref().unwrap_or("true"))
        };
        let has_choice = self.arms.iter().any(|arm| arm.clause.condition.is_some() || arm.clause.action == Action::Nothing);
        has_choice.then(|| format!("(case {}end)", self.arms.iter().enumerate().map(when).collect::<String>()))
    }

    /// The clauses `FROM` and `WHERE`.
    fn selection(&self, target: &str) -> String {
        let condition = self.modify.condition.as_deref().unwrap_or("true");
        match (&self.modify.source, self.scope) {
            (None, _) => format!("from {target} where ({condition})"),
            (Some(source), Scope::Matched) => format!("from {target}, {source} where ({condition})"),
            (Some(source), Scope::TargetOnly) => format!("from {target} where not exists (select 1 from {source} where ({condition}))"),
            (Some(source), Scope::SourceOnly) => format!("from {source} where not exists (select 1 from {target} where ({condition}))"),
        }
    }

    /// The query, which ends with the `carried` items.
    pub(super) fn sql(&self, target: &FromItem, carried: &[String]) -> Result<String> {
        let (choice, mut items) = (self.choice(), self.key.clone());
        if choice.as_ref().is_some_and(|choice| choice.len() * self.width > MAX_SQL_BYTES) {
            return Err(Reason::StatementTooComplex.error("the conditions of WHEN are too long: compute them in the source"));
        }
        items.push(choice.clone().unwrap_or_else(|| "0".to_owned()));
        for (at, arm) in self.arms.iter().enumerate() {
            items.extend(arm.clause.values.iter().filter_map(Operand::expression).map(|text| match &choice {
                Some(choice) => format!("case when {choice} = {at} then ({text}) end"),
                None => format!("({text})"),
            }));
        }
        let items: Vec<_> =
            items.iter().enumerate().map(|(at, item)| format!("{item} as \"#{at}\"")).chain(carried.iter().cloned()).collect();
        let order = if self.is_join() { format!(" order by {}", self.key.join(", ")) } else { String::new() };
        Ok(format!("{}select {} {}{order}", self.relation.dml.with, items.join(", "), self.selection(&target.sql)))
    }

    /// The rows that are evaluated at a time. Each gets a copy of the constants.
    pub(super) fn chunk_rows(&self) -> usize {
        let bytes: usize = self.arms.iter().flat_map(|arm| arm.constants.iter().flatten()).map(Datum::bytes).sum();
        (CHUNK_BYTES / bytes.max(1)).clamp(1, CHUNK_ROWS)
    }

    /// The position of each row's arm.
    pub(super) fn choices(&self, batch: &RecordBatch) -> Result<Vec<Option<usize>>> {
        let position = |datum| if let Datum::Int(at) = datum { Some(at as usize) } else { None };
        Ok(datums(Scalar::Int8.into(), batch.column(self.key.len()))?.into_iter().map(position).collect())
    }
}

impl Executor<'_> {
    /// Evaluates the constants of a branch. One that does not fit its column fails the statement even if no row matches.
    pub(super) async fn bind(&mut self, branch: &mut Branch<'_>) -> Result<()> {
        for Arm { clause, target, constants, .. } in &mut branch.arms {
            for (at, operand) in clause.values.iter().enumerate() {
                self.note_text(target, at, operand);
            }
            let all = clause.values.iter().enumerate();
            let (positions, operands): (Vec<_>, Vec<_>) =
                all.filter(|(_, value)| value.expression().is_none() && !value.is_default()).unzip();
            let values = self.evaluate("", operands).await?;
            for (at, datum) in positions.into_iter().zip(values) {
                target.value(at, datum.clone(), self.context.zone)?;
                constants[at] = Some(datum);
            }
        }
        Ok(())
    }

    /// Starts the query of a branch.
    pub(super) async fn open(&mut self, branch: &Branch<'_>, target: &FromItem, carried: &[String]) -> Result<(SchemaRef, Batches)> {
        let (schema, batches) = self.query(branch.sql(target, carried)?, target.inputs.clone()).await?;
        for Arm { clause, target, expressions, .. } in &branch.arms {
            for &(at, column) in expressions {
                check_assignable(schema.field(column), &target.names()[at], target.wire_type(at))?;
                self.note_assignment(target, at, &clause.values[at], schema.field(column));
            }
        }
        Ok((schema, batches))
    }

    /// The values that an arm assigns in some rows of its branch's result.
    pub(super) async fn assigned(&mut self, arm: &Arm<'_>, batch: &RecordBatch, rows: &[usize]) -> Result<Vec<Values>> {
        let mut assigned = vec![arm.constants.clone(); rows.len()];
        for &(at, column) in &arm.expressions {
            let field = batch.schema_ref().field(column);
            let mut values = datums_of(field, batch.column(column))?;
            values.iter_mut().for_each(|value| keep_real_digits(value, field, arm.target.wire_type(at)));
            assigned
                .iter_mut()
                .zip(rows)
                .for_each(|(assigned, row)| assigned[at] = Some(std::mem::replace(&mut values[*row], Datum::Null)));
        }
        self.complete(&arm.target, &mut assigned).await?;
        let values = assigned.into_iter().map(|row| arm.target.values(row, self.context.zone, self.context.now)).collect();
        self.transaction.warnings.extend(arm.target.warning.get().cloned());
        values
    }
}

/// Cuts a batch into pieces of at most `rows` rows.
pub(super) fn chunks(batch: &RecordBatch, rows: usize) -> Vec<RecordBatch> {
    (0..batch.num_rows()).step_by(rows).map(|start| batch.slice(start, rows.min(batch.num_rows() - start))).collect()
}
