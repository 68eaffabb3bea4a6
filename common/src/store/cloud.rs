//! Object stores of cloud providers, and what speaks their languages.

use super::aws_profile::Settings;
use super::http_errors::Connector;
use super::suffix::SuffixBySize;
use super::{SharedStore, s3};
use crate::{Error, Result};
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientConfigKey, RetryConfig};
use std::sync::Arc;
use std::time::Duration;

/// Connecting takes at most this long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A backstop for a whole request. It is far above the limits of [`Timeouts`](super::timeouts::Timeouts), which normally apply.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// Retries of one request end after this long (the library's default is 180 s).
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// The longest backoff between retries. It is below the library's default of 15 s, so that a recovered store is noticed soon.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Opens `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`.
///
/// # Errors
/// `InvalidArgument`, naming the URL, if it or the environment says something that cannot be.
pub(super) fn open(url: &str) -> Result<SharedStore> {
    let wrong = |e: &dyn std::fmt::Display| Error::invalid(format!("object store '{url}': {e}"));
    let store: SharedStore = match url.split_once("://").map(|(scheme, _)| scheme) {
        Some("gs") => {
            let builder = GoogleCloudStorageBuilder::from_env().with_url(url).with_retry(retry()).with_http_connector(Connector::default());
            let builder = timeouts().into_iter().fold(builder, |b, (key, text)| b.with_config(GoogleConfigKey::Client(key), text));
            Arc::new(builder.build().map_err(|e| wrong(&explain_gcs(&e)))?)
        }
        Some("az") => {
            let builder = MicrosoftAzureBuilder::from_env().with_url(url).with_retry(retry()).with_http_connector(Connector::default());
            let builder = timeouts().into_iter().fold(builder, |b, (key, text)| b.with_config(AzureConfigKey::Client(key), text));
            Arc::new(SuffixBySize(Arc::new(builder.build().map_err(|e| wrong(&e))?)))
        }
        _ => return open_s3(url, &s3::environment()).map_err(|e| wrong(&e.message)),
    };
    Ok(with_prefix(store, url))
}

fn open_s3(url: &str, env: &Settings) -> Result<SharedStore> {
    let (url, region) = s3::split_region(url)?;
    let (builder, region) = s3::configure(env, region)?;
    let builder = builder.with_url(url).with_retry(retry()).with_http_connector(Connector { region: Some(region) });
    let builder = timeouts().into_iter().fold(builder, |b, (key, text)| b.with_config(AmazonS3ConfigKey::Client(key), text));
    Ok(with_prefix(Arc::new(builder.build().map_err(|e| Error::invalid(e.to_string()))?), url))
}

fn with_prefix(store: SharedStore, url: &str) -> SharedStore {
    let prefix = url.splitn(4, '/').nth(3).unwrap_or_default().trim_matches('/').to_owned();
    if prefix.is_empty() { store } else { Arc::new(PrefixStore::new(store, prefix)) }
}

/// Adds the remedy to the error for a credentials file whose `type` the client does not know.
fn explain_gcs(error: &object_store::Error) -> String {
    let text = error.to_string();
    if !text.contains("unknown variant") {
        return text;
    }
    format!(
        "{text}. Workload identity federation (`external_account`) and impersonation are not supported: point \
         GOOGLE_APPLICATION_CREDENTIALS at a service account key, or use no credentials file on GCE and GKE"
    )
}

fn retry() -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: MAX_RETRY_DELAY, ..BackoffConfig::default() };
    RetryConfig { retry_timeout: RETRY_TIMEOUT, backoff, ..RetryConfig::default() }
}

/// Set one by one: a whole `ClientOptions` would forget what the environment says (plain HTTP, proxies).
fn timeouts() -> [(ClientConfigKey, String); 2] {
    let text = |d: Duration| format!("{} ms", d.as_millis());
    [(ClientConfigKey::Timeout, text(REQUEST_TIMEOUT)), (ClientConfigKey::ConnectTimeout, text(CONNECT_TIMEOUT))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn federated_gcs_credentials_are_refused_with_a_remedy() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), r#"{"type": "external_account"}"#).unwrap();
        let builder = GoogleCloudStorageBuilder::new().with_url("gs://bucket").with_application_credentials(file.path().to_str().unwrap());
        let message = explain_gcs(&builder.build().unwrap_err());
        assert!(message.contains("service account key"), "{message}");
    }

    #[test]
    fn each_kind_of_store_opens_by_its_url() {
        // Accounts and credentials come from the environment; a bucket is not asked for before it is used.
        let env = [("AWS_ENDPOINT", "http://127.0.0.1:1"), ("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "test")];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let store = open_s3("s3://bucket/some/prefix?region=eu-west-1", &env).unwrap();
        assert!(store.to_string().ends_with("(some/prefix)"), "{store}");
        for nowhere in ["gs://", "az://"] {
            let e = open(nowhere).unwrap_err();
            assert!(e.message.contains(nowhere), "{e}");
        }
    }
}
