//! The object store of an export.
//!
//! A connection with a password uses only that. Any other uses the process's file permissions or cloud identity, which also reach
//! Stele's own data, so it is confined to `--export-locations`.

use common::connection::Address;
use common::store::SharedStore;
use connector_api::{Connection, Failure, Result};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, RetryConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use url::Url;

pub const ENDPOINT: &str = "endpoint";
pub const REGION: &str = "region";

pub fn validate(address: &Address, name: &str) -> Result<(), String> {
    let (scheme, rule) = (address.scheme.as_str(), "letters, digits, '_', '-', '=' and '.'");
    match (scheme, address.hosts.as_slice()) {
        ("file", []) if address.options.is_empty() => {}
        ("file", _) => return Err("a file url has an absolute path and no options: write file:///PATH".into()),
        (_, [(bucket, None)]) if is_word(bucket) => {}
        _ => return Err(format!("the url needs a bucket: write {scheme}://BUCKET/PREFIX, and name a server in the option endpoint")),
    }
    if !is_word(name) {
        return Err(format!("'{name}' cannot name the folder: set `to` to {rule}"));
    }
    // A cloud URL is parsed once more, which would decode or cut other characters.
    let is_valid = |part: &str| if scheme == "file" { !matches!(part, "" | "." | "..") } else { is_word(part) };
    if let Some(part) = path(address, name).split('/').find(|part| !is_valid(part)) {
        return Err(format!("the url's path cannot contain '{part}': write folder names of {rule}"));
    }
    if !address.user.iter().chain(address.options.get(REGION)).all(|text| is_word(text)) {
        return Err(format!("the user or the region is invalid: write only {rule}"));
    }
    if scheme != "s3" && address.options.contains_key(REGION) {
        return Err("only s3 has the option region: remove it".into());
    }
    if address.options.get(ENDPOINT).is_some_and(|endpoint| !is_endpoint(endpoint)) {
        return Err("option endpoint is invalid: write https://HOST:PORT or http://HOST:PORT".into());
    }
    Ok(())
}

/// Opens the folder `name` under the connection's URL.
pub fn open(connection: &Connection, name: &str) -> Result<SharedStore> {
    let address = &connection.address;
    validate(address, name).map_err(Failure::incompatible)?;
    let (bucket, path) = (address.hosts.first().map_or("", |(bucket, _)| bucket.as_str()), path(address, name));
    if let Some(password) = connection.password.as_ref().filter(|_| address.scheme != "file") {
        return Ok(Arc::new(PrefixStore::new(open_bucket(connection, bucket, password.expose())?, path)));
    }
    if address.user.is_some() || connection.tls.is_some() || address.options.contains_key(ENDPOINT) {
        return Err(Failure::incompatible("a user, tls and the option endpoint need a bucket and a password: add one, or remove them"));
    }
    let url = format!("{}://{bucket}/{path}", address.scheme);
    let allows = |location: &String| match local_path(location).zip(local_path(&url)) {
        Some((allowed, folder)) => folder.starts_with(allowed),
        None => address.scheme != "file" && contains(location, &url),
    };
    if !connection.locations.iter().any(allows) {
        return Err(Failure::transient(format!(
            "exports may not write to {url} with this process's permissions: add it to --export-locations"
        )));
    }
    let region = address.options.get(REGION).map(|region| format!("?region={region}")).unwrap_or_default();
    Ok(common::store::open(&format!("{url}{region}"))?)
}

fn open_bucket(connection: &Connection, bucket: &str, secret: &str) -> Result<SharedStore> {
    let Address { scheme, user, options, .. } = &connection.address;
    let user = |what: &str| {
        user.clone().ok_or_else(|| Failure::incompatible(format!("the password has no user: write {scheme}://{what}@{bucket}")))
    };
    let (client, endpoint) = (client_options(connection)?, options.get(ENDPOINT).into_iter());
    let retry = RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(10), ..RetryConfig::default() };
    // The library's message can quote a part of the key.
    let invalid = |what: &str| Failure::transient(format!("the password is not {what}"));
    Ok(match scheme.as_str() {
        "gs" => {
            let builder = GoogleCloudStorageBuilder::new().with_client_options(client).with_retry(retry).with_bucket_name(bucket);
            let builder = endpoint.fold(builder, |builder, url| builder.with_base_url(url)).with_service_account_key(secret);
            Arc::new(builder.build().map_err(|_| invalid("the JSON key of a service account"))?)
        }
        "az" => {
            let builder = MicrosoftAzureBuilder::new().with_client_options(client).with_retry(retry).with_container_name(bucket);
            let builder = endpoint.fold(builder, |builder, url| builder.with_endpoint(url.clone())).with_account(user("ACCOUNT")?);
            Arc::new(builder.with_access_key(secret).build().map_err(|_| invalid("the access key of a storage account"))?)
        }
        _ => {
            let builder = AmazonS3Builder::new().with_client_options(client).with_retry(retry).with_bucket_name(bucket);
            let builder = endpoint.fold(builder, AmazonS3Builder::with_endpoint).with_access_key_id(user("ACCESS_KEY_ID")?);
            let builder = options.get(REGION).into_iter().fold(builder, AmazonS3Builder::with_region);
            Arc::new(builder.with_secret_access_key(secret).build().map_err(Failure::transient)?)
        }
    })
}

fn client_options(connection: &Connection) -> Result<ClientOptions> {
    let is_http = connection.address.options.get(ENDPOINT).is_some_and(|url| url.starts_with("http:"));
    let Some(tls) = &connection.tls else { return Ok(ClientOptions::new().with_allow_http(is_http)) };
    if is_http || tls.identity.is_some() {
        return Err(Failure::incompatible("tls for an object store needs an https endpoint, and takes only `ca`"));
    }
    let roots = tls.ca.as_ref().map(|ca| Certificate::from_pem_bundle(ca.expose().as_bytes())).transpose();
    let roots = roots.map_err(|_| Failure::transient("tls.ca is not a certificate in PEM"))?;
    Ok(roots.into_iter().flatten().fold(ClientOptions::new(), ClientOptions::with_root_certificate))
}

fn path(address: &Address, name: &str) -> String {
    match address.database.trim_end_matches('/') {
        "" => name.to_owned(),
        prefix => format!("{prefix}/{name}"),
    }
}

/// An absolute path or a file URL, with the symbolic links of its existing part resolved.
fn local_path(location: &str) -> Option<PathBuf> {
    let path = Some(Path::new(location.strip_prefix("file://").unwrap_or(location))).filter(|path| path.is_absolute())?;
    let existing = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok())?;
    Some(existing.canonicalize().ok()?.join(path.strip_prefix(existing).ok()?))
}

/// Whether `url` is at or under the URL `location`.
fn contains(location: &str, url: &str) -> bool {
    format!("{url}/").starts_with(&format!("{}/", location.trim_end_matches('/')))
}

fn is_word(text: &str) -> bool {
    !matches!(text, "" | "." | "..") && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-=.".contains(c))
}

fn is_endpoint(text: &str) -> bool {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.:/[]".contains(c));
    is_plain && (text.starts_with("http://") || text.starts_with("https://")) && Url::parse(text).is_ok()
}
