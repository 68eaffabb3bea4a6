//! The JSON of successful responses, written without an intermediate tree. Numbers are formatted as Prometheus formats them.

use crate::budget::Budget;
use crate::context::{Context, Note};
use crate::error::Result;
use crate::histograms::bins::bins;
use crate::labels::Labels;
use crate::time::{Grid, MILLISECOND};
use crate::vector::{Row, Value, Vector};
use series_model::Histogram;
use series_model::labels::EMPTY;
use std::collections::BTreeSet;

/// A response body. It holds its memory reservation until it is dropped.
#[derive(Debug)]
pub struct Document {
    text: String,
    /// The bytes of `text` that the budget knows of.
    charged: usize,
    budget: Budget,
    limit: usize,
    warnings: BTreeSet<String>,
    infos: BTreeSet<String>,
}

impl AsRef<[u8]> for Document {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Document {
    /// Begins a response whose list has at most `limit` items.
    pub fn new(budget: Budget, limit: usize, warnings: BTreeSet<String>) -> Self {
        Self { text: r#"{"status":"success","data":"#.to_owned(), charged: 0, budget, limit, warnings, infos: BTreeSet::new() }
    }

    /// Begins the response to a query, with its annotations.
    pub(crate) fn of_query(Context { budget, notes }: Context, limit: usize, mut warnings: BTreeSet<String>) -> Self {
        let (infos, others): (Vec<Note>, _) = notes.into_iter().partition(|note| note.is_info());
        warnings.extend(others.into_iter().map(Note::message));
        Self { infos: infos.into_iter().map(Note::message).collect(), ..Self::new(budget, limit, warnings) }
    }

    /// Completes the response with a list of label sets.
    pub fn with_series(mut self, series: BTreeSet<Labels>) -> Result<Self> {
        self.write_list(series, |out, labels| write_labels(out, &labels))?;
        self.close()
    }

    /// Completes the response with a list of label names or values.
    pub fn with_strings(mut self, strings: BTreeSet<String>) -> Result<Self> {
        self.write_list(strings, |out, text| write_string(out, &text))?;
        self.close()
    }

    pub(crate) fn write_text(&mut self, time: i64, text: &str) {
        self.write_single("string", time, text);
    }

    pub(crate) fn write_scalar(&mut self, time: i64, value: f64) {
        self.write_single("scalar", time, &decimal(value));
    }

    pub(crate) fn write_vector(&mut self, time: i64, rows: Vector) -> Result<()> {
        self.write_result("vector", rows.into_iter().map(|row| (row.labels, row.points)), |out, points| {
            for (_, value) in points.iter() {
                out.push_str(if points.has_histograms() { r#","histogram":"# } else { r#","value":"# });
                write_point(out, time, &value);
            }
        })
    }

    pub(crate) fn write_matrix(&mut self, grid: Grid, rows: Vector) -> Result<()> {
        self.write_result("matrix", rows.into_iter().map(|row| (row.labels, row.points)), |out, points| {
            write_series(out, points.iter().map(|(step, value)| (grid.time(step), value)));
        })
    }

    /// The steps of each row are positions in its list of times.
    pub(crate) fn write_samples(&mut self, series: Vec<(Row, Vec<i64>)>) -> Result<()> {
        self.write_result("matrix", series.into_iter().map(|(row, times)| (row.labels, (row.points, times))), |out, (points, times)| {
            write_series(out, points.iter().map(|(position, value)| (times[position], value)));
        })
    }

    pub(crate) fn close(mut self) -> Result<Self> {
        for (key, messages) in [(r#","warnings":"#, &mut self.warnings), (r#","infos":"#, &mut self.infos)] {
            if !messages.is_empty() {
                self.text.extend([key, &serde_json::Value::from_iter(std::mem::take(messages)).to_string()]);
            }
        }
        self.text.push('}');
        self.budget.resize(self.text.len())?;
        Ok(self)
    }

    fn write_single(&mut self, kind: &str, time: i64, value: &str) {
        self.text.extend([r#"{"resultType":""#, kind, r#"","result":["#]);
        write_time(&mut self.text, time);
        self.text.push(',');
        write_string(&mut self.text, value);
        self.text.push_str("]}");
    }

    fn write_result<T>(&mut self, kind: &str, series: impl Iterator<Item = (Labels, T)>, write: impl Fn(&mut String, T)) -> Result<()> {
        self.text.extend([r#"{"resultType":""#, kind, r#"","result":"#]);
        self.write_list(series, |out, (labels, values)| {
            out.push_str(r#"{"metric":"#);
            write_labels(out, &labels);
            write(out, values);
            out.push('}');
        })?;
        self.text.push('}');
        Ok(())
    }

    fn write_list<T>(&mut self, items: impl IntoIterator<Item = T>, write: impl Fn(&mut String, T)) -> Result<()> {
        self.text.push('[');
        for (index, item) in items.into_iter().enumerate() {
            if index == self.limit {
                self.warnings.insert("results truncated due to limit".into());
                break;
            }
            if index > 0 {
                self.text.push(',');
            }
            write(&mut self.text, item);
            self.budget.charge(self.text.len() - self.charged)?;
            self.charged = self.text.len();
        }
        self.text.push(']');
        Ok(())
    }
}

fn write_string(out: &mut String, text: &str) {
    if text.bytes().any(|byte| matches!(byte, ..0x20 | b'"' | b'\\')) {
        out.push_str(&serde_json::Value::from(text).to_string());
    } else {
        out.extend(["\"", text, "\""]);
    }
}

fn write_labels(out: &mut String, labels: &Labels) {
    if labels.name.is_empty() {
        return out.push_str(&labels.json);
    }
    out.push_str(r#"{"__name__":"#);
    write_string(out, &labels.name);
    out.extend([if labels.json == EMPTY { "" } else { "," }, &labels.json[1..]]);
}

fn write_series(out: &mut String, points: impl Iterator<Item = (i64, Value)> + Clone) {
    for (opening, takes_floats) in [(r#","values":["#, true), (r#","histograms":["#, false)] {
        let start = out.len();
        for (time, value) in points.clone().filter(|(_, value)| value.float().is_some() == takes_floats) {
            out.push_str(if out.len() == start { opening } else { "," });
            write_point(out, time, &value);
        }
        if out.len() > start {
            out.push(']');
        }
    }
}

fn write_point(out: &mut String, time: i64, value: &Value) {
    out.push('[');
    write_time(out, time);
    match value {
        Value::Float(value) => write_quoted(out, ",", *value),
        Value::Histogram(histogram) => write_histogram(out, histogram),
    }
    out.push(']');
}

fn write_histogram(out: &mut String, histogram: &Histogram) {
    write_quoted(out, r#",{"count":"#, histogram.count);
    write_quoted(out, r#","sum":"#, histogram.sum);
    let start = out.len();
    for bin in bins(histogram) {
        out.push_str(if out.len() == start { r#","buckets":[["# } else { ",[" });
        out.push(match bin.closed_ends() {
            (false, true) => '0',
            (true, false) => '1',
            (false, false) => '2',
            (true, true) => '3',
        });
        [bin.lower, bin.upper, bin.count].into_iter().for_each(|number| write_quoted(out, ",", number));
        out.push(']');
    }
    out.push_str(if out.len() == start { "}" } else { "]}" });
}

#[inline]
fn write_quoted(out: &mut String, prefix: &str, value: f64) {
    out.push_str(prefix);
    out.push('"');
    write_value(out, value);
    out.push('"');
}

/// Seconds, with three decimals unless they are whole.
fn write_time(out: &mut String, time: i64) {
    if time < 0 {
        out.push('-');
    }
    let (millis, mut digits) = (time.div_euclid(MILLISECOND).unsigned_abs(), itoa::Buffer::new());
    out.push_str(digits.format(millis / 1000));
    if !millis.is_multiple_of(1000) {
        out.push('.');
        out.push_str(&digits.format(1000 + millis % 1000)[1..]);
    }
}

/// The shortest digits that identify the value, with an exponent below 1e-6 and from 1e21.
fn write_value(out: &mut String, value: f64) {
    let magnitude = value.abs();
    if magnitude < 1e15 && (value as i64 as f64).to_bits() == value.to_bits() {
        out.push_str(itoa::Buffer::new().format(value as i64));
    } else if (1e-4..1e15).contains(&magnitude) {
        out.push_str(ryu::Buffer::new().format_finite(value));
    } else if magnitude != 0.0
        && !(1e-6..1e21).contains(&magnitude)
        && let Some((digits, exponent)) = ryu::Buffer::new().format(value).split_once('e')
    {
        let (sign, exponent) = exponent.strip_prefix('-').map_or(("e+", exponent), |exponent| ("e-", exponent));
        out.extend([digits, sign, if exponent.len() == 1 { "0" } else { "" }, exponent]);
    } else {
        out.push_str(&decimal(value));
    }
}

/// The label value that `count_values` gives a sample.
pub(crate) fn label_value(value: &Value) -> String {
    let histogram = match value {
        Value::Float(value) => return decimal(*value),
        Value::Histogram(histogram) => histogram,
    };
    let buckets = bins(histogram).map(|bin| {
        let (has_lower, has_upper) = bin.closed_ends();
        let (open, close) = (if has_lower { '[' } else { '(' }, if has_upper { ']' } else { ')' });
        format!(", {open}{},{}{close}:{}", decimal(bin.lower), decimal(bin.upper), decimal(bin.count))
    });
    format!("{{count:{}, sum:{}{}}}", decimal(histogram.count), decimal(histogram.sum), buckets.collect::<String>())
}

/// The same digits without an exponent, for scalars and label values.
fn decimal(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".into(),
        f64::NEG_INFINITY => "-Inf".into(),
        _ => value.to_string(),
    }
}
