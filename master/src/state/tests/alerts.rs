//! What is wrong with tables, and whom it is told.

use super::*;
use crate::state::catalog_changes;
use protocol::catalog::{Alert, AlertKind, CatalogChanges};

fn raise(c: &mut Cluster, name: &str) {
    let alert = Alert { table: c.id(name), trouble: AlertKind::Failed, error: "no memory".into(), ..Alert::default() };
    c.command(Command::Raise { alert }).unwrap();
}

/// What gateways are sent after this.
fn sent(c: &mut Cluster, step: impl FnOnce(&mut Cluster)) -> CatalogChanges {
    let before = c.state.clone();
    step(c);
    catalog_changes(Some(&before), &c.state)
}

#[test]
fn each_trouble_is_sent_once_however_many_there_are() {
    let mut c = chain();
    for name in ["core.b", "core.c"] {
        let sent = sent(&mut c, |c| raise(c, name));
        assert_eq!((sent.alerts.put.len(), sent.notices.put.len()), (1, 1), "{name}");
        assert_eq!(sent.notices.put[0].name, name);
    }
    let before = c.state.clone();
    raise(&mut c, "core.b");
    assert_eq!(c.state, before, "it is known");
    let (table, trouble) = (c.id("core.b"), AlertKind::Failed);
    let since = c.state.alerts[&(table, trouble)].since;
    c.command(Command::Settle { table, trouble, since: Micros(since.0 + 1) }).unwrap();
    assert_eq!(c.state, before, "a later one stays");
    let sent = sent(&mut c, |c| drop(c.command(Command::Settle { table, trouble, since }).unwrap()));
    assert!(sent.alerts.put.is_empty() && sent.alerts.gone == [(table, trouble)] && sent.notices.put[0].over);
}

#[test]
fn a_notice_is_taken_by_one_and_ended() {
    let mut c = chain();
    raise(&mut c, "core.b");
    let notice = *c.state.notices.keys().next().unwrap();
    let take = |taken| Command::TakeNotice { notice, taken };
    c.command(take(None)).unwrap();
    assert_eq!(kind(c.command(take(None))), ErrorKind::FailedPrecondition, "somebody has it");
    let taken = c.state.notices[&notice].taken;
    assert!(taken.is_some());
    c.command(take(taken)).unwrap();
    c.command(Command::EndNotice { notice }).unwrap();
    assert!(c.state.notices.is_empty() && c.state.alerts.len() == 1);
}

#[test]
fn alerts_are_written_as_a_list_and_read_back() {
    let mut c = chain();
    raise(&mut c, "core.b");
    let text = serde_json::to_string(&c.state).unwrap();
    let written: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert!(written["alerts"][0]["error"] == "no memory" && written["notices"].is_array(), "{written}");
    assert_eq!(serde_json::from_str::<ClusterState>(&text).unwrap(), c.state);
}
