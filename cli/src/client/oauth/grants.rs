//! Interactive logins: the device authorization grant (RFC 8628), and the authorization code grant. Both use PKCE (RFC 7636).

use super::loopback::Loopback;
use super::renewal::Renewal;
use super::scopes::Scopes;
use super::transport::{OAuthClient, Refusal, Tokens, Transport, failure, oauth_client};
use ::auth::oidc::{Discovery, discover, secure_url};
use anyhow::{Context, Result};
use clap::Args;
use oauth2::{
    AuthUrl, AuthorizationCode, DeviceAuthorizationUrl, PkceCodeChallenge, RedirectUrl, Scope, StandardDeviceAuthorizationResponse,
    TokenResponse,
};
use std::time::Duration;

/// The errors with which providers refuse the device grant to one client.
const NO_DEVICE_GRANT: [&str; 3] = ["unauthorized_client", "invalid_client", "unsupported_grant_type"];
/// This provider has no scope `offline_access`, and issues a refresh token for these parameters instead.
const GOOGLE: (&str, [(&str, &str); 2]) = ("https://accounts.google.com", [("access_type", "offline"), ("prompt", "consent")]);
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The options that choose a grant.
#[derive(Debug, Args)]
pub struct FlowArgs {
    /// Log in with a browser on this machine, which the provider redirects to localhost. This is the default if the provider offers no
    /// device code.
    #[arg(long, conflicts_with = "with_token")]
    pub browser: bool,
    /// The port of the redirect URI `http://localhost:PORT/callback`. Default: 8250, or a free port if that is in use.
    #[arg(long, env = "STELE_REDIRECT_PORT", value_name = "PORT")]
    redirect_port: Option<u16>,
}

/// What a server says about its OIDC provider.
pub struct Provider<'a> {
    pub issuer: &'a str,
    pub client_id: &'a str,
    /// The configured scopes, separated by spaces.
    pub scope: Option<&'a str>,
    /// The URL below which the server relays requests, if the client has a secret.
    pub relay: Option<String>,
}

/// One run of `stele login`.
struct Session<'a> {
    issuer: &'a str,
    transport: Transport,
    discovery: Discovery,
    client: OAuthClient,
    /// `None` selects the authorization code grant.
    device_endpoint: Option<String>,
    redirect_port: Option<u16>,
    loopback: Option<Loopback>,
}

/// Prints a link, and waits until the user has approved the login in a browser.
pub async fn login(provider: &Provider<'_>, flow: &FlowArgs) -> Result<(String, Option<Renewal>)> {
    let (issuer, transport) = (provider.issuer, Transport::new()?);
    let discovery = discover(&transport.0, issuer).await?;
    let endpoint =
        |name: &str, url: &Option<String>| url.clone().map(|url| provider.relay.as_ref().map_or(url, |relay| format!("{relay}/{name}")));
    let token_endpoint = endpoint("token", &discovery.token_endpoint).with_context(|| format!("{issuer} has no token endpoint"))?;
    let revocation_endpoint = endpoint("revocation", &discovery.revocation_endpoint);
    let device_endpoint = endpoint("device", &discovery.device_authorization_endpoint).filter(|_| !flow.browser);
    let (client, scopes) = (oauth_client(provider.client_id, &token_endpoint)?, Scopes::new(provider.scope, &discovery.scopes_supported));
    let mut session = Session { issuer, transport, discovery, client, device_endpoint, redirect_port: flow.redirect_port, loopback: None };
    let tokens = session.tokens(scopes).await?;
    let token = tokens.extra_fields().id_token.clone().unwrap_or_default();
    let renewal = |refresh: &oauth2::RefreshToken| Renewal::new(token_endpoint, revocation_endpoint, provider.client_id, refresh, &token);
    let renewal = tokens.refresh_token().map(renewal);
    if token.is_empty() {
        if let Some(renewal) = &renewal {
            // The missing ID token is the error to report.
            let _ = renewal.revoke(&token).await;
        }
        anyhow::bail!("the OIDC provider sent no ID token: allow its client the scope openid");
    }
    Ok((token, renewal))
}

impl Session<'_> {
    /// Runs a grant, and repeats it with fewer scopes or as the other grant if the provider's refusal calls for that.
    async fn tokens(&mut self, mut scopes: Scopes) -> Result<Tokens> {
        loop {
            let scope = scopes.current();
            let outcome = match self.device_endpoint.clone() {
                Some(endpoint) => self.device_grant(&endpoint, &scope).await,
                None => self.code_grant(&scope).await,
            };
            let Err(error) = outcome else { return outcome };
            let code = Refusal::code(&error);
            if NO_DEVICE_GRANT.contains(&code) && self.device_endpoint.take().is_some() {
                eprintln!("{error}; trying without a device code");
            } else if scopes.narrow(code) {
                eprintln!("{error}; trying the scopes '{}', which the server's oidc_scopes can make the default", scopes.current());
            } else {
                return Err(error);
            }
        }
    }

    async fn device_grant(&self, endpoint: &str, scope: &str) -> Result<Tokens> {
        let client = self.client.clone().set_device_authorization_url(DeviceAuthorizationUrl::from_url(secure_url(endpoint)?));
        // PKCE is not part of this grant's standard, but Keycloak requires it of a client that has it for the console.
        let has_pkce = self.discovery.code_challenge_methods_supported.iter().any(|method| method == "S256");
        let pkce = has_pkce.then(PkceCodeChallenge::new_random_sha256);
        let mut request = client.exchange_device_code().add_scope(Scope::new(scope.to_owned()));
        if let Some((challenge, _)) = &pkce {
            request = request.add_extra_param("code_challenge", challenge.as_str()).add_extra_param("code_challenge_method", "S256");
        }
        let code: StandardDeviceAuthorizationResponse = request.request_async(&self.transport).await.map_err(failure)?;
        let link = code.verification_uri_complete().map_or(code.verification_uri().as_str(), |link| link.secret().as_str());
        eprintln!("Open {link} and confirm the code {}", code.user_code().secret());

        let mut request = client.exchange_device_access_token(&code);
        if let Some((_, verifier)) = &pkce {
            request = request.add_extra_param("code_verifier", verifier.secret().as_str());
        }
        let pause = |interval: Duration| tokio::time::sleep(interval.max(MIN_POLL_INTERVAL));
        request.request_async(&self.transport, pause, None).await.map_err(failure)
    }

    async fn code_grant(&mut self, scope: &str) -> Result<Tokens> {
        let endpoint = self.discovery.authorization_endpoint.as_deref().with_context(|| format!("{} has no login page", self.issuer))?;
        let client = self.client.clone().set_auth_uri(AuthUrl::from_url(secure_url(endpoint)?));
        let loopback = match self.loopback.take() {
            Some(loopback) => loopback,
            None => Loopback::listen(self.redirect_port).await?,
        };
        // It outlives this attempt, so that the browser gets its response and a retry has the same port.
        let loopback = self.loopback.insert(loopback);
        let client = client.set_redirect_uri(RedirectUrl::new(loopback.redirect_uri.clone())?);
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let mut request = client.authorize_url(|| loopback.state.clone()).add_scope(Scope::new(scope.to_owned()));
        if self.issuer == GOOGLE.0 {
            request = GOOGLE.1.into_iter().fold(request, |request, (name, value)| request.add_extra_param(name, value));
        }
        eprintln!("Open {} in a browser on this machine", request.set_pkce_challenge(challenge).url().0);
        let code = AuthorizationCode::new(loopback.code().await?);
        client.exchange_code(code).set_pkce_verifier(verifier).request_async(&self.transport).await.map_err(failure)
    }
}
