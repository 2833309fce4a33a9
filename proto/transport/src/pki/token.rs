//! The one-time enrolment token that an operator gives to a new agency or user.
//!
//! A token is `trb1_` followed by these fields in base64url without padding: the length of the member's name (1 byte),
//! the name, the SHA-256 fingerprint of the aggregator's CA (32 bytes), the secret (32 bytes), the expiry in Unix
//! seconds (8 bytes, big-endian), and a checksum. The checksum is the first 4 bytes of SHA-256 over the other fields,
//! and detects a token that was truncated while copying.
//!
//! The fingerprint lets the node authenticate the aggregator on first contact. The aggregator stores only
//! [`EnrolmentToken::secret_hash`].

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tributary_wire::Member;
use zeroize::Zeroizing;

use crate::pki::certificate::Fingerprint;

const PREFIX: &str = "trb1_";
const CHECKSUM_BYTES: usize = 4;
/// Domain separator for the token's hash.
const HASH_LABEL: &[u8] = b"tributary/enrolment-token/v1\0";

/// A secret enrolment token. It has no `Clone`; [`fmt::Display`] prints it in full for the operator, and
/// must not be used in logs.
pub struct EnrolmentToken {
    member: Member,
    ca: Fingerprint,
    secret: Zeroizing<[u8; 32]>,
    expires: u64,
}

/// An invalid or expired token, or a failure to create one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The prefix is wrong.
    #[error("an enrolment token must start with {PREFIX}")]
    WrongPrefix,
    /// The token is truncated or mistyped.
    #[error("the enrolment token is damaged; copy it again in full")]
    Damaged,
    /// The requested expiry is before 1970.
    #[error("the enrolment token's expiry is out of bounds")]
    Expiry,
    /// The token has expired.
    #[error("the enrolment token expired at {0}; ask for a new one, and check the clock")]
    Expired(String),
    /// The random generator failed.
    #[error("cannot generate an enrolment token: the random number generator failed")]
    Randomness,
}

impl EnrolmentToken {
    /// Generates a token for `member`, valid until `expires` (whole seconds).
    ///
    /// # Errors
    /// [`TokenError::Expiry`] or [`TokenError::Randomness`].
    pub fn new(
        member: impl Into<Member>,
        ca: Fingerprint,
        expires: SystemTime,
    ) -> Result<Self, TokenError> {
        let member = member.into();
        let expires = expires.duration_since(UNIX_EPOCH).map_err(|_| TokenError::Expiry)?.as_secs();
        let mut secret = Zeroizing::new([0; 32]);
        aws_lc_rs::rand::fill(secret.as_mut_slice()).map_err(|_| TokenError::Randomness)?;
        Ok(Self { member, ca, secret, expires })
    }

    /// Reads a token; surrounding white space is ignored.
    ///
    /// # Errors
    /// [`TokenError::WrongPrefix`] or [`TokenError::Damaged`].
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let encoded = text.trim().strip_prefix(PREFIX).ok_or(TokenError::WrongPrefix)?;
        let bytes = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| TokenError::Damaged)?;
        Self::from_bytes(&Zeroizing::new(bytes)).ok_or(TokenError::Damaged)
    }

    /// Returns the member that the token enrols.
    pub fn member(&self) -> &Member {
        &self.member
    }

    /// Returns the fingerprint of the CA that the aggregator must present.
    pub fn ca_fingerprint(&self) -> Fingerprint {
        self.ca
    }

    /// Returns the token's expiry time.
    pub fn expires(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_secs(self.expires))
    }

    /// Checks that the token has not expired.
    ///
    /// # Errors
    /// [`TokenError::Expired`] if `now` is at or after the expiry time.
    pub fn check_expiry(&self, now: SystemTime) -> Result<(), TokenError> {
        match self.expires() {
            Some(expires) if now >= expires => {
                Err(TokenError::Expired(crate::pki::certificate::utc(expires)))
            }
            _ => Ok(()),
        }
    }

    /// Returns the hash that the aggregator stores. It covers every field, so a token with an altered member or expiry
    /// is not found.
    pub fn secret_hash(&self) -> [u8; 32] {
        let mut context = digest::Context::new(&digest::SHA256);
        context.update(HASH_LABEL);
        context.update(&self.to_bytes());
        let mut out = [0; 32];
        out.copy_from_slice(context.finish().as_ref());
        out
    }

    /// The payload without its checksum.
    fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let name = self.member.to_string();
        let name = name.as_bytes();
        // Allocate the full size, because reallocation would leave copies of the secret in memory. The fingerprint,
        // secret and expiry take 72 bytes.
        let mut out = Zeroizing::new(Vec::with_capacity(1 + name.len() + 72 + CHECKSUM_BYTES));
        // The length fits in one byte: a name has at most 63 bytes, and a role prefix with its slash at most 11.
        out.push(name.len() as u8);
        out.extend_from_slice(name);
        out.extend_from_slice(&self.ca.0);
        out.extend_from_slice(self.secret.as_slice());
        out.extend_from_slice(&self.expires.to_be_bytes());
        out
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (payload, checksum_bytes) =
            bytes.split_at_checked(bytes.len().checked_sub(CHECKSUM_BYTES)?)?;
        if checksum(payload) != checksum_bytes {
            return None;
        }
        let (length, rest) = payload.split_first()?;
        let (name, rest) = rest.split_at_checked(usize::from(*length))?;
        let (ca, rest) = rest.split_first_chunk::<32>()?;
        let (secret, rest) = rest.split_first_chunk::<32>()?;
        let expires = u64::from_be_bytes(rest.try_into().ok()?);
        let member = std::str::from_utf8(name).ok()?.parse().ok()?;
        Some(Self { member, ca: Fingerprint(*ca), secret: Zeroizing::new(*secret), expires })
    }
}

impl FromStr for EnrolmentToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        Self::parse(text)
    }
}

impl fmt::Display for EnrolmentToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = self.to_bytes();
        let checksum_bytes = checksum(&bytes);
        bytes.extend_from_slice(&checksum_bytes);
        let text = Zeroizing::new(URL_SAFE_NO_PAD.encode(&*bytes));
        f.write_str(PREFIX)?;
        f.write_str(&text)
    }
}

impl fmt::Debug for EnrolmentToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EnrolmentToken({}, secret <redacted>)", self.member)
    }
}

fn checksum(payload: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let digest = digest::digest(&digest::SHA256, payload);
    let mut out = [0; CHECKSUM_BYTES];
    for (to, from) in out.iter_mut().zip(digest.as_ref()) {
        *to = *from;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token(member: &str) -> EnrolmentToken {
        let expires = UNIX_EPOCH + Duration::from_secs(2_000_000_000);
        EnrolmentToken::new(member.parse::<Member>().unwrap(), Fingerprint([3; 32]), expires)
            .unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn tokens_round_trip_through_text(member in "(operator/|researcher/|auditor/|)[a-z0-9-]{1,63}") {
            let token = token(&member);
            let text = token.to_string();
            prop_assert!(text.len() <= tributary_wire::limits::MAX_TOKEN_CHARS);
            let read = EnrolmentToken::parse(&format!("  {text}\n")).unwrap();
            prop_assert_eq!(read.member().to_string(), member);
            prop_assert_eq!(read.ca_fingerprint(), Fingerprint([3; 32]));
            prop_assert_eq!(read.expires(), token.expires());
            prop_assert_eq!(read.secret_hash(), token.secret_hash());
        }

        #[test]
        fn garbage_is_refused(text in "\\PC{0,200}") {
            prop_assert!(EnrolmentToken::parse(&text).is_err());
            let prefixed = format!("{PREFIX}{text}");
            prop_assert!(EnrolmentToken::parse(&prefixed).is_err());
        }
    }

    #[test]
    fn token_payload_has_the_documented_layout() {
        let token = EnrolmentToken {
            member: "a".parse().unwrap(),
            ca: Fingerprint([1; 32]),
            secret: Zeroizing::new([2; 32]),
            expires: 1,
        };
        let mut payload = vec![1, b'a'];
        payload.extend([1; 32]);
        payload.extend([2; 32]);
        payload.extend([0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(*token.to_bytes(), payload);
        assert_eq!(EnrolmentToken::parse(&token.to_string()).unwrap().secret, token.secret);
    }

    #[test]
    fn truncated_or_altered_token_is_rejected() {
        let text = token("north").to_string();
        assert_eq!(EnrolmentToken::parse(&text[1..]).unwrap_err(), TokenError::WrongPrefix);
        for cut in PREFIX.len()..text.len() {
            assert_eq!(EnrolmentToken::parse(&text[..cut]).unwrap_err(), TokenError::Damaged);
        }
        for position in PREFIX.len()..text.len() - 1 {
            let mut altered = text.clone().into_bytes();
            altered[position] = if altered[position] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).unwrap();
            assert_eq!(EnrolmentToken::parse(&altered).unwrap_err(), TokenError::Damaged);
        }
    }

    #[test]
    fn secrets_differ_and_are_redacted_in_debug_output() {
        let (a, b) = (token("north"), token("north"));
        assert_ne!(a.secret, b.secret);
        assert_ne!(a.secret_hash(), b.secret_hash());
        assert_eq!(format!("{a:?}"), "EnrolmentToken(north, secret <redacted>)");
    }

    #[test]
    fn the_hash_covers_member_and_expiry() {
        let a = token("north");
        let mut b = EnrolmentToken::parse(&a.to_string()).unwrap();
        assert_eq!(a.secret_hash(), b.secret_hash());
        b.expires += 1;
        assert_ne!(a.secret_hash(), b.secret_hash());
        b.expires -= 1;
        b.member = "south".parse().unwrap();
        assert_ne!(a.secret_hash(), b.secret_hash());
    }

    #[test]
    fn token_is_valid_until_just_before_its_expiry_time() {
        let token = token("north");
        let end = token.expires().unwrap();
        assert_eq!(token.check_expiry(end - Duration::from_secs(1)), Ok(()));
        assert_eq!(
            token.check_expiry(end),
            Err(TokenError::Expired("2033-05-18T03:33:20Z".into()))
        );
    }
}
