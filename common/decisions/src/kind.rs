//! The kinds of target among which a user can choose.

use std::str::FromStr;

/// The user's choice of target type for an ambiguous column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Classes, even if the values are numbers.
    Classes,
    /// A continuous number.
    Number,
    /// A count.
    Count,
}

impl Kind {
    /// The accepted option values.
    pub const NAMES: [&str; 3] = ["classes", "number", "count"];

    /// Returns the option value that selects this kind.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Classes => "classes",
            Self::Number => "number",
            Self::Count => "count",
        }
    }
}

impl FromStr for Kind {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut kinds = [Self::Classes, Self::Number, Self::Count].into_iter();
        kinds.find(|kind| kind.name() == text).ok_or("must be classes, number or count")
    }
}
