//! The cost model of lookups: it estimates the rows that they read, and chooses the side of a join that is looked up first.

use crate::inputs::{AccessPaths, Path};
use crate::provenance::Provenance;
use crate::state;
use crate::tree::{Aggregate, Join, JoinKind, NodeId, Operator, Scalar, Scan, Tree, Window, position_of};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The share of its rows that a filter is assumed to pass.
const SELECTIVITY: f64 = 0.5;
/// The number of keys for which two ways to look up are compared, where the real number is not known.
const TYPICAL_KEYS: f64 = 4.0;
/// The most rows that are read in place of one stored group.
const MAX_SMALL_GROUP_ROWS: f64 = 64.0;

/// A key with more rows than this is narrowed by a range, even if its rows are not stored in that order.
const MAX_UNNARROWED_ROWS: f64 = 1000.0;
/// The rows that a computed key is assumed to have.
const COMPUTED_KEY: Linear = Linear { fixed: 0.0, per_key: 10.0 };

/// A number of rows that depends on the number of keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Linear {
    pub fixed: f64,
    pub per_key: f64,
}

impl Linear {
    const ONE_PER_KEY: Self = Self { fixed: 0.0, per_key: 1.0 };

    fn fixed(fixed: f64) -> Self {
        Self { fixed, per_key: 0.0 }
    }

    pub fn at(self, keys: f64) -> f64 {
        self.fixed + self.per_key * keys
    }

    fn plus(self, other: Self) -> Self {
        Self { fixed: self.fixed + other.fixed, per_key: self.per_key + other.per_key }
    }

    fn times(self, factor: f64) -> Self {
        Self { fixed: self.fixed * factor, per_key: self.per_key * factor }
    }
}

/// The estimate for a lookup of one node by some columns.
#[derive(Clone, Debug)]
pub(crate) struct Cost {
    /// Rows read from tables and from state.
    pub read: Linear,
    /// Rows returned.
    pub rows: Linear,
    /// The worst access path on the way.
    pub path: Path,
    /// The tables that it looks up, each with the columns of the keys.
    pub lookups: BTreeSet<(String, Vec<String>)>,
}

impl Cost {
    fn free(rows: Linear) -> Self {
        Self { read: Linear::default(), rows, path: Path::Key, lookups: BTreeSet::new() }
    }

    /// Both lookups, with the same keys.
    fn and(mut self, other: Self) -> Self {
        self.lookups.extend(other.lookups);
        Self { read: self.read.plus(other.read), rows: self.rows.plus(other.rows), path: self.path.max(other.path), lookups: self.lookups }
    }

    /// This lookup, and then `next` with one key for each row found.
    fn then(self, next: Self) -> Self {
        let (read, rows) = (self.rows.times(next.read.per_key).plus(Linear::fixed(next.read.fixed)), self.rows.times(next.rows.at(1.0)));
        Self { rows, ..self.and(Self { read, ..next }) }
    }
}

/// The costs of one tree on some access paths.
pub(crate) struct Costs<'a> {
    tree: &'a Tree,
    paths: &'a dyn AccessPaths,
    /// Without it, a chain of joins would take exponential time. The lock is held only to read or add an entry.
    known: Mutex<HashMap<(NodeId, Vec<usize>), Cost>>,
}

impl<'a> Costs<'a> {
    pub fn new(tree: &'a Tree, paths: &'a dyn AccessPaths) -> Self {
        Self { tree, paths, known: Mutex::default() }
    }

    /// The cost of looking up a node by these columns. Without columns, that of all its rows.
    pub fn of(&self, node: NodeId, columns: &[usize]) -> Cost {
        let key = (node, columns.iter().copied().collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>());
        let known = self.known.lock().get(&key).cloned();
        known.unwrap_or_else(|| {
            let mut cost = crate::stack::grow(|| self.compute(node, &key.1));
            if !columns.is_empty() && cost.rows.fixed > 0.0 {
                // The keys select among all rows, and nothing is known of their distribution.
                cost.rows = Linear { fixed: 0.0, per_key: cost.rows.per_key + cost.rows.fixed.sqrt() };
            }
            self.known.lock().insert(key, cost.clone());
            cost
        })
    }

    fn compute(&self, node: NodeId, columns: &[usize]) -> Cost {
        let (arranged, inverses) = (&self.tree.nodes[node].arranged_by, &self.tree.nodes[node].inverses);
        let by_computed_key = Cost { read: COMPUTED_KEY, path: Path::Index, ..Cost::free(COMPUTED_KEY) };
        match &self.tree.nodes[node].operator {
            _ if !arranged.is_empty() && arranged.iter().all(|column| columns.contains(column)) => by_computed_key,
            Operator::Project { columns: values, .. }
                if columns.iter().any(|column| inverses.contains_key(column))
                    && columns.iter().all(|column| position_of(&values[*column].logical).is_none()) =>
            {
                by_computed_key
            }
            Operator::Scan(scan) => self.scan(node, scan, columns),
            Operator::Constant(_) => Cost::free(Linear::fixed(1.0)),
            Operator::Filter { input, .. } => {
                let cost = self.of(*input, columns);
                Cost { rows: cost.rows.times(SELECTIVITY), ..cost }
            }
            Operator::Project { input, columns: values } => self.project(*input, values, columns),
            Operator::Unnest { input, .. } => self.of(*input, &renamed(columns, |column| self.tree.copied_column(node, column))),
            Operator::Union(inputs) => inputs.iter().fold(Cost::free(Linear::default()), |sum, input| sum.and(self.of(*input, columns))),
            Operator::Join(join) => self.join(join, columns, self.starts_right(join, columns, TYPICAL_KEYS)),
            Operator::Aggregate(aggregate) => self.aggregate(node, aggregate, columns),
            Operator::Window(window) => self.window(window, columns, self.finds_partitions(window, columns, TYPICAL_KEYS)),
            Operator::TopK(top) => {
                let rows = Linear::fixed(top.fetch as f64);
                if self.tree.nodes[node].is_stateful {
                    Cost { read: rows, ..Cost::free(rows) }
                } else {
                    Cost { rows, ..self.of(top.input, &[]) }
                }
            }
            Operator::Offset { input, .. } => self.of(*input, &[]),
            Operator::SingleRow(input) => Cost { rows: Linear::fixed(1.0), ..self.of(*input, &[]) },
        }
    }

    fn scan(&self, node: NodeId, scan: &Scan, columns: &[usize]) -> Cost {
        let names: Vec<String> =
            columns.iter().filter(|&&column| self.tree.is_searchable(node, column)).map(|&column| scan.columns[column].clone()).collect();
        let access = self.paths.access(&scan.table, &names);
        let (all, found) = (Linear::fixed(access.table_rows as f64), Linear { fixed: 0.0, per_key: access.rows_per_key.max(1.0) });
        let path = if names.is_empty() { Path::Scan } else { access.path };
        let (read, rows) = match path {
            Path::Key => (found, found),
            Path::Index => (found.times(2.0), found),
            Path::Scan if names.is_empty() => (all, all),
            Path::Scan => (all, found),
        };
        Cost { read, rows, path, lookups: BTreeSet::from([(scan.table.clone(), names)]) }
    }

    fn project(&self, input: NodeId, values: &[Scalar], columns: &[usize]) -> Cost {
        let sources: Vec<Provenance> =
            columns.iter().filter_map(|&column| Provenance::of(&values[column], &self.tree.nodes[input].schema)).collect();
        let copied: Vec<usize> = sources.iter().filter_map(Provenance::only_column).collect();
        if !copied.is_empty() {
            return self.of(input, &copied);
        }
        // A column that is always null, such as the padding of a full join, matches no ordinary key.
        if sources.iter().any(|sources| sources.columns.is_empty() && sources.literals.iter().all(|literal| literal.is_null())) {
            return Cost::free(Linear::default());
        }
        match sources.iter().find(|sources| !sources.columns.is_empty()) {
            Some(either) => either.columns.iter().fold(Cost::free(Linear::default()), |sum, column| sum.and(self.of(input, &[*column]))),
            None => self.of(input, &[]),
        }
    }

    /// Whether a lookup of a join is cheaper from its right input. For a left join, that finds only the rows that have a match.
    pub fn starts_right(&self, join: &Join, columns: &[usize], keys: f64) -> bool {
        let has_right_column = columns.iter().any(|&column| column >= self.tree.width(join.left));
        let is_possible = join.kind == JoinKind::Inner || (join.kind == JoinKind::Left && has_right_column);
        is_possible && self.join(join, columns, true).read.at(keys) < self.join(join, columns, false).read.at(keys)
    }

    /// Whether the left rows of some join keys cost much less than their right rows. A scan never does.
    pub fn is_left_cheaper(&self, join: &Join, keys: f64) -> bool {
        let left = self.of(join.left, &join.left_keys);
        left.path != Path::Scan && left.read.at(keys) < self.of(join.right, &join.right_keys).read.at(keys) * SELECTIVITY
    }

    fn join(&self, join: &Join, columns: &[usize], starts_right: bool) -> Cost {
        let width = self.tree.width(join.left);
        let left = self.of(join.left, &renamed(columns, |column| join.left_column(column, width)));
        let right = || self.of(join.right, &renamed(columns, |column| join.right_column(column, width)));
        if join.left_keys.is_empty() && join.kind == JoinKind::Inner {
            let right = right();
            return Cost { rows: left.rows.times(right.rows.at(1.0)), ..left.and(right) };
        }
        if starts_right {
            return right().then(self.of(join.left, &join.left_keys));
        }
        let (kept, joined) = (left.rows, left.then(self.of(join.right, &join.right_keys)));
        match join.kind {
            JoinKind::Inner => joined,
            JoinKind::Left if joined.rows.at(1.0) > kept.at(1.0) => joined,
            _ => Cost { rows: kept, ..joined },
        }
    }

    fn aggregate(&self, node: NodeId, aggregate: &Aggregate, columns: &[usize]) -> Cost {
        let is_stateful = self.tree.nodes[node].is_stateful;
        let keys = renamed(columns, |column| aggregate.groups.get(column).copied());
        if keys.len() == aggregate.groups.len() {
            let rows = if keys.is_empty() { Linear::fixed(1.0) } else { Linear::ONE_PER_KEY };
            return if is_stateful { Cost { read: rows, ..Cost::free(rows) } } else { Cost { rows, ..self.of(aggregate.input, &keys) } };
        }
        let (input, group) = (self.of(aggregate.input, &keys), self.of(aggregate.input, &aggregate.groups));
        let share = 1.0 / group.rows.at(1.0).max(1.0);
        if !is_stateful || self.has_small_groups(aggregate) {
            return Cost { rows: input.rows.times(share), ..input };
        }
        let groups = (self.of(aggregate.input, &[]).rows.fixed * share).max(1.0);
        if state::key_prefix(self.tree, node, columns).is_empty() {
            return Cost { read: Linear::fixed(groups), path: Path::Scan, ..Cost::free(Linear::fixed(groups)) };
        }
        let some = Linear { fixed: 0.0, per_key: groups.sqrt().min(input.rows.at(1.0)).max(1.0) };
        Cost { read: some, ..Cost::free(some) }
    }

    /// Whether row keys find the rows of a group, and they are few. Such groups need not be stored.
    pub fn has_small_groups(&self, aggregate: &Aggregate) -> bool {
        let group = self.of(aggregate.input, &aggregate.groups);
        let is_sliced = group.lookups.iter().any(|(table, _)| self.paths.is_sliced(table));
        !aggregate.groups.is_empty() && !is_sliced && group.path == Path::Key && group.read.at(1.0) <= MAX_SMALL_GROUP_ROWS
    }

    /// Whether a table below a node stores the rows of each key of `columns` in the order of `column`.
    pub fn is_ordered(&self, node: NodeId, columns: &[usize], column: usize) -> bool {
        match &self.tree.nodes[node].operator {
            Operator::Scan(scan) => {
                let names: Vec<String> = columns.iter().map(|column| scan.columns[*column].clone()).collect();
                self.paths.is_ordered(&scan.table, &names, &scan.columns[column])
            }
            Operator::Filter { input, .. } => self.is_ordered(*input, columns, column),
            Operator::Project { input, columns: values } => {
                let source = |column: &usize| position_of(&values[*column].logical);
                let found = columns.iter().map(source).collect::<Option<Vec<_>>>().zip(source(&column));
                found.is_some_and(|(columns, column)| self.is_ordered(*input, &columns, column))
            }
            _ => false,
        }
    }

    /// Whether a lookup by keys of `columns` should also ask for ranges of `column`.
    pub fn prefers_spans(&self, node: NodeId, columns: &[usize], column: usize) -> bool {
        columns.is_empty() || self.is_ordered(node, columns, column) || self.of(node, columns).rows.at(1.0) > MAX_UNNARROWED_ROWS
    }

    /// Whether a lookup of a window should first find the partitions of its rows by other columns.
    pub fn finds_partitions(&self, window: &Window, columns: &[usize], keys: f64) -> bool {
        self.window(window, columns, true).read.at(keys) < self.window(window, columns, false).read.at(keys)
    }

    fn window(&self, window: &Window, columns: &[usize], finds_partitions: bool) -> Cost {
        if !finds_partitions {
            return self.of(window.input, &renamed(columns, |column| window.partition.contains(&column).then_some(column)));
        }
        let found = self.of(window.input, &renamed(columns, |column| (column < self.tree.width(window.input)).then_some(column)));
        Cost { rows: found.rows, ..found.then(self.of(window.input, &window.partition)) }
    }

    /// The cost of a whole step, given the number of changed row images of each table. Its `read` is fixed.
    pub fn step(&self, changed: &BTreeMap<String, u64>) -> Cost {
        let mut total = Cost { read: Linear::fixed(changed.values().sum::<u64>() as f64), ..Cost::free(Linear::default()) };
        let mut changes: Vec<f64> = Vec::new();
        // Records a lookup, and returns the number of its rows.
        let mut look_up = |node: NodeId, columns: &[usize], keys: f64| {
            if keys == 0.0 {
                return 0.0;
            }
            let (cost, all) = (self.of(node, columns), self.of(node, &[]));
            let rows = if columns.is_empty() { cost.rows.fixed * keys } else { cost.rows.at(keys) };
            // Many changed rows share their keys, and a step reads no key twice. An index entry doubles the cost of a row.
            let read = cost.read.at(keys).min(2.0 * all.read.fixed.max(cost.read.at(1.0)));
            total = total.clone().and(Cost { read: Linear::fixed(read), ..cost });
            rows
        };
        for (id, node) in self.tree.nodes.iter().enumerate() {
            let below: f64 = node.operator.inputs().iter().map(|&input| changes[input]).sum();
            changes.push(match &node.operator {
                Operator::Scan(scan) => changed.get(&scan.table).map_or(0.0, |&images| images as f64),
                Operator::Filter { .. } => below * SELECTIVITY,
                Operator::Join(join) => {
                    let (left, right) = (changes[join.left], changes[join.right]);
                    let pairs = look_up(join.right, &join.right_keys, left) + look_up(join.left, &join.left_keys, right);
                    if join.kind != JoinKind::Inner {
                        look_up(join.right, &join.right_keys, right);
                    }
                    pairs.max(left)
                }
                Operator::Aggregate(aggregate) => {
                    let groups = (0..aggregate.groups.len()).collect::<Vec<_>>();
                    look_up(id, &groups, below);
                    // A value such as a maximum rarely changes what it is compared with. If it does, the budget ends the step.
                    if groups.is_empty() { 0.0 } else { below }
                }
                // The first change of a partition without a stored edge reads its few rows, which may need an index.
                Operator::Window(window) if window.edge.is_some() => {
                    look_up(window.input, &window.partition, if window.partition.is_empty() { 0.0 } else { below.min(f64::EPSILON) });
                    below
                }
                Operator::Window(window) if window.partition.is_empty() => look_up(window.input, &[], below.min(1.0)),
                Operator::Window(window) => look_up(window.input, &window.partition, below),
                Operator::TopK(_) | Operator::Offset { .. } | Operator::SingleRow(_) => look_up(id, &[], below.min(1.0)).min(below),
                Operator::Constant(_) | Operator::Project { .. } | Operator::Unnest { .. } | Operator::Union(_) => below,
            });
        }
        total
    }
}

fn renamed(columns: &[usize], rename: impl Fn(usize) -> Option<usize>) -> Vec<usize> {
    columns.iter().filter_map(|&column| rename(column)).collect()
}
