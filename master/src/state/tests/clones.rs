//! Tables of an environment that begin as production's.

use super::*;
use common::ids::ProcedureId;
use common::version::VersionMap;
use protocol::rpc::master::{InputProgress, SnapshotPartView};

/// Publishes a run that has followed an input up to this version.
fn follow(c: &mut Cluster, name: &str, input: (&str, u64), over: &[(i64, i64)]) -> Seq {
    let (claim, _, _) = c.claim(c.id(name), windows(over)).unwrap();
    let (input, cursor) = (c.id(input.0), VersionMap::whole(Seq(input.1)));
    let inputs = vec![InputProgress { input, cursor, newly_dirty: RangeSet::empty(), late_rows: 0, missed: RangeSet::empty() }];
    c.publish(Publish { inputs, ..publish(claim, over) }).unwrap()
}

/// The chain in production at version 2, whose tables `dev` is to have too, with these fingerprints.
fn beginning(b: &str, of_c: &str) -> Cluster {
    let mut c = chain();
    follow(&mut c, "core.b", ("raw.a", 7), &[(0, 10)]);
    follow(&mut c, "core.c", ("core.b", 2), &[(0, 10)]);
    let dev = |name, fingerprint, input| PutDefinition { environment: "dev".into(), cloned: true, ..put(name, fingerprint, &[input]) };
    c.define(vec![dev("core.b", b, "raw.a"), dev("core.c", of_c, "core.b")]).unwrap();
    c
}

fn procedure(c: &Cluster, table: &str) -> ProcedureId {
    let (id, _) = c.state.copies.iter().find(|(_, p)| p.is_under_way() && p.new_table().unwrap().id == c.id(table)).unwrap();
    *id
}

/// The leader makes the clone that a table waits for, of tablets that show this version.
fn make(c: &mut Cluster, table: &str, of: &str, seq: u64) {
    let procedure = procedure(c, table);
    for (tablet, range) in c.state.tablets_of(c.id(of)).map(|(id, t)| (id, t.range.clone())).collect::<Vec<_>>() {
        c.change(Change::SnapshotPart { procedure, part: SnapshotPartView { tablet, range, seq: Seq(seq), bytes: 1 } });
    }
    c.change(Change::TableDone { procedure });
}

#[test]
fn a_table_that_is_not_changed_begins_with_all_that_production_has() {
    let mut c = beginning("f1", "f1");
    let dev = c.id("core__dev.b");
    assert_eq!(kind(c.claim(dev, windows(&[(0, 10)]))), ErrorKind::FailedPrecondition, "it waits for its clone");
    make(&mut c, "core__dev.b", "core.b", 2);
    make(&mut c, "core__dev.c", "core.c", 2);
    for (name, input, cursor) in [("core__dev.b", "raw.a", 7), ("core__dev.c", "core__dev.b", 2)] {
        let books = &c.state.derived[&c.id(name)];
        assert_eq!((books.version, &books.windows, books.forced.is_empty()), (Seq(2), &windows(&[(0, 10)]), true), "{name}");
        assert_eq!((books.inputs[0].input, &books.inputs[0].cursor), (c.id(input), &VersionMap::whole(Seq(cursor))), "{name}");
    }
    c.claim(dev, windows(&[(0, 10)])).unwrap();
}

#[test]
fn what_production_publishes_meanwhile_is_due() {
    let mut c = beginning("f1", "f1");
    follow(&mut c, "core.b", ("raw.a", 9), &[(3, 4)]);
    make(&mut c, "core__dev.b", "core.b", 3);
    let books = &c.state.derived[&c.id("core__dev.b")];
    assert_eq!((books.version, &books.forced), (Seq(3), &windows(&[(3, 4)])));
    assert_eq!(books.inputs[0].cursor, VersionMap::whole(Seq(7)), "all since is looked at again");
}

#[test]
fn of_another_definition_all_is_due() {
    let mut c = beginning("f2", "f1");
    make(&mut c, "core__dev.b", "core.b", 2);
    make(&mut c, "core__dev.c", "core.c", 2);
    assert_eq!(c.state.derived[&c.id("core__dev.b")].forced, windows(&[(0, 10)]));
    assert!(c.state.derived[&c.id("core__dev.c")].forced.is_empty(), "it is due for what will differ");
}

#[test]
fn tablets_that_show_half_a_run_make_no_clone() {
    let mut c = beginning("f1", "f1");
    let begins = c.state.copies[&procedure(&c, "core__dev.b")].begins().unwrap();
    let part = |seq| SnapshotPartView { tablet: common::ids::TabletId(1), range: common::key::KeyRange::ALL, seq: Seq(seq), bytes: 1 };
    assert_eq!(
        [[3, 3], [2, 3]].map(|seqs| crate::state::tables::environment_clones::version(&seqs.map(part), begins)),
        [Some(Seq(3)), None]
    );
    make(&mut c, "core__dev.b", "core.b", 1);
    let books = &c.state.derived[&c.id("core__dev.b")];
    assert!(books.version == Seq::ZERO && books.windows.is_empty(), "it is computed as any new table");
    c.claim(c.id("core__dev.b"), windows(&[(0, 10)])).unwrap();
}

#[test]
fn without_its_clone_a_table_is_computed_whole_and_so_is_what_follows_it() {
    let mut c = beginning("f1", "f1");
    make(&mut c, "core__dev.c", "core.c", 2);
    let procedure = procedure(&c, "core__dev.b");
    c.change(Change::TableFailed { procedure, error: "no".into() });
    let (b, reader) = (c.id("core__dev.b"), &c.state.derived[&c.id("core__dev.c")]);
    assert_eq!(c.state.derived[&b].version, Seq::ZERO);
    assert_eq!((&reader.forced, reader.inputs[0].cursor.is_empty()), (&windows(&[(0, 10)]), true));
    c.claim(b, windows(&[(0, 10)])).unwrap();
}

#[test]
fn a_table_with_versions_of_its_own_tells_nothing_of_those_that_production_has_followed() {
    let mut c = beginning("f1", "f1");
    make(&mut c, "core__dev.b", "core.b", 2);
    c.command(undefine("core__dev.c")).unwrap();
    // Production goes on, and so does the environment: version 3 is another one there.
    follow(&mut c, "core.b", ("raw.a", 9), &[(3, 4)]);
    follow(&mut c, "core.c", ("core.b", 3), &[(3, 4)]);
    c.define(vec![PutDefinition { environment: "dev".into(), cloned: true, ..put("core.c", "f1", &["core.b"]) }]).unwrap();
    make(&mut c, "core__dev.c", "core.c", 3);
    assert_eq!(c.state.derived[&c.id("core__dev.c")].forced, windows(&[(0, 10)]));
}

#[test]
fn a_table_that_goes_takes_its_procedure_along() {
    let mut c = beginning("f1", "f1");
    c.command(Command::DropEnvironment { environment: "dev".into() }).unwrap();
    assert!(c.state.copies.values().all(|p| !p.is_under_way()));
}

/// The chain in production, whose `core.b` is to get a column.
fn widening() -> Cluster {
    let mut c = chain();
    follow(&mut c, "core.b", ("raw.a", 7), &[(0, 10)]);
    c.define(vec![wider("f2")]).unwrap();
    c
}

fn wider(fingerprint: &str) -> PutDefinition {
    let mut put = PutDefinition { environment: "next".into(), widens: true, ..put("core.b", fingerprint, &["raw.a"]) };
    let (ty, family) = (common::value::ValueType::Int64, common::schema::DATA_FAMILY.into());
    put.spec.columns.insert(0, common::schema::ColumnSpec { name: "more".into(), ty, family, qualifier: None });
    put
}

/// What is due of the wider table, and what of that for its column alone.
fn due(c: &Cluster) -> (RangeSet, RangeSet) {
    let books = &c.state.derived[&c.id("core__next.b")];
    (books.due_anyway(), books.lacking.as_ref().and_then(|l| l.without(&books.forced)).map(|l| l.windows).unwrap_or_default())
}

#[test]
fn of_a_definition_with_more_columns_only_these_are_due_where_nothing_else_is() {
    let mut c = widening();
    follow(&mut c, "core.b", ("raw.a", 9), &[(3, 4)]);
    make(&mut c, "core__next.b", "core.b", 3);
    assert_eq!(due(&c), (windows(&[(0, 10)]), windows(&[(0, 3), (4, 10)])));
    let [old, new] = ["core.b", "core__next.b"].map(|name| c.state.tables[&c.id(name)].clone());
    assert!(old.columns.iter().all(|column| new.column(&column.name) == Some(column)), "stored cells keep their meaning");
    c.define(vec![wider("f3")]).unwrap();
    assert_eq!(due(&c), (windows(&[(0, 10)]), RangeSet::empty()), "yet another definition may give other rows");
}

#[test]
fn a_definition_that_changes_while_its_clone_is_made_is_computed_whole() {
    let mut c = widening();
    c.define(vec![wider("f3")]).unwrap();
    make(&mut c, "core__next.b", "core.b", 2);
    assert_eq!(due(&c), (windows(&[(0, 10)]), RangeSet::empty()));
}
