//! Configuration of the S3 client. The URL overrides environment variables, which override the AWS profile.

use super::aws_profile::{self, Settings};
use super::credentials::{Source, check_file, is_complete, is_selected, is_true};
use crate::{Error, Result};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};

/// The region of a client that is given none.
const DEFAULT_REGION: &str = "us-east-1";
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

const ANONYMOUS: Source = Source::configured("anonymous S3 access", "unset AWS_SKIP_SIGNATURE");
const ACCESS_KEYS: Source = Source::configured("AWS access keys", "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN");
const WEB_IDENTITY: Source = Source::fetched("AWS web identity (IRSA)", "check AWS_ROLE_ARN and the role's trust policy");
const ECS_TASK: Source = Source::fetched("ECS task role", "check the task's role");
const POD_IDENTITY: Source = Source::fetched(
    "EKS Pod Identity",
    "check the service account's association, and that the agent runs at AWS_CONTAINER_CREDENTIALS_FULL_URI",
);
const PROFILE: Source = Source::configured("AWS profile", "check AWS_PROFILE and the keys in ~/.aws/credentials");
const INSTANCE_METADATA: Source = Source::fetched(
    "EC2 instance metadata",
    "no other credentials are set; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, set up IRSA or EKS Pod Identity, or give the \
     instance a role",
);

/// A configured S3 client.
#[derive(Debug)]
pub(super) struct Configuration {
    /// Has the credentials, the endpoint and the region.
    pub(super) builder: AmazonS3Builder,
    pub(super) region: String,
    pub(super) source: Source,
}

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

/// Resolves the credential source, the endpoint and the region.
///
/// # Errors
/// `InvalidArgument` if the selected credential source is unusable, or the endpoint is not a URL.
pub(super) fn configure(env: &Settings, url_region: Option<&str>) -> Result<Configuration> {
    let variables = env.iter().filter(|(name, _)| name.starts_with("AWS_"));
    let variables = variables.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse::<Key>().ok()?, value)));
    let mut builder = variables.fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value));
    let is_anonymous = is_true(builder.get_config_value(&Key::SkipSignature));
    // Anonymous requests use no credentials, so unusable ones do no harm.
    let mut source = source_of_variables(&builder).or_else(|e| if is_anonymous { Ok(Some(ANONYMOUS)) } else { Err(e) })?;
    if source.is_none() {
        let profile = usable_profile(env)?;
        source = (!profile.is_empty()).then_some(PROFILE);
        for (setting, key) in PROFILE_KEYS {
            if let Some(value) = profile.get(setting).filter(|_| builder.get_config_value(&key).is_none()) {
                builder = builder.with_config(key, value);
            }
        }
    }
    check_endpoint(&builder)?;
    let region = url_region.map(str::to_owned).or_else(|| builder.get_config_value(&Key::Region));
    let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    let source = if is_anonymous { ANONYMOUS } else { source.unwrap_or(INSTANCE_METADATA) };
    Ok(Configuration { builder: builder.with_region(&region), region, source })
}

/// The source that environment variables select. These take precedence over profiles, in the order of `object_store`.
fn source_of_variables(builder: &AmazonS3Builder) -> Result<Option<Source>> {
    let get = |key: Key| builder.get_config_value(&key);
    if is_complete(&[("AWS_ACCESS_KEY_ID", get(Key::AccessKeyId)), ("AWS_SECRET_ACCESS_KEY", get(Key::SecretAccessKey))])? {
        return Ok(Some(ACCESS_KEYS));
    }
    let (variable, file) = ("AWS_WEB_IDENTITY_TOKEN_FILE", get(Key::WebIdentityTokenFile));
    if is_selected(&[("AWS_ROLE_ARN", get(Key::RoleArn)), (variable, file.clone())])? {
        return check_file(variable, file.as_deref()).map(|()| Some(WEB_IDENTITY));
    }
    if get(Key::ContainerCredentialsRelativeUri).is_some() {
        return Ok(Some(ECS_TASK));
    }
    let (variable, file) = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", get(Key::ContainerAuthorizationTokenFile));
    if is_selected(&[("AWS_CONTAINER_CREDENTIALS_FULL_URI", get(Key::ContainerCredentialsFullUri)), (variable, file.clone())])? {
        return check_file(variable, file.as_deref()).map(|()| Some(POD_IDENTITY));
    }
    // Each of these turns profiles off, even if its source is incomplete.
    Ok(get(Key::WebIdentityTokenFile).or(get(Key::ContainerCredentialsFullUri)).map(|_| INSTANCE_METADATA))
}

/// The client would panic at its first request to an endpoint without a scheme.
fn check_endpoint(builder: &AmazonS3Builder) -> Result<()> {
    let endpoint = builder.get_config_value(&Key::S3Endpoint).or_else(|| builder.get_config_value(&Key::Endpoint));
    let Some(endpoint) = endpoint else { return Ok(()) };
    let lower = endpoint.to_ascii_lowercase();
    let host = lower.strip_prefix("https://").or_else(|| lower.strip_prefix("http://"));
    if host.is_some_and(|host| !host.is_empty() && !host.contains(char::is_whitespace)) {
        return Ok(());
    }
    Err(Error::invalid(format!("the endpoint {endpoint:?} is not a URL: set AWS_ENDPOINT to a value such as https://s3.example.com")))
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
        let Configuration { builder, region, .. } = configure(&env, url_region)?;
        Ok(format!("{} {region}", builder.get_config_value(&Key::AccessKeyId).unwrap_or_default()))
    }

    #[test]
    fn the_url_overrides_variables_and_variables_override_the_profile() {
        let (dev, region) = (("AWS_PROFILE", "dev"), ("AWS_REGION", "us-west-2"));
        assert_eq!(resolve(&[], None).unwrap(), "d us-east-1");
        assert_eq!(resolve(&[dev], None).unwrap(), "v eu-west-1");
        assert_eq!(resolve(&[dev, region], None).unwrap(), "v us-west-2");
        assert_eq!(resolve(&[dev, region], Some("ap-south-1")).unwrap(), "v ap-south-1");
        assert_eq!(resolve(&[dev, ("AWS_ACCESS_KEY_ID", "e"), ("AWS_SECRET_ACCESS_KEY", "x")], None).unwrap(), "e us-east-1");
    }

    #[test]
    fn a_named_profile_that_cannot_be_used_is_an_error() {
        assert!(resolve(&[("AWS_PROFILE", "typo")], None).unwrap_err().message.contains("'typo' has no access keys"));
        assert!(resolve(&[("AWS_PROFILE", "sso")], None).unwrap_err().message.contains("export-credentials"));
    }

    fn source(variables: &[(&str, &str)]) -> Result<Source> {
        let env: Settings = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Ok(configure(&env, None)?.source)
    }

    #[test]
    fn each_source_is_recognised_and_a_partial_role_is_skipped() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), CREDENTIALS).unwrap();
        let path = file.path().to_str().unwrap();
        assert_eq!(source(&[]), Ok(INSTANCE_METADATA));
        assert_eq!(source(&[("AWS_SHARED_CREDENTIALS_FILE", path)]), Ok(PROFILE));
        for (first, second, expected) in [
            ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", ACCESS_KEYS),
            ("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", WEB_IDENTITY),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", POD_IDENTITY),
        ] {
            assert_eq!(source(&[(first, "x"), (second, path)]), Ok(expected));
        }
        assert!(source(&[("AWS_ACCESS_KEY_ID", "x")]).unwrap_err().message.contains("AWS_SECRET_ACCESS_KEY is not"));
        let profile = ("AWS_SHARED_CREDENTIALS_FILE", path);
        assert_eq!(source(&[profile, ("AWS_ROLE_ARN", "x")]), Ok(PROFILE));
        assert_eq!(source(&[profile, ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "x")]), Ok(INSTANCE_METADATA));
        assert_eq!(source(&[("AWS_ACCESS_KEY_ID", "x"), ("AWS_SECRET_ACCESS_KEY", "y"), ("AWS_SESSION_TOKEN", "")]), Ok(ACCESS_KEYS));
        assert_eq!(source(&[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", ""), ("AWS_SKIP_SIGNATURE", "true")]), Ok(ANONYMOUS));
        let unmounted = source(&[("AWS_ROLE_ARN", "x"), ("AWS_WEB_IDENTITY_TOKEN_FILE", "/no/such/file")]);
        assert!(unmounted.unwrap_err().message.contains("/no/such/file"));
    }

    #[test]
    fn an_endpoint_must_be_a_url() {
        for endpoint in ["minio:9000", "", "http://", "http://minio:9000\n"] {
            assert!(source(&[("AWS_ENDPOINT", endpoint)]).unwrap_err().message.contains("AWS_ENDPOINT"), "{endpoint}");
        }
    }

    #[test]
    fn the_region_is_not_part_of_the_prefix() {
        assert_eq!(split_region("s3://b/p?region=eu-west-1"), Ok(("s3://b/p", Some("eu-west-1"))));
        assert_eq!(split_region("s3://b/p"), Ok(("s3://b/p", None)));
        assert!(split_region("s3://b/p?region=").is_err() && split_region("s3://b?region=eu/p").is_err());
    }
}
