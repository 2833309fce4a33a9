//! `tributary regress`, `survival`, `table1` and `synthesize`: statistical analyses at the agencies that have a
//! dataset.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use tributary_analysis_client::{
    AnalysisOutput, AnalysisQuery, LocalQuestion, Options, Outcome, Report, Request,
};
use tributary_arguments::Wait;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::planning::selection::{OmittedAgency, candidate_entries};
use tributary_control_plane::query::driver::{self, QueryRequest};
use tributary_control_plane::query::{
    AnswerContent, Noise, VerifiedAnswer, analysis_schema, card_warnings,
};
use tributary_messages::{note, warning};

use super::AGENCIES_HEADING;
use super::ask::{self, QueryOutcome, QueryWait};
use crate::research::agencies::RemoteArgs;
use crate::target::TargetArgs;

/// The id of the `--job` option.
const JOB: &str = "job";

/// The ids of the options that all analyses share, and that are part of a request.
const REQUEST_OPTIONS: [&str; 10] = [
    "epsilon",
    "condition",
    "derive",
    "overlap",
    "person",
    "study",
    "project",
    "agencies",
    "without",
    "periods",
];

/// The arguments of an analysis whose own options are `R`.
#[derive(Debug, Args)]
pub struct RemoteAnalysis<R: Args> {
    #[command(flatten)]
    request: UnlessJob<R>,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten, next_help_heading = AGENCIES_HEADING)]
    remote: RemoteArgs,
    /// Show the result of an earlier analysis, or wait for it. JOB is the identifier that was printed when the analysis
    /// was submitted. If you also repeat the request, its options for the output may differ from the earlier ones.
    #[arg(long, value_name = "JOB", conflicts_with_all = ["plan", "again"], help_heading = AGENCIES_HEADING)]
    job: Option<String>,
    #[command(flatten, next_help_heading = AGENCIES_HEADING)]
    wait: Wait,
}

/// The arguments specific to one kind of analysis, which are not needed with `--job`.
#[derive(Debug)]
struct UnlessJob<R>(Option<R>);

impl<R: Args + Request> RemoteAnalysis<R> {
    pub(super) fn to_local(&self) -> Option<LocalQuestion<'_>> {
        Some(LocalQuestion::Analysis { request: self.request.0.as_ref()?, options: &self.options })
    }

    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let output = match &self.request.0 {
            Some(request) => self.analyse(&AnalysisQuery::new(request, &self.options)?).await?,
            None => self.fetch_earlier_result(self.job.as_deref().unwrap_or_default()).await?,
        };
        output
            .deliver(self.options.show_withheld)?
            .print(self.options.output.0, self.options.svg.as_deref())
    }

    async fn analyse(&self, question: &AnalysisQuery<'_>) -> anyhow::Result<AnalysisOutput> {
        if let Some(report) = question.request.answer_without_data()? {
            return Ok(AnalysisOutput::without_rounds(report, Vec::new()));
        }
        let mut client = self.target.open().await?;
        let entries = super::find_current_entries(&mut client, question.request.dataset()).await?;
        let agencies = self.remote.roster.to_choice();
        let candidates = candidate_entries(&entries, question.request.dataset(), &agencies);
        let (schema, notes) = analysis_schema(question, &candidates.map_err(anyhow::Error::msg)?)?;
        if let Some(report) = question.request.answer_without_rounds(&schema)? {
            notes.iter().for_each(|note| note!("dataset_cards", "{note}").emit());
            return Ok(AnalysisOutput::without_rounds(
                report,
                schema.agencies.into_iter().map(|(name, _)| name).collect(),
            ));
        }
        // With `--epsilon none`, the analysis adds no noise, so `Multiplier(0.0)` is only a placeholder.
        let noise = self.options.epsilon().map_or(Noise::Multiplier(0.0), Noise::Epsilon);
        let (study, project) = (self.remote.study.as_deref(), self.remote.project.as_deref());
        let request = QueryRequest {
            query: question,
            noise,
            person: question.privacy_unit(&schema),
            study,
            project,
            agencies,
        };
        let mut prepared_query =
            driver::prepare_query(&mut ask::Backend::new(&mut client), &request, &entries).await?;
        prepared_query.remarks.iter().for_each(|remark| note!("query_plan", "{remark}").emit());
        // A study, a project or a policy may have left out agencies, whose cards then no longer count.
        let schema_of = |agencies: &[String]| {
            let is_eligible = |entry: &&Entry| agencies.iter().any(|name| name == entry.agency());
            let eligible: Vec<Entry> = entries.iter().filter(is_eligible).cloned().collect();
            analysis_schema(question, &eligible).map_or(schema, |(schema, _)| schema)
        };
        if self.options.plan {
            let mut schema = schema_of(&prepared_query.eligible_agencies());
            let connected = ask::foresee_agencies(&mut prepared_query)?;
            let (spec, plan) = (prepared_query.job(&connected)?, prepared_query.plan(&connected)?);
            schema.agencies.retain(|(name, _)| connected.contains(name));
            let query =
                spec.query.as_ref().ok_or_else(|| anyhow::anyhow!("the job contains no query"))?;
            let output = AnalysisOutput::from_plan(question, &schema, query, Some(&plan))?;
            let report = output.report.with_cautions(card_warnings(&spec, &entries));
            return Ok(AnalysisOutput { report, ..output });
        }
        ask::check_cards(&prepared_query, &entries, self.options.show_withheld)?;
        let wait = QueryWait::start(&self.target, self.wait);
        let reuse = self.remote.reuse(self.job.as_deref());
        let QueryOutcome { answer: verified_answer, doubt, eligible, omitted } =
            ask::run_query(&mut client, &wait, &request, prepared_query, reuse, "").await?;
        let mut schema = schema_of(&eligible);
        schema.agencies.retain(|(name, _)| verified_answer.spec().agencies.contains(name));
        let suffix = format!("{}, {}.", verified_answer.job, verified_answer.day());
        let mut output = finish(&verified_answer, Some(omitted), &suffix, &entries, |outcome| {
            question.request.finish(&schema, outcome)
        })?;
        output.report.doubts.extend(doubt);
        Ok(output)
    }

    async fn fetch_earlier_result(&self, job: &str) -> anyhow::Result<AnalysisOutput> {
        let mut client = self.target.open().await?;
        let verified_answer =
            ask::await_answer(&mut client, &QueryWait::start(&self.target, self.wait), job).await?;
        let entries = super::find_entries(&mut client, &verified_answer.spec().dataset).await?;
        finish(
            &verified_answer,
            None,
            &format!("{job}, {}.", verified_answer.day()),
            &entries,
            |outcome| stored_report(outcome, &verified_answer, &entries),
        )
    }
}

/// Returns the report of a stored analysis whose formula the user has not typed.
pub(super) fn stored_report(
    outcome: &Outcome,
    verified_answer: &VerifiedAnswer,
    catalogue: &[Entry],
) -> anyhow::Result<Report> {
    let warning = verified_answer.default_event_warning(catalogue);
    Ok(outcome.report()?.with_cautions(warning.into_iter().collect()))
}

/// Computes the result of a verified analysis. `omitted` has the agencies that were not asked, if they are known.
/// `suffix` is appended to the footer, and `report` builds the report from the analysis's outcome.
pub(super) fn finish(
    verified_answer: &VerifiedAnswer,
    omitted: Option<Vec<OmittedAgency>>,
    suffix: &str,
    catalogue: &[Entry],
    report: impl FnOnce(&Outcome) -> anyhow::Result<Report>,
) -> anyhow::Result<AnalysisOutput> {
    let job = &verified_answer.job;
    let AnswerContent::Analysis(outcome) = &verified_answer.content else {
        anyhow::bail!("{job} is an SQL query: `tributary query --job {job}` shows its answer");
    };
    let report = report(outcome).map_err(|error| {
        // Rows that were left out may be the reason why there is no result.
        let warnings = outcome.row_account.iter().flat_map(|account| account.warnings());
        warnings.for_each(|warning| warning!("analysis_result", "{warning}").emit());
        anyhow::anyhow!(
            "{error:#}\nThe sums are stored as job {job}, which --job {job} reads again at no cost"
        )
    })?;
    let report =
        outcome.account_for_rows(report).with_cautions(verified_answer.warnings(catalogue));
    let mut report = verified_answer.judge(report, outcome, catalogue);
    let is_new = omitted.is_some();
    let coverage = verified_answer.coverage(omitted.unwrap_or_default(), catalogue);
    let agency_count = is_new.then(|| coverage.total());
    report.notes.push(coverage.describe());
    coverage.add_to_json(&mut report.json);
    let cost = verified_answer.cost()?;
    let privacy = cost.map_or_else(
        || "No noise was added.".to_owned(),
        |cost| format!("Cost to each agency: {cost}."),
    );
    let footer = format!(
        "{}.{} {privacy} {suffix}",
        verified_answer.describe_agencies(agency_count),
        verified_answer.describe_person_limit()
    );
    Ok(AnalysisOutput {
        report,
        agencies: verified_answer.spec().agencies.clone(),
        cost,
        job: Some(job.clone()),
        footer,
    })
}

impl<R: Args> Args for UnlessJob<R> {
    fn augment_args(command: Command) -> Command {
        let analysis_arguments = R::augment_args(Command::new("own"));
        let is_analysis_argument = |id: &clap::Id| {
            analysis_arguments.get_arguments().any(|argument| argument.get_id() == id)
        };
        R::augment_args(command).mut_args(|argument| {
            if !is_analysis_argument(argument.get_id()) {
                return argument;
            }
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
        let own = R::augment_args(Command::new("own"));
        let is_typed = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let mut ids =
            own.get_arguments().map(|argument| argument.get_id().as_str()).chain(REQUEST_OPTIONS);
        (!matches.contains_id(JOB) || ids.any(is_typed))
            .then(|| R::from_arg_matches(matches))
            .transpose()
            .map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
