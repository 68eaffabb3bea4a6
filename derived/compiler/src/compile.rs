//! Compiler for one definition: the definition and the schemas of its inputs in, an [`Artifact`] out.
//!
//! - `session`: parses and plans SQL with DataFusion. `pruning`: removes the columns that nothing reads.
//! - `check`: rejects non-deterministic functions, and warns about order-dependent results.
//! - `output`, `column_type`: the columns and the row key of the target table.
//! - `inputs`, `columns`, `keys`: the time range and columns read of each input, and whether its changes can be traced.
//! - `append`, `self_reference`: rules for append tables without windows, and for tables that read themselves.
//! - `deltas`: whether a definition has a delta plan.
//! - `view`: rules for views. `lifetime_totals`: the rewrite of `expired: keep`.
//! - `expectations`, `references`: data tests that need a query. `embedded_tests`: when they are part of the SQL.
//! - `privacy`: propagation of privacy tags.
//! - `fingerprint`, `structure`, `additive`: detect whether a change alters the table's rows.

mod additive;
mod append;
mod check;
mod column_type;
mod columns;
mod deltas;
mod embedded_tests;
mod expectations;
mod fingerprint;
mod inputs;
mod keys;
mod lifetime_totals;
mod output;
mod privacy;
mod pruning;
mod references;
mod self_reference;
mod session;
mod structure;
mod view;

pub use column_type::stored_type;
pub use deltas::delta_support;
pub use lifetime_totals::{MIN_TOTALS_WINDOW, TOTALS_WINDOW_COLUMN};
pub use output::TIE_PART;
pub use session::NewSession;

pub(crate) use additive::keeps_rows;
pub(crate) use embedded_tests::{has_same_embedded_tests, tests_unpublished_column};
pub(crate) use expectations::{check_text, with_expectation_columns};
pub(crate) use privacy::{Tags, declared};
pub(crate) use references::{check_targets, with_reference_columns};
pub(crate) use session::{ParsedSql, Planner};

use crate::analysis::bounds::{BoundsRequest, Reach, reaches};
use crate::analysis::lineage::{self, ColumnRef, Lineage};
use crate::artifact::{Artifact, DeltaSupport, FORMAT, OutputWindow, REVISION, RefreshMode, Strategy, Timing};
use crate::definition::Expired;
use crate::definition::problem::{KeyError, Problem};
use crate::definition::{Definition, Late, Meaning, StrategySpec};
use crate::time::window::WindowSpec;
use crate::time::window::Windows;
use common::schema::{Table, TableSpec};
use common::time::{Micros, parse_duration};
use common::value::ValueType;
use output::Column;
use session::Plans;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A table that definitions may read, with the properties that compilation depends on.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct InputTable {
    pub table: Table,
    /// A definition makes it.
    pub derived: bool,
    /// How it is cut in time.
    pub windows: Option<Windows>,
    /// Privacy tags of its columns.
    pub tags: Tags,
    /// How far behind its owner says that it may be.
    pub freshness: Option<Duration>,
    /// It has no windows and is only ever appended to.
    pub appended: bool,
}

impl InputTable {
    /// Whether its rows never change: a source that is declared so, or a derived table that is appended to.
    fn is_appended(&self) -> bool {
        if self.derived { self.appended } else { self.table.spec.append_only }
    }
}

/// A definition that is parsed and rendered, but not yet resolved against its inputs.
#[derive(Clone, Debug)]
pub(crate) struct Draft {
    pub file: String,
    pub yaml: String,
    pub definition: Definition,
    /// The file of the SQL: the definition's own if it is inline.
    pub sql_file: String,
    /// Lines of that file before the SQL.
    pub lines_before: usize,
    /// The SQL as written.
    pub source: String,
    pub parsed: ParsedSql,
    /// The SQL without what is asked for tests, if the definition has `tests`.
    pub untested: Option<String>,
    /// Whether `parsed` has the columns of [`embedded_tests`].
    pub embeds_tests: bool,
    /// The windows of the deployed lifetime totals, which a new retention must not change.
    pub totals_window: Option<WindowSpec>,
    /// The views that have been inlined into the SQL.
    pub views: Vec<String>,
}

/// The number of retries of a failed run, if the definition sets none.
const DEFAULT_RETRIES: u32 = 3;

impl Draft {
    /// Resolves it against the tables that it reads.
    ///
    /// # Errors
    /// What is wrong, with its place.
    pub fn compile(&self, planner: &Planner, known: &BTreeMap<String, Arc<InputTable>>) -> Result<(Artifact, Tags), Problem> {
        self.check_tests(planner)?;
        let keeps_totals = self.definition.expired == Some(Expired::Keep);
        let resolved = if keeps_totals { self.resolve_totals(planner, known) } else { self.resolve(planner, known) };
        resolved.map_err(|(key, message)| match key {
            "sql" => sql_problem(&self.sql_file, &self.yaml, &self.file, self.lines_before, &message),
            key => Problem::at_key(&self.file, &self.yaml, key, message),
        })
    }

    /// Resolves each of its `tests` alone, so that what is wrong with one is not blamed on the SQL.
    fn check_tests(&self, planner: &Planner) -> Result<(), Problem> {
        let Some(sql) = &self.untested else { return Ok(()) };
        let own = planner.read(sql, self.definition.window.is_some()).and_then(|parsed| planner.plan(&parsed));
        let sound = own.and_then(|plans| check::determinism(&plans.analyzed));
        sound.map_err(|e| sql_problem(&self.sql_file, &self.yaml, &self.file, self.lines_before, &e.message))?;
        for at in 0..self.definition.tests.len() {
            let checked = expectations::check_resolved(&self.definition, at, sql, planner);
            checked.map_err(|e| test_problem(&self.file, &self.yaml, &self.definition, at, &e.message))?;
        }
        Ok(())
    }

    fn resolve_totals(&self, planner: &Planner, known: &BTreeMap<String, Arc<InputTable>>) -> Result<(Artifact, Tags), KeyError> {
        let refused = |why: &str| ("expired", format!("expired: keep: {why}"));
        planner.plan(&self.parsed).map_err(|e| ("sql", e.message))?;
        let input = self.parsed.reads.first().and_then(|name| known.get(name)).ok_or_else(|| refused(lifetime_totals::SHAPE))?;
        if input.derived && input.windows.is_none() {
            return Err(refused(&format!("rows that leave {} count as deleted, so read the table whose rows expire", input.table.name)));
        }
        let lifetime_totals::Totals { definition, parsed, counts } =
            lifetime_totals::rewrite(&self.definition, &self.parsed, planner, &input.table, self.totals_window.as_ref())
                .map_err(|why| refused(&why))?;
        let (mut artifact, tags) = Self { definition, parsed, ..self.clone() }.resolve(planner, known)?;
        if !artifact.inputs.iter().all(|input| input.reach.is_bounded()) {
            return Err(refused(lifetime_totals::SHAPE));
        }
        artifact.warnings.extend(lifetime_totals::movable_time_warning(&input.table).filter(|_| !input.derived));
        Ok((Artifact { counts, ..artifact }, tags))
    }

    fn resolve(&self, planner: &Planner, known: &BTreeMap<String, Arc<InputTable>>) -> Result<(Artifact, Tags), KeyError> {
        let definition = &self.definition;
        self.check_meaning()?;
        references::check(definition, known)?;
        let reads: Vec<&InputTable> = self.parsed.reads.iter().filter_map(|name| known.get(name).map(Arc::as_ref)).collect();
        let in_sql = |e: common::Error| ("sql", e.message);
        let plans = planner.plan(&self.parsed).map_err(in_sql)?;
        if let Some(sql) = sql_dialect::resolve::with_exact_integers(&self.parsed.sql, &plans.planned, definition.sql_types) {
            let parsed = planner.read(&sql, definition.window.is_some()).map_err(in_sql)?;
            return Self { parsed, ..self.clone() }.resolve(planner, known);
        }
        let is_literal = crate::definition::sql_object::is_literal(&self.file);
        if !(is_literal && definition.is_view()) {
            check::determinism(&plans.analyzed).map_err(in_sql)?;
        }
        let plans = if definition.is_view() {
            view::described(planner, &self.parsed.sql, plans, definition.sql_types).map_err(in_sql)?
        } else {
            plans
        };
        let columns = output::columns(definition, plans.analyzed.schema())?;
        let (mut spec, merge) = output::table(definition, &columns)?;
        output::keep_presentation(definition, &plans, &mut spec);
        let window = self.window(&columns)?;
        let found = self.reaches(planner, &plans, &columns, window.as_ref(), &reads, &spec)?;
        let driver = match (&definition.strategy, &window) {
            (StrategySpec::Append, None) => {
                append::check_key(&spec, &definition.key.unique)?;
                Some(append::driver(&planner.optimized(&plans).map_err(in_sql)?, &reads)?)
            }
            _ => None,
        };
        let mut inputs = inputs::all(definition, window.as_ref(), &reads, found)?;
        if let Some(driver) = &driver {
            inputs::of_appended(driver, &mut inputs);
        }
        if definition.is_view() {
            view::ignore_changes(&mut inputs);
        } else if definition.scd2().is_some() {
            inputs::of_scd2(&mut inputs);
        }
        let lineage = lineage::of(&plans.analyzed);
        columns::note(&plans.pruned, &lineage, &mut inputs);
        self.check_start(window.as_ref(), &inputs)?;
        self_reference::check_reach(&definition.name, window.as_ref(), &inputs)?;
        let strategy = match (&definition.strategy, merge) {
            (_, Some(rules)) => Strategy::Merge(rules),
            (StrategySpec::Append, _) => Strategy::Append { late: definition.late.unwrap_or(Late::Repair) },
            (StrategySpec::Scd2(spec), _) => Strategy::Scd2(spec.clone()),
            _ if definition.is_view() => Strategy::View,
            _ => Strategy::Replace,
        };
        let keys: Vec<_> = reads.iter().map(|k| k.table.key.iter().filter(|p| !p.hidden).map(|p| p.name.clone()).collect()).collect();
        let mut warnings = check::warnings(&plans.analyzed, &keys);
        warnings.extend(inputs::warnings(window.as_ref(), &inputs));
        warnings.extend(inputs::expiry(window.as_ref(), definition.eager, &inputs, &reads));
        if window.is_some() {
            warnings.extend(inputs::expired_rows(&inputs, &reads));
        }
        let timing = timing(definition);
        if let Some(schedule) = timing.schedule.as_ref().filter(|schedule| schedule.is_impossible()) {
            return Err(("schedule", format!("schedule: '{}' matches no date: correct its day or its month", schedule.text)));
        }
        warnings.extend(inputs::staleness(timing.freshness, &reads));
        let (tags, more) = privacy::tags(definition, &published(&spec, &columns, &lineage), &reads, is_literal || definition.is_view())?;
        warnings.extend(more);
        warnings.extend(output::test_warnings(definition, &columns));
        let tags_of = |c: &Column| tags.get(&c.name).into_iter().flat_map(BTreeMap::keys).cloned().collect();
        let column_tags = columns.iter().map(tags_of).collect();
        let deciding = fingerprint::deciding(&plans);
        let tests = output::tests(definition, &columns, self.embeds_tests)?;
        let uses_run_time = self.parsed.uses_run_time && !definition.is_view();
        let mut artifact = Artifact {
            format: FORMAT,
            revision: REVISION,
            name: definition.name.clone(),
            renamed_from: definition.renamed_from.clone(),
            file: self.file.clone(),
            yaml: self.yaml.clone(),
            source: self.source.clone(),
            sql: self.parsed.sql.clone(),
            sql_version: sql_dialect::SQL_VERSION,
            difference: None,
            spec,
            columns: output::outputs(&columns, lineage.columns, column_tags),
            inputs,
            strategy,
            refresh: definition.refresh,
            expired: definition.expired,
            counts: Vec::new(),
            window,
            unique: match &definition.strategy {
                StrategySpec::Merge(m) => m.key.clone(),
                _ => definition.key.unique.clone(),
            },
            tests,
            timing,
            uses_run_time,
            views: self.views.clone(),
            driver,
            owner: definition.owner.clone(),
            tags: definition.tags.clone(),
            column_descriptions: descriptions(definition),
            untagged: definition.untag.iter().map(|u| (u.column.clone(), u.reason.clone())).collect(),
            conditions: lineage.conditions,
            fingerprint: String::new(),
            compiled_fingerprint: None,
            structure: None,
            warnings,
            earlier: None,
            trial: None,
        };
        if artifact.expired == Some(Expired::Drop) && !artifact.follows_expiry() {
            return Err((
                "expired",
                "expired: drop has no effect on windows and appended rows: remove it, and limit windows with `keep`".into(),
            ));
        }
        fingerprint::set(&mut artifact, deciding).map_err(in_sql)?;
        if artifact.refresh == RefreshMode::Incremental {
            let inputs: Vec<_> = reads.iter().map(|input| &input.table).collect();
            if let DeltaSupport::Impossible(why) = deltas::analyze(planner, &artifact, &inputs).map_err(in_sql)? {
                if why == deltas::MAP_CAST {
                    return Err(("sql", format!("sql: {why}")));
                }
                return Err(("refresh", format!("refresh: the table cannot be incremental, as {why}: change that, or write `auto`")));
            }
        }
        Ok((artifact, tags))
    }

    /// Window ends and their meaning go together.
    fn check_meaning(&self) -> Result<(), KeyError> {
        let per_window = self.definition.meaning == Meaning::PerWindow;
        let needs_schedule = self.parsed.uses_run_time && !self.definition.is_view();
        if needs_schedule && self.definition.schedule.is_none() {
            return Err((
                "sql",
                "the SQL uses the time of its run (now(), current_date, run_time), which is the scheduled time: write a schedule, as in \
                 schedule: every 1h, or schedule: on_data for the time of each run"
                    .into(),
            ));
        }
        match (self.parsed.uses_window, self.definition.window.is_some(), per_window) {
            (true, false, _) => {
                Err(("sql", "the SQL uses window.start or window.end, but the table has no window: add window and time_column".into()))
            }
            (true, true, false) => Err((
                "meaning",
                "the SQL uses window.start or window.end (now() and current_date are window.end): write meaning: per_window; the table is then the union of its windows".into(),
            )),
            (false, _, true) => {
                Err(("meaning", "meaning: per_window has no effect, as the SQL uses neither window.start nor window.end: remove it, or write them as {{ window.start }}".into()))
            }
            _ => Ok(()),
        }
    }

    fn window(&self, columns: &[Column]) -> Result<Option<OutputWindow>, KeyError> {
        let (Some(spec), Some(time_column)) = (&self.definition.window, &self.definition.time_column) else { return Ok(None) };
        let windows = Windows::try_from(spec.clone()).map_err(|e| ("window", e))?;
        let date = output::find("time_column", "time_column", time_column, columns)?.ty == ValueType::Date;
        if date && windows.is_below_a_day() {
            return Err((
                "window",
                format!("window: '{time_column}' is a date, windows of '{}' are shorter: use day, or a timestamp", spec.every),
            ));
        }
        let start = self.definition.start.as_deref().map(|text| start(text, &windows)).transpose()?;
        let per_window = self.definition.meaning == Meaning::PerWindow;
        let keep = self.definition.keep.as_deref().and_then(|text| parse_duration(text).ok());
        Ok(Some(OutputWindow { windows, time_column: time_column.clone(), date, per_window, start, keep }))
    }

    fn reaches(
        &self,
        planner: &Planner,
        plans: &Plans,
        columns: &[Column],
        window: Option<&OutputWindow>,
        reads: &[&InputTable],
        spec: &TableSpec,
    ) -> Result<BTreeMap<String, (Reach, String)>, KeyError> {
        let tables = reads.iter().map(|k| &k.table);
        let optimized = || planner.optimized(plans).map_err(|e| ("sql", e.message));
        let Some(window) = window else {
            let mut found = BTreeMap::new();
            if let Some(key) = self.key_positions(columns, spec).filter(|_| self.definition.scd2().is_none()) {
                keys::add(&mut found, &optimized()?, keys::TraceTarget::Keys(&key), tables);
            }
            return Ok(found);
        };
        let time_column = columns.iter().position(|c| c.name == window.time_column).unwrap_or_default();
        let mut found = self.time_bounds(plans, time_column, window, reads);
        let is_bounded = |k: &&InputTable| found.get(&k.table.name).is_some_and(|(reach, _)| reach.is_bounded());
        if !window.per_window && !reads.iter().all(is_bounded) {
            keys::add(&mut found, &optimized()?, keys::TraceTarget::Windows(time_column), tables);
        }
        Ok(found)
    }

    /// Where the columns of the row key are, if no two rows can share one. Equal intervals can be different keys, so they are not traced.
    fn key_positions(&self, columns: &[Column], spec: &TableSpec) -> Option<Vec<usize>> {
        spec.unsalted_key().map(|p| columns.iter().position(|c| c.name == p.name && c.ty != ValueType::Interval)).collect()
    }

    fn time_bounds(
        &self,
        plans: &Plans,
        time_column: usize,
        window: &OutputWindow,
        reads: &[&InputTable],
    ) -> BTreeMap<String, (Reach, String)> {
        let time = |k: &&InputTable| Some((k.table.name.clone(), k.table.time_column.clone()?));
        let times: Vec<_> = reads.iter().filter_map(time).collect();
        reaches(&BoundsRequest {
            plan: &plans.analyzed,
            times: &times.iter().map(|(table, column)| (table.as_str(), column.as_str())).collect(),
            time_column,
            date: window.date,
            per_window: window.per_window,
        })
    }

    fn check_start(&self, window: Option<&OutputWindow>, inputs: &[crate::artifact::Input]) -> Result<(), KeyError> {
        let unknown =
            window.is_some_and(|w| w.start.is_none()) && inputs.iter().all(|i| i.time.is_none() || i.name == self.definition.name);
        if unknown {
            return Err((
                "window",
                "window: no input has a time column, so the first window cannot be inferred: write start, as in start: 2026-01-01".into(),
            ));
        }
        Ok(())
    }
}

/// A start as written: a date is midnight of the windows' zone.
fn start(text: &str, windows: &Windows) -> Result<Micros, KeyError> {
    let at = Micros::parse(text).map_err(|e| ("start", format!("start: {e}")))?;
    Ok(if text.trim().len() == "2026-01-01".len() { windows.instant(at) } else { at })
}

/// The columns that readers see, with what they are made of.
fn published<'a>(spec: &TableSpec, columns: &'a [Column], lineage: &'a Lineage) -> Vec<(&'a str, &'a [ColumnRef])> {
    let is_there = |name: &str| spec.key.iter().any(|p| p.name == name) || spec.columns.iter().any(|c| c.name == name);
    let all = columns.iter().zip(&lineage.columns).map(|(c, from)| (c.name.as_str(), from.as_slice()));
    all.filter(|(name, _)| is_there(name)).collect()
}

fn timing(d: &Definition) -> Timing {
    let duration = |text: &Option<String>| -> Option<Duration> { parse_duration(text.as_deref()?).ok() };
    Timing {
        eager: d.eager,
        consistency: d.consistency.unwrap_or_default(),
        target_lag: duration(&d.target_lag),
        min_interval: duration(&d.min_interval),
        repair_interval: duration(&d.repair_interval),
        retries: d.retries.unwrap_or(DEFAULT_RETRIES),
        timeout: duration(&d.timeout),
        memory: d.memory.as_deref().and_then(|text| crate::definition::memory(text).ok()),
        distribute: d.distribute,
        freshness: duration(&d.freshness),
        // Checked when the definition was read.
        schedule: crate::definition::schedule(d).ok().flatten(),
        pod: d.resources.as_ref().map(crate::definition::Resources::compiled),
    }
}

fn descriptions(d: &Definition) -> Vec<(String, String)> {
    d.columns.iter().filter_map(|(name, rule)| Some((name.clone(), rule.description.clone()?))).collect()
}

/// A problem with one of a definition's `tests`, by its number.
pub(crate) fn test_problem(file: &str, yaml: &str, definition: &Definition, at: usize, message: &str) -> Problem {
    let number = at.to_string();
    Problem::at_path(file, yaml, &["tests", number.as_str(), "expect"], format!("tests: {}: {message}", definition.tests[at].name))
}

/// A problem with SQL, at the place that the parser names.
pub(crate) fn sql_problem(sql_file: &str, yaml: &str, file: &str, lines_before: usize, message: &str) -> Problem {
    match sql_dialect::parse::line_and_column(message) {
        // In a YAML block the column is off by its indentation, so only the line is named.
        Some((line, column)) => {
            let column = if sql_file == file { 0 } else { column };
            Problem { file: sql_file.into(), line: lines_before + line, column, message: format!("sql: {message}") }
        }
        None if sql_file == file => Problem::at_key(file, yaml, "sql", format!("sql: {message}")),
        None => Problem::in_file(sql_file, format!("sql: {message}")),
    }
}
