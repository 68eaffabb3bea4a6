use super::*;
use crate::error::PgError;

#[test]
fn statements_of_the_session_are_told_from_queries() {
    let parsed = |sql| parse(sql).unwrap();
    assert!(matches!(parsed("-- nothing"), Command::Empty));
    assert!(matches!(parsed("END WORK AND CHAIN"), Command::Control(Control::End { commits: true, chains: true })));
    assert!(matches!(parsed("abort and no chain"), Command::Control(Control::End { commits: false, chains: false })));
    assert!(matches!(parsed("rollback to savepoint \"A\""), Command::Control(Control::RollbackTo(name)) if name == "A"));
    assert!(matches!(parsed("move forward all in c"), Command::Fetch(Fetch { count: u64::MAX, is_move: true, .. })));
    assert!(matches!(parsed("with s as (select 1) delete from t"), Command::Dml(_)));
    assert!(matches!(parsed("create table t (k int)"), Command::Ddl(_)));
    assert!(matches!(parsed("show all"), Command::Show(None)));
    assert_eq!(parsed("show tables").query(), Some("show tables"));
    assert_eq!(parsed("declare c binary cursor with hold for select 1 for read only").query(), Some("select 1"));
    assert_eq!(parsed(r#"copy S.t (A, "b""c") to stdout"#).query(), Some(r#"select "a", "b""c" from "s"."t""#));
}

#[test]
fn refusals_have_their_sqlstates() {
    for (sql, sqlstate) in [
        ("commit now", "42601"),
        ("fetch 1.5 from c", "42601"),
        ("copy t from stdin (quote '|')", "42601"),
        ("copy t from stdin (format xml)", "22023"),
        ("copy t from stdin csv delimiter '\"'", "22023"),
        ("copy t from stdin (encoding 'latin1')", "0A000"),
        ("copy t from stdin where k > 1", "0A000"),
        ("copy t to 'file'", "0A000"),
        ("fetch backward from c", "0A000"),
        ("lock t", "0A000"),
        ("prepare transaction 'a'", "0A000"),
    ] {
        assert_eq!(PgError::from(parse(sql).unwrap_err()).reason.sqlstate(), sqlstate, "{sql}");
    }
}

#[test]
fn the_position_of_an_error_counts_characters_of_the_whole_text() {
    let text = "select 'éé'; commit now";
    let statement = statements(text).last().unwrap();
    assert_eq!(locate(parse(statement).unwrap_err().into(), text, statement).position, Some(21));
}
