//! Trace export by OTLP over gRPC. The standard `OTEL_*` variables go in, and a tracer provider comes out.
//!
//! Finished spans wait in a bounded queue, which drops new spans when it is full. The export has threads of its own, so a slow or
//! dead collector delays no request.

use anyhow::{Context, Result, bail};
use opentelemetry::KeyValue;
use opentelemetry_otlp::WithExportConfig;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use reqwest::Url;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::{Builder, Runtime};

const SAMPLERS: [&str; 6] =
    ["always_on", "always_off", "traceidratio", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio"];

/// The SDK allocates the whole queue at startup.
const MAX_QUEUED_SPANS: usize = 1_000_000;

/// Looks up an environment variable. An empty one counts as unset.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Starts the export if an endpoint is set. It does not connect yet.
pub fn start(role: &str, variables: Variables<'_>) -> Result<Option<SdkTracerProvider>> {
    let Some(endpoint) = endpoint(variables)? else { return Ok(None) };
    check_sampler(variables)?;
    check_queue(variables)?;
    let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("otlp").enable_all().build();
    // Never shut down: an export that is still waiting when the role ends would panic without its timers.
    let runtime: &Runtime = Box::leak(Box::new(runtime.context("cannot start the thread that exports traces")?));
    let exporter = {
        let _entered = runtime.enter();
        opentelemetry_otlp::SpanExporter::builder().with_tonic().with_endpoint(endpoint.as_str()).build()
    };
    let inner = exporter.context("cannot export traces: correct the OTEL_EXPORTER_OTLP_* variables")?;
    let exporter = LoggedExporter { inner, endpoint, is_failing: AtomicBool::new(false) };
    Ok(Some(SdkTracerProvider::builder().with_resource(resource(role, variables)).with_batch_exporter(exporter).build()))
}

/// The name and value of the trace-specific form of an exporter variable, or else of its general form.
fn exporter_variable(variables: Variables<'_>, suffix: &str) -> Option<(String, String)> {
    let names = [format!("OTEL_EXPORTER_OTLP_TRACES_{suffix}"), format!("OTEL_EXPORTER_OTLP_{suffix}")];
    names.into_iter().find_map(|name| variables(&name).map(|value| (name, value)))
}

fn endpoint(variables: Variables<'_>) -> Result<Option<String>> {
    let is_disabled = variables("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let Some((name, endpoint)) = exporter_variable(variables, "ENDPOINT").filter(|_| !is_disabled) else { return Ok(None) };
    if let Some((name, protocol)) = exporter_variable(variables, "PROTOCOL").filter(|(_, protocol)| protocol != "grpc") {
        bail!("{name} '{protocol}' is not supported: set it to grpc, and use the collector's gRPC port (usually 4317)");
    }
    if endpoint.contains('@') {
        bail!("{name} contains credentials: remove them, and pass them in OTEL_EXPORTER_OTLP_HEADERS");
    }
    match Url::parse(&endpoint) {
        Ok(url) if url.scheme() == "https" => {
            bail!("{name} '{endpoint}': TLS is not supported: send traces over http:// to a collector that forwards them")
        }
        Ok(url) if endpoint.starts_with("http://") && url.path() == "/" && url.query().is_none() => Ok(Some(endpoint)),
        _ => bail!("{name} '{endpoint}': write the collector's gRPC address without a path, such as http://collector:4317"),
    }
}

/// The SDK reads the sampler itself, but would silently sample everything if it were wrong.
fn check_sampler(variables: Variables<'_>) -> Result<()> {
    let Some(sampler) = variables("OTEL_TRACES_SAMPLER") else { return Ok(()) };
    if !SAMPLERS.contains(&sampler.as_str()) {
        bail!("OTEL_TRACES_SAMPLER '{sampler}' is not supported: write one of {}", SAMPLERS.join(", "));
    }
    if sampler.ends_with("traceidratio")
        && let Some(ratio) = variables("OTEL_TRACES_SAMPLER_ARG")
        && !ratio.parse::<f64>().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio))
    {
        bail!("OTEL_TRACES_SAMPLER_ARG '{ratio}': write the share of traces to keep, from 0 to 1");
    }
    Ok(())
}

fn check_queue(variables: Variables<'_>) -> Result<()> {
    for name in ["OTEL_BSP_MAX_QUEUE_SIZE", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE"] {
        if let Some(size) = variables(name).filter(|size| !size.parse().is_ok_and(|size: usize| (1..=MAX_QUEUED_SPANS).contains(&size))) {
            bail!("{name} '{size}': write a number of spans from 1 to {MAX_QUEUED_SPANS}");
        }
    }
    Ok(())
}

/// The builder reads `OTEL_RESOURCE_ATTRIBUTES` itself.
fn resource(role: &str, variables: Variables<'_>) -> Resource {
    let attributes = variables("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
    let is_named = attributes.split(',').any(|pair| pair.split_once('=').is_some_and(|(key, _)| key.trim() == "service.name"));
    let name = variables("OTEL_SERVICE_NAME").or_else(|| (!is_named).then(|| format!("stele-{role}")));
    Resource::builder()
        .with_attributes(name.map(|name| KeyValue::new("service.name", name)))
        .with_attributes([KeyValue::new("stele.role", role.to_owned()), KeyValue::new("stele.version", env!("CARGO_PKG_VERSION"))])
        .build()
}

/// Logs when exports begin to fail, and when they work again.
#[derive(Debug)]
struct LoggedExporter {
    inner: opentelemetry_otlp::SpanExporter,
    endpoint: String,
    is_failing: AtomicBool,
}

impl SpanExporter for LoggedExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let result = self.inner.export(batch).await;
        match (&result, self.is_failing.swap(result.is_err(), Ordering::Relaxed)) {
            (Err(e), false) => tracing::warn!(endpoint = %self.endpoint, error = %e, "cannot export traces; spans are dropped"),
            (Ok(()), true) => tracing::info!(endpoint = %self.endpoint, "traces are exported again"),
            _ => {}
        }
        result
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.inner.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
    const COLLECTOR: (&str, &str) = (ENDPOINT, "http://127.0.0.1:4317");

    /// Checks the settings, without starting an export.
    fn check(set: &[(&str, &str)]) -> Result<Option<String>> {
        let variables = |name: &str| set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        check_sampler(&variables)?;
        check_queue(&variables)?;
        endpoint(&variables)
    }

    #[test]
    fn only_an_endpoint_turns_the_export_on() {
        assert_eq!(check(&[("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")]).unwrap(), None);
        assert_eq!(check(&[COLLECTOR, ("OTEL_SDK_DISABLED", "true")]).unwrap(), None);
        assert_eq!(check(&[COLLECTOR, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]).unwrap().as_deref(), Some(COLLECTOR.1));
        let specific = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://[::1]:1/");
        assert_eq!(check(&[COLLECTOR, specific]).unwrap().as_deref(), Some(specific.1));
    }

    #[test]
    fn a_wrong_setting_is_named() {
        let ratio = ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio");
        for (set, words) in [
            (vec![(ENDPOINT, "localhost:4317")], "ENDPOINT 'localhost:4317': write"),
            (vec![(ENDPOINT, "http://localhost:port")], "ENDPOINT 'http://localhost:port': write"),
            (vec![(ENDPOINT, "http://localhost:4318/v1/traces")], "without a path"),
            (vec![(ENDPOINT, "https://localhost:4317")], "TLS is not supported"),
            (vec![(ENDPOINT, "http://user:secret@localhost:4317")], "ENDPOINT contains credentials"),
            (vec![COLLECTOR, ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")], "PROTOCOL 'http/json' is not supported"),
            (vec![COLLECTOR, ("OTEL_BSP_MAX_QUEUE_SIZE", "99999999999999")], "from 1 to 1000000"),
            (vec![COLLECTOR, ("OTEL_TRACES_SAMPLER", "xray")], "SAMPLER 'xray'"),
            (vec![COLLECTOR, ratio, ("OTEL_TRACES_SAMPLER_ARG", "10")], "SAMPLER_ARG '10'"),
        ] {
            let message = check(&set).unwrap_err().to_string();
            assert!(message.contains(words) && !message.contains("secret"), "{message}");
        }
    }
}
