//! Fetches the roster (the agencies and their public signing keys) from the aggregator, and computes the fingerprint by
//! which agencies confirm that they received the same roster.
//!
//! The reasoning behind the fingerprint is in `docs/trust/roster.md`. Pinning the keys is left to the caller.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use aws_lc_rs::digest;
use tonic::Code;
use tonic::transport::Channel;
pub use tributary_wire::roster::Roster;
use tributary_wire::{Text, WireError, v1};

use crate::error::TransportError;
use crate::services::membership_client;

/// Separates this hash from every other use of SHA-256.
const HASH_LABEL: &[u8] = b"tributary/roster/v1\0";

/// How long the aggregator may take to answer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The number of agencies and the SHA-256 hash of a roster, written as that number, a colon and 16 groups of four hex
/// digits.
///
/// Unlike the fingerprint of a single key, this hash is not truncated. A malicious aggregator could construct two
/// rosters to show to different agencies, so the hash must resist collisions as well as second preimages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RosterFingerprint {
    agencies: usize,
    hash: [u8; 32],
}

/// Text that is not the fingerprint of a roster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a roster fingerprint is the number of agencies, a colon and 16 groups of four hex digits, as in 5:9a7a-1f33-...; \
     enter the complete fingerprint"
)]
pub struct InvalidRosterFingerprint;

/// Why the roster could not be fetched.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RosterError {
    /// The connection failed.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The request timed out.
    #[error("the aggregator did not answer within {TIMEOUT:?}")]
    TimedOut,
    /// The aggregator's version does not implement the `ShowRoster` call.
    #[error(
        "the aggregator's software is too old to list the roster; ask the central team for an update, or pin each key \
         with `agency-node peers add`"
    )]
    Unsupported,
    /// The aggregator refused, with this message.
    #[error("the aggregator refused to list the roster: {0}")]
    Refused(Text),
    /// The reply is malformed.
    #[error(transparent)]
    Reply(#[from] WireError),
}

/// Asks for the roster over an agency's connection.
///
/// # Errors
/// Any [`RosterError`].
pub async fn fetch(channel: Channel) -> Result<Roster, RosterError> {
    let mut client = membership_client(channel);
    let reply = tokio::time::timeout(TIMEOUT, client.show_roster(v1::RosterRequest {}))
        .await
        .map_err(|_| RosterError::TimedOut)?
        .map_err(|status| match TransportError::find_in_chain(&status) {
            Some(error) => RosterError::Transport(error),
            None if status.code() == Code::Unimplemented => RosterError::Unsupported,
            None => RosterError::Refused(Text::clipped(status.message())),
        })?;
    Ok(reply.into_inner().try_into()?)
}

impl RosterFingerprint {
    /// Hashes the aggregator's key and each member's name and key, in name order. Pending invitations and the timestamp
    /// are excluded, because they contain no key to pin.
    pub fn new(roster: &Roster) -> Self {
        let mut context = digest::Context::new(&digest::SHA256);
        context.update(HASH_LABEL);
        context.update(&roster.aggregator_signing_key);
        for (agency, key) in &roster.members {
            // A name has no zero byte and a key has a fixed length, so two rosters never have the same encoding.
            context.update(agency.as_str().as_bytes());
            context.update(&[0]);
            context.update(key);
        }
        let mut hash = [0; 32];
        hash.copy_from_slice(context.finish().as_ref());
        Self { agencies: roster.members.len(), hash }
    }

    /// Returns the number of agencies in the roster, all of which must confirm the fingerprint.
    pub fn agencies(&self) -> usize {
        self.agencies
    }
}

impl fmt::Display for RosterFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups: Vec<String> = self.hash.chunks(2).map(hex::encode).collect();
        write!(f, "{}:{}", self.agencies, groups.join("-"))
    }
}

impl FromStr for RosterFingerprint {
    type Err = InvalidRosterFingerprint;

    /// Case, dashes and white space between the digits do not matter.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (agencies, digits) = text.trim().split_once(':').ok_or(InvalidRosterFingerprint)?;
        let digits: String = digits.chars().filter(|c| *c != '-' && !c.is_whitespace()).collect();
        let mut hash = [0; 32];
        hex::decode_to_slice(digits, &mut hash).map_err(|_| InvalidRosterFingerprint)?;
        Ok(Self { agencies: agencies.parse().map_err(|_| InvalidRosterFingerprint)?, hash })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster(members: &[(&str, u8)]) -> Roster {
        Roster {
            members: members
                .iter()
                .map(|(name, key)| (name.parse().unwrap(), [*key; 32]))
                .collect(),
            invited: Default::default(),
            aggregator_signing_key: [9; 32],
            unix_seconds: 0,
        }
    }

    /// Nodes that run different software versions compare fingerprints, so the format must not change. The value was
    /// computed with Python's hashlib.
    #[test]
    fn roster_fingerprint_matches_the_known_value() {
        let fingerprint = RosterFingerprint::new(&roster(&[("va", 2), ("nih", 1)]));
        assert_eq!(
            fingerprint.to_string(),
            "2:9f39-a617-8cc6-cb0c-41e4-7e11-39d3-59da-776c-c33d-20a4-af38-68d2-aabc-8741-2cc8"
        );
    }

    #[test]
    fn fingerprint_covers_names_and_keys_but_not_invitations() {
        let original = roster(&[("nih", 1), ("va", 2)]);
        let hash = |roster: &Roster| RosterFingerprint::new(roster).hash;
        for changed in [
            roster(&[("nih", 1), ("va", 3)]),
            roster(&[("nih", 2), ("va", 1)]),
            roster(&[("nih", 1), ("vb", 2)]),
            roster(&[("nih", 1)]),
            roster(&[("nih", 1), ("va", 2), ("x", 3)]),
            Roster { aggregator_signing_key: [8; 32], ..original.clone() },
        ] {
            assert_ne!(hash(&changed), hash(&original), "{changed:?}");
        }
        let invited = ["doe".parse().unwrap()].into();
        assert_eq!(hash(&Roster { invited, unix_seconds: 5, ..original.clone() }), hash(&original));
    }

    #[test]
    fn partial_fingerprints_fail_to_parse() {
        let fingerprint = RosterFingerprint::new(&roster(&[("nih", 1)]));
        let text = fingerprint.to_string();
        for spelling in [text.clone(), text.to_uppercase().replace('-', " "), format!(" {text}\n")]
        {
            assert_eq!(spelling.parse(), Ok(fingerprint));
        }
        // The same hash with another number of agencies is a different fingerprint.
        assert_ne!(text.replacen('1', "2", 1).parse(), Ok(fingerprint));
        for partial in
            ["", "1:", &text[2..], &text[..41], &format!("{text}-0000"), &format!("x{text}")]
        {
            assert_eq!(partial.parse::<RosterFingerprint>(), Err(InvalidRosterFingerprint));
        }
    }
}
