//! Name resolution in `ORDER BY`, positions, and the order of subqueries. The expected rows are PostgreSQL's.

use crate::SqlVersion;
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
        let plan = analyzed(&format!("{TABLES} {query}"), SqlVersion::V2).await.to_string();
        assert!(!plan.contains("Sort"), "{plan}");
    }
}

#[tokio::test]
async fn a_shadowing_alias_is_reported_if_it_selects_rows() {
    for (query, expected) in [
        ("select -x as x from t order by x + 0 limit 1", true),
        ("select id + 1 as id from (select id + 0 as id from t) group by id having id > 3", true),
        ("select -x as x from t order by x + 0", false),
        ("select -x as x from t order by x limit 1", false),
        ("select -x as y from t order by y + 0 limit 1", false),
    ] {
        let found = crate::corrections(&analyzed(&format!("{TABLES} {query}"), SqlVersion::V1).await);
        assert_eq!(found.contains("aliases that hide a column in ORDER BY or HAVING"), expected, "{query}");
    }
}

#[tokio::test]
async fn an_order_that_version_1_ignores_is_reported() {
    for (query, expected) in [
        ("select id from o limit 1", true),
        ("select id from (select id, x from t order by x) limit 1", true),
        ("select array_agg(id) from o", true),
        ("select row_number() over () from o", true),
        ("select id from o", false),
        ("select sum(x) from o", false),
        ("select id from o order by id limit 1", false),
    ] {
        let sql = format!("{TABLES} {query}");
        let mut session = crate::testing::session(SqlVersion::V1);
        session.config_mut().options_mut().sql_parser.enable_subquery_sort_elimination = false;
        let with_sorts = session.create_logical_plan(&sql).await.unwrap();
        assert_eq!(crate::order_correction(&analyzed(&sql, SqlVersion::V1).await, &with_sorts).is_some(), expected, "{query}");
    }
}
