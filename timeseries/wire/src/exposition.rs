//! The Prometheus text format and OpenMetrics, as a `/metrics` route serves them.

use crate::collector::{Checked, Collector, Decoded, check_time, invalid};
use crate::error::{Result, quoted};
use crate::metadata::Metadata;
use series_model::NAME_LABEL;

const BLANKS: [char; 2] = [' ', '\t'];

/// Decodes a scrape that was made at `now`, in microseconds.
///
/// `target` has labels such as `job`. As in Prometheus, a scraped label of the same name gets the prefix `exported_`.
pub fn decode(text: &str, target: &[(&str, &str)], now: i64) -> Result<Decoded> {
    let micros_per_unit = if text.trim_end().ends_with("# EOF") { 1e6 } else { 1e3 };
    let mut collector = Collector::new(0);
    for (index, text) in text.lines().map(str::trim).enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let added = Line::parse(text).and_then(|mut line| {
            let identity = line.identify(target, &mut collector)?;
            collector.push(identity, line.time(micros_per_unit)?.unwrap_or(now), line.value)
        });
        if let Err(reason) = added {
            collector.rejected.add(1, || format!("line {}: {reason}", index + 1));
        }
        collector.check_limits()?;
    }
    Ok(collector.finish())
}

/// A line with a sample.
#[derive(Debug)]
pub struct Line {
    /// The metric name.
    pub name: String,
    /// The other labels, in the order of the line.
    pub labels: Vec<(String, String)>,
    /// The value.
    pub value: f64,
    /// In seconds in OpenMetrics, and in milliseconds in the Prometheus text format.
    pub timestamp: Option<f64>,
}

impl Line {
    /// Parses a trimmed line that is not a comment. An exemplar is ignored.
    pub fn parse(text: &str) -> Checked<Self> {
        Self::parse_parts(text).ok_or_else(|| invalid(format!("{} is not a sample", quoted(text.as_bytes()))))
    }

    fn parse_parts(text: &str) -> Option<Self> {
        let (name, rest) = if text.starts_with('{') { (String::new(), text) } else { name(text)? };
        let mut line = Self { name, labels: Vec::new(), value: 0.0, timestamp: None };
        let rest = match rest.trim_start_matches(BLANKS).strip_prefix('{') {
            Some(labels) => line.read_labels(labels)?,
            None => rest.strip_prefix(BLANKS)?,
        };
        let before_exemplar = rest.split('#').next()?;
        let mut numbers = before_exemplar.split_ascii_whitespace().map(str::parse::<f64>);
        (line.value, line.timestamp) = (numbers.next()?.ok()?, numbers.next().transpose().ok()?);
        (numbers.next().is_none() && line.timestamp.is_none_or(f64::is_finite)).then_some(line)
    }

    /// Reads the labels after an opening brace, and returns the text after the closing one. The metric name may be among them.
    fn read_labels<'t>(&mut self, mut text: &'t str) -> Option<&'t str> {
        loop {
            text = text.trim_start_matches([',', ' ', '\t']);
            if let Some(rest) = text.strip_prefix('}') {
                return Some(rest);
            }
            let (label, rest) = name(text)?;
            let (label, (value, rest)) = match rest.trim_start_matches(BLANKS).strip_prefix('=') {
                Some(value) => (label, string(value.trim_start_matches(BLANKS))?),
                None if text.starts_with('"') => (NAME_LABEL.to_owned(), (label, rest)),
                None => return None,
            };
            if label == NAME_LABEL && self.name.is_empty() {
                self.name = value;
            } else {
                self.labels.push((label, value));
            }
            text = rest;
        }
    }

    /// The time in microseconds, if the line has one.
    pub fn time(&self, micros_per_unit: f64) -> Checked<Option<i64>> {
        let micros = self.timestamp.map(|time| (time * micros_per_unit).round() as i64);
        micros.map_or(Ok(()), check_time).map(|()| micros)
    }

    fn identify(&mut self, target: &[(&str, &str)], collector: &mut Collector<'_>) -> Checked<(u32, u32)> {
        for (name, _) in self.labels.iter_mut().filter(|label| target.iter().any(|own| own.0 == label.0)) {
            name.insert_str(0, "exported_");
        }
        let all = self.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).chain(target.iter().copied());
        let mut pairs: Vec<_> = all.map(|(name, value)| (name.as_bytes(), value.as_bytes())).collect();
        Ok((collector.builder.name(self.name.as_bytes())?, collector.builder.label_set(&mut pairs)?))
    }
}

/// The metadata in the comments of a text. The lines of one metric follow each other.
#[derive(Debug, Default)]
pub struct Family {
    name: String,
    kind: String,
    help: String,
    unit: String,
}

impl Family {
    /// Reads a `# TYPE`, `# HELP` or `# UNIT` line, and ignores other comments. Returns the previous metric if the line begins another.
    pub fn read(&mut self, comment: &str) -> Option<Self> {
        let (keyword, rest) = comment.strip_prefix('#')?.trim_start().split_once(BLANKS)?;
        let position = ["TYPE", "HELP", "UNIT"].iter().position(|known| *known == keyword)?;
        let (name, text) = name(rest.trim_start())?;
        let previous = (name != self.name).then(|| std::mem::replace(self, Self { name, ..Self::default() }));
        *[&mut self.kind, &mut self.help, &mut self.unit][position] = unescape(text.trim(), None)?.0;
        previous
    }

    /// Rewrites the `le` of a histogram or the `quantile` of a summary as Prometheus 3 stores it, such as `1` as `1.0`.
    pub fn normalize(&self, line: &mut Line) {
        let numeric = match self.kind.as_str() {
            "histogram" => "le",
            "summary" => "quantile",
            _ => return,
        };
        for (_, value) in line.labels.iter_mut().filter(|(name, _)| name == numeric) {
            if let Some(canonical) = canonical_number(value) {
                *value = canonical;
            }
        }
    }

    /// The metadata so far. Its name is empty before the first line.
    pub fn metadata(&self) -> Metadata<'_> {
        Metadata { name: &self.name, kind: &self.kind, help: &self.help, unit: &self.unit }
    }
}

/// The canonical form of OpenMetrics: Go's shortest `%g`, with `.0` after an integer. `None` if the text is no float.
fn canonical_number(text: &str) -> Option<String> {
    let number: f64 = text.parse().ok()?;
    if number.is_nan() {
        return Some("NaN".to_owned());
    }
    if number.is_infinite() {
        let has_overflowed = text.contains(|c: char| c.is_ascii_digit());
        return (!has_overflowed).then(|| if number > 0.0 { "+Inf" } else { "-Inf" }.to_owned());
    }
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e')?;
    Some(match exponent.parse::<i32>().ok()? {
        _ if number == 0.0 => "0.0".to_owned(),
        -4..6 if number.fract() == 0.0 => format!("{number}.0"),
        -4..6 => number.to_string(),
        exponent => format!("{digits}e{exponent:+03}"),
    })
}

/// Reads a bare or a quoted name, and returns the text after it.
fn name(text: &str) -> Option<(String, &str)> {
    let length = text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"_:.".contains(byte)).count();
    if length == 0 || text.as_bytes()[0].is_ascii_digit() { string(text) } else { Some((text[..length].to_owned(), &text[length..])) }
}

fn string(text: &str) -> Option<(String, &str)> {
    unescape(text.strip_prefix('"')?, Some('"'))
}

/// Reads up to the character `end`, or to the end of the text. An unknown escape keeps its backslash, as in Prometheus.
fn unescape(text: &str, end: Option<char>) -> Option<(String, &str)> {
    let (mut characters, mut value) = (text.chars(), String::new());
    loop {
        match characters.next() {
            next if next == end => return Some((value, characters.as_str())),
            Some('\\') => match characters.next().unwrap_or('\\') {
                'n' => value.push('\n'),
                escaped @ ('"' | '\\') => value.push(escaped),
                other => value.extend(['\\', other]),
            },
            next => value.push(next?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_get_the_labels_of_their_target() {
        let text = "# TYPE a counter\na_total 3 # {trace=\"x\"} 1\nb{job=\"}#\\\"\\n\",le=\"+Inf\",} -Inf 2\nc{x=1} 1\nd{} 0\n";
        for (end, time) in [("", 2000), ("# EOF\n", 2_000_000)] {
            let Decoded { batch, rejected, .. } = decode(&format!("{text}{end}"), &[("job", "j")], 7).unwrap();
            let samples: Vec<_> = batch.iter().map(|sample| (sample.name, sample.labels, sample.time, sample.value)).collect();
            let (plain, renamed) = (r#"{"job":"j"}"#, r#"{"exported_job":"}#\"\n","job":"j","le":"+Inf"}"#);
            assert_eq!(samples, [("a_total", plain, 7, 3.0), ("b", renamed, time, f64::NEG_INFINITY), ("d", plain, 7, 0.0)]);
            assert_eq!(rejected.to_string(), r#"line 4: "c{x=1} 1" is not a sample"#);
        }
    }
}
