//! Jinja templating for SQL: renders variables and macros when a project is compiled.
//!
//! `{{ var.name }}` is a variable from `stele.yaml`. Files in `macros/` are imported by name, as in `{% from "sessions.jinja"
//! import gap %}`.
//!
//! The window bounds and the run time are unknown at compile time. They are opaque values that render to SQL placeholders, so
//! arithmetic on them must be written in SQL.

mod hints;
mod limits;

use super::problem::Problem;
use minijinja::value::{Object, ObjectRepr, Serde};
use minijinja::{Environment, ErrorKind, UndefinedBehavior, Value};
use sql_dialect::parse::{RUN_TIME, WINDOW_END, WINDOW_START};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// What templates may use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Templates {
    /// By name.
    pub variables: BTreeMap<String, serde_json::Value>,
    /// Text by file name within `macros/`.
    pub macros: BTreeMap<String, String>,
}

/// Where a text comes from, for messages.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    /// Its file.
    pub file: &'a str,
    /// Lines of that file before its first.
    pub lines_before: usize,
}

/// A value that is known only when a run starts.
#[derive(Debug)]
struct Opaque(&'static str);

impl Object for Opaque {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// Renders SQL. Macros are parsed once.
#[derive(Debug)]
pub struct Renderer {
    templates: Templates,
    env: Environment<'static>,
    /// What is wrong with macro files, by name.
    broken: BTreeMap<String, Problem>,
    context: Value,
}

impl Renderer {
    /// A renderer with these variables and macros.
    #[must_use]
    pub fn new(templates: Templates) -> Self {
        let mut env = Environment::new();
        env.set_undefined_behavior(UndefinedBehavior::Strict);
        env.set_auto_escape_callback(|_| minijinja::AutoEscape::None);
        env.set_fuel(Some(limits::MAX_INSTRUCTIONS));
        let mut broken = BTreeMap::new();
        for (name, source) in &templates.macros {
            let place = Place { file: &format!("macros/{name}"), lines_before: 0 };
            let added = check_tags(place, source)
                .and_then(|()| env.add_template_owned(name.clone(), source.clone()).map_err(|e| problem(place, source, &e)));
            if let Err(problem) = added {
                broken.insert(name.clone(), problem);
            }
        }
        let window =
            Value::from_pairs([("start", Value::from_object(Opaque(WINDOW_START))), ("end", Value::from_object(Opaque(WINDOW_END)))]);
        let context = minijinja::context! {
            var => Value::from(Serde(&templates.variables)),
            window => window,
            run_time => Value::from_object(Opaque(RUN_TIME)),
        };
        Self { templates, env, broken, context }
    }

    /// Whether it renders with these.
    #[must_use]
    pub fn is_of(&self, templates: &Templates) -> bool {
        self.templates == *templates
    }

    /// Renders one SQL text.
    ///
    /// # Errors
    /// What the template asks for and cannot have, with its line.
    pub fn render(&self, place: Place<'_>, text: &str) -> Result<String, Problem> {
        if !["{{", "{%", "{#"].iter().any(|mark| text.contains(mark)) {
            return Ok(text.strip_suffix('\n').unwrap_or(text).to_owned());
        }
        check_tags(place, text)?;
        let mut output = limits::Output::default();
        let template = self.env.template_from_named_str(MAIN_TEMPLATE, text).map_err(|e| self.fault(place, text, &e))?;
        template.render_captured_to(&self.context, &mut output).map_err(|e| self.fault(place, text, &e))?;
        let rendered = output.into_string();
        check_placeholders(place, &rendered)?;
        Ok(rendered)
    }

    fn fault(&self, place: Place<'_>, text: &str, error: &minijinja::Error) -> Problem {
        if error.kind() == ErrorKind::TemplateNotFound
            && let Some((_, problem)) = self.broken.iter().find(|(name, _)| error.to_string().contains(name.as_str()))
        {
            return problem.clone();
        }
        match error.name() {
            Some(name) if name != MAIN_TEMPLATE => {
                let source = self.templates.macros.get(name).map_or("", String::as_str);
                problem(Place { file: &format!("macros/{name}"), lines_before: 0 }, source, error)
            }
            _ => problem(place, text, error),
        }
    }
}

/// The template name of the SQL being rendered. It is not a file name, so it cannot collide with a macro file.
const MAIN_TEMPLATE: &str = "<sql>";

fn problem(place: Place<'_>, text: &str, error: &minijinja::Error) -> Problem {
    let mut message = error.detail().map_or_else(|| error.kind().to_string(), str::to_owned);
    match error.kind() {
        ErrorKind::InvalidOperation => message.push_str(
            ": window.start, window.end and run_time are not known in templates; write their arithmetic in SQL, as in {{ window.start }} - interval '1 day'",
        ),
        ErrorKind::UndefinedError => message = "an undefined name: variables are {{ var.name }}, from stele.yaml".into(),
        ErrorKind::OutOfFuel => message = limits::too_many_instructions(),
        ErrorKind::WriteFailure => message = limits::too_much_output(),
        _ => {}
    }
    if let Some(hint) = hints::dbt_function(error) {
        message = format!("{message}: {hint}");
    }
    let is_limit = matches!(error.kind(), ErrorKind::OutOfFuel | ErrorKind::WriteFailure);
    let mut line = error.line();
    if !is_limit && let Some((tag_line, hint)) = hints::misplaced_tag(text, error) {
        (line, message) = (Some(tag_line), format!("{message}; {hint}"));
    }
    let line = line.map_or(0, |l| place.lines_before + l);
    Problem { file: place.file.into(), line, column: 0, message: format!("template: {message}") }
}

fn check_tags(place: Place<'_>, text: &str) -> Result<(), Problem> {
    limits::check_tags(text).map_err(|(line, message)| Problem {
        file: place.file.into(),
        line: place.lines_before + line,
        column: 0,
        message: format!("template: {message}"),
    })
}

/// A placeholder inside of quotes would be text: refused, as it cannot be meant.
fn check_placeholders(place: Place<'_>, sql: &str) -> Result<(), Problem> {
    for name in [WINDOW_START, WINDOW_END, RUN_TIME] {
        for (at, _) in sql.match_indices(name) {
            let before = &sql[..at];
            if before.ends_with(['\'', '"']) {
                let line = place.lines_before + before.matches('\n').count() + 1;
                let message = format!("'{}' in quotes is text: write it without quotes, it is a timestamp", name[1..].replace('_', "."));
                return Err(Problem { file: place.file.into(), line, column: 0, message });
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(text: &str) -> Result<String, Problem> {
        let templates = Templates {
            variables: BTreeMap::from([("gap".into(), serde_json::json!(30))]),
            macros: BTreeMap::from([("m.jinja".into(), "{% macro gap(c) %}{{ c }} + interval '{{ 30 }} minutes'{% endmacro %}".into())]),
        };
        Renderer::new(templates).render(Place { file: "derived/x.yaml", lines_before: 4 }, text)
    }

    #[test]
    fn variables_and_macros_render() {
        assert_eq!(render("select {{ var.gap }}\n").unwrap(), "select 30");
        assert_eq!(render("{% from \"m.jinja\" import gap %}select {{ gap('at') }}").unwrap(), "select at + interval '30 minutes'");
    }

    #[test]
    fn window_ends_are_opaque_placeholders() {
        let sql = render("where at >= {{ window.start }} and at < {{ window.end }} - interval '1 day'").unwrap();
        assert_eq!(sql, "where at >= $window_start and at < $window_end - interval '1 day'");
    }

    #[test]
    fn arithmetic_on_a_window_end_in_a_template_is_refused_with_a_hint() {
        for text in ["\n{{ window.start - 1 }}", "\n{{ window.end + 5 }}", "\n{{ run_time * 2 }}"] {
            let e = render(text).unwrap_err();
            assert!(e.message.contains("in SQL") && e.line == 6, "{e}");
        }
        let e = render("at >= '{{ window.start }}'").unwrap_err();
        assert!(e.message.contains("without quotes") && e.line == 5, "{e}");
    }

    #[test]
    fn endless_loops_huge_output_and_long_expressions_are_refused() {
        let loops = format!("{}{}", "{% for i in range(99999) %}".repeat(3), "{% endfor %}".repeat(3));
        let sum = format!("\n{{{{ '}}}}' ~ {} }}}}", ["1"; 100_000].join("+"));
        for (text, said) in [
            (loops.as_str(), "instructions"),
            ("{% for i in range(9999) %}{{ 'x' * 9999 }}{% endfor %}", "16 MiB"),
            (&sum, "1000 operators"),
        ] {
            let e = render(text).unwrap_err();
            assert!(e.message.contains(said), "{e}");
        }
        assert_eq!(render(&sum).unwrap_err().line, 6);
    }

    #[test]
    fn long_lists_and_loops_over_many_columns_render() {
        let list = format!("{{{{ [{}] | length }}}}", ["-1"; 20_000].join(","));
        assert_eq!(render(&list).unwrap(), "20000");
        let columns = render("{% for i in range(10000) %}sum(c{{ i }}){% if not loop.last %},{% endif %}{% endfor %}").unwrap();
        assert_eq!(columns.split(',').count(), 10_000);
    }

    #[test]
    fn an_error_in_a_comment_or_a_string_literal_names_the_remedy() {
        let (comment, literal) = (["SQL comment", "{# … #}"], ["string literal", "{% raw %}"]);
        for (text, line, said) in [
            ("select 1\n-- once: {{ pick(\n--   days = 7) }}\n", 6, comment),
            ("select 'é' /* a /* b */\n{{ gone }} */", 6, comment),
            ("select {{ var.gap }} -- it's {% if %}", 5, comment),
            ("select '{{'\nfrom raw.events\n", 5, literal),
            ("select 1, -- it's\n'it''s {{1,2},{3,4}}'", 6, literal),
            ("select '{% raw %}{{{% endraw %}',\n'{#'\nfrom raw.events", 6, literal),
        ] {
            let e = render(text).unwrap_err();
            assert!(said.iter().all(|part| e.message.contains(part)) && e.line == line, "{text}: {e}");
        }
        assert_eq!(render("select '{% raw %}{{{% endraw %}'{# {{ pick( #}").unwrap(), "select '{{'");
    }

    #[test]
    fn an_error_outside_of_comments_and_string_literals_has_no_such_hint() {
        for text in ["-- a\n{{ f() }}", "/* a */ '--' {{ f() }}", "'{{ var.gap }}' {{ f() }}", "{# ' #}{{ \"'\" }} {{ f() }}"] {
            assert_eq!(render(text).unwrap_err().message, "template: f is unknown", "{text}");
        }
    }

    #[test]
    fn a_dbt_function_is_refused_with_its_replacement() {
        for (text, said) in [
            ("select * from {{ ref('x') }}", "dataset.name"),
            ("select * from {{ source('raw', 'x') }}", "dataset.name"),
            ("{{ config(materialized='table') }}", "YAML"),
            ("-- from {{ ref('x') }}", "{# … #}"),
        ] {
            let e = render(text).unwrap_err();
            assert!(e.message.contains(said) && e.message.contains("stele import dbt"), "{text}: {e}");
        }
    }

    #[test]
    fn an_undefined_name_is_refused() {
        assert!(render("{{ var.gapp }}").unwrap_err().message.contains("undefined"));
        assert!(render("{{ this }}").unwrap_err().message.contains("undefined"));
        assert!(render("{% if %}").unwrap_err().line == 5);
    }
}
