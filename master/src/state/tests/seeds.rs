//! Lookup tables that environments have for themselves.

use super::*;

fn seed(environment: &str, name: &str) -> Command {
    Command::CreateSeed { environment: environment.into(), spec: spec(name) }
}

fn promote(environment: &str, expected: &[(&str, &str)]) -> Command {
    let expected = expected.iter().map(|(name, fingerprint)| ((*name).to_owned(), (*fingerprint).to_owned())).collect();
    Command::Promote { environment: environment.into(), expected, base: None, handovers: Vec::new(), completes: false }
}

fn inputs(c: &Cluster, name: &str) -> Vec<TableId> {
    c.state.derived[&c.id(name)].inputs.iter().map(|f| f.input).collect()
}

/// The chain in production, and in `dev` its first table with a `raw.a` of its own, published for 0..10.
fn with_dev() -> Cluster {
    let mut c = chain();
    c.define(vec![PutDefinition { environment: "dev".into(), ..put("core.b", "f1", &["raw.a"]) }]).unwrap();
    c.command(seed("dev", "raw.a")).unwrap();
    let (claim, _, _) = c.claim(c.id("core__dev.b"), windows(&[(0, 10)])).unwrap();
    c.publish(publish(claim, &[(0, 10)])).unwrap();
    c
}

#[test]
fn definitions_of_an_environment_follow_its_own_seed_from_its_birth_to_its_end() {
    let mut c = chain();
    c.define(vec![PutDefinition { environment: "dev".into(), ..put("core.b", "f1", &["raw.a"]) }]).unwrap();
    let (claim, _, _) = c.claim(c.id("core__dev.b"), windows(&[(0, 10)])).unwrap();
    c.publish(publish(claim, &[(0, 10)])).unwrap();
    assert_eq!(kind(c.command(seed("", "raw.a"))), ErrorKind::InvalidArgument);
    assert_eq!(kind(c.command(seed("dev", "core.b"))), ErrorKind::AlreadyExists, "a definition makes that one");
    c.command(seed("dev", "raw.a")).unwrap();
    assert_eq!((inputs(&c, "core__dev.b"), inputs(&c, "core.b")), (vec![c.id("raw__dev.a")], vec![c.id("raw.a")]));
    assert_eq!(c.state.derived[&c.id("core__dev.b")].forced, windows(&[(0, 10)]), "it has read other rows");
    let before = c.state.clone();
    c.command(seed("dev", "raw.a")).unwrap();
    assert_eq!(c.state, before, "the same again");
    assert_eq!(kind(c.command(Command::DropTable { name: "raw__dev.a".into() })), ErrorKind::FailedPrecondition);
    c.command(undefine("raw__dev.a")).unwrap();
    assert_eq!(inputs(&c, "core__dev.b"), [c.id("raw.a")], "without one of its own it reads that of production");
    assert!(c.state.seeds.is_empty());
}

#[test]
fn a_seed_that_production_does_not_have_is_enough_for_its_environment() {
    let mut c = chain();
    let reads = |environment: &str| vec![PutDefinition { environment: environment.into(), ..put("core.x", "f1", &["raw.new"]) }];
    c.command(seed("dev", "raw.new")).unwrap();
    assert_eq!(kind(c.define(reads(""))), ErrorKind::InvalidArgument);
    c.define(reads("dev")).unwrap();
    assert_eq!(kind(c.command(promote("dev", &[]))), ErrorKind::FailedPrecondition, "its definitions are not those expected");
    c.command(promote("dev", &[("core__dev.x", "f1")])).unwrap();
    assert_eq!(inputs(&c, "core.x"), [c.id("raw.new")]);
    assert!(c.state.seeds.is_empty(), "it has replaced none");
}

#[test]
fn a_seed_of_another_form_makes_way() {
    let mut c = with_dev();
    let old = c.id("raw__dev.a");
    let spec = TableSpec { append_only: true, ..spec("raw.a") };
    c.command(Command::CreateSeed { environment: "dev".into(), spec }).unwrap();
    assert!(c.id("raw__dev.a") != old && !c.state.tables.contains_key(&old));
    assert_eq!(inputs(&c, "core__dev.b"), [c.id("raw__dev.a")]);
}

#[test]
fn promoted_seeds_take_productions_place_and_are_put_back() {
    let mut c = with_dev();
    let (old, new, reader) = (c.id("raw.a"), c.id("raw__dev.a"), c.id("core__dev.b"));
    c.define(vec![put("core.other", "f1", &["raw.a"])]).unwrap();
    let (claim, _, _) = c.claim(c.id("core.other"), windows(&[(0, 5)])).unwrap();
    c.publish(publish(claim, &[(0, 5)])).unwrap();
    c.command(Command::ProtectTable { name: "raw.a".into(), protected: true }).unwrap();
    c.command(Command::SetWatermark { name: "raw.a".into(), at: Micros(7) }).unwrap();
    c.command(promote("dev", &[("core__dev.b", "f1")])).unwrap();
    let kept = format!("undo{}", c.state.definitions_version);
    assert_eq!((c.id("raw.a"), c.id(&format!("raw__{kept}.a")), c.id("core.b")), (new, old, reader));
    assert!(c.state.derived[&reader].forced.is_empty(), "it has followed this seed all along");
    assert_eq!(c.state.derived[&c.id("core.other")].forced, windows(&[(0, 5)]), "it has read the other one");
    assert!(c.state.protected.contains(&new) && !c.state.protected.contains(&old), "protection is of the name");
    assert_eq!(c.state.watermarks.get(&new), Some(&Micros(7)));
    let noted = c.state.changes.back().unwrap();
    assert_eq!((noted.kind.as_str(), noted.tables.join(" ")), ("promote", "core.b raw.a".to_owned()));

    let retired = format!("core__{kept}.b");
    c.command(promote(&kept, &[(retired.as_str(), "f1")])).unwrap();
    assert_eq!((c.id("raw.a"), inputs(&c, "core.other")), (old, vec![old]));
    assert_eq!(c.state.seeds.keys().collect::<Vec<_>>(), [&new]);
}

#[test]
fn replaced_seeds_go_with_what_was_replaced_beside_them() {
    let mut c = with_dev();
    let old = c.id("raw.a");
    c.command(promote("dev", &[("core__dev.b", "f1")])).unwrap();
    c.change(Change::ForgetRetired);
    assert!(c.state.tables.contains_key(&old));
    c.at += i64::try_from(protocol::rpc::master::UNDO_TTL.as_micros()).unwrap();
    assert_eq!(super::super::overdue_retired(&c.state, Micros(c.at)).len(), 2);
    c.change(Change::ForgetRetired);
    assert!(!c.state.tables.contains_key(&old) && c.state.seeds.is_empty() && c.state.retired.is_empty());
}

#[test]
fn seeds_are_dropped_with_their_environment() {
    let mut c = with_dev();
    // A name alone makes no seed: this table is somebody's.
    c.raw("raw__dev.mine");
    c.command(Command::DropEnvironment { environment: "dev".into() }).unwrap();
    assert!(c.state.table_named("raw__dev.a").is_none() && c.state.table_named("raw__dev.mine").is_some());
    c.command(seed("test", "raw.a")).unwrap();
    c.command(Command::DropEnvironment { environment: "test".into() }).unwrap();
    assert!(c.state.seeds.is_empty(), "an environment may have nothing else");
}

#[test]
fn a_seed_of_another_form_comes_to_production_with_the_definitions_of_its_change() {
    let mut c = chain();
    let old = c.id("raw.a");
    let other = TableSpec { append_only: true, ..spec("raw.a") };
    c.command(Command::CreateSeed { environment: "loading1".into(), spec: other }).unwrap();
    let new = c.id("raw__loading1.a");
    let apply = |seeds: &str| {
        let put = vec![PutDefinition { environment: "next".into(), ..put("core.b", "f2", &["raw.a"]) }];
        Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base: None, seeds: seeds.into() }
    };
    assert_eq!(kind(c.command(apply("loading2"))), ErrorKind::FailedPrecondition, "none are loaded there");
    c.command(apply("loading1")).unwrap();
    assert_eq!((c.id("raw.a"), c.id("raw__next.a")), (old, new));
    assert_eq!((inputs(&c, "core.b"), inputs(&c, "core__next.b")), (vec![old], vec![new]));
    assert_eq!(c.state.changes.back().unwrap().tables, ["core.b", "raw.a"]);
    // A newer one takes the place of one that waits.
    c.command(seed("loading3", "raw.a")).unwrap();
    c.command(apply("loading3")).unwrap();
    assert!(!c.state.tables.contains_key(&new));
    let newer = c.id("raw__next.a");
    c.command(promote("next", &[("core__next.b", "f2")])).unwrap();
    assert_eq!((c.id("raw.a"), inputs(&c, "core.b")), (newer, vec![newer]));
}

#[test]
fn a_seed_that_was_loaded_whole_takes_the_place_of_one_of_its_form_at_once() {
    let mut c = chain();
    let old = c.id("raw.a");
    let place = |loaded: &str| Command::ApplyDefinitions {
        sources: Vec::new(),
        put: Vec::new(),
        remove: Vec::new(),
        base: None,
        seeds: loaded.into(),
    };
    c.command(seed("loading1_", "raw.a")).unwrap();
    c.command(seed("loading1_", "raw.new")).unwrap();
    let new = c.id("raw__loading1_.a");
    c.command(place("loading1_")).unwrap();
    assert_eq!((c.id("raw.a"), inputs(&c, "core.b")), (new, vec![new]));
    assert_eq!(c.state.derived[&c.id("core.b")].forced, windows(&[(0, 10)]), "it has read other rows");
    assert!(c.state.table_named("raw.new").is_some());
    assert_eq!(c.state.seeds.keys().collect::<Vec<_>>(), [&old], "it can be put back");
    let noted = c.state.changes.back().unwrap();
    assert_eq!((noted.kind.as_str(), noted.environment.as_str(), noted.tables.join(" ")), ("apply", "", "raw.a raw.new".to_owned()));
    // In an environment it stays there, and one of another form waits for the definitions that fit it.
    c.command(seed("loading2_dev", "raw.a")).unwrap();
    c.command(place("loading2_dev")).unwrap();
    c.command(Command::CreateSeed { environment: "loading3_".into(), spec: TableSpec::named("raw.a") }).unwrap();
    c.command(place("loading3_")).unwrap();
    assert!(c.state.table_named("raw__dev.a").is_some() && c.state.table_named("raw__next.a").is_some());
    assert_eq!(c.id("raw.a"), new);
}

#[test]
fn seeds_that_were_loaded_for_nothing_go_after_a_time() {
    let mut c = chain();
    c.command(seed("loading1", "raw.a")).unwrap();
    c.at += i64::try_from(protocol::rpc::master::UNDO_TTL.as_micros()).unwrap();
    c.change(Change::ForgetRetired);
    assert!(c.state.table_named("raw__loading1.a").is_none() && c.state.seeds.is_empty());
}
