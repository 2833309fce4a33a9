//! `aggregator regress`, `survival`, `table1` and `synthesize`: statistical analyses at the agencies that have a dataset.

use std::collections::BTreeSet;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::query::driver::{self, QueryRequest};
use tributary_control_plane::query::{
    AnswerContent, Noise, VerifiedAnswer, analysis_schema, mixed_units,
};
use tributary_statistics::{AnalysisOutput, AnalysisQuestion, Options, Outcome, Report, Request};

use super::ask::{self, QueryOutcome};
use crate::target::TargetArgs;

/// The id of the `--job` option.
const JOB: &str = "job";

/// The arguments of an analysis whose own options are `R`.
#[derive(Debug, Args)]
pub struct RemoteAnalysis<R: Args> {
    #[command(flatten)]
    request: UnlessJob<R>,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    target: TargetArgs,
    /// Run under this study (its hash or a prefix), at the agencies that have approved it.
    #[arg(long)]
    study: Option<String>,
    /// Run in this project, or `none`. The default is your only project that has the dataset.
    #[arg(long)]
    project: Option<String>,
    /// Run an analysis again, at the full cost. Without this option a repeated analysis gets the stored sums, at no cost.
    #[arg(long)]
    again: bool,
    /// Show the result of an earlier analysis, or wait for it. JOB is the identifier that came with it.
    #[arg(long, value_name = "JOB", conflicts_with_all = ["epsilon", "condition", "person", "plan", "study", "project", "again"])]
    job: Option<String>,
}

/// A command's own arguments, which are neither needed nor allowed with `--job`.
#[derive(Debug)]
struct UnlessJob<R>(Option<R>);

impl<R: Args + Request> RemoteAnalysis<R> {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let finished = match &self.request.0 {
            Some(request) => self.analyse(&AnalysisQuestion::new(request, &self.options)?).await?,
            None => self.show_earlier(self.job.as_deref().unwrap_or_default()).await?,
        };
        finished.print(self.options.format, self.options.svg.as_deref())
    }

    async fn analyse(&self, question: &AnalysisQuestion<'_>) -> anyhow::Result<AnalysisOutput> {
        if let Some(report) = question.request.answer_without_data()? {
            return Ok(AnalysisOutput::without_rounds(report, Vec::new()));
        }
        let mut client = self.target.open().await?;
        let entries = super::find_current_entries(&mut client, question.request.dataset()).await?;
        let (mut schema, notes) = analysis_schema(question, &entries)?;
        if let Some(report) = question.request.answer_without_rounds(&schema)? {
            notes.iter().for_each(|note| eprintln!("note: {note}"));
            return Ok(AnalysisOutput::without_rounds(
                report,
                schema.agencies.into_iter().map(|(name, _)| name).collect(),
            ));
        }
        // The multiplier of an exact analysis is not used.
        let noise = self.options.epsilon().map_or(Noise::Multiplier(0.0), Noise::Epsilon);
        let (study, project) = (self.study.as_deref(), self.project.as_deref());
        let request = QueryRequest { question, noise, person: self.options.unit(), study, project };
        let prepared =
            driver::prepare_query(&mut ask::Backend::new(&mut client), request, &entries).await?;
        prepared.remarks.iter().for_each(|remark| eprintln!("note: {remark}"));
        if self.options.plan {
            let connected = prepared.connected_agencies();
            let (spec, plan) = (prepared.job(&connected)?, prepared.plan(&connected)?);
            ask::report_omitted_agencies(&prepared, &connected, &mut BTreeSet::new());
            ask::warn_of_few_agencies(connected.len());
            super::warn(&mixed_units(&spec, &entries));
            schema.agencies.retain(|(name, _)| connected.contains(name));
            let query =
                spec.query.as_ref().ok_or_else(|| anyhow::anyhow!("the job contains no query"))?;
            return AnalysisOutput::from_plan(question, &schema, query, Some(&plan));
        }
        let QueryOutcome { answer: verified, is_stored, agency_count } =
            ask::run_query(&mut client, &self.target.to_cli_option(), prepared, self.again).await?;
        schema.agencies.retain(|(name, _)| verified.spec().agencies.contains(name));
        let suffix = if is_stored {
            format!(
                "{}: the stored sums of {}, at no further cost. --again reruns the analysis.",
                verified.job,
                verified.day()
            )
        } else {
            format!("{}.", verified.job)
        };
        finish(&verified, Some(agency_count), &suffix, &entries, |outcome| {
            question.request.finish(&schema, outcome)
        })
    }

    async fn show_earlier(&self, job: &str) -> anyhow::Result<AnalysisOutput> {
        let mut client = self.target.open().await?;
        let verified = ask::await_answer(&mut client, &self.target.to_cli_option(), job).await?;
        let entries = super::find_entries(&mut client, &verified.spec().dataset).await?;
        finish(&verified, None, &format!("{job}, {}.", verified.day()), &entries, Outcome::report)
    }
}

/// Computes the result of a verified analysis. `agency_count` is the number of agencies that have the dataset, and
/// `suffix` is appended to the footer.
pub(super) fn finish(
    verified: &VerifiedAnswer,
    agency_count: Option<usize>,
    suffix: &str,
    catalogue: &[Entry],
    report: impl FnOnce(&Outcome) -> anyhow::Result<Report>,
) -> anyhow::Result<AnalysisOutput> {
    let job = &verified.job;
    let AnswerContent::Analysis(outcome) = &verified.content else {
        anyhow::bail!("{job} is an SQL query: `aggregator query --job {job}` shows its answer");
    };
    let mut report = report(outcome).map_err(|error| {
        anyhow::anyhow!(
            "{error:#}\nThe sums are stored as job {job}, so the same request costs nothing more"
        )
    })?;
    report.warnings.extend(mixed_units(verified.spec(), catalogue));
    let cost = verified.cost()?;
    let privacy = cost.map_or_else(
        || "No noise was added.".to_owned(),
        |cost| format!("Cost to each agency: {cost}."),
    );
    let footer = format!(
        "{}.{} {privacy} {suffix}",
        verified.describe_agencies(agency_count),
        verified.describe_person_limit()
    );
    Ok(AnalysisOutput {
        report,
        agencies: verified.spec().agencies.clone(),
        cost,
        job: Some(job.clone()),
        footer,
    })
}

impl<R: Args> Args for UnlessJob<R> {
    fn augment_args(command: Command) -> Command {
        let own = R::augment_args(Command::new("own"));
        let is_own = |id: &clap::Id| own.get_arguments().any(|argument| argument.get_id() == id);
        R::augment_args(command).mut_args(|argument| {
            if !is_own(argument.get_id()) {
                return argument;
            }
            let argument = argument.conflicts_with(JOB);
            if argument.is_required_set() || argument.is_positional() {
                argument.required(false).required_unless_present(JOB)
            } else {
                argument
            }
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<R: Args> FromArgMatches for UnlessJob<R> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        (!matches.contains_id(JOB)).then(|| R::from_arg_matches(matches)).transpose().map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
