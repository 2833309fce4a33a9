//! The choice between the two wordings of documents that verification compares word for word.

/// The wording of a privacy statement, model card or bill of materials. Both wordings make the same claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wording {
    /// The wording of Tributary 0.1.0 to 0.3.0, which jobs up to manifest version 12 keep.
    Legacy,
    /// The wording of jobs from manifest version 13 on, and of text that is displayed but never compared by
    /// verification.
    Standard,
}

impl Wording {
    /// Returns the text that belongs to this wording.
    pub fn pick<T>(self, standard: T, legacy: T) -> T {
        match self {
            Self::Standard => standard,
            Self::Legacy => legacy,
        }
    }
}
