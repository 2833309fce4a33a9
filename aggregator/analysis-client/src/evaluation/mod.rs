//! `tributary evaluate`: decides which jobs evaluate a list of models on a dataset, and prints their comparison.
//!
//! Each job evaluates one model and trains nothing. An earlier job's model is scored together with its pretrained base,
//! so that base needs no job of its own. The caller runs the jobs, locally or at real agencies.

mod options;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use toml::{Table, Value};
use tributary_job::spec::{DataSpec, ModelSpec, epsilon_per_evaluation};
use tributary_job::{JobSpec, have_same_tokenizer};
use tributary_model_files::card::comparison::{Comparison, Evaluated};
use tributary_model_files::card::{self, ModelCard};
use tributary_model_files::release::Release;
use tributary_value::terminal::printable;

pub use self::options::EvaluateArgs;

/// The name of every job that evaluates a model. At real agencies, a hash of the job follows it.
pub const JOB_NAME: &str = "evaluate";

/// Drafts and pins the job that would tune the model with this name or folder on the dataset.
pub type DraftTuning<'a> = &'a mut dyn FnMut(&str) -> Result<JobSpec>;

/// A model to evaluate.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// Its name, as the user gave it.
    pub name: String,
    /// Its name on the model hub, or the absolute path of its folder.
    pub base: String,
    /// The job that trained it, unless it is a pretrained model.
    pub trained: Option<Trained>,
}

/// What an earlier job's files state about its model.
#[derive(Debug, Clone)]
pub struct Trained {
    /// The job's hash.
    pub job: String,
    /// How it reads records.
    pub data: DataSpec,
    /// Its family and base.
    pub model: ModelSpec,
    /// The share of records that it held out from training, if its card states one.
    pub holdout: Option<f64>,
    /// Whether an earlier stage may have trained on those records.
    pub is_holdout_seen: bool,
}

impl Candidate {
    /// Describes the model that the user calls `name`. `base` is its name on the hub, or its folder.
    ///
    /// # Errors
    /// If the folder holds a trained model that cannot be read.
    pub fn open(name: &str, base: &str) -> Result<Self> {
        let Some(folder) = Path::new(base).canonicalize().ok().filter(|path| path.is_dir()) else {
            return Ok(Self { name: printable(name), base: base.to_owned(), trained: None });
        };
        let card = read_card(&folder).ok();
        let trained = Release::open(&folder)?.map(|release| Trained {
            job: release.job_hash,
            data: release.description.data,
            model: release.description.model,
            holdout: card.as_ref().and_then(|card| card.training.holdout),
            is_holdout_seen: card
                .and_then(|card| card.stages)
                .is_some_and(|stages| stages.holdout_seen),
        });
        Ok(Self { name: printable(name), base: folder.to_string_lossy().into_owned(), trained })
    }

    /// Returns the earlier job, unless pinning finds its settings from its folder, as it does for a tuned language model.
    #[must_use]
    pub fn pinned_job(&self) -> Option<&Trained> {
        self.trained.as_ref().filter(|trained| !trained.model.tunes_language_model())
    }

    /// Whether this is the pretrained model that `other` tuned.
    fn is_base_of(&self, other: &Self) -> bool {
        let tuned = other.trained.as_ref().filter(|trained| trained.data.is_language_model());
        let base = tuned.and_then(|trained| trained.model.base_files());
        let is_own_name = |name: &String| {
            let folder = Path::new(name).canonicalize();
            *name == self.base || folder.is_ok_and(|folder| folder == Path::new(&self.base))
        };
        self.trained.is_none() && base.is_some_and(|base| is_own_name(base.name))
    }
}

/// Reads the model card in a folder.
///
/// # Errors
/// If it is missing or unreadable.
pub fn read_card(folder: &Path) -> Result<ModelCard> {
    let path = folder.join(card::JSON);
    let read = || Ok::<_, anyhow::Error>(serde_json::from_str(&std::fs::read_to_string(&path)?)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// The job that evaluates one model.
#[derive(Debug, Clone)]
pub struct PlannedJob {
    /// The model.
    pub candidate: Candidate,
    /// How the job reads records.
    pub data: DataSpec,
    /// The share of records that it reads.
    pub holdout: f64,
}

/// The jobs that evaluate a list of models.
#[derive(Debug, Clone)]
pub struct Evaluation {
    /// The jobs, of which there is at least one.
    pub jobs: Vec<PlannedJob>,
    /// The models in the user's order.
    rows: Vec<Row>,
    epsilon: Option<f64>,
    /// What limits the meaning of the results.
    pub warnings: Vec<String>,
}

/// Where a model's results come from.
#[derive(Debug, Clone)]
struct Row {
    name: String,
    /// The index of the job.
    job: usize,
    /// Whether the model is the pretrained base of that job's model.
    is_base: bool,
}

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
            let data = draft(&candidate.base)?.data;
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
        let is_known =
            |name: &String| columns.iter().any(|column| column.eq_ignore_ascii_case(name));
        let has_columns = text_columns(&trained.data).iter().all(is_known);
        let keeps_reading =
            !trained.model.tunes_language_model() || (has_columns && !args.names_columns());
        let mut data =
            if keeps_reading { trained.data.clone() } else { draft(&candidate.base)?.data };
        if let Some(target) = args.target.as_ref().filter(|_| data.has_label()) {
            let label = &data.label.column;
            ensure!(
                label.eq_ignore_ascii_case(target),
                "it predicts {label:?}: leave out --target"
            );
        }
        if let Some(person) = args.person.as_ref().filter(|_| keeps_reading) {
            data.person_column = Some(person.clone()).filter(|person| person != "none");
        }
        // An evaluation reads no groups, which enter the split unless it is by person.
        let had_groups = !std::mem::take(&mut data.groups).is_empty();
        let splits_alike = data.person_column == trained.data.person_column
            && (data.person_column.is_some() || (data.text == trained.data.text && !had_groups));
        let holdout =
            if splits_alike { args.holdout.or(trained.holdout).unwrap_or(1.0) } else { 1.0 };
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

    /// Returns each job's epsilon, with which all jobs together cost the requested epsilon.
    #[must_use]
    pub fn epsilon_per_job(&self, delta: f64) -> Option<f64> {
        self.epsilon.map(|epsilon| epsilon_per_evaluation(epsilon, delta, self.jobs.len()))
    }

    /// Generates the job files, which need pinning unless their model has a [`Candidate::pinned_job`].
    /// `frame` has the keys and sections that all of them share:
    /// `agencies`, `dataset`, and any of `project`, `study` and `[secure_aggregation]`.
    ///
    /// # Errors
    /// If `frame` is not TOML.
    pub fn job_files(&self, frame: &str, delta: f64) -> Result<Vec<String>> {
        let epsilon = self.epsilon_per_job(delta);
        let file = |job: &PlannedJob| -> Result<String> {
            let mode = if job.data.person_column.is_some() { "person" } else { "record" };
            let privacy = epsilon.map_or("mode = \"none\"".to_owned(), |epsilon| {
                format!("mode = \"{mode}\"\nepsilon = {epsilon:?}\ndelta = {delta:e}")
            });
            let per_record = if job.data.is_language_model() { "per_record = true" } else { "" };
            let mut file: Table = toml::from_str(&format!(
                "name = \"{JOB_NAME}\"\ndescription = \"Evaluates a model without training it.\"\n{frame}\n\
                 [model]\nbase = {}\n[training]\nrounds = 0\n[privacy]\n{privacy}\n\
                 [evaluation]\nholdout = {:?}\n{per_record}\n",
                Value::from(job.candidate.base.as_str()),
                job.holdout
            ))?;
            if let Some(trained) = job.candidate.pinned_job() {
                file.insert("model".into(), Value::try_from(&trained.model)?);
                file.insert("from_job".into(), trained.job.as_str().into());
            }
            let data = DataSpec { row_account: true, ..job.data.clone() };
            file.insert("data".into(), Value::try_from(data)?);
            Ok(toml::to_string(&file)?)
        };
        self.jobs.iter().map(file).collect()
    }

    /// Prints what the jobs would read and cost.
    pub fn print_plan(&self, args: &EvaluateArgs, agencies: &[String], delta: f64) {
        let per_job = self.epsilon_per_job(delta);
        self.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        if args.output.is_json() {
            let jobs = self.jobs.iter().map(|job| {
                serde_json::json!({ "model": job.candidate.name, "holdout": job.holdout, "epsilon": per_job })
            });
            let jobs: Vec<_> = jobs.collect();
            let plan = serde_json::json!({ "agencies": agencies, "epsilon": self.epsilon, "delta": delta, "jobs": jobs });
            return println!("{plan:#}");
        }
        println!("agencies: {}", agencies.join(", "));
        self.describe(delta).iter().for_each(|line| println!("{line}"));
    }

    /// Describes each job in a line, and their cost in another.
    #[must_use]
    pub fn describe(&self, delta: f64) -> Vec<String> {
        let line = |PlannedJob { candidate, holdout, .. }: &PlannedJob| {
            if *holdout < 1.0 {
                format!(
                    "{} is evaluated on {:.0} % of the records, which are selected as its job selected those that it \
                     held out. If it was trained on none of this dataset's records, --holdout 1 uses all",
                    candidate.name,
                    100.0 * holdout
                )
            } else {
                format!("{} is evaluated on all records", candidate.name)
            }
        };
        let cost = self.epsilon.zip(self.epsilon_per_job(delta)).map(|(total, each)| {
            match self.jobs.len() {
                1 => format!("the job costs epsilon {total} at delta {delta:e}"),
                jobs => format!(
                    "{jobs} jobs of epsilon {each} together cost epsilon {total} at delta {delta:e}"
                ),
            }
        });
        self.jobs.iter().map(line).chain(cost).collect()
    }

    /// Compares the models. `finished` has the outcome of each job, in the order of [`Evaluation::jobs`].
    #[must_use]
    pub fn compare(&self, finished: &[FinishedJob]) -> Comparison {
        let evaluated = self.rows.iter().filter_map(|row| {
            let FinishedJob { spec, card } = finished.get(row.job)?;
            Some(Evaluated { name: &row.name, job: spec, card, is_base: row.is_base })
        });
        Comparison::new(&evaluated.collect::<Vec<_>>(), self.epsilon, self.warnings.clone())
    }

    /// Prints the comparison of the models, and its warnings.
    ///
    /// # Errors
    /// If a metric cannot be written as JSON.
    pub fn print(&self, args: &EvaluateArgs, finished: &[FinishedJob]) -> Result<()> {
        let comparison = self.compare(finished);
        comparison.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        if args.output.is_json() {
            println!("{}", serde_json::to_string_pretty(&comparison)?);
        } else {
            println!("{comparison}");
        }
        Ok(())
    }
}

/// A job that has evaluated its model.
#[derive(Debug, Clone)]
pub struct FinishedJob {
    /// The pinned job.
    pub spec: JobSpec,
    /// Its card.
    pub card: ModelCard,
}

/// Returns the columns of texts and prompts that a job reads.
fn text_columns(data: &DataSpec) -> BTreeSet<String> {
    let columns =
        data.text.iter().flat_map(|text| text.prompt_columns().chain([text.column.as_str()]));
    columns.map(str::to_lowercase).collect()
}
