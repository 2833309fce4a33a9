//! The job specification: what a researcher writes in TOML ([`WrittenJob`]) and what agencies approve ([`JobSpec`]).
//!
//! Every field is typed and bounded; unknown fields are refused. A job can only select model
//! families and operations that are compiled in: there is no code in a job.

pub mod card;
mod compared;
mod derived_defaults;
pub mod evaluation;
pub mod fairness;
#[cfg(test)]
mod family_tests;
mod parsing;
mod person;
mod privacy;
mod query_job;
mod reads;
pub mod recipe;
pub mod schedule;
mod secure_aggregation;
pub mod slot;
pub mod stage;
pub mod training;
mod trees;
mod uses;
mod written;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_dp::Unit;
use tributary_secagg::{Digest, MAX_ROSTER};

use self::card::CardSpec;
use self::derived_defaults::passes;
use self::evaluation::{EvaluationKind, EvaluationSpec};
use self::fairness::{FairnessSpec, RepairSpec};
use crate::period::{MAX_PERIODS, Period};
use crate::query::QuerySpec;
use crate::serde_defaults::is_default;

pub use tributary_value::terminal::{is_printable, printable};

pub use crate::data::text_length;
pub use crate::data::{
    BoundsFrom, ChatFormat, ChatPart, ChatRole, DEFAULT_RECORDS_PER_PERSON, DataSpec, DatePart,
    FeatureSpec, GroupSpec, LabelSpec, LabelValues, MAX_CLASSES, MAX_CONTEXT, MAX_INPUTS,
    MAX_NAME_BYTES, MAX_RECORDS_PER_PERSON, MAX_VOCABULARY, NextMessage, PromptPart, RowCause,
    RowOutcome, Scale, Scaling, TextSpec, Tokenization, TokenizerSpec, Transform,
};
pub use crate::data::{
    CodeSet, DEFAULT_BUCKETS, DEFAULT_MAX_WORDS, HashedText, ListedCodes, Terms, Words,
};
pub use crate::data::{DEFAULT_EMBEDDING_NORM, END_TOKEN_NAMES, scale_to_norm};
pub use crate::data::{
    DEFAULT_SEPARATORS, MAX_CODES, MAX_OUTPUTS, MAX_TARGETS, TargetSpec, Task, describe_unoffered,
};
pub use crate::data::{
    MAX_ARRAY_DIMENSIONS, MAX_ARRAY_ELEMENTS, PICTURE, check_array, count_elements,
};
pub use crate::family::{
    CnnBlock, CnnShape, ENCODER_EPSILON, ImageShape, LoraSpec, LoraTarget, MAX_INTERVALS,
    ModelSpec, NormKind, masked_token_count,
};
pub use crate::validation::SpecError;
pub(crate) use crate::validation::{ErrorCollector, check_line, check_name, require};
pub use compared::ComparedSpec;
pub use derived_defaults::epsilon_per_evaluation;
pub use derived_defaults::{concentrated_mu, gaussian_budget};
pub use privacy::{AdaptiveClip, PrivacyMode, PrivacySpec};
pub use query_job::DEFAULT_QUERY_SURVIVORS;
pub use reads::ColumnRead;
pub use reads::numbered;
pub use secure_aggregation::{MAX_ATTEMPTS, SecureAggregationSpec};
pub use training::algorithm::Preset;
pub use training::strategy::StrategySpec;
pub use training::{LocalSpec, OptimiserKind, TrainingSpec};
pub use uses::FeatureUse;
pub use written::WrittenJob;

/// Assumed records per agency until the declared counts are known.
pub const PLACEHOLDER_RECORDS: u64 = 10_000;

/// Maximum number of agencies in a simulation without masking; real jobs have [`MAX_ROSTER`] at most.
pub const MAX_SIMULATED_AGENCIES: usize = 20_000;

/// The noise multiplier of a query that states none.
pub const DEFAULT_QUERY_NOISE: f64 = 20.0;

/// The epsilon of an analysis that states none.
pub const DEFAULT_ANALYSIS_EPSILON: f64 = 1.0;

/// The epsilon of a drafted training job whose author states none.
pub const DEFAULT_JOB_EPSILON: f64 = 2.0;

/// The delta of a query, an analysis or a drafted job.
pub const DEFAULT_DELTA: f64 = 1e-6;

/// Maximum characters in a description.
pub const MAX_DESCRIPTION_CHARS: usize = 256;

/// A job specification, before the roster's keys are known. It describes a training run or a query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobSpec {
    /// Short name, `[a-z0-9-]`, shown everywhere.
    pub name: String,
    /// The model's purpose, in a sentence for data stewards. At most 256 printable characters, because nodes display
    /// and log it.
    pub description: String,
    /// Names of the participating agencies: at least three, without duplicates. The job's roster lists them in this
    /// order.
    pub agencies: Vec<String>,
    /// Name under which every agency has registered its dataset.
    pub dataset: String,
    /// The periods of the dataset that the job reads and is charged to, such as `["2026", "2027-Q1"]` or `["..2025"]`.
    /// By default, these are all open periods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub periods: Vec<Period>,
    /// How often each training record is read on average, or `"auto"`. A number may be below 1, and does not apply to trees
    /// or with `training.local`. For a pretrained language model, this setting also selects the tuning recipe for the rank,
    /// alpha, rounds, sampling rate, clip norm and optimiser that the job omits. Without it, such a job makes one pass. Its
    /// drafts have `"auto"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passes: Option<recipe::Passes>,
    /// Optional, and any of 1 to 3 means the same, because there is one set of defaults. A saved job states every setting, and
    /// gets defaults only if it has this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<u32>,
    /// How rows become features and a label.
    // A query has no `data`, `model` or `training` section. The schema describes only hand-written job files.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(!default, !skip_serializing_if)]
    pub data: DataSpec,
    /// Model family and size.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(!default, !skip_serializing_if)]
    pub model: ModelSpec,
    /// Rounds and the server's optimiser. Defaults are derived from the model, epsilon and the declared records.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(default = "training::no_schema_default", !skip_serializing_if)]
    pub training: TrainingSpec,
    /// Privacy mode and its parameters.
    pub privacy: PrivacySpec,
    /// Evaluation on held-out records, either at the end or periodically during training.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evaluation: Option<EvaluationSpec>,
    /// The fairness gate: the metrics that are compared between groups after training, and their limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fairness: Option<FairnessSpec>,
    /// Subsampling of training records that reduces differences between groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair: Option<RepairSpec>,
    /// The author's text for the model card.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card: Option<CardSpec>,
    /// Secure aggregation thresholds. By default, a fifth of the agencies may collude, and a fifth (but at least one agency) may
    /// drop out of a round. With more than 128 agencies, only a tenth may drop out.
    #[serde(default = "SecureAggregationSpec::usual")]
    pub secure_aggregation: SecureAggregationSpec,
    /// The query, for a job without a model; see [`JobSpec::from_query`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub query: Option<QuerySpec>,
    /// The hash of the approved study (data access request) that covers this job, as `tributary study status` shows
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub study: Option<String>,
    /// Name of the project to which the job belongs. Only the project's members see the job, and only agencies that
    /// have joined the project take part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The hash of the job whose model this job builds on. `tributary model pin` writes it if `model.base` names a
    /// release. A tuned language model may then be trained on texts of another layout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_job: Option<String>,
    /// The number of certified rounds of the job that this job continues. The aggregator sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub from_round: Option<u32>,
    /// Present if this job completes the plan of the job that it continues, from the round `from_round` on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub continuation: Option<stage::Continuation>,
    /// The jobs that trained the weights in `model.base`, oldest first, as the card beside those weights states them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub base_stages: Vec<stage::Stage>,
    /// A second job whose model this job evaluates. `tributary evaluate` sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub compared_with: Option<ComparedSpec>,
}

impl JobSpec {
    /// Whether the job is a query or analysis rather than training.
    #[must_use]
    pub fn is_query(&self) -> bool {
        self.query.is_some()
    }

    /// Returns the privacy unit.
    pub fn unit(&self) -> Unit {
        let has_person_column = self.data.person_column.is_some();
        match self.privacy.mode {
            PrivacyMode::Silo => Unit::Silo,
            PrivacyMode::Person => Unit::Person,
            PrivacyMode::RecordLocal | PrivacyMode::Central if has_person_column => Unit::Person,
            _ => Unit::Record,
        }
    }

    /// Whether the agencies count the rows that they leave out or change. If the privacy unit is the agency, the noise
    /// would hide every count.
    #[must_use]
    pub fn counts_rows(&self) -> bool {
        self.data.row_account && !self.is_query() && self.unit() != Unit::Silo
    }

    /// Returns how many records a training job takes from the start of each person's rows or of each text, if it drops
    /// the others, as a job without `data.row_account` does.
    pub(crate) fn first_records_limit(&self) -> Option<u32> {
        let groups_windows = self.data.has_documents()
            && self.privacy.mode.is_private()
            && self.unit() == Unit::Record;
        let limit = self.data.person_limit().or(groups_windows.then_some(MAX_RECORDS_PER_PERSON));
        limit.filter(|_| !self.data.row_account && !self.is_query())
    }

    /// Whether the job holds out some of its records, but not all.
    #[must_use]
    pub fn splits_records(&self) -> bool {
        self.evaluation.is_some_and(|evaluation| evaluation.holdout < 1.0)
    }

    /// Whether a job with differential privacy holds out privacy units. If the unit is a whole agency, each agency contributes
    /// to every sum, so there is no such split.
    pub(crate) fn has_holdout_split(&self) -> bool {
        self.privacy.mode.is_private() && self.evaluation.is_some() && self.unit() != Unit::Silo
    }

    /// Whether a private job trains on some of its privacy units and evaluates on the others.
    pub fn has_two_parts(&self) -> bool {
        self.has_holdout_split() && !self.only_evaluates()
    }

    /// Whether the first round measures statistics of the columns, as a job that starts from scratch needs them.
    #[must_use]
    pub fn needs_statistics(&self) -> bool {
        self.data.numeric_count() > 0
            || self.data.has_words()
            || self.model.family().forest().is_some()
    }

    /// Whether the job lists groups of people (`data.groups`), or has a `[fairness]` or `[repair]` section.
    #[must_use]
    pub fn names_groups(&self) -> bool {
        !self.data.groups.is_empty() || self.fairness.is_some() || self.repair.is_some()
    }

    fn validate_periods(&self) -> Result<(), SpecError> {
        let problem = "has too many entries: join neighbouring periods, as in \"2020..2026\"";
        require(self.periods.len() <= MAX_PERIODS, "periods", problem)?;
        let problem = "mode \"silo\" protects a whole agency, which lies in no single period: remove this setting";
        require(self.periods.is_empty() || self.unit() != Unit::Silo, "periods", problem)
    }

    fn validate_persons(&self) -> Result<(), SpecError> {
        let refuse = |problem| Err(SpecError::new("data.person_column", problem));
        match (self.privacy.mode, &self.data.person_column) {
            (PrivacyMode::Person, None) => {
                refuse("mode \"person\" needs the column that identifies each record's person")
            }
            // A person column limits each person's rows, so an added record could displace another one. Adding one
            // record would then change the contributions of two records, although mode `record` accounts for only one.
            (PrivacyMode::Record, Some(_)) => refuse(
                "mode \"record\" protects single records and allows no person column: to protect persons, use mode \
                 \"person\"",
            ),
            _ => Ok(()),
        }
    }

    /// Whether model updates may have unequal weights. With noise, the sensitivity is that of the largest agency, so
    /// smaller weights would only weaken the signal. SCAFFOLD and adaptive clipping count each agency once.
    fn can_weight_updates(&self) -> bool {
        self.training.local.is_some_and(|local| !local.scaffold)
            && !self.privacy.mode.is_private()
            && self.privacy.adaptive_clip.is_none()
    }

    fn validate_local(&self) -> Result<(), SpecError> {
        if self.training.weighting == Some(training::Weighting::Records)
            && !self.can_weight_updates()
        {
            let problem = "\"records\" needs training.local and mode \"none\", without scaffold or adaptive clipping: \
                remove this setting";
            return Err(SpecError::new("training.weighting", problem));
        }
        training::strategy::check(self)?;
        training::agency_weight::check(self)?;
        training::scaffold::check(&self.training, self.privacy.mode)?;
        match (self.privacy.mode, &self.training.local) {
            (PrivacyMode::Silo, None) => Err(SpecError::new(
                "training.local",
                "mode \"silo\" protects each agency's whole model update: specify how agencies train locally",
            )),
            (PrivacyMode::Silo, _) if self.privacy.sampling_rate < 1.0 => Err(SpecError::new(
                "privacy.sampling_rate",
                "must be 1 in mode \"silo\": every agency takes part",
            )),
            (PrivacyMode::Silo | PrivacyMode::None, _) | (_, None) => Ok(()),
            (mode, Some(_)) => Err(SpecError::new(
                "training.local",
                format!(
                    "mode {:?} takes one gradient step per round and has no local training; remove training.local. Local \
                     steps mix an agency's records into one update, so noise can protect only the whole agency: to keep them, \
                     use agency-level privacy (mode \"silo\") or none",
                    mode.name()
                ),
            )),
        }
    }

    fn validate_evaluation(&self) -> Result<(), SpecError> {
        let has_classes = matches!(self.data.label.values, LabelValues::Classes(_));
        let is_allowed = !self.data.score_unlisted || (has_classes && self.only_evaluates());
        let problem = "needs data.label.classes and a job that only evaluates: remove this setting";
        require(is_allowed, "data.score_unlisted", problem)?;
        let problem = "does not support several targets (data.label.targets): remove it, or train one of them alone";
        let has_targets = self.data.label.has_targets();
        require(!has_targets || self.fairness.is_none(), "fairness", problem)?;
        require(!has_targets || self.repair.is_none(), "repair", problem)?;
        let Some(evaluation) = &self.evaluation else { return Ok(()) };
        let stops_by_loss =
            evaluation.stopping.is_none_or(|rule| rule.metric == evaluation::Metric::LogLoss);
        let problem = "a time-to-event model has neither accuracy nor AUC; use log_loss";
        require(
            stops_by_loss || self.data.label.duration.is_none(),
            "evaluation.stopping.metric",
            problem,
        )?;
        let can_close = !evaluation.pays_once() || self.secure_aggregation.max_attempts > 1;
        let problem = "needs a second, free attempt to close a lost evaluation: raise secure_aggregation.max_attempts";
        require(can_close, "evaluation.single_attempt", problem)?;
        let kind = EvaluationKind::from_data(&self.data);
        if !self.only_evaluates() {
            return evaluation.validate(kind).map_err(|error| error.within("evaluation"));
        }
        let problem =
            "0 only evaluates a model, so leave out training.local, [fairness] and [repair]";
        let is_plain =
            self.training.local.is_none() && self.fairness.is_none() && self.repair.is_none();
        require(is_plain, "training.rounds", problem)?;
        evaluation.validate_without_training(kind).map_err(|error| error.within("evaluation"))
    }

    /// Checks every limit that does not depend on the roster.
    ///
    /// # Errors
    /// Reports every invalid setting.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.validate_with(usize::from(MAX_ROSTER))
    }

    /// Validates the job of a simulation, which may have up to [`MAX_SIMULATED_AGENCIES`] agencies.
    ///
    /// # Errors
    /// Reports every invalid setting.
    pub fn validate_simulated(&self) -> Result<(), SpecError> {
        self.validate_with(MAX_SIMULATED_AGENCIES)
    }

    fn validate_with(&self, max_agencies: usize) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        errors.check(check_name("name", &self.name));
        errors.check(check_name("dataset", &self.dataset));
        errors.check(self.validate_periods());
        errors.check(check_line("description", &self.description, MAX_DESCRIPTION_CHARS));
        errors.check(check_agencies(&self.agencies, max_agencies));
        errors.check(match &self.query {
            Some(query) => self.validate_query(query),
            None => self.validate_learning(),
        });
        errors.check(self.secure_aggregation.validate());
        errors.check(self.validate_comparison());
        for (field, owner, text) in [
            ("study", "study", self.study.as_ref()),
            ("from_job", "job", self.from_job.as_ref()),
            ("compared_with.job", "job", self.compared_with.as_ref().map(|other| &other.job)),
        ] {
            let Some(text) = text else { continue };
            // Require one spelling of the hash, so that equal jobs have equal manifests.
            let is_hash = Digest::from_hex(text).is_ok_and(|hash| hash.to_string() == *text);
            let problem = format!("must be a {owner}'s hash: 64 lower-case hexadecimal digits");
            errors.require(is_hash, field, &problem);
        }
        if let Some(project) = &self.project {
            errors.check(check_name("project", project));
        }
        errors.into_result()
    }

    /// Validates the sections of a training job.
    fn validate_learning(&self) -> Result<(), SpecError> {
        passes::check_count(self)?;
        let mut errors = ErrorCollector::default();
        let require_section = |name: &str, is_missing: bool| {
            if is_missing {
                Err(SpecError::new(name, format!("missing field `{name}`")))
            } else {
                Ok(())
            }
        };
        // Checks across sections run only if each section is valid by itself.
        // `errors.check` returns whether the check passed.
        let data =
            require_section("data", is_default(&self.data)).and_then(|()| self.data.validate());
        let data = errors.check(data.and_then(|()| self.data.check_label_for(&self.model)));
        let model =
            require_section("model", is_default(&self.model)).and_then(|()| self.model.validate());
        let model = errors.check(model);
        let is_model_valid_for_data =
            data && model && errors.check(self.model.validate_for(&self.data));
        let training = require_section("training", is_default(&self.training));
        // A job that only evaluates has no round of training, and its other training settings have the usual limits.
        let rounds = self.training.rounds.max(self.only_evaluates().into());
        let section = TrainingSpec { rounds, ..self.training.clone() };
        let training = errors.check(training.and_then(|()| section.validate()));
        let decays_trees =
            self.training.weight_decay != 0.0 && self.model.family().forest().is_some();
        errors.require(
            !decays_trees,
            "training.weight_decay",
            "does not apply to trees: remove it",
        );
        errors.require(
            self.model.has_own_loss()
                || self.privacy.adaptive_clip.is_none_or(|rule| rule.fixed_multiple.is_none()),
            "privacy.adaptive_clip.fixed_multiple",
            "applies only to a network with `model.loss`: remove it",
        );
        errors.require(
            matches!(self.defaults, None | Some(1..=3)),
            "defaults",
            "must be 1, 2 or 3",
        );
        errors.require(
            !self.privacy.widens_clip_norm()
                || (self.model.family().custom_network().is_some()
                    && self.training.local.is_none()),
            "privacy.adaptive_clip",
            "in mode \"none\" applies only to a custom network without training.local: remove it",
        );
        errors.require(
            !self.data.skip_missing_targets || self.model.has_built_in_target(),
            "data.skip_missing_targets",
            "applies only to a network with `model.target`: remove it",
        );
        errors.check(self.check_optional_targets());
        let is_privacy_valid = errors.check(self.privacy.validate());
        let is_local_training_valid =
            training && is_privacy_valid && errors.check(self.validate_local());
        if is_model_valid_for_data && is_local_training_valid {
            errors.check(training::personal::check(self));
            errors.check(training::pretrained::check(self));
        }
        if model && training && is_privacy_valid {
            errors.check(passes::check_schedule(self));
        }
        errors.check(self.validate_persons());
        if data {
            errors.check(self.validate_evaluation());
        }
        if is_model_valid_for_data {
            errors.check(fairness::check(self));
            errors.check(training::calibration::check(self));
            errors.check(training::tail_rounds::check(self));
            errors.check(training::centring_rounds::check(self));
        }
        if let Some(trees) = self.model.family().forest().filter(|_| is_model_valid_for_data) {
            errors.check(trees::check(self, trees));
        }
        if let Some(card) = &self.card {
            errors.check(card.validate());
        }
        errors.into_result()
    }
}

fn check_agencies(agencies: &[String], limit: usize) -> Result<(), SpecError> {
    let mut errors = ErrorCollector::default();
    let count = agencies.len();
    if count < 3 {
        let problem = format!(
            "between 3 and {limit} agencies are supported, but the job lists {count}: in a sum of two contributions, \
             one agency that colludes with the aggregator would see another's contribution; add {} more",
            3 - count
        );
        errors.report("agencies", problem);
    } else if count > limit {
        errors.report(
            "agencies",
            format!("between 3 and {limit} agencies are supported, but the job lists {count}"),
        );
    }
    let mut seen = std::collections::BTreeSet::new();
    for agency in agencies {
        if errors.check(check_name("agencies", agency)) && !seen.insert(agency) {
            errors.report("agencies", format!("{agency} is listed twice"));
        }
    }
    errors.into_result()
}

/// Whether the training noise is calibrated to a target epsilon.
pub(crate) fn has_target_epsilon(spec: &JobSpec) -> bool {
    let privacy = &spec.privacy;
    privacy.mode.is_private() && privacy.epsilon.is_some() && privacy.noise_multiplier.is_none()
}
