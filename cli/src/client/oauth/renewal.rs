//! The refresh token of a saved login: the refresh token grant, and revocation (RFC 7009).

use super::transport::{Refusal, Transport, failure, oauth_client};
use ::auth::oidc::{discover, post_form, unverified_claims};
use anyhow::{Context, Result};
use common::time::{Micros, SystemClock};
use oauth2::{RefreshToken, TokenResponse};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The pause after a failed refresh while the token is valid, so that not every request waits for a provider that is down.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// A refresh token, with the place and the time to use it.
#[derive(Serialize, Deserialize)]
pub struct Renewal {
    token_endpoint: String,
    /// If it is absent, a logout asks the provider for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    revocation_endpoint: Option<String>,
    client_id: String,
    refresh_token: String,
    due_at: Micros,
}

impl Renewal {
    pub(super) fn new(
        token_endpoint: String,
        revocation_endpoint: Option<String>,
        client_id: &str,
        refresh: &RefreshToken,
        jwt: &str,
    ) -> Self {
        let (client_id, refresh_token) = (client_id.to_owned(), refresh.secret().clone());
        Self { token_endpoint, revocation_endpoint, client_id, refresh_token, due_at: due_at(jwt) }
    }

    /// Whether it is time for [`Self::refresh`].
    pub fn is_due(&self) -> bool {
        self.due_at <= SystemClock::shared().now()
    }

    /// Replaces `jwt` with a new ID token. The caller must save `self` after an error too, because the refresh token may have changed.
    pub async fn refresh(&mut self, jwt: &mut String) -> Result<()> {
        let expires_at = Micros((unverified_claims(jwt)["exp"].as_f64().unwrap_or_default() * 1e6) as i64);
        let outcome = self.next_token().await;
        self.due_at = outcome.as_ref().map_or_else(|_| SystemClock::shared().now().after(RETRY_DELAY).min(expires_at), |new| due_at(new));
        *jwt = outcome?;
        Ok(())
    }

    async fn next_token(&mut self) -> Result<String> {
        let (client, transport) = (oauth_client(&self.client_id, &self.token_endpoint)?, Transport::new()?);
        let refresh_token = RefreshToken::new(self.refresh_token.clone());
        let tokens = client.exchange_refresh_token(&refresh_token).request_async(&transport).await.map_err(failure)?;
        if let Some(rotated) = tokens.refresh_token() {
            self.refresh_token.clone_from(rotated.secret());
        }
        tokens.extra_fields().id_token.clone().context("the OIDC provider renews logins without a new ID token")
    }

    /// Revokes the refresh token at the provider that issued `jwt`. The `oauth2` crate cannot, as it refuses HTTP even on loopback.
    pub async fn revoke(&self, jwt: &str) -> Result<()> {
        let (Transport(http), claims) = (Transport::new()?, unverified_claims(jwt));
        let endpoint = match &self.revocation_endpoint {
            Some(endpoint) => Some(endpoint.clone()),
            None => discover(&http, claims["iss"].as_str().context("the saved token names no issuer")?).await?.revocation_endpoint,
        };
        let endpoint = endpoint.context("the OIDC provider offers no revocation")?;
        let form = [("token", self.refresh_token.as_str()), ("token_type_hint", "refresh_token"), ("client_id", self.client_id.as_str())];
        let answer = post_form(&http, &endpoint, &form, None).await?;
        serde_json::from_value::<Refusal>(answer).map_or(Ok(()), |refusal| Err(refusal.into()))
    }
}

/// The end of three quarters of a new JWT's lifetime. It does not depend on the offset of this machine's clock.
fn due_at(jwt: &str) -> Micros {
    let claims = unverified_claims(jwt);
    let lifetime = claims["exp"].as_u64().zip(claims["iat"].as_u64()).and_then(|(end, start)| end.checked_sub(start));
    SystemClock::shared().now().after(Duration::from_secs(lifetime.unwrap_or_default()) / 4 * 3)
}
