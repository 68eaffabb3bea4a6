//! Name resolution in `ORDER BY`, positions, and the order of subqueries. The expected rows are PostgreSQL's.

use crate::testing::{analyzed, check};

const TABLES: &str = "with t(id, g, x, s) as (values (1, 'a', 10, 'q'), (2, 'b', 40, null), (3, 'a', 20, 'P'), (4, 'c', 5, 'p')), \
                      o as (select * from t order by x desc)";

#[tokio::test]
async fn aliases_can_hide_columns_at_any_depth() {
    let wrap = |inner: String, _| format!("select -x as x from ({inner}) q order by x + 0");
    let nest = |depth: usize| (0..depth).fold("select 1 as x".to_owned(), wrap);
    check(&[(nest(6), "1"), (nest(7), "-1")]).await;
}

#[tokio::test]
async fn a_sort_that_nothing_depends_on_is_removed() {
    for query in ["select g, sum(x) from o group by g", "select o.id from o join t using (id)", "select sum(y) from (select -x y from o)"] {
        let plan = analyzed(&format!("{TABLES} {query}")).await.to_string();
        assert!(!plan.contains("Sort"), "{plan}");
    }
}
