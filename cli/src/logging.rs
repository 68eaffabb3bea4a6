//! Logging to stderr, filtered by `STELE_LOG` (such as `info` or `warn,gateway=debug`).
//!
//! Log targets are module paths. Some targets also have an alias, so that existing filters keep working.

use crate::print::escape_line;
use anyhow::{Context, Result};
use std::io::{IsTerminal, stderr};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

/// Log target aliases: a directive for the first target, or for a module below it, also applies to the second.
///
/// General aliases come first, because a later directive replaces an earlier one for the same target.
const TARGET_ALIASES: [(&str, &str); 10] = [
    ("gateway", "runner"),
    ("gateway", "query"),
    ("gateway", "cluster_client"),
    ("common", "protocol"),
    ("gateway::runner", "runner"),
    ("gateway::sql", "query"),
    ("gateway::cluster", "cluster_client"),
    ("gateway::rows", "cluster_client::rows"),
    ("common::surroundings", "protocol::runtime"),
    ("storage::log", "storage::wal"),
];

/// Adds a directive for each alias in `filter`. The user's own directives come last, so that they win.
fn expand_aliases(filter: &str) -> String {
    let aliased = TARGET_ALIASES.iter().flat_map(|(alias, target)| {
        filter.split(',').filter_map(move |directive| {
            let rest = directive.trim().strip_prefix(*alias)?;
            let is_match = rest.is_empty() || rest.starts_with(['=', '[']) || rest.starts_with("::");
            is_match.then(|| format!("{target}{rest}"))
        })
    });
    aliased.chain([filter.to_owned()]).collect::<Vec<_>>().join(",")
}

/// Starts logging. `default` is the filter if `STELE_LOG` is unset.
pub fn start(default: &str) -> Result<()> {
    let directives = std::env::var("STELE_LOG").unwrap_or_else(|_| default.to_owned());
    let filter = EnvFilter::try_new(expand_aliases(&directives))
        .with_context(|| format!("STELE_LOG '{directives}': write a filter such as info or warn,gateway=debug"))?;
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

    /// The most verbose level that `filter` enables for each of a few targets.
    fn levels(filter: &str) -> String {
        macro_rules! level {
            ($target:literal) => {
                if tracing::enabled!(target: $target, tracing::Level::DEBUG) {
                    "debug"
                } else if tracing::enabled!(target: $target, tracing::Level::INFO) {
                    "info"
                } else {
                    "-"
                }
            };
        }
        let subscriber = tracing_subscriber::fmt().with_env_filter(EnvFilter::try_new(expand_aliases(filter)).unwrap()).finish();
        tracing::subscriber::with_default(subscriber, || {
            let levels = [
                level!("gateway::rest"),
                level!("runner::execute::executor"),
                level!("query::table"),
                level!("cluster_client::router"),
                level!("protocol::rpc"),
                level!("storage::wal::object"),
            ];
            levels.join(" ")
        })
    }

    #[test]
    fn directives_apply_to_their_aliases_unless_the_target_has_its_own() {
        for (filter, expected) in [
            ("info", "info info info info info info"),
            ("warn,gateway=debug", "debug debug debug debug - -"),
            ("gateway", "debug debug debug debug - -"),
            ("gateway::rest=debug", "debug - - - - -"),
            ("gateway::runner=debug,gateway=info", "info debug info info - -"),
            ("gateway::runner::execute=debug,gateway::sql=info,gateway::cluster=debug", "- debug info debug - -"),
            ("runner=info,gateway=debug,gateway::runner=debug", "debug info debug debug - -"),
            ("common=info,storage::log=debug", "- - - - info debug"),
            ("common::rpc=debug,storage::wal=info,storage::log=debug", "- - - - debug info"),
            ("gateways=debug,storage::logs=debug", "- - - - - -"),
        ] {
            assert_eq!(levels(filter), expected, "{filter}");
        }
    }

    #[test]
    fn an_event_is_one_line_without_control_characters() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().fmt_fields(EscapedFields).with_ansi(false).with_writer(log.reopen().unwrap()).finish();
        tracing::subscriber::with_default(subscriber, || tracing::warn!(error = %"a\nb\x1b[2J", "run of {}", "\u{202e}"));
        let line = std::fs::read_to_string(log.path()).unwrap();
        assert!(line.ends_with("run of \\u202e error=a\\u000ab\\u001b[2J\n"), "{line}");
    }
}
