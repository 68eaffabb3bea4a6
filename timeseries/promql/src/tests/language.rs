//! The syntax, and the results in which Prometheus 3 differs from Prometheus 2.

use super::*;

#[test]
fn additions_of_prometheus_3() {
    let samples = [(10 * SECOND, 4.0), (20 * SECOND, 9.0), (30 * SECOND, 1.0), (40 * SECOND, 9.0), (50 * SECOND, 2.0)];
    for (text, expected) in [
        ("first_over_time(x[60])", 4.0),
        ("mad_over_time(x[1m])", 3.0),
        ("ts_of_max_over_time(x[1m])", 40.0),
        ("ts_of_min_over_time(x[1m])", 30.0),
        ("double_exponential_smoothing(x[31s], 0.5, 0.5)", 9.5),
        (r#"{"x", "host"=~"\\Qa\\E"} offset 0s * 1m"#, 120.0),
        ("count_over_time(x[max_of(step(), 5s) * (2 + 3)])", 2.0),
        ("x offset (5s) * 2 @ 40", 1.0),
        ("x offset -(10s - 1m / 2) * 1_000", 9000.0),
        ("count_over_time(x[5000000000ms])", 5.0),
    ] {
        assert_eq!(value(text, MINUTE, &[stored("a", &samples, 0)]), (Some(expected), false), "{text}");
    }
    let data = ["n10", "n9", "o"].map(|host| stored(host, &samples, 0));
    for (text, host) in [("limitk(1, sort_by_label(x, 'host'))", "n9"), ("limitk(1, sort_by_label_desc(x, 'host'))", "o")] {
        let expected = json!([{"metric": {"__name__": "x", "host": host}, "value": [60, "2"]}]);
        assert_eq!(query(text, MINUTE, &data).unwrap()["data"]["result"], expected);
    }
}

#[test]
fn results_are_those_of_prometheus_3() {
    let counter = [stored("a", &[(MINUTE, 1.0), (2 * MINUTE, 2.0), (3 * MINUTE, 3.0)], 0)];
    let terms = [("a", 1e100), ("b", 3.0), ("c", -1e100)].map(|(host, value)| stored(host, &[(0, value)], 0));
    for (text, data, expected) in [
        ("sum_over_time(x[1m])", &counter[..], Some(3.0)),
        ("count_over_time(vector(1)[5m:1m])", &counter[..], Some(5.0)),
        ("x offset -5m", &counter[..], None),
        ("increase(x[10m])", &counter[..], Some(2.5)),
        ("sum(x)", &terms[..], Some(3.0)),
        ("avg(x)", &terms[..], Some(1.0)),
        ("stdvar(x / 0) == bool 0", &counter[..], Some(0.0)),
    ] {
        assert_eq!(value(text, 3 * MINUTE, data).0, expected, "{text}");
    }
    for (text, is_valid) in
        [("x > on () vector(5)", false), ("x > on () group_left (host) vector(5)", false), ("count_values('é.1', x)", true)]
    {
        assert_eq!(query(text, 0, &terms).is_ok(), is_valid, "{text}");
    }
    for (text, key) in [
        ("rate(x[5m])", "infos"),
        ("sum by (__name__) (-x)", "infos"),
        ("x and label_join(x, '__unit__', '', 'host')", "infos"),
        ("quantile(2, x)", "warnings"),
    ] {
        assert!(query(text, 3 * MINUTE, &counter).unwrap().get(key).is_some(), "{text}");
    }
}

#[test]
fn formatting_keeps_a_formatted_query() {
    let long = format!("sum by (a) (\n    {0}\n  /\n    -{0}\n)", "x".repeat(60));
    for text in [
        r#"sum without ("é.1", by) (rate({"a b"=~"\\d\n",__name__="c.d"}[1h30m] @ -1.500 offset -2w))"#,
        "a >= bool ignoring () group_right () (b </ 1m) ^ -Inf",
        "max_over_time(anchored[5m * 2:step()] @ end() offset (1h / 2))",
        &long,
    ] {
        assert_eq!(format_query(text).unwrap(), text);
    }
}

#[test]
fn errors_name_the_cause_and_the_position() {
    for (text, expected) in [
        ("1 +\n  rate(x)", "expected type range vector for argument 1 of rate, got instant vector (at 2:3)"),
        ("cpu.load", "needs braces and quotes"),
        (r#"x{a="\d"}"#, "double the backslash"),
        ("x[1m / 0]", "division by zero"),
        ("x[time()]", "a duration may contain only"),
    ] {
        assert!(query(text, 0, &[]).unwrap_err().to_string().contains(expected), "{text}");
    }
}

#[test]
fn no_construct_overflows_the_stack() {
    for open in ["x[", "x[1:", "x offset (", "x @ (", "x[-", "x[1+", "abs(-x^", "1+", "+"] {
        assert!(format_query(&open.repeat(10_000)).is_err(), "{open}");
    }
    let chain = format!("count_over_time(x[{}1])", "1+".repeat(998));
    assert!(query(&chain, 0, &[]).is_ok());
    assert!(format_query(&chain).is_ok());
}

#[test]
fn raw_strings_keep_their_backslashes() {
    for (text, expected) in [("`\\d\"\n#\\`", "\\d\"\n#\\"), ("# it's `\n`\\.`", "\\."), (r#""\"`""#, "\"`")] {
        assert_eq!(query(text, 0, &[]).unwrap()["data"]["result"][1], expected);
    }
}

#[test]
fn the_deepest_queries_fit_a_small_stack_and_deeper_ones_are_refused() {
    let nested = |open: &str, close: &str, depth: usize| format!("{}x{}", open.repeat(depth), close.repeat(depth));
    let subquery = ("last_over_time(", "[1s:290y] offset 290y)", 128);
    for (open, close, limit) in [("(", ")", 128), ("sum(", ")", 128), subquery, ("-", "", 255), ("x+", "", 255), ("x^", "", 255)] {
        assert!(query(&nested(open, close, limit), 0, &[]).is_ok(), "{open}");
        for depth in [limit + 1, 999, 20_000] {
            assert!(matches!(query(&format!("sum({})", nested(open, close, depth)), 0, &[]), Err(Error::Invalid(_))), "{open}");
        }
    }
}

#[test]
fn random_text_gives_a_result_or_an_error() {
    let words = r#"x x{ } a=~ a!~ a= "é" '\xff' `.*` " \ é # , ( ) [ ] : [5m] [1h:] [1e30] [0] [1m:0] offset @ - + ^ > bool or on() group_left
        Inf NaN 1e300 0x1f 5m 999y 1.5h start() sum( topk( limitk( rate( ln( scalar( 0 1 </ step() min_of( 1_ 0x"#;
    let (words, mut random) = (words.split_whitespace().collect::<Vec<_>>(), StdRng::seed_from_u64(2));
    let data = [stored("a", &[(0, 1.0)], 0)];
    let is_valid = |_: &i32| {
        let parts: Vec<_> = (0..random.random_range(1..6)).map(|_| *words.choose(&mut random).unwrap()).collect();
        let start = ["", "x ", "x offset ", "x @ ", "x{"].choose(&mut random).unwrap();
        query(&format!("{start}{}", parts.join(["", " "].choose(&mut random).unwrap())), 0, &data).is_ok()
    };
    assert!((0..20_000).filter(is_valid).count() > 100);
}

#[test]
fn labels_sort_by_their_pairs() {
    let (texts, mut random) = (["a", "a b", "ab", "a\n", "a\t", "a\"", "Z", "1", "_", "é"], StdRng::seed_from_u64(3));
    let mut series = || {
        let mut pick = || *texts.choose(&mut random).unwrap();
        let pairs = std::collections::BTreeMap::from([("__name__", "x"), (pick(), pick()), (pick(), pick())]);
        let mut labels = Labels::default();
        pairs.iter().for_each(|(name, value)| labels.set(name, value));
        (labels, pairs)
    };
    for _ in 0..3000 {
        let (a, b) = (series(), series());
        assert_eq!(a.0.cmp(&b.0), a.1.cmp(&b.1), "{a:?} {b:?}");
    }
}
