//! Finds expiring certificates of members, the certificate authority and the portal. The service's own TLS certificate
//! is not covered, because it is renewed automatically.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tributary_daemon::notifications::expires_soon;
use tributary_store::{Store, StoreError};
use tributary_transport::pki::certificate::{Validity, leaf_from_pem, utc, validity};

use crate::audit::AuditEvent;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::identity::authorities::Authorities;

/// How long before the certificate authority expires a warning becomes due. It is long because a rotation involves
/// every member.
const AUTHORITY_WARNING_PERIOD: Duration = Duration::from_secs(90 * 24 * 3600);

/// A user's certificate with at most this lifetime is assumed to have been issued through single sign-on. Its expiry
/// causes no warning, because the user simply signs in again.
const MAX_SIGN_IN_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// The party that a certificate identifies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Holder {
    /// An agency's name, or a person's `role/name`.
    Member(String),
    /// The portal. Its display text, "the web pages", is part of a stored deduplication key: never reword it.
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
    /// The certificate's holder.
    pub holder: Holder,
    /// The expiry, in Unix seconds.
    pub ends: i64,
    /// Whether the expiry is close enough for a notification.
    pub is_due: bool,
    /// Whether less than a third of the certificate's lifetime is left. For the authority, this field equals `is_due`.
    pub is_old: bool,
}

/// Returns an audit event for each certificate that is close enough to expiry for a notification.
pub(super) async fn expiry_events(
    dir: &DataDir,
    config: &Config,
    store: &Store,
    now: i64,
) -> Result<Vec<AuditEvent>, StoreError> {
    let due = in_use(dir, config, store, now).await?.into_iter().filter(|expiry| expiry.is_due);
    let entry = |Expiry { holder, ends, .. }| AuditEvent::CertificateEnds {
        whose: holder.to_string(),
        ends: utc(from_unix_seconds(ends)),
    };
    Ok(due.map(entry).collect())
}

/// The newest valid certificate of each member, and those of the portal and the authority. A file that cannot be read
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
    let mut validity_by_member: BTreeMap<String, (SystemTime, SystemTime)> = valid
        .map(|(member, begins, ends)| {
            (member, (from_unix_seconds(begins), from_unix_seconds(ends)))
        })
        .collect();
    // Only users' member names contain a slash, so agencies' certificates are always kept.
    validity_by_member.retain(|member, (begins, ends)| {
        !member.contains('/')
            || ends.duration_since(*begins).is_ok_and(|lifetime| lifetime > MAX_SIGN_IN_LIFETIME)
    });
    let portal_certificate = config.portal.as_ref().and_then(|portal| portal.certificate.as_ref());
    let portal_certificate = portal_certificate
        .and_then(|file| parse_validity(&std::fs::read_to_string(dir.path().join(file)).ok()?));
    let portal_certificate =
        portal_certificate.map(|valid| (Holder::Portal, (valid.not_before, valid.not_after)));
    let members =
        validity_by_member.into_iter().map(|(member, valid)| (Holder::Member(member), valid));
    let mut all: Vec<Expiry> = members
        .chain(portal_certificate)
        .map(|(holder, (begins, ends))| Expiry {
            holder,
            ends: to_unix_seconds(ends),
            is_due: expires_soon(begins, ends, from_unix_seconds(now)),
            is_old: to_unix_seconds(ends) - now
                < (to_unix_seconds(ends) - to_unix_seconds(begins)) / 3,
        })
        .collect();
    let authority = Authorities::load(dir).ok().map(|all| all.serving().not_after());
    all.extend(authority.map(|ends| {
        let is_due = ends.duration_since(from_unix_seconds(now)).unwrap_or_default()
            < AUTHORITY_WARNING_PERIOD;
        Expiry { holder: Holder::Authority, ends: to_unix_seconds(ends), is_due, is_old: is_due }
    }));
    Ok(all)
}

fn from_unix_seconds(unix_seconds: i64) -> SystemTime {
    let since = Duration::from_secs(u64::try_from(unix_seconds).unwrap_or(0));
    UNIX_EPOCH.checked_add(since).unwrap_or(UNIX_EPOCH)
}

fn to_unix_seconds(time: SystemTime) -> i64 {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

fn parse_validity(pem: &str) -> Option<Validity> {
    validity(&leaf_from_pem(pem).ok()?).ok()
}
