use crate::testing::check;

const T: &str = "with t(a, b, s) as (values (1, 2.5, 'x'), (2, null, null), (3, 0.5, 'z'))";

#[tokio::test]
async fn aggregates_slide() {
    let cases = [
        ("string_agg(s, '>') over (order by a rows 2 preceding)", "x;x;x>z"),
        ("string_agg(s, '>') over (order by a rows between 1 following and 1 following)", "NULL;z;NULL"),
        ("string_agg(s, '>') over (order by a desc)", "z>x;z;z"),
        ("string_agg(s, '>') over (order by a rows between current row and unbounded following)", "x>z;z;z"),
        ("string_agg(a::text, '') filter (where a <> 2) over (order by a rows 1 preceding)", "1;1;3"),
        ("bit_and(a) over (order by a rows 1 preceding)", "1;0;2"),
        ("bit_or(a) over (order by a rows 1 preceding)", "1;3;3"),
        ("bit_xor(a) over (order by a rows 1 preceding)", "1;3;1"),
        ("any_value(s) over (order by a rows 1 preceding)", "x;x;z"),
        ("approx_distinct(s) over (order by a rows 1 preceding)", "1;1;1"),
        ("median(a) over (order by a rows 1 preceding)", "1.0;1.5;2.5"),
    ];
    check(&cases.map(|(call, rows)| (format!("{T} select {call} from t order by a"), rows))).await;
}
