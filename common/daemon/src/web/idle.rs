//! The idle timeout of web sessions (NIST SP 800-53, AC-12).

use std::fmt;
use std::time::Duration;

use http::Uri;

/// The query string with which a page reloads itself.
pub(super) const AUTOMATIC_RELOAD: &str = "reload=auto";

/// How long a session lasts without a request from its user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdleTimeout(pub Duration);

impl IdleTimeout {
    /// The default, which NIST SP 800-63B-3 requires at authenticator assurance level 2.
    const DEFAULT_MINUTES: u32 = 30;
    /// The lifetime of a session, which no activity extends.
    const MAX_MINUTES: u32 = 480;

    /// Creates the timeout from a setting, which may be left out.
    pub fn from_minutes(minutes: Option<u32>) -> Self {
        Self(Duration::from_secs(60 * u64::from(minutes.unwrap_or(Self::DEFAULT_MINUTES))))
    }

    /// Validates the setting.
    ///
    /// # Errors
    /// If it is out of range.
    pub fn check(minutes: Option<u32>) -> Result<(), String> {
        if minutes.is_some_and(|minutes| !(1..=Self::MAX_MINUTES).contains(&minutes)) {
            return Err(format!("must be from 1 to {}", Self::MAX_MINUTES));
        }
        Ok(())
    }
}

/// States the timeout in a sentence for a page.
impl fmt::Display for IdleTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let minutes = self.0.as_secs() / 60;
        let unit = if minutes == 1 { "minute" } else { "minutes" };
        write!(
            f,
            "A session ends after {minutes} {unit} without activity, and after eight hours at most."
        )
    }
}

/// Whether a page has requested itself again. Such a request is not activity, or an unattended page would keep its
/// session open.
pub fn is_automatic_reload(uri: &Uri) -> bool {
    uri.query() == Some(AUTOMATIC_RELOAD)
}
