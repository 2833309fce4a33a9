//! The one-time link that opens the desk (the data stewards' web interface). It is printed to the terminal.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use aws_lc_rs::constant_time;
use tributary_daemon::sign_in::Secret;
use tributary_daemon::web::DOUBLE_CLICK;
use zeroize::Zeroizing;

/// A link that signs one browser in.
pub struct Link {
    secret: Zeroizing<String>,
    /// The page that has used the link, and when.
    first_use: Mutex<Option<(String, Instant)>>,
}

impl Link {
    /// Generates a link and returns it with its secret.
    ///
    /// # Errors
    /// Fails if the system's random number generator fails.
    pub fn generate() -> anyhow::Result<(Self, Zeroizing<String>)> {
        let secret = Secret::generate().map_err(anyhow::Error::msg)?;
        let secret = Zeroizing::new(secret.reveal().to_owned());
        Ok((Self { secret: secret.clone(), first_use: Mutex::default() }, secret))
    }

    /// Returns whether `secret` matches and the link is unused. The `page` that uses it may do so again after a double click.
    pub fn redeem(&self, secret: &str, page: &str) -> bool {
        let is_equal = |one: &str, other: &str| {
            constant_time::verify_slices_are_equal(one.as_bytes(), other.as_bytes()).is_ok()
        };
        if !is_equal(&self.secret, secret) {
            return false;
        }
        let mut first_use = self.first_use.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((first_page, at)) = &*first_use {
            return !page.is_empty() && is_equal(first_page, page) && at.elapsed() < DOUBLE_CLICK;
        }
        *first_use = Some((page.to_owned(), Instant::now()));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_single_use_and_survives_a_wrong_guess() {
        let (link, secret) = Link::generate().unwrap();
        assert!(!link.redeem("", "a") && !link.redeem(&"0".repeat(64), "a"));
        assert!(link.redeem(&secret, "a") && link.redeem(&secret, "a"), "a double click");
        assert!(!link.redeem(&secret, "b") && !link.redeem(&secret, ""));
        assert_ne!(*Link::generate().unwrap().1, *secret);
    }
}
