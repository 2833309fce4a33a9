//! The `[card]` section of a job: the text that the job's author writes for the model card.
//!
//! The text is part of the job, so an agency's approval of the job covers it. The rest of the card is computed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::{ErrorCollector, SpecError, check_line};

/// Maximum length of each text, in characters.
pub const MAX_CARD_CHARS: usize = 2000;

/// `[card]`: the author's part of the model card.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CardSpec {
    /// The model's intended use and users, as one line of at most 2000 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub intended_use: Option<String>,
    /// Uses that are out of scope, and known weaknesses, as one line of at most 2000 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<String>,
    /// Whether the model card and the other files of a signed release list each agency's name and declared (public)
    /// record count. If false, these files give only the number of agencies and the sum of their declared record
    /// counts. A language model's card also gives the largest agency's share in whole percent, without its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub name_agencies: bool,
}

impl CardSpec {
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        let mut mistakes = ErrorCollector::default();
        for (field, text) in
            [("card.intended_use", &self.intended_use), ("card.limits", &self.limits)]
        {
            if let Some(text) = text {
                mistakes.check(check_line(field, text, MAX_CARD_CHARS));
            }
        }
        mistakes.into_result()
    }
}
