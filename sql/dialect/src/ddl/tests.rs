use super::*;

#[test]
fn a_cut_or_gapped_statement_never_panics_the_parser() {
    for sql in [
        "/* é */ create table if not exists s.\"é\" (\r\n a varchar(2) default ('é' || 'x') not null, primary key (a desc)) with (x = 1);",
        "create or replace materialized view m (a) with (key = '{}') as select $q$é\n$q$ -- end\n with no data",
        "alter table only t add if not exists a numeric(3,1)[] default array[1, 2], drop b cascade, alter c set not null",
        "comment on column stele.s.t.c is E'\\n'",
    ] {
        parse(sql).unwrap();
        for (at, letter) in sql.char_indices() {
            for text in [sql[..at].to_owned(), format!("{}{}", &sql[..at], &sql[at + letter.len_utf8()..])] {
                assert!(parse(&text).err().is_none_or(|e| e.reason.is_some()), "{text}");
            }
        }
    }
}

#[test]
fn only_references_to_tables_are_qualified() {
    for (sql, expected) in [
        (
            "with t as (select * from t), u as (select 'é t' from t) select * from u, T",
            "with t as (select * from s.t), u as (select 'é t' from t) select * from u, T",
        ),
        ("with recursive t as (select * from t) select * from t", "with recursive t as (select * from t) select * from t"),
        (
            "select * from (with t as (select 1) select * from t) q, t, f(1)",
            "select * from (with t as (select 1) select * from t) q, s.t, f(1)",
        ),
        ("select d.s.t.a from d.s.t", "select s.t.a from s.t"),
    ] {
        assert_eq!(replace_tables(sql, &mut |_| Some(Replacement::Schema("s".into()))).unwrap(), expected);
    }
}

#[test]
fn a_replaced_table_keeps_its_name_as_an_alias() {
    let sql = replace_tables("select s.t.a, x.a from s.t, s.t x", &mut |_| Some(Replacement::Relation("s.u".into())));
    assert_eq!(sql.unwrap(), "select t.a, x.a from s.u AS t, s.u x");
}
