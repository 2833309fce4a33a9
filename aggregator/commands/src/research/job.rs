//! The `tributary job` command, which drafts, submits, lists, cancels and exports jobs, and reorders the queue.

use std::path::PathBuf;

use clap::Subcommand;
use tributary_arguments::{Output, Wait};
use tributary_control_plane::jobs::job_list::{self, JobFilter, JobMatches, STATES};
use tributary_control_plane::jobs::queue;
use tributary_messages::say;
use tributary_wire::control::JobAction;

use crate::administration::archive;
use crate::output;
use crate::research::first_job::{self, JobOptions, StudyChoice};
use crate::research::submit::{PinFile, Submit};
use crate::research::waiting;
use crate::target::TargetArgs;

/// Default number of jobs that `job list` shows.
const DEFAULT_LIST_LIMIT: usize = 50;

/// Submit and monitor jobs.
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// Print a job file for a model that predicts a column of a dataset, using the bounds and categories that agencies
    /// publish.
    ///
    /// The job includes the agencies whose dataset cards describe the target column, and respects their published
    /// policy limits. Edit the job file as needed, then submit it; --submit does so at once, and --wait then waits
    /// until the job has ended.
    #[command(
        after_help = "Example:\n  tributary job new flights --target late > job.toml\n  tributary job submit job.toml"
    )]
    New {
        /// The choices for the job.
        #[command(flatten)]
        options: Box<JobOptions>,
        /// Write the job for this study (its hash, or a prefix of it), within its agencies, columns and remaining
        /// epsilon. By default the job names no study but keeps within the epsilon limit of your newest study that has
        /// not ended and allows training on the dataset; `--study none` ignores your studies.
        #[arg(long)]
        study: Option<String>,
        /// Write the job for this project and its agencies; `--project none` selects no project. If exactly one of your
        /// open projects has the dataset, that project is the default.
        #[arg(long)]
        project: Option<String>,
        /// The changes to the drafted job file.
        #[command(flatten)]
        settings: tributary_drafting::arguments::Changes,
        /// Submit the job, and print its identifier instead of the job file. Without --study, the job runs under your
        /// newest study that has not ended and allows training on the dataset.
        #[arg(long)]
        submit: bool,
        /// The options for waiting.
        #[command(flatten)]
        wait: Wait,
    },
    /// Check a job file and queue it. Prints the job's identifier as the last line.
    ///
    /// A base model that the file only names is downloaded if necessary, and pinned by its hashes.
    /// A job that violates the agencies' published limits, its study or its project is rejected, and all reasons are
    /// listed. --wait waits until the job has ended.
    Submit(Submit),
    /// List the jobs, newest first, with date, state, dataset, submitter and purpose (the job's description or query).
    List {
        /// List only jobs in which each of these words occurs in the identifier, name, dataset, purpose or submitter.
        words: Vec<String>,
        /// List only jobs on this dataset.
        #[arg(long, default_value = "", hide_default_value = true)]
        dataset: String,
        /// List only jobs in this state; `open` means waiting or running.
        #[arg(long, default_value = "", hide_default_value = true, value_parser = parse_state_filter)]
        state: String,
        /// List only jobs that this person submitted: a name, or role and name as in researcher/ada.
        #[arg(long, default_value = "", hide_default_value = true, value_name = "PERSON")]
        by: String,
        /// Maximum number of jobs to list. Default: 50, or unlimited with --json or --all.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
        /// Include jobs that were hidden with `job retire`.
        #[arg(long)]
        all: bool,
        /// The output format.
        #[command(flatten)]
        output: Output,
    },
    /// Show a job's progress, what it waits for, and which of its agencies are not connected. --wait waits until
    /// the job has ended.
    Status {
        /// The job's identifier, or a prefix (8 digits or more) of the hash by which agencies identify the job.
        job: String,
        /// The output format.
        #[command(flatten)]
        output: Output,
        /// The options for waiting.
        #[command(flatten)]
        wait: Wait,
    },
    /// Cancel a waiting or running job. The privacy cost of its rounds so far stays charged.
    Cancel(JobArg),
    /// Pause a job until you run `job resume`. A running job first finishes its current attempt at a round, and keeps
    /// its approvals.
    Hold(JobArg),
    /// Let a held (paused) job start or go on, such as after `job hold` or after too many training rounds have failed.
    #[command(alias = "release")]
    Resume {
        /// The job.
        #[command(flatten)]
        job_arg: JobArg,
        /// Resume a job that is held because agencies are missing (`job status` names them), or because its count of
        /// usable records has dropped sharply, and train on the remaining records. Without this option, such a job
        /// needs the missing agencies or records to return.
        #[arg(long)]
        accept_fewer_records: bool,
    },
    /// Finish a training job that has failed or was cancelled. Prints the new job's identifier as the last line.
    ///
    /// The new job starts from the model of the last round whose result the agencies signed, under the same study and
    /// project. It has the remaining agencies, rounds and epsilon, so the model's total stays within the original
    /// plan's epsilon.
    Continue(super::continue_job::Continue),
    /// Move a waiting job to the front of the queue. Running jobs are not interrupted.
    First(JobArg),
    /// Hide a finished job from lists. Its model and evidence are kept.
    Retire(JobArg),
    /// Move the evidence of finished jobs (their signed settings and logs, and each round's sum over the agencies) into
    /// a folder, and remove their logs, sums and models from the aggregator's storage.
    ///
    /// Each job's evidence is verified before anything is removed. Its status and lineage are kept. Run this command on
    /// the aggregator's machine; the service may keep running.
    Archive(archive::Archive),
    /// Bring an archived job back from its evidence.
    Unarchive(archive::Unarchive),
    /// Free storage by removing the aggregated updates (sums) of finished jobs' training rounds. Their models stay
    /// usable.
    ///
    /// Run this command on the aggregator's machine; the service may keep running.
    Prune(archive::Prune),
    /// Write a job's evidence (its signed settings, its log and each round's sum over the agencies) into a folder, for
    /// `tributary model verify` and `tributary job finish`.
    Export {
        /// The job's identifier, or a prefix (8 digits or more) of the hash by which agencies identify the job.
        job: String,
        /// The output folder.
        #[arg(long)]
        out: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
pub struct JobArg {
    /// The job's identifier, or a prefix (8 digits or more) of the hash by which agencies identify the job.
    job: String,
}

impl JobCommand {
    pub(crate) async fn run(
        self,
        target: &TargetArgs,
        pin: Option<PinFile>,
        read_codes: Option<first_job::ReadCodes>,
    ) -> anyhow::Result<()> {
        match self {
            Self::New { options, project, study, settings, submit, wait } => {
                anyhow::ensure!(
                    submit || !wait.is_requested(),
                    "--wait and --timeout need --submit"
                );
                let (mut client, mut options) = (target.open().await?, *options);
                if let Some(base) = &mut options.draft.base {
                    *base = client.resolve_base(base).await?;
                }
                let request = options.into_request(read_codes)?;
                let study = StudyChoice { named: study.as_deref(), joins_own: submit };
                let draft =
                    first_job::draft(client, &request, project.as_deref(), study, &settings, pin)
                        .await?;
                if submit {
                    return Submit::run_draft(&draft, project, wait, (target, pin)).await;
                }
                print!("{draft}");
                Ok(())
            }
            Self::Submit(submit) => submit.run(target, pin).await,
            Self::List { words, dataset, state, by, limit, all, output } => {
                let filter = JobFilter { words: words.join(" "), dataset, state, by, retired: all };
                let max_jobs = limit.unwrap_or(if output.is_json() || all {
                    usize::MAX
                } else {
                    DEFAULT_LIST_LIMIT
                });
                let matches = target.open().await?.find_jobs(&filter, max_jobs).await?;
                output::print_list(output, &matches.jobs, |job| {
                    job_list::format_entry(job) + "\n"
                })?;
                if let Some(hint) = list_hint(&matches, &filter).filter(|_| !output.is_json()) {
                    say!("{hint}");
                }
                Ok(())
            }
            Self::Status { job, output, wait } => {
                let mut client = target.open().await?;
                let waited = waiting::for_job(&mut client, &job, wait).await;
                let status = client.status(&job).await?;
                output::print_item(output, &status.with_summary(), &[status.section()]).and(waited)
            }
            Self::Cancel(JobArg { job }) => {
                target.open().await?.cancel(&job).await?;
                println!("job {job} is cancelled");
                Ok(())
            }
            Self::Hold(job_arg) => job_arg.arrange(target, JobAction::Hold).await,
            Self::Resume { job_arg, accept_fewer_records } => {
                let action = if accept_fewer_records {
                    JobAction::AcceptFewerRecords
                } else {
                    JobAction::Release
                };
                job_arg.arrange(target, action).await
            }
            Self::Continue(options) => options.run(target).await,
            Self::First(job_arg) => job_arg.arrange(target, JobAction::First).await,
            Self::Retire(job_arg) => job_arg.arrange(target, JobAction::Retire).await,
            Self::Archive(archive) => archive.run(target).await,
            Self::Prune(prune) => prune.run(target).await,
            Self::Unarchive(unarchive) => unarchive.run(target).await,
            Self::Export { job, out } => {
                target.open().await?.fetch_evidence(&job).await?.save_evidence(&out).await?;
                println!("{}", out.display());
                Ok(())
            }
        }
    }
}

/// Returns a hint if the job list is empty or truncated.
fn list_hint(matches: &JobMatches, filter: &JobFilter) -> Option<String> {
    let JobMatches { jobs, matching, total } = matches;
    Some(match (jobs.is_empty(), total) {
        (true, 0) => {
            "there is no job yet: `tributary query` runs a query, `tributary job submit` trains a model".to_owned()
        }
        (true, _) if !filter.is_empty() => format!("no job matches ({total} searched); try fewer search terms"),
        _ if jobs.len() < *matching => format!(
            "showing {} of {matching} jobs: --limit shows more; filter with search terms, --dataset, --state or --by",
            jobs.len()
        ),
        _ => return None,
    })
}

/// Validates the value of `--state`.
fn parse_state_filter(text: &str) -> Result<String, String> {
    let words = STATES.map(|(word, _)| word);
    let is_valid = text.is_empty() || words.iter().any(|word| word.eq_ignore_ascii_case(text));
    is_valid.then(|| text.to_owned()).ok_or_else(|| format!("expected one of {}", words.join(", ")))
}

impl JobArg {
    /// Holds, resumes or retires the job, or moves it to the front of the queue, and prints a confirmation.
    async fn arrange(self, target: &TargetArgs, arrangement: JobAction) -> anyhow::Result<()> {
        target.open().await?.arrange(&self.job, arrangement).await?;
        println!("job {} is {}", self.job, queue::describe_arrangement(arrangement));
        Ok(())
    }
}
