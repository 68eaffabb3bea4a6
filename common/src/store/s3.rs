//! Configuration of the S3 client. The URL overrides environment variables, which override the AWS profile.

use super::aws_profile::{self, Settings};
use crate::{Error, Result};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};

/// The region of a client that is given none.
const DEFAULT_REGION: &str = "us-east-1";
/// Each of these selects a source of credentials that takes precedence over profiles.
const CREDENTIAL_SOURCES: [Key; 5] = [
    Key::AccessKeyId,
    Key::SecretAccessKey,
    Key::WebIdentityTokenFile,
    Key::ContainerCredentialsRelativeUri,
    Key::ContainerCredentialsFullUri,
];
/// Profile settings for kinds of credentials that the client cannot obtain.
const UNSUPPORTED: [&str; 4] = ["role_arn", "credential_process", "sso_session", "sso_start_url"];
/// The profile settings that are used.
const PROFILE_KEYS: [(&str, Key); 5] = [
    ("aws_access_key_id", Key::AccessKeyId),
    ("aws_secret_access_key", Key::SecretAccessKey),
    ("aws_session_token", Key::Token),
    ("region", Key::Region),
    ("endpoint_url", Key::Endpoint),
];

/// The environment variables of this process that are valid text.
pub(super) fn environment() -> Settings {
    std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect()
}

/// Splits a trailing `?region=NAME` off a URL.
///
/// # Errors
/// `InvalidArgument` if the name cannot be that of a region.
pub(super) fn split_region(url: &str) -> Result<(&str, Option<&str>)> {
    let Some((location, region)) = url.split_once("?region=") else { return Ok((url, None)) };
    if region.is_empty() || !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
        return Err(Error::invalid(format!("'{region}' is not a region: end the URL with a name such as ?region=eu-west-1")));
    }
    Ok((location, Some(region)))
}

/// A builder with credentials, endpoint and region set, and that region.
///
/// # Errors
/// `InvalidArgument` if `AWS_PROFILE` is the only source of credentials and has none that can be used.
pub(super) fn configure(env: &Settings, url_region: Option<&str>) -> Result<(AmazonS3Builder, String)> {
    let variables = env.iter().filter(|(name, _)| name.starts_with("AWS_"));
    let variables = variables.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse::<Key>().ok()?, value)));
    let mut builder = variables.fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value));
    if CREDENTIAL_SOURCES.iter().all(|key| builder.get_config_value(key).is_none()) {
        let profile = usable_profile(env)?;
        for (setting, key) in PROFILE_KEYS {
            if let Some(value) = profile.get(setting).filter(|_| builder.get_config_value(&key).is_none()) {
                builder = builder.with_config(key, value);
            }
        }
    }
    let region = url_region.map(str::to_owned).or_else(|| builder.get_config_value(&Key::Region));
    let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    Ok((builder.with_region(&region), region))
}

/// The profile that `AWS_PROFILE` names, or else the default profile if it has access keys.
fn usable_profile(env: &Settings) -> Result<Settings> {
    match env.get("AWS_PROFILE").filter(|name| !name.is_empty()) {
        Some(name) => profile_with_keys(name, env),
        // Without a usable default profile the client uses the instance's role.
        None => Ok(profile_with_keys("default", env).unwrap_or_default()),
    }
}

fn profile_with_keys(name: &str, env: &Settings) -> Result<Settings> {
    let profile = aws_profile::read(name, env)?;
    if let Some(setting) = UNSUPPORTED.iter().find(|setting| profile.contains_key(**setting)) {
        return Err(Error::invalid(format!(
            "AWS profile '{name}' uses `{setting}`, which is not supported: set the variables that \
             `aws configure export-credentials --profile {name} --format env` prints"
        )));
    }
    if !profile.contains_key("aws_access_key_id") || !profile.contains_key("aws_secret_access_key") {
        return Err(Error::invalid(format!(
            "AWS profile '{name}' has no access keys in ~/.aws/credentials or ~/.aws/config: correct AWS_PROFILE, or unset it to use \
             the instance's role"
        )));
    }
    Ok(profile)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREDENTIALS: &str =
        "[default]\naws_access_key_id = d\naws_secret_access_key = x\n[dev]\naws_access_key_id = v\naws_secret_access_key = x\n";
    const CONFIG: &str = "[profile dev]\nregion = eu-west-1\n[profile sso]\nsso_session = work\n";

    /// The access key and region that these variables and this region of the URL give.
    fn resolve(variables: &[(&str, &str)], url_region: Option<&str>) -> Result<String> {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/credentials"), CREDENTIALS).unwrap();
        std::fs::write(home.path().join(".aws/config"), CONFIG).unwrap();
        let mut env: Settings = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        env.insert("HOME".into(), home.path().display().to_string());
        let (builder, region) = configure(&env, url_region)?;
        Ok(format!("{} {region}", builder.get_config_value(&Key::AccessKeyId).unwrap_or_default()))
    }

    #[test]
    fn the_url_overrides_variables_and_variables_override_the_profile() {
        let (dev, region) = (("AWS_PROFILE", "dev"), ("AWS_REGION", "us-west-2"));
        assert_eq!(resolve(&[], None).unwrap(), "d us-east-1");
        assert_eq!(resolve(&[dev], None).unwrap(), "v eu-west-1");
        assert_eq!(resolve(&[dev, region], None).unwrap(), "v us-west-2");
        assert_eq!(resolve(&[dev, region], Some("ap-south-1")).unwrap(), "v ap-south-1");
        assert_eq!(resolve(&[dev, ("AWS_ACCESS_KEY_ID", "e")], None).unwrap(), "e us-east-1");
    }

    #[test]
    fn a_named_profile_that_cannot_be_used_is_an_error() {
        assert!(resolve(&[("AWS_PROFILE", "typo")], None).unwrap_err().message.contains("'typo' has no access keys"));
        assert!(resolve(&[("AWS_PROFILE", "sso")], None).unwrap_err().message.contains("export-credentials"));
    }

    #[test]
    fn the_region_is_not_part_of_the_prefix() {
        assert_eq!(split_region("s3://b/p?region=eu-west-1"), Ok(("s3://b/p", Some("eu-west-1"))));
        assert_eq!(split_region("s3://b/p"), Ok(("s3://b/p", None)));
        assert!(split_region("s3://b/p?region=").is_err() && split_region("s3://b?region=eu/p").is_err());
    }
}
