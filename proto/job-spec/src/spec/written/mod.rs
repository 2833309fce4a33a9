//! A job as its author wrote it, in which an omitted setting has no value.
//!
//! Drafts, submissions and scenarios change a [`WrittenJob`]. Plans, manifests and nodes see only the [`JobSpec`] that
//! [`WrittenJob::resolve`] returns. The rules for omitted settings are in `derived_defaults/`.

mod file;
mod fixed_defaults;
mod inheritance;
mod key;
mod offers;
mod omissions;
mod passes;
mod stated;

pub(super) use self::fixed_defaults::{CLIP_NORM, ExplicitKeys, SAMPLING_RATE};
pub use self::passes::{Auto, Passes};
use self::stated::StatedSettings;
use super::card::CardSpec;
use super::evaluation::EvaluationSpec;
use super::fairness::{FairnessSpec, RepairSpec};
use super::stage::{Continuation, Stage};
use super::{
    ComparedSpec, DataSpec, JobSpec, ModelSpec, PrivacySpec, SecureAggregationSpec, SpecError,
    TrainingSpec, require,
};
use crate::period::Period;
use crate::query::QuerySpec;

/// A job before its omitted settings are chosen. [`JobSpec`] describes the settings in full.
#[derive(Debug, Clone, PartialEq)]
pub struct WrittenJob {
    /// The short name.
    pub name: String,
    /// The participating agencies.
    pub agencies: Vec<String>,
    /// The dataset's name.
    pub dataset: String,
    /// The periods that the job reads.
    pub periods: Vec<Period>,
    /// How often each record is read.
    pub passes: Option<Passes>,
    /// How rows become features and a label.
    pub data: DataSpec,
    /// The model. An omitted size of trees is 0.
    pub model: ModelSpec,
    /// The thresholds of secure aggregation.
    pub secure_aggregation: SecureAggregationSpec,
    /// The hash of the study that covers the job.
    pub study: Option<String>,
    /// The job's project.
    pub project: Option<String>,
    /// The hash of the job whose model this job builds on.
    pub from_job: Option<String>,
    /// The certified rounds of the job that this job continues.
    pub from_round: Option<u32>,
    /// Present if the job completes another job's plan.
    pub continuation: Option<Continuation>,
    /// The jobs that trained the base.
    pub base_stages: Vec<Stage>,
    /// The second job whose model is evaluated.
    pub compared_with: Option<ComparedSpec>,
    description: String,
    defaults: Option<u32>,
    /// Whether the job states every setting.
    is_complete: bool,
    repair: Option<RepairSpec>,
    card: Option<CardSpec>,
    query: Option<QuerySpec>,
    // These four sections are incomplete without `stated`, so no other module sees them.
    training: TrainingSpec,
    privacy: PrivacySpec,
    evaluation: Option<EvaluationSpec>,
    fairness: Option<FairnessSpec>,
    pub(super) stated: StatedSettings,
    pub(super) predecessor: Predecessor,
}

/// What an earlier job has decided for the job that builds on its model.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Predecessor {
    /// Whether it trained a head, whose inputs must stay as they are.
    pub has_head: bool,
    /// Whether it trained trees, whose folds must stay as they are.
    pub has_trees: bool,
    /// Whether it has decided how records are held out. By default, the job in `from_job` has.
    has_split: Option<bool>,
    /// Its `data.key_column`.
    key_column: Option<String>,
}

impl WrittenJob {
    /// Separates the settings that a file states from those that it omits. `parsed` is that file as serde has read it.
    pub(super) fn from_file(mut parsed: JobSpec, given: &ExplicitKeys<'_>) -> Self {
        fixed_defaults::fill(&mut parsed, given);
        let is_complete = parsed.is_query()
            || parsed.continuation.is_some()
            || (parsed.defaults.is_none() && given.states_every_setting(&parsed));
        // A saved job leaves out what is off, such as the optimiser `sgd`.
        let states = |section: &str, key: &str| {
            (is_complete && section != "data") || !given.lacks(section, key)
        };
        let stated = StatedSettings::take(&mut parsed, &states);
        Self::new(parsed, stated, is_complete)
    }

    fn new(job: JobSpec, stated: StatedSettings, is_complete: bool) -> Self {
        Self {
            name: job.name,
            description: job.description,
            agencies: job.agencies,
            dataset: job.dataset,
            periods: job.periods,
            passes: job.passes,
            defaults: job.defaults,
            is_complete: is_complete && job.passes.is_none(),
            data: job.data,
            model: job.model,
            training: job.training,
            privacy: job.privacy,
            evaluation: job.evaluation,
            fairness: job.fairness,
            repair: job.repair,
            card: job.card,
            secure_aggregation: job.secure_aggregation,
            query: job.query,
            study: job.study,
            project: job.project,
            from_job: job.from_job,
            from_round: job.from_round,
            continuation: job.continuation,
            base_stages: job.base_stages,
            compared_with: job.compared_with,
            stated,
            predecessor: Predecessor::default(),
        }
    }

    /// Returns the sections with only their stated settings, for the rules that complete them.
    pub(super) fn to_incomplete(&self) -> JobSpec {
        let written = self.clone();
        let mut job = JobSpec {
            name: written.name,
            description: written.description,
            agencies: written.agencies,
            dataset: written.dataset,
            periods: written.periods,
            passes: written.passes,
            defaults: written.defaults,
            data: written.data,
            model: written.model,
            training: written.training,
            privacy: written.privacy,
            evaluation: written.evaluation,
            fairness: written.fairness,
            repair: written.repair,
            card: written.card,
            secure_aggregation: written.secure_aggregation,
            query: written.query,
            study: written.study,
            project: written.project,
            from_job: written.from_job,
            from_round: written.from_round,
            continuation: written.continuation,
            base_stages: written.base_stages,
            compared_with: written.compared_with,
        };
        self.stated.put(&mut job);
        job
    }

    /// Whether the job is a query or an analysis.
    #[must_use]
    pub fn is_query(&self) -> bool {
        self.query.is_some()
    }

    /// Whether the job adds noise.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.privacy.mode.is_private()
    }

    /// Whether the job evaluates a model without training it.
    #[must_use]
    pub fn only_evaluates(&self) -> bool {
        self.stated.rounds == Some(0) && self.evaluation.is_some() && !self.is_query()
    }

    /// States the number of rounds, and raises a stated number of trees that is too low for them.
    pub fn choose_rounds(&mut self, rounds: u32) {
        if let (ModelSpec::Trees(outline), ModelSpec::Trees(model)) =
            (self.outline().model, &mut self.model)
            && model.trees > 0
        {
            model.trees = model.trees.max(rounds.saturating_mul(outline.trees_per_round));
        }
        self.stated.rounds = Some(rounds);
    }

    /// States the seed of the initial model.
    pub fn choose_seed(&mut self, seed: u64) {
        self.training.seed = seed;
    }

    /// Assigns the job to a project.
    ///
    /// # Errors
    /// As [`JobSpec::in_project`].
    pub fn in_project(self, project: &str) -> Result<Self, SpecError> {
        let JobSpec { name, project, .. } = self.to_checkable().in_project(project)?;
        Ok(Self { name, project, ..self })
    }

    /// Names the job's periods.
    ///
    /// # Errors
    /// As [`JobSpec::in_periods`].
    pub fn in_periods(self, periods: &[Period]) -> Result<Self, SpecError> {
        let JobSpec { name, periods, .. } = self.to_checkable().in_periods(periods)?;
        Ok(Self { name, periods, ..self })
    }

    /// Checks every limit that depends neither on the roster nor on its records.
    ///
    /// # Errors
    /// Reports every invalid setting.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.validate_with(JobSpec::validate)
    }

    /// Validates the job of a simulation, which may have more agencies.
    ///
    /// # Errors
    /// Reports every invalid setting.
    pub fn validate_simulated(&self) -> Result<(), SpecError> {
        self.validate_with(JobSpec::validate_simulated)
    }

    fn validate_with(
        &self,
        validate: fn(&JobSpec) -> Result<(), SpecError>,
    ) -> Result<(), SpecError> {
        let outline = self.to_checkable();
        validate(&outline)?;
        let freezes_tables = self.stated.refreshable == Some(false) && outline.has_two_parts();
        let problem = "cannot be turned off, because agencies may always refresh their tables: remove this setting";
        require(!freezes_tables, "data.refreshable", problem)
    }

    /// Returns the outline without the centring rounds, if their limits depend on defaults that it lacks.
    fn to_checkable(&self) -> JobSpec {
        let mut outline = self.outline();
        outline.training.centring_rounds.take_if(|_| self.has_omissions());
        outline
    }
}

/// The job that states every setting of `job`.
impl From<JobSpec> for WrittenJob {
    fn from(mut job: JobSpec) -> Self {
        // As in its file, a switch of `[data]` that is off is not stated.
        let stated = StatedSettings::take(&mut job, &|section, _| section != "data");
        Self::new(JobSpec { defaults: None, ..job }, stated, true)
    }
}
