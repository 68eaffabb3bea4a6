//! The constructs that release 0.2.0 evaluated wrongly. A derived table that it built from one of them needs a rebuild.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Repair {
    MergedColumn,
    ImplicitName,
    RangeOffset,
    WholeRow,
    QuotedLiteral,
    ShiftDefault,
    JsonType,
    WindowOrder,
    ColumnOrder,
    InheritedWindow,
    UnionInRecursiveWith,
    LateralScope,
    RowSortKey,
    NullList,
    BracketExpression,
}

impl Repair {
    pub(super) fn phrase(self) -> &'static str {
        match self {
            Self::MergedColumn => "the merged column of a USING or NATURAL join",
            Self::ImplicitName => "the name of a column without an alias",
            Self::RangeOffset => "the RANGE offset of a decimal, a real or a date",
            Self::WholeRow => "a reference to a whole row",
            Self::QuotedLiteral => "the type of a quoted literal",
            Self::ShiftDefault => "the default of lag or lead",
            Self::JsonType => "JSON that was embedded as a string",
            Self::InheritedWindow => "a named window that extends another",
            Self::ColumnOrder => "the position of a merged column in *",
            Self::WindowOrder => "the order of a list that a window aggregates",
            Self::UnionInRecursiveWith => "LIMIT on a union in WITH RECURSIVE",
            Self::RowSortKey => "a row in the ORDER BY of an aggregate",
            Self::NullList => "the concatenation of a list and NULL",
            Self::BracketExpression => "a word boundary, a collating element or a range with a hyphen in the brackets of a pattern",
            Self::LateralScope => "LATERAL or a function in a subquery that repeats the name of a table before it",
        }
    }
}
