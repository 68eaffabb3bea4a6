//! Signature verification for `jsonwebtoken` with `ring`, which TLS uses too. The crate's own providers would add a second crypto library.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{ErrorKind, Result};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, signature};
use ring::signature::{self as schemes, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: verifier,
    key_utils: KeyUtils::new_unimplemented(),
};

/// Must precede the first verification of a process. Later calls have no effect.
pub(super) fn install() {
    let _ = PROVIDER.install_default();
}

enum PublicKey {
    Rsa(&'static RsaParameters, RsaPublicKeyComponents<Vec<u8>>),
    Curve(UnparsedPublicKey<Vec<u8>>),
}

struct Verifier {
    algorithm: Algorithm,
    key: PublicKey,
}

/// Fails with `InvalidAlgorithm` for a shared secret, and for a key of another type than the algorithm's.
fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    let rsa = |scheme| match key.kind() {
        DecodingKeyKind::RsaModulusExponent { n, e } => Some(PublicKey::Rsa(scheme, RsaPublicKeyComponents { n: n.clone(), e: e.clone() })),
        DecodingKeyKind::SecretOrDer(_) => None,
    };
    let curve = |scheme: &'static dyn VerificationAlgorithm| {
        key.try_get_as_bytes().ok().map(|point| PublicKey::Curve(UnparsedPublicKey::new(scheme, point.to_vec())))
    };
    let public_key = match algorithm {
        _ if key.family() != algorithm.family() => None,
        Algorithm::RS256 => rsa(&schemes::RSA_PKCS1_2048_8192_SHA256),
        Algorithm::RS384 => rsa(&schemes::RSA_PKCS1_2048_8192_SHA384),
        Algorithm::RS512 => rsa(&schemes::RSA_PKCS1_2048_8192_SHA512),
        Algorithm::PS256 => rsa(&schemes::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => rsa(&schemes::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => rsa(&schemes::RSA_PSS_2048_8192_SHA512),
        Algorithm::ES256 => curve(&schemes::ECDSA_P256_SHA256_FIXED),
        Algorithm::ES384 => curve(&schemes::ECDSA_P384_SHA384_FIXED),
        Algorithm::EdDSA => curve(&schemes::ED25519),
        _ => None,
    };
    Ok(Box::new(Verifier { algorithm: *algorithm, key: public_key.ok_or(ErrorKind::InvalidAlgorithm)? }))
}

impl signature::Verifier<Vec<u8>> for Verifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), signature::Error> {
        let outcome = match &self.key {
            PublicKey::Rsa(scheme, key) => key.verify(scheme, message, signature),
            PublicKey::Curve(key) => key.verify(message, signature),
        };
        outcome.map_err(|_| signature::Error::new())
    }
}

impl JwtVerifier for Verifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jsonwebtoken::crypto::verify;
    use serde_json::{Value, json};

    /// For each algorithm, a public key and its signature of `MESSAGE`, made with PyJWT.
    const SIGNATURES: &str = include_str!("signatures.json");
    const MESSAGE: &[u8] = b"header.payload";

    fn key(jwk: &Value) -> DecodingKey {
        DecodingKey::from_jwk(&serde_json::from_value(jwk.clone()).unwrap()).unwrap()
    }

    #[test]
    fn a_signature_holds_only_for_its_message_algorithm_and_key() {
        install();
        let all: Value = serde_json::from_str(SIGNATURES).unwrap();
        let algorithms = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];
        for signed_with in algorithms {
            let (signature, own_key) = (all[signed_with]["signature"].as_str().unwrap(), all[signed_with]["key"].as_str().unwrap());
            for (name, jwk) in all["keys"].as_object().unwrap() {
                for algorithm in algorithms {
                    let holds = |message| verify(signature, message, &key(jwk), algorithm.parse().unwrap()).unwrap_or(false);
                    assert_eq!(holds(MESSAGE), algorithm == signed_with && name == own_key, "{signed_with} as {algorithm} with {name}");
                    assert!(!holds(b"header.other"));
                }
            }
        }
    }

    #[test]
    fn a_shared_secret_verifies_nothing() {
        let all: Value = serde_json::from_str(SIGNATURES).unwrap();
        let secret = key(&json!({ "kty": "oct", "k": all["keys"]["ed25519"]["x"] }));
        for algorithm in [Algorithm::HS256, Algorithm::EdDSA] {
            assert_eq!(verifier(&algorithm, &secret).err().unwrap().kind(), &ErrorKind::InvalidAlgorithm);
        }
    }
}
