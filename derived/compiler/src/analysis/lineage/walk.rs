//! Lineage traversal: computes, from the scans up, the set of input columns behind each column of a plan node.

use super::ColumnRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema, DFSchemaRef, JoinType};
use datafusion::logical_expr::logical_plan::{Aggregate, Join, RecursiveQuery, TableScan};
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use sql_dialect::plan_traversal::TreeNode;
use std::collections::{BTreeSet, HashMap};

/// A set of input columns, as indexes into the visitor's column list.
pub(super) type ColumnIds = BTreeSet<usize>;

/// Stands for all columns that the plan scans.
const EVERYTHING: usize = usize::MAX;

/// The state of one bottom-up traversal.
#[derive(Default)]
pub(super) struct LineageVisitor {
    refs: Vec<ColumnRef>,
    ids: HashMap<ColumnRef, usize>,
    /// What decides which rows there are.
    pub conditions: ColumnIds,
    /// Whether some column has not resolved.
    pub has_unresolved: bool,
    /// What the columns of a recursive query's own table are made of, as far as is known.
    recursive: HashMap<String, Vec<ColumnIds>>,
    /// Rows around a subquery, which its expressions may refer to, innermost last.
    outer: Vec<Scope>,
}

/// The columns of a node and what they are made of.
#[derive(Clone)]
struct Scope {
    schema: DFSchemaRef,
    columns: Vec<ColumnIds>,
}

impl LineageVisitor {
    pub fn named(&self, ids: &ColumnIds) -> Vec<ColumnRef> {
        let mut named = if ids.contains(&EVERYTHING) { self.refs.clone() } else { ids.iter().map(|id| self.refs[*id].clone()).collect() };
        named.sort();
        named
    }

    fn id(&mut self, table: &str, column: &str) -> usize {
        let of = ColumnRef { table: table.to_owned(), column: column.to_owned() };
        if let Some(id) = self.ids.get(&of) {
            return *id;
        }
        self.refs.push(of.clone());
        self.ids.insert(of, self.refs.len() - 1);
        self.refs.len() - 1
    }

    fn unresolved(&mut self) -> ColumnIds {
        self.has_unresolved = true;
        ColumnIds::from([EVERYTHING])
    }

    /// What each column of a node is made of.
    pub fn plan(&mut self, plan: &LogicalPlan) -> Vec<ColumnIds> {
        let (columns, width) = (self.node(plan), plan.schema().fields().len());
        if columns.len() == width { columns } else { vec![self.unresolved(); width] }
    }

    fn node(&mut self, plan: &LogicalPlan) -> Vec<ColumnIds> {
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::SubqueryAlias(alias) => self.plan(&alias.input),
            LogicalPlan::Subquery(subquery) => self.plan(&subquery.subquery),
            LogicalPlan::Repartition(r) => self.plan(&r.input),
            LogicalPlan::Projection(p) => self.over(&p.input, &p.expr),
            LogicalPlan::Filter(f) => self.selected(&f.input, [&f.predicate]).columns,
            // The order decides the result of a limit, or of an aggregate such as `array_agg`, anywhere above.
            LogicalPlan::Sort(s) => self.selected(&s.input, s.expr.iter().map(|key| &key.expr)).columns,
            LogicalPlan::Limit(l) => self.selected(&l.input, l.skip.iter().chain(&l.fetch).map(AsRef::as_ref)).columns,
            LogicalPlan::Aggregate(a) => self.aggregate(a, plan.schema().fields().len()),
            LogicalPlan::Window(w) => {
                let input = self.scope(&w.input);
                let windows: Vec<ColumnIds> = w.window_expr.iter().map(|e| self.expr(e, &[&input])).collect();
                input.columns.into_iter().chain(windows).collect()
            }
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Union(u) => by_position(u.inputs.iter().map(|i| self.plan(i))),
            LogicalPlan::Values(v) => by_position(v.values.iter().map(|row| row.iter().map(|e| self.expr(e, &[])).collect())),
            LogicalPlan::EmptyRelation(empty) => vec![ColumnIds::new(); empty.schema.fields().len()],
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let columns = self.plan(input);
                self.conditions.extend(columns.iter().flatten());
                columns
            }
            LogicalPlan::Distinct(Distinct::On(d)) => {
                let input = self.selected(&d.input, d.on_expr.iter().chain(d.sort_expr.iter().flatten().map(|key| &key.expr)));
                d.select_expr.iter().map(|e| self.expr(e, &[&input])).collect()
            }
            LogicalPlan::Unnest(u) => {
                let input = self.selected(&u.input, &plan.expressions()).columns;
                u.dependency_indices.iter().map(|at| input.get(*at).cloned().unwrap_or_else(|| self.unresolved())).collect()
            }
            LogicalPlan::RecursiveQuery(r) => self.recursion(r),
            LogicalPlan::Extension(_)
            | LogicalPlan::Statement(_)
            | LogicalPlan::Explain(_)
            | LogicalPlan::Analyze(_)
            | LogicalPlan::Dml(_)
            | LogicalPlan::Ddl(_)
            | LogicalPlan::Copy(_)
            | LogicalPlan::DescribeTable(_) => self.opaque(plan),
        }
    }

    /// The rows and all columns of an unknown node depend on all that it reads.
    fn opaque(&mut self, plan: &LogicalPlan) -> Vec<ColumnIds> {
        let inputs: Vec<_> = plan.inputs().into_iter().map(|input| self.scope(input)).collect();
        let mut all: ColumnIds = inputs.iter().flat_map(|input| &input.columns).flatten().copied().collect();
        for expr in plan.expressions() {
            all.extend(self.expr(&expr, &Vec::from_iter(&inputs)));
        }
        self.conditions.extend(&all);
        vec![all; plan.schema().fields().len()]
    }

    /// The input of a node whose rows `conditions` decide.
    fn selected<'a>(&mut self, input: &LogicalPlan, conditions: impl IntoIterator<Item = &'a Expr>) -> Scope {
        let input = self.scope(input);
        conditions.into_iter().for_each(|condition| self.condition(condition, &input));
        input
    }

    fn scope(&mut self, plan: &LogicalPlan) -> Scope {
        Scope { columns: self.plan(plan), schema: plan.schema().clone() }
    }

    fn over(&mut self, input: &LogicalPlan, exprs: &[Expr]) -> Vec<ColumnIds> {
        let input = self.scope(input);
        exprs.iter().map(|e| self.expr(e, &[&input])).collect()
    }

    fn scan(&mut self, scan: &TableScan) -> Vec<ColumnIds> {
        let table = scan.table_name.to_string();
        if let Some(columns) = self.recursive.get(&table) {
            let projected = |positions: &Vec<usize>| positions.iter().filter_map(|at| columns.get(*at).cloned()).collect();
            return scan.projection.as_ref().map_or_else(|| columns.clone(), projected);
        }
        if !scan.filters.is_empty() {
            // A filter can use columns that the scan does not return.
            let schema = DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema());
            let schema = schema.map_or_else(|_| scan.projected_schema.clone(), DFSchemaRef::new);
            let all = Scope { columns: self.stored(&table, &schema), schema };
            scan.filters.iter().for_each(|filter| self.condition(filter, &all));
        }
        self.stored(&table, &scan.projected_schema)
    }

    fn stored(&mut self, table: &str, schema: &DFSchema) -> Vec<ColumnIds> {
        schema.fields().iter().map(|f| ColumnIds::from([self.id(table, f.name())])).collect()
    }

    fn aggregate(&mut self, a: &Aggregate, width: usize) -> Vec<ColumnIds> {
        let input = self.scope(&a.input);
        let Ok(groups) = grouping_set_to_exprlist(&a.group_expr) else {
            self.conditions.insert(EVERYTHING);
            return vec![self.unresolved(); width];
        };
        let mut columns: Vec<ColumnIds> = groups.into_iter().map(|e| self.expr(e, &[&input])).collect();
        columns.iter().for_each(|ids| self.conditions.extend(ids));
        // Grouping sets add a column that says which set a row is of.
        let hidden = width.saturating_sub(columns.len() + a.aggr_expr.len());
        columns.extend(vec![ColumnIds::new(); hidden]);
        columns.extend(a.aggr_expr.iter().map(|e| self.expr(e, &[&input])).collect::<Vec<_>>());
        columns
    }

    fn join(&mut self, join: &Join) -> Vec<ColumnIds> {
        let left = self.scope(&join.left);
        // The right side of a lateral join refers to the left one.
        self.outer.push(left.clone());
        let right = self.scope(&join.right);
        self.outer.pop();
        let mut compared = ColumnIds::new();
        for (a, b) in &join.on {
            compared.extend(self.expr(a, &[&left]));
            compared.extend(self.expr(b, &[&right]));
        }
        if let Some(filter) = &join.filter {
            compared.extend(self.expr(filter, &[&left, &right]));
        }
        self.conditions.extend(&compared);
        match join.join_type {
            JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full => left.columns.into_iter().chain(right.columns).collect(),
            JoinType::LeftSemi | JoinType::LeftAnti => left.columns,
            JoinType::RightSemi | JoinType::RightAnti => right.columns,
            JoinType::LeftMark => left.columns.into_iter().chain([compared]).collect(),
            JoinType::RightMark => right.columns.into_iter().chain([compared]).collect(),
        }
    }

    /// Until the query's own table adds nothing; what a column is made of only grows, and is finite.
    fn recursion(&mut self, r: &RecursiveQuery) -> Vec<ColumnIds> {
        let mut known = self.plan(&r.static_term);
        let shadowed = self.recursive.remove(&r.name);
        loop {
            self.recursive.insert(r.name.clone(), known.clone());
            let more = self.plan(&r.recursive_term);
            let next: Vec<ColumnIds> = known.iter().zip(more).map(|(a, b)| a.union(&b).copied().collect()).collect();
            if next == known {
                break;
            }
            known = next;
        }
        self.recursive.remove(&r.name);
        self.recursive.extend(shadowed.map(|columns| (r.name.clone(), columns)));
        if r.is_distinct {
            self.conditions.extend(known.iter().flatten());
        }
        known
    }

    fn condition(&mut self, expr: &Expr, input: &Scope) {
        let ids = self.expr(expr, &[input]);
        self.conditions.extend(ids);
    }

    /// What an expression over the rows of `inputs` is made of.
    fn expr(&mut self, expr: &Expr, inputs: &[&Scope]) -> ColumnIds {
        let mut ids = ColumnIds::new();
        let walked = expr.apply(|e| {
            ids.extend(self.own_sources(e, inputs));
            Ok(TreeNodeRecursion::Continue)
        });
        if walked.is_ok() { ids } else { self.unresolved() }
    }

    /// What an expression reads besides its operands.
    fn own_sources(&mut self, expr: &Expr, inputs: &[&Scope]) -> ColumnIds {
        match expr {
            Expr::Column(column) => find(column, inputs.iter().copied()).unwrap_or_else(|| self.unresolved()),
            Expr::OuterReferenceColumn(_, column) => find(column, &self.outer).unwrap_or_else(|| self.unresolved()),
            Expr::ScalarSubquery(s) => self.subquery(&s.subquery, inputs).0,
            Expr::InSubquery(i) => self.subquery(&i.subquery.subquery, inputs).0,
            Expr::SetComparison(s) => self.subquery(&s.subquery.subquery, inputs).0,
            // Whether there are rows is what its conditions decide.
            Expr::Exists(e) => self.subquery(&e.subquery.subquery, inputs).1,
            #[expect(deprecated, reason = "the match is exhaustive")]
            Expr::Wildcard { .. } => self.unresolved(),
            Expr::Alias(..)
            | Expr::ScalarVariable(..)
            | Expr::Literal(..)
            | Expr::BinaryExpr(..)
            | Expr::Like(..)
            | Expr::SimilarTo(..)
            | Expr::Not(..)
            | Expr::IsNotNull(..)
            | Expr::IsNull(..)
            | Expr::IsTrue(..)
            | Expr::IsFalse(..)
            | Expr::IsUnknown(..)
            | Expr::IsNotTrue(..)
            | Expr::IsNotFalse(..)
            | Expr::IsNotUnknown(..)
            | Expr::Negative(..)
            | Expr::Between(..)
            | Expr::Case(..)
            | Expr::Cast(..)
            | Expr::TryCast(..)
            | Expr::ScalarFunction(..)
            | Expr::AggregateFunction(..)
            | Expr::WindowFunction(..)
            | Expr::InList(..)
            | Expr::GroupingSet(..)
            | Expr::Placeholder(..)
            | Expr::Unnest(..)
            | Expr::HigherOrderFunction(..)
            | Expr::Lambda(..)
            | Expr::LambdaVariable(..) => ColumnIds::new(),
        }
    }

    /// What the columns of a subquery are made of, and what decides which rows it has.
    fn subquery(&mut self, plan: &LogicalPlan, inputs: &[&Scope]) -> (ColumnIds, ColumnIds) {
        let depth = self.outer.len();
        self.outer.extend(inputs.iter().copied().cloned());
        let before = std::mem::take(&mut self.conditions);
        let columns = self.plan(plan);
        self.outer.truncate(depth);
        let conditions = std::mem::replace(&mut self.conditions, before);
        self.conditions.extend(&conditions);
        (columns.into_iter().flatten().collect(), conditions)
    }
}

/// The sources of a column. A plan does not say which of several scopes with that name is meant, so all count.
fn find<'a>(column: &Column, scopes: impl IntoIterator<Item = &'a Scope>) -> Option<ColumnIds> {
    let found = scopes.into_iter().filter_map(|scope| scope.columns.get(scope.schema.maybe_index_of_column(column)?));
    found.cloned().reduce(|a, b| &a | &b)
}

/// Unites the columns of the branches of a union, or of the rows of `VALUES`.
fn by_position(rows: impl Iterator<Item = Vec<ColumnIds>>) -> Vec<ColumnIds> {
    rows.reduce(|all, row| all.iter().zip(&row).map(|(a, b)| a | b).collect()).unwrap_or_default()
}
