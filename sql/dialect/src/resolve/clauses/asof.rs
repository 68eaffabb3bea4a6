//! Both forms of `ASOF JOIN`. Each is bound as an inner or a left join, and then gets the marker that `relational` plans.

use crate::grammar::ASOF_KIND;
use crate::relational::ASOF_MARKER;
use crate::resolve::nodes::{binary, expand};
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, JoinConstraint, JoinOperator};

/// What an `ASOF JOIN` adds to a plain join.
pub(super) struct Asof {
    /// `None` in DuckDB's form, where the inequality is a part of `ON`, or the last column of `USING`.
    pub match_condition: Option<Expr>,
}

impl Asof {
    /// Turns an `ASOF JOIN` into a plain join. `None` for any other join.
    pub(super) fn take(operator: &mut JoinOperator) -> Result<Option<Self>> {
        let JoinOperator::AsOf { match_condition, constraint } = operator else { return Ok(None) };
        let kind = match &*match_condition {
            Expr::CompoundIdentifier(parts) if parts.len() == 2 && parts[0].value == ASOF_KIND => Some(parts[1].value.to_ascii_uppercase()),
            _ => None,
        };
        let asof = Self { match_condition: kind.is_none().then(|| match_condition.clone()) };
        *operator = match kind.as_deref() {
            None | Some("LEFT") => JoinOperator::Left(constraint.clone()),
            Some("INNER") => JoinOperator::Inner(constraint.clone()),
            Some(kind) => {
                return Err(
                    Reason::FeatureNotSupported.error(format!("ASOF {kind} JOIN is not supported: write ASOF JOIN or ASOF LEFT JOIN"))
                );
            }
        };
        Ok(Some(asof))
    }

    /// Adds the match condition and the marker to a bound constraint.
    pub(super) fn mark(self, constraint: &mut JoinConstraint) -> Result<()> {
        let keys = if let JoinConstraint::On(keys) = constraint { Some(keys.clone()) } else { None };
        let terms = keys.into_iter().chain(self.match_condition).map(|term| Expr::Nested(Box::new(term)));
        let marker = expand(&format!("{ASOF_MARKER}(true) IS NULL"), &[])?;
        *constraint = JoinConstraint::On(terms.fold(marker, |all, term| binary(all, BinaryOperator::And, term)));
        Ok(())
    }
}
