//! Scopes: the relations and columns that a name can mean, by query level.

use super::value_type::Type;
use datafusion::sql::sqlparser::ast::{Expr, WindowSpec};
use std::collections::HashMap;
use std::rc::Rc;

/// The column of a relation with [`Relation::needs_presence`].
pub(super) const PRESENCE: &str = "__present";

/// A column of a query's result.
#[derive(Clone, Debug)]
pub(super) struct Output {
    /// Its name by PostgreSQL's rules. Names may repeat.
    pub name: String,
    /// Its name in the plan, which is unique. A query may use it too, as in `"count(*)"`.
    pub planned: String,
    /// Its name in the statement's result, if that differs from `planned`.
    pub result_name: Option<String>,
    /// Its text within the name of an expression without an alias, as `t.x` is in `sum(t.x)`.
    pub label: String,
    pub ty: Type,
    /// Whether it holds whole rows or row constructors.
    pub is_record: bool,
}

impl Output {
    pub(super) fn new(name: &str, ty: Type) -> Self {
        Self { name: name.to_owned(), planned: name.to_owned(), result_name: None, label: name.to_owned(), ty, is_record: false }
    }
}

/// A column of an item of `FROM`.
#[derive(Debug)]
pub(super) struct Column {
    pub output: Output,
    /// The bound expression that reads it.
    pub value: Expr,
    /// Whether `USING` or `NATURAL` made it from two columns.
    pub is_merged: bool,
}

/// A table, subquery or function in `FROM`.
#[derive(Debug, Default)]
pub(super) struct Relation {
    /// `None` for a subquery without an alias.
    pub name: Option<String>,
    /// The dataset of a table that is written with one and has no alias.
    pub dataset: Option<String>,
    /// Its name in the plan. No relation of its own level or of an enclosing one shares it.
    pub planned: String,
    pub columns: Vec<Rc<Column>>,
    /// The column names of a stored table. Its whole row keeps them, whatever the alias calls the columns.
    pub stored_names: Vec<String>,
    /// The positions of the primary key of a stored table.
    pub key: Vec<usize>,
    /// Whether it is a function of one column, whose whole row is that column.
    pub is_scalar: bool,
    /// Whether it is the `j` of `USING (…) AS j`, which only names the merged columns and is no item of `FROM`.
    pub is_join_alias: bool,
    /// Whether an outer join can replace its row by nulls.
    pub is_padded: bool,
    /// Whether the query asks if that has happened, and so needs a column that is never null otherwise.
    pub needs_presence: bool,
}

/// The names that one item of `FROM` provides.
#[derive(Debug, Default)]
pub(super) struct Namespace {
    /// Indexes into [`Level::relations`].
    pub relations: Vec<usize>,
    /// The columns of `*`, which are also those that an unqualified name can mean.
    pub columns: Vec<Rc<Column>>,
}

/// The part of a query that is being bound.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Clause {
    #[default]
    From,
    Where,
    GroupBy,
    Having,
    /// The select list, `QUALIFY`, `DISTINCT ON` and `ORDER BY`.
    Output,
    Limit,
    Values,
}

impl Clause {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::From => "FROM and its join conditions",
            Self::Where => "WHERE",
            Self::GroupBy => "GROUP BY",
            Self::Having => "HAVING",
            Self::Output => "SELECT",
            Self::Limit => "LIMIT and OFFSET",
            Self::Values => "VALUES",
        }
    }

    pub(super) fn follows_grouping(self) -> bool {
        matches!(self, Self::Having | Self::Output)
    }
}

/// A bound item of a select list.
#[derive(Clone, Debug)]
pub(super) struct Item {
    pub expr: Expr,
    pub output: Output,
    /// Whether the planner must be told the name.
    pub has_alias: bool,
    pub has_aggregate: bool,
    pub has_window: bool,
}

/// An aggregate call, recorded at the level whose rows it aggregates.
#[derive(Debug)]
pub(super) struct Aggregate {
    pub call: Expr,
    pub is_in_subquery: bool,
}

/// The scope of one `SELECT`.
#[derive(Debug, Default)]
pub(super) struct Level {
    pub relations: Vec<Relation>,
    /// The items of `FROM` so far. A join replaces its two sides by one.
    pub namespaces: Vec<Namespace>,
    /// How many leading namespaces are out of sight: all in a subquery without `LATERAL`, and all but two in `ON`.
    pub hidden: usize,
    /// Whether the subquery that is being bound contains a lateral item. The planner lets such an item see the hidden relations of
    /// enclosing levels, and prefers them to nearer ones.
    pub exposes_hidden: bool,
    /// Whether the next level is an operand of a set operation.
    pub binds_operands: bool,
    pub clause: Clause,
    /// The select list, once it is bound.
    pub items: Vec<Item>,
    pub windows: HashMap<String, WindowSpec>,
    pub aggregates: Vec<Aggregate>,
    pub window_calls: usize,
    /// The columns that subqueries read after grouping and outside aggregates. Each must be a group key.
    pub correlated: Vec<Rc<Column>>,
    /// The rows on the left of `IN (query)` after grouping, in canonical form. Lowering moves their fields into the subquery.
    pub searched_rows: Vec<Expr>,
}

impl Level {
    pub(super) fn visible(&self) -> impl Iterator<Item = (usize, &Namespace)> {
        self.namespaces.iter().enumerate().skip(self.hidden)
    }

    /// The relations whose planned names a subquery must avoid.
    pub(super) fn relations_in_reach(&self) -> &[Relation] {
        if self.exposes_hidden || self.hidden < self.namespaces.len() { &self.relations } else { &[] }
    }
}

/// Where a reference found its column.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Origin {
    pub level: usize,
    pub namespace: usize,
}

/// A common table expression.
#[derive(Debug)]
pub(super) struct Cte {
    pub name: String,
    /// The planner does not let a CTE hide another, so this name is unique.
    pub planned: String,
    /// `None` while the first term of its own recursive query is bound.
    pub columns: Option<Vec<Output>>,
}

/// The candidates with this name. Planned names count only if there is none.
pub(super) fn named<T>(candidates: impl IntoIterator<Item = T>, name: &str, output: impl Fn(&T) -> &Output) -> Vec<T> {
    let matches = candidates.into_iter().filter(|candidate| output(candidate).name == name || output(candidate).planned == name);
    let (exact, planned): (Vec<T>, Vec<T>) = matches.partition(|candidate| output(candidate).name == name);
    if exact.is_empty() { planned } else { exact }
}
