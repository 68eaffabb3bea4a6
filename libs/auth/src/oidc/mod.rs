//! OpenID Connect: verifies JWTs against the published keys of one provider.
//!
//! - `provider` fetches the discovery document, and calls the provider's endpoints.
//! - `keys` caches the provider's JSON Web Key Set, and follows its rotation.
//! - `verifier` checks a token's signature, purpose and validity, and `claims` maps it to an identity.
//! - `signatures` gives `jsonwebtoken` its cryptography.
//! - `relay` adds the client secret to the requests of logins.

mod claims;
mod keys;
mod provider;
mod relay;
mod signatures;
mod verifier;

pub use provider::{Discovery, discover, post_form, secure_url};
pub use relay::Relay;
pub(crate) use verifier::Verifier;
pub use verifier::unverified_claims;
