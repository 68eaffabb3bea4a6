//! The credential source of the GCS client.

use super::credentials::{Source, check_file, is_true};
use crate::{Error, Result};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Key};
use std::path::Path;

/// The file that `gcloud auth application-default login` writes, below the home folder.
const GCLOUD_FILE: &str = ".config/gcloud/application_default_credentials.json";

const ANONYMOUS: Source = Source::configured("anonymous GCS access", "unset GOOGLE_SKIP_SIGNATURE");
const KEY: Source = Source::configured("GCS service account key", "check GOOGLE_SERVICE_ACCOUNT_KEY");
const KEY_FILE: Source = Source::configured("GCS service account key file", "check the file that GOOGLE_SERVICE_ACCOUNT names");
const APPLICATION_FILE: Source = Source::fetched("GCS credentials file", "check the file that GOOGLE_APPLICATION_CREDENTIALS names");
const GCLOUD: Source = Source::fetched("gcloud default credentials", "run `gcloud auth application-default login`");
const METADATA: Source = Source::fetched(
    "GCE or GKE metadata server",
    "no other credentials are set; check the workload identity or the instance's service account, or set GOOGLE_APPLICATION_CREDENTIALS",
);

/// The source that the builder will use. The order is that of `object_store`.
///
/// # Errors
/// `InvalidArgument` if a key is not a JSON object, or a key file cannot be opened.
pub(super) fn credential_source(builder: &GoogleCloudStorageBuilder, home: Option<&Path>) -> Result<Source> {
    let get = |key: Key| builder.get_config_value(&key);
    if is_true(get(Key::SkipSignature)) {
        return Ok(ANONYMOUS);
    }
    if let Some(key) = get(Key::ServiceAccountKey) {
        // The library's error for a JSON string would quote the key.
        if !serde_json::from_str::<serde_json::Value>(&key).is_ok_and(|value| value.is_object()) {
            return Err(Error::invalid("GOOGLE_SERVICE_ACCOUNT_KEY is not a JSON object: set it to the content of the key file"));
        }
        return Ok(KEY);
    }
    if let Some(path) = get(Key::ServiceAccount) {
        return check_file("GOOGLE_SERVICE_ACCOUNT", Some(&path)).map(|()| KEY_FILE);
    }
    if let Some(path) = get(Key::ApplicationCredentials) {
        return check_file("GOOGLE_APPLICATION_CREDENTIALS", Some(&path)).map(|()| APPLICATION_FILE);
    }
    Ok(if home.is_some_and(|home| home.join(GCLOUD_FILE).exists()) { GCLOUD } else { METADATA })
}

/// Adds the remedy to the error of a builder.
pub(super) fn explain(error: &object_store::Error, source: Source) -> Error {
    let text = error.to_string();
    if text.contains("unknown variant") {
        return Error::invalid(format!(
            "{text}. Workload identity federation (`external_account`) and impersonation are not supported: point \
             GOOGLE_APPLICATION_CREDENTIALS at a service account key, or use no credentials file on GCE and GKE"
        ));
    }
    Error::invalid(if text.contains("credential") { format!("{text}: {}", source.remedy) } else { text })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(key: Key, value: &str) -> Result<Source> {
        credential_source(&GoogleCloudStorageBuilder::new().with_config(key, value), None)
    }

    #[test]
    fn each_source_is_recognised() {
        let home = tempfile::tempdir().unwrap();
        let unset = || credential_source(&GoogleCloudStorageBuilder::new(), Some(home.path()));
        assert_eq!(unset(), Ok(METADATA));
        let file = home.path().join(GCLOUD_FILE);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(&file, "{}").unwrap();
        assert_eq!(unset(), Ok(GCLOUD));
        assert_eq!(source(Key::ApplicationCredentials, file.to_str().unwrap()), Ok(APPLICATION_FILE));
        assert_eq!(source(Key::ServiceAccount, file.to_str().unwrap()), Ok(KEY_FILE));
        assert_eq!(source(Key::ServiceAccountKey, "{}"), Ok(KEY));
    }

    #[test]
    fn unusable_keys_name_their_variable_and_not_their_content() {
        for (key, variable) in
            [(Key::ServiceAccountKey, "GOOGLE_SERVICE_ACCOUNT_KEY"), (Key::ApplicationCredentials, "GOOGLE_APPLICATION_CREDENTIALS")]
        {
            let message = source(key, r#""{hunter2}""#).unwrap_err().message;
            assert!(message.contains(variable) && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn federated_credentials_are_refused_with_a_remedy() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), r#"{"type": "external_account"}"#).unwrap();
        let builder = GoogleCloudStorageBuilder::new().with_url("gs://bucket").with_application_credentials(file.path().to_str().unwrap());
        let message = explain(&builder.build().unwrap_err(), APPLICATION_FILE).message;
        assert!(message.contains("service account key"), "{message}");
    }
}
