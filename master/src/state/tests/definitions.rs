use super::*;
use protocol::catalog::Author;
use protocol::environment;

fn derived(c: &Cluster, name: &str) -> super::super::DerivedState {
    c.state.derived[&c.id(name)].clone()
}

#[test]
fn definitions_are_applied_all_or_none() {
    let mut c = Cluster::default();
    c.raw("raw.a");
    assert_eq!(kind(c.define(vec![put("core.b", "f1", &["raw.a"]), put("core.c", "f1", &["raw.gone"])])), ErrorKind::InvalidArgument);
    assert!(c.state.definitions.is_empty());
    assert_eq!(kind(c.define(vec![put("raw.a", "f1", &[])])), ErrorKind::AlreadyExists);
    assert_eq!(kind(c.define(vec![put("core.b", "f1", &["raw.a"]), put("core.b", "f2", &["raw.a"])])), ErrorKind::InvalidArgument);
}

#[test]
fn definitions_come_with_the_raw_tables_that_they_read_or_not_at_all() {
    let mut c = Cluster::default();
    let apply = |create: &[&str], inputs: &[&str]| Command::ApplyDefinitions {
        sources: create.iter().map(|name| spec(name)).collect(),
        put: vec![put("core.b", "f1", inputs)],
        remove: Vec::new(),
        base: None,
        seeds: String::new(),
    };
    assert_eq!(kind(c.command(apply(&["raw.a"], &["raw.gone"]))), ErrorKind::InvalidArgument);
    assert!(c.state.table_named("raw.a").is_none(), "all or none");
    c.command(apply(&["raw.a"], &["raw.a"])).unwrap();
    let id = c.id("raw.a");
    c.command(apply(&["raw.a"], &["raw.a"])).unwrap();
    assert_eq!(c.id("raw.a"), id, "what is there stays");
}

#[test]
fn a_circle_is_refused_by_name() {
    let mut c = chain();
    let e = c.define(vec![put("core.b", "f2", &["core.c"])]).unwrap_err();
    assert_eq!(e.kind, ErrorKind::InvalidArgument);
    assert!(e.message.contains("core.b → core.c → core.b"), "{e}");
    c.define(vec![put("core.b", "f2", &["core.b", "raw.a"])]).expect("a table may read its own earlier windows");
}

#[test]
fn what_a_definition_reads_stays() {
    let mut c = chain();
    assert_eq!(kind(c.command(Command::DropTable { name: "raw.a".into() })), ErrorKind::FailedPrecondition);
    let remove = |names: &[&str]| Command::ApplyDefinitions {
        sources: Vec::new(),
        put: Vec::new(),
        remove: names.iter().map(ToString::to_string).collect(),
        base: None,
        seeds: String::new(),
    };
    assert_eq!(kind(c.command(remove(&["core.b"]))), ErrorKind::FailedPrecondition);
    assert_eq!(kind(c.command(Command::DropTable { name: "core.b".into() })), ErrorKind::FailedPrecondition);
    c.command(remove(&["core.b", "core.c"])).unwrap();
    c.command(Command::DropTable { name: "raw.a".into() }).unwrap();
    c.command(Command::DropEnvironment { environment: "undo2".into() }).unwrap();
    assert!(c.state.tables.is_empty() && c.state.tablets.is_empty());
}

#[test]
fn the_same_definition_again_changes_nothing() {
    let mut c = chain();
    let before = c.state.clone();
    c.define(vec![put("core.b", "f1", &["raw.a"])]).unwrap();
    assert_eq!(c.state, before);
}

#[test]
fn a_changed_fingerprint_makes_all_published_windows_due_and_keeps_the_table() {
    let mut c = chain();
    let (id, old) = (c.id("core.b"), derived(&c, "core.b"));
    let (claim, run, _) = c.claim(id, windows(&[(10, 20)])).unwrap();
    c.define(vec![put("core.b", "f2", &["raw.a"])]).unwrap();
    let new = derived(&c, "core.b");
    assert_eq!(c.id("core.b"), id);
    assert_eq!((new.forced, new.windows, new.version, new.inputs), (windows(&[(0, 10)]), old.windows, old.version, old.inputs));
    assert_eq!(new.aborted[0].run, run, "runs of the old definition end");
    assert_eq!(kind(c.publish(publish(claim, &[(10, 20)]))), ErrorKind::FailedPrecondition);
    assert!(derived(&c, "core.c").forced.is_empty());
}

#[test]
fn a_changed_spec_makes_the_table_anew_and_its_readers_due() {
    let mut c = chain();
    let (old, reader) = (c.id("core.b"), c.id("core.c"));
    let spec = TableSpec { append_only: true, ..spec("core.b") };
    c.define(vec![PutDefinition { spec, ..put("core.b", "f2", &["raw.a"]) }]).unwrap();
    let new = c.id("core.b");
    assert!(new > old && c.id("core__undo2.b") == old);
    assert_eq!(derived(&c, "core.b").version, Seq::ZERO);
    let reader = &c.state.derived[&reader];
    assert_eq!(reader.forced, windows(&[(0, 10)]));
    assert_eq!(reader.inputs.iter().map(|f| f.input).collect::<Vec<_>>(), [new]);
}

#[test]
fn a_description_does_not_rebuild() {
    let mut c = chain();
    let id = c.id("core.b");
    let spec = TableSpec { description: Some("words".into()), ..spec("core.b") };
    c.define(vec![PutDefinition { spec, ..put("core.b", "f1", &["raw.a"]) }]).unwrap();
    assert_eq!(c.id("core.b"), id);
    assert_eq!(c.state.tables[&id].spec.description.as_deref(), Some("words"));
    assert!(derived(&c, "core.b").forced.is_empty());
}

#[test]
fn forced_windows_are_marked_and_a_paused_table_is_not_claimed() {
    let mut c = chain();
    c.command(Command::MarkDirty { name: "core.b".into(), windows: windows(&[(2, 3)]) }).unwrap();
    assert_eq!(derived(&c, "core.b").forced, windows(&[(2, 3)]));
    c.command(Command::PauseDerived { name: "core.b".into(), paused: true }).unwrap();
    assert_eq!(kind(c.claim(c.id("core.b"), windows(&[(2, 3)]))), ErrorKind::FailedPrecondition);
    c.command(Command::PauseDerived { name: "core.b".into(), paused: false }).unwrap();
    c.claim(c.id("core.b"), windows(&[(2, 3)])).unwrap();
    assert_eq!(kind(c.command(Command::MarkDirty { name: "raw.a".into(), windows: RangeSet::all() })), ErrorKind::NotFound);
}

#[test]
fn a_renamed_table_moves_with_its_rows_and_whoever_reads_it_must_follow() {
    let mut c = chain();
    let (id, old) = (c.id("core.b"), derived(&c, "core.b"));
    let renamed = || PutDefinition { renamed_from: Some("core.b".into()), ..put("core.new", "f1", &["raw.a"]) };
    let e = c.define(vec![renamed()]).unwrap_err();
    assert!(e.kind == ErrorKind::FailedPrecondition && e.message.contains("core.b") && e.message.contains("core.c"), "{e}");
    for _ in 0..2 {
        c.define(vec![renamed(), put("core.c", "f1", &["core.new"])]).unwrap();
        assert_eq!((c.id("core.new"), derived(&c, "core.new")), (id, old.clone()));
        assert!(c.state.table_named("core.b").is_none() && c.state.retired.is_empty());
        assert!(derived(&c, "core.c").forced.is_empty(), "its reader follows the same table");
    }
}

#[test]
fn a_name_that_a_table_leaves_can_be_given_anew_in_the_same_change_whatever_comes_first() {
    let moved = |from: &str, to: &str, inputs: &[&str]| PutDefinition { renamed_from: Some(from.into()), ..put(to, "f1", inputs) };
    for order in [[0, 1], [1, 0]] {
        let mut c = chain();
        let (b, of_c) = ((c.id("core.b"), derived(&c, "core.b")), (c.id("core.c"), derived(&c, "core.c")));
        let puts = [moved("core.b", "core.new", &["raw.a"]), put("core.b", "f2", &["raw.a"])];
        c.define(order.map(|at| puts[at].clone()).into()).unwrap();
        assert_eq!((c.id("core.new"), derived(&c, "core.new")), b);
        assert_eq!((c.state.definitions["core.b"].fingerprint.as_str(), derived(&c, "core.b").version), ("f2", Seq::ZERO));

        let mut c = chain();
        let puts = [moved("core.b", "core.new", &["raw.a"]), moved("core.c", "core.b", &["core.new"])];
        c.define(order.map(|at| puts[at].clone()).into()).unwrap();
        assert_eq!((c.id("core.new"), derived(&c, "core.new")), b);
        assert_eq!((c.id("core.b"), derived(&c, "core.b")), of_c);
        assert!(c.state.table_named("core.c").is_none());
    }
}

#[test]
fn changes_are_noted_once_with_their_author() {
    let mut c = Cluster::default();
    c.raw("raw.a");
    let author = Author { who: "ann".into(), why: "asked for".into(), commit: "c0ffee".into() };
    let mut by = |command: Command| c.command(command.by(author.clone())).unwrap();
    let apply = |environment: &str| Command::ApplyDefinitions {
        sources: vec![spec("raw.b")],
        put: vec![PutDefinition { environment: environment.into(), ..put("core.b", "f1", &["raw.a", "raw.b"]) }],
        remove: Vec::new(),
        base: None,
        seeds: String::new(),
    };
    // What comes again because its answer was lost changes nothing.
    for _ in 0..2 {
        by(apply(""));
        by(Command::PauseDerived { name: "core.b".into(), paused: true });
        by(Command::MarkDirty { name: "core.b".into(), windows: windows(&[(2, 3)]) });
    }
    by(apply("dev"));
    by(Command::Promote {
        environment: "dev".into(),
        expected: vec![("core__dev.b".into(), "f1".into())],
        base: None,
        handovers: Vec::new(),
        completes: false,
    });
    c.command(Command::DropEnvironment { environment: c.state.retired.keys().map(|n| environment::of(n).to_owned()).next().unwrap() })
        .unwrap();
    let noted: Vec<_> = c.state.changes.iter().map(|r| (r.kind.as_str(), r.environment.as_str(), r.tables.join(" "))).collect();
    let core = || "core.b".to_owned();
    let expected = [
        ("apply", "", "core.b raw.b".to_owned()),
        ("pause", "", core()),
        ("backfill", "", core()),
        ("apply", "dev", core()),
        ("promote", "dev", core()),
    ];
    assert_eq!(noted[..5], expected);
    assert_eq!((noted[5].0, &noted[5].2), ("drop", &core()));
    assert_eq!(c.state.changes[2].windows, windows(&[(2, 3)]));
    assert!(c.state.changes.iter().take(5).all(|r| r.author == author));
    assert_eq!(c.state.changes[5].author, Author::default());
    let upto = c.state.changes[4].change;
    c.command(Command::ClearChangeRecords { upto }).unwrap();
    assert_eq!(c.state.changes.len(), 1);
}

#[test]
fn the_part_for_a_table_holds_what_it_reads_however_far_up_and_nothing_else() {
    let mut c = Cluster::default();
    for name in ["raw.a", "raw.b", "raw.c"] {
        c.raw(name);
    }
    let chain = vec![put("core.x", "f", &["raw.a"]), put("core.y", "f", &["core.x", "raw.b"]), put("core.z", "f", &["core.y", "raw.c"])];
    c.define(chain).unwrap();
    let names = |part: &ClusterState| part.tables.values().map(|t| t.name.clone()).collect::<Vec<_>>();
    let part = super::super::upstream_state(&c.state, "core.y");
    assert_eq!(names(&part), ["raw.a", "raw.b", "core.x", "core.y"]);
    assert_eq!(part.tablets.len(), 4);
    assert_eq!(part.definitions.keys().collect::<Vec<_>>(), ["core.x", "core.y"]);
    assert!(names(&super::super::upstream_state(&c.state, "raw.a")).is_empty());
}
