//! Joins. `USING` and `NATURAL` become `ON`, and each pair of their columns becomes one merged column.

use super::asof::Asof;
use super::tables::enclose_function;
use crate::grammar::JOIN_ALIAS;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{binary, combine, expand, normalized};
use crate::resolve::scope::{Column, Namespace, Origin, Output, Relation, named};
use crate::resolve::value_type::Type;
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Join, JoinConstraint, JoinOperator, ObjectName, Spanned, TableWithJoins};
use std::rc::Rc;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Inner,
    Left,
    Right,
    Full,
    /// A semi or anti join, which has the columns of one side.
    OnlyLeft,
    OnlyRight,
}

fn parts(operator: &mut JoinOperator) -> Result<(Kind, &mut JoinConstraint)> {
    use JoinOperator as J;
    Ok(match operator {
        J::Join(on) | J::Inner(on) | J::CrossJoin(on) => (Kind::Inner, on),
        J::Left(on) | J::LeftOuter(on) => (Kind::Left, on),
        J::Right(on) | J::RightOuter(on) => (Kind::Right, on),
        J::FullOuter(on) => (Kind::Full, on),
        J::LeftSemi(on) | J::LeftAnti(on) => (Kind::OnlyLeft, on),
        J::RightSemi(on) | J::RightAnti(on) => (Kind::OnlyRight, on),
        _ => return Err(Reason::FeatureNotSupported.error("this kind of join is not supported: write JOIN, with LATERAL if it needs that")),
    })
}

/// The left and the right column of one name in `USING`.
type Key = [Rc<Column>; 2];

impl Binder<'_> {
    /// Binds one item of `FROM`, and adds its namespace to the level.
    pub(super) fn joins(&mut self, from: &mut TableWithJoins) -> Result<()> {
        self.table(&mut from.relation)?;
        from.joins.iter_mut().try_for_each(|join| self.join(join))
    }

    fn join(&mut self, join: &mut Join) -> Result<()> {
        let mut asof = Asof::take(&mut join.join_operator)?;
        let (kind, constraint) = parts(&mut join.join_operator)?;
        let (start, left_side) = (self.references.len(), Origin { level: self.depth(), namespace: self.level().namespaces.len() - 1 });
        let natural = (*constraint == JoinConstraint::Natural).then(|| join.relation.span());
        self.table(&mut join.relation)?;
        if matches!(kind, Kind::Right | Kind::Full) {
            if self.references[start..].contains(&left_side) {
                let message = "a LATERAL item cannot refer to the left side of its RIGHT or FULL join: write an inner or a left join";
                return Err(Reason::InvalidColumnReference.error(message));
            }
            if self.references[start..].iter().all(|origin| origin.level != left_side.level) {
                enclose_function(&mut join.relation);
            }
        }
        let on = if let JoinConstraint::On(condition) = constraint { Some(condition) } else { None };
        for condition in on.into_iter().chain(asof.as_mut().and_then(|asof| asof.match_condition.as_mut())) {
            self.seeing(2, |binder| binder.expr_of_type(condition, &Type::Bool))?;
        }
        let namespaces = &mut self.level_mut().namespaces;
        let (right, left) = (namespaces.pop().unwrap_or_default(), namespaces.pop().unwrap_or_default());
        let alias = take_alias(constraint);
        let keys = keys(constraint, &left, &right)?;
        let is_natural = natural.inspect(|right| self.list_join_keys(*right, &keys)).is_some();
        if is_natural || !keys.is_empty() {
            *constraint = compare_keys(&keys, asof.as_ref().is_some_and(|asof| asof.match_condition.is_none()));
        }
        asof.map_or(Ok(()), |asof| asof.mark(constraint))?;
        let joined = self.joined(kind, left, right, &keys)?;
        let columns = joined.columns.iter().filter(|column| column.is_merged).take(keys.len()).cloned().collect();
        self.level_mut().namespaces.push(joined);
        alias.map_or(Ok(()), |name| self.add_join_alias(Relation { name: Some(name), columns, is_join_alias: true, ..Relation::default() }))
    }

    fn add_join_alias(&mut self, relation: Relation) -> Result<()> {
        self.check_name(&relation)?;
        let level = self.level_mut();
        level.namespaces.last_mut().into_iter().for_each(|joined| joined.relations.push(level.relations.len()));
        level.relations.push(relation);
        Ok(())
    }

    /// The merged columns come first, then the other columns of the left side, then those of the right side.
    fn joined(&mut self, kind: Kind, left: Namespace, right: Namespace, keys: &[Key]) -> Result<Namespace> {
        let padded: &[&Namespace] = match kind {
            Kind::OnlyLeft => return Ok(left),
            Kind::OnlyRight => return Ok(right),
            Kind::Inner => &[],
            Kind::Left => &[&right],
            Kind::Right => &[&left],
            Kind::Full => &[&left, &right],
        };
        for at in padded.iter().flat_map(|side| &side.relations) {
            let relation = &mut self.level_mut().relations[*at];
            relation.is_padded = !relation.is_join_alias;
        }
        let mut columns = keys.iter().map(|key| self.merge(kind, key)).collect::<Result<Vec<_>>>()?;
        let is_key = |column: &Rc<Column>| keys.iter().flatten().any(|key| Rc::ptr_eq(key, column));
        columns.extend(left.columns.into_iter().chain(right.columns).filter(|column| !is_key(column)));
        Ok(Namespace { relations: [left.relations, right.relations].concat(), columns })
    }

    /// A merged column has the value of the side that is never padded, in the common type of both.
    fn merge(&mut self, kind: Kind, [left, right]: &Key) -> Result<Rc<Column>> {
        let (kept, other) = if kind == Kind::Right { (right, left) } else { (left, right) };
        let widens = kept.output.ty.is_coarser_than(&other.output.ty);
        let (value, ty) = if kind == Kind::Full || widens {
            (expand("coalesce($1, $2)", &[&kept.value, &other.value])?, Type::common([kept.output.ty.clone(), other.output.ty.clone()]))
        } else {
            (kept.value.clone(), kept.output.ty.clone())
        };
        Ok(Rc::new(Column { output: Output { ty, ..kept.output.clone() }, value, is_merged: true }))
    }
}

/// The `ON` that `USING` stands for. In DuckDB's form of `ASOF JOIN`, the last key is the time.
fn compare_keys(keys: &[Key], ends_with_time: bool) -> JoinConstraint {
    let operator = |at: usize| if ends_with_time && at + 1 == keys.len() { BinaryOperator::GtEq } else { BinaryOperator::Eq };
    let comparisons = keys.iter().enumerate().map(|(at, [a, b])| binary(a.value.clone(), operator(at), b.value.clone()));
    JoinConstraint::On(combine(comparisons.collect(), &BinaryOperator::And))
}

/// The `j` of `USING (…) AS j`, which the grammar has made the last name of the list.
fn take_alias(constraint: &mut JoinConstraint) -> Option<String> {
    let JoinConstraint::Using(names) = constraint else { return None };
    let alias = names.pop_if(|name| matches!(name.0.as_slice(), [marker, _] if marker.to_string() == JOIN_ALIAS))?;
    alias.0.last()?.as_ident().map(normalized)
}

fn keys(constraint: &JoinConstraint, left: &Namespace, right: &Namespace) -> Result<Vec<Key>> {
    let names: Vec<String> = match constraint {
        JoinConstraint::Using(names) => names.iter().map(plain_name).collect::<Result<_>>()?,
        JoinConstraint::Natural => {
            let is_shared = |name: &String| right.columns.iter().any(|column| column.output.name == *name);
            left.columns.iter().map(|column| column.output.name.clone()).filter(is_shared).collect()
        }
        JoinConstraint::On(_) | JoinConstraint::None => Vec::new(),
    };
    let key = |(at, name): (usize, &String)| {
        if names[..at].contains(name) {
            return Err(Reason::DuplicateColumn.error(format!("column \"{name}\" appears more than once in USING: remove one")));
        }
        Ok([key_column(left, "left", name)?, key_column(right, "right", name)?])
    };
    names.iter().enumerate().map(key).collect()
}

fn plain_name(name: &ObjectName) -> Result<String> {
    let only = name.0.first().filter(|_| name.0.len() == 1).and_then(|part| part.as_ident());
    only.map(normalized).ok_or_else(|| Reason::SyntaxError.error("USING takes plain column names: remove the table name"))
}

fn key_column(namespace: &Namespace, side: &str, name: &str) -> Result<Rc<Column>> {
    match named(&namespace.columns, name, |column| &column.output).as_slice() {
        [column] => Ok(Rc::clone(column)),
        [] => Err(Reason::UndefinedColumn.error(format!("the {side} side of a join has no column \"{name}\" for USING: join with ON"))),
        _ => Err(Reason::AmbiguousColumn.error(format!("the join column \"{name}\" is ambiguous on the {side} side: join with ON"))),
    }
}
