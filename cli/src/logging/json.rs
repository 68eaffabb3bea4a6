//! The JSON log format: an event goes in, and one JSON object on one line comes out.

use crate::print::escape_line;
use serde_json::{Map, Value, json};
use std::fmt;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::FmtContext;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::registry::LookupSpan;

/// Formats the events of a process with this role.
#[derive(Clone, Debug)]
pub struct JsonFormat {
    pub role: String,
}

impl JsonFormat {
    /// A log line without its line end.
    pub fn line(&self, level: Level, target: &str, message: &str, fields: &Map<String, Value>) -> String {
        let mut timestamp = String::new();
        // Writing to a string cannot fail.
        let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
        let mut line = json!({
            "timestamp": timestamp,
            "level": level.as_str(),
            "target": target,
            "message": message,
            "fields": fields,
            "role": self.role,
        });
        if let Some(trace_id) = protocol::rpc::trace_context::trace_id() {
            line["trace_id"] = trace_id.into();
        }
        // JSON itself escapes only the C0 controls.
        escape_line(&line.to_string()).into_owned()
    }
}

impl<S, N> FormatEvent<S, N> for JsonFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut recorded = Recorded::default();
        event.record(&mut recorded);
        let target = recorded.target.as_deref().unwrap_or(event.metadata().target());
        writeln!(writer, "{}", self.line(*event.metadata().level(), target, &recorded.message, &recorded.fields))
    }
}

/// The fields of an event.
#[derive(Default)]
struct Recorded {
    message: String,
    /// The target of a record of the `log` crate, which arrives as a field.
    target: Option<String>,
    fields: Map<String, Value>,
}

impl Recorded {
    fn add(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(text)) => self.message = text,
            ("log.target", Value::String(text)) => self.target = Some(text),
            (name, _) if name.starts_with("log.") => {}
            (name, value) => {
                self.fields.insert(name.to_owned(), value);
            }
        }
    }
}

impl Visit for Recorded {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_json_line_with_typed_fields_and_no_raw_control_characters() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let format = JsonFormat { role: "gateway".into() };
        let subscriber = tracing_subscriber::fmt().event_format(format).with_writer(log.reopen().unwrap()).finish();
        let hostile = "a\"\n\x1b[2J\u{9b}\u{202e}";
        tracing::subscriber::with_default(subscriber, || tracing::warn!(target: "t", error = %hostile, rows = 3, role = true, "run {}", 7));
        let text = std::fs::read_to_string(log.path()).unwrap();
        assert!(text.strip_suffix('\n').unwrap().chars().all(|c| c == ' ' || c.is_ascii_graphic()), "{text}");
        let mut line: Value = serde_json::from_str(&text).unwrap();
        assert!(line.as_object_mut().unwrap().remove("timestamp").unwrap().as_str().unwrap().ends_with('Z'));
        let fields = json!({ "error": hostile, "rows": 3, "role": true });
        assert_eq!(line, json!({ "level": "WARN", "target": "t", "message": "run 7", "fields": fields, "role": "gateway" }));
    }
}
