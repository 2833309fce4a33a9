//! `tributary evaluate` at real agencies: submits the jobs that score the models, waits for them, and compares their cards.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tributary_analysis_client::describe_way_out;
use tributary_analysis_client::evaluation::{
    Candidate, EvaluateArgs, EvaluatedDataset, Evaluation, FinishedJob, JOB_NAME, read_card,
};
use tributary_arguments::Wait;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::models::predecessor::SEEN_HOLDOUT;
use tributary_control_plane::planning::drafting::{self, DraftRequest, Scope};
use tributary_control_plane::query::driver::doubt_stored;
use tributary_drafting::{JobOptions, TuningOptions};
use tributary_job::{Operation, WrittenJob};
use tributary_messages::{Diagnostic, Level, note, warning, withheld};
use tributary_model_files::provenance::{MODEL, sha256};
use tributary_store::JobState;
use tributary_value::calendar::Moment;
use tributary_wire::Text;
use tributary_wire::control::CatalogueSearch;

use super::agencies::RemoteArgs;
use super::first_job::choose_study;
use super::query::AGENCIES_HEADING;
use super::waiting;
use crate::client::Client;
use crate::target::TargetArgs;

/// Pins the base model of a job file's text. The program passes it in, because pinning reads tokenizers with the code that
/// reads records, which the aggregator's crates must not contain.
pub type PinJob = fn(&str) -> Result<WrittenJob>;

/// The number of hex digits of a job's hash that its name ends with.
const NAME_DIGITS: usize = 12;

/// The time for which the command waits by default, which is longer than any job takes.
const DEFAULT_WAIT: Duration = Duration::from_secs(365 * 24 * 3600);

/// The doubt about a comparison between whose jobs an agency has stated another version.
const DIFFERENT_TABLES: &str = "the models were scored on different versions of the agencies' tables, so their results are \
    not comparable: --again scores all of them on the current tables";

/// The warning for a comparison that reuses an earlier job. No party learns whether a table was refreshed since.
const DIFFERENT_TIMES: &str = "the models were scored at different times, and so possibly on different versions of the \
    agencies' tables, whose refreshes stay private: --again scores all of them on the current tables";

/// The note for margins that rest on no count of the scored records.
const DECLARED_SIZE: &str = "the expected margins assume that every declared record can be scored. They are wider in proportion \
    if the periods hold fewer records, or if persons have several";

/// The longest time, in days, between the submissions of jobs that one command has made.
const MAX_SUBMISSION_DAYS: f64 = 1.0 / (24.0 * 60.0);

// The options of `evaluate`. The command's description is in the command tree.
#[allow(missing_docs, reason = "clap would show a doc comment as the command's description")]
#[derive(Debug, clap::Args)]
pub struct Evaluate {
    /// The options that local files share.
    #[command(flatten)]
    pub args: EvaluateArgs,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten, next_help_heading = AGENCIES_HEADING)]
    remote: RemoteArgs,
    /// Show the earlier result of the same command, at no cost. JOB is the identifier of one of its jobs.
    #[arg(long, value_name = "JOB", conflicts_with_all = ["again", "plan"], help_heading = AGENCIES_HEADING)]
    job: Option<String>,
    #[command(flatten, next_help_heading = AGENCIES_HEADING)]
    wait: Wait,
}

/// A job that is ready to be submitted. Its name ends with a hash of its contents.
struct Submission {
    spec: WrittenJob,
    /// The identifier of the job whose model it evaluates.
    parent: Option<String>,
}

impl Evaluate {
    pub(super) async fn run(self, pin: PinJob) -> Result<()> {
        let (args, mut client) = (&self.args, self.target.open().await?);
        let dataset = args.dataset.as_deref().context("name the dataset")?;
        let mut candidates = Vec::new();
        for name in &args.models {
            let mut candidate = Candidate::open(name, &client.resolve_base(name).await?)?;
            if let Some(trained) = &mut candidate.trained {
                // A job that this aggregator does not know is refused below.
                let status = client.status(&trained.job_hash).await.ok();
                let own = status.map(|status| status.dataset).filter(|own| !own.is_empty());
                trained.has_read_dataset = own.map(|own| own.eq_ignore_ascii_case(dataset));
            }
            candidates.push(candidate);
        }
        let entries = client.find_datasets(CatalogueSearch::Words(Text::clipped(""))).await?;
        let named = self.remote.study.as_deref();
        let study = choose_study(&mut client, named, dataset, Operation::is_evaluation).await?;
        let project = self
            .remote
            .project
            .as_deref()
            .or(study.as_ref().and_then(|s| s.study.project.as_deref()));
        let project = client.choose_project(project, dataset, &[]).await?;
        let scope = Scope {
            entries: &entries,
            project: project.as_ref(),
            study: study.as_ref(),
            ..Scope::default()
        };

        let columns = drafting::offered_columns(&entries, dataset)?;
        let dataset = EvaluatedDataset { name: dataset, columns: &columns, is_simulated: false };
        let mut evaluation = Evaluation::plan(args, &candidates, dataset, &mut |base, args| {
            let draft = drafting::write(&self.request(args, Some(base)), &scope, &mut |_| None)?;
            Ok(pin(&draft.0)?.outline())
        })?;
        let mut request = self.request(args, None);
        if let Some(data) = evaluation.jobs.first().map(|job| &job.data) {
            let text = data.text.as_ref().filter(|_| data.is_language_model());
            // A network's targets are its last features.
            let last = data.features.last().filter(|_| data.targets_are_features());
            let column = text.map_or(&data.label.column, |text| &text.column);
            let target = last.and_then(|feature| feature.columns().last());
            request.options.target = Some(target.map_or_else(|| column.clone(), String::from));
            if data.label.has_targets() {
                let offered = data.label.columns().filter(|name| !data.is_unoffered(name));
                request.options = request.options.with_targets(offered.cloned().collect());
            }
            request.options.person =
                Some(data.person_column.as_deref().unwrap_or("none").to_owned());
        }
        let frame = drafting::frame(&request, &scope)?;
        frame.notes.iter().for_each(|note| note!("participants", "{note}").emit());
        let is_participant = |entry: &&Entry| {
            entry.report.dataset.as_str().eq_ignore_ascii_case(dataset.name)
                && frame.agencies.iter().any(|agency| agency == entry.agency())
        };
        let reports =
            Vec::from_iter(entries.iter().filter(is_participant).map(|entry| &entry.report));
        evaluation.pair_with_first();
        let files = evaluation.job_files(&frame.text, frame.delta)?;
        let pinned =
            evaluation.jobs.iter().zip(&files).map(|(job, file)| {
                pin(file).with_context(|| format!("model {}", job.candidate.name))
            });
        let pinned = pinned.collect::<Result<Vec<_>>>()?;
        let declared = Vec::from_iter(reports.iter().map(|report| report.declared_records));
        let periods = pinned.first().map_or(&[][..], |spec| &spec.periods);
        let counted =
            candidates.iter().rev().find_map(|model| model.counted_units(periods, declared.len()));
        evaluation.forecast(
            &pinned,
            &declared,
            counted.unwrap_or(declared.iter().sum::<u64>() as f64),
        )?;
        if counted.is_none() && candidates.len() > 1 {
            note!("evaluation_plan", "{DECLARED_SIZE}").emit();
        }
        if args.plan {
            evaluation.print_plan(args, &frame.agencies, frame.delta);
            return Ok(());
        }
        evaluation
            .describe(frame.delta)
            .iter()
            .for_each(|line| note!("evaluation_plan", "{line}").emit());
        let mut specs = Vec::new();
        for (job, mut spec) in evaluation.jobs.iter().zip(pinned) {
            let mut parent = None;
            if let Some(hash) = &spec.from_job {
                let status = client.status(hash).await.with_context(|| {
                    format!(
                        "model {}: agencies can evaluate only the models of this aggregator's jobs. Evaluate a \
                         simulated model with --data",
                        job.candidate.name
                    )
                })?;
                parent = Some(status.id);
            }
            let hash = sha256(spec.to_toml()?.as_bytes());
            spec.name = format!("{JOB_NAME}-{}", hash.get(..NAME_DIGITS).unwrap_or_default());
            specs.push(Submission { spec, parent });
        }
        let earlier = self.find_earlier(&mut client, &specs).await?;
        if let Some(doubt) = self.doubt_earlier(&earlier)? {
            withheld::decide(
                std::slice::from_ref(&doubt),
                args.show_withheld,
                &describe_way_out(None),
            )?;
            evaluation.doubts.push(doubt);
        }
        let (ids, new_jobs) = Self::submit(&mut client, &specs, &earlier).await?;

        let wait = Wait::at_most(self.wait.timeout().unwrap_or(DEFAULT_WAIT));
        let (mut finished, mut tables, mut times) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (id, Submission { spec, .. }) in ids.iter().zip(specs) {
            waiting::for_job(&mut client, id, wait).await?;
            let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
            client.fetch_model(id).await?.save_model(&folder.path().join(MODEL)).await?;
            finished.push(FinishedJob { spec: spec.outline(), card: read_card(folder.path())? });
            let status = client.status(id).await?;
            tables.extend(status.tables_hash);
            times.push(status.submitted_at);
        }
        if tables.len() > 1 {
            evaluation.doubts.push(DIFFERENT_TABLES.to_owned());
        } else if !were_submitted_together(&times, new_jobs) {
            evaluation.warnings.push(DIFFERENT_TIMES.to_owned());
        }
        evaluation.print(args, &finished)
    }

    /// Returns the options of a draft for the dataset, which tunes `base` if there is one.
    fn request(&self, args: &EvaluateArgs, base: Option<&str>) -> DraftRequest {
        let tuning = TuningOptions {
            base: base.map(str::to_owned),
            prompt: args.prompt.clone(),
            context: args.context,
            is_evaluation: true,
            ..TuningOptions::default()
        };
        DraftRequest {
            dataset: args.dataset.clone().unwrap_or_default(),
            options: JobOptions {
                target: args.target.clone(),
                person: args.person.clone(),
                tuning,
                ..JobOptions::default()
            },
            epsilon: Some(args.epsilon),
            agencies: self.remote.roster.to_choice(),
            ..DraftRequest::default()
        }
    }

    /// Returns the user's latest job for each submission, unless there is none or --again is given.
    async fn find_earlier(
        &self,
        client: &mut Client,
        specs: &[Submission],
    ) -> Result<Vec<Option<JobStatus>>> {
        let mut jobs = if self.remote.again { Vec::new() } else { client.jobs().await? };
        jobs.retain(|job| job.submitter == client.member && job.state != JobState::Failed);
        let find = |submission: &Submission| {
            let same = jobs.iter().filter(|job| job.name == submission.spec.name);
            let named = same.clone().find(|job| Some(&job.id) == self.job.as_ref());
            named.or_else(|| same.clone().next_back()).cloned()
        };
        Ok(specs.iter().map(find).collect())
    }

    /// Returns the doubt about finished jobs that the user has not named. A wait that is resumed raises none.
    fn doubt_earlier(&self, earlier: &[Option<JobStatus>]) -> Result<Option<String>> {
        let found = || earlier.iter().flatten();
        if let Some(named) = &self.job {
            ensure!(
                found().any(|job| job.id == *named),
                "job {named} is not part of this evaluation"
            );
            return Ok(None);
        }
        let is_resumed =
            earlier.iter().all(Option::is_some) && found().any(|job| job.state != JobState::Done);
        let finished = found().find(|job| job.state == JobState::Done).filter(|_| !is_resumed);
        Ok(finished.map(|job| {
            doubt_stored(&job.id, job.submitted_at.split('T').next().unwrap_or_default())
        }))
    }

    /// Submits the jobs that have no `earlier` one, and returns all jobs' identifiers with the number of new ones. If one is
    /// refused, those that were just submitted are cancelled.
    async fn submit(
        client: &mut Client,
        specs: &[Submission],
        earlier: &[Option<JobStatus>],
    ) -> Result<(Vec<String>, usize)> {
        let (mut ids, mut submitted) = (Vec::new(), Vec::<String>::new());
        for (Submission { spec, parent }, same) in specs.iter().zip(earlier) {
            if let Some(job) = same {
                note!(
                    "job_reused",
                    "reusing job {}, at no further cost; --again submits a new one",
                    job.id
                )
                .emit();
                ids.push(job.id.clone());
                continue;
            }
            match client.submit(spec, parent.as_deref()).await {
                Ok((id, notes)) => {
                    notes
                        .iter()
                        .filter(|note| note.level == Level::Warning && note.code != SEEN_HOLDOUT)
                        .for_each(Diagnostic::emit);
                    note!(
                        "job_submitted",
                        "submitted job {id}; if you interrupt the wait, repeat the command to resume it"
                    ).emit();
                    submitted.push(id.clone());
                    ids.push(id);
                }
                Err(refusal) => {
                    for id in &submitted {
                        match client.cancel(id).await {
                            Ok(()) => note!("job_cancelled", "cancelled job {id}").emit(),
                            Err(error) => warning!(
                                "cancellation_failed",
                                "job {id} could not be cancelled: {error:#}"
                            )
                            .emit(),
                        }
                    }
                    return Err(refusal);
                }
            }
        }
        Ok((ids, submitted.len()))
    }
}

/// Whether one command has submitted the jobs that have these times of submission, of which `new_jobs` are this command's.
fn were_submitted_together(times: &[String], new_jobs: usize) -> bool {
    if new_jobs > 0 {
        return new_jobs == times.len();
    }
    let parse = |time: &String| Moment::parse(time);
    let span = times.iter().min().and_then(parse).zip(times.iter().max().and_then(parse));
    span.is_none_or(|(first, last)| first.days_to(last) <= MAX_SUBMISSION_DAYS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_jobs_of_different_commands_were_not_submitted_together() {
        let times = |second: &str| ["2026-01-01T23:59:58Z".to_owned(), second.to_owned()];
        let (soon, later) = (times("2026-01-02T00:00:01Z"), times("2026-01-02T00:10:00Z"));
        assert!(were_submitted_together(&soon, 0) && !were_submitted_together(&soon, 1));
        assert!(were_submitted_together(&later, 2) && !were_submitted_together(&later, 0));
    }
}
