//! The syntax tree. A duration is an expression too, whose value is in seconds.

use series_model::Matcher;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Scalar,
    Vector,
    Range,
    Text,
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scalar => "scalar",
            Self::Vector => "instant vector",
            Self::Range => "range vector",
            Self::Text => "string",
        })
    }
}

#[derive(Debug)]
pub(crate) enum Expr {
    Number { value: f64, has_unit: bool },
    Text(String),
    Selector(Box<Selector>),
    Subquery(Box<Subquery>),
    Parentheses(Box<Expr>),
    Negation(Box<Expr>),
    Binary(Box<BinaryExpr>),
    Call(Box<Call>),
}

impl Expr {
    pub fn value_type(&self) -> Type {
        match self {
            Self::Number { .. } => Type::Scalar,
            Self::Text(_) => Type::Text,
            Self::Selector(selector) if selector.range.is_none() => Type::Vector,
            Self::Selector(_) | Self::Subquery(_) => Type::Range,
            Self::Parentheses(inner) | Self::Negation(inner) => inner.value_type(),
            Self::Binary(binary) => binary.result,
            Self::Call(call) => call.result,
        }
    }

    pub fn is_scalar(&self) -> bool {
        self.value_type() == Type::Scalar
    }

    /// The expression inside any parentheses.
    pub fn unwrapped(&self) -> &Self {
        if let Self::Parentheses(inner) = self { inner.unwrapped() } else { self }
    }
}

#[derive(Debug)]
pub(crate) struct Selector {
    pub matchers: Vec<Matcher>,
    /// Whether the first matcher is a metric name before the braces.
    pub has_bare_name: bool,
    pub range: Option<Expr>,
    pub shift: Shift,
}

#[derive(Debug)]
pub(crate) struct Subquery {
    pub inner: Expr,
    pub range: Expr,
    pub step: Option<Expr>,
    pub shift: Shift,
}

/// The modifiers `offset` and `@`.
#[derive(Debug, Default)]
pub(crate) struct Shift {
    pub offset: Option<Expr>,
    pub at: Option<At>,
}

impl Shift {
    pub fn is_empty(&self) -> bool {
        self.offset.is_none() && self.at.is_none()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum At {
    Start,
    End,
    Time(i64),
}

/// A function call or an aggregation.
#[derive(Debug)]
pub(crate) struct Call {
    pub name: &'static str,
    pub arguments: Vec<Expr>,
    /// Every aggregation has one.
    pub grouping: Option<LabelList>,
    pub result: Type,
}

/// The labels of `by` and `on`, which are inclusive, or of `without` and `ignoring`.
#[derive(Debug, Default)]
pub(crate) struct LabelList {
    pub names: Vec<String>,
    pub is_inclusive: bool,
}

#[derive(Debug)]
pub(crate) struct BinaryExpr {
    pub operator: Operator,
    pub left: Expr,
    pub right: Expr,
    pub modifiers: Modifiers,
    pub result: Type,
}

#[derive(Debug, Default)]
pub(crate) struct Modifiers {
    pub returns_bool: bool,
    pub on: LabelList,
    /// The labels of `group_left` or `group_right`.
    pub copied: Option<Vec<String>>,
    pub is_group_right: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Or,
    And,
    Unless,
    Equal,
    NotEqual,
    AtMost,
    AtLeast,
    KeepBelow,
    KeepAbove,
    Less,
    Greater,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Atan2,
    Power,
}

impl Operator {
    /// The text and the precedence of each operator, in the order of the variants. No text is a prefix of a later one.
    pub(super) const TABLE: [(Self, &'static str, u8); 18] = [
        (Self::Or, "or", 1),
        (Self::And, "and", 2),
        (Self::Unless, "unless", 2),
        (Self::Equal, "==", 3),
        (Self::NotEqual, "!=", 3),
        (Self::AtMost, "<=", 3),
        (Self::AtLeast, ">=", 3),
        (Self::KeepBelow, "</", 3),
        (Self::KeepAbove, ">/", 3),
        (Self::Less, "<", 3),
        (Self::Greater, ">", 3),
        (Self::Add, "+", 4),
        (Self::Subtract, "-", 4),
        (Self::Multiply, "*", 5),
        (Self::Divide, "/", 5),
        (Self::Modulo, "%", 5),
        (Self::Atan2, "atan2", 5),
        (Self::Power, "^", 6),
    ];

    pub fn text(self) -> &'static str {
        Self::TABLE[self as usize].1
    }

    pub(super) fn precedence(self) -> u8 {
        Self::TABLE[self as usize].2
    }

    pub fn is_set(self) -> bool {
        matches!(self, Self::Or | Self::And | Self::Unless)
    }

    pub fn is_comparison(self) -> bool {
        matches!(self, Self::Equal | Self::NotEqual | Self::AtMost | Self::AtLeast | Self::Less | Self::Greater)
    }

    pub fn is_trim(self) -> bool {
        matches!(self, Self::KeepBelow | Self::KeepAbove)
    }

    /// The result for two floats, if the operator takes floats. A comparison gives 0 or 1.
    #[inline]
    pub fn on_floats(self, left: f64, right: f64) -> Option<f64> {
        Some(match self {
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide => left / right,
            Self::Modulo => left % right,
            Self::Atan2 => left.atan2(right),
            Self::Power => left.powf(right),
            Self::Equal => f64::from(left == right),
            Self::NotEqual => f64::from(left != right),
            Self::AtMost => f64::from(left <= right),
            Self::AtLeast => f64::from(left >= right),
            Self::Less => f64::from(left < right),
            Self::Greater => f64::from(left > right),
            Self::Or | Self::And | Self::Unless | Self::KeepBelow | Self::KeepAbove => return None,
        })
    }
}
