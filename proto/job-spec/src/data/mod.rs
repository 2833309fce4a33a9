//! The `[data]` section: how rows map to a label, features and persons.
//!
//! Every setting that determines how a row is encoded as model inputs is public and stated in this section. Bounds,
//! categories and classes that were computed from records reveal information about those records, so a job that uses
//! them declares this in `bounds_from`. This module must not depend on the model families or on the other sections.

mod array;
mod code_list;
mod conversation;
pub mod count_unit;
mod dates;
mod embedding;
mod feature;
mod groups;
mod label;
mod prompt;
mod row_outcomes;
mod scale;
mod text;
pub mod text_length;
mod words;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::serde_defaults::is_default;
use crate::validation::{ErrorCollector, SpecError};

pub use array::{MAX_ARRAY_DIMENSIONS, MAX_ARRAY_ELEMENTS, PICTURE, check_array, count_elements};
pub use code_list::{CodeSet, DEFAULT_SEPARATORS, ListedCodes};
pub use conversation::{ChatFormat, ChatPart, ChatRole, NextMessage};
pub use dates::DatePart;
pub(crate) use embedding::check_norm;
pub use embedding::{DEFAULT_EMBEDDING_NORM, scale_to_norm};
pub use feature::{FeatureSpec, Scaling, Transform};
pub use groups::GroupSpec;
pub use label::{
    LabelSpec, LabelValues, MAX_CLASSES, MAX_CODES, MAX_OUTPUTS, MAX_TARGETS, TargetSpec, Task,
    describe_unoffered,
};
pub use prompt::PromptPart;
pub use row_outcomes::{RowCause, RowOutcome};
pub use scale::Scale;
pub use text::{
    END_TOKEN_NAMES, MAX_CONTEXT, MAX_VOCABULARY, TextSpec, Tokenization, TokenizerSpec,
};
pub use words::{DEFAULT_BUCKETS, DEFAULT_MAX_WORDS, HashedText, Terms, Words};

/// Maximum length of a column name or listed value, in bytes.
pub const MAX_NAME_BYTES: usize = 256;

/// Maximum number of model inputs, apart from the elements of arrays.
pub const MAX_INPUTS: usize = 160_000;

/// The limit on records per person of a job that sets neither a limit nor `row_account`.
pub const DEFAULT_RECORDS_PER_PERSON: u32 = 16;

pub use crate::query::MAX_RECORDS_PER_PERSON;

/// Maximum documents, or persons with documents, of a node if a round may use [`MAX_RECORDS_PER_PERSON`] windows of each:
/// see `max_documents_per_node`.
pub const MAX_DOCUMENTS_PER_NODE: u64 = 3 << 20;

/// Error message for a missing label.
pub(crate) const NO_LABEL: &str = "is missing: specify the column to predict";

/// How rows of an agency's table become a label and a feature vector.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DataSpec {
    /// The label. Omit it for language models, which predict tokens, and if `model.target` is set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub label: LabelSpec,
    /// Features in order. Beside `text`, only a head with `model.text_features` reads them, and only numbers,
    /// categories and words. Its encoder then reads the texts of all those words too.
    #[serde(default)]
    pub features: Vec<FeatureSpec>,
    /// The date columns whose parts are features. For a listed column `admitted`, a feature's `column` may be
    /// `decimal_year(admitted)` (2021.5 is the middle of 2021), `month(admitted)` (1 to 12), `weekday(admitted)` (1 for
    /// Monday to 7) or `hour(admitted)` (0 to 23).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dates: Vec<String>,
    /// For text data: the column and its tokenizer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<TextSpec>,
    /// The person identifier column. Rows with the same identifier belong to one person; rows in which this column is empty
    /// are ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person_column: Option<String>,
    /// The column whose value identifies a record, or its person, and never changes. It alone decides which records are
    /// held out, so that each is charged either for training or for the evaluation. By default it is the key that every
    /// agency has confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_column: Option<String>,
    /// Has no effect, because tables may always change while a job runs. A private job with an evaluation refuses `false`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub refreshable: bool,
    /// Maximum number of rows used per person, up to 256. If a person has more, a random sample is used. By default, all
    /// rows are used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_records_per_person: Option<u32>,
    /// For plain texts in a private job: the maximum number of a text's windows that one training round uses, up
    /// to 256. It also limits evaluations, and with a person column all of a person's texts together. Each round draws
    /// them anew from a longer text. A larger value makes nodes compute more padding, also for short texts. Pinning
    /// derives it from `data.text.characters`. Without that length, a job with `passes` gets 4,096 divided by all
    /// declared texts, at least 1, and four times that for a person; other jobs get 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_windows_per_text: Option<u32>,
    /// Whether the job counts the rows that it leaves out or changes, and uses all rows of a person. It is the default
    /// if the job has a `person_column` or omits a derived setting. Without it, each person's first
    /// `max_records_per_person` rows are used, 16 by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub row_account: bool,
    /// Whether each node chooses the held-out records with a secret of its own. It is the default in a job with an
    /// evaluation that omits a derived setting. A job that continues a model takes this setting from it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secret_split: bool,
    /// With a person or key column: whether the held-out records are chosen by the identifier as nodes compare it for persons,
    /// versions and periods, so that `1,700` and `1700` are on one side. It is on by default. A job that
    /// continues or evaluates a model takes this setting from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canonical_split: Option<bool>,
    /// With `model.target`: whether missing targets add nothing to the loss. Otherwise the network learns their imputed
    /// values. It is on in a job that omits a derived setting. A job that continues an evaluated model takes this
    /// setting from it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub skip_missing_targets: bool,
    /// For text generation: whether the marks in the data are honoured. A message with `"weight": 0` is then not
    /// learned, a start or end token around a text is not repeated, and a row that names another special token is left
    /// out. Otherwise every answer is learned, and such names are plain text. True by default in a job that omits a
    /// derived setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text_marks: Option<bool>,
    /// For a job that only evaluates a model with `data.label.classes`: whether a row whose label is none of the
    /// classes counts as an error. Otherwise it is left out. `tributary evaluate` sets it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub score_unlisted: bool,
    /// Whether the arrays are pictures of the shape `[channels, height, width]` for an encoder or a built-in network.
    /// The model then reads them as it reads a block: row by row, scaled to `[0, 1]`, and 0 where missing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub arrays_as_pixels: bool,
    /// For your own network: the names of the classes in columns that are arrays of the shape `[]`, as in
    /// `{ label = ["cat", "dog"] }`. The network reads a name's position in its list.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub class_names: BTreeMap<String, Vec<String>>,
    /// For your own network: the target columns that an agency may lack. An absent column, or an empty cell in it,
    /// gives missing labels.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub optional_targets: Vec<String>,
    /// For each agency, those of several targets that its card does not list. The job never reads them there, so they need no
    /// approval. A submission sets this from the cards.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub absent_targets: BTreeMap<String, Vec<String>>,
    /// Those of several targets that no agency offers. They are not read, and their predictions are empty. A submission sets this
    /// from the cards, and a simulation from the tables' columns. State a name only to confirm that it is no typing error.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unoffered_targets: Vec<String>,
    /// For a count with an exposure: whether training measures each record's residual against the variation that its
    /// exposure implies, so that small exposures count and large ones are not clipped. True by default for centred
    /// trees.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance_exposures: Option<bool>,
    /// Up to 8 columns that define groups for `[fairness]` and `[repair]`. Unlisted and missing values form the group
    /// "other", which the fairness gate does not compare with any group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupSpec>,
    /// Where bounds, category values and classes come from. `tributary new` sets this to "table". With that value, data
    /// stewards are warned that the privacy guarantee does not cover the bounds, category values and classes, and the
    /// privacy statement and the model card carry the same warning.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bounds_from: BoundsFrom,
}

/// The origin of a job's bounds, category values and classes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BoundsFrom {
    /// The bounds, category values and classes are public knowledge and were not derived from records.
    #[default]
    Public,
    /// The bounds, category values and classes were read from records, without noise.
    Table,
}

impl BoundsFrom {
    /// The instruction for removing the warning about bounds that were read from a table.
    pub const REMEDY: &str = "To remove this warning, choose those settings from public knowledge and delete \
        data.bounds_from from the job.";

    /// Returns the warning about information that epsilon does not cover, if any.
    #[must_use]
    pub fn warning(self) -> Option<&'static str> {
        (self == Self::Table).then_some(tributary_dp::TABLE_BOUNDS_WARNING)
    }

    /// The warning followed by [`Self::REMEDY`].
    #[must_use]
    pub fn warning_with_remedy(self) -> Option<String> {
        self.warning().map(|warning| format!("{warning} {}", Self::REMEDY))
    }
}

impl DataSpec {
    /// Creates the specification of a table without a person column.
    pub fn new(label: LabelSpec, features: Vec<FeatureSpec>) -> Self {
        Self { label, features, ..Self::default() }
    }

    /// Whether a column identifies the job's persons or records, and so decides which of them are held out.
    #[must_use]
    pub fn has_identifier(&self) -> bool {
        self.person_column.is_some() || self.key_column.is_some()
    }

    /// Whether `data.canonical_split` decides which records are held out.
    #[must_use]
    pub fn has_canonical_split(&self) -> bool {
        self.canonical_split == Some(true) && self.has_identifier()
    }

    /// Returns a copy without the groups and the settings of training, which do not affect the model's inputs.
    #[must_use]
    pub fn without_groups(&self) -> Self {
        Self {
            groups: Vec::new(),
            max_windows_per_text: None,
            row_account: false,
            score_unlisted: false,
            balance_exposures: None,
            absent_targets: BTreeMap::new(),
            ..self.clone()
        }
    }

    /// Returns the specification with which a table is read to be scored. A classifier's rows with an unlisted label are
    /// then kept, with a class index beyond the listed ones. Such a table must not be trained on.
    #[must_use]
    pub fn for_scoring(&self) -> Self {
        Self { score_unlisted: !self.label.targets().is_empty(), ..self.clone() }
    }

    /// Returns the number of classes if the model is a classifier.
    #[must_use]
    pub fn class_count(&self) -> Option<usize> {
        self.label.class_count()
    }

    /// Whether the job generates text, and its records can have message weights or the names of special tokens.
    #[must_use]
    pub fn may_have_text_marks(&self) -> bool {
        let text = self.text.as_ref().filter(|text| self.is_language_model() && !text.masked);
        text.is_some_and(|text| {
            text.conversation.is_some() || matches!(text.tokenizer, TokenizerSpec::File { .. })
        })
    }

    /// Whether [`Self::text_marks`] is on and applies to the job.
    #[must_use]
    pub fn honours_text_marks(&self) -> bool {
        self.text_marks == Some(true) && self.may_have_text_marks()
    }

    /// Returns the value that a trainer receives for a missing number: NaN, or the imputed 0.
    #[must_use]
    #[inline]
    pub fn missing_input(&self) -> f32 {
        if self.skip_missing_targets { f32::NAN } else { 0.0 }
    }

    /// Whether each record of a count label has its own unit in training: see [`Self::balance_exposures`].
    #[must_use]
    pub fn balances_exposures(&self) -> bool {
        self.balance_exposures == Some(true) && self.label.exposure.is_some()
    }

    /// Returns the number of model inputs: those of the features, and then the tokens.
    pub fn input_width(&self) -> usize {
        self.feature_width().saturating_add(self.token_width())
    }

    /// Returns the number of inputs that the features give. A model's size depends only on these.
    pub fn feature_width(&self) -> usize {
        self.features.iter().map(FeatureSpec::width).fold(0, usize::saturating_add)
    }

    /// Returns the context length. Unlabelled text has one more input, which holds the next token or the mask token.
    pub fn token_width(&self) -> usize {
        let extra = usize::from(self.is_language_model());
        self.text.as_ref().map_or(0, |text| text.context as usize + extra)
    }

    /// Whether a record has both tokens and features. It is then read as a row of a table, and its text may be empty.
    pub fn has_text_and_features(&self) -> bool {
        self.text.is_some() && !self.features.is_empty()
    }

    /// Number of logits: 1 for a binary label, a number or a count, otherwise the number of classes or of tokens, or the
    /// total over several targets; 0 if
    /// the targets are features, because the model then determines the width.
    pub fn output_width(&self) -> usize {
        match &self.label.values {
            LabelValues::Binary { .. } | LabelValues::Number { .. } | LabelValues::Count { .. } => {
                1
            }
            LabelValues::Classes(classes) => classes.len(),
            LabelValues::Targets(targets) => {
                targets.iter().map(|target| target.output_names().len()).sum()
            }
            LabelValues::NextToken => {
                self.text.as_ref().map_or(0, |text| text.vocabulary() as usize)
            }
        }
    }

    /// Whether the data is unlabelled text, for next-token or masked-token prediction.
    pub fn is_language_model(&self) -> bool {
        self.text.is_some() && self.label.values == LabelValues::NextToken
    }

    /// Whether a feature is a column of vectors.
    pub fn has_vectors(&self) -> bool {
        self.features.iter().any(FeatureSpec::is_vector)
    }

    /// Whether a feature is a column of hashed words.
    pub fn has_words(&self) -> bool {
        self.words().next().is_some()
    }

    /// Returns each column of hashed words, with the index of its first model input.
    pub fn words(&self) -> impl Iterator<Item = (usize, Words)> {
        let mut end = 0_usize;
        self.features.iter().filter_map(move |feature| {
            let start = end;
            end = end.saturating_add(feature.width());
            Some((start, feature.words()?))
        })
    }

    /// Returns the number of buckets of all columns of hashed words.
    pub fn bucket_count(&self) -> usize {
        self.words().map(|(_, words)| words.buckets as usize).sum()
    }

    /// Returns the most model inputs of a record that are not zero.
    pub fn max_nonzero_inputs(&self) -> usize {
        let count = |feature: &FeatureSpec| match feature {
            FeatureSpec::Category { .. } => 1,
            other => other.words().map_or(other.width(), Words::max_entries),
        };
        self.features.iter().map(count).fold(0, usize::saturating_add)
    }

    /// Returns the columns that an agency's table may lack. All their cells are then missing.
    pub fn optional_columns(&self) -> impl Iterator<Item = &str> {
        let targets = self.label.columns().filter(|_| self.label.has_targets());
        targets.chain(&self.optional_targets).map(String::as_str)
    }

    /// Whether a column is an optional target that is not read, whatever the table has.
    pub fn is_unoffered(&self, column: &str) -> bool {
        self.unoffered_targets.iter().any(|name| name == column)
            && self.optional_columns().any(|name| name == column)
    }

    /// Returns the targets that an agency does not read.
    pub fn unread_targets(&self, agency: &str) -> BTreeSet<&String> {
        let absent = self.absent_targets.get(agency).into_iter().flatten();
        absent.chain(&self.unoffered_targets).collect()
    }

    /// Whether an agency's card offered a target when the job was submitted, or was not known.
    pub fn is_offered_by(&self, target: &str, agency: &str) -> bool {
        !self.unread_targets(agency).iter().any(|name| *name == target)
    }

    /// Returns the specification with which an agency reads its table.
    #[must_use]
    pub fn at_agency(mut self, agency: &str) -> Self {
        let mut absent = std::mem::take(&mut self.absent_targets);
        self.unoffered_targets.extend(absent.remove(agency).unwrap_or_default());
        self
    }

    /// Whether a feature is a column of arrays.
    pub fn has_arrays(&self) -> bool {
        self.features.iter().any(FeatureSpec::is_array)
    }

    fn check_class_names(&self, errors: &mut ErrorCollector) {
        for (column, names) in &self.class_names {
            let is_name = |name: &&str| {
                !name.is_empty() && name.len() <= MAX_NAME_BYTES && !name.contains(char::is_control)
            };
            let distinct: BTreeSet<&str> =
                names.iter().map(|name| name.trim()).filter(is_name).collect();
            let is_valid = distinct.len() == names.len()
                && self.features.contains(&FeatureSpec::class_index(column, names.len()));
            let problem = "each column needs distinct names, and an array of the shape [] from 0 to the last name's position";
            errors.require(is_valid, "data.class_names", problem);
        }
    }

    /// Returns the number of elements in all arrays of a record.
    pub fn array_elements(&self) -> usize {
        let arrays = self.features.iter().filter(|feature| feature.is_array());
        arrays.map(FeatureSpec::width).fold(0, usize::saturating_add)
    }

    /// Whether the data has a label column.
    pub fn has_label(&self) -> bool {
        self.label.values != LabelValues::NextToken
    }

    /// Whether the data has exactly one label column, `label.column`, which every row needs.
    pub fn has_single_label(&self) -> bool {
        self.has_label() && !self.label.has_targets()
    }

    /// Whether the data is an unlabelled table whose features are the targets.
    pub fn targets_are_features(&self) -> bool {
        !self.has_label() && self.text.is_none() && !self.features.is_empty()
    }

    /// Whether the model's predictions are numeric rather than classes.
    pub fn has_numeric_predictions(&self) -> bool {
        self.targets_are_features() || self.label.is_number()
    }

    /// Returns the number of standardised columns: the features, followed by a numeric or count label and its exposure.
    /// Each column takes three coordinates of the statistics round's vector. A result of zero means that there is no
    /// statistics round.
    pub fn numeric_count(&self) -> usize {
        self.standardised().count()
    }

    /// Returns the standardised columns, in coordinate order.
    pub fn standardised(&self) -> impl Iterator<Item = &str> {
        let features = self.features.iter().filter(|f| f.is_standardised()).map(FeatureSpec::name);
        features.chain(self.label.standardised())
    }

    /// Returns the limit on the rows that are read per person, if there is one.
    pub fn person_limit(&self) -> Option<u32> {
        let default = (!self.row_account).then_some(DEFAULT_RECORDS_PER_PERSON);
        self.person_column.as_ref().and(self.max_records_per_person.or(default))
    }

    /// Returns the maximum number of a person's rows that one training round uses.
    pub fn records_per_person(&self) -> u32 {
        self.person_limit().unwrap_or(MAX_RECORDS_PER_PERSON)
    }

    /// Returns the maximum number of a text's or person's windows that one private training round uses.
    pub fn windows_per_text(&self) -> u32 {
        self.max_windows_per_text.unwrap_or(MAX_RECORDS_PER_PERSON)
    }

    /// Checks the lengths of names and values before features that cover a block of columns are expanded into single
    /// columns. Names may not have surrounding white space, because table headers are trimmed.
    fn check_texts(&self) -> Result<(), SpecError> {
        let check_length = |field: &str, text: &str| match text.len() {
            0..=MAX_NAME_BYTES => Ok(()),
            n => Err(SpecError::new(
                field,
                format!("a name or value has {n} bytes, but may have at most {MAX_NAME_BYTES}"),
            )),
        };
        let check_column_name = |field: &str, text: &str| {
            check_length(field, text)?;
            if text.trim() == text {
                Ok(())
            } else {
                Err(SpecError::new(field, format!("{text:?} has leading or trailing whitespace")))
            }
        };
        self.label
            .columns()
            .try_for_each(|column| check_column_name("data.label.column", column))?;
        self.label.titles.iter().try_for_each(|title| check_length("data.label.titles", title))?;
        self.label
            .duration
            .iter()
            .try_for_each(|time| check_column_name("data.label.duration", time))?;
        self.label
            .exposure
            .iter()
            .try_for_each(|time| check_column_name("data.label.exposure", time))?;
        self.label
            .class_weights
            .keys()
            .try_for_each(|value| check_length("data.label.class_weights", value))?;
        self.person_column
            .iter()
            .try_for_each(|person_column| check_column_name("data.person_column", person_column))?;
        match &self.label.values {
            LabelValues::Binary { positive, negative } => {
                check_length("data.label", positive)?;
                negative.iter().try_for_each(|negative| check_length("data.label", negative))?;
            }
            LabelValues::Classes(classes) => {
                classes.iter().try_for_each(|class| check_length("data.label.classes", class))?;
            }
            LabelValues::Targets(targets) => {
                let mut texts = targets.iter().flat_map(TargetSpec::texts);
                texts.try_for_each(|text| check_length("data.label.targets", text))?;
            }
            LabelValues::Number { .. } | LabelValues::Count { .. } | LabelValues::NextToken => {}
        }
        self.text.iter().try_for_each(|text| {
            check_column_name("data.text.column", &text.column)?;
            text.pair.iter().try_for_each(|column| check_column_name("data.text.pair", column))?;
            text.prompt_columns()
                .try_for_each(|column| check_column_name("data.text.prompt", column))
        })?;
        self.key_column.iter().try_for_each(|key| check_column_name("data.key_column", key))?;
        self.dates.iter().try_for_each(|column| check_column_name("data.dates", column))?;
        self.groups.iter().try_for_each(|groups| {
            check_column_name("data.groups", &groups.column)?;
            groups.values.iter().try_for_each(|value| check_length("data.groups", value))
        })?;
        self.features.iter().try_for_each(|feature| {
            check_column_name("data.features", feature.name())?;
            let FeatureSpec::Category { values, .. } = feature else { return Ok(()) };
            values.iter().try_for_each(|value| check_length("data.features", value))
        })
    }

    /// Checks all limits, and that the settings are consistent.
    ///
    /// # Errors
    /// Reports every invalid setting.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.check_texts()?;
        let mut errors = ErrorCollector::default();
        errors.check(self.label.validate());
        errors.check(self.check_dates());
        errors.check(groups::check(self));
        errors.check(self.check_windows_per_text());
        if let Some(text) = &self.text {
            errors.check(text.validate(self));
            let problem =
                "does not apply to text data: a time-to-event label needs tabular features";
            errors.require(self.label.duration.is_none(), "data.label.duration", problem);
            if self.features.is_empty() {
                errors.check(self.validate_persons(&BTreeSet::new()));
                return errors.into_result();
            }
        }
        // Whether a table without a label is acceptable depends on the model, and is checked separately.
        let has_target = self.has_label() || self.targets_are_features();
        errors.require(has_target, "data.label", NO_LABEL);
        if self.array_elements() > MAX_ARRAY_ELEMENTS {
            let problem = format!(
                "the arrays of a record may have at most {MAX_ARRAY_ELEMENTS} elements: crop, resample or tile them"
            );
            errors.report("data.features", problem);
            return errors.into_result();
        }
        if self.features.is_empty() || self.input_width() - self.array_elements() > MAX_INPUTS {
            errors.report("data.features", "must produce between 1 and 160,000 model inputs");
            return errors.into_result();
        }
        self.check_class_names(&mut errors);
        let (mut columns, is_label) = (BTreeSet::new(), self.label.column_test());
        for feature in &self.features {
            errors.check(feature.validate());
            for column in feature.columns() {
                let problem = if is_label(&column) {
                    format!("{column} is the label and cannot be a feature")
                } else if self
                    .label
                    .auxiliary_column()
                    .is_some_and(|auxiliary| *auxiliary == column)
                {
                    let role = if self.label.duration.is_some() { "duration" } else { "exposure" };
                    format!("{column} is the {role} column of the label and cannot be a feature")
                } else if columns.contains(&column) {
                    format!("{column} is listed twice")
                } else {
                    columns.insert(column);
                    continue;
                };
                errors.report("data.features", problem);
            }
        }
        errors.check(self.validate_persons(&columns));
        errors.into_result()
    }

    fn check_windows_per_text(&self) -> Result<(), SpecError> {
        let problem = match self.max_windows_per_text {
            Some(_) if !self.has_documents() => {
                "applies only to plain texts without a label, which are split into windows: remove it".to_owned()
            }
            None | Some(1..=MAX_RECORDS_PER_PERSON) => return Ok(()),
            Some(_) => format!("must be between 1 and {MAX_RECORDS_PER_PERSON}"),
        };
        Err(SpecError::new("data.max_windows_per_text", problem))
    }

    fn validate_persons(&self, columns: &BTreeSet<Cow<'_, str>>) -> Result<(), SpecError> {
        if let Some(key) = &self.key_column
            && self.person_column.as_ref().is_some_and(|person| person != key)
        {
            let problem =
                "must equal data.person_column, because a person's rows are held out together";
            return Err(SpecError::new("data.key_column", problem));
        }
        match (&self.person_column, self.max_records_per_person) {
            (None, None) => Ok(()),
            (None, Some(_)) => {
                Err(SpecError::new("data.max_records_per_person", "requires person_column"))
            }
            (Some(column), _)
                if self.label.reads(column)
                    || self.label.auxiliary_column() == Some(column)
                    || columns.contains(column.as_str())
                    || self.text.as_ref().is_some_and(|text| text.column == *column) =>
            {
                let problem =
                    format!("{column} identifies persons and cannot be a label or a feature");
                Err(SpecError::new("data.person_column", problem))
            }
            (Some(_), Some(limit)) if !(1..=MAX_RECORDS_PER_PERSON).contains(&limit) => {
                let problem = format!("must be between 1 and {MAX_RECORDS_PER_PERSON}");
                Err(SpecError::new("data.max_records_per_person", problem))
            }
            (Some(_), _) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
