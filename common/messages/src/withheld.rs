//! Decides whether a result is delivered. A script or a dashboard reads no warning, so a result that may be wrong is an
//! error. Local runs and federations both end here, with the doubts that their own checks have found.

use std::error::Error;
use std::fmt;

/// The code of the error's event.
pub const CODE: &str = "result_withheld";

/// The name of the column, or of the field in JSON, that marks a withheld result that is shown anyway.
pub const MARK_NAME: &str = "unreliable";

/// The sentence that marks such a result.
pub const MARK: &str =
    "UNRELIABLE: this result may be wrong, and is shown only because of --show-withheld.";

/// The error that takes the place of a result that may be wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Withheld {
    doubts: Vec<String>,
    way_out: String,
}

/// How a result is delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    /// Nothing casts doubt on it.
    Plain,
    /// It may be wrong, and every output must say so.
    Marked,
}

/// Decides what becomes of a result. Each of the `doubts` states a reason and its remedy. `is_requested` says whether the user
/// has asked for the result despite any doubts, and the sentence `way_out` tells the user how to ask.
///
/// # Errors
/// If there are doubts, and the user has not asked.
pub fn decide(doubts: &[String], is_requested: bool, way_out: &str) -> Result<Delivery, Withheld> {
    if doubts.is_empty() {
        Ok(Delivery::Plain)
    } else if is_requested {
        Ok(Delivery::Marked)
    } else {
        Err(Withheld { doubts: doubts.to_vec(), way_out: way_out.to_owned() })
    }
}

impl Withheld {
    /// Returns the message's sentences: the verdict, each doubt, and the way out.
    pub fn lines(&self) -> Vec<String> {
        let doubts = self.doubts.iter().map(|doubt| format!("{}.", doubt.trim_end_matches('.')));
        let verdict = "the result is withheld, because it may be wrong:".to_owned();
        std::iter::once(verdict).chain(doubts).chain([self.way_out.clone()]).collect()
    }
}

impl fmt::Display for Withheld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines().join("\n  "))
    }
}

impl Error for Withheld {}
