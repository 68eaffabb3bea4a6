//! Index selection: the predicates of a read go in, and the best index comes out, with the ranges of its entries that can match.

use crate::Cluster;
use common::key::KeyRange;
use common::predicate::{Comparison, Predicate, Test};
use common::schema::{IndexLayout, Table};
use common::value::Value;
use protocol::catalog::indexes::ReadyIndex;

/// The most combinations of listed values. Further columns of the index are not used.
const MAX_COMBINATIONS: usize = 4096;

/// A search in one index.
#[derive(Clone, Debug)]
pub struct IndexProbe {
    /// The index.
    pub index: ReadyIndex,
    /// The entries of all rows that pass the predicates are in these ranges.
    pub entries: Vec<KeyRange>,
    /// How many leading columns have listed values.
    pub equalities: usize,
    /// Whether the next column has bounds.
    is_bounded: bool,
}

impl Cluster {
    /// The search that the predicates restrict by the most columns. `None` if they restrict the first column of no index.
    #[must_use]
    pub fn index_probe(&self, base: &Table, predicates: &[Predicate]) -> Option<IndexProbe> {
        let probes = self.indexes(base).into_iter().filter_map(|index| IndexProbe::of(index, predicates));
        probes.max_by_key(|probe| (probe.equalities, probe.is_bounded))
    }
}

impl IndexProbe {
    /// The columns that restrict the search.
    #[must_use]
    pub fn columns(&self) -> &[String] {
        &self.index.columns[..self.equalities + usize::from(self.is_bounded)]
    }

    fn of(index: ReadyIndex, predicates: &[Predicate]) -> Option<Self> {
        let layout = IndexLayout::of(&index.table).ok()?;
        let (mut prefixes, mut equalities, mut bounds) = (vec![Vec::new()], 0, (None, None));
        for column in &index.columns {
            let tests = || predicates.iter().filter(|predicate| predicate.column == *column).map(|predicate| &predicate.test);
            let values = tests().filter_map(|test| listed(test, layout.finds_nulls())).min_by_key(Vec::len);
            let Some(values) = values.filter(|values| prefixes.len() * values.len() <= MAX_COMBINATIONS) else {
                let lower = tests().find_map(|test| bound(test, [Comparison::Gt, Comparison::GtEq]));
                bounds = (lower, tests().find_map(|test| bound(test, [Comparison::Lt, Comparison::LtEq])));
                break;
            };
            let with = |prefix: &Vec<Option<Value>>, value: &Option<Value>| prefix.iter().chain([value]).cloned().collect::<Vec<_>>();
            prefixes = prefixes.iter().flat_map(|prefix| values.iter().map(move |value| with(prefix, value))).collect();
            equalities += 1;
        }
        let is_bounded = bounds.0.is_some() || bounds.1.is_some();
        let range = |prefix: &Vec<Option<Value>>| if is_bounded { layout.range(prefix, bounds.0, bounds.1) } else { layout.prefix(prefix) };
        let entries = prefixes.iter().map(range).collect::<Result<Vec<_>, _>>().ok()?;
        (equalities > 0 || is_bounded).then_some(Self { index, entries, equalities, is_bounded })
    }
}

/// The only values that pass a test.
fn listed(test: &Test, finds_nulls: bool) -> Option<Vec<Option<Value>>> {
    match test {
        Test::Compare(Comparison::Eq, value) => Some(vec![Some(value.clone())]),
        Test::In(values) => Some(values.iter().cloned().map(Some).collect()),
        Test::IsNull if finds_nulls => Some(vec![None]),
        Test::Compare(..) | Test::IsNull | Test::IsNotNull | Test::Text(_) => None,
    }
}

/// The bound of a test of one of these kinds. Floats have none, because SQL and keys order NaN differently.
fn bound(test: &Test, kinds: [Comparison; 2]) -> Option<&Value> {
    match test {
        Test::Compare(comparison, value) if kinds.contains(comparison) && !matches!(value, Value::Float64(_)) => Some(value),
        _ => None,
    }
}
