//! The model card: intended use, metrics with confidence intervals, privacy cost, training data and instructions for
//! verification.
//!
//! Except for the author's text, the card is derived from the manifest, the certified state and the published
//! evaluation sums, so it can be reproduced from the job's evidence. This module is independent of training and of the
//! round protocol.

mod base;
pub mod calibration;
mod common_tasks;
pub mod comparison;
mod details;
mod difference;
pub mod fairness;
mod figure;
mod metrics;
mod participation;
mod per_record;
mod regression;
mod second_model;
mod stages;
mod tasks;
mod text;

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tributary_catalogue::InheritedTerms;
use tributary_job::EvaluationPoint;
use tributary_job::account::{Omission, RowAccount};
use tributary_job::calibration::MeanCheck;
use tributary_job::family::graph::Target;
use tributary_job::period::Period;
use tributary_job::plan::PlanError;
use tributary_job::source::{SignedSource, Withheld};
use tributary_job::spec::PrivacyMode;
use tributary_job::{DeclaredCounts, Job, JobSpec, ModelState, Operation, Wording};

use crate::export::ExportError;
use crate::stored;

pub use base::Base;
pub(crate) use base::base_origin;
pub use calibration::CardCalibration;
pub use details::Details;
pub use difference::first_difference;
pub use fairness::Fairness;
pub use figure::Figure;
pub use metrics::Quality;
pub use participation::{
    MissedRounds, describe_weight_share, mean_weight_share, missing_targets_warning,
};
pub use second_model::{BaseFigure, SecondModel};
pub use stages::Stages;
pub use tasks::{TaskFigures, Tasks};

/// Format identifier and version. Version 1 has the same fields in [`Wording::Legacy`].
pub const FORMAT: &str = "tributary-model-card/2";
/// Name of the machine-readable card file.
pub const JSON: &str = "model-card.json";
/// Name of the human-readable card file.
pub const MARKDOWN: &str = "model-card.md";

/// The metrics that can stand for a model's quality, in order of preference.
const HEADLINES: [&str; 5] = ["auc", "r_squared", "explained_deviance", "perplexity", "accuracy"];

/// A model card.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModelCard {
    /// [`FORMAT`], or its version 1 for jobs up to manifest version 12.
    pub format: String,
    /// Hash of the job, hex.
    pub job_hash: String,
    /// Name of the job.
    pub job: String,
    /// The job's description.
    pub description: String,
    /// Intended users and uses, in the author's words.
    pub intended_use: Option<String>,
    /// Uses that are out of scope, in the author's words.
    pub limits: Option<String>,
    /// A warning shown at the top, for example that the run was a simulation.
    pub warning: Option<String>,
    /// Model family, size, inputs and target.
    pub model: Model,
    /// The base's size, the context and the privacy unit; absent before manifest version 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Details>,
    /// Training rounds and model selection.
    pub training: Training,
    /// Evaluation metrics; absent if the job has no evaluation or no usable result.
    pub quality: Option<Quality>,
    /// The labels and the metric of each task; absent unless the model has several targets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tasks: Option<Tasks>,
    /// Calibration of the predictions; absent for models without a label, and on cards that were
    /// written before calibration was reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calibration: Option<CardCalibration>,
    /// Whether the predictions of a numeric or count label are means; absent without noise, and before manifest version 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub means: Option<Means>,
    /// Every evaluation, in order.
    pub evaluations: Vec<EvaluationPoint>,
    /// Fairness results; absent if the job does not request them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fairness: Option<Fairness>,
    /// The privacy guarantee.
    pub privacy: Privacy,
    /// All jobs that trained the model, and their privacy cost together; absent for a first stage, and before manifest
    /// version 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stages: Option<Stages>,
    /// The agencies that contributed data.
    pub silos: Silos,
    /// What became of the agencies' rows, as they counted it; absent before manifest version 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "RowAccount::serialize_with_summary")]
    pub row_account: Option<RowAccount>,
    /// When the rows were counted, if the tables may have changed since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row_note: Option<String>,
    /// The warnings about rows that were left out or changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub row_warnings: Vec<String>,
    /// Terms, markings and withdrawals inherited from the datasets; absent if no lineage was attached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
}

/// What a job's tail rounds found.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Means {
    /// The verdict.
    pub check: MeanCheck,
    /// The verdict as a sentence without initial capital or full stop.
    pub finding: String,
}

/// A model's family, size, inputs and target.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Model {
    /// The model family, as named in the job file.
    pub family: String,
    /// Number of trained parameters. [`Details::base_parameters`] counts the others.
    pub parameters: u64,
    /// Names of the personalised tensors, which stay at the agencies and are not in the released file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub personal: Vec<String>,
    /// Input columns.
    pub inputs: Vec<String>,
    /// The prediction target.
    pub label: String,
    /// Whether the model predicts tokens. If so, losses are in bits per token and counts refer to text windows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tokens: bool,
    /// The `model.target` of a custom network that predicts features instead of a label, if any. Losses are then mean
    /// squared errors, and there is no accuracy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// The pretrained model that the adapters belong to. Cards of jobs before manifest version 13 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Base>,
}

/// Training rounds and model selection.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Training {
    /// Number of training rounds that produced the released parameters.
    pub rounds: u32,
    /// Training rounds that were run.
    pub rounds_run: u32,
    /// Training rounds that were planned.
    pub rounds_planned: u32,
    /// Number of certified rounds of all kinds, including statistics and evaluation rounds.
    pub secure_rounds: u32,
    /// Whether early stopping, based on the evaluation results, ended the job before its last planned round.
    pub stopped_early: bool,
    /// The share of records that a job which reads the model's columns holds out to get none that this job trained on.
    /// Absent without an evaluation, if `data.groups` influenced the split, and before manifest version 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holdout: Option<f64>,
    /// A description of how the released parameters were selected.
    pub choice: String,
    /// Hex hash of the earlier job from whose model this job started training; absent if training started from scratch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_job: Option<String>,
}

/// A model's privacy cost, counting every reserved attempt whether or not it was used.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Privacy {
    /// The privacy mode, as named in the job file.
    pub mode: String,
    /// The mode's guarantee and threat model, in words.
    pub promise: String,
    /// The privacy unit.
    pub unit: String,
    /// Epsilon of the whole job against an aggregator that colludes with the maximum tolerated number of agencies;
    /// absent in mode `none`.
    pub epsilon: Option<f64>,
    /// Delta of the whole job.
    pub delta: f64,
    /// Numbers of releases (invocations of the privacy mechanism) reserved for statistics, training and evaluation, in
    /// that order.
    pub releases: [u32; 3],
    /// Number of releases (invocations of the privacy mechanism) reserved for fairness comparisons; omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub comparisons: u32,
    /// A caveat on epsilon, present if the job's bounds and categories were read from a table, because epsilon does not
    /// cover what they reveal about that table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_covered: Option<String>,
    /// The model's total in words; absent for a first stage, and before manifest version 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub all_stages: Option<String>,
}

fn is_zero(releases: &u32) -> bool {
    *releases == 0
}

/// The contributing agencies, in as much detail as the job permits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Silos {
    /// Number of agencies.
    pub agencies: u32,
    /// Total declared records.
    pub declared_records: u64,
    /// The periods that the job names. The declared records are those of all periods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<Period>,
    /// Each agency's name and declared record count; empty unless `card.name_agencies` is set.
    pub named: Vec<(String, u64)>,
    /// Minimum number of agencies in an unmasked sum; 0 for a simulation without masking or noise, whose evidence does
    /// not record the minimum.
    pub min_survivors: u16,
    /// See [`mean_weight_share`]; absent before manifest version 17.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean_weight_share: Option<f64>,
    /// The named agencies whose vectors are missing from rounds; absent before manifest version 19.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_rounds: Vec<MissedRounds>,
}

/// Restrictions that a model inherits from its datasets. No agency is named here; see [`Silos::named`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// The combined terms of use.
    pub terms: InheritedTerms,
    /// Handling markings that the agencies put on the datasets, such as `CUI//SP-PRVCY`.
    pub markings: Vec<String>,
    /// The distinct dates on which any of the model's datasets were withdrawn, as `YYYY-MM-DD`.
    pub withdrawn: Vec<String>,
}

impl ModelCard {
    /// Returns the model's main metric with its 95 % interval.
    #[must_use]
    pub fn describe_quality(&self) -> String {
        let Some(quality) = &self.quality else { return "not measured".to_owned() };
        let named = |name: &&str| quality.figures.iter().find(|figure| figure.name == *name);
        let Some(figure) = HEADLINES.iter().find_map(named).or(quality.figures.first()) else {
            return "not measured".to_owned();
        };
        let (name, interval) =
            (figure.name.replace("auc", "AUC").replace('_', " "), figure.interval);
        let name = if self.tasks.is_some() { format!("mean {name}") } else { name };
        let earlier = if quality.of_released { "" } else { ", of an earlier round" };
        format!(
            "{name} {:.3} ({:.3} to {:.3}){earlier}",
            interval.value, interval.low, interval.high
        )
    }

    /// Says on which records the quality was measured, or returns `None` if it was not.
    pub fn describe_measured_records(&self) -> Option<String> {
        let quality = self.quality.as_ref()?;
        let about = if quality.noise > 0.0 { "about " } else { "" };
        let count = quality.records;
        let (unit, Silos { agencies, periods, .. }) =
            (self.name_counted_unit(quality), &self.silos);
        let periods = if periods.is_empty() {
            String::new()
        } else {
            format!(", periods {}", tributary_job::period::list(periods))
        };
        Some(format!("{about}{count:.0} held-out {unit} of {agencies} agencies{periods}"))
    }

    /// Returns what [`Quality::records`] counts.
    fn name_counted_unit<'a>(&self, quality: &'a Quality) -> &'a str {
        let unit = if self.model.tokens { "windows of text" } else { "records" };
        quality.counted.as_deref().unwrap_or(unit)
    }

    /// Builds the card from a job's state and its published sums, given as (round, packed lanes) in round order.
    ///
    /// # Errors
    /// If the privacy accountant cannot compute the job's epsilon.
    pub fn from_state<'a>(
        job: &Job,
        state: &ModelState,
        sums: impl IntoIterator<Item = (u32, &'a [u8])>,
    ) -> Result<Self, PlanError> {
        let (manifest, spec, plan) = (job.manifest(), job.spec(), job.plan());
        let wording = job.wording();
        let choice = plan.model_selection(state);
        let sums: Vec<_> = sums.into_iter().filter(|(round, _)| *round < state.completed).collect();
        let evaluations = job.evaluation_points_in_rows(state, sums.iter().copied());
        let declared = if plan.main().version.allows_for_rounded_counts() {
            job.declared_counts()
        } else {
            DeclaredCounts::Exact
        };
        let row_account = plan.row_account(spec, state);
        let mut row_warnings = plan.row_warnings(spec, state, declared);
        row_warnings.extend(job.evaluation_count_warning(state, sums.iter().copied()));
        let quality = metrics::quality((job, state), &choice, &evaluations, &sums);
        if job.version().states_model_details()
            && let Some((quality, account)) = quality.as_ref().zip(row_account.as_ref())
        {
            row_warnings.extend(describe_unlisted_labels(quality, account));
        }
        row_warnings.splice(..0, quality.as_ref().and_then(Quality::worse_than_start));
        let author = spec.card.clone().unwrap_or_default();
        let named = manifest.roster.iter().map(|r| (r.agency.clone(), r.declared_records));
        Ok(Self {
            format: wording.pick(FORMAT, stored::CARD_FORMAT).into(),
            job_hash: job.hash().to_string(),
            job: spec.name.clone(),
            description: spec.description.clone(),
            intended_use: author.intended_use,
            limits: author.limits,
            warning: None,
            model: Model {
                family: spec.model.family().name().to_owned(),
                parameters: plan.full_layout().total() as u64,
                personal: plan.personal_names(),
                inputs: inputs(spec),
                label: label(spec, wording),
                tokens: spec.data.is_language_model(),
                target: target(spec),
                base: Base::from_job(job),
            },
            details: Details::from_job(job),
            training: Training {
                rounds: choice.trained,
                rounds_run: plan.schedule.training_rounds_in(state.completed),
                rounds_planned: plan.schedule.training,
                secure_rounds: state.completed,
                stopped_early: choice.stopped,
                holdout: holdout(job),
                choice: text::describe_choice(plan, &choice, wording),
                from_job: manifest.start.as_ref().map(|start| start.job.clone()),
            },
            quality,
            tasks: Tasks::new(job, state, &sums),
            calibration: CardCalibration::new((job, state), &choice, &sums),
            means: plan
                .mean_check(spec, Some(state))
                .map(|check| Means { check, finding: check.describe(spec) }),
            evaluations,
            fairness: Fairness::for_card(job, state),
            privacy: privacy(job)?,
            stages: Stages::from_job(job)?,
            silos: Silos {
                agencies: manifest.roster.len() as u32,
                declared_records: job.declared_records(),
                periods: spec.periods.clone(),
                named: if author.name_agencies { named.collect() } else { Vec::new() },
                min_survivors: plan.thresholds.u_min,
                mean_weight_share: None,
                missed_rounds: Vec::new(),
            },
            row_note: row_account.as_ref().and(job.row_account_note()).map(str::to_owned),
            row_account,
            row_warnings,
            origin: None,
        })
    }

    /// Returns the wording version (standard or legacy) of the card and of the documents that are generated from it.
    pub(crate) fn wording(&self) -> Wording {
        if self.format == stored::CARD_FORMAT { Wording::Legacy } else { Wording::Standard }
    }

    /// Returns the text for [`Self::warning`] if the job was simulated.
    #[must_use]
    pub fn simulation_warning(&self) -> &'static str {
        self.wording().pick(
            "This model comes from a simulation. Any noise was generated from a public seed, so \
             none of the outputs are protected.",
            stored::SIMULATION_WARNING,
        )
    }

    /// Copies from `stated` the fairness details that only the aggregator can supply: any waiver of the fairness gate,
    /// and the number of earlier jobs with a fairness gate on the same dataset and label. Has no effect if the job does
    /// not compare groups.
    #[must_use]
    pub fn with_stated_fairness(self, stated: Option<Fairness>) -> Self {
        let fairness = self.fairness.map(|derived| derived.with_stated(stated.unwrap_or_default()));
        Self { fairness, ..self }
    }

    /// As [`Self::from_state`], but allows for the records that agencies withheld according to the job's source
    /// statements, oldest first.
    ///
    /// # Errors
    /// As [`Self::from_state`].
    pub fn with_sources<'a>(
        job: &Job,
        state: &ModelState,
        sums: impl IntoIterator<Item = (u32, &'a [u8])>,
        sources: &[SignedSource],
    ) -> Result<Self, PlanError> {
        let mut card = Self::from_state(job, state, Withheld::reportable_sums(job, sources, sums))?;
        card.row_warnings.extend(Withheld::warnings(job, state.completed, sources));
        Ok(card)
    }

    /// Serialises the card as deterministic JSON.
    ///
    /// # Errors
    /// If a metric cannot be written as JSON.
    pub fn to_json(&self) -> Result<String, ExportError> {
        let text = serde_json::to_string_pretty(self);
        text.map(|text| text + "\n").map_err(|e| ExportError::Header(e.to_string()))
    }

    /// The files of a card: names and contents.
    ///
    /// # Errors
    /// As [`Self::to_json`].
    pub fn files(&self) -> Result<[(&'static str, String); 2], ExportError> {
        Ok([(JSON, self.to_json()?), (MARKDOWN, self.to_string())])
    }

    /// Writes both card files next to a model file and returns the Markdown file's path.
    ///
    /// # Errors
    /// As [`Self::to_json`], or [`ExportError::Io`].
    pub fn write(&self, model_path: &Path) -> Result<PathBuf, ExportError> {
        for (name, text) in self.files()? {
            let path = model_path.with_file_name(name);
            tributary_files::replace(&path, text.as_bytes(), None)
                .map_err(ExportError::io(&path))?;
        }
        Ok(model_path.with_file_name(MARKDOWN))
    }
}

/// States the accuracy on all labelled rows, if the row account shows unlisted labels beyond its noise. A job that trains
/// leaves these rows out of its evaluation too.
fn describe_unlisted_labels(quality: &Quality, account: &RowAccount) -> Option<String> {
    let accuracy = quality.figures.iter().find(|figure| figure.name == "accuracy")?.interval.value;
    let unlisted = account.left_out.iter().find(|entry| entry.reason == Omission::Unlisted)?.rows;
    let share = unlisted.count / (unlisted.count + account.used.count.max(0.0));
    (unlisted.count > 4.0 * unlisted.sd).then(|| {
        format!(
            "about {:.1} % of the labels are none of the model's classes; with these rows as errors, its accuracy is \
             about {:.3} instead of {accuracy:.3}",
            100.0 * share,
            accuracy * (1.0 - share)
        )
    })
}

/// See [`Training::holdout`].
fn holdout(job: &Job) -> Option<f64> {
    let spec = job.spec();
    let is_reproducible = spec.data.groups.is_empty()
        || spec.data.person_column.is_some()
        || spec.data.key_column.is_some();
    let is_stated = job.version().states_holdout() && is_reproducible && !spec.only_evaluates();
    spec.evaluation.filter(|_| is_stated).map(|evaluation| evaluation.holdout)
}

fn inputs(spec: &JobSpec) -> Vec<String> {
    let text = spec.data.text.iter().flat_map(|text| {
        let text_columns = [Some(&text.column), text.pair.as_ref()].into_iter().flatten();
        text_columns.map(String::as_str).chain(text.prompt_columns()).map(str::to_owned)
    });
    // An encoder's text may also be read as words.
    let is_encoded =
        |name: &String| spec.data.text.as_ref().is_some_and(|text| text.column == *name);
    columns(spec, false).filter(|name| !is_encoded(name)).chain(text).collect()
}

/// Returns the names of either the target features or the input features.
fn columns(spec: &JobSpec, is_target: bool) -> impl Iterator<Item = String> {
    let uses =
        spec.feature_uses().into_iter().filter(move |feature| feature.is_target == is_target);
    uses.map(|feature| feature.name())
}

/// Returns the label column, or a description of the target if there is no label.
fn label(spec: &JobSpec, wording: Wording) -> String {
    let data = &spec.data;
    match &data.text {
        Some(text) if data.is_language_model() && text.masked => {
            wording.pick("masked tokens", stored::MASKED_TOKENS).to_owned()
        }
        Some(_) if data.is_language_model() => "the next token".to_owned(),
        _ if !data.targets_are_features() => data.label.name(),
        _ if columns(spec, true).next().is_some() => {
            columns(spec, true).collect::<Vec<_>>().join(", ")
        }
        _ => wording.pick("its own inputs", stored::OWN_INPUTS).to_owned(),
    }
}

fn target(spec: &JobSpec) -> Option<Target> {
    spec.model.family().custom_network().and_then(|network| network.target)
}

fn privacy(job: &Job) -> Result<Privacy, PlanError> {
    let (spec, plan) = (job.spec(), job.plan());
    let reserved = |kind: &str| {
        let planned = plan.privacy.as_ref().and_then(|privacy| privacy.release(kind));
        planned.map_or(0, |planned| planned.count)
    };
    let fairness_operations = Operation::ALL.into_iter().filter(|kind| kind.compares_groups());
    let total = job.model_total()?.filter(|_| job.plan().main().version.states_model_total());
    Ok(Privacy {
        all_stages: total.map(|total| total.to_string()),
        mode: spec.privacy.mode.name().to_owned(),
        promise: spec.privacy.mode.guarantee_in(job.wording()).to_owned(),
        unit: unit(spec.privacy.mode, spec.data.person_column.is_some()).to_owned(),
        epsilon: plan.epsilon()?.map(|e| e.epsilon),
        delta: spec.privacy.delta,
        // Stored cards have exactly these three release counts, so fairness releases are counted separately in
        // `comparisons`.
        releases: ["statistics", "training", "evaluation"].map(reserved),
        comparisons: fairness_operations.map(|kind| reserved(kind.name())).sum(),
        not_covered: spec.data.bounds_from.warning().map(str::to_owned),
    })
}

/// Describes the privacy unit. Model cards store this text, so its wording is frozen.
fn unit(mode: PrivacyMode, has_person_column: bool) -> &'static str {
    match mode {
        PrivacyMode::None => "nobody",
        PrivacyMode::Silo => "an agency",
        PrivacyMode::Person => "a person",
        PrivacyMode::RecordLocal | PrivacyMode::Central if has_person_column => "a person",
        PrivacyMode::Record | PrivacyMode::RecordLocal | PrivacyMode::Central => "a record",
    }
}

#[cfg(test)]
pub(crate) mod tests;
