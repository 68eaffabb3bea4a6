//! The OAuth client: the device authorization grant (RFC 8628) and the refresh token grant. Both return an ID token.

use super::trust::trusting;
use ::auth::oidc::{discover, secure_url};
use anyhow::{Context, Result, anyhow, bail};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use common::time::{Micros, SystemClock};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// Requested besides `openid`, if the provider advertises them.
const OPTIONAL_SCOPES: [&str; 4] = ["profile", "email", "groups", "offline_access"];
const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The default pause between polls, and its increase after `slow_down`.
const POLL_SECONDS: u64 = 5;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A refresh token, with the place and the time to use it.
#[derive(Serialize, Deserialize)]
pub struct Renewal {
    token_endpoint: String,
    client_id: String,
    refresh_token: String,
    pub(super) due_at: Micros,
}

#[derive(Deserialize)]
struct DeviceCode {
    device_code: String,
    user_code: String,
    verification_uri: String,
    verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    refresh_token: Option<String>,
}

#[derive(Deserialize)]
struct Refusal {
    error: String,
    error_description: Option<String>,
}

impl From<Refusal> for anyhow::Error {
    fn from(refusal: Refusal) -> Self {
        anyhow!("the OIDC provider answered {}: {}", refusal.error, refusal.error_description.as_deref().unwrap_or("no details"))
    }
}

impl Tokens {
    fn with_renewal(self, token_endpoint: String, client_id: String) -> (String, Option<Renewal>) {
        let due_at = SystemClock::shared().now().after(lifetime(&self.id_token).unwrap_or_default() / 4 * 3);
        (self.id_token, self.refresh_token.map(|refresh_token| Renewal { token_endpoint, client_id, refresh_token, due_at }))
    }
}

/// The unverified lifetime of a JWT. It does not depend on this machine's clock.
fn lifetime(jwt: &str) -> Option<Duration> {
    let claims: serde_json::Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(jwt.split('.').nth(1)?).ok()?).ok()?;
    claims["exp"].as_u64()?.checked_sub(claims["iat"].as_u64()?).map(Duration::from_secs)
}

/// Prints a link, and waits until the user has approved the login in a browser.
pub async fn device_login(issuer: &str, client_id: &str) -> Result<(String, Option<Renewal>)> {
    let http = http()?;
    let provider = discover(&http, issuer).await?;
    let (Some(device_endpoint), Some(token_endpoint)) = (provider.device_authorization_endpoint, provider.token_endpoint) else {
        bail!("{issuer} does not offer the device authorization grant: get a token elsewhere, and run `stele login --with-token`");
    };
    let scopes = OPTIONAL_SCOPES.into_iter().filter(|scope| provider.scopes_supported.iter().any(|supported| supported == scope));
    let scope = std::iter::once("openid").chain(scopes).collect::<Vec<_>>().join(" ");
    let code: DeviceCode = post(&http, &device_endpoint, &[("client_id", client_id), ("scope", &scope)]).await??;
    eprintln!("Open {} and confirm the code {}", code.verification_uri_complete.unwrap_or(code.verification_uri), code.user_code);

    let form = [("grant_type", DEVICE_GRANT), ("device_code", &code.device_code), ("client_id", client_id)];
    let (began, mut pause) = (Instant::now(), code.interval.unwrap_or(POLL_SECONDS).max(1));
    while began.elapsed().as_secs() < code.expires_in {
        tokio::time::sleep(Duration::from_secs(pause)).await;
        match post::<Tokens>(&http, &token_endpoint, &form).await? {
            Ok(tokens) => return Ok(tokens.with_renewal(token_endpoint, client_id.to_owned())),
            Err(refusal) if refusal.error == "authorization_pending" => {}
            Err(refusal) if refusal.error == "slow_down" => pause += POLL_SECONDS,
            Err(refusal) => return Err(refusal.into()),
        }
    }
    bail!("the code has expired: run `stele login` again")
}

pub(super) async fn refresh(renewal: &Renewal) -> Result<(String, Option<Renewal>)> {
    let Renewal { token_endpoint, client_id, refresh_token, .. } = renewal;
    let form = [("grant_type", "refresh_token"), ("refresh_token", refresh_token), ("client_id", client_id)];
    let mut tokens: Tokens = post(&http()?, token_endpoint, &form).await??;
    tokens.refresh_token.get_or_insert_with(|| refresh_token.clone());
    Ok(tokens.with_renewal(token_endpoint.clone(), client_id.clone()))
}

/// Follows no redirect, which would pass a form with secrets on.
fn http() -> Result<reqwest::Client> {
    let builder = trusting(reqwest::Client::builder())?.redirect(reqwest::redirect::Policy::none()).timeout(REQUEST_TIMEOUT);
    builder.build().context("cannot create an HTTP client")
}

async fn post<T: DeserializeOwned>(http: &reqwest::Client, url: &str, form: &[(&str, &str)]) -> Result<Result<T, Refusal>> {
    let response = http.post(secure_url(url)?).form(form).send().await.context("cannot reach the OIDC provider")?;
    let status = response.status();
    let parsed = if status.is_success() { response.json().await.map(Ok) } else { response.json().await.map(Err) };
    parsed.map_err(|_| anyhow!("{url} answered {status} without the members that OpenID Connect requires"))
}
