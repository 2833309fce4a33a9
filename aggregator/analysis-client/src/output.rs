//! Prints a result or a plan with its privacy cost, in the format that the user has chosen.

use std::path::Path;

use anyhow::Context as _;
use serde_json::{Value, json};
use tributary_job::Plan;
use tributary_job::account::RowAccount;
use tributary_job::query::QuerySpec;
use tributary_render::{Section, format_sections};
use tributary_sql::{Cost, DELTA, show};
use tributary_value::terminal::printable;

use crate::{AnalysisQuery, Forecast, OutputFormat, Report, Schema};

/// A report with the metadata of its run.
#[derive(Debug, Clone)]
pub struct AnalysisOutput {
    /// The result, or the plan.
    pub report: Report,
    /// The agencies that took part.
    pub agencies: Vec<String>,
    /// The privacy cost to each agency; for a plan, the cost that running the analysis would have. `None` if the
    /// analysis has no noise or needs no round.
    pub cost: Option<Cost>,
    /// The job's identifier; `None` for local files.
    pub job: Option<String>,
    /// The last line of the human-readable output.
    pub footer: String,
}

impl AnalysisOutput {
    /// Wraps a report for which no round was run.
    pub fn without_rounds(report: Report, agencies: Vec<String>) -> Self {
        Self {
            report,
            agencies,
            cost: None,
            job: None,
            footer: "No privacy budget was spent.".to_owned(),
        }
    }

    /// Describes what an analysis would release and cost, and how precise it would be. `plan` is `None` only for an
    /// analysis without noise on local files.
    ///
    /// # Errors
    /// Returns any error of the request's forecast or of the privacy accountant.
    pub fn from_plan(
        analysis_request: &AnalysisQuery<'_>,
        schema: &Schema,
        query: &QuerySpec,
        plan: Option<&Plan>,
    ) -> anyhow::Result<Self> {
        let agencies: Vec<String> = schema.agencies.iter().map(|(name, _)| name.clone()).collect();
        let (analysis, context) =
            query.analysis_at(&agencies).context("the query is not an analysis")?;
        let noise = plan.map_or(0.0, |plan| plan.main().noise_in_units(agencies.len()));
        let rows = schema.agencies.iter().map(|(_, rows)| rows).sum();
        let forecast = Forecast { analysis: analysis.clone(), context, noise, rows };
        let mut report = analysis_request.request.forecast(schema, &forecast)?.with_derived(query);
        let cost = plan.map(Cost::from_plan).transpose()?.flatten();
        // `cost` is displayed as a percentage of the reference budget.
        let cost_line = match cost {
            Some(cost) => format!(
                "Cost to each agency: {cost}. The reference budget pays for {:.0} such analyses.",
                (1.0 / cost.budget_share).floor()
            ),
            None => {
                "No privacy budget is spent, and the result has no differential privacy guarantee."
                    .to_owned()
            }
        };
        let release_descriptions = query.describe(&agencies, tributary_job::Wording::Standard);
        report.json.insert("releases".to_owned(), json!(release_descriptions));
        report
            .sections
            .insert(0, Section::new("What leaves each agency").paragraphs(release_descriptions));
        report.sections.insert(0, Section::new("Cost").paragraph(cost_line));
        let footer =
            format!("{} agencies. Nothing was run, and no budget was spent.", agencies.len());
        Ok(Self { report, agencies, cost, job: None, footer })
    }

    /// Returns the object that `--format json` prints.
    pub fn to_json(&self) -> Value {
        let mut object = self.report.json.clone();
        if let Some(Value::String(markdown)) = object.get_mut("markdown") {
            *markdown =
                format!("{markdown}\n{}", closing_markdown(&self.report)).trim_end().to_owned()
                    + "\n";
        }
        let common_fields = [
            ("epsilon", json!(self.cost.map(|cost| cost.epsilon))),
            ("delta", json!(self.cost.map(|_| DELTA))),
            ("budget_share", json!(self.cost.map(|cost| cost.budget_share))),
            ("agencies", json!(self.agencies)),
            ("job", json!(self.job)),
            ("warnings", json!(self.report.warnings)),
            ("notes", json!(self.report.notes)),
            ("row_account", json!(self.report.row_account.as_ref().map(RowAccount::reported))),
            ("svg", json!(self.report.figure.as_ref().map(|figure| &figure.svg))),
        ];
        for (key, value) in common_fields {
            object.entry(key).or_insert(value);
        }
        Value::Object(object)
    }

    /// Prints the result to the standard output and the warnings to the standard error stream, and writes the plot.
    ///
    /// # Errors
    /// If the plot cannot be written. The result has been printed by then, so the spent privacy budget is not wasted.
    pub fn print(&self, format: OutputFormat, svg: Option<&Path>) -> anyhow::Result<()> {
        let Self { report, footer, .. } = self;
        report.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        let closing_lines = report.closing_lines();
        match format {
            OutputFormat::Table => {
                println!("{}\n", format_sections(&report.sections).trim_end());
                closing_lines.iter().chain([footer]).for_each(|line| println!("{line}"));
            }
            OutputFormat::Markdown => {
                report.sections.iter().for_each(|section| println!("{}", section.markdown()));
                print!("{}", closing_markdown(report));
            }
            OutputFormat::Csv => {
                // CSV has no title, which in the other formats says what was modelled.
                let field = |key: &str| report.json.get(key).and_then(Value::as_str).map(printable);
                if let Some(formula) = field("formula") {
                    let event =
                        field("event_value").map(|value| format!(", with the event {value:?}"));
                    eprintln!("note: the formula is {formula}{}", event.unwrap_or_default());
                }
                closing_lines.iter().for_each(|line| eprintln!("note: {line}"));
                print!("{}", show::csv_rows(&report.csv));
            }
            OutputFormat::Json => println!("{:#}", self.to_json()),
        }
        if format != OutputFormat::Table {
            eprintln!("{footer}");
        }
        match (svg, &report.figure) {
            (Some(path), Some(figure)) => std::fs::write(path, &figure.svg)
                .with_context(|| format!("--svg {}", path.display())),
            (Some(path), None) => {
                eprintln!(
                    "warning: this result has no plot, so {} was not written",
                    path.display()
                );
                Ok(())
            }
            (None, _) => Ok(()),
        }
    }
}

/// Returns the sections that follow a result's tables in Markdown.
fn closing_markdown(report: &Report) -> String {
    let sections = [("Notes", report.closing_lines()), ("Warnings", report.cautions.clone())];
    let sections = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
    sections.map(|(title, lines)| Section::new(title).paragraphs(lines).markdown() + "\n").collect()
}
