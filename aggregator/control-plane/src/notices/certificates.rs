//! Certificates that are about to end: of members, of the authority, of the web pages. The service renews its own.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tributary_daemon::follow::ends_soon;
use tributary_store::{Store, StoreError};
use tributary_transport::pki::certificate::{Validity, leaf_from_pem, utc, validity};

use crate::audit::Act;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::identity::authorities::Authorities;

/// Replacing the authority takes every member's part.
const OF_AUTHORITY: Duration = Duration::from_secs(90 * 24 * 3600);

/// A person's certificate that lasts no longer is meant to end: they sign in again.
const SIGN_IN: Duration = Duration::from_secs(7 * 24 * 3600);

/// The party that a certificate identifies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Holder {
    /// An agency, or a person as role and name.
    Member(String),
    /// The web pages.
    Portal,
    /// The federation's certificate authority.
    Authority,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Member(name) => name,
            Self::Portal => "the web pages",
            Self::Authority => "the authority",
        })
    }
}

/// When a certificate expires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// Whose it is.
    pub holder: Holder,
    /// Unix seconds.
    pub ends: i64,
    /// Whether it is so close to its end that a notice is sent.
    pub is_due: bool,
    /// Whether less than a third of its lifetime is left. For the authority it equals `is_due`.
    pub is_old: bool,
}

/// An entry for each certificate whose renewal is due.
pub(super) async fn ending(
    dir: &DataDir,
    config: &Config,
    store: &Store,
    now: i64,
) -> Result<Vec<Act>, StoreError> {
    let due = in_use(dir, config, store, now).await?.into_iter().filter(|one| one.is_due);
    let entry = |Expiry { holder, ends, .. }| Act::CertificateEnds {
        whose: holder.to_string(),
        ends: utc(time(ends)),
    };
    Ok(due.map(entry).collect())
}

/// The newest valid certificate of each member, and those of the web pages and the authority. A file that cannot be read
/// is left out: the code that uses it reports the error.
///
/// # Errors
/// From the store.
pub async fn in_use(
    dir: &DataDir,
    config: &Config,
    store: &Store,
    now: i64,
) -> Result<Vec<Expiry>, StoreError> {
    let valid = store.valid_certificates(now).await?.into_iter();
    let mut newest: BTreeMap<String, (SystemTime, SystemTime)> =
        valid.map(|(member, begins, ends)| (member, (time(begins), time(ends)))).collect();
    newest.retain(|member, (begins, ends)| {
        !member.contains('/') || ends.duration_since(*begins).is_ok_and(|life| life > SIGN_IN)
    });
    let pages = config.portal.as_ref().and_then(|portal| portal.certificate.as_ref());
    let pages =
        pages.and_then(|file| of_pem(&std::fs::read_to_string(dir.path().join(file)).ok()?));
    let pages = pages.map(|valid| (Holder::Portal, (valid.not_before, valid.not_after)));
    let members = newest.into_iter().map(|(member, valid)| (Holder::Member(member), valid));
    let mut all: Vec<Expiry> = members
        .chain(pages)
        .map(|(holder, (begins, ends))| Expiry {
            holder,
            ends: unix(ends),
            is_due: ends_soon(begins, ends, time(now)),
            is_old: unix(ends) - now < (unix(ends) - unix(begins)) / 3,
        })
        .collect();
    let authority = Authorities::load(dir).ok().map(|all| all.serving().not_after());
    all.extend(authority.map(|ends| {
        let is_due = ends.duration_since(time(now)).unwrap_or_default() < OF_AUTHORITY;
        Expiry { holder: Holder::Authority, ends: unix(ends), is_due, is_old: is_due }
    }));
    Ok(all)
}

fn time(unix: i64) -> SystemTime {
    let since = Duration::from_secs(u64::try_from(unix).unwrap_or(0));
    UNIX_EPOCH.checked_add(since).unwrap_or(UNIX_EPOCH)
}

fn unix(time: SystemTime) -> i64 {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

fn of_pem(pem: &str) -> Option<Validity> {
    validity(&leaf_from_pem(pem).ok()?).ok()
}
