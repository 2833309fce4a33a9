//! Prints a result or a plan with its privacy cost, in the format that the user has chosen.

use std::path::Path;

use anyhow::Context as _;
use serde_json::{Value, json};
use tributary_job::account::RowAccount;
use tributary_messages::withheld::{self, Withheld};
use tributary_messages::{events, note, say, warning};
use tributary_render::{Section, format_sections};
use tributary_sql::{Cost, DELTA, show};
use tributary_value::terminal::printable;

use crate::{OutputFormat, Report};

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

    /// Returns the output as it is delivered. `is_requested` is the option `--show-withheld`.
    ///
    /// # Errors
    /// If the result is withheld.
    pub fn deliver(self, is_requested: bool) -> Result<Self, Withheld> {
        let way_out = describe_way_out(self.job.as_deref());
        let delivery = withheld::decide(&self.report.doubts, is_requested, &way_out)?;
        Ok(Self { report: self.report.marked(delivery), ..self })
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
        report.warnings.iter().for_each(|warning| warning!("analysis_result", "{warning}").emit());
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
                    note!("formula", "the formula is {formula}{}", event.unwrap_or_default())
                        .emit();
                }
                closing_lines.iter().for_each(|line| note!("analysis_result", "{line}").emit());
                print!("{}", show::csv_rows(&report.csv));
            }
            OutputFormat::Json => {
                let result = self.to_json();
                let groups = result.get("groups").and_then(Value::as_array).into_iter().flatten();
                let lists = groups
                    .chain([&result])
                    .flat_map(|part| [part.get("warnings"), part.get("notes")]);
                let texts =
                    lists.filter_map(|list| list?.as_array()).flatten().filter_map(Value::as_str);
                let notes = texts.map(|text| events::describe(&note!("analysis_result", "{text}")));
                events::emit("result", json!({ "notes": Vec::from_iter(notes) }));
                println!("{result:#}");
            }
        }
        if format != OutputFormat::Table {
            say!("{footer}");
        }
        match (svg, &report.figure) {
            (Some(path), Some(figure)) => std::fs::write(path, &figure.svg)
                .with_context(|| format!("--svg {}", path.display())),
            (Some(path), None) => {
                warning!(
                    "no_plot",
                    "this result has no plot, so {} was not written",
                    path.display()
                )
                .emit();
                Ok(())
            }
            (None, _) => Ok(()),
        }
    }
}

/// Says how to see a withheld result. `job` has its sums, unless it comes from local files or has not been computed.
pub fn describe_way_out(job: Option<&str>) -> String {
    match job {
        Some(job) => format!(
            "To see it anyway, marked and at no further cost, use --job {job} --show-withheld"
        ),
        None => "To get it anyway, marked as unreliable, add --show-withheld".to_owned(),
    }
}

/// Returns the sections that follow a result's tables in Markdown.
fn closing_markdown(report: &Report) -> String {
    let sections = [("Notes", report.closing_lines()), ("Warnings", report.cautions.clone())];
    let sections = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
    sections.map(|(title, lines)| Section::new(title).paragraphs(lines).markdown() + "\n").collect()
}
