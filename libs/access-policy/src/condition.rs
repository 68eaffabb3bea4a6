//! Row policy conditions: comparisons of columns with constants or patterns, joined by `AND` and `OR`. No row can make one fail.

use common::predicate::Comparison;
use serde::{Deserialize, Serialize};

/// A condition on a row, independent of column types.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// A conjunction.
    All(Vec<Self>),
    /// A disjunction.
    Any(Vec<Self>),
    /// A test of the named column.
    Column(String, Operator),
    /// A test of `column->>'member'`, such as a label: the JSON column, the member and the test.
    Member(String, String, Operator),
}

/// A test of one value. Null passes only [`Self::IsNull`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operator {
    /// A comparison with a constant.
    Compare(Comparison, Literal),
    /// Equality with any of the constants.
    In(Vec<Literal>),
    /// `IS NULL`.
    IsNull,
    /// `IS NOT NULL`.
    IsNotNull,
    /// A match of a regular expression.
    Matches(String),
    /// The negation of [`Self::Matches`].
    NotMatches(String),
}

/// A constant of a condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Literal {
    /// Text that is parsed as the column's type.
    Text(String),
    /// The principal's name.
    CurrentUser,
}

impl Condition {
    /// Every row passes.
    pub const TRUE: Self = Self::All(Vec::new());
    /// No row passes.
    pub const FALSE: Self = Self::Any(Vec::new());

    /// The flattened conjunction, without repeated terms.
    pub fn all(terms: impl IntoIterator<Item = Self>) -> Self {
        let mut kept = Vec::new();
        for term in terms.into_iter().flat_map(|term| if let Self::All(inner) = term { inner } else { vec![term] }) {
            if term == Self::FALSE {
                return term;
            }
            if !kept.contains(&term) {
                kept.push(term);
            }
        }
        if kept.len() == 1 { kept.remove(0) } else { Self::All(kept) }
    }

    /// The flattened disjunction. Lists of one column are merged, because tablets can evaluate a list but no disjunction.
    pub fn any(terms: impl IntoIterator<Item = Self>) -> Self {
        let mut kept: Vec<Self> = Vec::new();
        for term in terms.into_iter().flat_map(|term| if let Self::Any(inner) = term { inner } else { vec![term] }) {
            if term == Self::TRUE {
                return term;
            }
            if !kept.iter_mut().any(|earlier| earlier.absorb(&term)) {
                kept.push(term);
            }
        }
        if kept.len() == 1 { kept.remove(0) } else { Self::Any(kept) }
    }

    /// Turns this term into `self OR other`, if one term can express that.
    fn absorb(&mut self, other: &Self) -> bool {
        match (self, other) {
            (Self::Column(a, Operator::In(values)), Self::Column(b, Operator::In(more))) if a == b => {
                values.extend_from_slice(more);
                true
            }
            (Self::Member(a, x, Operator::In(values)), Self::Member(b, y, Operator::In(more))) if a == b && x == y => {
                values.extend_from_slice(more);
                true
            }
            (this, other) => this == other,
        }
    }

    /// Replaces `current_user` by a name.
    pub(crate) fn bind_user(&mut self, user: &str) {
        let literals = match self {
            Self::All(terms) | Self::Any(terms) => return terms.iter_mut().for_each(|term| term.bind_user(user)),
            Self::Column(_, operator) | Self::Member(_, _, operator) => match operator {
                Operator::Compare(_, literal) => std::slice::from_mut(literal),
                Operator::In(literals) => literals.as_mut_slice(),
                _ => return,
            },
        };
        literals
            .iter_mut()
            .filter(|literal| **literal == Literal::CurrentUser)
            .for_each(|literal| *literal = Literal::Text(user.to_owned()));
    }

    /// The same condition on other columns. `None` if `rename` has no name for one of them.
    #[must_use]
    pub fn renamed(&self, rename: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        let each = |terms: &[Self]| terms.iter().map(|term| term.renamed(rename)).collect::<Option<_>>();
        Some(match self {
            Self::All(terms) => Self::All(each(terms)?),
            Self::Any(terms) => Self::Any(each(terms)?),
            Self::Column(name, operator) => Self::Column(rename(name)?, operator.clone()),
            Self::Member(name, member, operator) => Self::Member(rename(name)?, member.clone(), operator.clone()),
        })
    }
}
