//! The `tributary query` command, which runs an SQL query at the agencies that have the queried table.
//!
//! The SQL is parsed locally, and agencies receive the compiled query. Notes and warnings go to standard error, so that
//! programs can read the answer from standard output.

mod analysis;
mod ask;
mod question;

use std::time::Instant;

use anyhow::{anyhow, ensure};
use tributary_analysis_client::{
    AnswerFormat, Epsilon, LocalQuestion, OutputFormat, QueryArgs, SqlQuery, answer_as_markdown,
    describe_way_out, mark_answer,
};
use tributary_arguments::Wait;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::planning::selection::OmittedAgency;
use tributary_control_plane::query::driver::{self, QueryRequest};
use tributary_control_plane::query::{
    AnswerContent, Noise, VerifiedAnswer, card_warnings, person_column,
};
use tributary_job::query::Person;
use tributary_messages::withheld::{self, Delivery};
use tributary_messages::{note, say, warning};
use tributary_sql::report::{self, Report};
use tributary_sql::show;
use tributary_wire::Text;
use tributary_wire::control::CatalogueSearch;

use self::ask::{QueryOutcome, QueryWait};
pub use self::question::{AGENCIES_HEADING, Question};
use super::agencies::RemoteArgs;
use crate::client::Client;
use crate::target::TargetArgs;

/// The examples at the end of `--help`.
const EXAMPLES: &str = "\
Examples:
  tributary query --identity ada \"SELECT origin, COUNT(*) AS n, AVG(dep_delay) AS late FROM flights GROUP BY origin\"
  tributary query --identity ada --plan \"SELECT MEDIAN(dep_delay) FROM flights WHERE dep_hour < 9\"
  tributary query --identity ada --within 25 --format csv \"SELECT COUNT(*) FROM flights\"";

/// Run an SQL query over a dataset at several agencies.
#[derive(Debug, clap::Args)]
pub struct Query {
    /// The query: one SELECT over one dataset of the catalogue.
    #[arg(value_name = "SQL", required_unless_present = "job")]
    sql: Option<String>,
    #[command(flatten)]
    options: QueryArgs,
    #[command(flatten)]
    target: TargetArgs,
    /// Choose the noise so that a count differs from the true count by at most this many rows with 95 % probability.
    #[arg(long, value_name = "ROWS", conflicts_with_all = ["noise", "epsilon"], help_heading = AGENCIES_HEADING)]
    within: Option<f64>,
    #[command(flatten, next_help_heading = AGENCIES_HEADING)]
    remote: RemoteArgs,
    /// Show or wait for the answer of an earlier query. JOB is the identifier that was printed when that query was
    /// submitted.
    #[arg(long, value_name = "JOB",
        conflicts_with_all = ["sql", "derive", "epsilon", "noise", "within", "person", "records_per_person", "study", "project", "plan", "again", "agencies", "without", "periods"], help_heading = AGENCIES_HEADING)]
    job: Option<String>,
    #[command(flatten, next_help_heading = AGENCIES_HEADING)]
    wait: Wait,
}

impl Query {
    fn to_local(&self) -> Option<LocalQuestion<'_>> {
        Some(LocalQuestion::Query { sql: self.sql.as_deref()?, options: &self.options })
    }

    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let started = Instant::now();
        let mut client = self.target.open().await?;
        let wait = QueryWait::start(&self.target, self.wait);
        if let Some(job) = &self.job {
            let verified_answer = ask::await_answer(&mut client, &wait, job).await?;
            let entries = find_entries(&mut client, &verified_answer.spec().dataset).await?;
            return self.show(
                &verified_answer,
                None,
                &format!("{job}, {}.", verified_answer.day()),
                &entries,
                None,
            );
        }
        let noise = self.noise()?;
        let parsed_query =
            SqlQuery::parse(self.sql.as_deref().unwrap_or_default(), &self.options.derive)?;
        let entries = find_current_entries(&mut client, parsed_query.parsed.table()).await?;
        let request = self.request(&parsed_query, noise, &entries)?;
        let mut prepared_query =
            driver::prepare_query(&mut ask::Backend::new(&mut client), &request, &entries).await?;
        prepared_query.remarks.iter().for_each(|remark| note!("query_plan", "{remark}").emit());
        if self.options.plan {
            let connected = ask::foresee_agencies(&mut prepared_query)?;
            let forecast = prepared_query.forecast(&connected)?;
            let warnings = card_warnings(&prepared_query.job(&connected)?, &entries);
            warn(&warnings);
            match self.options.output.0 {
                AnswerFormat::Json | AnswerFormat::Report => {
                    println!("{}", report::forecast(&forecast, &warnings))
                }
                _ => print!("{}", show::forecast(&forecast)),
            }
            return Ok(());
        }
        ask::check_cards(&prepared_query, &entries, self.options.show_withheld)?;
        let (reuse, sql) = (self.remote.reuse(None), self.sql.as_deref().unwrap_or_default());
        let QueryOutcome { answer: verified_answer, doubt, omitted, .. } =
            ask::run_query(&mut client, &wait, &request, prepared_query, reuse, sql).await?;
        let job = &verified_answer.job;
        let suffix = match doubt {
            Some(_) => format!("{job}, {}.", verified_answer.day()),
            None => format!("{job}, {:.1} s.", started.elapsed().as_secs_f64()),
        };
        self.show(&verified_answer, Some(omitted), &suffix, &entries, doubt)
    }

    fn noise(&self) -> anyhow::Result<Noise> {
        if let Some(Epsilon(epsilon)) = self.options.epsilon {
            let problem = "--epsilon: give a number, since no agency answers a query without noise";
            return epsilon.map(Noise::Epsilon).ok_or_else(|| anyhow!(problem));
        }
        match self.within {
            Some(rows) => Noise::within(rows).map_err(|problem| anyhow!("--within: {problem}")),
            None => Noise::multiplier(self.options.noise)
                .map_err(|problem| anyhow!("--noise: {problem}")),
        }
    }

    /// Combines the query with the options. `entries` are the table's catalogue entries.
    fn request<'a>(
        &'a self,
        parsed_query: &'a SqlQuery,
        noise: Noise,
        entries: &[Entry],
    ) -> anyhow::Result<QueryRequest<'a>> {
        let records = self.options.records_per_person;
        let mut person = self.options.person.clone();
        if records.is_some() && person.is_none() {
            person = person_column(parsed_query.parsed.table(), entries);
            ensure!(
                person.is_some() || records == Some(1),
                "--records-per-person needs --person, because the cards name no person column"
            );
        }
        let person = person.map(|column| Person::new(column, records));
        let (study, project) = (self.remote.study.as_deref(), self.remote.project.as_deref());
        let agencies = self.remote.roster.to_choice();
        Ok(QueryRequest { query: parsed_query, noise, person, study, project, agencies })
    }

    /// Prints an answer and a summary line with the contributing agencies, the cost and `suffix`. `omitted` has the
    /// agencies that were not asked, unless the job was submitted earlier, and `catalogue` has the table's entries.
    /// `doubt` is that about an answer which may be outdated.
    fn show(
        &self,
        verified_answer: &VerifiedAnswer,
        omitted: Option<Vec<OmittedAgency>>,
        suffix: &str,
        catalogue: &[Entry],
        doubt: Option<String>,
    ) -> anyhow::Result<()> {
        let AnswerContent::Table(answer) = &verified_answer.content else {
            let format = match self.options.output.0 {
                AnswerFormat::Table => OutputFormat::Table,
                AnswerFormat::Markdown => OutputFormat::Markdown,
                AnswerFormat::Csv => OutputFormat::Csv,
                AnswerFormat::Json | AnswerFormat::Report => OutputFormat::Json,
            };
            return analysis::finish(verified_answer, omitted, suffix, catalogue, |outcome| {
                analysis::stored_report(outcome, verified_answer, catalogue)
            })?
            .deliver(self.options.show_withheld)?
            .print(format, None);
        };
        let mut doubts = verified_answer.doubt_answer(answer, catalogue);
        doubts.extend(doubt.clone());
        let way_out = describe_way_out(Some(&verified_answer.job));
        let delivery = withheld::decide(&doubts, self.options.show_withheld, &way_out)?;
        let answer = &mark_answer(answer, delivery);
        let is_new = omitted.is_some();
        let coverage = verified_answer.coverage(omitted.unwrap_or_default(), catalogue);
        let agency_count = is_new.then(|| coverage.total());
        let (agencies, cost) =
            (verified_answer.describe_agencies(agency_count), verified_answer.cost()?);
        let cost = cost.map(|cost| format!(" Cost to each agency: {cost}.")).unwrap_or_default();
        let summary_line =
            format!("{agencies}.{}{cost} {suffix}", verified_answer.describe_person_limit());
        match verified_answer.failed_attempts() {
            0 => {}
            failed => note!(
                "query_attempts",
                "the query took {} attempts, each with at most the stated privacy cost",
                failed + 1
            )
            .emit(),
        }
        let mut warnings = verified_answer.warnings(catalogue);
        warnings.extend(doubt);
        warnings.extend((delivery == Delivery::Marked).then(|| withheld::MARK.to_owned()));
        warn(&warnings);
        note!("coverage", "{}", coverage.describe()).emit();
        let row_summary = answer.row_summary();
        if matches!(
            self.options.output.0,
            AnswerFormat::Markdown | AnswerFormat::Csv | AnswerFormat::Json
        ) {
            note!("row_account", "{row_summary}").emit();
        }
        match self.options.output.0 {
            AnswerFormat::Table => println!("{}{row_summary}\n{summary_line}", show::table(answer)),
            AnswerFormat::Markdown => print!("{}", answer_as_markdown(answer)),
            AnswerFormat::Csv => print!("{}", show::csv(answer)),
            AnswerFormat::Json => print!("{}", show::json(answer, &warnings)),
            AnswerFormat::Report => {
                let report = Report {
                    answer,
                    cost: verified_answer.cost()?,
                    agencies: verified_answer.survivor_count(),
                    job: Some(&verified_answer.job),
                    warnings: &warnings,
                    notes: if answer.row_account.is_some() {
                        &[]
                    } else {
                        std::slice::from_ref(&row_summary)
                    },
                };
                let mut report = report.to_json();
                report.as_object_mut().into_iter().for_each(|object| coverage.add_to_json(object));
                println!("{report}");
            }
        }
        if self.options.output.0 != AnswerFormat::Table {
            say!("{summary_line}");
        }
        Ok(())
    }
}

/// As [`find_entries`], but if the aggregator's service is not running, no agency counts as disconnected, because the
/// database's record of which nodes are connected is stale.
async fn find_current_entries(client: &mut Client, table: &str) -> anyhow::Result<Vec<Entry>> {
    // An older aggregator drops the cards of upgraded nodes, which would give a misleading error.
    client.check_version().await?;
    let mut entries = find_entries(client, table).await?;
    if !client.is_service_running()? {
        entries.iter_mut().for_each(|entry| entry.report.away = false);
    }
    Ok(entries)
}

/// Returns the results of a catalogue search for `table`, or the whole catalogue if no dataset has that name.
async fn find_entries(client: &mut Client, table: &str) -> anyhow::Result<Vec<Entry>> {
    let entries = client.find_datasets(CatalogueSearch::Words(Text::clipped(table))).await?;
    if entries.iter().any(|entry| entry.report.dataset.as_str().eq_ignore_ascii_case(table)) {
        return Ok(entries);
    }
    // Return all datasets, so that the error can suggest a similar name.
    client.find_datasets(CatalogueSearch::Words(Text::default())).await
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| warning!("query_result", "{warning}").emit());
}
