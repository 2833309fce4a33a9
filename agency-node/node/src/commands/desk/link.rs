//! The one-time link that opens the desk (the data stewards' web interface). It is printed to the terminal.

use std::sync::{Mutex, PoisonError};

use aws_lc_rs::constant_time;
use tributary_daemon::sign_in::Secret;
use zeroize::Zeroizing;

/// The link's secret, until it is used.
pub struct Link(Mutex<Option<Zeroizing<String>>>);

impl Link {
    /// Generates a link and returns it with its secret.
    ///
    /// # Errors
    /// Fails if the system's random number generator fails.
    pub fn generate() -> anyhow::Result<(Self, Zeroizing<String>)> {
        let secret = Secret::generate().map_err(anyhow::Error::msg)?;
        let secret = Zeroizing::new(secret.reveal().to_owned());
        Ok((Self(Mutex::new(Some(secret.clone()))), secret))
    }

    /// Returns whether `secret` matches, and if so makes the link unusable from now on.
    pub fn redeem(&self, secret: &str) -> bool {
        let mut stored = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let matches = stored.as_ref().is_some_and(|expected| {
            constant_time::verify_slices_are_equal(expected.as_bytes(), secret.as_bytes()).is_ok()
        });
        if matches {
            *stored = None;
        }
        matches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_single_use_and_survives_a_wrong_guess() {
        let (link, secret) = Link::generate().unwrap();
        assert!(!link.redeem("") && !link.redeem(&"0".repeat(64)));
        assert!(link.redeem(&secret) && !link.redeem(&secret));
        assert_ne!(*Link::generate().unwrap().1, *secret);
    }
}
