//! Key inference: a plan and the keys of its tables go in, and result columns that identify a row come out.
//!
//! Every value in the plan, and the rows of every relation, get an *attribute*. Each node adds functional dependencies between
//! attributes. Some columns are a key if their closure contains the attributes of the result's rows.
//!
//! | Node | Its rows are identified by |
//! |---|---|
//! | Scan | The table's key |
//! | Aggregate, `DISTINCT`, `DISTINCT ON` | The group columns |
//! | Join | The rows of both sides. Equalities in the condition let one side determine the other. |
//! | `row_number()` | Also the partition and the number, so a filter on the first number leaves the partition |
//! | `UNION ALL` | A column with another constant in each branch, and the keys of the branches |
//! | Any other | Nothing |
//!
//! Null counts as a value. The plan need not be optimized.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, JoinType, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Distinct, Expr, ExprSchemable, Join, LogicalPlan, Operator, TableScan, Union, Window};
use sql_dialect::plan_traversal::TreeNode;
use std::collections::{BTreeSet, HashMap, HashSet};

/// Gives the names of the columns that identify a row of a scanned table, if it has such columns.
pub type TableKeys<'a> = &'a dyn Fn(&TableScan) -> Option<Vec<String>>;

/// The positions of result columns in which no two rows agree, ascending. None of them can be left out.
///
/// Only positions that are `usable` are returned. The list is empty for a result of at most one row, and `None` if no key is known.
#[must_use]
pub fn unique_key(plan: &LogicalPlan, table_keys: TableKeys<'_>, usable: &dyn Fn(usize) -> bool) -> Option<Vec<usize>> {
    let mut analysis =
        Analysis { table_keys, attributes: 0, constants: HashMap::new(), windowed: HashSet::new(), row_numbers: HashSet::new() };
    let relation = analysis.relation(plan);
    analysis.key(&relation, usable)
}

/// A value, or the identity of a relation's rows.
type Attribute = usize;

/// Rows that agree in all of `from` agree in all of `to`.
struct Dependency {
    from: Vec<Attribute>,
    to: Vec<Attribute>,
}

/// What is known about the output of a node.
struct Relation {
    /// One for each column.
    columns: Vec<Attribute>,
    /// No two rows agree in all of these.
    rows: Vec<Attribute>,
    dependencies: Vec<Dependency>,
}

impl Relation {
    fn depend(&mut self, from: Vec<Attribute>, to: Vec<Attribute>) {
        self.dependencies.push(Dependency { from, to });
    }

    fn is_identified_by(&self, positions: &[usize]) -> bool {
        let mut known: HashSet<Attribute> = positions.iter().map(|at| self.columns[*at]).collect();
        let mut unused: Vec<&Dependency> = self.dependencies.iter().collect();
        loop {
            let count = unused.len();
            unused.retain(|dependency| {
                let applies = dependency.from.iter().all(|attribute| known.contains(attribute));
                if applies {
                    known.extend(&dependency.to);
                }
                !applies
            });
            if unused.len() == count {
                return self.rows.iter().all(|attribute| known.contains(attribute));
            }
        }
    }
}

struct Analysis<'a> {
    table_keys: TableKeys<'a>,
    /// The number of attributes so far.
    attributes: usize,
    /// The attributes that are literals.
    constants: HashMap<Attribute, ScalarValue>,
    /// The results of window functions. A changed input row does not tell them, so a key avoids them if it can.
    windowed: HashSet<Attribute>,
    /// Those of `row_number()`, whose least value is 1.
    row_numbers: HashSet<Attribute>,
}

impl Analysis<'_> {
    fn key(&self, relation: &Relation, usable: &dyn Fn(usize) -> bool) -> Option<Vec<usize>> {
        let mut key: Vec<usize> = (0..relation.columns.len()).filter(|at| usable(*at)).collect();
        if !relation.is_identified_by(&key) {
            return None;
        }
        let mut candidates: Vec<usize> = key.iter().rev().copied().collect();
        candidates.sort_by_key(|at| !self.windowed.contains(&relation.columns[*at]));
        for candidate in candidates {
            let rest: Vec<usize> = key.iter().copied().filter(|at| *at != candidate).collect();
            if relation.is_identified_by(&rest) {
                key = rest;
            }
        }
        Some(key)
    }

    fn attribute(&mut self) -> Attribute {
        self.attributes += 1;
        self.attributes
    }

    fn relation(&mut self, plan: &LogicalPlan) -> Relation {
        let width = plan.schema().fields().len();
        let found = match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::SubqueryAlias(alias) => self.relation(&alias.input),
            LogicalPlan::Sort(sort) => self.relation(&sort.input),
            LogicalPlan::Limit(limit) => self.relation(&limit.input),
            LogicalPlan::Projection(projection) => {
                let mut input = self.relation(&projection.input);
                let columns = self.values(&mut input, projection.input.schema(), &projection.expr);
                Relation { columns, ..input }
            }
            LogicalPlan::Filter(filter) => {
                let mut input = self.relation(&filter.input);
                self.restrict(&mut input, filter.input.schema(), &filter.predicate);
                input
            }
            LogicalPlan::Aggregate(aggregate) if !aggregate.group_expr.iter().any(|expr| matches!(expr, Expr::GroupingSet(_))) => {
                let mut input = self.relation(&aggregate.input);
                let groups = self.values(&mut input, aggregate.input.schema(), &aggregate.group_expr);
                let results: Vec<_> = aggregate.aggr_expr.iter().map(|_| self.attribute()).collect();
                input.depend(groups.clone(), results.clone());
                Relation { columns: [groups.clone(), results].concat(), rows: groups, ..input }
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let input = self.relation(input);
                Relation { rows: input.columns.clone(), ..input }
            }
            LogicalPlan::Distinct(Distinct::On(distinct)) => {
                let mut input = self.relation(&distinct.input);
                let rows = self.values(&mut input, distinct.input.schema(), &distinct.on_expr);
                let columns = self.values(&mut input, distinct.input.schema(), &distinct.select_expr);
                input.depend(rows.clone(), columns.clone());
                Relation { columns, rows, ..input }
            }
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Union(union) => self.union(union),
            _ => self.keyed(width, None),
        };
        if found.columns.len() == width { found } else { self.keyed(width, None) }
    }

    /// A relation of new attributes, of which at most a key is known.
    fn keyed(&mut self, width: usize, key: Option<Vec<usize>>) -> Relation {
        let (rows, columns) = (vec![self.attribute()], (0..width).map(|_| self.attribute()).collect::<Vec<_>>());
        let mut dependencies = vec![Dependency { from: rows.clone(), to: columns.clone() }];
        dependencies.extend(key.map(|key| Dependency { from: key.iter().map(|at| columns[*at]).collect(), to: rows.clone() }));
        Relation { columns, rows, dependencies }
    }

    fn scan(&mut self, scan: &TableScan) -> Relation {
        let fields = scan.projected_schema.fields();
        let position = |name: &String| fields.iter().position(|field| field.name() == name);
        let key = (self.table_keys)(scan).and_then(|names| names.iter().map(position).collect());
        self.keyed(fields.len(), key)
    }

    fn values(&mut self, relation: &mut Relation, schema: &DFSchema, exprs: &[Expr]) -> Vec<Attribute> {
        exprs.iter().map(|expr| self.value(relation, schema, expr)).collect()
    }

    /// The attribute of an expression over the columns of `relation`.
    fn value(&mut self, relation: &mut Relation, schema: &DFSchema, expr: &Expr) -> Attribute {
        match expr {
            Expr::Alias(alias) => return self.value(relation, schema, &alias.expr),
            Expr::Cast(cast) if is_injective(&cast.expr, expr, schema) => return self.value(relation, schema, &cast.expr),
            _ => {}
        }
        let column = |column: &Column| schema.maybe_index_of_column(column).map(|at| relation.columns[at]);
        let arguments: Option<Vec<_>> = expr.column_refs().into_iter().map(column).collect();
        if let (Expr::Column(_), Some([attribute])) = (expr, arguments.as_deref()) {
            return *attribute;
        }
        let (arguments, result) = (arguments.filter(|_| is_function_of_columns(expr)), self.attribute());
        relation.depend(arguments.unwrap_or_else(|| relation.rows.clone()), vec![result]);
        if let Expr::Literal(value, _) = expr {
            self.constants.insert(result, value.clone());
        }
        result
    }

    /// Adds the dependencies of rows that satisfy a predicate.
    fn restrict(&mut self, relation: &mut Relation, schema: &DFSchema, predicate: &Expr) {
        for conjunct in split_conjunction(predicate) {
            let Expr::BinaryExpr(BinaryExpr { left, op, right }) = conjunct else { continue };
            match op {
                Operator::Eq | Operator::IsNotDistinctFrom => self.equate(relation, schema, left, right),
                Operator::LtEq | Operator::Lt if is_integer(right, if *op == Operator::Lt { 2 } else { 1 }) => {
                    let number = self.value(relation, schema, left);
                    if self.row_numbers.contains(&number) {
                        relation.depend(Vec::new(), vec![number]);
                    }
                }
                _ => {}
            }
        }
    }

    fn equate(&mut self, relation: &mut Relation, schema: &DFSchema, left: &Expr, right: &Expr) {
        // A comparison as floats can find different values equal.
        if [left, right].iter().any(|expr| expr.get_type(schema).map_or(true, |ty| ty.is_floating())) {
            return;
        }
        let (left, right) = (self.value(relation, schema, left), self.value(relation, schema, right));
        relation.depend(vec![left], vec![right]);
        relation.depend(vec![right], vec![left]);
    }

    fn window(&mut self, window: &Window) -> Relation {
        let mut relation = self.relation(&window.input);
        for expr in &window.window_expr {
            let result = self.attribute();
            self.windowed.insert(result);
            relation.depend(relation.rows.clone(), vec![result]);
            if let Expr::WindowFunction(function) = without_alias(expr)
                && function.fun.name() == "row_number"
            {
                let partition = self.values(&mut relation, window.input.schema(), &function.params.partition_by);
                relation.depend([partition, vec![result]].concat(), relation.rows.clone());
                self.row_numbers.insert(result);
            }
            relation.columns.push(result);
        }
        relation
    }

    fn join(&mut self, join: &Join) -> Relation {
        let (left, right, width) = (self.relation(&join.left), self.relation(&join.right), join.schema.fields().len());
        let columns = [left.columns.clone(), right.columns.clone()].concat();
        let (preserved, optional) = match join.join_type {
            JoinType::LeftSemi | JoinType::LeftAnti => return left,
            JoinType::RightSemi | JoinType::RightAnti => return right,
            JoinType::LeftMark => return self.marked(left),
            JoinType::RightMark => return self.marked(right),
            JoinType::Full => return self.keyed(width, None),
            JoinType::Inner | JoinType::Left => (left, right),
            JoinType::Right => (right, left),
        };
        // A left row of an `ASOF JOIN` has at most one match.
        let rows = if sql_dialect::is_asof_join(join) { preserved.rows.clone() } else { [preserved.rows.clone(), optional.rows].concat() };
        let mut matched = Relation { columns, rows, dependencies: optional.dependencies };
        if let Ok(schema) = join.left.schema().join(join.right.schema()) {
            join.on.iter().for_each(|(left, right)| self.equate(&mut matched, &schema, left, right));
            join.filter.iter().for_each(|filter| self.restrict(&mut matched, &schema, filter));
        }
        if join.join_type != JoinType::Inner {
            // These hold only among matches. A preserved row has either matches or one padded row.
            matched.dependencies.iter_mut().for_each(|dependency| dependency.from.extend(&preserved.rows));
            self.constants.retain(|constant, _| !optional.columns.contains(constant));
        }
        matched.dependencies.extend(preserved.dependencies);
        matched
    }

    fn marked(&mut self, mut relation: Relation) -> Relation {
        let mark = self.attribute();
        relation.depend(relation.rows.clone(), vec![mark]);
        relation.columns.push(mark);
        relation
    }

    fn union(&mut self, union: &Union) -> Relation {
        let width = union.schema.fields().len();
        let branches = self.branches(union);
        let tells_branch = |at: &usize| {
            let constant = |branch: &Relation| self.constants.get(branch.columns.get(*at)?).map(ToString::to_string);
            branches.iter().map(constant).collect::<Option<HashSet<_>>>().is_some_and(|tags| tags.len() == branches.len())
        };
        let keys: Option<Vec<_>> = branches.iter().map(|branch| self.key(branch, &|at| at < width)).collect();
        let key =
            keys.zip((0..width).find(tells_branch)).map(|(keys, tag)| keys.into_iter().flatten().chain([tag]).collect::<BTreeSet<_>>());
        self.keyed(width, key.map(Vec::from_iter))
    }

    /// The branches of nested unions.
    fn branches(&mut self, union: &Union) -> Vec<Relation> {
        let mut all = Vec::new();
        for input in &union.inputs {
            match input.as_ref() {
                LogicalPlan::Union(nested) => all.extend(self.branches(nested)),
                input => all.push(self.relation(input)),
            }
        }
        all
    }
}

fn without_alias(expr: &Expr) -> &Expr {
    match expr {
        Expr::Alias(alias) => without_alias(&alias.expr),
        _ => expr,
    }
}

fn is_integer(expr: &Expr, number: u64) -> bool {
    match expr {
        Expr::Cast(cast) => is_integer(&cast.expr, number),
        Expr::Literal(value, _) => value.data_type().is_integer() && value.to_string() == number.to_string(),
        _ => false,
    }
}

/// Whether a cast of `from` to the type of `to` keeps different values apart.
fn is_injective(from: &Expr, to: &Expr, schema: &DFSchema) -> bool {
    let (Ok(from), Ok(to)) = (from.get_type(schema), to.get_type(schema)) else { return false };
    let is_exact_number = to.is_integer() || matches!(to, DataType::Decimal128(_, scale) if scale >= 0);
    from == to || (from.is_integer() && is_exact_number) || (to.is_string() && (from.is_integer() || from.is_string()))
}

/// Whether the value of an expression follows from the columns that it names.
fn is_function_of_columns(expr: &Expr) -> bool {
    let is_opaque = |expr: &Expr| {
        let has_subquery = matches!(expr, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_));
        Ok(has_subquery || expr.is_volatile_node() || matches!(expr, Expr::OuterReferenceColumn(..)))
    };
    expr.exists(is_opaque).is_ok_and(|found| !found)
}

#[cfg(test)]
mod tests;
