//! Stored aggregates: the changes of the input go in, and the changes of the result and of the stored groups come out.
//!
//! A *dense* aggregate stores every group, so a group without an entry is empty. A *sparse* one stores only groups of at least
//! [`MIN_SPARSE_ROWS`] rows, and computes the others from their input rows. A rebuild chooses, and marks a sparse aggregate with an entry.
//! An empty group has no entry in either case, because its key may name an erased subject.

use super::format::{self, Kind, Reader, Writer};
use super::group::{Column, Group, inconsistent};
use super::measures::{Measure, Measures, Statistic};
use super::probes;
use super::store::{Entries, Payloads, StateEntry};
use super::values::{Codec, EncodedRows};
use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::rows::{batch_of, pick, take_columns};
use crate::tree::{Aggregate, Node, NodeId, Tree};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use crate::window_scope::{self, WindowedGroups};
use bytes::Bytes;
use common::time::Micros;
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::utils::normalize_float_zero;
use foldhash::HashMap;
use std::collections::BTreeMap;

/// The rows from which a sparse aggregate stores a group. A smaller group costs about as much to read as its entry.
pub(super) const MIN_SPARSE_ROWS: i64 = 32;

/// The most key ranges that a lookup without a time reads: one for each key and window.
const MAX_WINDOW_PROBES: usize = 100_000;

/// Something of each group, by the group's encoded key columns.
type ByGroup<T> = BTreeMap<Vec<u8>, T>;

/// The positions and weights of some input rows, by group.
struct Partition {
    keys: EncodedRows,
    /// Sorted by their keys.
    rows: Vec<(usize, i64)>,
    /// The position in `rows` after each group.
    ends: Vec<usize>,
}

impl Partition {
    /// Numbers the groups by a hash table, and sorts only their keys. The rows then take a counting sort.
    fn new(keys: EncodedRows, weights: &[i64]) -> Self {
        let mut known = HashMap::<&[u8], usize>::default();
        let number = |row: usize| {
            let next = known.len();
            *known.entry(keys.get(row)).or_insert(next)
        };
        let numbers: Vec<usize> = (0..weights.len()).map(number).collect();
        let (mut places, mut groups) = (vec![0; known.len()], Vec::from_iter(known));
        numbers.iter().for_each(|number| places[*number] += 1);
        groups.sort_unstable();
        let (mut ends, mut end) = (Vec::with_capacity(groups.len()), 0);
        for (_, number) in groups {
            end += std::mem::replace(&mut places[number], end);
            ends.push(end);
        }
        let mut rows = vec![(0, 0); weights.len()];
        for (row, number) in numbers.into_iter().enumerate() {
            rows[places[number]] = (row, weights[row]);
            places[number] += 1;
        }
        Self { keys, rows, ends }
    }

    fn groups(&self) -> impl Iterator<Item = (&[u8], &[(usize, i64)])> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| (self.keys.get(self.rows[start].0), &self.rows[start..*end]))
    }
}

/// An aggregate node whose groups are stored.
pub(super) struct StoredAggregate<'t> {
    pub id: NodeId,
    pub aggregate: &'t Aggregate,
    pub measures: Measures,
    schema: &'t SchemaRef,
    /// The group columns in the order in which keys have them.
    order: Vec<usize>,
    codec: Codec,
    windowed: Option<&'t WindowedGroups>,
}

/// A group that a step changes.
struct Touched<'k> {
    values: &'k [u8],
    /// One of its changed input rows.
    sample: u32,
    key: Bytes,
    old: Group,
    new: Group,
}

/// The change in the number of a group's rows that have one value of a `DISTINCT` argument.
struct ValueChange {
    set: u8,
    /// A changed input row with this group and value.
    row: usize,
    weight: i64,
}

impl<'t> StoredAggregate<'t> {
    pub fn is_possible(node: &Node, aggregate: &Aggregate) -> bool {
        let mut groups = node.schema.fields().iter().take(aggregate.groups.len());
        groups.all(|field| Codec::supports(field.data_type())) && Measures::of(&aggregate.logical).is_some()
    }

    pub fn new(tree: &'t Tree, id: NodeId, aggregate: &'t Aggregate) -> Result<Self> {
        let measures = Measures::of(&aggregate.logical).ok_or_else(|| Abandoned::Failed(format!("node {id} has no state")))?;
        let (schema, order) = (&tree.nodes[id].schema, probes::key_order(tree, id, aggregate.groups.len()));
        let codec = Codec::ascending(order.iter().map(|&column| schema.field(column).data_type().clone()))?;
        Ok(Self { id, aggregate, measures, schema, order, codec, windowed: tree.windowed.get(&id) })
    }

    /// Encodes the group columns of some rows, which come in the order of the result.
    pub fn encode_groups(&self, groups: &[ArrayRef]) -> Result<EncodedRows> {
        self.codec.encode(&self.order.iter().map(|&column| normalize_float_zero(&groups[column])).collect::<Vec<_>>())
    }

    /// The key of an entry of one group, or with the leading columns of a group, a prefix of it. All keys of groups are made here.
    fn key(&self, window: Option<Micros>, kind: Kind, values: &[u8], is_prefix: bool) -> Bytes {
        let id = self.windowed.map_or(self.id, |windowed| windowed.number);
        let key = if is_prefix { format::prefix(id, kind, values) } else { format::key(id, kind, values) };
        if self.windowed.is_some() { [&window_scope::prefix(window)[..], &key].concat().into() } else { key }
    }

    fn window_of(&self, group: &[u8]) -> Option<Micros> {
        self.windowed?.window_of(group)
    }

    pub fn group_key(&self, group: &[u8]) -> Bytes {
        self.key(self.window_of(group), Kind::Group, group, false)
    }

    pub fn value_key(&self, set: u8, group: &[u8], value: &[u8]) -> Bytes {
        self.key(self.window_of(group), Kind::Value(set), &[group, value].concat(), false)
    }

    pub fn sparse_marker(&self) -> Bytes {
        format::key(self.id, Kind::Sparse, &[])
    }

    /// Encodes the values of a `DISTINCT` argument.
    pub fn encode_values(&self, set: u8, values: &ArrayRef) -> Result<EncodedRows> {
        Codec::ascending([self.measures.value_sets[usize::from(set)].ty.clone()])?.encode(&[normalize_float_zero(values)])
    }

    pub fn is_stored(rows: i64, is_sparse: bool) -> bool {
        rows >= if is_sparse { MIN_SPARSE_ROWS } else { 1 }
    }

    /// The payload begins with the group's key columns if the key has only a part of them.
    pub fn payload(values: &[u8], group: &Group) -> Vec<u8> {
        let mut payload = Writer::default();
        payload.bytes(if format::is_cut(values) { values } else { &[] });
        group.write(&mut payload);
        payload.0
    }

    fn parse(&self, key: &[u8], payload: &[u8]) -> Result<(Vec<u8>, Group)> {
        let (mut payload, key) = (Reader(payload), &key[self.windowed.map_or(0, |_| window_scope::PREFIX_BYTES)..]);
        let values = Some(payload.bytes()?).filter(|values| !values.is_empty()).unwrap_or(format::values_of(key));
        Ok((values.to_vec(), Group::read(&self.measures, payload)?))
    }

    /// The rows of the result, from their group columns and measures.
    pub fn result(&self, mut groups: Vec<ArrayRef>, measures: &[ArrayRef], count: usize) -> Result<RecordBatch> {
        let types = self.schema.fields().iter().skip(self.order.len()).map(|field| field.data_type());
        groups.extend(self.measures.results(measures, types)?);
        batch_of(self.schema, groups, count)
    }

    /// An aggregate without group columns has a row even if its one group is empty.
    fn rows<'g>(&self, groups: impl Iterator<Item = (&'g [u8], &'g Group)>) -> Result<Weighted> {
        let shown = groups.filter(|(_, group)| group.rows() > 0 || self.order.is_empty());
        let (keys, groups): (Vec<&[u8]>, Vec<&Group>) = shown.unzip();
        let columns: BTreeMap<usize, ArrayRef> = self.order.iter().copied().zip(self.codec.decode(keys)?).collect();
        let measures = Group::columns(&self.measures, &groups)?;
        Ok(Weighted::uniform(self.result(columns.into_values().collect(), &measures, groups.len())?, 1))
    }

    /// The rows of some stored groups.
    pub fn rows_of(&self, entries: &[StateEntry]) -> Result<Weighted> {
        let groups = entries.iter().map(|(key, value)| self.parse(key, &format::unseal(key, value)?)).collect::<Result<Vec<_>>>()?;
        self.rows(groups.iter().map(|(values, group)| (&values[..], group)))
    }

    fn partition(&self, rows: &Weighted) -> Result<Partition> {
        Ok(Partition::new(self.encode_groups(&pick(rows.batch(), &self.aggregate.groups))?, rows.weights()))
    }

    fn arguments(&self, rows: &Weighted) -> Result<Vec<Column>> {
        Column::of_arguments(&self.measures, &self.aggregate.calls, rows.batch())
    }

    /// The groups of some input rows, without their `DISTINCT` measures.
    fn fold(&self, rows: &Weighted) -> Result<ByGroup<Group>> {
        let columns = self.arguments(rows)?;
        let group = |(key, rows): (&[u8], &[(usize, i64)])| {
            let mut group = Group::empty(&self.measures);
            group.add(&self.measures, &columns, None, rows)?;
            group.settle(&self.measures)?;
            Ok((key.to_vec(), group))
        };
        self.partition(rows)?.groups().map(group).collect()
    }

    pub async fn changes(&self, entries: &Entries<'_>, upstream: &dyn Upstream) -> Result<Weighted> {
        let (changes, meter) = (self.maintained(upstream.changes(self.aggregate.input))?, upstream.meter());
        let (columns, partition) = (self.arguments(&changes)?, self.partition(&changes)?);
        let values = self.value_changes(&partition, &columns)?;
        let keys: Vec<Bytes> = partition.groups().map(|(group, _)| self.group_key(group)).collect();
        let all = keys.iter().chain(values.values().flat_map(BTreeMap::keys)).cloned();
        let stored = entries.get([self.sparse_marker()].into_iter().chain(all).collect(), meter).await?;
        let is_sparse = stored.contains_key(&self.sparse_marker());
        let mut touched = Vec::with_capacity(keys.len());
        for ((group, rows), key) in partition.groups().zip(keys) {
            let old = self.stored_group(group, &key, &stored)?;
            let mut new = old.clone();
            if !is_sparse || stored.contains_key(&key) {
                new.add(&self.measures, &columns, None, rows)?;
                for (key, change) in values.get(group).into_iter().flatten() {
                    let crossing = count_value(entries, upstream, key, stored.get(key), change.weight)?;
                    new.add(&self.measures, &columns, Some(change.set), &[(change.row, crossing)])?;
                }
                new.settle(&self.measures)?;
            }
            touched.push(Touched { values: group, sample: rows[0].0 as u32, key, old, new });
        }
        self.recompute(&mut touched, &changes, &|key| is_sparse && !stored.contains_key(key), upstream).await?;
        for Touched { values, key, new, .. } in &touched {
            let payload = Self::is_stored(new.rows(), is_sparse).then(|| Self::payload(values, new));
            entries.set(key.clone(), stored.get(key).map(|old| &old[..]), payload.as_deref(), meter)?;
        }
        let old = self.rows(touched.iter().map(|group| (group.values, &group.old)))?;
        Weighted::concat(self.schema, [self.rows(touched.iter().map(|group| (group.values, &group.new)))?, old.negated()])
    }

    /// The changed input rows without those of other windows.
    fn maintained(&self, changes: Weighted) -> Result<Weighted> {
        let Some(windowed) = self.windowed else { return Ok(changes) };
        let groups = self.encode_groups(&pick(changes.batch(), &self.aggregate.groups))?;
        let is_kept = (0..changes.len()).map(|row| windowed.is_maintained(groups.get(row))).collect::<Result<Vec<_>>>()?;
        changes.retain(|row, _| is_kept[row])
    }

    /// The keys or key prefixes of the groups of `probe` in the run's windows. `leading` has the encoded start of each key.
    fn window_keys(&self, windowed: &WindowedGroups, probe: &Probe, leading: &EncodedRows, is_prefix: bool) -> Result<Vec<Bytes>> {
        let key = |(row, start): (usize, Micros)| self.key(Some(start), Kind::Group, leading.get(row), is_prefix);
        if let Some(at) = probe.columns().iter().position(|column| Some(*column) == windowed.column()) {
            let times = Codec::ascending([windowed.ty.clone()])?.encode(&probe.keys()[at..=at])?;
            let starts = (0..probe.len()).filter_map(|row| Some((row, windowed.window_of(times.get(row))?)));
            return Ok(starts.filter(|(_, start)| windowed.scope.maintains(*start) == Some(true)).map(key).collect());
        }
        let starts = windowed.scope.starts();
        if starts.len().saturating_mul(probe.len()) > MAX_WINDOW_PROBES.max(probe.len()) {
            return Err(Abandoned::OverBudget(format!("it would look up {} keys in {} windows", probe.len(), starts.len())));
        }
        Ok(starts.iter().flat_map(|start| (0..probe.len()).map(|row| (row, *start))).map(key).collect())
    }

    fn stored_group(&self, group: &[u8], key: &Bytes, stored: &Payloads) -> Result<Group> {
        match stored.get(key).map(|payload| self.parse(key, payload)).transpose()? {
            None => Ok(Group::empty(&self.measures)),
            Some((values, found)) if values == group => Ok(found),
            Some(_) => Err(Abandoned::Failed("two groups have the same hash".into())),
        }
    }

    /// The net changes of the `DISTINCT` arguments, by the keys of their entries.
    fn value_changes(&self, partition: &Partition, columns: &[Column]) -> Result<ByGroup<BTreeMap<Bytes, ValueChange>>> {
        let mut all = ByGroup::<BTreeMap<Bytes, ValueChange>>::new();
        for set in 0..self.measures.value_sets.len() as u8 {
            // The column of a sum has another type, and each sum has a count.
            let is_count = |(measure, _): &(&Measure, &Column)| measure.value_set == Some(set) && measure.statistic == Statistic::Count;
            let Some((_, column)) = self.measures.all.iter().zip(columns).find(is_count) else { continue };
            let values = self.encode_values(set, &column.values)?;
            for (group, rows) in partition.groups() {
                let changes = all.entry(group.to_vec()).or_default();
                for &(row, weight) in rows.iter().filter(|(row, _)| column.selected.value(*row)) {
                    let change = changes.entry(self.value_key(set, group, values.get(row))).or_insert(ValueChange { set, row, weight: 0 });
                    change.weight = change.weight.checked_add(weight).ok_or_else(crate::weighted::overflow)?;
                }
                changes.retain(|_, change| change.weight != 0);
            }
        }
        Ok(all)
    }

    /// Reads the input rows of the groups that are not stored or that lack an extreme, and completes these groups.
    async fn recompute(
        &self,
        touched: &mut [Touched<'_>],
        changes: &Weighted,
        is_unknown: &(dyn Fn(&Bytes) -> bool + Sync),
        upstream: &dyn Upstream,
    ) -> Result<()> {
        let is_wanted = |group: &Touched<'_>| is_unknown(&group.key) || group.new.lacks_extreme;
        let samples: Vec<u32> = touched.iter().filter(|group| is_wanted(group)).map(|group| group.sample).collect();
        if samples.is_empty() {
            return Ok(());
        }
        let keys = take_columns(&pick(changes.batch(), &self.aggregate.groups), &samples)?;
        let probe = Probe::new(self.aggregate.groups.clone(), &keys, samples.len())?;
        let rows = upstream.lookup(self.aggregate.input, &probe).await?;
        let mut new = self.fold(&rows)?;
        let mut old = ByGroup::new();
        if touched.iter().any(|group| is_unknown(&group.key)) {
            old = self.fold(&Weighted::concat(changes.batch().schema_ref(), [rows, probe.select(changes)?.negated()])?)?;
        }
        for group in touched.iter_mut().filter(|group| is_wanted(group)) {
            let take = |groups: &mut ByGroup<Group>| groups.remove(group.values).unwrap_or_else(|| Group::empty(&self.measures));
            if is_unknown(&group.key) {
                (group.old, group.new) = (take(&mut old), take(&mut new));
            } else {
                group.new.take_extremes(take(&mut new))?;
            }
        }
        Ok(())
    }

    /// At least the rows that `probe` selects, at the new version.
    pub async fn lookup(&self, probe: &Probe, entries: &Entries<'_>, upstream: &dyn Upstream) -> Result<Weighted> {
        let (meter, width) = (upstream.meter(), self.order.len());
        let probe = probe.renamed(|column| (column < width).then_some(column))?;
        let position = |column: &usize| probe.columns().iter().position(|probed| probed == column);
        let leading: Vec<ArrayRef> = self.order.iter().map_while(position).map(|at| normalize_float_zero(&probe.keys()[at])).collect();
        let types = self.order[..leading.len()].iter().map(|&column| self.schema.field(column).data_type().clone());
        let (encoded, is_prefix) = (Codec::ascending(types)?.encode(&leading)?, leading.len() < width);
        let keys: Vec<Bytes> = match self.windowed {
            Some(windowed) => self.window_keys(windowed, &probe, &encoded, is_prefix)?,
            None => (0..probe.len()).map(|row| self.key(None, Kind::Group, encoded.get(row), is_prefix)).collect(),
        };
        let exact = keys.iter().filter(|_| !is_prefix).cloned().chain([self.sparse_marker()]).collect();
        let mut stored = entries.get(exact, meter).await?;
        let mut groups = ByGroup::new();
        if stored.remove(&self.sparse_marker()).is_some() {
            let unknown = probe.retain(|row| !stored.contains_key(&keys[row]))?.renamed(|column| Some(self.aggregate.groups[column]))?;
            if !unknown.is_empty() {
                groups = self.fold(&upstream.lookup(self.aggregate.input, &unknown).await?)?;
            }
        } else if is_prefix {
            stored = entries.scan(keys, meter).await?;
        }
        for (key, payload) in &stored {
            groups.extend([self.parse(key, payload)?]);
        }
        if width == 0 && groups.is_empty() && !probe.is_empty() {
            groups.insert(Vec::new(), Group::empty(&self.measures));
        }
        self.rows(groups.iter().map(|(values, group)| (&values[..], group)))
    }
}

/// Changes the stored count of a value. Returns 1 if the value appears, −1 if it disappears, and 0 otherwise.
fn count_value(entries: &Entries<'_>, upstream: &dyn Upstream, key: &Bytes, stored: Option<&Bytes>, weight: i64) -> Result<i64> {
    let old: i64 = stored.map_or(Ok(0), |payload| Reader(payload).number())?;
    let new = old.checked_add(weight).filter(|new| *new >= 0).ok_or_else(inconsistent)?;
    let payload = (new > 0).then(|| count_payload(new));
    entries.set(key.clone(), stored.map(|old| &old[..]), payload.as_deref(), upstream.meter())?;
    Ok(i64::from(new > 0) - i64::from(old > 0))
}

/// The payload of a [`Kind::Value`] entry.
pub(super) fn count_payload(count: i64) -> Vec<u8> {
    let mut payload = Writer::default();
    payload.number(count);
    payload.0
}
