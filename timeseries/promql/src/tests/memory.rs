//! Sparse vectors, evaluation in pieces, and the shared memory pool.

use super::*;

/// The text of the response, and the number of splits.
fn graph(text: &str, steps: i64, data: &[StoredSeries], pool_bytes: usize) -> (String, usize) {
    let plan = Plan::range(text, 0, steps * MINUTE, MINUTE, DEFAULT_LOOKBACK).unwrap();
    let (document, splits) = run(plan, data, Budget::new(&MemoryPool::new(pool_bytes))).expect(text);
    (String::from_utf8_lossy(document.as_ref()).into_owned(), splits)
}

#[test]
fn steps_without_a_value_take_no_memory() {
    let samples = |host: i64| [(host * MINUTE, 1.0), ((host + 1000) * MINUTE, 2.0)];
    let data: Vec<_> = (0..500).map(|host| stored(&host.to_string(), &samples(host), 0)).collect();
    for text in ["x > 0", "topk(1, x)", "sum by (host) (x)", "x / x", "x and x", "count_values by (host) ('v', x)", "quantile(1, x)"] {
        assert_eq!(graph(text, 10_000, &data, 2 << 20).1, 0, "{text}");
    }
}

#[test]
fn pieces_give_the_result_of_the_whole_range() {
    let mut random = StdRng::seed_from_u64(4);
    let data: Vec<_> = (0..150).map(|host| stored(&host.to_string(), &random_counter(&mut random), HOUR)).collect();
    for text in [
        "topk(2, rate(x[1h]))",
        "sum(x - x @ end())",
        "count(x offset (range() / 10) > time() % 7)",
        "quantile(0.5, max_over_time(x[20m:7m]))",
        "max(last_over_time(x[1h]) or x @ start())",
    ] {
        let [whole, pieces] = [64 << 20, 256 << 10].map(|bytes| graph(text, 357, &data, bytes));
        assert!(whole.1 == 0 && pieces.1 > 0 && whole.0.contains("values"), "{text}");
        assert_eq!(whole.0, pieces.0, "{text}");
    }
}

#[test]
fn queries_share_memory_until_their_responses_are_dropped() {
    let data: Vec<_> = (0..200).map(|host| stored(&host.to_string(), &[(0, 1.0)], 0)).collect();
    let pool = MemoryPool::new(1 << 20);
    let range = |text, data| run(Plan::range(text, 0, 1000 * SECOND, SECOND, HOUR).unwrap(), data, Budget::new(&pool));
    assert!(range("x", &data[..]).unwrap_err().to_string().contains("more than 1 MiB"));
    assert!(range("avg(max_over_time(x[1h]))", &data[..]).is_ok(), "an aggregation does not retain its input");
    let response = range("x", &data[..50]).unwrap();
    assert_eq!(range("x", &data[..50]).unwrap_err(), Error::Busy);
    drop(response);
    assert!(range("x", &data[..50]).is_ok());
}

#[test]
fn a_cancelled_query_stops() {
    let budget = Budget::new(&MemoryPool::new(1 << 20));
    drop(budget.cancel_on_drop());
    assert_eq!(run(Plan::instant("x", 0, DEFAULT_LOOKBACK).unwrap(), &[], budget).unwrap_err(), Error::Cancelled);
}
