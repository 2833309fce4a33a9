//! Runs a statistical analysis on local files, as virtual agencies.
//!
//! Rows are read, clipped, rounded and noised as at real agencies. Masks are left out, because they cancel in the sum.

use std::path::PathBuf;

use tributary_analysis_client::{
    AnalysisOutput, AnalysisQuery, Figures, Outcome, Schema, Variables, doubt_question,
    read_declared_sizes,
};
use tributary_data::source::column_key;
use tributary_dp::{DiscreteGaussian, SecretRng};
use tributary_drafting::columns::UnknownColumn;
use tributary_job::account::RowAccount;
use tributary_job::analyses::{PublishedSum, Sensitivity, Table, sum_round};
use tributary_job::query::QuerySpec;
use tributary_job::{OperationPlan, Plan};
use tributary_profile::DistinctLimits;
use tributary_sql::Cost;

use super::columns::{ColumnRequest, Described, UnusedLevels};
use super::files::{Tables, map_agencies};
use super::notes::omission_notes;
use super::release::simulated_job;
use super::table::AgencyTable;
use super::{accounting_error, agency_rng, exact_account};
use crate::error::SimulationError;
use crate::parallel;
use crate::tables::user_tables::TableFormat;

/// A synthetic table that is drawn without counts omits the values that fewer rows have, or that two persons could have.
const MIN_LISTED_CELLS: u64 = 10;

/// A folder with a subfolder for each agency, and how to read it.
#[derive(Debug, Clone, clap::Args)]
pub struct LocalFiles {
    /// The folder with a subfolder for each agency: DATADIR/AGENCY/TABLE.csv.
    #[arg(long, value_name = "DATADIR")]
    pub data: Option<PathBuf>,
    /// Seed of the noise. The same seed gives the same result [default: a new random seed for each run].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Format settings that cannot be detected from the files.
    #[command(flatten)]
    pub files: TableFormat,
}

impl LocalFiles {
    /// Runs the analysis or, with `--plan`, only reports its plan. `notes` receives remarks about the files for the
    /// user, even if the analysis fails.
    ///
    /// # Errors
    /// If the tables cannot be read, the request does not match them, or no result can be computed from the sums.
    pub fn analyse(
        &self,
        question: &AnalysisQuery<'_>,
        notes: &mut Vec<String>,
    ) -> Result<AnalysisOutput, SimulationError> {
        if let Some(report) = question.request.answer_without_data().map_err(with_causes)? {
            return Ok(AnalysisOutput::without_rounds(report, Vec::new()));
        }
        self.files.check_options()?;
        let no_data = || {
            SimulationError::settings("name the folder with the agencies' tables: --data DATADIR")
        };
        let mut tables = Tables::find(
            self.data.as_ref().ok_or_else(no_data)?,
            question.request.dataset(),
            &self.files,
        )?;
        notes.extend(tables.notes());
        let described = self.describe(question, &mut tables, notes)?;
        notes.extend(described.notes());
        match self.run(question, &tables, &described, notes) {
            Ok(output) => {
                let report = output.report.with_cautions(described.warnings().collect());
                Ok(AnalysisOutput { report, ..output })
            }
            Err(error) => {
                // A reading that the user did not expect may be the cause.
                notes.extend(described.warnings());
                Err(error)
            }
        }
    }

    /// Describes the columns that the analysis needs, by their cards or else by proposals.
    fn describe(
        &self,
        question: &AnalysisQuery<'_>,
        tables: &mut Tables,
        notes: &mut Vec<String>,
    ) -> Result<Described, SimulationError> {
        let person = question.options.person.clone().or_else(|| tables.person());
        let named = question.stored_columns(&tables.column_test()).map_err(with_causes)?;
        let columns = needed_columns(question, named.clone(), person.as_ref(), tables, notes)?;
        tables.check(columns.iter().chain(&person))?;
        // A complete card makes the run a rehearsal, whose terms must be those at real agencies.
        let is_rehearsal = question.options.epsilon().is_some() && tables.are_fully_described();
        let drops_levels = !is_rehearsal && !question.request.needs_long_lists();
        let min_cells = match &person {
            _ if question.request.needs_rounds() => None,
            Some(person) => {
                Some(MIN_LISTED_CELLS.max(2 * u64::from(tables.find_rows_per_person(person)?) + 1))
            }
            None => Some(MIN_LISTED_CELLS),
        };
        let mut described = tables.describe(&ColumnRequest {
            min_cells,
            columns: &columns,
            lists: Some(DistinctLimits::CARD),
            settings: &self.files,
            unused_levels: if drops_levels { UnusedLevels::Drop } else { UnusedLevels::Keep },
        })?;
        tables.exclude_misfits(&mut described, &named)?;
        Ok(described)
    }

    /// Compiles the analysis for the described columns, and runs it or reports its plan.
    fn run(
        &self,
        question: &AnalysisQuery<'_>,
        tables: &Tables,
        described: &Described,
        notes: &mut Vec<String>,
    ) -> Result<AnalysisOutput, SimulationError> {
        let Described { rows: row_counts, columns, .. } = described;
        let agencies: Vec<String> =
            tables.agencies.iter().map(|table| table.agency.clone()).collect();
        let declared = self
            .data
            .as_deref()
            .map(|root| read_declared_sizes(root, question.request.dataset(), &agencies));
        let declared = declared.transpose().map_err(with_causes)?.flatten();
        let is_synthetic = declared.is_some();
        let sizes = declared
            .unwrap_or_else(|| agencies.iter().cloned().zip(row_counts.iter().copied()).collect());
        let (schema, unusable_column_notes) =
            question.schema(columns, sizes).map_err(with_causes)?;
        let schema = Schema { is_local: true, seed: self.seed, ..schema };
        notes.extend(unusable_column_notes);
        if let Some(report) =
            question.request.answer_without_rounds(&schema).map_err(with_causes)?
        {
            return Ok(AnalysisOutput::without_rounds(report, agencies));
        }
        let (mut query, remarks) = question.compile(columns, &schema).map_err(with_causes)?;
        notes.extend(remarks);
        let disagreements = columns.warnings(&query);
        let plan = question
            .options
            .epsilon()
            .map(|epsilon| calibrate(&mut query, row_counts, epsilon))
            .transpose()?;
        if question.options.plan {
            let output = AnalysisOutput::from_plan(question, &schema, &query, plan.as_ref());
            let output = output.map_err(with_causes)?;
            return Ok(AnalysisOutput {
                report: output.report.with_cautions(disagreements),
                ..output
            });
        }

        let loaded = map_agencies(&tables.agencies, |table| {
            table.read_analysis(&query, &mut self.rng(table, 0)?)
        })?;
        let (rows, agency_counts): (Vec<Table>, Vec<_>) = loaded.into_iter().unzip();
        notes.extend(omission_notes(&query, tables, &agency_counts));
        let rows = rows.into_iter().enumerate().map(|(agency, table)| table.at_agency(agency));
        let members: Vec<_> = tables.agencies.iter().zip(rows).collect();
        let account = exact_account(&agency_counts);
        let row_warnings = account.warnings();
        let outcome = self.run_rounds(&query, &members, plan.as_ref().map(Plan::main), account)?;
        // Rows that were left out may be the reason why there is no result.
        let report =
            question.request.finish(&schema, &outcome).inspect_err(|_| notes.extend(row_warnings));
        let report =
            outcome.account_for_rows(report.map_err(with_causes)?).with_cautions(disagreements);
        let mut report = report.with_derived(&query).judged(&query, &outcome, columns);
        report.notes.extend(described.ranges.to_note());
        let figures = Figures::from_report(&report);
        if plan.is_some() && !figures.is_empty() {
            let schema = Schema { is_exact: true, ..schema };
            let run_exactly = || {
                let (mut query, _) = question.compile(columns, &schema).map_err(with_causes)?;
                query.analysis.iter_mut().for_each(|analysis| figures.copy_knots(analysis));
                let outcome =
                    self.run_rounds(&query, &members, None, exact_account(&agency_counts))?;
                question.request.finish(&schema, &outcome).map_err(with_causes)
            };
            match run_exactly() {
                Ok(exact) => report.doubts.extend(figures.compare(&Figures::from_report(&exact))),
                Err(error) => {
                    notes.push(format!("there is no exact result to compare with: {error}"))
                }
            }
        }
        if is_synthetic {
            // Synthetic rows only rehearse a script, so it must get as far as it would at real agencies.
            let known = doubt_question(&query, columns);
            let mut cautions = std::mem::replace(&mut report.doubts, known);
            cautions
                .retain(|doubt| !report.warnings.contains(doubt) && !report.doubts.contains(doubt));
            report = report.with_cautions(cautions);
        }
        let cost =
            plan.as_ref().map(Cost::from_plan).transpose().map_err(accounting_error)?.flatten();
        let report = if cost.is_some() { report.simulated() } else { report };
        let privacy = match cost {
            Some(cost) => format!("Cost to each real agency: {cost}."),
            None => "No noise was added, so nothing is protected.".to_owned(),
        };
        let rows = tributary_value::number::format_thousands(row_counts.iter().sum::<u64>());
        let footer = format!("{} simulated agencies, {rows} rows. {privacy}", agencies.len());
        Ok(AnalysisOutput { report, agencies, cost, job: None, footer })
    }

    /// Computes the sum of every round, with the noise of `operation` if there is one. The outcome has the tables'
    /// `account`, to which the rows that the last round clips are added.
    fn run_rounds(
        &self,
        query: &QuerySpec,
        members: &[(&AgencyTable, Table)],
        operation: Option<&OperationPlan>,
        mut account: RowAccount,
    ) -> Result<Outcome, SimulationError> {
        let agencies: Vec<String> = members.iter().map(|(table, _)| table.agency.clone()).collect();
        let shape = query.analysis_shape(&agencies).map_err(SimulationError::settings)?;
        let ((analysis, context), shape) = query
            .analysis_at(&agencies)
            .zip(shape)
            .ok_or_else(|| SimulationError::settings("the query is not an analysis"))?;
        let sampler = operation.and_then(OperationPlan::release).map(|release| release.sampler());
        let noise: Option<(&OperationPlan, DiscreteGaussian)> =
            operation.zip(sampler.transpose().map_err(accounting_error)?);
        let sensitivity = if noise.is_some() { Sensitivity::One } else { Sensitivity::Unbounded };
        let mut sums: Vec<PublishedSum> = Vec::new();
        for round in 1..=shape.rounds {
            let compute_agency_sum = |(_, rows): &(&AgencyTable, Table)| {
                sum_round(
                    analysis.method().round(&context, &sums).as_ref(),
                    rows,
                    shape.length,
                    sensitivity,
                )
            };
            let agency_sums = parallel::map(parallel::cores(), members, compute_agency_sum, |_| ());
            if round == shape.rounds {
                account.add_clipped(agency_sums.iter().map(|sum| sum.clipped_rows).sum());
            }
            let agency_sums = agency_sums.into_iter().map(|round| round.sum);
            let mut sum = match &noise {
                Some((operation, sampler)) => {
                    let mut total = vec![0; shape.length];
                    for ((table, _), agency_sum) in members.iter().zip(agency_sums) {
                        let mut rng = self.rng(table, round)?;
                        let quantised =
                            operation.quantise_analysis_sum(query, agency_sum, &mut rng);
                        let noisy = sampler.prepare(shape.length, &mut rng).add_to(quantised);
                        add_to(&mut total, noisy.map_err(accounting_error)?);
                    }
                    operation.decode_analysis_sum(&total, members.len())
                }
                None => {
                    let mut values = vec![0.0; shape.length];
                    agency_sums
                        .for_each(|agency_sum| add_to(&mut values, agency_sum.into_values()));
                    PublishedSum { values, noise: 0.0 }
                }
            };
            query.take_account(std::slice::from_mut(&mut sum));
            sums.push(sum);
        }
        let variables = Variables::from_query(query);
        Ok(Outcome {
            analysis: analysis.clone(),
            context,
            variables,
            sums,
            row_account: Some(account),
        })
    }

    /// Returns an agency's random generator. `step` is 0 for reading its table, and otherwise the round number.
    fn rng(&self, table: &AgencyTable, step: u32) -> Result<SecretRng, SimulationError> {
        agency_rng(self.seed, &format!("{}/{step}", table.agency))
    }
}

/// Returns the columns to scan: the `columns` that the request needs and, if the request is for all columns, those that every
/// agency's table has.
fn needed_columns(
    question: &AnalysisQuery<'_>,
    mut columns: Vec<String>,
    person: Option<&String>,
    tables: &Tables,
    notes: &mut Vec<String>,
) -> Result<Vec<String>, SimulationError> {
    let headers: Vec<Vec<String>> = tables.agencies.iter().map(AgencyTable::names).collect();
    let contains = |names: &[String], name: &str| {
        names.iter().any(|header_name| column_key(header_name) == column_key(name))
    };
    // The columns of a file without a header, such as JSON lines, are not known in advance.
    let Some(first) = headers.first().filter(|_| headers.iter().all(|names| !names.is_empty()))
    else {
        if question.takes_all_columns() {
            return Err(SimulationError::settings(
                "these files have no header: name the columns to use",
            ));
        }
        return Ok(columns);
    };
    let mut named = columns.iter().chain(person);
    if let Some(name) = named.find(|name| !headers.iter().any(|names| contains(names, name))) {
        return Err(with_causes(UnknownColumn::new(
            question.request.dataset(),
            name,
            first.iter().map(String::as_str),
        )));
    }
    if question.takes_all_columns() {
        let person = person.map_or(&[][..], std::slice::from_ref);
        let candidates =
            first.iter().filter(|name| !name.is_empty() && !contains(person, name)).cloned();
        let (shared, lacking): (Vec<_>, Vec<_>) =
            candidates.partition(|name| headers.iter().all(|names| contains(names, name)));
        if !lacking.is_empty() {
            notes.push(format!(
                "columns excluded because not every agency has them: {}",
                lacking.join(", ")
            ));
        }
        columns.retain(|name| !contains(&shared, name));
        columns.splice(0..0, shared);
    }
    Ok(columns)
}

/// Calibrates the query's noise for this epsilon, and returns the plan for real agencies with these row counts.
fn calibrate(query: &mut QuerySpec, rows: &[u64], epsilon: f64) -> Result<Plan, SimulationError> {
    super::release::calibrate(query, rows.len(), rows, epsilon)?;
    let (job, declared) = simulated_job(query, rows.len(), rows)?;
    Plan::expected(&job, &declared, false).map_err(SimulationError::settings)
}

fn add_to<T: std::ops::AddAssign>(total: &mut [T], values: Vec<T>) {
    total.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
}

/// Converts an error to a settings error whose message includes the chain of causes.
pub(super) fn with_causes(error: impl std::fmt::Display) -> SimulationError {
    SimulationError::Settings(format!("{error:#}"))
}
