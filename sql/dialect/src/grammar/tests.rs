//! Tests of the grammar. The expected values of PostgreSQL's syntax are PostgreSQL's.

use super::WarehouseDialect;
use crate::testing::check;
use crate::traversal::visit_expressions_mut;
use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::parser::Parser;
use std::ops::ControlFlow;

/// The expression with parentheses around each operation, so that every dialect reads it alike.
fn grouped(sql: &str) -> String {
    let dialect = WarehouseDialect;
    let mut expr = match Parser::new(&dialect).try_with_sql(sql).unwrap().parse_expr() {
        Ok(expr) => expr,
        Err(e) => return e.to_string(),
    };
    let _ = visit_expressions_mut(&mut expr, |part| {
        if !matches!(part, Expr::Value(_) | Expr::Identifier(_) | Expr::Function(_) | Expr::Nested(_)) {
            *part = Expr::Nested(Box::new(part.clone()));
        }
        ControlFlow::<()>::Continue(())
    });
    expr.to_string()
}

#[test]
fn operators_bind_as_in_postgresql() {
    let cases = [
        ("a is distinct from b and c", "((a IS DISTINCT FROM b) AND c)"),
        ("a is not distinct from b or c", "((a IS NOT DISTINCT FROM b) OR c)"),
        ("not a is distinct from b = c", "(NOT (a IS DISTINCT FROM (b = c)))"),
        ("a = b is null", "((a = b) IS NULL)"),
        ("a + b isnull and c", "(((a + b) IS NULL) AND c)"),
        ("a = b between c and d and e", "((a = (b BETWEEN c AND d)) AND e)"),
        ("a = b like c || d", "(a = (b LIKE (c || d)))"),
        ("a ~ b || c", "((a ~ b) || c)"),
        ("a = b !~* c", "(a = (b !~* c))"),
        ("a = b ~~ c", "(a = (b ~~ c))"),
        ("a || b -> c + d", "((a || b) -> (c + d))"),
        ("a ->> b in (c)", "((a ->> b) IN (c))"),
        ("a + b at time zone c || d", "((a + (b AT TIME ZONE c)) || d)"),
        ("-a ^ b ^ -c * d", "((((-a) ^ b) ^ (-c)) * d)"),
        ("-a::int", "(-(a::INT))"),
        ("~a + b & c", "((~(a + b)) & c)"),
        ("a::text collate c < b", "(((a::TEXT) COLLATE c) < b)"),
        ("a not between asymmetric b and c", "(a NOT BETWEEN b AND c)"),
    ];
    assert_eq!(cases.map(|(sql, _)| grouped(sql)), cases.map(|(_, expected)| expected));
    assert!(grouped("7 // 2").contains("write div(a, b)"));
}

#[tokio::test]
async fn operators_give_postgresqls_values() {
    let cases = [
        ("true is distinct from true or true", "true"),
        ("-2 ^ 2 = 4", "true"),
        ("'ab' ~ 'a' || 'b'", "trueb"),
        ("5 between symmetric 9 and 1", "true"),
        ("5 not between symmetric 1 and 4 + 5", "false"),
        ("1 between symmetric 2 and null", "NULL"),
    ];
    check(&cases.map(|(sql, expected)| (format!("select {}", grouped(sql)), expected))).await;
}

#[tokio::test]
async fn any_over_a_list_has_three_values() {
    let lists = "(values (1, array[1, null]), (2, array[1, null]), (3, array[4]), (4, null), (null, array[4])) t(x, l)";
    check(&[
        ("select 3 = any(array[1, null]) a, 3 > any(array[5, null]) b, 1 = any(array[1, null]) c", "NULL|NULL|true"),
        ("select 3 <> any(array[3, null]) a, 3 <= any(array[3, null]) b, 3 < any(array[1, 2]) c", "NULL|true|false"),
        ("select null::int = any(array[]::int[]) a, null::int > any(array[1]) b, 'a' = any(array['b', null]) c", "false|NULL|NULL"),
        ("select 2 = any('{1,null}'::int[]) a, 1.5 = any(array[1.5, null]) b, 'a' = any(string_to_array('a,b', ',')) c", "NULL|true|true"),
        (&format!("select x = any(l) from {lists}"), "true;NULL;false;NULL;NULL"),
        (&format!("select x from {lists} where not x = any(l)"), "3"),
        (&format!("select x from {lists} where x = any(l)"), "1"),
    ])
    .await;
}

#[tokio::test]
async fn collations_fields_and_forms_of_other_databases() {
    let structs = "(select named_struct('city', 'Oslo') as addr, array[named_struct('n', 7)] as l) t";
    check(&[
        ("select x from (values ('a'), ('B')) t(x) order by t.x collate \"C\"", "B;a"),
        ("select 'a' collate pg_catalog.\"POSIX\" < 'B'", "false"),
        ("select 'a' collate \"en_US\"", "error: the collation \"en_US\" is not supported"),
        (&format!("select (addr).City a, (t.addr).city b, l[1].n c, t.l[offset(0)].n d from {structs}"), "Oslo|Oslo|7|7"),
        ("select l[offset(1)] a, l[ordinal(1)] b, l[safe_offset(2)] c, l[offset(-2)] d from (select array[5, 6] l) t", "6|5|NULL|NULL"),
        ("select generate_date_array('2021-01-01', '2021-01-02')", "[2021-01-01, 2021-01-02]"),
        ("select * from unnest(generate_date_array('2021-01-01', '2021-01-09', interval 1 week))", "2021-01-01;2021-01-08"),
        ("select div0(a, b)::float from (values (1, 2), (1, 0), (null, 0), (1, null)) t(a, b)", "0.5;0.0;NULL;NULL"),
        ("select a, -b from (values (1, 1), (2, 1), (1, 2)) t(a, b) order by all desc", "2|-1;1|-1;1|-2"),
        ("select 2 union all select 1 order by all", "1;2"),
        ("select * from (values (1)) t order by all", "1"),
    ])
    .await;
}
