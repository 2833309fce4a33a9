//! From a command to its certificate: the device flow (RFC 8628) with the portal as its server.
//!
//! The command gets a secret and shows a code. Somebody who has signed in types the code and allows it; then the secret
//! fetches a one-time token, which enrols as any other. The code alone fetches nothing.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tributary_store::access::codes::{CodeAnswer, WaitingCommand};
use tributary_store::{Store, StoreError};
use tributary_transport::{EnrolmentToken, Fingerprint, Member};

use super::Secret;
use crate::unix_now;

/// The page where a code is typed.
pub const PAGE: &str = "/connect";
/// Where a command gets its code, by a form with the field `machine`.
pub const BEGIN: &str = "/connect/begin";
/// Where it asks for its answer, by a form with the field `secret`.
pub const ANSWER: &str = "/connect/answer";

/// How long a code may be typed, seconds.
pub const VALID_SECONDS: u32 = 600;

/// How long the token may be used that is fetched, seconds. The command compares it with its own clock.
const TOKEN_SECONDS: u32 = 300;

/// No vowels, so no words, and nothing that looks alike (RFC 8628, 6.1). Eight of them are 34.5 bits.
const LETTERS: &[u8; 20] = b"BCDFGHJKLMNPQRSTVWXZ";
const LENGTH: usize = 8;

/// Characters of what a command says about its machine.
const MACHINE_CHARS: usize = 100;

/// Strangers may ask for codes, and each is a row in the store that rounds use, too. One at a time with this pause makes at
/// most 6,000 rows a process, and no flood takes the code of another away.
const PAUSE: Duration = Duration::from_millis(100);
static BEGINNING: Semaphore = Semaphore::const_new(1);

/// What a command is told first.
#[derive(Serialize, Deserialize)]
pub struct Begun {
    /// With which it asks for its answer.
    pub secret: String,
    /// What it shows.
    pub code: String,
    /// How long that holds, seconds.
    pub valid_seconds: u32,
}

/// What it is told when it asks.
#[derive(Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "lowercase")]
pub enum Answer {
    /// Nobody has decided.
    Waiting,
    /// Somebody has turned it away.
    Denied,
    /// The code has expired, or was used.
    Over,
    /// It may enrol.
    Allowed {
        /// With this token.
        token: String,
        /// There, `https://host:port`.
        aggregator: String,
    },
}

/// A code, as it is shown: `BCDF-GHJK`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Code(String);

impl Code {
    /// As somebody has typed it, in any case, with or without what stands between its halves.
    pub fn read(typed: &str) -> Option<Self> {
        let letters = typed.chars().filter(|c| !c.is_whitespace() && *c != '-');
        let mut code: String = letters.map(|c| c.to_ascii_uppercase()).collect();
        if code.len() != LENGTH || !code.bytes().all(|letter| LETTERS.contains(&letter)) {
            return None;
        }
        code.insert(LENGTH / 2, '-');
        Some(Self(code))
    }

    /// For people.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// For the store.
    pub fn hash(&self) -> [u8; 32] {
        Secret::of(self.0.as_str()).hash("code")
    }

    /// That of a command's secret. From 128 bits, so that no letter is measurably more likely.
    fn of(secret: &Secret) -> Self {
        let hash = secret.hash("letters");
        let mut rest =
            hash.iter().take(16).fold(0, |all: u128, byte| (all << 8) | u128::from(*byte));
        let mut code = String::new();
        for _ in 0..LENGTH {
            code.extend(LETTERS.get((rest % 20) as usize).copied().map(char::from));
            rest /= 20;
        }
        code.insert(LENGTH / 2, '-');
        Self(code)
    }
}

/// A new code for a command that says it runs on this machine.
///
/// # Errors
/// From the store, or if there is no randomness.
pub async fn begin(store: &Store, machine: &str) -> anyhow::Result<Begun> {
    let _turn = BEGINNING.acquire().await?;
    // First: whoever hangs up must not get past it.
    tokio::time::sleep(PAUSE).await;
    let plain = |c: char| if c == ' ' || c.is_ascii_graphic() { c } else { '?' };
    let machine = machine.chars().take(MACHINE_CHARS).map(plain).collect();
    let command = WaitingCommand { machine, begun_at: unix_now() };
    let expires_at = command.begun_at + i64::from(VALID_SECONDS);
    loop {
        let secret = Secret::draw().map_err(anyhow::Error::msg)?;
        let (code, hash) = (Code::of(&secret), secret.hash("command"));
        if store.put_code(&hash, &code.hash(), &command, expires_at).await? {
            let secret = secret.reveal().to_owned();
            return Ok(Begun { secret, code: code.0, valid_seconds: VALID_SECONDS });
        }
    }
}

/// The answer for a command. One that was allowed gets a token, once, for the service at `aggregator`, which shows a
/// certificate of `authority`.
///
/// # Errors
/// From the store, or if no token can be made.
pub async fn answer(
    store: &Store,
    secret: &Secret,
    aggregator: &str,
    authority: Fingerprint,
) -> anyhow::Result<Answer> {
    let (hash, now) = (secret.hash("command"), unix_now());
    let member: Member = match store.code_answer(&hash, now).await? {
        CodeAnswer::Waiting => return Ok(Answer::Waiting),
        CodeAnswer::Denied => return Ok(Answer::Denied),
        CodeAnswer::Over => return Ok(Answer::Over),
        CodeAnswer::Allowed(member) => member.parse()?,
    };
    let expires = SystemTime::now() + Duration::from_secs(TOKEN_SECONDS.into());
    let token = EnrolmentToken::new(member, authority, expires)?;
    if !store.put_code_token(&hash, &token.secret_hash(), now + i64::from(TOKEN_SECONDS)).await? {
        return Ok(Answer::Over);
    }
    Ok(Answer::Allowed { token: token.to_string(), aggregator: aggregator.to_owned() })
}

/// When the certificate has to end that a token is for; `None` for one that does not come from a code.
///
/// # Errors
/// From the store.
pub async fn allowed_until(
    store: &Store,
    token: &EnrolmentToken,
) -> Result<Option<SystemTime>, StoreError> {
    let until = store.code_token_allows(&token.secret_hash(), unix_now()).await?;
    Ok(until.map(|at| SystemTime::UNIX_EPOCH + Duration::from_secs(at.try_into().unwrap_or(0))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_read_however_it_is_typed() {
        let code = Code::of(&Secret::draw().unwrap());
        assert_eq!(Code::read(code.as_str()).as_ref(), Some(&code));
        assert_ne!(code, Code::of(&Secret::draw().unwrap()));
        assert_eq!(Code::read(" bcdf ghjk\n").unwrap().as_str(), "BCDF-GHJK");
        for wrong in ["", "BCDF-GHJ", "BCDF-GHJKL", "BCDF-GHJA", "BCDäGHJ"] {
            assert_eq!(Code::read(wrong), None, "{wrong}");
        }
    }
}
