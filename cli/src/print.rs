//! Terminal output: tables aligned by display width, and readable durations, counts and windows.

mod escape;

pub use escape::{StreamEscaper, escape, escape_line};

use anyhow::{Context, Result};
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{IntervalMonthDayNanoType, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::fmt::Write;
use std::time::Duration;
use unicode_width::UnicodeWidthStr;

/// Text in rows and columns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grid {
    /// Headings, with whether the column is aligned right.
    pub columns: Vec<(String, bool)>,
    /// One cell a column; `None` is null.
    pub rows: Vec<Vec<Option<String>>>,
}

impl Grid {
    /// An empty grid; a heading that begins with `>` is aligned right.
    pub fn with(headings: &[&str]) -> Self {
        let column = |h: &&str| (h.trim_start_matches('>').to_owned(), h.starts_with('>'));
        Self { columns: headings.iter().map(column).collect(), rows: Vec::new() }
    }

    /// Adds a row.
    pub fn push(&mut self, cells: Vec<String>) {
        self.rows.push(cells.into_iter().map(Some).collect());
    }

    /// From the Arrow IPC stream of a query's answer.
    pub fn from_ipc(body: &[u8]) -> Result<Self> {
        let reader = StreamReader::try_new(body, None).context("the response is not an Arrow stream")?;
        let mut grid = Self { columns: headings(&reader.schema()), rows: Vec::new() };
        for batch in reader {
            grid.add(&batch.context("the response was interrupted")?)?;
        }
        Ok(grid)
    }

    /// From JSON objects; the first row's members give the columns, later ones are added.
    pub fn from_json(rows: &[serde_json::Map<String, Value>]) -> Self {
        let mut grid = Self::default();
        for name in rows.iter().flat_map(|row| row.keys()) {
            if !grid.columns.iter().any(|(n, _)| n == name) {
                let number = rows.iter().filter_map(|row| row.get(name)).all(|v| v.is_number() || v.is_null());
                grid.columns.push((name.clone(), number));
            }
        }
        grid.rows = rows.iter().map(|row| grid.columns.iter().map(|(name, _)| row.get(name).and_then(json_text)).collect()).collect();
        grid
    }

    /// From one JSON object a line, like [`Self::from_json`]. Numbers keep the digits that they were sent with.
    pub fn from_ndjson(body: &[u8]) -> Result<Self> {
        let lines = || body.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let rows: Vec<_> = lines().map(serde_json::from_slice).collect::<Result<_, _>>().context("a row is not a JSON object")?;
        let mut grid = Self::from_json(&rows);
        for (cells, line) in grid.rows.iter_mut().zip(lines()) {
            let members: HashMap<String, Box<RawValue>> = serde_json::from_slice(line)?;
            for ((name, _), cell) in grid.columns.iter().zip(cells) {
                if let Some(raw) = members.get(name).filter(|raw| cell.is_some() && !raw.get().starts_with('"')) {
                    *cell = Some(raw.get().to_owned());
                }
            }
        }
        Ok(grid)
    }

    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let options = FormatOptions::default().with_null("null");
        let columns: Vec<_> = batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options)).collect::<Result<_, _>>()?;
        for i in 0..batch.num_rows() {
            let cell = |(array, text): (&arrow::array::ArrayRef, &ArrayFormatter<'_>)| {
                let is_null = array.is_null(i) || array.data_type().is_null();
                (!is_null).then(|| interval_text(array, i).unwrap_or_else(|| text.value(i).to_string()))
            };
            self.rows.push(batch.columns().iter().zip(&columns).map(cell).collect());
        }
        Ok(())
    }

    /// Renders the headings, a rule and the rows. Each cell is truncated to `max_width` terminal columns.
    pub fn render(&self, indent: &str, max_width: usize) -> String {
        let cells: Vec<Vec<String>> = self.rows.iter().map(|row| row.iter().map(|c| truncate(c.as_deref(), max_width)).collect()).collect();
        let width = |i: usize, heading: &str| cells.iter().map(|row| row[i].width()).chain([heading.width()]).max().unwrap_or(0);
        let headings: Vec<_> = self.columns.iter().map(|(h, _)| truncate(Some(h), usize::MAX)).collect();
        let widths: Vec<_> = headings.iter().enumerate().map(|(i, h)| width(i, h)).collect();
        let mut out = String::new();
        let rule: Vec<_> = widths.iter().map(|w| "─".repeat(*w)).collect();
        for row in [&headings, &rule].into_iter().chain(&cells) {
            self.line(indent, row, &widths, &mut out);
        }
        out
    }

    /// Renders each row as a block with one line per column.
    pub fn render_expanded(&self) -> String {
        let record = |(number, row): (usize, &Vec<Option<String>>)| {
            let mut grid = Self::with(&[&format!("row {number}"), ""]);
            grid.rows = self.columns.iter().zip(row).map(|((name, _), cell)| vec![Some(name.clone()), cell.clone()]).collect();
            grid.render("", usize::MAX)
        };
        (1..).zip(&self.rows).map(record).collect::<Vec<_>>().join("\n")
    }

    fn line(&self, indent: &str, cells: &[String], widths: &[usize], out: &mut String) {
        let mut line = indent.to_owned();
        for ((cell, width), (_, right)) in cells.iter().zip(widths).zip(&self.columns) {
            let pad = " ".repeat(width.saturating_sub(cell.width()));
            // Writing to a string cannot fail.
            let _ = if *right { write!(line, "{pad}{cell}  ") } else { write!(line, "{cell}{pad}  ") };
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
}

fn headings(schema: &SchemaRef) -> Vec<(String, bool)> {
    schema.fields().iter().map(|f| (f.name().clone(), f.data_type().is_numeric())).collect()
}

/// ISO 8601, as in the other formats; `None` if the array holds no intervals.
pub fn interval_text(array: &arrow::array::ArrayRef, row: usize) -> Option<String> {
    let parts = array.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(row);
    Some(common::value::Value::Interval { months: parts.months, days: parts.days, micros: parts.nanoseconds / 1_000 }.to_text())
}

fn json_text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(s) => Some(s.clone()),
        other => Some(other.to_string()),
    }
}

/// Replaces control characters, which would break the layout, and truncates a wide cell with `…`.
fn truncate(cell: Option<&str>, max_width: usize) -> String {
    let text: String = cell.unwrap_or("·").chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let text = escape_line(&text).into_owned();
    if text.width() <= max_width {
        return text;
    }
    // Prefixes are measured as a whole, because the width of an emoji sequence is not the sum of its characters' widths.
    let boundaries: Vec<usize> = text.char_indices().map(|(at, _)| at).collect();
    let fitting = boundaries.partition_point(|at| text[..*at].width() < max_width);
    format!("{}…", &text[..boundaries[fitting.saturating_sub(1)]])
}

/// `3.1 ms`, `4.20 s`, `2 min 5 s`.
pub fn time(d: Duration) -> String {
    match d.as_secs_f64() {
        s if s < 1.0 => format!("{:.1} ms", s * 1e3),
        s if s < 120.0 => format!("{s:.2} s"),
        s => format!("{} min {} s", s as u64 / 60, s as u64 % 60),
    }
}

/// `1 row`, `12,345 rows`.
pub fn count(n: u64, what: &str) -> String {
    format!("{} {what}{}", indicatif::HumanCount(n), if n == 1 { "" } else { "s" })
}

/// Windows as gateways write them: `2026-01-01 … 2026-01-03, …`; nothing for a table without windows.
pub fn windows(value: &Value) -> String {
    let end = |at: &Value| at.as_str().map_or_else(String::new, |t| t.strip_suffix("T00:00:00Z").unwrap_or(t).to_owned());
    let range = |r: &Value| Some((end(r.get(0)?), end(r.get(1)?)));
    let ranges = value.as_array().into_iter().flatten().filter_map(range).filter(|(s, e)| !s.is_empty() || !e.is_empty());
    ranges.map(|(start, end)| format!("{start} … {end}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_long_cells_cut() {
        let mut grid = Grid::with(&["name", ">n"]);
        grid.push(vec!["é".into(), "5".into()]);
        grid.push(vec!["a very long name".into(), "1234".into()]);
        grid.rows.push(vec![None, Some("x\ny".into())]);
        let lines: Vec<_> = grid.render(" ", 8).lines().map(str::to_owned).collect();
        assert_eq!(lines, [" name         n", " ────────  ────", " é            5", " a very …  1234", " ·          x y"]);
    }

    #[test]
    fn wide_and_combining_characters_are_aligned_by_display_width() {
        let mut grid = Grid::with(&["名前", ">n"]);
        for name in ["東京都", "🎉", "\u{2764}\u{fe0f}", "👩\u{200d}💻", "e\u{301}", "大阪府大阪市"] {
            grid.push(vec![name.into(), "1".into()]);
        }
        let expected = [
            "名前    n",
            "──────  ─",
            "東京都  1",
            "🎉      1",
            "\u{2764}\u{fe0f}      1",
            "👩\u{200d}💻      1",
            "e\u{301}       1",
            "大阪…   1",
        ];
        assert_eq!(grid.render("", 6).lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn json_rows_give_the_union_of_their_members() {
        let rows: Vec<serde_json::Map<_, _>> = serde_json::from_str(r#"[{"a": 1}, {"a": 2, "b": {"c": null}}]"#).unwrap();
        let grid = Grid::from_json(&rows);
        assert_eq!(grid.columns, [("a".into(), true), ("b".into(), false)]);
        assert_eq!(grid.rows[0], [Some("1".into()), None]);
        assert_eq!(grid.rows[1][1].as_deref(), Some(r#"{"c":null}"#));
    }

    #[test]
    fn decimals_in_json_rows_are_not_rounded() {
        let grid = Grid::from_ndjson(b"{\"a\":12345678901234567890.10,\"b\":\"x\",\"c\":null}\n").unwrap();
        assert_eq!(grid.rows, [[Some("12345678901234567890.10".to_owned()), Some("x".to_owned()), None]]);
    }

    #[test]
    fn times_and_counts_are_short() {
        assert_eq!(time(Duration::from_micros(3_140)), "3.1 ms");
        assert_eq!(time(Duration::from_secs(125)), "2 min 5 s");
        assert_eq!([count(1, "row"), count(12_345, "row")], ["1 row", "12,345 rows"]);
    }
}
