use super::{Filter, Pattern, ReadStats};
use crate::ids::TableId;
use crate::key::KeyRange;
use crate::row::{Cell, ReadSpec, Row};
use crate::schema::{Table, TableKind};
use crate::time::{Micros, TimeRange};
use bytes::Bytes;
use proptest::prelude::*;

fn pattern(source: &'static str) -> Pattern {
    Pattern::try_from(Bytes::from(source)).unwrap()
}

fn table() -> Table {
    let spec = serde_json::json!({
        "name": "raw.t", "families": {"f": {}, "g": {}}, "columns": [{"name": "b", "type": "bytes", "family": "f"}],
    });
    Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap()
}

/// What storage returns of a row with three versions in each of six columns.
fn read(table: &Table, spec: &ReadSpec) -> Row {
    let mut cells = Vec::new();
    let versions = if spec.cells_per_column == 0 { usize::MAX } else { spec.cells_per_column as usize };
    for (family, name) in ["f", "g"].into_iter().flat_map(|family| [b"a", b"b", b"c"].map(|name| (family, name))) {
        let (family, qualifier) = table.stored_name(family, name).unwrap();
        let is_read = |at: &i64| spec.timestamps.contains(Micros(*at)) && spec.columns.wants(family, &qualifier);
        let cell = |at: i64| Cell { family, qualifier: qualifier.clone(), timestamp: Micros(at), value: at.to_string().into() };
        cells.extend([3, 2, 1].into_iter().filter(is_read).take(versions).map(cell));
    }
    Row { key: "k".into(), cells }
}

fn filters() -> impl Strategy<Value = Filter> {
    let leaves = vec![
        Filter::PassAll,
        Filter::BlockAll,
        Filter::Sink,
        Filter::StripValue,
        Filter::Family(pattern("g")),
        Filter::Qualifier(pattern("b")),
        Filter::Qualifier(pattern("a|c")),
        Filter::ColumnRange("f".into(), KeyRange::new("b", None)),
        Filter::Timestamps(TimeRange { start: Micros(1), end: Micros(3) }),
        Filter::Value(pattern("1")),
        Filter::RowOffset(2),
        Filter::RowLimit(2),
        Filter::ColumnLimit(1),
        Filter::ColumnLimit(2),
    ];
    prop::sample::select(leaves).prop_recursive(3, 12, 3, |inner| {
        let boxed = || inner.clone().prop_map(Box::new);
        prop_oneof![
            3 => prop::collection::vec(inner.clone(), 0..4).prop_map(Filter::Chain),
            1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Filter::Interleave),
            1 => (boxed(), boxed(), boxed()).prop_map(|(predicate, then, otherwise)| Filter::Condition { predicate, then, otherwise }),
        ]
    })
}

proptest! {
    #[test]
    fn pushdown_changes_no_output(filter in filters()) {
        let table = table();
        let output = |spec: ReadSpec| filter.apply(&table, read(&table, &spec), &mut ReadStats::default());
        prop_assert_eq!(output(filter.read_spec(&table, Vec::new())), output(ReadSpec { cells_per_column: 0, ..ReadSpec::default() }));
    }

    #[test]
    fn a_quoted_pattern_matches_exactly_its_text(text in prop::collection::vec(any::<u8>(), 0..12)) {
        let quoted = text.iter().flat_map(|&byte| if byte.is_ascii_alphanumeric() { vec![byte] } else { vec![b'\\', byte] });
        let quoted: Vec<u8> = quoted.collect();
        for source in [[b"(", &quoted[..], b")"].concat(), quoted] {
            let pattern = Pattern::try_from(Bytes::from(source)).unwrap();
            prop_assert!(pattern.matches(&text) && !pattern.matches(&[&text[..], b"\n"].concat()));
        }
    }
}

#[test]
fn the_newest_cell_of_one_column_is_all_that_is_read() {
    let (table, filter) =
        (table(), Filter::Chain(vec![Filter::Family(pattern("f")), Filter::Qualifier(pattern("^b$")), Filter::ColumnLimit(1)]));
    assert_eq!(read(&table, &filter.read_spec(&table, Vec::new())).cells.len(), 1);
}
