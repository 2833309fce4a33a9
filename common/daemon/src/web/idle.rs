//! The idle timeout of web sessions (NIST SP 800-53, AC-12).

use std::fmt;
use std::time::Duration;

use axum::extract::{MatchedPath, Request};
use tributary_render::STYLE_PATH;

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

/// Whether a request postpones the idle timeout. A browser also makes requests by itself, which must not keep an
/// unattended session open: for a page that reloads, for the stylesheet, and for an icon.
pub fn is_activity(request: &Request) -> bool {
    request.extensions().get::<MatchedPath>().is_some()
        && request.uri().path() != STYLE_PATH
        && request.uri().query() != Some(AUTOMATIC_RELOAD)
}
