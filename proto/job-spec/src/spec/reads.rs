//! The single authoritative list of the columns that a job reads.
//!
//! All checks of which columns a job may read use this list. Specifications are destructured exhaustively below, so a
//! new field causes a compile error here.

use std::borrow::Cow;
use std::fmt;

use tributary_dp::Unit;
use tributary_value::matching::fold;

use super::{DataSpec, FeatureSpec, GroupSpec, JobSpec, LabelSpec, TextSpec};
use crate::query::{Person, QuerySpec};
use crate::spec::{ModelSpec, Task};

/// A column that a job reads, or a block of columns with a common prefix, numbered from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ColumnRead<'a> {
    name: &'a str,
    /// Number of columns in a block; `None` for a single column.
    count: Option<u32>,
    /// Whether the column is read only as the person identifier.
    pub is_person_id: bool,
    /// Whether the column is read only to decide which records are held out.
    pub is_key: bool,
}

impl<'a> ColumnRead<'a> {
    /// Creates a single column.
    pub fn one(name: &'a str) -> Self {
        Self { name, count: None, is_person_id: false, is_key: false }
    }

    /// Creates an unbounded block, which matches the prefix followed by any number.
    pub fn numbered(prefix: &'a str) -> Self {
        Self { count: Some(u32::MAX), ..Self::one(prefix) }
    }

    fn person(name: &'a str) -> Self {
        Self { is_person_id: true, ..Self::one(name) }
    }

    /// The names of the columns.
    pub fn names(self) -> impl Iterator<Item = Cow<'a, str>> {
        (0..self.count.unwrap_or(1)).map(move |number| match self.count {
            None => Cow::Borrowed(self.name),
            Some(_) => Cow::Owned(format!("{}{number}", self.name)),
        })
    }

    /// Returns the name or prefix, normalised by [`fold`].
    pub fn key(&self) -> String {
        fold(self.name)
    }

    /// Whether one of the columns matches `key`, a name normalised by [`fold`].
    pub fn matches_key(&self, key: &str) -> bool {
        let Some((name, count)) = self.block() else { return self.key() == key };
        numbered(key).any(|(other, number)| other == name && number < count)
    }

    /// Returns a block's prefix, normalised by [`fold`], and its column count; `None` for a single column. Trailing
    /// spaces in the prefix are kept, because the number follows them.
    pub fn block(&self) -> Option<(String, u32)> {
        let count = self.count?;
        let mut first = fold(&format!("{}0", self.name));
        first.pop();
        Some((first, count))
    }
}

/// Returns every split of a name into prefix and column number: `px12` is number 12 of `px` and number 2 of `px1`, and
/// `px07` is only number 7 of `px0`, because a column number has no leading zeros.
pub fn numbered(key: &str) -> impl Iterator<Item = (&str, u32)> {
    let digits = key.bytes().rev().take_while(u8::is_ascii_digit).count();
    // A u32 has at most ten digits.
    (key.len() - digits.min(10)..key.len()).filter_map(|at| {
        let (name, digits) = key.split_at_checked(at)?;
        let is_number = digits == "0" || !digits.starts_with('0');
        Some((name, digits.parse().ok().filter(|_| is_number)?))
    })
}

impl fmt::Display for ColumnRead<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name;
        match self.count {
            None => f.write_str(name),
            Some(u32::MAX) => write!(f, "{name}*"),
            Some(count) => write!(f, "{name}0 to {name}{}", count.saturating_sub(1)),
        }
    }
}

impl JobSpec {
    /// Returns the job as far as an agency's columns are concerned: the targets that are absent there are not read.
    #[must_use]
    pub fn at_agency(&self, agency: &str) -> Cow<'_, Self> {
        if !self.data.absent_targets.contains_key(agency) {
            return Cow::Borrowed(self);
        }
        let job = self.clone();
        Cow::Owned(Self { data: job.data.at_agency(agency), ..job })
    }

    /// Returns every column that the job reads in any role (such as feature, label, group or person identifier),
    /// possibly with duplicates.
    #[must_use]
    pub fn columns_read(&self) -> Vec<ColumnRead<'_>> {
        let Self {
            data,
            query,
            // The fairness and repair sections use only the columns of `data.groups`.
            fairness: _,
            repair: _,
            // The following sections name no columns. They refer to model inputs by index, if at all.
            model: _,
            evaluation: _,
            name: _,
            description: _,
            agencies: _,
            dataset: _,
            periods: _,
            training: _,
            privacy: _,
            card: _,
            secure_aggregation: _,
            study: _,
            project: _,
            from_job: _,
            from_round: _,
            continuation: _,
            base_stages: _,
            passes: _,
            defaults: _,
            compared_with: _,
        } = self;
        let mut columns = data.columns_read();
        columns.extend(query.iter().flat_map(query_columns));
        columns
    }
}

impl DataSpec {
    /// Returns every column that this section names, possibly with duplicates.
    #[must_use]
    pub fn columns_read(&self) -> Vec<ColumnRead<'_>> {
        let Self {
            label,
            features,
            // Every date column is the source of a feature.
            dates: _,
            text,
            person_column,
            key_column,
            refreshable: _,
            max_records_per_person: _,
            max_windows_per_text: _,
            row_account: _,
            secret_split: _,
            canonical_split: _,
            skip_missing_targets: _,
            text_marks: _,
            score_unlisted: _,
            arrays_as_pixels: _,
            class_names: _,
            optional_targets: _,
            absent_targets: _,
            unoffered_targets: _,
            balance_exposures: _,
            groups,
            bounds_from: _,
        } = self;
        // `LabelSpec::columns` covers `column`, and the targets in `values`.
        let LabelSpec { column: _, values: _, duration, exposure, class_weights: _, titles: _ } =
            label;
        let label = label.columns().filter(|name| !self.is_unoffered(name));
        let label = label.chain(duration).chain(exposure);
        let prompts = text.iter().flat_map(TextSpec::prompt_columns).map(ColumnRead::one);
        let text = text.iter().flat_map(|text| {
            let TextSpec {
                column,
                pair,
                context: _,
                tokenizer: _,
                masked: _,
                prefix: _,
                pair_prefix: _,
                prompt: _,
                end: _,
                conversation: _,
                tokenization: _,
                omit_first_separator: _,
                prefers_answer: _,
            } = text;
            [Some(column), pair.as_ref()].into_iter().flatten()
        });
        let groups = groups.iter().map(|GroupSpec { column, values: _, edges: _ }| column);
        let single = label.chain(text).chain(groups).map(|column| ColumnRead::one(column));
        let person = person_column.iter().map(|column| ColumnRead::person(column));
        let features =
            features.iter().filter(|one| !(one.is_array() && self.is_unoffered(one.name())));
        let all = features.map(|feature| feature.column_read(self)).chain(single);
        let key = key_column.iter().filter(|_| key_column != person_column);
        let key = key.map(|column| ColumnRead { is_key: true, ..ColumnRead::one(column) });
        all.chain(prompts).chain(person).chain(key).collect()
    }
}

impl FeatureSpec {
    fn column_read(&self, data: &DataSpec) -> ColumnRead<'_> {
        match self {
            Self::Numeric { column, min: _, max: _, transform: _, scaling: _ }
            | Self::Vector { column, length: _, norm: _ }
            | Self::Words { column, buckets: _, max_words: _, norm: _, terms: _ }
            | Self::Category { column, values: _ } => ColumnRead::one(data.source_column(column)),
            Self::Array { column, shape: _, min: _, max: _ } => {
                ColumnRead::one(data.source_column(column))
            }
            Self::Block { prefix, count, min: _, max: _ } => {
                ColumnRead { count: Some(*count), ..ColumnRead::one(prefix) }
            }
        }
    }
}

fn query_columns(query: &QuerySpec) -> Vec<ColumnRead<'_>> {
    let QuerySpec {
        // `QuerySpec::sources` covers `columns`; the other fields, except `person`, only refer to those columns.
        columns: _,
        filter: _,
        groups: _,
        tables: _,
        answer: _,
        person,
        noise_multiplier: _,
        analysis: _,
        methods: _,
        complete_lists: _,
        derived: _,
    } = query;
    let person = person.iter().map(|Person { column, records: _ }| ColumnRead::person(column));
    query.sources().into_iter().map(ColumnRead::one).chain(person).collect()
}

impl JobSpec {
    /// Returns the line that takes the place of the account in a training job that counts no rows.
    #[must_use]
    pub fn uncounted_rows_note(&self) -> Option<&'static str> {
        (!self.is_query() && !self.counts_rows()).then(|| {
            if self.unit() == Unit::Silo {
                "Rows were not counted, because the job's privacy unit is the agency."
            } else {
                "Rows were not checked for values that are left out or changed. To count them, set \
                 data.row_account = true."
            }
        })
    }

    /// Returns a warning if the job uses only the start of each person's rows or of each text.
    #[must_use]
    pub fn first_rows_warning(&self) -> Option<String> {
        let limit = self.first_records_limit()?;
        let records = if self.data.has_documents() { "windows" } else { "rows" };
        let unit = if self.data.person_column.is_some() { "person" } else { "text" };
        Some(format!(
            "Only the first {limit} {records} of each {unit} are used. If some have more, set data.row_account = true."
        ))
    }
}

impl JobSpec {
    /// Whether the biases of the yes-or-no tasks start at the log-odds of a yes, as in a linear model on words. From even odds,
    /// the many records with the usual answer would move all weights before the few others, whose gradients are clipped,
    /// could tell the words apart.
    pub fn starts_from_base_rates(&self) -> bool {
        matches!(&self.model, ModelSpec::Mlp(model) if model.hidden.is_empty())
            && self.data.has_words()
            && self.training.personal.is_empty()
            && self.data.label.tasks().iter().any(Task::is_yes_or_no)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_columns_match_like_table_headers() {
        let block = FeatureSpec::Block { prefix: "Px ".into(), count: 12, min: 0.0, max: 1.0 };
        let read = block.column_read(&DataSpec::default());
        for name in ["Px 0", "px 11", "PX\u{a0}3"] {
            assert!(read.matches_key(&fold(name)), "{name}");
        }
        for name in ["px 12", "px 03", "px", "px +1", "px3", "x 1"] {
            assert!(!read.matches_key(&fold(name)), "{name}");
        }
        assert!(numbered("px102").eq([("px", 102), ("px10", 2)]));
        assert_eq!(read.to_string(), "Px 0 to Px 11");
        let names: Vec<_> = read.names().collect();
        assert_eq!(names, block.columns().collect::<Vec<_>>());
    }
}
