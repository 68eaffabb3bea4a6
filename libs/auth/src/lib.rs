//! Authentication, the audit log and quotas. The crate knows no client protocol, so all front ends share it.
//!
//! - `authenticator` turns a bearer token into an [`Identity`].
//! - [`tokens`] issues, rotates and revokes API tokens. `secret` generates and hashes them.
//! - `token_file` reads admin tokens from a file, and [`bootstrap`] generates the first one.
//! - [`oidc`] verifies the JWTs of an OpenID Connect provider.
//! - [`quota`] stores quotas, and `limiter` enforces them.
//! - `directory` indexes the tokens and quotas of a catalog.
//! - [`audit`] writes `system.audit`.

pub mod audit;
mod authenticator;
pub mod bootstrap;
mod directory;
mod identity;
mod limiter;
pub mod oidc;
pub mod quota;
mod secret;
mod token_file;
pub mod tokens;

pub use authenticator::{Authenticator, KnownToken};
pub use directory::Directory;
pub use identity::Identity;
pub use limiter::{Limiters, Permit};
pub use secret::write_private_file;
