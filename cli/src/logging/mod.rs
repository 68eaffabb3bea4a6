//! Logs on stderr, trace export and the metrics of the process.
//!
//! `STELE_LOG` filters the logs (such as `info` or `warn,gateway=debug`), and `STELE_LOG_FORMAT` selects `text` or `json`.
//! Log targets are module paths. The target `gateway` also covers the crates that do the work of that role.
//!
//! - `json` formats log lines as JSON.
//! - `otlp` exports spans.
//! - `process_metrics` reports the role, the version and the resource usage.
//! - `throttle` drops repeated messages of libraries.

mod json;
mod otlp;
mod process_metrics;
mod throttle;

use crate::print::escape_line;
use anyhow::{Context, Result, bail};
use common::metrics::Collector;
use json::JsonFormat;
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use std::io::{IsTerminal, stderr};
use std::sync::OnceLock;
use std::time::Duration;
use throttle::Throttle;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// The target of the spans that are exported. `STELE_LOG` does not apply to them, and they never appear in logs.
const TRACE_TARGET: &str = "stele_trace";
/// How long a role that ends waits for the collector to take its last spans.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Set once logging has been started in the JSON format.
static JSON_FORMAT: OnceLock<JsonFormat> = OnceLock::new();

type BoxedLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// The crates that a directive for `gateway` also applies to.
const GATEWAY_CRATES: [&str; 4] = ["runner", "operations", "query", "cluster_client"];

/// Repeats the directives for `gateway` for its crates. The user's own directives come last, so that they win.
fn expand_gateway(filter: &str) -> String {
    let levels = filter.split(',').filter_map(|directive| directive.trim().strip_prefix("gateway"));
    let levels = levels.filter(|rest| rest.is_empty() || rest.starts_with(['=', '[']));
    let added = levels.flat_map(|rest| GATEWAY_CRATES.map(|target| format!("{target}{rest}")));
    added.chain([filter.to_owned()]).collect::<Vec<_>>().join(",")
}

/// Keeps the metrics of the process registered. Dropping it exports the remaining spans, for at most [`FLUSH_TIMEOUT`].
#[must_use = "traces and process metrics end when this is dropped"]
pub struct Guard {
    traces: Option<SdkTracerProvider>,
    _process_metrics: Collector,
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(traces) = &self.traces {
            // The exporter logs its own failures.
            let _ = traces.shutdown_with_timeout(FLUSH_TIMEOUT);
        }
    }
}

/// Starts logging in a worker or a short-lived command, whose role is its subcommand. `default` is the filter if `STELE_LOG` is unset.
pub fn start(default: &str) -> Result<()> {
    let subcommand = std::env::args_os().nth(1).unwrap_or_default();
    let logs = log_layer(&subcommand.to_string_lossy())?;
    tracing_subscriber::registry().with(logs).with(filter(default, false)?).init();
    Ok(())
}

/// Starts logging, the metrics of the process and, if an OTLP endpoint is set, trace export.
///
/// Unusable `OTEL_*` variables turn tracing off with a warning, because a platform may set them for other programs.
pub fn start_role(role: &'static str, default_filter: &str) -> Result<Guard> {
    let logs = log_layer(role)?;
    let (traces, trace_error) = match otlp::start(role, &variable) {
        Ok(traces) => (traces, None),
        Err(e) => (None, Some(format!("{e:#}"))),
    };
    let layers = match &traces {
        None => vec![logs],
        Some(traces) => {
            let logs: BoxedLayer = Box::new(Layer::<Registry>::with_filter(logs, filter_fn(|metadata| metadata.target() != TRACE_TARGET)));
            vec![logs, trace_layer(traces)]
        }
    };
    tracing_subscriber::registry().with(layers).with(Throttle::default()).with(filter(default_filter, traces.is_some())?).init();
    if let Some(error) = trace_error {
        tracing::warn!(error = %error, "tracing is off");
    }
    Ok(Guard { traces, _process_metrics: process_metrics::register(role) })
}

/// Prints the error that ends the process, as a log line if logs are JSON.
pub fn report_fatal(error: &anyhow::Error) {
    match JSON_FORMAT.get() {
        Some(format) => eprintln!("{}", format.line(tracing::Level::ERROR, "stele", &format!("{error:#}"), &serde_json::Map::new())),
        None => eprintln!("error: {error:#}"),
    }
}

/// An environment variable, unless it is empty.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}

/// A bare word that is not a level selects a module, so a mistyped level such as `warning` would turn off all logs.
fn keep_warnings(directives: &str) -> String {
    let bare: Vec<_> = directives.split(',').filter(|directive| !directive.contains('=')).collect();
    let is_suspect = !bare.is_empty() && bare.iter().all(|word| word.trim().parse::<LevelFilter>().is_err());
    if is_suspect { format!("warn,{directives}") } else { directives.to_owned() }
}

/// The filter in front of all layers, which makes a disabled span or event almost free.
fn filter(default: &str, traces: bool) -> Result<EnvFilter> {
    let directives = variable("STELE_LOG").unwrap_or_else(|| default.to_owned());
    let filter = EnvFilter::try_new(expand_gateway(&keep_warnings(&directives)))
        .with_context(|| format!("STELE_LOG '{directives}': write a filter such as info or warn,gateway=debug"))?;
    let level = if traces { "debug" } else { "off" };
    Ok(filter.add_directive(format!("{TRACE_TARGET}={level}").parse()?))
}

fn log_layer(role: &str) -> Result<BoxedLayer> {
    let layer = tracing_subscriber::fmt::layer::<Registry>().with_writer(stderr);
    match variable("STELE_LOG_FORMAT").as_deref() {
        None | Some("text") => Ok(layer.fmt_fields(EscapedFields).with_ansi(stderr().is_terminal()).boxed()),
        Some("json") => Ok(layer.event_format(JSON_FORMAT.get_or_init(|| JsonFormat { role: role.to_owned() }).clone()).boxed()),
        Some(other) => bail!("STELE_LOG_FORMAT '{other}': write text or json"),
    }
}

/// Exports spans only. Log events may quote user data, so they stay out of traces.
fn trace_layer(traces: &SdkTracerProvider) -> BoxedLayer {
    tracing_opentelemetry::layer::<Registry>()
        .with_tracer(traces.tracer("stele"))
        // `protocol::rpc::trace_context` reads the activated context.
        .with_context_activation(true)
        .with_location(false)
        .with_threads(false)
        .with_target(false)
        .with_tracked_inactivity(false)
        .with_filter(filter_fn(|metadata| metadata.is_span() && metadata.target() == TRACE_TARGET))
        .boxed()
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

    /// The most verbose level that a filter enables for each target.
    macro_rules! levels {
        ($filter:expr, $($target:literal),+) => {{
            let subscriber = tracing_subscriber::fmt().with_env_filter(EnvFilter::try_new(expand_gateway($filter)).unwrap()).finish();
            tracing::subscriber::with_default(subscriber, || {
                [$(if tracing::enabled!(target: $target, tracing::Level::DEBUG) {
                    "debug"
                } else if tracing::enabled!(target: $target, tracing::Level::INFO) {
                    "info"
                } else {
                    "-"
                }),+].join(" ")
            })
        }};
    }

    fn levels(filter: &str) -> String {
        levels!(
            filter,
            "gateway::rest",
            "runner::publish::executor",
            "query::table",
            "cluster_client::router",
            "protocol::rpc",
            "storage::wal::object"
        )
    }

    #[test]
    fn a_directive_for_the_gateway_applies_to_its_crates_unless_they_have_their_own() {
        for (filter, expected) in [
            ("info", "info info info info info info"),
            ("warn,gateway=debug", "debug debug debug debug - -"),
            ("gateway", "debug debug debug debug - -"),
            ("gateway::rest=debug", "debug - - - - -"),
            ("runner=info,gateway=debug", "debug info debug debug - -"),
            ("gateways=debug,storage::wal=info", "- - - - - info"),
        ] {
            assert_eq!(levels(filter), expected, "{filter}");
        }
    }

    #[test]
    fn a_mistyped_level_does_not_hide_warnings() {
        assert_eq!(keep_warnings("warning,gateway=debug"), "warn,warning,gateway=debug");
        for filter in ["off", "error,gateway", "gateway=debug"] {
            assert_eq!(keep_warnings(filter), filter);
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
