//! Decides which jobs evaluate a list of models, how each reads the dataset, and which records it uses. This module
//! prints nothing.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use tributary_job::spec::{DataSpec, TextSpec};
use tributary_job::{JobSpec, have_same_tokenizer};
use tributary_value::terminal::printable;

use super::{Candidate, EvaluateArgs, Evaluation, PlannedJob, Row, read_card};

/// Drafts and pins the job that would tune the model with this name or folder on the dataset, with these options.
pub type DraftTuning<'a> = &'a mut dyn FnMut(&str, &EvaluateArgs) -> Result<JobSpec>;

impl Evaluation {
    /// Plans the jobs. `columns` are those that the dataset is known to have.
    ///
    /// # Errors
    /// If a model is listed twice or cannot read the dataset, or if the models predict different things.
    pub fn plan(
        args: &EvaluateArgs,
        candidates: &[Candidate],
        columns: &[String],
        draft: DraftTuning<'_>,
    ) -> Result<Self> {
        let mut evaluation = Self {
            jobs: Vec::new(),
            rows: Vec::new(),
            epsilon: args.epsilon.0,
            warnings: Vec::new(),
        };
        let mut seen = BTreeSet::new();
        for candidate in candidates {
            ensure!(seen.insert(&candidate.base), "{} is listed twice: remove one", candidate.name);
            if !candidates.iter().any(|other| candidate.is_base_of(other)) {
                let job = evaluation.plan_job(args, candidate, columns, draft);
                evaluation.jobs.push(job.with_context(|| format!("model {}", candidate.name))?);
            }
        }
        for candidate in candidates {
            let is_base = candidates.iter().any(|other| candidate.is_base_of(other));
            let scores_it = |job: &PlannedJob| {
                job.candidate.base == candidate.base || candidate.is_base_of(&job.candidate)
            };
            let job = evaluation.jobs.iter().position(scores_it).context("a model has no job")?;
            evaluation.rows.push(Row { name: candidate.name.clone(), job, is_base });
        }
        evaluation.check_same_task()?;
        Ok(evaluation)
    }

    /// Chooses how a model reads the dataset. An earlier job's model reads it as in training if it can, because only then
    /// are the same records held out.
    fn plan_job(
        &mut self,
        args: &EvaluateArgs,
        candidate: &Candidate,
        columns: &[String],
        draft: DraftTuning<'_>,
    ) -> Result<PlannedJob> {
        let job =
            |data: DataSpec, holdout| PlannedJob { candidate: candidate.clone(), data, holdout };
        let Some(trained) = &candidate.trained else {
            let data = draft(&candidate.base, args)?.data;
            let problem = "it has no trained head, so it predicts no label: tune it, and name that job instead";
            ensure!(data.is_language_model(), problem);
            if let Ok(card) = read_card(Path::new(&candidate.base)) {
                self.warn_of_training_records(
                    candidate,
                    &format!("it is a whole model from job {}", card.job),
                );
            }
            return Ok(job(data, 1.0));
        };
        let mut data = if trained.model.tunes_language_model() {
            read_texts(args, &trained.data, columns, |args| Ok(draft(&candidate.base, args)?.data))?
        } else {
            check_fixed_texts(args, &trained.data)?;
            trained.data.clone()
        };
        if let Some(target) = args.target.as_ref().filter(|_| data.has_label()) {
            let label = &data.label.column;
            ensure!(
                label.eq_ignore_ascii_case(target),
                "it predicts {label:?}: leave out --target"
            );
        }
        if let Some(person) = &args.person {
            data.person_column = Some(person.clone()).filter(|person| person != "none");
        }
        // An evaluation reads no groups, which enter the split unless it is by person.
        let had_groups = !std::mem::take(&mut data.groups).is_empty();
        let splits_alike = data.person_column == trained.data.person_column
            && (data.person_column.is_some() || (data.text == trained.data.text && !had_groups));
        let holdout =
            if splits_alike { args.holdout.or(trained.holdout).unwrap_or(1.0) } else { 1.0 };
        data.secret_split = trained.data.secret_split && holdout < 1.0;
        let reason = match trained.holdout {
            _ if !splits_alike => {
                Some("its job read other columns, or read them with other options")
            }
            Some(share) if holdout > share => {
                Some("--holdout exceeds the share that its job held out")
            }
            None if holdout >= 1.0 => {
                Some("its card states no held-out share, which --holdout can give")
            }
            None => Some("its card states no held-out share that confirms --holdout"),
            _ => trained.is_holdout_seen.then_some("an earlier stage held out other records"),
        };
        if let Some(reason) = reason {
            self.warn_of_training_records(candidate, reason);
        }
        Ok(job(data, holdout))
    }

    fn warn_of_training_records(&mut self, candidate: &Candidate, reason: &str) {
        self.warnings.push(format!(
            "{} is evaluated on records that it may have been trained on, because {}. If it was, its results are too good",
            candidate.name,
            printable(reason)
        ));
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
            } else {
                format!("predicts {:?}", job.data.label.column)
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
            return Ok(());
        };
        let remedy = if first.data.is_language_model() && other.data.is_language_model() {
            "choose the same texts for both with --target and --prompt"
        } else {
            "their labels or classes differ, so evaluate them separately"
        };
        bail!("{}, but {}: {remedy}", describe(first), describe(other))
    }
}

/// Returns how a tuned language model reads the dataset. Each option that `args` lacks is that of its job, whose section
/// is `earlier`, as far as the dataset has that job's columns. The job's prompt suits only the job's own answers.
pub(super) fn read_texts(
    args: &EvaluateArgs,
    earlier: &DataSpec,
    columns: &[String],
    draft: impl FnOnce(&EvaluateArgs) -> Result<DataSpec>,
) -> Result<DataSpec> {
    let Some(text) = &earlier.text else { return draft(args) };
    let is_known = |name: &String| columns.iter().any(|column| column.eq_ignore_ascii_case(name));
    let has_same_target =
        args.target.as_ref().is_none_or(|target| target.eq_ignore_ascii_case(&text.column));
    let context = args.context.unwrap_or(text.context);
    if has_same_target && args.prompt.is_none() && text_columns(earlier).iter().all(is_known) {
        let text = TextSpec { context, ..text.clone() };
        return Ok(DataSpec { text: Some(text), ..earlier.clone() });
    }
    // If the job's prompt lacks a column, the draft detects both prompt and answer anew.
    let own_target =
        Some(text.column.clone()).filter(|name| is_known(name) && args.prompt.is_some());
    draft(&EvaluateArgs {
        target: args.target.clone().or(own_target),
        context: Some(context),
        person: args.person.clone().or_else(|| earlier.person_column.clone().filter(is_known)),
        ..args.clone()
    })
}

/// Refuses options that ask a model to read texts differently, if it has no pretrained base that could.
fn check_fixed_texts(args: &EvaluateArgs, data: &DataSpec) -> Result<()> {
    let Some(text) = &data.text else { return Ok(()) };
    let target = args.target.as_ref().filter(|_| data.is_language_model());
    ensure!(
        target.is_none_or(|target| target.eq_ignore_ascii_case(&text.column))
            && args.context.is_none_or(|context| context == text.context)
            && (args.prompt.is_none() || args.prompt == text.prompt),
        "it reads texts only as its job did: leave out --target, --prompt and --context"
    );
    Ok(())
}

/// Returns the columns of texts and prompts that a job reads.
fn text_columns(data: &DataSpec) -> BTreeSet<String> {
    let columns =
        data.text.iter().flat_map(|text| text.prompt_columns().chain([text.column.as_str()]));
    columns.map(str::to_lowercase).collect()
}
