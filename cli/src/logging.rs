//! Logs go to stderr; `STELE_LOG` filters them (`info`, `warn,gateway=debug`).

use crate::print::escape_line;
use anyhow::{Context, Result};
use std::io::{IsTerminal, stderr};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

/// Starts logging; `default` filters if `STELE_LOG` is unset.
pub fn start(default: &str) -> Result<()> {
    let wanted = std::env::var("STELE_LOG").unwrap_or_else(|_| default.to_owned());
    let filter =
        EnvFilter::try_new(&wanted).with_context(|| format!("STELE_LOG '{wanted}': write a filter such as info or warn,gateway=debug"))?;
    tracing_subscriber::fmt()
        .fmt_fields(EscapedFields)
        .with_env_filter(filter)
        .with_writer(stderr)
        .with_ansi(stderr().is_terminal())
        .init();
    Ok(())
}

/// Formats fields as usual, but escapes control characters. An error may quote user text, which must not forge a log line.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape_line(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_without_control_characters() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().fmt_fields(EscapedFields).with_ansi(false).with_writer(log.reopen().unwrap()).finish();
        tracing::subscriber::with_default(subscriber, || tracing::warn!(error = %"a\nb\x1b[2J", "run of {}", "\u{202e}"));
        let line = std::fs::read_to_string(log.path()).unwrap();
        assert!(line.ends_with("run of \\u202e error=a\\u000ab\\u001b[2J\n"), "{line}");
    }
}
