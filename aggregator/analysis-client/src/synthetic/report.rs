//! The reports of `synthesize`: its plan, the summary of a measurement (the noisy marginal counts), and the list of
//! written files.

use std::path::PathBuf;

use serde_json::{Map, Value, json};
use tributary_analysis_rounds::Method as _;
use tributary_analysis_rounds::marginals::{Counts, Marginals};
use tributary_render::Section;
use tributary_value::number::format_thousands;

use super::measurement::Measurement;
use crate::{Forecast, Outcome, Report};

const NOTICE: &str = "Synthetic rows are for preparing analyses, not for conclusions. Run the finished analysis on the real data.";

const LOCAL_WARNING: &str = "The bounds and the frequent values were taken from the local files, so they are not protected. Rare values \
    that no card lists were replaced.";

const EXACT_WARNING: &str = "The counts have no noise, so the synthetic rows and the measurement have no privacy protection.";

/// A warning is given if the ratio of the number of real rows to the standard deviation of a count's noise is below
/// this value, because the relations between columns are then mostly noise.
const MIN_ROWS_TO_NOISE: f64 = 100.0;

/// The README of the output folder, which may hold several tables.
pub(super) const README: &str = "\
# Synthetic data

The rows in this folder are artificial. They are for preparing analyses, not for conclusions: write and try your code here,
then run it on the real data. Estimates, intervals and p-values from these rows are wrong.

- `AGENCY/TABLE.csv` was written by `tributary synthesize`. Use this folder as `--data`. The agencies differ only in their
  numbers of rows, and rows with the same person identifier are no more alike than any other rows.
- `TABLE.card.toml` describes the columns as the real agencies' cards do. Keep it here: local commands take the bounds,
  levels, event and person column from it. A value that a spreadsheet would run as a formula is written as a code, such as
  `'=x`, which the card translates back.
- `TABLE.declared.json` has the number of rows that each real agency declares. Analyses take their default time intervals
  and their forecasts from it.
- `TABLE.measurement.json`, if present, has the counts that were measured. `tributary synthesize --from-measurement FILE
  --out DIR` makes more rows from it at no privacy cost. Rows made with `--from-cards` have independent columns instead.

If a table was made from local files (`--data`), its bounds, frequent values and row counts were taken from those files
and are not protected. Rare categories that no card lists are written as `(other)`. If it was made with `--epsilon none`, nothing in it is protected.
";

/// One agency's file.
pub(super) struct WrittenFile {
    pub(super) agency: String,
    pub(super) path: PathBuf,
    pub(super) rows: u32,
}

/// The files and settings of one run.
pub(super) struct WrittenOutput {
    pub(super) out: PathBuf,
    pub(super) files: Vec<WrittenFile>,
    pub(super) card_path: PathBuf,
    /// The path of the measurement, or `None` if the synthetic rows were generated from the dataset cards alone.
    pub(super) measurement_path: Option<PathBuf>,
    pub(super) row_seed: u64,
    pub(super) fit_seconds: f64,
    /// Whether no row count was requested and the limit on the output's size allowed fewer rows than the default count.
    pub(super) is_truncated: bool,
}

impl WrittenOutput {
    pub(super) fn report(&self, measurement: &Measurement) -> Report {
        let rows: u32 = self.files.iter().map(|file| file.rows).sum();
        let columns: Vec<&str> = measurement
            .person_column
            .iter()
            .chain(measurement.columns.iter().map(|column| &column.name))
            .map(String::as_str)
            .collect();
        let measurement_path =
            self.measurement_path.as_ref().map(|path| path.display().to_string());
        let pattern = self.out.join("AGENCY").join(format!("{}.csv", measurement.table));
        let source = measurement_path.as_ref().map_or_else(
            || {
                "the columns' bounds and lists of values only; the columns are independent"
                    .to_owned()
            },
            |path| format!("{path}; --from-measurement makes more rows from it at no privacy cost"),
        );
        let facts = [
            ("Files", format!("{} for {} agencies", pattern.display(), self.files.len())),
            ("Rows", format_thousands(rows)),
            ("Columns", columns.join(", ")),
            ("Made from", source),
        ];
        let files = self.files.iter().map(|file| json!({ "agency": file.agency, "path": file.path.display().to_string(), "rows": file.rows }));
        let json = fields(json!({
            "table": measurement.table,
            "source": if measurement_path.is_some() { "measurement" } else { "cards" },
            "out": self.out.display().to_string(),
            "rows": rows,
            "columns": columns,
            "files": files.collect::<Vec<Value>>(),
            "card": self.card_path.display().to_string(),
            "measurement": measurement_path,
            "row_seed": self.row_seed,
            "fit_seconds": self.fit_seconds,
        }));
        let lines = self.files.iter().map(|file| {
            vec![file.agency.clone(), file.path.display().to_string(), file.rows.to_string()]
        });
        let csv = [header(&["agency", "path", "rows"])].into_iter().chain(lines).collect();
        let mut warnings = count_warnings(&measurement.counts, measurement.is_exact);
        warnings.extend(measurement.is_local.then(|| LOCAL_WARNING.to_owned()));
        warnings.extend(self.is_truncated.then(|| {
            format!(
                "The real table is larger than the {} rows that can be written.",
                format_thousands(rows)
            )
        }));
        Report {
            sections: vec![Section::new("Synthetic table").facts(facts).paragraph(NOTICE)],
            json,
            csv,
            figure: None,
            warnings,
            ..Report::default()
        }
    }
}

/// Describes the expected noise, for `--plan`.
pub(super) fn plan(marginals: &Marginals, forecast: &Forecast) -> Report {
    let noise = if forecast.context.is_exact {
        0.0
    } else {
        marginals.typical_noise(&forecast.context, forecast.noise)
    };
    let facts = [
        ("Declared rows", format_thousands(forecast.rows)),
        ("Noise in a count", format!("{noise:.0} rows (standard deviation)")),
    ];
    let section = Section::new("Expected precision").facts(facts).paragraph(
        "Combinations of values with fewer rows than this standard deviation are not reproduced.",
    );
    Report {
        sections: vec![section.paragraph(NOTICE)],
        json: fields(
            json!({ "columns": marginals.columns(), "declared_rows": forecast.rows, "count_noise": noise }),
        ),
        csv: vec![
            header(&["declared_rows", "count_noise"]),
            vec![forecast.rows.to_string(), noise.to_string()],
        ],
        figure: None,
        warnings: noise_warning(forecast.rows as f64, noise).into_iter().collect(),
        ..Report::default()
    }
}

/// Summarises a measurement without making rows.
pub(crate) fn summary(marginals: &Marginals, outcome: &Outcome) -> anyhow::Result<Report> {
    let counts = marginals.counts(&outcome.context, &outcome.sums)?;
    let (rows, columns) = (counts.rows.round().max(0.0) as u64, marginals.columns());
    let bins: Vec<usize> = counts.columns.iter().map(|column| column.bins.len()).collect();
    let facts = [
        ("Rows", format!("about {}", format_thousands(rows))),
        ("Columns", columns.join(", ")),
        ("Tables of counts", counts.tables.len().to_string()),
    ];
    let section = Section::new(marginals.title()).facts(facts);
    let section = section.paragraph("Repeating the `tributary synthesize` command writes rows from these counts at no further cost.").paragraph(NOTICE);
    let lines =
        columns.iter().zip(&bins).map(|(column, bins)| vec![column.clone(), bins.to_string()]);
    Ok(Report {
        sections: vec![section],
        json: fields(
            json!({ "rows": rows, "columns": columns, "bins": bins, "tables": counts.tables.len() }),
        ),
        csv: [header(&["column", "bins"])].into_iter().chain(lines).collect(),
        figure: None,
        warnings: count_warnings(&counts, outcome.context.is_exact),
        ..Report::default()
    })
}

fn count_warnings(counts: &Counts, is_exact: bool) -> Vec<String> {
    if is_exact {
        return vec![EXACT_WARNING.to_owned()];
    }
    counts
        .tables
        .last()
        .and_then(|table| noise_warning(counts.rows, table.noise))
        .into_iter()
        .collect()
}

fn noise_warning(rows: f64, noise: f64) -> Option<String> {
    (rows < MIN_ROWS_TO_NOISE * noise).then(|| {
        format!(
            "Each count has noise of about {noise:.0} rows, which is large for a table of about {:.0} rows, so the \
             synthetic rows resemble the real ones only roughly. Fewer --columns or a larger --epsilon reduce the \
             noise.",
            rows.max(0.0)
        )
    })
}

/// Adds the fields that all of this command's JSON objects have.
fn fields(object: Value) -> Map<String, Value> {
    let mut fields = if let Value::Object(fields) = object { fields } else { Map::new() };
    fields.insert("analysis".to_owned(), json!("synthesize"));
    fields.insert("notice".to_owned(), json!(NOTICE));
    fields
}

fn header(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}
