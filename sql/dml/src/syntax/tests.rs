use super::*;
use common::Reason;

const MERGE: &str = "merge into t using a join b on a.k = b.k on t.k = a.k when matched and case when a.n > 0 then true end then delete \
                     when matched then update set (x, y) = (1, 'é') when not matched then insert (k) values (a.k) \
                     when not matched by source then do nothing";
const UPSERT: &str =
    "with s as (select $1::int) insert into t (k) select * from s on conflict (k) do update set n = 1 returning k, f(n, 2)";

fn modify(sql: &str) -> Modify {
    let Body::Modify(modify, _) = Dml::parse(sql).unwrap().body else { panic!("{sql} is an INSERT") };
    modify
}

/// The columns of each alternative of a `DELETE` by key.
fn keys(condition: &str) -> Option<String> {
    let Body::Modify(_, alternatives) = Dml::parse(&format!("delete from t where {condition}")).unwrap().body else { unreachable!() };
    Some(Vec::from_iter(alternatives?.into_iter().map(|all| String::from_iter(all.into_iter().map(|equality| equality.column)))).join(" "))
}

#[test]
fn only_a_verb_outside_quotes_and_subqueries_makes_dml() {
    assert!(["/* c */ UPDATE t", "delete", UPSERT].into_iter().all(is_dml));
    assert!(!["select 'insert'", "with s as (select 1) select * from s for update", "\"update\"", ""].into_iter().any(is_dml));
    assert!(has_row_lock("select 1 FOR /**/ no key update") && !has_row_lock("select 'for update'"));
}

#[test]
fn clauses_end_only_at_their_own_keywords() {
    let update = modify("update t set \"A\" = extract(day from d), B = x is distinct from y from u, v where s = ' returning ' returning *");
    assert_eq!((update.source.as_deref(), update.condition.as_deref()), (Some("u, v"), Some("s = ' returning '")));
    assert_eq!(update.clauses[0].columns.as_deref().unwrap(), ["A", "b"]);
    let upsert = Dml::parse(UPSERT).unwrap();
    assert_eq!(upsert.source_query(), Some("with s as (select $1::int) select * from s"));
    assert_eq!(upsert.returning, ["k", "f(n, 2)"]);
}

#[test]
fn a_merge_takes_the_last_on_and_keeps_the_order_of_its_clauses() {
    let merge = modify(MERGE);
    assert_eq!((merge.source.as_deref(), merge.condition.as_deref()), (Some("a join b on a.k = b.k"), Some("t.k = a.k")));
    let (scopes, actions): (Vec<_>, Vec<_>) = merge.clauses.iter().map(|clause| (clause.scope, clause.action)).unzip();
    assert_eq!(scopes, [Scope::Matched, Scope::Matched, Scope::SourceOnly, Scope::TargetOnly]);
    assert_eq!(actions, [Action::Delete, Action::Update, Action::Insert, Action::Nothing]);
}

#[test]
fn only_equalities_make_a_delete_by_key() {
    assert_eq!(keys("a in (1, 2) and (t.b = $1 or c is null)").as_deref(), Some("ab ac ab ac"));
    assert_eq!(keys("a = 1 or b = 2 and c = 3").as_deref(), Some("a bc"));
    assert_eq!(keys("(a, b) in ((1, 2), (3, 4))").as_deref(), Some("ab ab"));
    for condition in ["a > 1", "not a = 1", "a = 1 is false", "a not in (1)", "a in (select 1)", "a = all ($1)", "a = 1 or true"] {
        assert_eq!(keys(condition), None, "{condition}");
    }
}

#[test]
fn mistakes_and_unsupported_forms_have_their_sqlstates() {
    for (sql, reason) in [
        ("delete from t where", Reason::SyntaxError),
        ("delete from t limit", Reason::SyntaxError),
        ("delete from t where a = 1 limit 1", Reason::SyntaxError),
        ("delete from t where a = 1) or (true", Reason::SyntaxError),
        ("insert into t values (1), (1, 2)", Reason::SyntaxError),
        ("insert into t values (1) on conflict do update set a = 1", Reason::SyntaxError),
        ("update t set a = 1, A = 2", Reason::SyntaxError),
        ("update t set (a, b) = (1)", Reason::SyntaxError),
        ("merge into t using s on true when matched then delete when matched then delete", Reason::SyntaxError),
        ("merge into t using s on true when matched and random() < 1 then delete", Reason::FeatureNotSupported),
        ("update t set a[1] = 1", Reason::FeatureNotSupported),
        ("delete from t where current of c", Reason::FeatureNotSupported),
    ] {
        assert_eq!(Dml::parse(sql).unwrap_err().reason, Some(reason), "{sql}");
    }
}

#[test]
fn a_statement_that_is_cut_inside_quotes_or_parentheses_is_refused() {
    for cut in [MERGE, UPSERT].into_iter().flat_map(|sql| sql.char_indices().map(|(at, _)| &sql[..at])) {
        let is_closed = cut.matches('(').count() == cut.matches(')').count() && cut.matches('\'').count() % 2 == 0;
        assert!(Dml::parse(cut).is_err() || is_closed, "{cut}");
    }
}

#[test]
fn depth_and_size_are_bounded() {
    assert_eq!(keys(&format!("{}a = 1{}", "(".repeat(20_000), ")".repeat(20_000))), None);
    assert_eq!(keys(&["a in (1, 2)"; 64].join(" and ")), None);
    let values = format!("insert into t values ({}1, 1)", "1,".repeat(crate::limits::MAX_VALUES));
    assert_eq!(Dml::parse(&values).err().and_then(|error| error.reason), Some(Reason::ProgramLimitExceeded));
}
