//! The results of a sweep: single runs, rows with the mean and standard deviation over seeds, and their tables.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_dp::Unit;
use tributary_job::evaluation::{OWN_LOSS, SQUARED_ERROR};
use tributary_render::escape_markdown;

use super::plan::{Cell, TrainingMethod};
use super::sites::{self, ScoresBySite, Site};
use super::vary::{self, strip_settings};

/// The fields of a run that are always columns of the CSV and Parquet results.
pub const COLUMNS: &str = "problem,what,mode,target,seed,accuracy,auc,bits,epsilon,delta,\
                       noise_multiplier,rounds,sampling_rate,clip_norm,seconds";

/// The privacy unit of a run without differential privacy.
const NO_PRIVACY: &str = "none";

/// The columns besides [`COLUMNS`] that hold no metric.
const OTHER_COLUMNS: &str = "run,name,label,seeds,round,algorithm,strategy,privacy_unit";

/// The prefix of a network's own metric whose name is taken.
pub const OWN_PREFIX: &str = "metric_";

/// The most rows of a sweep that all get a column in the table of each agency's scores.
const MAX_SITE_COLUMNS: usize = 8;

/// The display name of [`Run::explained`].
const EXPLAINED: &str = "share explained";

/// Metrics of the agencies' predictions on their own held-out records.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Quality {
    /// Area under the ROC curve over all of these records.
    pub auc: f64,
    /// Accuracy over all these records, at threshold 0.5.
    pub accuracy: f64,
    /// Mean of the per-agency AUCs, over the agencies that have held-out records of both classes and enough training
    /// records to train alone (at least five of each class).
    pub own_auc: f64,
    /// Mean of the per-agency accuracies, over the same agencies as `own_auc`.
    pub own_accuracy: f64,
}

/// One training run and its metrics on the held-out records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    /// The name of the sweep.
    pub problem: String,
    /// The name of the run's [`Cell`] (one combination of settings and seed), which is also used for its files.
    pub name: String,
    pub what: TrainingMethod,
    /// The privacy mode or algorithm, followed by the varied settings.
    pub mode: String,
    /// The target epsilon.
    pub target: Option<f64>,
    pub seed: u32,
    /// Accuracy on the held-out records, or per token for a language model; absent for regression.
    pub accuracy: Option<f64>,
    /// Area under the ROC curve; absent unless the label is binary.
    pub auc: Option<f64>,
    /// Metrics on each agency's own held-out records, if it has any.
    pub sites: BTreeMap<String, Site>,
    /// The plan's epsilon, which the agencies reserve in their budget ledgers.
    pub epsilon: Option<f64>,
    pub delta: f64,
    pub noise_multiplier: Option<f64>,
    pub rounds: u32,
    pub sampling_rate: f64,
    pub clip_norm: f64,
    /// Learning rates of the first and last round.
    pub learning_rate: (f32, f32),
    pub momentum: f32,
    /// Median wall-clock time of a federated round, including training at all nodes.
    pub round_millis: Option<f64>,
    /// Wall-clock time of the whole run.
    pub seconds: f64,
    /// The cache key: a hash of all inputs of the run.
    pub key: String,
    /// Bits per token; absent unless the model is a language model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bits: Option<f64>,
    /// Mean squared error on the held-out records, for regression.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub squared_error: Option<f64>,
    /// The mean of a custom network's own loss on the held-out records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<f64>,
    /// R squared for a numeric label, or the explained deviance for a count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub explained: Option<f64>,
    /// The macro-F1 of a federated classifier on the held-out records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub macro_f1: Option<f64>,
    /// Fraction of the triggered records that are predicted as the backdoor's target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backdoor_success: Option<f64>,
    /// Metrics without per-agency logit offsets (a constant that each agency fits on its training rows and adds to the
    /// model's logits). Only the inventory benchmark records these metrics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quality: Option<Quality>,
    /// Like `quality`, but with per-agency logit offsets. Absent if each agency has its own model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub with_offsets: Option<Quality>,
    /// The primary metric by number of completed rounds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub curve: Vec<(u32, f64)>,
    /// Every metric at the points of `curve`, by number of training rounds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub curve_metrics: Vec<(u32, BTreeMap<String, f64>)>,
    /// The means of a custom network's own metrics other than its accuracy, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, f64>,
    /// The warnings that a single run would give about its tables, its rounds and its model.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The algorithm of a federated run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub algorithm: Option<String>,
    /// The name of the run's Python strategy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strategy: Option<String>,
    /// What the researcher's module has computed in Python, and how real nodes would differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub module_in_python: Option<String>,
    /// What epsilon protects: `record`, `person` or `agency`. It is `none` without differential privacy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub privacy_unit: Option<String>,
    /// Cumulative epsilon after each round, including statistics and evaluation rounds. Empty unless a curve is
    /// recorded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub epsilon_by_round: Vec<f64>,
    /// The values of the varied settings, except mode and epsilon.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// Like `settings`, but including the values that are constant within the run's `[[vary]]` entry. Other `[[vary]]`
    /// entries may set these values differently, or not at all.
    #[serde(skip)]
    pub given: BTreeMap<String, String>,
    /// As [`Cell::shares_start`].
    #[serde(skip)]
    pub shares_start: bool,
}

impl Run {
    /// Creates a cell's run without measurements. `problem` is the name of its sweep.
    pub fn from_cell(problem: &str, cell: &Cell, key: &str) -> Self {
        Self {
            problem: problem.to_owned(),
            name: cell.name.clone(),
            what: cell.method,
            mode: cell.label.clone(),
            settings: cell.settings.clone(),
            seed: cell.seed,
            target: cell.job.privacy.epsilon,
            delta: cell.job.privacy.delta,
            rounds: cell.passes.map_or(0, |passes| passes.count.get()),
            sampling_rate: 1.0,
            key: key.to_owned(),
            ..Self::default()
        }
    }

    /// Adds what the cell says about the run. A cached run may come from a sweep that described it otherwise.
    pub fn describe(&mut self, Cell { method, job, given, shares_start, .. }: &Cell) {
        let is_federated = *method == TrainingMethod::Federated;
        let algorithm =
            given.get("algorithm").map_or(job.training.algorithm_name(), String::as_str);
        let strategy = job.training.strategy.as_ref().filter(|_| is_federated);
        let unit = match job.unit() {
            _ if !job.privacy.mode.is_private() => NO_PRIVACY,
            Unit::Record => "record",
            Unit::Person => "person",
            Unit::Silo => "agency",
        };
        self.given.clone_from(given);
        self.shares_start = *shares_start;
        self.algorithm = is_federated.then(|| algorithm.to_owned());
        self.strategy = strategy.map(|strategy| strategy.name.clone());
        self.privacy_unit = Some(unit.to_owned());
    }

    /// Returns the value of a metric, by the name of its column.
    pub fn figure(&self, name: &str) -> Option<f64> {
        let built_in = FIGURES.iter().find(|figure| figure.0 == name);
        let own = name.strip_prefix(OWN_PREFIX).and_then(|own| self.metrics.get(own));
        built_in.and_then(|(.., extract)| extract(self)).or(self.metrics.get(name).or(own).copied())
    }

    /// Returns the column names of the network's own metrics. A name that a table already uses for something else than a
    /// metric gets a prefix.
    pub fn own_figure_names(&self) -> impl Iterator<Item = String> {
        self.metrics.keys().map(|name| own_column(name))
    }

    /// Returns the learning curve as metrics by training round. A run from an older cache has only its primary metric, by
    /// completed rounds.
    pub fn points(&self) -> Vec<(u32, BTreeMap<String, f64>)> {
        if !self.curve_metrics.is_empty() {
            return self.curve_metrics.clone();
        }
        let point = |value: f64| BTreeMap::from([(self.curve_metric_name().to_owned(), value)]);
        self.curve.iter().map(|(round, value)| (*round, point(*value))).collect()
    }

    /// Returns the name of the metric in [`Self::curve`].
    pub fn curve_metric_name(&self) -> &'static str {
        let is_classifier = self.loss.and(self.accuracy).is_some();
        let others = ["bits", "explained", "squared_error", "loss", "auc"].into_iter();
        let mut present = others.filter(|name| !is_classifier && self.figure(name).is_some());
        present.next().unwrap_or("accuracy")
    }

    /// Mean over the agencies of the accuracy on their own held-out records.
    fn mean_of_sites(&self) -> Option<f64> {
        let accuracies: Vec<f64> =
            self.sites.values().map(|site| site.accuracy).collect::<Option<_>>()?;
        (!accuracies.is_empty()).then(|| mean_and_deviation(&accuracies).0)
    }

    /// Returns a copy for export, whose `mode` omits the settings because they have their own columns.
    pub fn for_export(&self) -> Self {
        Self { mode: strip_settings(&self.settings, &self.mode).to_owned(), ..self.clone() }
    }
}

/// A summary of the runs that differ only in their seed. As in a run, `problem` is the sweep's name, `what` the
/// training method and `target` the target epsilon.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Row {
    pub problem: String,
    pub what: TrainingMethod,
    pub mode: String,
    pub target: Option<f64>,
    pub delta: f64,
    /// Number of runs.
    pub seeds: usize,
    /// Mean and standard deviation of each metric over the seeds, keyed by the name of its column.
    #[serde(flatten)]
    pub figures: BTreeMap<String, Option<(f64, f64)>>,
    /// The largest planned epsilon among the runs.
    pub epsilon: Option<f64>,
    pub round_millis: Option<f64>,
    /// As [`Run::privacy_unit`].
    #[serde(skip)]
    pub privacy_unit: Option<String>,
    /// The varied settings of the row's runs.
    #[serde(skip)]
    pub settings: BTreeMap<String, String>,
    /// As [`Cell::shares_start`].
    #[serde(skip)]
    pub shares_start: bool,
}

impl Row {
    /// Whether the row's runs are independent repetitions, whose spread gives an interval.
    pub fn has_intervals(&self) -> bool {
        self.seeds > 1 && !self.shares_start
    }

    /// Returns each agency's scores in the row's runs.
    pub fn scores_by_site<'a>(&self, runs: &'a [Run]) -> ScoresBySite<'a> {
        sites::collect(&Vec::from_iter(
            runs.iter().filter(|run| self.has(run)).map(|run| &run.sites),
        ))
    }

    /// Returns the mean and standard deviation of the primary metric, and its display name. The first available one is
    /// used: bits per token, R squared or explained deviance, squared error, a network's own loss unless it has
    /// an accuracy, mean accuracy of the sites, AUC or accuracy.
    pub fn quality(&self) -> ((f64, f64), &'static str) {
        let order = [
            ("bits", "bits per token"),
            ("explained", EXPLAINED),
            ("squared_error", SQUARED_ERROR),
            ("loss", OWN_LOSS),
            ("sites", "mean accuracy of the sites"),
            ("auc", "AUC"),
        ];
        let is_classifier = self.figure("loss").and(self.figure("accuracy")).is_some();
        let first = order
            .into_iter()
            .filter(|_| !is_classifier)
            .find_map(|(name, display_name)| Some((self.figure(name)?, display_name)));
        first.unwrap_or((self.figure("accuracy").unwrap_or_default(), "accuracy"))
    }

    /// Returns the mean and standard deviation of a metric, if all of the row's runs have that metric.
    pub fn figure(&self, name: &str) -> Option<(f64, f64)> {
        *self.figures.get(name)?
    }

    /// Returns a short label. The label of a baseline includes any varied data settings.
    pub fn label(&self) -> String {
        self.label_with("single agency")
    }

    /// Returns the privacy unit, unless the row has no differential privacy.
    pub fn protected_unit(&self) -> Option<&str> {
        self.privacy_unit.as_deref().filter(|unit| *unit != NO_PRIVACY)
    }

    /// Returns the label, followed by the privacy of a federated row.
    pub fn label_with_privacy(&self) -> String {
        match self.protected_unit() {
            Some(unit) => format!("{}, {unit}-level privacy", self.label()),
            None if self.what != TrainingMethod::Federated || self.target.is_some() => self.label(),
            None if self.mode == NO_PRIVACY => "federated, no privacy".to_owned(),
            None if self.privacy_unit.is_some() => format!("{}, no privacy", self.label()),
            None => self.label(),
        }
    }

    /// Like [`Row::label`], in the fixed wording of CSV and Parquet exports.
    pub fn export_label(&self) -> String {
        self.label_with("each alone")
    }

    fn label_with(&self, single_agency_label: &str) -> String {
        let what = match self.what {
            TrainingMethod::Pooled => "pooled",
            TrainingMethod::Alone => single_agency_label,
            TrainingMethod::Cyclic => "cyclic",
            TrainingMethod::Federated => return self.mode.clone(),
        };
        format!("{what}, no privacy{}", vary::label_suffix(&self.settings))
    }

    /// Whether a run belongs to this row.
    pub fn has(&self, run: &Run) -> bool {
        let row_key = (&self.problem, self.what, &self.mode, self.target, &self.privacy_unit);
        row_key == (&run.problem, run.what, &run.mode, run.target, &run.privacy_unit)
    }
}

/// Returns the name of the column for a metric of [`Run::metrics`] or [`Run::curve_metrics`].
pub fn own_column(name: &str) -> String {
    let is_figure = FIGURES.iter().any(|figure| figure.0 == name);
    let is_taken = COLUMNS.split(',').chain(OTHER_COLUMNS.split(',')).any(|column| column == name);
    if is_taken && !is_figure { format!("{OWN_PREFIX}{name}") } else { name.to_owned() }
}

/// Groups runs that differ only in their seed into rows, in order of first appearance.
pub fn rows(runs: &[Run]) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for run in runs {
        if rows.iter().any(|row| row.has(run)) {
            continue;
        }
        let mut row = Row {
            problem: run.problem.clone(),
            what: run.what,
            mode: run.mode.clone(),
            target: run.target,
            delta: run.delta,
            settings: run.settings.clone(),
            privacy_unit: run.privacy_unit.clone(),
            shares_start: run.shares_start,
            ..Row::default()
        };
        let group: Vec<&Run> = runs.iter().filter(|run| row.has(run)).collect();
        let summarise = |value: &dyn Fn(&Run) -> Option<f64>| {
            let values: Option<Vec<f64>> = group.iter().map(|run| value(run)).collect();
            values.map(|values| mean_and_deviation(&values))
        };
        row.seeds = group.len();
        let names = FIGURES.iter().map(|figure| figure.0.to_owned()).chain(run.own_figure_names());
        row.figures =
            names.map(|name| (name.clone(), summarise(&|run| run.figure(&name)))).collect();
        row.figures.retain(|name, mean| {
            mean.is_some() || ["accuracy", "sites", "auc"].contains(&name.as_str())
        });
        row.epsilon = group.iter().filter_map(|run| run.epsilon).reduce(f64::max);
        row.round_millis = summarise(&|run| run.round_millis).map(|(mean, _)| mean);
        rows.push(row);
    }
    rows
}

/// A metric: its column name, display name, multiplier for display, decimal places and accessor.
pub type Figure = (&'static str, &'static str, f64, usize, fn(&Run) -> Option<f64>);

/// All metrics. Each becomes a column if any run has it. A site is an agency, and per-agency offsets are added to the
/// logits.
pub const FIGURES: [Figure; 11] = [
    ("accuracy", "accuracy, %", 100.0, 1, |run| run.accuracy),
    ("explained", EXPLAINED, 1.0, 3, |run| run.explained),
    ("squared_error", SQUARED_ERROR, 1.0, 3, |run| run.squared_error),
    ("loss", OWN_LOSS, 1.0, 3, |run| run.loss),
    ("sites", "mean site accuracy, %", 100.0, 1, Run::mean_of_sites),
    ("auc", "AUC", 1.0, 3, |run| run.auc),
    ("bits", "bits per token", 1.0, 3, |run| run.bits),
    ("backdoor_success", "backdoor success, %", 100.0, 1, |run| run.backdoor_success),
    ("offset_auc", "AUC with per-agency offsets", 1.0, 3, |run| Some(run.with_offsets?.auc)),
    ("offset_accuracy", "accuracy with per-agency offsets, %", 100.0, 1, |r| {
        Some(r.with_offsets?.accuracy)
    }),
    ("own_auc", "AUC within an agency", 1.0, 3, |run| Some(run.quality?.own_auc)),
];

/// Returns the metrics that at least one of these rows has, each with its column name, display name, multiplier for display and
/// decimal places. A network's own metrics come last.
pub fn figures(rows: &[Row]) -> Vec<(&str, &str, f64, usize)> {
    let names = rows.iter().flat_map(|row| row.figures.keys()).map(String::as_str);
    let own = names.filter(|name| FIGURES.iter().all(|figure| figure.0 != *name));
    let own = BTreeSet::from_iter(own).into_iter().map(|name| (name, name, 1.0, 3));
    let built_in =
        FIGURES.map(|(name, heading, factor, digits, _)| (name, heading, factor, digits));
    let all = built_in.into_iter().chain(own);
    all.filter(|(name, ..)| rows.iter().any(|row| row.figure(name).is_some())).collect()
}

/// Renders a Markdown table for each sweep, and a per-agency table if the agencies have their own held-out records.
pub fn markdown(rows: &[Row], runs: &[Run]) -> String {
    let mut out = String::new();
    for rows in rows.chunk_by(|a, b| a.problem == b.problem) {
        let figures = figures(rows);
        let names = figures.iter().map(|(_, heading, ..)| *heading);
        let has_units = rows.iter().any(|row| row.protected_unit().is_some());
        let last = ["seeds"].into_iter().chain(has_units.then_some("privacy unit"));
        let header: Vec<_> =
            ["method", "epsilon", "delta"].into_iter().chain(names).chain(last).collect();
        let line = |row: &Row| {
            let if_private = |text: String| if row.target.is_some() { text } else { "-".into() };
            let mut line = vec![
                row.label(),
                if_private(row.target.unwrap_or_default().to_string()),
                if_private(format!("{:e}", row.delta)),
            ];
            for &(name, _, factor, digits) in &figures {
                line.push(match row.figure(name).map(|(a, b)| (a * factor, b * factor)) {
                    None => "-".into(),
                    Some((mean, _)) if !row.has_intervals() => format!("{mean:.digits$}"),
                    Some((mean, spread)) => format!("{mean:.digits$} ± {spread:.digits$}"),
                });
            }
            line.push(row.seeds.to_string());
            line.extend(has_units.then(|| {
                row.protected_unit().map_or("-".to_owned(), |unit| format!("{unit}-level"))
            }));
            line
        };
        let lines: Vec<_> = rows.iter().map(line).collect();
        out += &format!("### {}\n\n{}\n", rows[0].problem, table(&header, &lines));
        if rows.iter().any(|row| row.figure("sites").is_some()) {
            out += &by_site(rows, runs);
        }
    }
    out
}

/// Renders a table of the accuracy and AUC on each agency's own held-out records, averaged over the seeds. In a large
/// sweep, it has columns only for training alone, on the pooled data, and federated without and with privacy.
fn by_site(rows: &[Row], runs: &[Run]) -> String {
    let is_shown = |row: &&Row| match row.what {
        TrainingMethod::Federated => {
            let kind = row.mode.split(", ").next().unwrap_or_default();
            rows.len() <= MAX_SITE_COLUMNS
                || ["none", "fedavg", "own-intercept", "record"].contains(&kind)
        }
        what => what != TrainingMethod::Cyclic,
    };
    let (mut header, mut lines) = (vec!["agency".to_owned()], BTreeMap::new());
    for row in rows.iter().filter(is_shown) {
        let epsilon = row.target.map_or(String::new(), |e| format!(", epsilon {e}"));
        header.push(format!("{}{epsilon}", row.label()));
        for (agency, scores) in row.scores_by_site(runs) {
            let mean = |name: &str| scores.get(name).map(|values| mean_and_deviation(values).0);
            let Some(accuracy) = mean("accuracy") else { continue };
            let auc = mean("auc").map_or(String::new(), |auc| format!(", {auc:.3}"));
            let line = lines.entry(agency).or_insert_with(|| vec![agency.to_owned()]);
            // Write `-` for each earlier configuration that did not include this agency.
            line.resize(header.len() - 1, "-".to_owned());
            line.push(format!("{:.1}{auc}", accuracy * 100.0));
        }
    }
    let header: Vec<&str> = header.iter().map(String::as_str).collect();
    lines.values_mut().for_each(|line| line.resize(header.len(), "-".to_owned()));
    let lines: Vec<_> = lines.into_values().collect();
    format!(
        "Accuracy in % and AUC on each agency's own held-out records:\n\n{}\n",
        table(&header, &lines)
    )
}

/// Returns the varied settings that are not already standard columns.
pub fn settings(runs: &[Run]) -> BTreeSet<&str> {
    let names = runs.iter().flat_map(|run| run.settings.keys()).map(String::as_str);
    names.filter(|name| COLUMNS.split(',').all(|column| column != *name)).collect()
}

/// Renders a table in Markdown. Its cells stay text, because users name strategies and agencies.
fn table(header: &[&str], lines: &[Vec<String>]) -> String {
    fn line(cells: &[impl AsRef<str>]) -> String {
        let cells: Vec<_> = cells.iter().map(|cell| escape_markdown(cell.as_ref())).collect();
        format!("| {} |\n", cells.join(" | "))
    }
    let body: String = lines.iter().map(|cells| line(cells)).collect();
    format!("{}|{}\n{body}", line(header), "---|".repeat(header.len()))
}

/// Returns the mean and the sample standard deviation (with divisor n - 1).
pub fn mean_and_deviation(values: &[f64]) -> (f64, f64) {
    let n = values.len() as f64;
    let mean = values.iter().sum::<f64>() / n;
    let squares: f64 = values.iter().map(|v| (v - mean).powi(2)).sum();
    (mean, if values.len() < 2 { 0.0 } else { (squares / (n - 1.0)).sqrt() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_a_table_stay_text() {
        let text = table(&["method"], &[vec!["top-k|sign <b>".to_owned()]]);
        assert_eq!(text, "| method |\n|---|\n| top-k\\|sign &lt;b> |\n");
    }

    #[test]
    fn agency_missing_from_one_configuration_keeps_its_values_in_the_right_columns() {
        let run = |mode: &str, agency: &str| Run {
            what: TrainingMethod::Federated,
            mode: mode.to_owned(),
            sites: [(agency.to_owned(), Site { accuracy: Some(0.75), ..Site::default() })].into(),
            ..Run::default()
        };
        let runs = [run("none", "north"), run("record", "south")];
        let text = by_site(&rows(&runs), &runs);
        assert!(text.contains("| north | 75.0 | - |\n| south | - | 75.0 |"), "{text}");
    }
}
