//! Definition parser: YAML text in, a validated `Definition` out. Checks that need the SQL are in `crate::compile`.

use super::placement::{Defaults, Placement, RunnerKind};
use super::problem::{KeyError, Problem};
use super::unsupported::unsupported_key;
use super::yaml;
use super::{Definition, StrategySpec};
use crate::time::schedule::Schedule;
use bytesize::ByteSize;
use serde_json::Value;

/// The lowest `memory` limit. A run's process uses about 100 MB before it reads a row.
const MIN_MEMORY_BYTES: u64 = 256 << 20;

/// The keys that have an effect on a view.
const VIEW_KEYS: [&str; 11] =
    ["name", "kind", "renamed_from", "description", "owner", "tags", "columns", "purpose", "sql", "sql_version", "sql_types"];

/// Reads one definition.
///
/// # Errors
/// What is wrong, with line and column.
pub fn parse(file: &str, text: &str) -> Result<Definition, Problem> {
    let definition: Definition = match yaml::read(file, text) {
        Ok(definition) => definition,
        Err(problem) => return Err(refused(file, text).unwrap_or(problem)),
    };
    if definition.is_view() {
        check_view(&definition, file, text)?;
    }
    check(&definition).map_err(|(key, message)| Problem::at_key(file, text, key, message))?;
    if let Some(resources) = &definition.resources {
        resources.check(file, text, &["resources"])?;
    }
    Ok(definition)
}

/// Rejects the keys that concern stored rows or runs.
fn check_view(view: &Definition, file: &str, text: &str) -> Result<(), Problem> {
    let no_effect = |key: &str, what: &str| {
        Problem::at_key(file, text, key, format!("{what}: a view stores no rows and is not run: remove it, or remove `kind: view`"))
    };
    let document = yaml::parse(file, text)?;
    let mut keys = document.as_object().into_iter().flat_map(|map| map.keys()).map(String::as_str);
    if let Some(key) = keys.find(|key| !VIEW_KEYS.contains(key)) {
        return Err(no_effect(key, key));
    }
    for (column, rule) in &view.columns {
        let properties = [("type", rule.ty.is_some()), ("tags", !rule.tags.is_empty()), ("tests", !rule.tests.is_empty())];
        if let Some((property, _)) = properties.into_iter().find(|(_, is_set)| *is_set) {
            return Err(no_effect("columns", &format!("columns: {column}: {property}")));
        }
    }
    Ok(())
}

/// Fills in `runner` and `resources` from the project's defaults. Afterwards, `resources` is set exactly if the table has a pod.
pub(crate) fn apply_defaults(definition: Definition, defaults: &Defaults, file: &str, text: &str) -> Result<Definition, Problem> {
    if definition.is_view() {
        return Ok(definition);
    }
    let own = Placement { runner: definition.runner, resources: definition.resources.clone() };
    let Some(resources) = defaults.resolve(file, &own) else {
        return match own.resources {
            Some(_) => Err(Problem::at_key(file, text, "resources", "resources: they have an effect only with `runner: pod`")),
            None => Ok(definition),
        };
    };
    if let Some(run) = definition.memory.as_deref().filter(|run| memory(run).is_ok_and(|bytes| resources.has_less_memory_than(bytes))) {
        let pod = resources.compiled().memory.unwrap_or_default();
        let message = format!("memory: {run} is more than the pod's {pod}: lower it, or raise `memory` in `resources`");
        return Err(Problem::at_key(file, text, "memory", message));
    }
    Ok(Definition { runner: Some(RunnerKind::Pod), resources: Some(resources), ..definition })
}

/// Why what is no definition would not be one even if the rest of it were right.
fn refused(file: &str, text: &str) -> Option<Problem> {
    let keys = yaml::parse(file, text).ok()?;
    let Value::Object(keys) = &keys else {
        return Some(Problem::in_file(file, "a definition is a map of keys: name, strategy, sql and so on"));
    };
    let known = keys.keys().map(String::as_str).find_map(|key| Some((key, unsupported_key(key)?)));
    known.map(|(key, why)| Problem::at_key(file, text, key, format!("{key}: {why}")))
}

/// What can be said without the SQL.
fn check(d: &Definition) -> Result<(), KeyError> {
    common::schema::check_table_name(&d.name).map_err(|e| ("name", format!("name: {e}")))?;
    if let Some(old) = &d.renamed_from {
        common::schema::check_table_name(old).map_err(|e| ("renamed_from", format!("renamed_from: {e}")))?;
    }
    schedule(d).map_err(|e| ("schedule", format!("schedule: {e}")))?;
    for (key, value) in [
        ("min_interval", &d.min_interval),
        ("repair_interval", &d.repair_interval),
        ("timeout", &d.timeout),
        ("freshness", &d.freshness),
        ("keep", &d.keep),
    ] {
        value.as_deref().map_or(Ok(()), |v| common::time::parse_duration(v).map(|_| ())).map_err(|e| (key, format!("{key}: {e}")))?;
    }
    d.memory.as_deref().map_or(Ok(0), memory).map_err(|e| ("memory", format!("memory: {e}")))?;
    if let Some(start) = &d.start {
        common::time::Micros::parse(start).map_err(|e| ("start", format!("start: {e}")))?;
    }
    check_time_zone(d).map_err(|e| ("time_zone", format!("time_zone: {e}")))?;
    check_target_lag(d).map_err(|e| ("target_lag", format!("target_lag: {e}")))?;
    check_references(d)?;
    check_window(d)?;
    check_strategy(d)?;
    check_tags(d)?;
    check_inputs(d)
}

fn check_time_zone(d: &Definition) -> Result<(), String> {
    let Some(zone) = &d.time_zone else { return Ok(()) };
    if d.is_view() || d.window.is_some() || d.expired == Some(super::Expired::Keep) {
        return Err("a view, and a table with `window` or `expired: keep`, has none: write AT TIME ZONE in the SQL".into());
    }
    sql_dialect::client::SessionZone::parse(zone).map(drop).map_err(|e| e.message)
}

fn check_target_lag(d: &Definition) -> Result<(), String> {
    /// Tablets keep expired rows for a view twice as long.
    const MAX_HOURS: u64 = 12;
    let parse = |text: &Option<String>| text.as_deref().map(common::time::parse_duration).transpose().map_err(|e| e.to_string());
    match (parse(&d.target_lag)?, parse(&d.freshness)?) {
        (Some(lag), _) if lag.as_secs() > MAX_HOURS * 3600 => Err(format!("the maximum is {MAX_HOURS}h: use `schedule` for rarer runs")),
        (Some(_), _)
            if d.schedule.as_deref().is_some_and(|text| !matches!(crate::time::schedule::Schedule::parse(text, "UTC"), Ok(None))) =>
        {
            Err("a table with a `schedule` runs at its times: remove one of the two".into())
        }
        (Some(lag), Some(freshness)) if freshness < lag => Err("it exceeds `freshness`, so the table would be stale: raise that".into()),
        _ => Ok(()),
    }
}

/// Bytes that a run may take.
pub(crate) fn memory(text: &str) -> Result<u64, String> {
    let bytes = text.parse::<ByteSize>().map_err(|_| format!("'{text}' is not a size: write 512MiB or 2GiB"))?.as_u64();
    if bytes < MIN_MEMORY_BYTES {
        return Err(format!(
            "{text} is less than a run's process needs to start: write {} or more",
            ByteSize::b(MIN_MEMORY_BYTES).display().iec()
        ));
    }
    Ok(bytes)
}

/// The times at which its work may start, by the clock of its windows; `None`: at any time.
pub(crate) fn schedule(d: &Definition) -> Result<Option<Schedule>, String> {
    let zone = d.window.as_ref().map_or("UTC", |w| w.zone.as_str());
    d.schedule.as_deref().map_or(Ok(None), |text| Schedule::parse(text, zone))
}

fn check_window(d: &Definition) -> Result<(), KeyError> {
    if let Some(window) = &d.window {
        crate::time::window::Windows::try_from(window.clone()).map_err(|e| ("window", format!("window: {e}")))?;
        if d.time_column.is_none() {
            return Err(("window", "window: also write time_column, the output column that assigns each row to a window".into()));
        }
        return Ok(());
    }
    let without_effect = [
        ("start", d.start.is_some()),
        ("keep", d.keep.is_some()),
        ("meaning", d.meaning == super::Meaning::PerWindow),
        ("eager", d.eager),
        ("repair_interval", d.repair_interval.is_some()),
    ];
    match without_effect.into_iter().find(|(_, set)| *set) {
        Some((key, _)) => Err((key, format!("{key}: it has an effect only on tables with a window"))),
        None => Ok(()),
    }
}

fn check_strategy(d: &Definition) -> Result<(), KeyError> {
    if d.late.is_some() && d.strategy != StrategySpec::Append {
        return Err(("late", "late: it has an effect only with strategy append".into()));
    }
    match &d.strategy {
        StrategySpec::Scd2(spec) => spec.validate(d),
        StrategySpec::Merge(_) if d.keep.is_some() => {
            Err(("keep", "keep: merged rows belong to no window, so they have no age: remove keep".into()))
        }
        StrategySpec::Append if d.window.is_none() && d.late.is_some() => {
            Err(("late", "late: it has an effect only on tables with a window: without one, rows are appended as they come".into()))
        }
        StrategySpec::Append if d.window.is_none() && !d.refresh.is_auto() => {
            Err(("refresh", "refresh: without a window, each new row is appended once and never recomputed: remove refresh".into()))
        }
        StrategySpec::Append if d.eager => Err(("eager", "eager: an appended window is first written when it is complete".into())),
        StrategySpec::Merge(m) if !fits_merge(&d.key, &m.key) => {
            Err(("key", "key: a merge table's row key is that of strategy.merge: name the same columns, or leave key out".into()))
        }
        StrategySpec::Merge(m) if m.key.is_empty() => Err(("strategy", "strategy: merge needs a key of at least one column".into())),
        StrategySpec::Merge(m) => match m.columns.iter().find(|(_, rule)| rule.needs_order() && m.order_by.is_none()) {
            Some((column, rule)) => {
                let rule = format!("{rule:?}").to_lowercase();
                Err(("strategy", format!("strategy: column '{column}' merges by {rule}, which needs order_by")))
            }
            None => Ok(()),
        },
        _ => Ok(()),
    }
}

fn check_references(d: &Definition) -> Result<(), KeyError> {
    for (column, test) in d.columns.iter().flat_map(|(column, rule)| rule.tests.iter().map(move |test| (column, test))) {
        let super::ColumnTest::References(to) = test else { continue };
        let wrong = |why: String| ("columns", format!("columns: {column}: references: {why}"));
        common::schema::check_table_name(&to.table).map_err(wrong)?;
        if to.column.as_deref().unwrap_or(column).contains('"') || column.contains('"') {
            return Err(wrong("a column's name must not contain double quotes".into()));
        }
    }
    Ok(())
}

fn check_tags(d: &Definition) -> Result<(), KeyError> {
    for untag in &d.untag {
        if untag.reason.trim().is_empty() {
            return Err(("untag", format!("untag: {}: give a reason for dropping the tags", untag.column)));
        }
    }
    Ok(())
}

/// Whether the row key, if one is given, has exactly the columns of the merge key.
fn fits_merge(key: &super::KeySpec, merge: &[String]) -> bool {
    let sorted = |names: &mut dyn Iterator<Item = &String>| {
        let mut names: Vec<_> = names.map(|n| n.split_whitespace().next().unwrap_or_default().to_owned()).collect();
        names.sort();
        names
    };
    let merge = sorted(&mut merge.iter());
    // What is wrong with a salt is told where the key is made.
    let (_, words) = key.parts().unwrap_or_default();
    let (parts, unique) = (sorted(&mut words.iter()), sorted(&mut key.unique.iter()));
    (parts.is_empty() || parts == merge) && (unique.is_empty() || unique == merge)
}

fn check_inputs(d: &Definition) -> Result<(), KeyError> {
    for (name, rule) in &d.inputs {
        for (key, value) in [("back", &rule.back), ("ahead", &rule.ahead)] {
            let ok = value.as_deref().map_or(Ok(()), |v| common::time::parse_duration(v).map(|_| ()));
            ok.map_err(|e| ("inputs", format!("inputs: {name}: {key}: {e}")))?;
        }
        let by_time = rule.back.is_some() || rule.ahead.is_some() || rule.need.is_some_and(|need| need != super::Need::Latest);
        if d.window.is_none() && by_time {
            let message = format!("inputs: {name}: back, ahead, and need other than latest, have an effect only on tables with a window");
            return Err(("inputs", message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::fold::Rule;

    const WHOLE: &str = "name: game.revenue_daily
description: revenue
owner: games
tags: [finance]
columns: {device: {description: the device, type: string, tests: [not_null, {accepted_values: [ios, android]}]}}
strategy: replace
window: {every: day, zone: UTC}
time_column: day
start: 2026-01-01
schedule: on_data
repair_interval: 5m
key: {partition: [device], cluster: [day desc], unique: [device, day]}
inputs:
  raw.game_events: {need: complete, back: 0s, ahead: 0s}
  core.users: {need: latest, on_change: ignore}
freshness: 2h
retries: 3
timeout: 10m
memory: 2GiB
sql: revenue_daily.sql
";

    fn with(more: &str) -> Result<Definition, Problem> {
        parse("derived/x.yaml", &format!("name: a.b\nsql: select 1\n{more}"))
    }

    #[test]
    fn the_documented_form_is_read() {
        let d = parse("f.yaml", WHOLE).unwrap();
        assert_eq!(d.strategy, StrategySpec::Replace);
        assert_eq!(d.columns["device"].tests.len(), 2);
        assert_eq!(d.inputs["core.users"].on_change, Some(super::super::OnChange::Ignore));
        let merge = with("strategy: {merge: {key: [user_id], order_by: at, columns: {first_at: min, device: latest}}}").unwrap();
        let StrategySpec::Merge(merge) = merge.strategy else { panic!("{merge:?}") };
        assert_eq!((merge.columns["first_at"], merge.columns["device"]), (Rule::Min, Rule::Latest));
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_place() {
        let e = with("windoww: {every: day}").unwrap_err().to_string();
        assert!(e.starts_with("derived/x.yaml:3:1: ") && e.contains("windoww") && e.contains("window"), "{e}");
        let e = with("key: {partition: [a], clusters: [b]}").unwrap_err().to_string();
        assert!(e.starts_with("derived/x.yaml:3:") && e.contains("clusters"), "{e}");
        let e = with("strategy: {replce: {}}").unwrap_err().to_string();
        assert!(e.contains("replce") && e.contains("merge"), "{e}");
    }

    #[test]
    fn a_key_whose_effect_is_not_built_is_refused_never_ignored() {
        for (text, says) in [
            ("keep: 30 days", "only on tables with a window"),
            ("keep: for ever", "not a duration"),
            ("memory: much", "not a size"),
            ("memory: 1MB", "256.0 MiB or more"),
            ("access: [team]", "privacy"),
            ("schedule: hourly", "on_data"),
            ("strategy: append\nlate: ignore", "only on tables with a window"),
            ("late: ignore", "only with strategy append"),
            ("eager: true", "window"),
            ("inputs: {raw.x: {need: last_complete}}", "only on tables with a window"),
            ("target_lag: 1d", "the maximum is 12h"),
            ("min_interval: soon", "not a duration"),
            ("window: {every: fortnight}\ntime_column: day", "every 'fortnight'"),
            ("window: {every: day}", "time_column"),
            ("strategy: {merge: {key: [a], columns: {b: latest}}}", "order_by"),
            ("strategy: {merge: {key: [a], columns: {b: min}}}\nkey: {partition: [b]}", "leave key out"),
        ] {
            let e = with(text).unwrap_err();
            assert!(e.message.contains(says), "{text}: {e}");
            assert!(e.line >= 3, "{text}: {e}");
        }
    }

    #[test]
    fn broken_yaml_names_its_place() {
        let e = parse("f.yaml", "name: a.b\n  sql: x\n").unwrap_err();
        assert_eq!(e.line, 2, "{e}");
        assert!(parse("f.yaml", "- a\n").unwrap_err().message.contains("map of keys"));
    }
}
