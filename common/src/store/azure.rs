//! The credential source of the Azure client.

use super::credentials::{Source, check_file, is_complete, is_selected, is_true};
use crate::{Error, Result};
use object_store::azure::{AzureConfigKey as Key, MicrosoftAzureBuilder};

/// Microsoft Fabric is used if all of these are set.
const FABRIC_KEYS: [Key; 4] = [Key::FabricTokenServiceUrl, Key::FabricWorkloadHost, Key::FabricSessionToken, Key::FabricClusterIdentifier];

const EMULATOR: Source = Source::configured("Azure emulator account", "check AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY");
const ANONYMOUS: Source = Source::configured("anonymous Azure access", "unset AZURE_SKIP_SIGNATURE");
const FABRIC: Source = Source::fetched("Microsoft Fabric token service", "check the AZURE_FABRIC_… variables");
const TOKEN: Source = Source::configured("Azure bearer token", "check AZURE_STORAGE_TOKEN");
const ACCOUNT_KEY: Source = Source::configured("Azure account key", "check AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY");
const WORKLOAD_IDENTITY: Source =
    Source::fetched("Azure workload identity", "check AZURE_CLIENT_ID, AZURE_TENANT_ID and the identity's federated credential");
const CLIENT_SECRET: Source = Source::fetched("Azure client secret", "check AZURE_CLIENT_ID, AZURE_TENANT_ID and AZURE_CLIENT_SECRET");
const SAS: Source = Source::configured("Azure shared access signature", "check AZURE_STORAGE_SAS_KEY");
const CLI: Source = Source::fetched("Azure CLI", "run `az login`");
const MANAGED_IDENTITY: Source = Source::fetched(
    "Azure managed identity",
    "no other credentials are set; assign an identity to the machine, set up workload identity, or set AZURE_STORAGE_ACCOUNT_KEY",
);

/// The source that the builder will use. The order is that of `object_store`.
///
/// # Errors
/// `InvalidArgument` if the account is not named, or the selected source has an unusable value.
pub(super) fn credential_source(builder: &MicrosoftAzureBuilder, url: &str) -> Result<Source> {
    let get = |key: Key| builder.get_config_value(&key);
    if is_true(get(Key::UseEmulator)) {
        return Ok(EMULATOR);
    }
    // A URL of the form `az://container@account.…` names the account itself.
    if get(Key::AccountName).is_none() && !url.contains('@') {
        return Err(Error::invalid("the storage account is unknown: set AZURE_STORAGE_ACCOUNT_NAME"));
    }
    // The client and tenant ids alone select nothing: managed identities use them too.
    let uses_application = |variable: &str, key: Key| -> Result<bool> {
        let Some(value) = get(key) else { return Ok(false) };
        is_selected(&[(variable, Some(value)), ("AZURE_CLIENT_ID", get(Key::ClientId)), ("AZURE_TENANT_ID", get(Key::AuthorityId))])
    };
    Ok(if is_true(get(Key::SkipSignature)) {
        ANONYMOUS
    } else if FABRIC_KEYS.iter().all(|key| builder.get_config_value(key).is_some()) {
        FABRIC
    } else if is_complete(&[("AZURE_STORAGE_TOKEN", get(Key::Token))])? {
        TOKEN
    } else if is_complete(&[("AZURE_STORAGE_ACCOUNT_KEY", get(Key::AccessKey))])? {
        ACCOUNT_KEY
    } else if uses_application("AZURE_FEDERATED_TOKEN_FILE", Key::FederatedTokenFile)? {
        check_file("AZURE_FEDERATED_TOKEN_FILE", get(Key::FederatedTokenFile).as_deref())?;
        WORKLOAD_IDENTITY
    } else if uses_application("AZURE_CLIENT_SECRET", Key::ClientSecret)? {
        CLIENT_SECRET
    } else if is_complete(&[("AZURE_STORAGE_SAS_KEY", get(Key::SasKey))])? {
        SAS
    } else if is_true(get(Key::UseAzureCli)) {
        CLI
    } else {
        MANAGED_IDENTITY
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(settings: &[(Key, &str)]) -> Result<Source> {
        let builder = MicrosoftAzureBuilder::new().with_account("account");
        credential_source(&settings.iter().fold(builder, |builder, (key, value)| builder.with_config(*key, *value)), "az://c")
    }

    #[test]
    fn each_source_is_recognised_and_a_partial_one_is_skipped() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (token, client, tenant) =
            ((Key::FederatedTokenFile, file.path().to_str().unwrap()), (Key::ClientId, "c"), (Key::AuthorityId, "t"));
        assert_eq!(source(&[client]), Ok(MANAGED_IDENTITY));
        assert_eq!(source(&[token, client, tenant]), Ok(WORKLOAD_IDENTITY));
        assert_eq!(source(&[token, client, tenant, (Key::AccessKey, "k")]), Ok(ACCOUNT_KEY));
        assert_eq!(source(&[(Key::ClientSecret, "s"), client, tenant]), Ok(CLIENT_SECRET));
        assert_eq!(source(&[token, tenant, (Key::SasKey, "s")]), Ok(SAS));
        let unnamed = |url| credential_source(&MicrosoftAzureBuilder::new(), url);
        assert!(unnamed("az://c").unwrap_err().message.contains("AZURE_STORAGE_ACCOUNT_NAME"));
        assert_eq!(unnamed("az://c@account.blob.core.windows.net"), Ok(MANAGED_IDENTITY));
    }
}
