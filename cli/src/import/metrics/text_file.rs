//! Reads a file in OpenMetrics or the Prometheus text format, twice: first to check every line, and then to send it.

use super::options::{MetricsArgs, TimeUnit};
use super::sink::Sink;
use anyhow::{Context, Result, ensure};
use file_reader::Input;
use series_model::{labels, matches_all};
use series_wire::exposition::{Family, Line};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};

const END_MARKER: &str = "# EOF";
const MAX_LINE_BYTES: u64 = 1 << 20;
const UNIT_ADVICE: &str = "OpenMetrics has seconds, and the Prometheus text format needs --time-unit ms";
/// Current seconds fall here if they are read as milliseconds.
const MILLIS_OF_1970: std::ops::Range<i64> = 1..365 * 86_400_000;

pub(super) struct TextFile<'a> {
    path: &'a str,
    args: &'a MetricsArgs,
}

impl<'a> TextFile<'a> {
    /// Fails unless the whole file is valid.
    pub(super) fn open(path: &'a str, args: &'a MetricsArgs) -> Result<Self> {
        let (file, mut lines, mut is_complete) = (Self { path, args }, Lines::open(path)?, false);
        let mut family = Family::default();
        while let Some((number, text)) = lines.read()? {
            family.read(text);
            is_complete = text == END_MARKER || (is_complete && text.is_empty());
            file.sample(text, &family).with_context(|| format!("'{path}': line {number}"))?;
        }
        ensure!(
            is_complete || args.time_unit.is_some(),
            "'{path}' does not end with `{END_MARKER}`, so it is cut short or is not OpenMetrics: \
             if it is complete, give the unit of its timestamps with --time-unit"
        );
        Ok(file)
    }

    pub(super) async fn copy(&self, sink: &mut Sink<'_>) -> Result<()> {
        let (mut lines, mut family) = (Lines::open(self.path)?, Family::default());
        while let Some((number, text)) = lines.read()? {
            if let Some(finished) = family.read(text) {
                sink.request.add_metadata(&finished.metadata());
            }
            if number > sink.position.lines {
                if let Some((line, millis)) = self.sample(text, &family).with_context(|| format!("'{}': line {number}", self.path))? {
                    sink.request.add_sample(&line.name, &line.labels, millis, line.value);
                }
                sink.position.lines = number;
            }
            sink.flush_if_due().await?;
        }
        sink.request.add_metadata(&family.metadata());
        Ok(())
    }

    /// The sample of a line with its time in milliseconds, if it has one that the options select.
    fn sample(&self, text: &str, family: &Family) -> Result<Option<(Line, i64)>> {
        if text.is_empty() || text.starts_with('#') {
            return Ok(None);
        }
        let mut line = Line::parse(text).context(r#"expected a line such as up{job="api"} 1 1767225600"#)?;
        if !self.args.verbatim_labels {
            family.normalize(&mut line);
        }
        let has_millis = self.args.time_unit == Some(TimeUnit::Ms);
        let micros = line.time(if has_millis { 1e3 } else { 1e6 }).context(UNIT_ADVICE)?;
        let millis = micros.context("the sample has no timestamp: write one after its value")?.div_euclid(1000);
        ensure!(
            !(has_millis && MILLIS_OF_1970.contains(&millis)),
            "the timestamp {millis} is in 1970: if it is seconds, pass --time-unit s"
        );
        let canonical = labels::canonical(line.labels.iter().chain(&self.args.labels).map(|(name, value)| (name, value)))?;
        labels::check_series(&line.name, &canonical)?;
        Ok((self.args.times().contains(&millis) && matches_all(self.args.matchers(), &line.name, &canonical)).then_some((line, millis)))
    }
}

struct Lines<'a> {
    path: &'a str,
    text: BufReader<Box<dyn Read + Send>>,
    line: Vec<u8>,
    number: u64,
}

impl<'a> Lines<'a> {
    fn open(path: &'a str) -> Result<Self> {
        let unreadable = || format!("cannot open '{path}' (a source is a file, or a URL with http:// or https://)");
        let is_regular = std::fs::metadata(path).with_context(unreadable)?.is_file();
        let advice = "name the files of a folder, and save a stream first. For the data folder of Prometheus, give that server's URL";
        ensure!(is_regular, "'{path}' is not a regular file: {advice}");
        let text = Input::file(path, File::open(path).with_context(unreadable)?).into_text()?;
        Ok(Self { path, text: BufReader::new(text), line: Vec::new(), number: 0 })
    }

    /// The number and the trimmed text of the next line.
    fn read(&mut self) -> Result<Option<(u64, &str)>> {
        self.line.clear();
        self.number += 1;
        let place = || format!("'{}': line {}", self.path, self.number);
        let length = self.text.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut self.line).with_context(place)?;
        ensure!((length as u64) < MAX_LINE_BYTES, "{} has more than {MAX_LINE_BYTES} bytes: put each sample on its own line", place());
        let text = str::from_utf8(&self.line).ok().with_context(|| format!("{} is not UTF-8: convert the file", place()))?;
        // Files that were joined can have a byte order mark each.
        let text = text.trim_start_matches('\u{feff}').trim();
        // Only a label value can hold one. In a comment, it would hide the samples that follow.
        let is_unsplit = text.rsplit('"').next().is_some_and(|end| end.contains('\r')) || (text.starts_with('#') && text.contains('\r'));
        ensure!(!is_unsplit, "{} has a carriage return: end lines with LF or CRLF", place());
        Ok((length > 0).then_some((self.number, text)))
    }
}
