//! The values of a statement that depend on no row: constants, parameters, expressions and defaults.

use super::state::Executor;
use crate::limits::MAX_VALUE_BYTES;
use crate::rows::Target;
use crate::syntax::{Operand, Term};
use crate::values::{Datum, rows_of};
use common::{Reason, Result};
use datafusion::arrow::datatypes::{FieldRef, SchemaRef};
use futures::TryStreamExt;
use query::client::PgType;

/// The expressions that one query evaluates. Planning time grows faster than their number.
const EXPRESSIONS_PER_QUERY: usize = 200;
/// The start of the transaction, which needs no query.
const NOW: [&str; 2] = ["now()", "current_timestamp"];

/// The result fields of the operands that a query has evaluated, with their positions among all operands.
pub(super) type Evaluated = Vec<(usize, FieldRef)>;

fn select_of(with: &str, expressions: &[String]) -> String {
    format!("{with}select {}", expressions.iter().enumerate().map(|(at, text)| format!("({text}) as v{at}")).collect::<Vec<_>>().join(", "))
}

/// The queries whose columns are these expressions.
pub(super) fn queries_of(with: &str, expressions: &[String]) -> Vec<String> {
    expressions.chunks(EXPRESSIONS_PER_QUERY).map(|chunk| select_of(with, chunk)).collect()
}

impl Executor<'_> {
    /// The values of operands, which may read the CTEs of `with`. Only those that are not constants need a query worker.
    pub async fn evaluate(&mut self, with: &str, operands: Vec<&Operand>) -> Result<Vec<Datum>> {
        Ok(self.evaluate_with_fields(with, operands).await?.0)
    }

    pub(super) async fn evaluate_with_fields(&mut self, with: &str, operands: Vec<&Operand>) -> Result<(Vec<Datum>, Evaluated)> {
        let (mut values, mut positions, mut expressions, mut bytes) = (Vec::new(), Vec::new(), Vec::new(), 0);
        for Operand { term, ty } in operands {
            let value = match (term, *ty) {
                (Term::Null | Term::Default, _) => Ok(Datum::Null),
                (Term::Literal(text), None) => Ok(Datum::Text(text.to_string())),
                (Term::Literal(text), Some(ty)) => Ok(Datum::parse(ty, text, self.context.zone)?),
                (Term::Parameter(at), None) => Ok(self.argument(*at)?.1.clone()),
                (Term::Parameter(at), Some(ty)) => cast(self.argument(*at)?, ty).ok_or_else(|| format!("${}::{ty}", at + 1)),
                (Term::Expression(text), _) if NOW.iter().any(|now| now.eq_ignore_ascii_case(text)) => {
                    Ok(Datum::Instant(self.context.now.0))
                }
                (Term::Expression(text), _) => Err(text.to_string()),
            };
            count_bytes(&mut bytes, value.as_ref().map_or_else(String::len, Datum::bytes))?;
            values.push(value.unwrap_or_else(|expression| {
                positions.push(values.len());
                expressions.push(expression);
                Datum::Null
            }));
        }
        let (mut positions, mut fields) = (positions.into_iter(), Vec::new());
        for sql in queries_of(with, &expressions) {
            let (schema, row) = self.single_row(sql).await?;
            for ((datum, field), at) in row.into_iter().zip(schema.fields().iter()).zip(&mut positions) {
                count_bytes(&mut bytes, datum.bytes())?;
                values[at] = datum;
                fields.push((at, field.clone()));
            }
        }
        Ok((values, fields))
    }

    fn argument(&self, at: usize) -> Result<&(PgType, Datum)> {
        self.context.arguments.get(at).ok_or_else(|| Reason::UndefinedParameter.error(format!("there is no parameter ${}", at + 1)))
    }

    async fn single_row(&mut self, sql: String) -> Result<(SchemaRef, Vec<Datum>)> {
        let ((schema, mut batches), mut rows) = (self.query(sql, Vec::new()).await?, Vec::new());
        while rows.len() < 2
            && let Some(batch) = batches.try_next().await?
        {
            rows.extend(rows_of(&batch)?);
        }
        let refusal = || Reason::FeatureNotSupported.error("a set-returning function cannot be a value: write INSERT … SELECT");
        rows.pop().filter(|_| rows.is_empty()).map(|row| (schema, row)).ok_or_else(refusal)
    }

    /// Extends rows to all columns of their target, and replaces the defaults of serial columns by new numbers.
    pub(super) async fn complete(&mut self, target: &Target, rows: &mut [Vec<Option<Datum>>]) -> Result<()> {
        rows.iter_mut().for_each(|row| row.resize(target.width(), None));
        for (at, name) in target.serials() {
            let open: Vec<_> = rows.iter_mut().map(|row| &mut row[at]).filter(|datum| datum.is_none()).collect();
            if !open.is_empty() {
                let numbers = match self.transaction.restarted_serials(target.table().id, name, open.len()) {
                    Some(numbers) => numbers,
                    None => {
                        let (cluster, table) = (self.host.cluster(), target.table());
                        let version = cluster.settled_restart_version(table.id).await;
                        self.transaction.drawn.entry(table.id).or_insert(version);
                        cluster.next_serials(table, name, open.len()).await?
                    }
                };
                open.into_iter().zip(numbers).for_each(|(datum, number)| *datum = Some(Datum::Int(number)));
            }
        }
        Ok(())
    }
}

/// A cast that changes nothing. Drivers send a small integer as a `smallint`, whatever the cast after it.
fn cast((from, datum): &(PgType, Datum), to: PgType) -> Option<Datum> {
    use query::client::Scalar::{Int2, Int4, Int8};
    let widens = from.is_array == to.is_array && matches!((from.scalar, to.scalar), (Int2, Int4) | (Int2 | Int4, Int8));
    (*from == to || widens || *datum == Datum::Null).then(|| datum.clone())
}

/// One parameter can occur many times, so the size of a message does not bound the values.
fn count_bytes(total: &mut usize, bytes: usize) -> Result<()> {
    *total += bytes;
    if *total > MAX_VALUE_BYTES {
        return Err(
            Reason::ProgramLimitExceeded.error(format!("the values of a statement can have {} MiB: split it", MAX_VALUE_BYTES >> 20))
        );
    }
    Ok(())
}
