//! Everything that reading a table for a training job can do to a row. The list depends only on the job, so it is public
//! and the same at all agencies.

use tributary_analysis_rounds::account::{Change, Fate, Item, Omission};

use super::array::PICTURE;
use super::{DataSpec, FeatureSpec, LabelValues, TokenizerSpec};

/// The part of the job's data section whose column caused a row's fate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowCause {
    /// No single column.
    Table,
    /// The label.
    Label,
    /// The label's follow-up time or exposure.
    LabelTime,
    /// The person identifier.
    Person,
    /// The feature with this index.
    Feature(u32),
    /// The text, answer or conversation.
    Text,
    /// The prompt's columns.
    Prompt,
    /// The second text of a pair.
    Pair,
    /// The key of a record that has no person.
    Key,
    /// The target with this index, in a label of several.
    Target(u32),
}

/// What became of a row, and because of which column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowOutcome {
    /// What became of the row.
    pub fate: Fate,
    /// The column that caused it.
    pub cause: RowCause,
}

impl RowOutcome {
    /// The row was used unchanged.
    pub const USED: Self = Self { fate: Fate::Used, cause: RowCause::Table };

    /// The row is an unusable file of a folder. Unlike a malformed line, it belongs to exactly one privacy unit.
    pub const UNUSABLE_FILE: Self = Self::left_out(Omission::UnusableFile, RowCause::Table);

    /// The row's cells are empty or absent for all of several targets.
    pub const NO_LABEL: Self = Self::left_out(Omission::NoLabel, RowCause::Table);

    /// Returns the outcomes among which a row is divided, in a plan that counts the `counted` ones. There is at least one.
    ///
    /// A row without labels has only that outcome. A plan without entries for such rows, for filled cells or for unknown tokens
    /// counts their rows as if there were none, and one without entries for unreadable lists counts those as unlisted.
    #[must_use]
    pub fn select_counted(outcomes: &[Self], counted: &[Self]) -> Vec<Self> {
        let is_unlabelled =
            |one: &Self| matches!(one.fate, Fate::LeftOut(reason) if reason.keeps_record());
        if let Some(one) = outcomes.iter().find(|one| is_unlabelled(one) && counted.contains(one)) {
            return vec![*one];
        }
        let select = |one: &Self| match (one.fate, one.cause) {
            _ if is_unlabelled(one) => None,
            (Fate::Changed(Change::Filled | Change::UnknownTokens), _) => {
                counted.contains(one).then_some(*one)
            }
            (Fate::Changed(Change::Unparsable), RowCause::Target(_)) if !counted.contains(one) => {
                Some(Self::changed(Change::Unlisted, one.cause))
            }
            _ => Some(*one),
        };
        let selected = Vec::from_iter(outcomes.iter().filter_map(select));
        if selected.is_empty() { vec![Self::USED] } else { selected }
    }

    /// Returns the position of this outcome among the sorted ones that a plan counts. A plan without an entry for
    /// unusable files counts them as it counts malformed lines.
    #[must_use]
    pub fn position_in(self, counted: &[Self]) -> Option<usize> {
        let malformed = Self::left_out(Omission::Unreadable, RowCause::Table);
        let fallback =
            || counted.binary_search(&malformed).ok().filter(|_| self == Self::UNUSABLE_FILE);
        counted.binary_search(&self).ok().or_else(fallback)
    }

    /// Returns the outcome of a row that was left out.
    #[must_use]
    pub const fn left_out(reason: Omission, cause: RowCause) -> Self {
        Self { fate: Fate::LeftOut(reason), cause }
    }

    /// Returns the outcome of a row that was used after a change.
    #[must_use]
    pub const fn changed(change: Change, cause: RowCause) -> Self {
        Self { fate: Fate::Changed(change), cause }
    }
}

impl DataSpec {
    /// Returns an outcome with the name of its column.
    #[must_use]
    pub fn to_item(&self, RowOutcome { fate, cause }: RowOutcome) -> Item {
        let text = self.text.as_ref();
        let column = match cause {
            RowCause::Table => None,
            RowCause::Label => Some(self.label.column.clone()),
            RowCause::Target(index) => self.label.columns().nth(index as usize).cloned(),
            RowCause::LabelTime => self.label.auxiliary_column().cloned(),
            RowCause::Person => self.person_column.clone(),
            RowCause::Key => self.key_column.clone(),
            RowCause::Feature(index) => {
                self.features.get(index as usize).map(|feature| feature.name().to_owned())
            }
            RowCause::Text => text.map(|text| text.column.clone()),
            RowCause::Prompt => text.map(|text| {
                let columns = text.prompt_columns().collect::<Vec<_>>().join(" + ");
                if columns.is_empty() { format!("the prompt in {}", text.column) } else { columns }
            }),
            RowCause::Pair => text.and_then(|text| text.pair.clone()),
        };
        Item { fate, column }
    }

    /// Returns the outcomes that the agencies count, in ascending order.
    ///
    /// A differentially private count omits malformed lines and rows without a person identifier. They belong to no
    /// known privacy unit, so nothing bounds how many of them one unit causes.
    #[must_use]
    pub fn counted_outcomes(&self, is_private: bool) -> Vec<RowOutcome> {
        let (left_out, changed) = (RowOutcome::left_out, RowOutcome::changed);
        let has_persons = self.person_column.is_some();
        let mut all = vec![RowOutcome::USED];
        if !is_private {
            all.push(left_out(Omission::Unreadable, RowCause::Table));
            all.push(left_out(Omission::RowLimit, RowCause::Table));
            all.extend(has_persons.then_some(left_out(Omission::NoPerson, RowCause::Person)));
        } else if has_persons || self.has_documents() {
            all.push(changed(Change::Sampled, self.unit_cause()));
        }
        if self.person_limit().is_some() && !self.has_documents() {
            all.push(left_out(Omission::PersonLimit, RowCause::Person));
        }
        all.extend(self.record_key().map(|_| left_out(Omission::Missing, RowCause::Key)));
        if self.label.has_targets() {
            // A row remains a record, whichever labels it lacks.
            let targets = (0..).zip(self.label.columns());
            all.extend(
                targets.map(|(index, _)| changed(Change::Unlisted, RowCause::Target(index))),
            );
        } else if self.has_label() {
            all.push(left_out(Omission::Missing, RowCause::Label));
            all.push(left_out(self.bad_label_reason(), RowCause::Label));
            all.extend(self.label.is_number().then_some(changed(Change::Clamped, RowCause::Label)));
        }
        if self.label.auxiliary_column().is_some() {
            all.push(left_out(Omission::Missing, RowCause::LabelTime));
            all.push(left_out(Omission::Invalid, RowCause::LabelTime));
        }
        for (index, feature) in (0..).zip(&self.features) {
            let changes: &[Change] = match feature {
                FeatureSpec::Category { .. } => &[Change::Unlisted],
                FeatureSpec::Words { terms, .. } if terms.are_codes() => {
                    &[Change::Cut, Change::Unparsable]
                }
                FeatureSpec::Words { .. } => &[Change::Cut],
                FeatureSpec::Vector { .. } | FeatureSpec::Array { .. } => {
                    let reasons = [Omission::Missing, Omission::Invalid];
                    all.extend(reasons.map(|reason| left_out(reason, RowCause::Feature(index))));
                    if feature.is_array() { &[Change::Clamped, Change::Unparsable] } else { &[] }
                }
                _ => &[Change::Clamped, Change::Unparsable],
            };
            all.extend(changes.iter().map(|change| changed(*change, RowCause::Feature(index))));
        }
        if let Some(text) = &self.text {
            all.push(left_out(Omission::Missing, RowCause::Text));
            let is_conversation = text.conversation.is_some();
            let may_be_invalid = is_conversation || self.honours_text_marks();
            all.extend(may_be_invalid.then_some(left_out(Omission::Invalid, RowCause::Text)));
            let may_be_cut = !self.has_documents() || self.person_limit().is_some();
            all.extend(may_be_cut.then_some(changed(Change::Cut, RowCause::Text)));
            let has_prompt = is_conversation || text.has_answers();
            all.extend(has_prompt.then_some(changed(Change::Cut, RowCause::Prompt)));
            all.extend(text.pair.is_some().then_some(changed(Change::Cut, RowCause::Pair)));
        }
        all.sort_unstable();
        all
    }

    /// Whether the records are texts or pixels, which an agency may hold as one file each.
    pub fn may_read_files(&self) -> bool {
        self.text.is_some()
            || self.features.iter().any(|feature| matches!(feature, FeatureSpec::Block { .. }))
            || self.features.iter().any(|feature| feature.is_array() && feature.name() == PICTURE)
    }

    /// Returns an outcome for each feature whose missing cells become its lower bound.
    pub fn filled_outcomes(&self) -> impl Iterator<Item = RowOutcome> {
        let filled = (0..).zip(&self.features).filter(|(_, feature)| match feature {
            FeatureSpec::Block { .. } => !self.skip_missing_targets,
            other => other.is_array() && self.arrays_as_pixels,
        });
        filled.map(|(index, _)| RowOutcome::changed(Change::Filled, RowCause::Feature(index)))
    }

    /// Returns the further outcomes of a job that [accounts for its targets](crate::JobSpec::accounts_for_targets): rows without
    /// any label, and unreadable lists of codes.
    #[must_use]
    pub fn target_outcomes(&self) -> Vec<RowOutcome> {
        let mut all = vec![RowOutcome::NO_LABEL];
        for (index, target) in (0..).zip(self.label.targets().iter()) {
            let cause = RowCause::Target(index);
            all.push(RowOutcome::left_out(Omission::UnusableLabel, cause));
            if !target.codes.is_empty() {
                all.push(RowOutcome::changed(Change::Unparsable, cause));
            }
        }
        all
    }

    /// Returns an outcome for each text of a classifier or a masked language model, if its tokenizer can meet unknown
    /// characters.
    pub fn unknown_token_outcomes(&self) -> impl Iterator<Item = RowOutcome> {
        let text = self.text.iter().filter(|text| {
            (self.has_label() || text.masked) && !matches!(text.tokenizer, TokenizerSpec::Bytes)
        });
        let causes = text
            .flat_map(|text| [Some(RowCause::Text), text.pair.as_ref().map(|_| RowCause::Pair)]);
        causes.flatten().map(|cause| RowOutcome::changed(Change::UnknownTokens, cause))
    }

    /// Returns the key column, unless it is the person's. A row without a key is left out: on either side of the held-out
    /// split, it could move to the other once its key is filled in.
    #[must_use]
    pub fn record_key(&self) -> Option<&str> {
        self.key_column.as_deref().filter(|_| self.person_column.is_none())
    }

    /// Whether texts are split into as many windows as they need, so that a record is a window and not a row.
    #[must_use]
    pub fn has_documents(&self) -> bool {
        let is_plain = |text: &super::TextSpec| !text.has_answers() && text.conversation.is_none();
        self.is_language_model() && self.text.as_ref().is_some_and(is_plain)
    }

    /// Whether a node keeps all windows of up to `max_documents_per_node`
    /// documents.
    pub fn keeps_all_windows(&self) -> bool {
        self.row_account && self.has_documents()
    }

    /// Returns the column that defines a privacy unit of several records.
    #[must_use]
    pub fn unit_cause(&self) -> RowCause {
        if self.person_column.is_some() { RowCause::Person } else { RowCause::Text }
    }

    /// Returns why a row is left out whose label is present but unusable.
    #[must_use]
    pub fn bad_label_reason(&self) -> Omission {
        match self.label.values {
            LabelValues::Number { .. } | LabelValues::Count { .. } => Omission::Invalid,
            _ => Omission::Unlisted,
        }
    }
}
