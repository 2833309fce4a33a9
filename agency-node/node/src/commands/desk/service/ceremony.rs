//! Pending WebAuthn ceremonies: challenges that a steward's authenticator has yet to answer. Each belongs to one
//! session and can be answered only once, so an assertion that was seen elsewhere, such as in the audit log, cannot be
//! replayed.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::anyhow;

use crate::consent::Approval;

/// Time limit for a steward's response. An approval's issue time is the start of the ceremony, not the time of the
/// response.
const LIFETIME: Duration = Duration::from_secs(600);

/// Maximum number of pending ceremonies per session, one for each open tab. Starting another drops the oldest.
const MAX_WAITING: usize = 8;

/// The action that a ceremony confirms.
pub enum Purpose {
    /// The registration of a new passkey.
    Creation,
    /// Lets the steward check jobs and dataset cards against the agency's data for the rest of the session.
    Unlock {
        /// The page to return to.
        next: String,
    },
    /// An approval, whose hash is the challenge.
    Approval {
        /// The approval statement to sign.
        statement: Box<Approval>,
        /// The digest of this request's latest refusal when the steward viewed the request, or empty if it had none. It
        /// is used to detect a newer refusal.
        last_refusal: String,
    },
    /// A change of a dataset's card.
    Card {
        /// The dataset.
        dataset: String,
        /// The new card's TOML text, or `None` to withdraw the card.
        text: Option<String>,
        /// The card that was current at the time of the steward's preview, or empty if there was none.
        before: String,
    },
}

struct Ceremony {
    challenge: [u8; 32],
    purpose: Purpose,
    began: Instant,
}

/// The waiting ceremonies of one session.
#[derive(Default)]
pub struct Ceremonies(Mutex<VecDeque<Ceremony>>);

impl Ceremonies {
    /// Starts a WebAuthn ceremony and returns its challenge. An approval gets a nonce first, so that every challenge is
    /// unpredictable.
    pub fn begin(&self, mut purpose: Purpose, now: Instant) -> anyhow::Result<[u8; 32]> {
        let mut challenge = [0; 32];
        aws_lc_rs::rand::fill(&mut challenge)
            .map_err(|_| anyhow!("the system's random number generator failed"))?;
        if let Purpose::Approval { statement, .. } = &mut purpose {
            statement.nonce = Some(hex::encode(challenge));
            challenge = statement.challenge()?;
        }
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.truncate(MAX_WAITING - 1);
        all.push_front(Ceremony { challenge, purpose, began: now });
        Ok(challenge)
    }

    /// Ends the ceremony with this challenge, and returns its purpose unless it has expired.
    pub fn take(&self, challenge: &[u8; 32], now: Instant) -> Option<Purpose> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = all.iter().position(|ceremony| ceremony.challenge == *challenge)?;
        let ceremony = all.remove(index).filter(|ceremony| now < ceremony.began + LIFETIME)?;
        Some(ceremony.purpose)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_unique_single_use_and_expire() {
        let (ceremonies, now) = (Ceremonies::default(), Instant::now());
        let begin = || {
            let statement = Box::new(Approval::new(("a", "j"), ("d", "v"), "jane", ("1", "2")));
            ceremonies
                .begin(Purpose::Approval { statement, last_refusal: String::new() }, now)
                .unwrap()
        };
        let (first, second) = (begin(), begin());
        assert_ne!(first, second, "identical statements must get different challenges");
        assert!(ceremonies.take(&first, now).is_some() && ceremonies.take(&first, now).is_none());
        assert!(ceremonies.take(&second, now + LIFETIME).is_none());
        let all: Vec<_> = (0..=MAX_WAITING).map(|_| begin()).collect();
        assert!(ceremonies.take(&all[0], now).is_none() && ceremonies.take(&all[1], now).is_some());
    }
}
