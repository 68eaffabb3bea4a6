//! Opens the S3, GCS and Azure clients with Stele's retries, timeouts and diagnoses.

use super::aws_profile::Settings;
use super::encryption::{self, GcsKey};
use super::http_errors::{Connector, Target};
use super::suffix::SuffixBySize;
use super::{SharedStore, azure, gcs, s3};
use crate::{Error, Result};
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientConfigKey, RetryConfig};
use std::path::Path;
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
/// `InvalidArgument`, naming the URL, if the URL or the environment's settings are invalid.
pub(super) fn open(url: &str) -> Result<SharedStore> {
    let opened = match url.split_once("://").map(|(scheme, _)| scheme) {
        Some("gs") => open_gcs(url),
        Some("az") => open_azure(url),
        _ => open_s3(url, &s3::environment()),
    };
    opened.map_err(|e| Error::invalid(format!("object store '{url}': {}", e.message)))
}

// Each function below takes fetched credentials from a second client. The responses of a credential server are then not diagnosed
// as responses of the store.

fn open_s3(url: &str, env: &Settings) -> Result<SharedStore> {
    let (url, region) = s3::split_region(url)?;
    let s3::Configuration { builder, region, source } = s3::configure(env, region)?;
    let builder = encryption::configure_s3(builder, env)?.with_url(url).with_retry(retry());
    let mut builder = timeouts().into_iter().fold(builder, |b, (key, text)| b.with_config(AmazonS3ConfigKey::Client(key), text));
    let invalid = |e: object_store::Error| Error::invalid(e.to_string());
    if source.is_fetched {
        let fetcher = builder.clone().with_http_connector(Connector::default()).build().map_err(invalid)?;
        builder = builder.with_credentials(source.diagnosed(fetcher.credentials()));
    }
    let target = Target { url: url.to_owned(), source, endpoint_settings: "AWS_ENDPOINT, AWS_REGION", prefix: "AWS", region: Some(region) };
    let store = builder.with_http_connector(Connector::to(target)).build().map_err(invalid)?;
    source.log_once(url);
    Ok(with_prefix(Arc::new(store), url))
}

fn open_gcs(url: &str) -> Result<SharedStore> {
    let builder = GoogleCloudStorageBuilder::from_env().with_url(url).with_retry(retry());
    let mut builder = timeouts().into_iter().fold(builder, |b, (key, text)| b.with_config(GoogleConfigKey::Client(key), text));
    let source = gcs::credential_source(&builder, std::env::var_os("HOME").as_deref().map(Path::new))?;
    let invalid = |e: object_store::Error| gcs::explain(&e, source);
    if source.is_fetched {
        let fetcher = builder.clone().with_http_connector(Connector::default()).build().map_err(invalid)?;
        builder = builder.with_credentials(source.diagnosed(fetcher.credentials()));
    }
    let target = Target { url: url.to_owned(), source, endpoint_settings: "GOOGLE_BASE_URL", prefix: "GOOGLE", region: None };
    let connector = Connector::to(target).with_gcs_key(GcsKey::of(&s3::environment())?);
    let store = builder.with_http_connector(connector).build().map_err(invalid)?;
    source.log_once(url);
    Ok(with_prefix(Arc::new(store), url))
}

fn open_azure(url: &str) -> Result<SharedStore> {
    let builder = MicrosoftAzureBuilder::from_env().with_url(url).with_retry(retry());
    let mut builder = timeouts().into_iter().fold(builder, |b, (key, text)| b.with_config(AzureConfigKey::Client(key), text));
    let source = azure::credential_source(&builder, url)?;
    let invalid = |e: object_store::Error| Error::invalid(e.to_string());
    if source.is_fetched {
        let fetcher = builder.clone().with_http_connector(Connector::default()).build().map_err(invalid)?;
        builder = builder.with_credentials(source.diagnosed(fetcher.credentials()));
    }
    let endpoint_settings = "AZURE_STORAGE_ACCOUNT_NAME, AZURE_STORAGE_ENDPOINT";
    let target = Target { url: url.to_owned(), source, endpoint_settings, prefix: "AZURE", region: None };
    let store = builder.with_http_connector(Connector::to(target)).build().map_err(invalid)?;
    source.log_once(url);
    Ok(with_prefix(Arc::new(SuffixBySize(Arc::new(store))), url))
}

fn with_prefix(store: SharedStore, url: &str) -> SharedStore {
    let prefix = url.splitn(4, '/').nth(3).unwrap_or_default().trim_matches('/').to_owned();
    if prefix.is_empty() { store } else { Arc::new(PrefixStore::new(store, prefix)) }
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
