//! A random secret held by one browser or command-line client, and the values derived from it. The derivations are
//! one-way, so a derived value that appears in the store, a URL or a form does not reveal the secret.

use std::fmt;

use aws_lc_rs::{constant_time, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use zeroize::Zeroizing;

/// A secret string that is zeroed on drop.
pub struct Secret(Zeroizing<String>);

impl Secret {
    /// Generates 256 random bits, in hexadecimal.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn generate() -> Result<Self, String> {
        let mut bytes = Zeroizing::new([0; 32]);
        aws_lc_rs::rand::fill(bytes.as_mut_slice())
            .map_err(|_| "the random number generator failed")?;
        Ok(Self::new(hex::encode(bytes.as_slice())))
    }

    /// Wraps an existing secret, such as one presented by a client.
    pub fn new(text: impl Into<String>) -> Self {
        Self(Zeroizing::new(text.into()))
    }

    /// Returns the plain text, for its intended recipient.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Hashes the secret, domain-separated by `purpose`.
    pub fn hash(&self, purpose: &str) -> [u8; 32] {
        tributary_secagg::hash("tributary/sign-in/v1", &[purpose.as_bytes(), self.0.as_bytes()]).0
    }

    /// Derives the `state` parameter, which binds the provider's response to the browser that started the sign-in.
    pub(super) fn state(&self) -> String {
        hex::encode(self.hash("state"))
    }

    /// Whether a callback's `state` was derived from this secret.
    pub fn has_state(&self, state: &str) -> bool {
        constant_time::verify_slices_are_equal(self.state().as_bytes(), state.as_bytes()).is_ok()
    }

    /// Derives the nonce, which binds the ID token to this browser.
    pub(super) fn nonce(&self) -> String {
        hex::encode(self.hash("nonce"))
    }

    /// Derives the PKCE verifier, which binds the authorization code to this browser (RFC 7636).
    pub(super) fn verifier(&self) -> Zeroizing<String> {
        Zeroizing::new(hex::encode(self.hash("verifier")))
    }
}

/// Computes the PKCE code challenge for `verifier` with the method `S256` (RFC 7636, 4.2).
pub(super) fn challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, verifier.as_bytes()))
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(<redacted>)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenge_matches_rfc_7636_and_state_hides_the_verifier() {
        let known = challenge("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk");
        assert_eq!(known, "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
        let (one, other) = (Secret::generate().unwrap(), Secret::generate().unwrap());
        assert!(one.has_state(&one.state()) && !other.has_state(&one.state()));
        assert!(![one.state(), one.nonce()].contains(&one.verifier()));
    }
}
