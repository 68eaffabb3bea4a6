//! The Prometheus text format and OpenMetrics, as a `/metrics` route serves them.

use crate::collector::{Checked, Collector, Decoded, invalid};
use crate::error::{Result, quoted};

/// Decodes a scrape that was made at `now`, in microseconds.
///
/// `target` has labels such as `job`. As in Prometheus, a scraped label of the same name gets the prefix `exported_`.
pub fn decode(text: &str, target: &[(&str, &str)], now: i64) -> Result<Decoded> {
    let micros_per_unit = if text.trim_end().ends_with("# EOF") { 1e6 } else { 1e3 };
    let mut collector = Collector::new(0);
    for (index, text) in text.lines().map(str::trim).enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let line = Line::parse(text).ok_or_else(|| invalid(format!("{} is not a sample", quoted(text.as_bytes()))));
        let added = line.and_then(|mut line| {
            let identity = line.identify(target, &mut collector)?;
            collector.push(identity, line.timestamp.map_or(now, |time| (time * micros_per_unit).round() as i64), line.value)
        });
        if let Err(reason) = added {
            collector.rejected.add(1, || format!("line {}: {reason}", index + 1));
        }
        collector.check_limits()?;
    }
    Ok(collector.finish())
}

struct Line<'a> {
    name: &'a str,
    labels: Vec<(String, String)>,
    value: f64,
    timestamp: Option<f64>,
}

impl<'a> Line<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (name, rest) = text.split_at(text.find(['{', ' ', '\t'])?);
        let (labels, rest) = rest.trim_start().strip_prefix('{').map_or(Some((Vec::new(), rest)), labels)?;
        let before_exemplar = rest.split('#').next()?;
        let mut numbers = before_exemplar.split_whitespace().map(str::parse::<f64>);
        let (value, timestamp) = (numbers.next()?.ok()?, numbers.next().transpose().ok()?);
        (numbers.next().is_none() && timestamp.is_none_or(f64::is_finite)).then_some(Self { name, labels, value, timestamp })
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

/// Reads the labels after an opening brace, and returns the text after the closing one.
fn labels(mut text: &str) -> Option<(Vec<(String, String)>, &str)> {
    let mut labels = Vec::new();
    loop {
        text = text.trim_start_matches([',', ' ', '\t']);
        if let Some(rest) = text.strip_prefix('}') {
            return Some((labels, rest));
        }
        let (name, rest) = text.split_once('=')?;
        let (mut characters, mut value) = (rest.trim_start().strip_prefix('"')?.chars(), String::new());
        loop {
            match characters.next()? {
                '"' => break,
                '\\' => value.push(characters.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?),
                other => value.push(other),
            }
        }
        labels.push((name.trim_end().to_owned(), value));
        text = characters.as_str();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_get_the_labels_of_their_target() {
        let text = "# TYPE a counter\na_total 3 # {trace=\"x\"} 1\nb{job=\"}#\\\"\\n\",le=\"+Inf\",} -Inf 2\nc{x=1} 1\nd{} 0\n";
        for (end, time) in [("", 2000), ("# EOF\n", 2_000_000)] {
            let Decoded { batch, rejected } = decode(&format!("{text}{end}"), &[("job", "j")], 7).unwrap();
            let samples: Vec<_> = batch.iter().map(|sample| (sample.name, sample.labels, sample.time, sample.value)).collect();
            let (plain, renamed) = (r#"{"job":"j"}"#, r#"{"exported_job":"}#\"\n","job":"j","le":"+Inf"}"#);
            assert_eq!(samples, [("a_total", plain, 7, 3.0), ("b", renamed, time, f64::NEG_INFINITY), ("d", plain, 7, 0.0)]);
            assert_eq!(rejected.to_string(), r#"line 4: "c{x=1} 1" is not a sample"#);
        }
    }
}
