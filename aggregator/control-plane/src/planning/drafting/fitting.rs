//! Adjusts a draft job's model family, epsilon, delta, rounds and secure aggregation thresholds to the agencies'
//! published policy limits, the study and the project.
//!
//! The result is checked with the same [`forecast`] as a submitted job. Agencies that would still refuse the adjusted
//! job are reported.

use std::collections::BTreeMap;

use tributary_catalogue::Limits;
use tributary_drafting::{DEFAULT_FAMILY, DraftedJob, EpsilonTarget, Reason, Task};
use tributary_job::period::{self, Period};
use tributary_job::spec::{PLACEHOLDER_RECORDS, SecureAggregationSpec};
use tributary_job::{JobSpec, Operation, Plan, WrittenJob};
use tributary_messages::{Diagnostic, note, warning};
use tributary_settings::edit;

use super::{DraftRequest, Scope, dataset_entries};
use super::{Evaluations, unpinned};
use crate::catalogue::Entry;
use crate::planning::forecast::{self, Allowance, Finding};
use crate::studies::catalogue_text::group_by_key;

/// The fraction of a study's, project's or privacy budget's epsilon limit that one draft may use. The margin is needed
/// because agencies account for a job at the delta of their own privacy budgets, and charge slightly more than the
/// job's planned epsilon.
const HEADROOM: f64 = 0.9;

/// The smallest epsilon to which a draft is lowered. An agency with less budget remaining is excluded instead, because
/// an even smaller epsilon would degrade the model.
const MIN_EPSILON: f64 = 0.05;

/// Maximum number of adjustment passes over a draft. Two or three are typical.
const MAX_ADJUSTMENTS: usize = 12;

/// Number of evaluations on a learning curve.
const CURVE_POINTS: u32 = 8;

/// A draft holds out this many records, which measure an AUC within 0.03 at epsilon 2 if a tenth of them are positive.
const HELD_OUT_RECORDS: f64 = 7500.0;

/// The smallest and the largest share of the records that a draft holds out, in percent.
const HOLDOUT_PERCENT: [f64; 2] = [10.0, 30.0];

/// The outcome of drafting for one set of agencies.
pub(super) enum Attempt {
    /// The job file and its notes.
    Fits(String, Vec<Diagnostic>),
    /// The agencies that would refuse the job, each with the reason. There is at least one.
    RefusedBy(BTreeMap<String, String>),
}

/// The settings of a draft that limits can change.
pub(super) struct AdjustableSettings<'a> {
    request: &'a DraftRequest,
    scope: &'a Scope<'a>,
    /// The published policy limits of the job's agencies.
    limits: Vec<Limits>,
    /// The epsilon limits of the study and the project.
    allowances: Vec<Allowance>,
    pub(super) epsilon: Option<f64>,
    pub(super) delta: f64,
    /// The periods that the file names.
    pub(super) periods: Vec<Period>,
    /// The limit that most recently lowered epsilon.
    epsilon_reason: Option<String>,
    /// The reduced number of training rounds, if the default exceeds an agency's limit.
    rounds: Option<u32>,
    /// Stricter secure aggregation thresholds, if the defaults do not satisfy an agency's policy.
    thresholds: Option<SecureAggregationSpec>,
}

impl<'a> AdjustableSettings<'a> {
    /// Derives the initial settings from those limits that can be applied without computing the job's plan.
    pub(super) fn new(
        request: &'a DraftRequest,
        scope: &'a Scope<'a>,
        agencies: &[String],
        delta: f64,
    ) -> Self {
        let agency_entries = dataset_entries(scope.entries, &request.dataset);
        let agency_entries: Vec<&Entry> = agency_entries
            .filter(|entry| agencies.iter().any(|name| name == entry.report.agency.as_str()))
            .collect();
        let limits: Vec<Limits> =
            agency_entries.iter().filter_map(|entry| entry.limits()).collect();
        let mut fitting = Self {
            request,
            scope,
            allowances: allowances(request, scope),
            epsilon: request.epsilon.unwrap_or_default().0,
            delta: limits.iter().map(|limits| limits.max_delta).fold(delta, f64::min),
            periods: period::merge(&request.agencies.periods),
            epsilon_reason: None,
            rounds: None,
            thresholds: thresholds(&agency_entries, agencies.len()),
            limits,
        };
        let per_job = fitting.limits.iter().map(|limits| limits.max_epsilon_per_job);
        let per_job = per_job.fold(f64::INFINITY, f64::min);
        fitting.lower_epsilon(per_job, "the agencies' max_epsilon_per_job");
        for Allowance { name, epsilon, .. } in fitting.allowances.clone() {
            fitting.lower_epsilon(
                floor_to_two_digits(HEADROOM * epsilon),
                &format!("{name}, whose epsilon limit is {epsilon}"),
            );
        }
        fitting
    }

    /// Returns the requested model family. If none was requested, returns the default family, or `mlp` (`cox` for a
    /// survival target) if more agencies allow that family than the default.
    pub(super) fn family(&self) -> &str {
        let alternative_family =
            if self.request.options.duration.is_some() { "cox" } else { "mlp" };
        let count_allowing_agencies = |family: &str| {
            let allows = |limits: &&Limits| {
                limits.model_families.iter().any(|allowed_family| allowed_family == family)
            };
            self.limits.iter().filter(allows).count()
        };
        let best = if self.request.options.needs_mlp()
            || count_allowing_agencies(alternative_family) > count_allowing_agencies(DEFAULT_FAMILY)
        {
            alternative_family
        } else {
            DEFAULT_FAMILY
        };
        self.request.family.as_deref().unwrap_or(best)
    }

    /// Adjusts the draft until no further adjustment helps, and returns the job or the agencies that would still refuse
    /// it.
    pub(super) fn fit(mut self, draft: &mut DraftedJob) -> Result<Attempt, String> {
        let mut text = self.render(draft)?;
        if self.limits.is_empty()
            && self.allowances.is_empty()
            && self.scope.entries.iter().all(|entry| entry.unreviewed_colluders() == 0)
            && self.scope.named_study().is_none()
        {
            return Ok(Attempt::Fits(text, self.notes()));
        }
        let mut notes = self.keep_to_study_columns(draft, &text)?;
        let mut findings = Vec::new();
        for _ in 0..MAX_ADJUSTMENTS {
            draft.set_epsilon(self.epsilon);
            text = self.render(draft)?;
            let (spec, plan) = self.plan(&text)?;
            self.check_study_operations(&plan)?;
            findings = forecast::findings(&spec, &plan, self.scope.entries, &self.allowances);
            if !(self.shrink_epsilon(&findings) || self.shrink_rounds(&spec, &plan)) {
                break;
            }
        }
        let certain_refusals = findings.iter().filter(|finding| finding.is_certain);
        let refusing = group_by_key(
            certain_refusals.map(|finding| (finding.agency.clone(), finding.text.as_str())),
        );
        if !refusing.is_empty() {
            let joined = refusing.into_iter().map(|(agency, texts)| (agency, texts.join("; ")));
            return Ok(Attempt::RefusedBy(joined.collect()));
        }
        let possible_refusals = forecast::format_findings(findings.iter()).into_iter();
        notes.extend(possible_refusals.map(|possible_refusal| {
            warning!("possible_refusal", "the job may be refused {possible_refusal}")
        }));
        Ok(Attempt::Fits(text, self.notes().into_iter().chain(notes).collect()))
    }

    /// Lowers the default epsilon of a draft whose base is not pinned yet, and returns the job file that `render` writes,
    /// with a warning for each foreseeable refusal. `families` are the model families that the base may turn out to have.
    pub(super) fn fit_unpinned(
        &mut self,
        families: &[&str],
        render: &mut dyn FnMut(&Self) -> String,
    ) -> (String, Vec<Diagnostic>) {
        let mut text = render(self);
        let mut findings = Vec::new();
        for _ in 0..MAX_ADJUSTMENTS {
            // Submission reports a job that has no plan.
            let planned = unpinned::stand_in(&text).and_then(|job| self.plan(&job).ok());
            let Some((spec, plan)) = planned else { break };
            let entries = self.scope.entries;
            findings = unpinned::findings((&spec, &plan), families, entries, &self.allowances);
            if !self.shrink_epsilon(&findings) {
                break;
            }
            text = render(self);
        }
        let warnings =
            [(true, "would"), (false, "may")].into_iter().flat_map(|(is_certain, verb)| {
                let selected = findings.iter().filter(|finding| finding.is_certain == is_certain);
                let lines = forecast::format_findings(selected).into_iter();
                lines.map(move |line| {
                    warning!("possible_refusal", "the job {verb} be refused {line}")
                })
            });
        (text, warnings.collect())
    }

    /// Adds project, study, periods and any adjusted `[training]` and `[secure_aggregation]` sections to a draft's text.
    pub(super) fn complete(&self, draft: &str) -> String {
        let mut text = String::new();
        text.extend(self.scope.project.map(|status| format!("project = \"{}\"\n", status.name())));
        text.extend(
            self.scope.named_study().map(|status| format!("study = \"{}\"\n", status.hash)),
        );
        if !self.periods.is_empty() {
            text += &format!("periods = {}\n", serde_json::json!(self.periods));
        }
        text += draft;
        if let Some(rounds) = self.rounds {
            text +=
                &format!("\n# Within the agencies' max_rounds.\n[training]\nrounds = {rounds}\n");
        }
        if let Some(thresholds) = &self.thresholds {
            text += &format!(
                "\n# Thresholds that the agencies' policies require.\n\
                 [secure_aggregation]\n\
                 min_survivors = {}\n\
                 corrupt_fraction = {:?}\n\
                 dropout_fraction = {:?}\n",
                thresholds.min_survivors, thresholds.corrupt_fraction, thresholds.dropout_fraction
            );
        }
        text
    }

    /// Returns notes on the settings that differ from the default draft, with the reasons.
    pub(super) fn notes(&self) -> Vec<Diagnostic> {
        let mut notes = Vec::new();
        if let Some(reason) = &self.epsilon_reason {
            notes.push(note!(
                "epsilon_fitted",
                "epsilon is {}, to fit {reason}",
                EpsilonTarget(self.epsilon)
            ));
        }
        if self.request.family.is_none()
            && self.request.options.tuning.base.is_none()
            && self.request.options.network.is_none()
            && !self.request.options.needs_mlp()
            && self.family() != DEFAULT_FAMILY
        {
            notes.push(note!(
                "family_fitted",
                "the model family is {}, which more agencies allow",
                self.family()
            ));
        }
        if let Some(rounds) = self.rounds {
            notes.push(note!(
                "rounds_fitted",
                "the job trains for {rounds} rounds, to fit the agencies' max_rounds"
            ));
        }
        if self.request.evaluation.is_some() && self.evaluation().is_none() {
            notes.push(note!(
                "no_evaluation",
                "the job does not evaluate its model, because it predicts a time to an event, or its study or an \
                 agency's policy allows no evaluation"
            ));
        }
        if self.thresholds.is_some() {
            notes.push(note!(
                "thresholds_raised",
                "the [secure_aggregation] thresholds are raised to meet the agencies' policies"
            ));
        }
        if let Some(status) = self.scope.study.filter(|_| self.scope.is_study_implied) {
            notes.push(note!(
                "study_available",
                "to run the job under your study, add `--study {}`",
                status.short_hash()
            ));
        }
        notes
    }

    fn render(&self, draft: &DraftedJob) -> Result<String, String> {
        let mut text = self.complete(&draft.to_toml().map_err(|error| error.to_string())?);
        let Some(evaluations) = self.evaluation() else { return Ok(text) };
        let (spec, declared_records) = self.resolve_spec(&text)?;
        if spec.evaluation.is_none() {
            let records = declared_records.iter().fold(0, |sum: u64, n| sum.saturating_add(*n));
            text += &self.final_evaluation(records);
            if evaluations == Evaluations::Curve {
                text += &format!("every = {}\n", spec.training.rounds.div_ceil(CURVE_POINTS));
            }
        }
        Ok(text)
    }

    /// Returns the `[evaluation]` section for this many records, or nothing if no evaluation is wanted or allowed.
    pub(super) fn final_evaluation(&self, records: u64) -> String {
        if self.evaluation().is_none() {
            return String::new();
        }
        let percent = (100.0 * HELD_OUT_RECORDS / records.max(1) as f64).ceil();
        let holdout = percent.clamp(HOLDOUT_PERCENT[0], HOLDOUT_PERCENT[1]) / 100.0;
        format!(
            "\n# This share of the records is held out to measure the model.\n[evaluation]\nholdout = {holdout}\n"
        )
    }

    /// Returns the evaluations that are wanted, if they are allowed.
    fn evaluation(&self) -> Option<Evaluations> {
        self.request.evaluation.filter(|_| self.allows_evaluation())
    }

    /// Whether the study and all agencies' policies allow an evaluation.
    pub(super) fn allows_evaluation(&self) -> bool {
        let is_allowed = |kind: Operation| {
            let allows_operation = |limits: &Limits| {
                limits.operations.iter().any(|allowed_operation| allowed_operation == kind.name())
            };
            let study = self.scope.named_study();
            study.is_none_or(|status| status.study.operations.contains(&kind))
                && self.limits.iter().all(allows_operation)
        };
        Operation::allowed_by_default()
            .into_iter()
            .filter(|kind| kind.is_evaluation())
            .all(is_allowed)
    }

    /// Returns the job with its defaults resolved as at submission, and its agencies' declared record counts.
    fn resolve_spec(&self, text: &str) -> Result<(JobSpec, Vec<u64>), String> {
        let mut spec = self.with_later_mode(text).map_or_else(|| parse(text), Ok)?;
        crate::catalogue::job_cards::apply_cards(&mut spec, self.scope.entries);
        let records = |agency: &String| {
            let mut entries = dataset_entries(self.scope.entries, &self.request.dataset);
            let entry = entries.find(|entry| entry.report.agency.as_str() == agency);
            entry.map_or(PLACEHOLDER_RECORDS, |entry| entry.report.declared_records)
        };
        let declared_records: Vec<u64> = spec.agencies.iter().map(records).collect();
        Ok((spec.resolve(&declared_records), declared_records))
    }

    /// Returns the job in the privacy mode that the caller will set, with the local training that the mode may need.
    /// Returns `None` if the caller sets no mode, or if the result is not valid without the caller's other changes.
    fn with_later_mode(&self, text: &str) -> Option<WrittenJob> {
        let keys = ["privacy.mode", "training.algorithm", "training.local"];
        let mut changes = self.request.later_changes.clone();
        changes.retain(|setting| keys.iter().any(|key| setting.key.starts_with(key)));
        changes.iter().find(|setting| setting.key == "privacy.mode")?;
        parse(&edit::apply(text, &changes, &[]).ok()?).ok()
    }

    fn plan(&self, text: &str) -> Result<(JobSpec, Plan), String> {
        let (spec, declared_records) = self.resolve_spec(text)?;
        let plan = Plan::expected(&spec, &declared_records, false);
        Ok((spec, plan.map_err(|error| format!("no job fits the agencies' limits: {error}"))?))
    }

    /// Removes from the draft the features whose columns the study does not cover. Returns a warning if the job still
    /// needs such a column.
    fn keep_to_study_columns(
        &self,
        job: &mut DraftedJob,
        text: &str,
    ) -> Result<Vec<Diagnostic>, String> {
        let Some(status) = self.scope.named_study() else { return Ok(Vec::new()) };
        let spec = parse(text)?.outline();
        let mut uncovered =
            status.study.uncovered_columns(&spec, spec.data.person_column.as_deref());
        let short_hash = status.short_hash();
        if let Task::Prediction(draft) = &mut job.task {
            uncovered.retain(|column| {
                !draft.leave_out(column, Reason::OutsideStudy(short_hash.to_string()))
            });
            if draft.inputs.is_empty() {
                return Err(format!(
                    "study {short_hash} covers no feature column: request access to more columns"
                ));
            }
        }
        let warning = |column| {
            warning!(
                "outside_study",
                "study {short_hash} does not cover the column {column}: the job waits for data stewards to \
                 approve it"
            )
        };
        Ok(uncovered.into_iter().map(warning).collect())
    }

    fn check_study_operations(&self, plan: &Plan) -> Result<(), String> {
        let Some(status) = self.scope.named_study() else { return Ok(()) };
        let short_hash = status.short_hash();
        if self.epsilon.is_none() {
            return Err(format!(
                "study {short_hash} has an epsilon limit, so its jobs need an epsilon"
            ));
        }
        let missing = plan
            .kinds_to_permit()
            .into_iter()
            .filter(|kind| !status.study.operations.contains(kind));
        let missing: Vec<&str> = missing.map(|kind| kind.name()).collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(format!(
            "study {short_hash} does not allow {}, which the job needs: request a study whose `operations` also \
             include these",
            missing.join(", ")
        ))
    }

    /// Lowers epsilon to fit the tightest budget, study or project that still allows `MIN_EPSILON`. Returns whether it
    /// changed.
    fn shrink_epsilon(&mut self, findings: &[Finding]) -> bool {
        let Some(epsilon) = self.epsilon else { return false };
        let reduced_epsilon = findings.iter().filter_map(|finding| {
            let reduced_epsilon =
                floor_to_two_digits(epsilon * finding.epsilon_factor?.min(1.0) * HEADROOM);
            (reduced_epsilon >= MIN_EPSILON).then_some((reduced_epsilon, &finding.agency))
        });
        reduced_epsilon.min_by(|a, b| a.0.total_cmp(&b.0)).is_some_and(
            |(reduced_epsilon, agency)| {
                self.lower_epsilon(
                    reduced_epsilon,
                    &format!("the remaining epsilon of the budget, study or project at {agency}"),
                )
            },
        )
    }

    /// Lowers epsilon to `limit`, unless the researcher has set it explicitly. Returns whether it changed.
    fn lower_epsilon(&mut self, limit: f64, reason: &str) -> bool {
        let is_lowered =
            self.request.epsilon.is_none() && self.epsilon.is_some_and(|epsilon| epsilon > limit);
        if is_lowered {
            (self.epsilon, self.epsilon_reason) = (Some(limit), Some(reason.to_owned()));
        }
        is_lowered
    }

    /// Lowers the number of training rounds to the tightest limit that still allows at least one training round.
    /// Returns whether the number changed.
    fn shrink_rounds(&mut self, spec: &JobSpec, plan: &Plan) -> bool {
        // `max_rounds` limits the rounds of all operations (`plan.rounds`), so the training rounds shrink in
        // proportion.
        let scaled = |limits: &Limits| {
            u64::from(spec.training.rounds) * u64::from(limits.max_rounds) / u64::from(plan.rounds)
        };
        let exceeded = self.limits.iter().filter(|limits| plan.rounds > limits.max_rounds);
        let rounds = exceeded.filter_map(|limits| u32::try_from(scaled(limits)).ok());
        let rounds = rounds.filter(|rounds| *rounds > 0).min();
        self.rounds = rounds.or(self.rounds);
        rounds.is_some()
    }
}

fn parse(text: &str) -> Result<WrittenJob, String> {
    WrittenJob::from_toml(text).map_err(|error| error.to_string())
}

/// Returns the epsilon limits of the study and the project. A study that was selected by default, not by the
/// researcher, is left out if the researcher has set epsilon explicitly.
fn allowances(request: &DraftRequest, scope: &Scope<'_>) -> Vec<Allowance> {
    let study = scope.study.filter(|_| !scope.is_study_implied || request.epsilon.is_none());
    let study = study.map(|status| Allowance {
        name: format!("study {}", status.short_hash()),
        epsilon: status.study.epsilon,
        spending: scope.spending.filter(|_| !scope.is_study_implied).cloned().unwrap_or_default(),
    });
    let project = scope.project.map(|status| Allowance {
        name: format!("project {}", status.name()),
        epsilon: status.project.epsilon,
        spending: Default::default(),
    });
    study.into_iter().chain(project).collect()
}

/// Returns secure aggregation thresholds that meet each policy's minimum numbers of survivors and tolerated colluders,
/// ignoring minimums that this many agencies cannot reach, or `None` if the default thresholds already satisfy those
/// limits.
fn thresholds(entries: &[&Entry], agencies: usize) -> Option<SecureAggregationSpec> {
    let (defaults, n) =
        (SecureAggregationSpec::for_agencies(agencies), u16::try_from(agencies).ok()?);
    let survivors = entries.iter().filter_map(|entry| Some(entry.limits()?.min_survivors));
    let survivors = survivors.filter(|minimum| *minimum <= n);
    let mut required = SecureAggregationSpec {
        min_survivors: survivors.fold(defaults.min_survivors, u16::max),
        ..defaults.clone()
    };
    entries.iter().for_each(|entry| entry.raise_colluders(&mut required, agencies));
    (required != defaults).then_some(required)
}

/// Rounds down to two significant digits.
fn floor_to_two_digits(value: f64) -> f64 {
    let scale = 10_f64.powf(1.0 - value.log10().floor());
    if scale.is_finite() && scale > 0.0 { (value * scale + 1e-9).floor() / scale } else { 0.0 }
}
