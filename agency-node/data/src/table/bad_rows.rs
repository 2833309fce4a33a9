//! Handling of unusable rows. Strict mode reports them as errors to the user who runs the command. Tolerant mode, which
//! a node uses when it runs a job, skips them.
//!
//! A node reports to the aggregator whether it accepts a job. If one invalid cell could change that answer, a job offer
//! with a crafted specification would be a noise-free query about that cell at no privacy cost. Tolerant mode therefore
//! fails only if the header or the file as a whole is unusable. Whether a row is skipped or a cell is treated as
//! missing depends on that row alone, so the sensitivity to one record is preserved.

use std::fmt;

use tributary_job::spec::{DataSpec, FeatureSpec};

use crate::error::{ConversationError, DataError};
use crate::source::{ArrayProblem, Defect, Row};
use crate::table::classes::describe_expected_label;

/// The treatment of unusable rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// The first unusable row is an error.
    Strict,
    /// Unusable rows are skipped.
    Tolerant,
}

impl ReadMode {
    /// Returns the final result for a table of which `kept` rows were kept. Strict mode rejects an empty or oversized
    /// table.
    pub(crate) fn finish(
        self,
        kept: usize,
        limit: usize,
        skipped: Skipped,
    ) -> Result<Skipped, DataError> {
        match (self, kept, skipped.over_record_limit) {
            (Self::Strict, 0, _) => Err(DataError::Empty),
            (Self::Strict, _, true) => Err(DataError::TooManyRows { limit }),
            _ => Ok(skipped),
        }
    }
}

/// The reason why a row is unusable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowProblem {
    /// The row is not valid in its file format.
    Defect(Defect),
    /// A cell that the job uses is not UTF-8.
    NotUtf8,
    /// The label is not one of the job's label values, or a numeric label is missing or invalid.
    UnknownLabel,
    /// The person identifier is missing.
    MissingPersonId,
    /// The key is missing. Strict mode also skips such a row.
    MissingKey,
    /// The follow-up time is missing or invalid. `is_invalid_date` is set if the time is computed from a date that is
    /// invalid.
    NoDuration { is_invalid_date: bool },
    /// The exposure of a count label, such as the observation time, is missing or invalid.
    NoExposure,
    /// The cell of the feature with this index is not a usable vector or array. Strict mode also skips such a row, unless
    /// an array has the wrong shape.
    Array { feature: u32, problem: ArrayProblem },
    /// The messages are not a usable conversation.
    Conversation(ConversationError),
    /// A text has the name of a special token, which the model would learn to spell.
    SpecialToken,
}

impl RowProblem {
    /// Returns the problem that makes the whole row unreadable, if any.
    pub(crate) fn from_row(row: &Row) -> Option<Self> {
        let defect = row.defect().map(Self::Defect);
        defect.or_else(|| (!row.is_utf8()).then_some(Self::NotUtf8))
    }

    /// Whether the row as a whole counts as unreadable, because it is malformed or has a cell that is not UTF-8.
    pub(crate) fn is_unreadable(self) -> bool {
        matches!(self, Self::Defect(_) | Self::NotUtf8)
    }

    /// Converts the problem to an error that names the line.
    pub(crate) fn error(self, line: u64, spec: &DataSpec) -> DataError {
        let name_of = |column: &Option<String>| column.clone().unwrap_or_default();
        match self {
            Self::Defect(defect) => DataError::from_defect(defect, line),
            Self::NotUtf8 => DataError::not_utf8(line),
            Self::UnknownLabel => {
                let (column, problem) =
                    (spec.label.column.clone(), describe_expected_label(&spec.label));
                DataError::Label { line, column, problem }
            }
            Self::MissingPersonId => {
                DataError::Person { line, column: name_of(&spec.person_column) }
            }
            Self::MissingKey => DataError::Person { line, column: name_of(&spec.key_column) },
            Self::NoDuration { is_invalid_date: true } => {
                DataError::Date { line, column: name_of(&spec.label.duration) }
            }
            Self::NoDuration { is_invalid_date: false } => {
                DataError::Duration { line, column: name_of(&spec.label.duration) }
            }
            Self::NoExposure => DataError::Exposure { line, column: name_of(&spec.label.exposure) },
            Self::Array { feature, .. } => {
                let feature = spec.features.get(feature as usize);
                let column = feature.map(|feature| feature.name().to_owned()).unwrap_or_default();
                if let Some(FeatureSpec::Array { shape, .. }) = feature {
                    return DataError::Array { line, column, shape: shape.clone(), found: None };
                }
                DataError::Vector { line, column, length: feature.map_or(0, FeatureSpec::width) }
            }
            Self::SpecialToken => DataError::Unreadable { line, problem: Skipped::SPECIAL_TOKEN },
            Self::Conversation(problem) => DataError::Conversation { line, problem },
        }
    }
}

/// Counts of the data that tolerant reading skipped or altered. They depend on the records, so they are for the node's
/// service log and must never leave the agency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Skipped {
    /// Number of rows skipped because the label is not one of the job's values.
    pub unknown_labels: u64,
    /// Number of rows skipped because the follow-up time is missing or below 0.
    pub no_durations: u64,
    /// Number of rows skipped because the exposure is missing or not above 0.
    pub no_exposures: u64,
    /// Number of rows skipped because a vector or an array is missing.
    pub missing_vectors: u64,
    /// Number of rows skipped because a vector or an array has the wrong shape, or is not numeric.
    pub invalid_vectors: u64,
    /// Number of rows skipped because they have a different number of cells from the header.
    pub ragged: u64,
    /// Number of rows skipped because they cannot be parsed, such as invalid JSON lines.
    pub malformed: u64,
    /// Number of rows skipped because a cell that the job uses is not UTF-8.
    pub not_utf8: u64,
    /// Number of rows skipped because the person identifier is missing.
    pub missing_person_ids: u64,
    /// Number of rows skipped because the key is missing.
    pub missing_keys: u64,
    /// Number of rows skipped because their text is empty.
    pub empty_texts: u64,
    /// Number of rows whose prompt was truncated to fit the context length.
    pub cut_prompts: u64,
    /// Number of rows whose answer or conversation was truncated to fit the context length.
    pub cut_answers: u64,
    /// Number of labelled texts that were truncated to fit the context length.
    pub cut_texts: u64,
    /// Number of tokens that those texts lost.
    pub cut_tokens: u64,
    /// Number of rows skipped because their messages are not a usable conversation.
    pub malformed_conversations: u64,
    /// The error of the first malformed conversation.
    pub conversation_error: Option<ConversationError>,
    /// Number of rows that hold a conversation although the job reads plain texts. Their messages are not decoded: the
    /// cell is treated like any other text cell, and is skipped if it has no text.
    pub unread_conversations: u64,
    /// Number of rows skipped because a text has the name of a special token.
    pub special_tokens: u64,
    /// Number of rows with a message weight or the name of a special token, in a job without `data.text_marks`.
    pub ignored_marks: u64,
    /// Number of rows (or token windows) skipped because they exceed the per-person limit.
    pub over_person_limit: u64,
    /// Number of cells in numeric columns that are treated as missing because they are not finite numbers.
    pub bad_numbers: u64,
    /// Whether the table exceeds the record limit. The excess rows were not read.
    pub over_record_limit: bool,
}

impl Skipped {
    /// The problem of the rows in [`Self::special_tokens`], with its remedy.
    pub const SPECIAL_TOKEN: &'static str = "a text has the name of a special token, which the model would learn to spell: \
        remove such names, and give conversations as lists of messages, without a chat template";

    /// Counts a row that is left out.
    pub(crate) fn count(&mut self, problem: RowProblem) {
        *match problem {
            RowProblem::Defect(Defect::Ragged { .. }) => &mut self.ragged,
            RowProblem::Defect(Defect::Malformed(_) | Defect::File(_)) => &mut self.malformed,
            RowProblem::NotUtf8 => &mut self.not_utf8,
            RowProblem::UnknownLabel => &mut self.unknown_labels,
            RowProblem::MissingPersonId => &mut self.missing_person_ids,
            RowProblem::MissingKey => &mut self.missing_keys,
            RowProblem::NoDuration { .. } => &mut self.no_durations,
            RowProblem::NoExposure => &mut self.no_exposures,
            RowProblem::Array { problem: ArrayProblem::Missing, .. } => &mut self.missing_vectors,
            RowProblem::Array { problem: ArrayProblem::Invalid, .. } => &mut self.invalid_vectors,
            RowProblem::SpecialToken => &mut self.special_tokens,
            RowProblem::Conversation(error) => {
                self.conversation_error.get_or_insert(error);
                &mut self.malformed_conversations
            }
        } += 1;
    }

    /// Returns the number of rows that are malformed or not UTF-8.
    pub(crate) fn unreadable(&self) -> u64 {
        self.ragged + self.malformed + self.not_utf8
    }

    /// Whether any data was skipped or altered.
    pub fn any(&self) -> bool {
        *self != Self::default()
    }
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.conversation_error.map(|error| error.to_string()).unwrap_or_default();
        let malformed = format!("malformed conversations (the first: {first})");
        let counts: [(u64, &str); 20] = [
            (self.unknown_labels, "rows with an unknown label"),
            (self.no_durations, "rows without a follow-up time"),
            (self.no_exposures, "rows without an exposure"),
            (self.missing_vectors, "rows without a vector or array"),
            (
                self.invalid_vectors,
                "rows whose vector or array has the wrong shape or is not numeric",
            ),
            (self.ragged, "rows with more or fewer cells than the header"),
            (self.malformed, "rows that cannot be read"),
            (self.not_utf8, "rows that are not UTF-8"),
            (self.missing_person_ids, "rows without a person identifier"),
            (self.missing_keys, "rows without a key"),
            (self.empty_texts, "rows with an empty text"),
            (self.cut_prompts, "prompts that were truncated to the job's context length"),
            (self.cut_answers, "answers that were truncated to the job's context length"),
            (self.cut_texts, "texts that were truncated to the job's context length"),
            (self.malformed_conversations, &malformed),
            (self.unread_conversations, "conversations in a job without data.text.messages"),
            (self.special_tokens, "rows that are left out because they name a special token"),
            (
                self.ignored_marks,
                "rows whose message weights are ignored or whose special tokens are spelled out",
            ),
            (self.over_person_limit, "rows beyond the per-person limit"),
            (self.bad_numbers, "cells that are not numbers"),
        ];
        let nonzero = counts.iter().filter(|(count, _)| *count > 0);
        let mut phrases: Vec<String> =
            nonzero.map(|(count, what)| format!("{count} {what}")).collect();
        if self.over_record_limit {
            phrases.push("all rows beyond the record limit".to_owned());
        }
        f.write_str(&phrases.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_summary_lists_only_nonzero_counts() {
        let skipped = Skipped { unknown_labels: 2, bad_numbers: 3, ..Skipped::default() };
        assert_eq!(
            skipped.to_string(),
            "2 rows with an unknown label, 3 cells that are not numbers"
        );
    }
}
