//! Decides which jobs evaluate a list of models, and checks that their results are comparable. This module prints
//! nothing.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_job::{LabelRange, have_same_tokenizer};

use super::dataset::text_column_keys;
use super::reading::{find_lead, read_alike};
use super::records::Records;
use super::{Candidate, DraftTuning, EvaluateArgs, EvaluatedDataset, Evaluation, PlannedJob, Row};

/// The warning for a target that is a number or a count. A model card states the limits beside each metric.
const CLIPPED_ERRORS: &str = "each record's error is clipped at about 4 standard deviations of the target, also without \
    noise, so the mean errors are too low if the target has a long tail";

impl Evaluation {
    /// Plans the jobs.
    ///
    /// # Errors
    /// If a model is listed twice or cannot read the dataset, or if the models predict different things.
    pub fn plan(
        args: &EvaluateArgs,
        candidates: &[Candidate],
        dataset: EvaluatedDataset<'_>,
        draft: DraftTuning<'_>,
    ) -> Result<Self> {
        let mut seen = BTreeSet::new();
        for candidate in candidates {
            ensure!(seen.insert(&candidate.base), "{} is listed twice: remove one", candidate.name);
        }
        let is_base = |model: &Candidate| candidates.iter().any(|other| model.is_base_of(other));
        let models: Vec<&Candidate> = candidates.iter().filter(|model| !is_base(model)).collect();
        let readings = read_alike(args, &models, dataset, draft)?;
        let records = Records::choose(args.holdout, &models, readings, dataset);
        let lead = find_lead(args, &models, dataset);
        let row = |candidate: &Candidate| -> Result<Row> {
            let scores_it = |at: &usize| {
                let model = models.get(*at);
                model.is_some_and(|own| own.base == candidate.base || candidate.is_base_of(own))
            };
            let job = lead.into_iter().chain(0..models.len()).find(scores_it);
            let job = job.context("a model has no job")?;
            Ok(Row { name: candidate.name.clone(), job, is_base: is_base(candidate) })
        };
        let mut evaluation = Self {
            jobs: records.jobs(),
            rows: candidates.iter().map(row).collect::<Result<_>>()?,
            epsilon: args.epsilon.0,
            notes: records.notes(),
            forecasts: Vec::new(),
            warnings: records.warnings(),
            doubts: Vec::new(),
        };
        evaluation.check_same_task()?;
        if evaluation.jobs.iter().any(|job| LabelRange::from_label(&job.data.label).is_some()) {
            evaluation.warnings.push(CLIPPED_ERRORS.to_owned());
        }
        Ok(evaluation)
    }

    fn check_same_task(&mut self) -> Result<()> {
        let task = |job: &PlannedJob| {
            let (data, label) = (&job.data, &job.data.label);
            let columns =
                if data.is_language_model() { text_columns(data) } else { BTreeSet::new() };
            (label.column.clone(), label.values.clone(), columns)
        };
        let describe = |job: &PlannedJob| {
            let what = if job.data.is_language_model() {
                format!("reads the texts in {:?}", text_columns(&job.data))
            } else if let LabelValues::Binary { positive, .. } = &job.data.label.values {
                format!("predicts {:?} with the positive class {positive:?}", job.data.label.name())
            } else {
                format!("predicts {:?}", job.data.label.name())
            };
            format!("{} {what}", job.candidate.name)
        };
        let Some((first, others)) = self.jobs.split_first() else {
            bail!("name a model with --model")
        };
        let unit = |job: &PlannedJob| job.data.person_column.as_deref().map(str::to_lowercase);
        if let Some(other) = others.iter().find(|job| unit(job) != unit(first)) {
            let names = [first, other].map(|job| &job.candidate.name);
            bail!(
                "{} and {} protect different units: choose one for all models with --person",
                names[0],
                names[1]
            );
        }
        let context = |job: &PlannedJob| job.data.text.as_ref().map(|text| text.context);
        let prompt = |job: &PlannedJob| job.data.text.as_ref().map(|text| text.prompt.clone());
        // Different bases have different chat templates, which are part of the prompt.
        let differs = |job: &&PlannedJob| {
            context(job) != context(first)
                || (have_same_tokenizer(&job.data, &first.data) && prompt(job) != prompt(first))
        };
        let Some(other) = others.iter().find(|job| task(job) != task(first)) else {
            let language_models = others.iter().filter(|job| job.data.is_language_model());
            self.warnings.extend(language_models.filter(differs).map(|job| {
                format!(
                    "{} and {} read the texts with different prompts or context lengths, which changes their results. \
                     --prompt and --context set the same for both",
                    job.candidate.name, first.candidate.name
                )
            }));
            let omits = |job: &PlannedJob| job.data.omits_first_separator();
            self.warnings.extend(others.iter().filter(|job| omits(job) != omits(first)).map(|job| {
                let (without, with) = if omits(job) { (job, first) } else { (first, job) };
                format!(
                    "{} is scored on the first token of each text, but {} is not, because it reads no token before a \
                     text. That can favour the latter, especially on short texts",
                    with.candidate.name, without.candidate.name
                )
            }));
            return Ok(());
        };
        let remedy = if first.data.is_language_model() && other.data.is_language_model() {
            "choose the same texts for both with --target and --prompt"
        } else if first.data.label.has_targets() && other.data.label.has_targets() {
            "their targets, classes or codes differ, so evaluate each with a command of its own, and compare the figures of \
             the tasks that both have"
        } else {
            "their labels or classes differ, so evaluate them separately"
        };
        bail!("{}, but {}: {remedy}", describe(first), describe(other))
    }
}

/// Returns the columns of texts and prompts that a job reads, in no particular order.
fn text_columns(data: &DataSpec) -> BTreeSet<String> {
    text_column_keys(data).into_iter().collect()
}
