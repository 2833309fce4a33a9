//! The command-line options that many commands share, so that each has one spelling and one meaning.
//!
//! A command flattens [`Output`] for `--format` and `--json`, and [`Wait`] for `--wait` and `--timeout`. Options whose
//! help differs between commands are declared with the methods of [`SharedOption`]. The crate depends on no other crate
//! of the workspace and on no asynchronous runtime.

mod device;
mod output;
mod wait;

use clap::{Arg, Args};

pub use self::device::DeviceOption;
pub use self::output::{Format, Output, TextOrJson};
pub use self::wait::Wait;

/// `--verbose`, for the commands that draft and simulate a job.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Detail {
    /// Print a line for every column and score. By default, columns with the same decision or warning share one line.
    #[arg(long)]
    pub verbose: bool,
}

/// The answers to a command's questions about a target that lists codes.
#[derive(Debug, Clone, Default, Args)]
pub struct ListOptions {
    /// How a target's cells list its codes, if the command asks: `flags` for a yes-or-no flag for each code, as in `[0, 1, 1]`;
    /// `spaces` or another separator, such as `/`; or `codes` for the usual spellings. Repeatable.
    #[arg(long, value_name = "COLUMN=FORMAT")]
    pub list_format: Vec<String>,
    /// A target that lists codes, and whose empty cells mean that no code applies. Otherwise they are missing labels. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub empty_means_none: Vec<String>,
}

/// Declares a shared option on a field that has its own help, as in `#[arg(plan_option())]`.
pub trait SharedOption {
    /// `--plan`, or `--dry-run`: show what the command would do, and do not do it.
    #[must_use]
    fn plan_option(self) -> Self;

    /// `--replace`, `--force` or `--overwrite`: overwrite existing files.
    #[must_use]
    fn replace_option(self) -> Self;

    /// `--epsilon E`. The field's parser builds on [`parse_epsilon`].
    #[must_use]
    fn epsilon_option(self) -> Self;
}

impl SharedOption for Arg {
    fn plan_option(self) -> Self {
        self.long("plan").visible_alias("dry-run")
    }

    fn replace_option(self) -> Self {
        self.long("replace").visible_alias("force").alias("overwrite")
    }

    fn epsilon_option(self) -> Self {
        // A negative number reaches the parser, whose message is clearer than clap's about an unknown option.
        self.long("epsilon").value_name("E").allow_negative_numbers(true)
    }
}

/// Parses the value of `--epsilon`: a positive number, or `none` for no differential privacy.
///
/// # Errors
/// For any other text.
pub fn parse_epsilon(text: &str) -> Result<Option<f64>, &'static str> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(None);
    }
    let epsilon = text.parse().ok().filter(|epsilon: &f64| epsilon.is_finite() && *epsilon > 0.0);
    epsilon.map(Some).ok_or("must be a positive number, or none")
}

/// Parses the value of `--epsilon` for a command that has no meaning without differential privacy.
///
/// # Errors
/// Unless the text is a positive number.
pub fn parse_finite_epsilon(text: &str) -> Result<f64, &'static str> {
    parse_epsilon(text).ok().flatten().ok_or("must be a positive number")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epsilon_is_a_positive_number_or_none() {
        assert_eq!(parse_epsilon("0.5"), Ok(Some(0.5)));
        assert_eq!(parse_epsilon("None"), Ok(None));
        assert!(parse_finite_epsilon("none").is_err());
        for invalid in ["0", "-1", "inf", "NaN", "", "1,5"] {
            assert!(parse_epsilon(invalid).is_err(), "{invalid}");
        }
    }
}
