//! A data steward's passkey, and the verification of its assertions (Web Authentication Level 2, sections 7.1 and 7.2).
//!
//! This module performs no I/O. The signature counter is ignored, because a stored approval is verified many times and
//! synced passkeys do not increment the counter. The caller prevents replays with a fresh challenge.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{self, ParsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

/// COSE numbers of the accepted algorithms in the order of preference: ES256, EdDSA with Ed25519, and RS256.
pub const ALGORITHMS: [i32; 3] = [ES256, EDDSA, RS256];

const ES256: i32 = -7;
const EDDSA: i32 = -8;
const RS256: i32 = -257;

/// Bits of the flags in the authenticator data (section 6.1).
const USER_PRESENT: u8 = 0x01;
const USER_VERIFIED: u8 = 0x04;

/// Maximum size of a field from a browser, in bytes. An 8192-bit RSA key takes 1062 bytes, and a credential ID at
/// most 1023.
const MAX_FIELD_BYTES: usize = 4096;

/// A passkey's public key and the web origin to which it is bound.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Passkey {
    /// The origin of the desk (the stewards' web interface), such as `https://desk.example.gov`. Its host is the
    /// relying party ID.
    pub origin: String,
    /// The credential ID that the authenticator assigned, hex.
    pub credential_id: String,
    /// One of [`ALGORITHMS`].
    pub algorithm: i32,
    /// The key as SubjectPublicKeyInfo (DER), hex.
    pub public_key: String,
}

/// The data that a passkey's signature covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedData {
    /// The authenticator data, hex.
    pub authenticator_data: String,
    /// The browser's `clientDataJSON`, byte for byte.
    pub client_data: String,
}

/// Why a passkey or its signature is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PasskeyError {
    /// A field cannot be parsed or is too long.
    #[error("the browser's response cannot be read")]
    Malformed,
    /// The key is invalid or uses an unsupported algorithm.
    #[error("the passkey has no valid ES256, Ed25519 or RS256 key")]
    Key,
    /// The response is for a different challenge or WebAuthn ceremony (registration or authentication).
    #[error("the passkey's response belongs to a different request")]
    Challenge,
    /// The origin or the relying party ID does not match, or the page was embedded in a cross-origin iframe.
    #[error("the passkey was used on a site other than the desk for which it was created")]
    Origin,
    /// The flag for user presence or user verification is missing.
    #[error("the authenticator has not verified the person by PIN, fingerprint or face")]
    UserVerification,
    /// The signature does not verify under this key.
    #[error("the signature is not that of the registered passkey")]
    Signature,
}

/// The members of `clientDataJSON` that are checked (section 5.8.1). Browsers add others.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientData {
    r#type: String,
    challenge: String,
    origin: String,
    #[serde(default)]
    cross_origin: bool,
    top_origin: Option<String>,
}

impl Passkey {
    /// Checks a passkey that a browser has just created for `challenge`. No attestation is requested, so this proves
    /// only that the passkey is usable. The node's operator establishes who owns the passkey when the steward reports
    /// the passkey's `fingerprint`.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn check_creation(
        &self,
        challenge: &[u8; 32],
        data: &SignedData,
    ) -> Result<(), PasskeyError> {
        decode(&self.credential_id)?;
        self.parsed_key()?;
        self.check_data("webauthn.create", challenge, data).map(drop)
    }

    /// Verifies that this passkey signed `challenge` on its registered origin, with user verification. `signature` is
    /// hex.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn verify(
        &self,
        challenge: &[u8; 32],
        data: &SignedData,
        signature: &str,
    ) -> Result<(), PasskeyError> {
        let mut message = self.check_data("webauthn.get", challenge, data)?;
        message.extend_from_slice(digest(&SHA256, data.client_data.as_bytes()).as_ref());
        let verified = self.parsed_key()?.verify_sig(&message, &decode(signature)?);
        verified.map_err(|_| PasskeyError::Signature)
    }

    /// Returns a hash of all fields as eight groups of four hexadecimal digits, for people to compare.
    pub fn fingerprint(&self) -> String {
        let algorithm = self.algorithm.to_be_bytes();
        let fields = [&self.origin, &self.credential_id, &self.public_key].map(String::as_bytes);
        let hash = tributary_secagg::hash(
            "tributary/passkey/v1",
            &[&algorithm, fields[0], fields[1], fields[2]],
        );
        let groups = hash.0.as_chunks::<2>().0.iter().take(8).map(hex::encode);
        groups.collect::<Vec<_>>().join("-")
    }

    /// Checks the client data and the authenticator data, but not the signature, and returns the authenticator data.
    fn check_data(
        &self,
        ceremony: &str,
        challenge: &[u8; 32],
        data: &SignedData,
    ) -> Result<Vec<u8>, PasskeyError> {
        if data.client_data.len() > MAX_FIELD_BYTES {
            return Err(PasskeyError::Malformed);
        }
        let client: ClientData =
            serde_json::from_str(&data.client_data).map_err(|_| PasskeyError::Malformed)?;
        if client.r#type != ceremony || client.challenge != encode_challenge(challenge) {
            return Err(PasskeyError::Challenge);
        }
        // Layout: the hash of the relying party ID, one byte of flags, a four-byte counter, and optional fields.
        let authenticator_data = decode(&data.authenticator_data)?;
        let Some((rp_id_hash, &[flags, _, _, _, _, ..])) =
            authenticator_data.split_first_chunk::<32>()
        else {
            return Err(PasskeyError::Malformed);
        };
        let is_framed = client.cross_origin || client.top_origin.is_some();
        let expected_rp_id_hash = digest(&SHA256, relying_party_id(&self.origin).as_bytes());
        if client.origin != self.origin || is_framed || rp_id_hash != expected_rp_id_hash.as_ref() {
            return Err(PasskeyError::Origin);
        }
        if flags & USER_PRESENT == 0 || flags & USER_VERIFIED == 0 {
            return Err(PasskeyError::UserVerification);
        }
        Ok(authenticator_data)
    }

    fn parsed_key(&self) -> Result<ParsedPublicKey, PasskeyError> {
        let algorithm: &'static dyn VerificationAlgorithm = match self.algorithm {
            ES256 => &signature::ECDSA_P256_SHA256_ASN1,
            EDDSA => &signature::ED25519,
            RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            _ => return Err(PasskeyError::Key),
        };
        ParsedPublicKey::new(algorithm, decode(&self.public_key)?).map_err(|_| PasskeyError::Key)
    }
}

/// The relying party ID of an origin: its host name.
pub fn relying_party_id(origin: &str) -> &str {
    let authority = origin.split_once("://").map_or(origin, |(_, authority)| authority);
    authority.split_once(':').map_or(authority, |(host, _)| host)
}

/// Encodes a challenge as it appears in the client data: base64url without padding.
pub fn encode_challenge(challenge: &[u8; 32]) -> String {
    URL_SAFE_NO_PAD.encode(challenge)
}

fn decode(field: &str) -> Result<Vec<u8>, PasskeyError> {
    let bytes = hex::decode(field).ok();
    bytes
        .filter(|bytes| (1..=MAX_FIELD_BYTES).contains(&bytes.len()))
        .ok_or(PasskeyError::Malformed)
}

#[cfg(test)]
mod tests;
