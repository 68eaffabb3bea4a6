//! First compilation stage: a definition's files in, a `Draft` with rendered and parsed SQL out. It needs no input schemas.

use super::files::Project;
use crate::compile::{Draft, Planner, check_text, sql_problem, test_problem, with_expectation_columns, with_reference_columns};
use crate::definition::file_ending::{SQL, has_ending};
use crate::definition::problem::Problem;
use crate::definition::template::{Place, Renderer};
use crate::definition::{self, Defaults, Definition};

impl Project {
    /// Reads a definition and its SQL, without resolving it. `embeds` decides from both whether its tests become part of the SQL.
    pub(super) fn draft(
        &self,
        file: &str,
        yaml: &str,
        defaults: &Defaults,
        renderer: &Renderer,
        planner: &Planner,
        embeds: &dyn Fn(&Definition, &str) -> bool,
    ) -> Result<Draft, Problem> {
        let (is_literal, no_defaults) = (definition::sql_object::is_literal(file), Defaults::default());
        let defaults = if is_literal { &no_defaults } else { defaults };
        let mut definition = definition::apply_defaults(definition::parse(file, yaml)?, defaults, file, yaml)?;
        super::files::check_sql_version(definition.sql_version, file, yaml)?;
        let (sql_file, lines_before, source) = match sql_file(file, &definition.sql) {
            Some(path) => {
                let text = self.file(&path).ok_or_else(|| Problem::at_key(file, yaml, "sql", format!("sql: there is no file '{path}'")))?;
                (path, 0, text.to_owned())
            }
            None => (file.to_owned(), lines_before_inline(yaml), definition.sql.clone()),
        };
        let rendered = if is_literal { source.clone() } else { renderer.render(Place { file: &sql_file, lines_before }, &source)? };
        let wrong = |e: common::Error| sql_problem(&sql_file, yaml, file, lines_before, &e.message);
        let mut parsed = planner.read(&rendered, definition.window.is_some()).map_err(wrong)?;
        if let Some(zone) = &definition.time_zone {
            parsed = planner.read(&sql_dialect::time_zone::in_zone(&parsed.sql, zone), false).map_err(wrong)?;
        }
        derive_key(&mut definition, file, yaml)?;
        if let Some(scd2) = definition.scd2() {
            parsed = planner.read(&scd2.with_validity_columns(&parsed.sql), false).map_err(wrong)?;
        }
        if definition.is_view() && parsed.reads.contains(&definition.name) {
            return Err(Problem::at_key(file, yaml, "sql", "sql: the view reads itself, which is a cycle: read another table"));
        }
        for at in 0..definition.tests.len() {
            check_text(&definition, at, planner).map_err(|e| test_problem(file, yaml, &definition, at, &e.message))?;
        }
        let (untested, embeds_tests) = ((!definition.tests.is_empty()).then(|| parsed.sql.clone()), embeds(&definition, &source));
        // Before references, whose joins bring columns that a condition does not mean.
        if embeds_tests && let Some(sql) = with_expectation_columns(&definition, &parsed.sql) {
            parsed = planner.read(&sql, definition.window.is_some()).map_err(wrong)?;
        }
        if embeds_tests && let Some(sql) = with_reference_columns(&definition, &parsed.sql) {
            parsed = planner.read(&sql, definition.window.is_some()).map_err(wrong)?;
        }
        let views = Vec::new();
        Ok(Draft {
            file: file.into(),
            yaml: yaml.into(),
            sql_file,
            lines_before,
            source,
            parsed,
            untested,
            embeds_tests,
            totals_window: None,
            definition,
            views,
        })
    }
}

/// Sets the key that `unique_index` or the strategy `scd2` implies.
pub(super) fn derive_key(definition: &mut definition::Definition, file: &str, yaml: &str) -> Result<(), Problem> {
    if let Some(name) = &definition.unique_index {
        let is_free = definition.key.unique.is_empty() && matches!(definition.strategy, definition::StrategySpec::Replace);
        let problem =
            || Problem::at_key(file, yaml, "unique_index", "unique_index: name one of `indexes`, and remove `key.unique` and `strategy`");
        let index = definition.indexes.iter().find(|index| is_free && index.name == *name).ok_or_else(problem)?;
        definition.key.unique = index.columns.clone();
    }
    if let Some(key) = definition.scd2().map(definition::Scd2Spec::row_key) {
        definition.key = key;
    }
    Ok(())
}

/// The path of the file, if `sql` names one.
pub(super) fn sql_file(file: &str, sql: &str) -> Option<String> {
    let sql = sql.trim();
    let is_name = has_ending(sql, SQL) && !sql.contains(char::is_whitespace);
    is_name.then(|| file.rsplit_once('/').map_or_else(|| sql.to_owned(), |(folder, _)| format!("{folder}/{sql}")))
}

/// Lines of a YAML file before its inline SQL.
fn lines_before_inline(yaml: &str) -> usize {
    let Some((at, line)) = yaml.lines().enumerate().find(|(_, l)| l.starts_with("sql:")) else { return 0 };
    let block = line["sql:".len()..].trim_start().starts_with(['|', '>']);
    at + usize::from(block)
}
