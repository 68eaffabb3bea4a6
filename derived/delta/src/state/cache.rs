//! Caches that outlive a step: stored entries, and the rows that lookups have found in an input.
//!
//! Both are written through, so they are valid for exactly the step that follows. Their owner drops them before any other.

use super::store::{StateEdits, StateEntry};
use super::values::Codec;
use crate::error::Result;
use crate::inputs::Lookup;
use crate::rows::{batch_of, pick, take_columns};
use crate::weighted::Weighted;
use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::logical_expr::Expr;
use foldhash::HashMap;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use std::sync::Arc;

/// The memory of an entry beside its key and value.
const ENTRY_BYTES: usize = 96;
/// A key with more rows is not cached.
const MAX_ROWS_PER_KEY: usize = 16;

/// Some rows in one allocation, each behind its length.
struct Rows(Box<[u8]>);

impl Rows {
    fn of<'a>(rows: impl Iterator<Item = &'a [u8]> + Clone) -> Self {
        let mut packed = Vec::with_capacity(rows.clone().map(|row| size_of::<u32>() + row.len()).sum());
        for row in rows {
            packed.extend_from_slice(&(row.len() as u32).to_le_bytes());
            packed.extend_from_slice(row);
        }
        Self(packed.into())
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (length, behind) = rest.split_first_chunk()?;
            let (row, behind) = behind.split_at(u32::from_le_bytes(*length) as usize);
            rest = behind;
            Some(row)
        })
    }
}

type Value = Option<Box<[u8]>>;

#[derive(Clone)]
struct ByBytes;

impl Weighter<Box<[u8]>, Value> for ByBytes {
    fn weight(&self, key: &Box<[u8]>, value: &Value) -> u64 {
        (ENTRY_BYTES + key.len() + value.as_deref().map_or(0, <[u8]>::len)) as u64
    }
}

impl Weighter<Box<[u8]>, Rows> for ByBytes {
    fn weight(&self, key: &Box<[u8]>, rows: &Rows) -> u64 {
        (ENTRY_BYTES + key.len() + rows.0.len()) as u64
    }
}

/// The entries that earlier steps have written or deleted.
pub struct StateCache(Cache<Box<[u8]>, Value, ByBytes>);

impl StateCache {
    /// An empty cache.
    #[must_use]
    pub fn new(max_bytes: usize) -> Self {
        Self(Cache::with_weighter(max_bytes as u64, ByBytes))
    }

    /// Its memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.weight() as usize
    }

    /// The entries of some keys, and the keys of which it knows nothing.
    #[must_use]
    pub fn get(&self, keys: &[Bytes]) -> (Vec<StateEntry>, Vec<Bytes>) {
        let (mut found, mut unknown) = (Vec::new(), Vec::new());
        for key in keys {
            match self.0.get(&key[..]) {
                Some(value) => found.extend(value.as_deref().map(|value| (key.clone(), Bytes::copy_from_slice(value)))),
                None => unknown.push(key.clone()),
            }
        }
        (found, unknown)
    }

    /// Takes the edits of a run.
    pub fn apply(&mut self, edits: StateEdits) {
        edits.entries.into_iter().for_each(|(key, edit)| self.0.insert(key[..].into(), edit.value.as_deref().map(Box::from)));
    }
}

/// The rows of an input for the keys of one kind of lookup. As in a lookup, rows that fail its filters may be missing.
pub struct InputCache {
    shape: (Vec<String>, Vec<String>, Vec<Expr>),
    schema: SchemaRef,
    /// The positions of the key's columns in `schema`.
    key: Vec<usize>,
    keys: Codec,
    rows: Codec,
    cached: Cache<Box<[u8]>, Rows, ByBytes>,
}

impl InputCache {
    /// An empty cache for such lookups in a table of this schema. `None` if their rows cannot be cached.
    #[must_use]
    pub fn new(lookup: &Lookup<'_>, table: &Schema, max_bytes: usize) -> Option<Self> {
        let field = |name: &String| table.field_with_name(name).ok().filter(|field| !field.data_type().is_nested()).cloned();
        let schema = Arc::new(Schema::new(lookup.output.iter().map(field).collect::<Option<Vec<_>>>()?));
        let key = lookup.columns.iter().map(|name| schema.index_of(name).ok()).collect::<Option<Vec<_>>>().filter(|key| !key.is_empty())?;
        Some(Self {
            shape: (lookup.columns.to_vec(), lookup.output.to_vec(), lookup.filters.to_vec()),
            keys: Codec::ascending(key.iter().map(|at| schema.field(*at).data_type().clone())).ok()?,
            rows: Codec::ascending(schema.fields().iter().map(|field| field.data_type().clone())).ok()?,
            cached: Cache::with_weighter(max_bytes as u64, ByBytes),
            schema,
            key,
        })
    }

    /// Whether it was made for such lookups.
    #[must_use]
    pub fn serves(&self, lookup: &Lookup<'_>) -> bool {
        self.shape.0 == lookup.columns && self.shape.1 == lookup.output && self.shape.2 == lookup.filters
    }

    /// Its memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.cached.weight() as usize
    }

    /// The rows of some keys, and the keys of which it knows nothing.
    ///
    /// # Errors
    /// If the keys have other types.
    pub fn get(&self, keys: &[ArrayRef]) -> Result<(RecordBatch, Vec<ArrayRef>)> {
        let (encoded, mut found, mut unknown) = (self.keys.encode(keys)?, Vec::new(), Vec::new());
        for at in 0..keys[0].len() {
            match self.cached.get(encoded.get(at)) {
                Some(rows) => found.extend(rows.iter()),
                None => unknown.push(at as u32),
            }
        }
        let count = found.len();
        Ok((batch_of(&self.schema, self.rows.decode(found)?, count)?, take_columns(keys, &unknown)?))
    }

    /// Caches the result of a lookup. Returns it without the rows of other keys.
    ///
    /// # Errors
    /// If the keys or the rows have other types.
    pub fn add(&mut self, keys: &[ArrayRef], found: Vec<RecordBatch>) -> Result<RecordBatch> {
        let (wanted, found) =
            (self.keys.encode(keys)?, Weighted::concat(&self.schema, found.into_iter().map(|rows| Weighted::uniform(rows, 1)))?);
        let mut by_key: HashMap<&[u8], Vec<u32>> = (0..keys[0].len()).map(|at| (wanted.get(at), Vec::new())).collect();
        let own = self.keys.encode(&pick(found.batch(), &self.key))?;
        let selected = found.retain(|row, _| by_key.get_mut(own.get(row)).map(|rows| rows.push(row as u32)).is_some())?;
        by_key.retain(|_, rows| rows.len() <= MAX_ROWS_PER_KEY);
        let small: Vec<u32> = by_key.values().flatten().copied().collect();
        let (encoded, mut next) = (self.rows.encode(&take_columns(found.batch().columns(), &small)?)?, 0);
        for (key, rows) in &by_key {
            self.cached.insert((*key).into(), Rows::of((next..next + rows.len()).map(|row| encoded.get(row))));
            next += rows.len();
        }
        Ok(selected.batch().clone())
    }

    /// Follows changes of the table, which have its columns by name.
    ///
    /// # Errors
    /// If they lack one.
    pub fn apply(&mut self, changes: &Weighted) -> Result<()> {
        let positions = self.shape.1.iter().map(|name| changes.batch().schema_ref().index_of(name)).collect::<Result<Vec<_>, _>>()?;
        let batch = changes.batch().project(&positions)?;
        let (keys, encoded) = (self.keys.encode(&pick(&batch, &self.key))?, self.rows.encode(batch.columns())?);
        for (at, weight) in changes.weights().iter().enumerate() {
            let Some((key, old)) = self.cached.remove(keys.get(at)) else { continue };
            let changed = encoded.get(at);
            let new = match (weight, old.iter().position(|row| row == changed)) {
                (1, _) if old.iter().count() < MAX_ROWS_PER_KEY => Rows::of(old.iter().chain([changed])),
                (-1, Some(position)) => Rows::of(old.iter().take(position).chain(old.iter().skip(position + 1))),
                _ => continue,
            };
            self.cached.insert(key, new);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StateEdit;
    use datafusion::arrow::array::{AsArray, Int64Array};
    use datafusion::arrow::datatypes::Int64Type;
    use xxhash_rust::xxh3::xxh3_64;

    fn batch(rows: &[(i64, i64)]) -> RecordBatch {
        let column = |of: fn(&(i64, i64)) -> i64| Arc::new(Int64Array::from_iter_values(rows.iter().map(of))) as ArrayRef;
        RecordBatch::try_from_iter([("k", column(|row| row.0)), ("v", column(|row| row.1))]).unwrap()
    }

    #[test]
    fn cached_lookups_equal_the_table_through_changes_and_evictions() {
        let names = ["k".to_owned(), "v".to_owned()];
        let lookup = Lookup { table: "t", columns: &names[..1], keys: &[], ranges: None, output: &names, filters: &[], max_rows: 0 };
        let (mut cache, mut table, mut hits) = (InputCache::new(&lookup, &batch(&[]).schema(), 2000).unwrap(), Vec::new(), 0);
        for step in 0..600_u64 {
            let [key, value, kind, wanted, ..] = xxh3_64(&step.to_be_bytes()).to_be_bytes().map(i64::from);
            table.push((key % 8, value % 3));
            let (row, weight) = if kind < 100 && table.len() > 1 {
                (table.pop().map(|_| table.remove(0)).unwrap(), -1)
            } else {
                (table[table.len() - 1], 1)
            };
            cache.apply(&Weighted::uniform(batch(&[row]), weight)).unwrap();
            let (cached, unknown) = cache.get(&[batch(&[(wanted % 8, 0)]).column(0).clone()]).unwrap();
            hits += cached.num_rows();
            let both = [cached, cache.add(&unknown, vec![batch(&table)]).unwrap()];
            let mut found: Vec<i64> = both.iter().flat_map(|rows| rows.column(1).as_primitive::<Int64Type>().values().to_vec()).collect();
            let mut expected: Vec<i64> = table.iter().filter(|row| row.0 == wanted % 8).map(|row| row.1).collect();
            found.sort_unstable();
            expected.sort_unstable();
            assert_eq!(found, expected, "step {step}");
            assert!(cache.bytes() <= 2000);
        }
        assert!(hits > 500, "{hits}");
    }

    #[test]
    fn an_entry_that_outgrows_the_cache_leaves_no_old_value() {
        let (mut cache, key) = (StateCache::new(2000), Bytes::from("key"));
        for (bytes, is_cached) in [(10, true), (5000, false)] {
            let entries = [(key.clone(), StateEdit { value: Some(vec![0; bytes].into()), replaces: true })].into();
            cache.apply(StateEdits { entries, bytes_added: 0 });
            assert_eq!(cache.get(std::slice::from_ref(&key)).1.is_empty(), is_cached);
        }
    }
}
