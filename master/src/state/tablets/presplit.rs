//! Pre-splitting: turns the `split_at` prefixes of a table spec into the key ranges of its first tablets.

use common::key::KeyRange;
use common::schema::Table;
use common::{Error, Result, version};
use serde_json::Value as Json;

/// Tablets that a new table may begin with: each costs its server a memtable and a manifest. More come by splits.
const MAX_TABLETS: usize = 20_000;

/// The ranges of a new table's tablets: the key space cut at the spec's `split_at`. A salted raw table is cut
/// between its buckets, and at each prefix within every bucket.
///
/// # Errors
/// `InvalidArgument`, naming the prefix and the key part.
pub(crate) fn ranges(table: &Table) -> Result<Vec<KeyRange>> {
    let splits = &table.spec.split_at;
    let wrong = |e: Error| e.context(format!("table '{}': split_at", table.name));
    if splits.len() >= MAX_TABLETS {
        return Err(wrong(Error::invalid(format!("{} prefixes; at most {} are allowed", splits.len(), MAX_TABLETS - 1))));
    }
    let tablets = table.spec.initial_tablets();
    if tablets > MAX_TABLETS {
        let message = format!("the prefixes cut each bucket, which makes {tablets} tablets; at most {MAX_TABLETS} are allowed");
        return Err(wrong(Error::invalid(message)));
    }
    let buckets: Vec<Vec<Json>> = match table.spec.raw_salt() {
        Some(salt) => (0..salt.buckets).map(|bucket| vec![Json::from(bucket)]).collect(),
        None => vec![Vec::new()],
    };
    let mut keys = Vec::new();
    for (at, bucket) in buckets.iter().enumerate() {
        if at > 0 {
            keys.push(bytes::Bytes::from(table.key_prefix(bucket)?));
        }
        for split in splits {
            // An empty prefix is an error, also in a bucket.
            let values = if split.is_empty() { Vec::new() } else { [bucket.as_slice(), split.as_slice()].concat() };
            let key = table.key_prefix(&values).map_err(|e| wrong(e.context(Json::from(split.clone()))))?;
            keys.push(bytes::Bytes::from(key));
        }
    }
    keys.sort_unstable();
    if keys.windows(2).any(|w| w[0] == w[1]) {
        return Err(wrong(Error::invalid("a prefix is given twice")));
    }
    Ok(version::cut(&keys))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::schema::TableKind;
    use common::value::Value;
    use serde_json::json;

    fn table(split_at: &Json) -> Table {
        let spec = json!({"name": "a.b", "key": ["salt(n, 3)", {"n": "decimal(20,2)"}], "split_at": split_at});
        Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap()
    }

    #[test]
    fn a_salted_table_is_cut_between_and_within_its_buckets() {
        assert_eq!(ranges(&table(&json!([]))).unwrap().len(), 3);
        let cut = table(&json!([[1.5], ["123456789012345678.01"]]));
        let all = ranges(&cut).unwrap();
        let price = Value::Decimal { units: 150, precision: 20, scale: 2 };
        assert_eq!(all.len(), cut.spec.initial_tablets());
        assert_eq!(cut.key_schema().decode(&all[4].start).unwrap(), [Some(Value::Int64(1)), Some(price)]);
        assert!(ranges(&table(&json!([[0.123_456_789_012_345_6]]))).unwrap_err().message.contains("in quotes"));
    }
}
