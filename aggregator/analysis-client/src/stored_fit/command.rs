//! `tributary contrast`: contrasts, joint tests and curves from a stored fit.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tributary_arguments::Output;
use tributary_messages::withheld::{Delivery, MARK};
use tributary_render::{Section, Table};
use tributary_sql::SIMULATION_NOTE;
use tributary_value::terminal::printable;

use super::curve::{Curve, CurveOptions};
use super::{StoredFit, wald};
use crate::descriptive::display::into_fields;
use crate::estimates::{CSV_FIELDS, Estimate, to_csv};
use crate::plot::{Forest, ForestRow, forest};
use crate::{AnalysisOutput, Figure, OutputFormat, Report};

const EXAMPLES: &str = "Examples:
  tributary regress --data tables --json \"Surv(days, died) ~ ns(age, df=3) + stage\" cohort > fit.json
  tributary contrast fit.json
  tributary contrast fit.json \"age=70 vs age=50\" \"stage=III vs stage=II\"
  tributary contrast fit.json --test stage --test \"nonlinear(age)\"
  tributary contrast fit.json --curve age --reference 50 --svg age.svg";

const CURVE_COLUMNS: [&str; 8] =
    ["value", "estimate", "std_error", "low", "high", "ratio", "ratio_low", "ratio_high"];

/// Compute contrasts, joint tests and curves from a stored regression.
///
/// The results follow from the fit's coefficients and covariance, so they spend no privacy budget, and their intervals
/// include the noise. Without a contrast, --test or --curve, the command runs --test for each variable and interaction
/// in the formula, and for each spline's nonlinearity.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ContrastArgs {
    /// The file with the output of `tributary regress --format json`.
    #[arg(value_name = "FIT")]
    fit: PathBuf,
    /// A comparison, such as "age=70 vs age=50", or a linear combination of terms, such as "10*age - sex=male".
    #[arg(value_name = "CONTRAST")]
    contrasts: Vec<String>,
    /// Also test whether all contrasts are 0.
    #[arg(long, requires = "contrasts")]
    joint: bool,
    /// Test whether all terms of a column are 0, including its interactions. Also takes an interaction (age:sex), a
    /// spline's nonlinearity (nonlinear(age)), or several of these joined by +. Can be repeated.
    #[arg(long, value_name = "TERMS")]
    test: Vec<String>,
    /// Show the effect of a numeric column along its values, with a pointwise 95 % band.
    #[arg(long, value_name = "COLUMN")]
    curve: Option<String>,
    #[command(flatten)]
    curve_options: CurveOptions,
    /// The value of a column that interacts with those that are compared, such as sex=female. Can be repeated.
    #[arg(long, value_name = "COLUMN=VALUE")]
    at: Vec<String>,
    /// The subgroup whose fit is used, if the regression had --by.
    #[arg(long, value_name = "LEVEL")]
    group: Option<String>,
    #[command(flatten)]
    output: Output<OutputFormat>,
    /// Also write the plot of the contrasts and of the curve to this SVG file.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

impl ContrastArgs {
    /// Prints the results.
    ///
    /// # Errors
    /// If the file is not a fit, if an option does not suit its model, or if the plot cannot be written.
    pub fn run(&self) -> Result<()> {
        let fit = StoredFit::read_group(&self.fit, self.group.as_deref())?;
        let report = self.report(&fit)?;
        AnalysisOutput::without_rounds(report, fit.agencies)
            .print(self.output.0, self.svg.as_deref())
    }

    pub(super) fn report(&self, fit: &StoredFit) -> Result<Report> {
        let weights = self.contrasts.iter().map(|text| fit.contrast_weights(text, &self.at));
        let weights = weights.collect::<Result<Vec<_>>>()?;
        let estimate =
            |(text, weights): (&String, &Vec<f64>)| fit.combine(self.label(text), weights);
        let contrasts: Vec<Estimate> = self.contrasts.iter().zip(&weights).map(estimate).collect();
        let curve =
            self.curve.as_ref().map(|name| Curve::new(fit, name, &self.curve_options, &self.at));
        let curve = curve.transpose()?;
        ensure!(
            self.at.is_empty()
                || curve.is_some()
                || self.contrasts.iter().any(|text| is_comparison(text)),
            "--at applies only to a comparison with `vs` and to --curve"
        );
        let mut tests =
            self.test.iter().map(|text| fit.test_named(text)).collect::<Result<Vec<_>>>()?;
        tests.extend(self.joint.then(|| fit.test("all contrasts".to_owned(), &weights)));
        if contrasts.is_empty() && tests.is_empty() && curve.is_none() {
            tests = fit.test_all()?;
        }

        let objects: Vec<Value> = contrasts
            .iter()
            .map(|row| Value::Object(row.to_json("contrast", fit.is_ratio())))
            .collect();
        let test_objects: Vec<Value> = tests.iter().map(|test| json!(test)).collect();
        let mut csv_tables = [
            (!objects.is_empty())
                .then(|| to_csv(&[&["contrast"], &CSV_FIELDS[..]].concat(), &objects)),
            (!tests.is_empty()).then(|| to_csv(&wald::CSV_COLUMNS, &test_objects)),
            curve.as_ref().map(|curve| to_csv(&CURVE_COLUMNS, &curve.point_objects())),
        ]
        .into_iter()
        .flatten();
        let csv = csv_tables.next().unwrap_or_default();
        ensure!(
            self.output.0 != OutputFormat::Csv || csv_tables.next().is_none(),
            "CSV holds one table: ask for contrasts, tests or a curve alone, or use --format json"
        );
        let table = Table::new_numeric(
            "Contrasts",
            ["contrast", fit.contrast_name(), "95 % interval", "p-value"],
        );
        let section = Section::new("Contrasts and tests")
            .with_subject(&format!("From the fit of {}", fit.formula))
            .table(table.rows(contrasts.iter().map(|row| row.cells(fit.is_ratio()))))
            .table(wald::table(&tests));
        let figures =
            plot(fit, &contrasts).into_iter().chain(curve.as_ref().and_then(Curve::figure));

        let doubts = contrasts
            .iter()
            .map(|row| doubt(&row.name, row.result.as_ref().err(), row.bias.is_some()));
        let doubts = doubts.chain(tests.iter().map(|test| {
            doubt(
                &format!("The test of {}", test.test),
                test.withheld.as_ref(),
                test.bias.is_some(),
            )
        }));
        let doubts = doubts.chain(curve.iter().map(|curve| {
            doubt(
                &format!("The curve of {}", curve.column),
                curve.withheld.as_ref(),
                curve.bias.is_some(),
            )
        }));
        let is_simulated = fit.notes.iter().any(|note| note == SIMULATION_NOTE);
        let report = Report {
            sections: vec![curve.iter().map(Curve::table).fold(section, Section::table)],
            json: into_fields(json!({
                "analysis": "contrast",
                "formula": fit.formula,
                "ratio_name": fit.ratio_name,
                "contrasts": objects,
                "tests": test_objects,
                "curve": curve.as_ref().map(Curve::to_json),
                // These are the cost of this command. A null would mean that the result has no noise.
                "epsilon": 0.0,
                "budget_share": 0.0,
            })),
            csv,
            figure: figures.reduce(Figure::above),
            warnings: fit
                .warnings
                .iter()
                .filter(|warning| *warning != MARK)
                .map(|warning| printable(warning))
                .collect(),
            ..Report::default()
        };
        let cautions = doubts.flatten().chain(curve.as_ref().and_then(Curve::describe_cut));
        let partial = fit.warn_about_partial_effects(&self.contrasts, self.curve.as_deref());
        let report = report.with_cautions(cautions.chain(partial).collect());
        let is_marked = fit.notes.iter().any(|note| note == MARK);
        let report = report.marked(if is_marked { Delivery::Marked } else { Delivery::Plain });
        Ok(if is_simulated { report.simulated() } else { report })
    }

    /// Returns the name of a contrast's row, which includes the values at which a comparison is made.
    fn label(&self, text: &str) -> String {
        let has_at = !self.at.is_empty() && is_comparison(text);
        if has_at {
            format!("{}, at {}", text.trim(), self.at.join(", "))
        } else {
            text.trim().to_owned()
        }
    }
}

fn is_comparison(text: &str) -> bool {
    crate::expression::text::split(text, " vs ").len() > 1
}

/// Returns the warning about a result that is withheld or may be biased.
fn doubt(subject: &str, withheld: Option<&String>, is_biased: bool) -> Option<String> {
    let withheld = withheld.map(|reason| format!("{subject} is withheld, because {reason}."));
    let biased = is_biased.then(|| format!("{subject} depends on terms that may be biased."));
    withheld.or(biased).map(|warning| printable(&warning))
}

pub(super) fn plot(fit: &StoredFit, contrasts: &[Estimate]) -> Option<Figure> {
    let row = |contrast: &Estimate| ForestRow {
        label: contrast.name.clone(),
        interval: contrast.interval(fit.is_ratio()),
        note: "withheld".to_owned(),
    };
    (!contrasts.is_empty()).then(|| {
        forest(&Forest {
            title: format!("Contrasts: {}", fit.formula),
            axis_label: fit.contrast_name().to_owned(),
            is_ratio: fit.is_ratio(),
            rows: contrasts.iter().map(row).collect(),
        })
    })
}
