//! JWT verification: checks the algorithm, signature, purpose, issuer, audience and validity period.

use super::claims::ClaimMapping;
use super::keys::KeyCache;
use super::provider::secure_url;
use super::relay::Relay;
use super::signatures;
use crate::identity::Identity;
use crate::secret::TokenHash;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use common::{Error, Result};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation};
use protocol::config::AuthConfig;
use serde_json::Value;
use std::sync::Arc;

/// The cache of verified tokens is emptied at this size.
const MAX_CACHED_TOKENS: usize = 10_000;
/// The `typ` headers of ID tokens and access tokens, in lower case.
const LOGIN_TYPES: [&str; 6] = ["jwt", "at+jwt", "id+jwt", "id_token+jwt", "jose", "jws"];

/// Verifies the JWTs of one provider.
pub(crate) struct Verifier {
    keys: Arc<KeyCache>,
    audiences: Vec<String>,
    mapping: ClaimMapping,
    pub(crate) relay: Option<Relay>,
}

impl Verifier {
    /// `None` if no provider is configured.
    pub(crate) fn new(config: &AuthConfig) -> Result<Option<Self>> {
        let audiences: Vec<_> = config.oidc_audiences.iter().chain(&config.oidc_client_id).cloned().collect();
        let has_login_settings = config.oidc_client_secret_file.is_some() || !config.oidc_scopes.is_empty();
        let Some(issuer) = &config.oidc_issuer else {
            let mapping = [&config.oidc_user_claim, &config.oidc_service_claim, &config.oidc_groups_claim, &config.oidc_admin_group];
            let is_unused = audiences.is_empty() && !has_login_settings && mapping.into_iter().all(Option::is_none);
            return if is_unused { Ok(None) } else { Err(Error::invalid("the oidc_* settings need a provider: set oidc_issuer")) };
        };
        secure_url(issuer).map_err(|e| e.context("oidc_issuer"))?;
        if audiences.is_empty() || audiences.iter().any(String::is_empty) {
            return Err(Error::invalid("oidc_issuer needs an audience that is not empty: set oidc_client_id or oidc_audiences"));
        }
        if has_login_settings && config.oidc_client_id.is_none() {
            return Err(Error::invalid("oidc_scopes and oidc_client_secret_file need a client: set oidc_client_id"));
        }
        let (keys, mapping) = (Arc::new(KeyCache::new(issuer.clone())?), ClaimMapping::new(config));
        if config.oidc_service_claim.is_some() && !mapping.names_services() {
            return Err(Error::invalid("oidc_service_claim has no effect: set oidc_audiences, and an oidc_user_claim other than sub"));
        }
        let client = config.oidc_client_id.clone().zip(config.oidc_client_secret_file.as_deref());
        let relay = client.map(|(id, secret_file)| Relay::new(keys.clone(), id, secret_file)).transpose()?;
        signatures::install();
        Ok(Some(Self { keys, audiences, mapping, relay }))
    }

    /// The origins of the discovery document and, once that is fetched, of the token endpoint.
    pub(crate) fn origins(&self) -> Vec<String> {
        let token_endpoint = self.keys.discovered.load_full().and_then(|discovery| discovery.token_endpoint.clone());
        let urls = std::iter::once(&self.keys.issuer).chain(&token_endpoint).filter_map(|url| secure_url(url).ok());
        let mut origins: Vec<_> = urls.map(|url| url.origin().ascii_serialization()).collect();
        origins.dedup();
        origins
    }

    /// Keeps the keys current until dropped.
    pub(crate) async fn watch(self: Arc<Self>) {
        self.keys.run().await;
    }

    /// The identity of a token that the current keys have verified. It may have expired since.
    pub(crate) fn cached(&self, hash: &TokenHash) -> Option<Arc<Identity>> {
        self.keys.current.load().verified.read().get(hash).cloned()
    }

    /// Verifies everything but the expiry, which the caller checks on every request.
    pub(crate) async fn verify(&self, token: &str, hash: TokenHash) -> Result<Arc<Identity>> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| refused("it is malformed, or its algorithm is not supported"))?;
        if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
            return Err(refused("its algorithm uses a shared secret"));
        }
        if let Some(identity) = self.verify_with_known_keys(token, &header, hash)? {
            return Ok(identity);
        }
        self.keys.refresh().await?;
        self.verify_with_known_keys(token, &header, hash)?.ok_or_else(|| refused("no key of the provider matches its signature"))
    }

    /// `None` if no known key has signed the token.
    fn verify_with_known_keys(&self, token: &str, header: &Header, hash: TokenHash) -> Result<Option<Arc<Identity>>> {
        let (set, validation) = (self.keys.current.load_full(), self.validation(header.alg));
        let candidates = set.keys.iter().filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
        let candidates = candidates.filter(|key| key.common.key_algorithm.is_none_or(|only| only.to_string().parse() == Ok(header.alg)));
        for key in candidates.filter_map(|key| DecodingKey::from_jwk(key).ok()) {
            let claims = match jsonwebtoken::decode::<Value>(token, &key, &validation) {
                Ok(data) => data.claims,
                Err(e) if matches!(e.kind(), ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm) => continue,
                Err(e) => return Err(explain(e.kind())),
            };
            check_form(&part(token, 0), &claims).map_err(refused)?;
            let identity = Arc::new(self.mapping.identity(&claims).map_err(|reason| refused(&reason))?);
            let mut verified = set.verified.write();
            if verified.len() >= MAX_CACHED_TOKENS {
                verified.clear();
            }
            verified.insert(hash, identity.clone());
            return Ok(Some(identity));
        }
        Ok(None)
    }

    fn validation(&self, algorithm: Algorithm) -> Validation {
        let mut validation = Validation::new(algorithm);
        validation.set_issuer(&[&self.keys.issuer]);
        validation.set_audience(&self.audiences);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        (validation.validate_exp, validation.validate_nbf) = (false, true);
        validation
    }
}

/// The claims of a JWT, without any check.
#[must_use]
pub fn unverified_claims(token: &str) -> Value {
    part(token, 1)
}

/// The header or the payload of a JWT, or null.
fn part(token: &str, index: usize) -> Value {
    let json = token.split('.').nth(index).and_then(|part| BASE64_URL_SAFE_NO_PAD.decode(part).ok());
    json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
}

/// Applies the rules of RFC 7515, 7519 and 8725 that `jsonwebtoken` leaves out. The error is the reason for the refusal.
fn check_form(header: &Value, claims: &Value) -> Result<(), &'static str> {
    let is_one_of = |value: &Value, names: &[&str]| {
        value.as_str().is_some_and(|text| names.contains(&text.to_ascii_lowercase().trim_start_matches("application/")))
    };
    let is_absent_or = |value: &Value, names: &[&str]| value.is_null() || is_one_of(value, names);
    // Keycloak states the purpose in the claim `typ`, and Cognito in `token_use`. `events` marks a logout or another security event.
    let is_for_login = is_absent_or(&header["typ"], &LOGIN_TYPES)
        && is_absent_or(&claims["token_use"], &["id", "access"])
        && !is_one_of(&claims["typ"], &["refresh", "offline", "logout"])
        && !claims["events"].is_object();
    if header.get("crit").is_some() {
        Err("it has a critical header extension")
    } else if !is_for_login {
        Err("it is neither an ID token nor an access token")
    } else if !claims["iss"].is_string() {
        Err("its claim 'iss' is not a string")
    } else if claims.get("nbf").is_some_and(|nbf| !nbf.as_f64().is_some_and(|seconds| seconds < u64::MAX as f64)) {
        Err("its claim 'nbf' is not a time")
    } else {
        Ok(())
    }
}

fn explain(kind: &ErrorKind) -> Error {
    match kind {
        ErrorKind::InvalidIssuer => refused("it has another issuer"),
        ErrorKind::InvalidAudience => refused("it is for another audience"),
        ErrorKind::ImmatureSignature => refused("it is not valid yet"),
        ErrorKind::MissingRequiredClaim(name) => refused(&format!("it lacks the claim '{name}'")),
        _ => refused("it is malformed"),
    }
}

fn refused(reason: &str) -> Error {
    Error::unauthenticated(format!("the JWT is refused, because {reason}: log in again"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_well_formed_id_and_access_tokens_log_in() {
        let usual = json!({ "iss": "i", "typ": "Bearer", "token_use": "id", "nbf": 1.5 });
        for header in [json!({}), json!({ "typ": "JWT" }), json!({ "typ": "application/AT+JWT" })] {
            assert_eq!(check_form(&header, &usual), Ok(()), "{header}");
        }
        for header in [json!({ "typ": "logout+jwt" }), json!({ "typ": "secevent+jwt" }), json!({ "crit": [] })] {
            assert!(check_form(&header, &usual).is_err(), "{header}");
        }
        for (name, value) in [
            ("iss", json!(["i"])),
            ("nbf", json!("1")),
            ("nbf", json!(1e30)),
            ("typ", json!("Offline")),
            ("token_use", json!("refresh")),
            ("events", json!({})),
        ] {
            let mut claims = usual.clone();
            claims[name] = value;
            assert!(check_form(&json!({}), &claims).is_err(), "{claims}");
        }
    }
}
