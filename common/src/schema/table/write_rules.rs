//! Constraint enforcement: a row mutation goes in, and comes out with the defaults of a new row, or is rejected.

use super::{Column, Table};
use crate::ids::ColumnId;
use crate::row::{Mutation, RowMutation};
use crate::schema::spec::{ColumnConstraints, SqlType, TableConstraint};
use crate::schema::stored::StoredQualifier;
use crate::time::Micros;
use crate::value::Value;
use crate::{Error, Reason, Result};
use std::collections::HashMap;
use std::sync::LazyLock;

/// The constraints of a table, prepared for many rows.
#[derive(Debug)]
pub struct WriteRules<'a> {
    table: &'a Table,
    columns: Vec<(&'a Column, &'a ColumnConstraints)>,
    positions: HashMap<ColumnId, usize>,
    checks_key: bool,
    /// The constraints that this writer has not checked.
    unchecked: Vec<&'a TableConstraint>,
}

static UNCONSTRAINED: LazyLock<ColumnConstraints> = LazyLock::new(ColumnConstraints::default);

/// The effect of a row mutation on one column.
#[derive(Clone, Copy, PartialEq)]
enum Touch {
    Unnamed,
    Set,
    Cleared,
}

/// The effect of a row mutation.
struct Effect {
    /// For each constrained column.
    touches: Vec<Touch>,
    deletes_row: bool,
    /// Whether it sets a cell after its last delete of the row.
    sets: bool,
}

impl<'a> WriteRules<'a> {
    /// The rules for any writer but SQL.
    #[must_use]
    pub fn of(table: &'a Table) -> Self {
        Self::with(table, table.spec.sql_constraints().collect())
    }

    /// The rules for a SQL transaction, which enforces `CHECK` and `UNIQUE` itself.
    #[must_use]
    pub fn of_transaction(table: &'a Table) -> Self {
        Self::with(table, Vec::new())
    }

    fn with(table: &'a Table, unchecked: Vec<&'a TableConstraint>) -> Self {
        let spec = &table.spec;
        let is_watched = |name: &String| spec.enforced_type(name).is_some() || unchecked.iter().any(|rule| rule.columns.contains(name));
        let rule_of = |name: &String| spec.constraints.get(name).or_else(|| is_watched(name).then(|| &*UNCONSTRAINED));
        let columns: Vec<_> = table.columns.iter().filter_map(|column| Some((column, rule_of(&column.name)?))).collect();
        let positions = columns.iter().enumerate().map(|(at, (column, _))| (column.id, at)).collect();
        let is_checked =
            |name: &String| spec.enforced_type(name).is_some() || spec.constraints.get(name).is_some_and(|rule| rule.max_length.is_some());
        Self { table, columns, positions, checks_key: table.key.iter().any(|part| is_checked(&part.name)), unchecked }
    }

    /// Whether the outcome of [`Self::complete`] depends on the existence of the row.
    #[must_use]
    pub fn is_partial(&self, row: &RowMutation) -> bool {
        let Effect { touches, deletes_row, sets } = self.effect(row);
        let mut unnamed = self.columns.iter().zip(touches).filter(|(_, touch)| *touch == Touch::Unnamed);
        sets && !deletes_row && (!self.unchecked.is_empty() || unnamed.any(|((_, rule), _)| rule.not_null || rule.has_default()))
    }

    /// Checks a mutation, and adds the defaults if it creates or replaces the row. Returns whether the row exists afterwards.
    ///
    /// # Errors
    /// `InvalidArgument` for a violated constraint.
    pub fn complete(&self, row: &mut RowMutation, exists: bool, now: Micros) -> Result<bool> {
        let Effect { touches, deletes_row, sets } = self.effect(row);
        if deletes_row && !sets {
            return Ok(false);
        }
        let is_new = sets && (deletes_row || !exists);
        self.refuse_unchecked(&touches, is_new)?;
        for ((column, rule), touch) in self.columns.iter().zip(touches) {
            let value = match touch {
                Touch::Unnamed if is_new => rule.default_value(column.ty, now)?,
                Touch::Cleared => None,
                Touch::Unnamed | Touch::Set => continue,
            };
            self.table.check_value(&column.name, value.as_ref())?;
            if let Some(value) = value {
                let timestamp = self.table.key_schema().event_time(&row.key);
                row.mutations.push(Mutation::Set { family: column.family, qualifier: column.stored(), timestamp, value: value.to_cell() });
            }
        }
        self.conform_values(row)?;
        Ok(exists || sets)
    }

    fn refuse_unchecked(&self, touches: &[Touch], is_new: bool) -> Result<()> {
        let is_filled = |rule: &ColumnConstraints, touch: Touch| touch == Touch::Set && rule.filling == Some(self.table.id);
        let touched =
            || self.columns.iter().zip(touches).filter(|((_, rule), touch)| **touch != Touch::Unnamed && !is_filled(rule, **touch));
        let Some(rule) = self.unchecked.iter().find(|rule| is_new || touched().any(|((column, _), _)| rule.columns.contains(&column.name)))
        else {
            return Ok(());
        };
        let (rule, table) = (&rule.name, &self.table.name);
        Err(Reason::FeatureNotSupported
            .error(format!("only SQL can check the constraint \"{rule}\" of '{table}': use INSERT, UPDATE or COPY, or drop it")))
    }

    /// Removes the padding of a `char(n)`, and checks lengths and types.
    fn conform_values(&self, row: &mut RowMutation) -> Result<()> {
        for mutation in &mut row.mutations {
            let (Mutation::Set { qualifier, .. } | Mutation::Combine { qualifier, .. }) = &*mutation else { continue };
            let Some((column, rule)) = self.position(qualifier).map(|at| self.columns[at]) else { continue };
            match (mutation, self.table.spec.enforced_type(&column.name)) {
                (Mutation::Set { value, .. }, None) => rule.check_length(&column.name, value)?,
                (Mutation::Set { value, .. }, Some(SqlType::Char(_))) => {
                    value.truncate(value.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1));
                    rule.check_length(&column.name, value)?;
                }
                (Mutation::Set { value, .. }, Some(_)) => self.table.check_cell(column, value)?,
                (_, Some(ty)) => {
                    let remedy = "use UPDATE, or widen the type";
                    return Err(Reason::FeatureNotSupported.error(format!("column \"{}\" could overflow its {ty}: {remedy}", column.name)));
                }
                (_, None) => {}
            }
        }
        if self.checks_key {
            let values = self.table.key_schema().decode(&row.key).map_err(|e| Error::invalid(e.message))?;
            self.table.key.iter().zip(values).try_for_each(|(part, value)| self.table.check_value(&part.name, value.as_ref()))?;
        }
        Ok(())
    }

    fn position(&self, qualifier: &[u8]) -> Option<usize> {
        self.positions.get(&StoredQualifier::declared_id(qualifier)?).copied()
    }

    fn effect(&self, row: &RowMutation) -> Effect {
        let (mut touches, mut deletes_row, mut sets) = (vec![Touch::Unnamed; self.columns.len()], false, false);
        for mutation in &row.mutations {
            match mutation {
                Mutation::Set { qualifier, .. } | Mutation::Combine { qualifier, .. } => {
                    sets = true;
                    self.position(qualifier).into_iter().for_each(|at| touches[at] = Touch::Set);
                }
                Mutation::DeleteColumn { qualifier, .. } => {
                    self.position(qualifier).into_iter().for_each(|at| touches[at] = Touch::Cleared)
                }
                Mutation::DeleteFamily { family } => {
                    let cleared = touches.iter_mut().zip(&self.columns).filter(|(_, (column, _))| column.family == *family);
                    cleared.for_each(|(touch, _)| *touch = Touch::Cleared);
                }
                Mutation::DeleteRow => {
                    touches.fill(Touch::Unnamed);
                    (deletes_row, sets) = (true, false);
                }
            }
        }
        Effect { touches, deletes_row, sets }
    }
}

impl Table {
    /// Checks a value of a column or key part against its constraints.
    ///
    /// # Errors
    /// `InvalidArgument` with PostgreSQL's reason.
    pub fn check_value(&self, column: &str, value: Option<&Value>) -> Result<()> {
        let rule = self.spec.constraints.get(column);
        let is_required = || rule.is_some_and(|rule| rule.not_null) || self.key_part(column).is_some_and(|(_, part)| !part.codec.nullable);
        match (value, rule) {
            (None, _) if is_required() => Err(Reason::NotNullViolation
                .error(format!("null value in column \"{column}\" of relation \"{}\" violates not-null constraint", self.name))),
            (None, _) => Ok(()),
            (Some(value @ Value::String(text)), Some(rule)) => {
                rule.check_length(column, text.as_bytes()).and_then(|()| self.check_type(column, value))
            }
            (Some(value), _) => self.check_type(column, value),
        }
    }

    pub(crate) fn check_cell(&self, column: &Column, cell: &[u8]) -> Result<()> {
        self.check_value(&column.name, Some(&Value::from_slice(column.ty, cell).map_err(|e| Error::invalid(e.message))?))
    }

    fn check_type(&self, column: &str, value: &Value) -> Result<()> {
        let Some(ty) = self.spec.enforced_type(column) else { return Ok(()) };
        match (ty, value, ty.wider_for(value)) {
            (SqlType::Time(_), Value::String(text), _) => Self::check_time(column, text.as_bytes()),
            (SqlType::Char(_), Value::String(text), _) if text.ends_with(' ') => Err(Reason::InvalidTextRepresentation
                .error(format!("column \"{column}\" is of type {ty}: send it without trailing spaces, or declare it as varchar"))),
            (.., Some(wider)) => {
                Err(Reason::NumericValueOutOfRange.error(format!("{ty} out of range in column \"{column}\": ALTER its TYPE to {wider}")))
            }
            _ => Ok(()),
        }
    }

    /// A `time` has one text, so that equal times are equal keys.
    fn check_time(column: &str, text: &[u8]) -> Result<()> {
        let is_fraction =
            |text: &[u8]| matches!(text, [b'.', digits @ .., b'1'..=b'9'] if digits.len() < 6 && digits.iter().all(u8::is_ascii_digit));
        let is_time = matches!(text, [b'0'..=b'2', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9', rest @ ..]
            if text < b"24".as_slice() && (rest.is_empty() || is_fraction(rest)));
        if is_time {
            return Ok(());
        }
        let form = "write HH:MM:SS, with up to six fractional digits that do not end in 0";
        Err(Reason::InvalidTextRepresentation.error(format!("column \"{column}\" is of type time: {form}")))
    }

    /// Rejects a write to a read-only table.
    ///
    /// # Errors
    /// `FailedPrecondition`.
    pub fn check_writable(&self) -> Result<()> {
        if self.spec.read_only {
            let remedy = "wait until its ALTER TABLE has ended, or run ALTER TABLE … RESET (read_only)";
            return Err(Error::refused(format!("table '{}' is read-only: {remedy}", self.name)).with_reason(Reason::ObjectInUse));
        }
        Ok(())
    }
}
