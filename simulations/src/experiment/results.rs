//! What the runs came to: as rows with mean and spread, and as tables for people and programs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_job::evaluation::SQUARED_ERROR;

use super::plan::TrainingMethod;
use super::vary::{self, without};
use crate::error::SimulationError;
use crate::results_folder::Written;

/// Fields of a run that are columns of the table for programs.
pub const COLUMNS: &str = "problem,what,mode,target,seed,accuracy,auc,bits,epsilon,delta,\
                       noise_multiplier,rounds,sampling_rate,clip_norm,seconds";

/// What is said of [`Run::explained`].
const EXPLAINED: &str = "share explained";

/// What one agency's own held-out records say.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Site {
    /// Share of them that are right.
    pub accuracy: f64,
    /// Area under the ROC curve, of binary labels of both kinds.
    pub auc: Option<f64>,
}

/// One training and its measurements on the held-out records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    /// The experiment.
    pub problem: String,
    /// That of its cell, which its files have, too.
    pub name: String,
    pub what: TrainingMethod,
    /// Privacy mode or algorithm, and what else differs.
    pub mode: String,
    /// Epsilon that was asked for.
    pub target: Option<f64>,
    pub seed: u32,
    /// Share of the held-out records (of a language model, tokens) that are right; absent where numbers are learned.
    pub accuracy: Option<f64>,
    /// Area under the ROC curve, of binary labels.
    pub auc: Option<f64>,
    /// On each agency's own held-out records, where it has any.
    pub sites: BTreeMap<String, Site>,
    /// Epsilon of the plan: what the agencies' books reserve.
    pub epsilon: Option<f64>,
    pub delta: f64,
    pub noise_multiplier: Option<f64>,
    pub rounds: u32,
    pub sampling_rate: f64,
    pub clip_norm: f64,
    /// Of the first and the last round.
    pub learning_rate: (f32, f32),
    pub momentum: f32,
    /// Middle wall-clock time of a secure round, training at all nodes included.
    pub round_millis: Option<f64>,
    /// Wall-clock time.
    pub seconds: f64,
    /// Hash of all that the result depends on.
    pub key: String,
    /// Bits per token, of a language model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bits: Option<f64>,
    /// Mean squared error on the held-out records, where numbers are learned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub squared_error: Option<f64>,
    /// Where the label is a number the coefficient of determination (R squared), of a count the explained deviance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub explained: Option<f64>,
    /// Share of the records with a backdoor's trigger that the model takes for what the attackers want.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backdoor_success: Option<f64>,
    /// Bits, share explained, squared error, AUC or accuracy after so many rounds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub curve: Vec<(u32, f64)>,
    /// Epsilon in the agencies' books after each secure round, where there is a curve.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub epsilon_by_round: Vec<f64>,
    /// What else this run has from a list of the experiment.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// Every value that its list gives. Others may give another one, or none.
    #[serde(skip)]
    pub given: BTreeMap<String, String>,
}

impl Run {
    /// As programs read it: with mode or algorithm alone, as the settings have columns of their own.
    pub fn for_programs(&self) -> Self {
        Self { mode: without(&self.settings, &self.mode).to_owned(), ..self.clone() }
    }
}

/// Runs that differ in the seed only. Pairs are mean and standard deviation over the seeds.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Row {
    pub problem: String,
    pub what: TrainingMethod,
    pub mode: String,
    pub target: Option<f64>,
    pub delta: f64,
    /// Number of runs.
    pub seeds: usize,
    pub accuracy: Option<(f64, f64)>,
    /// Mean over the agencies of the accuracy on their own held-out records.
    pub sites: Option<(f64, f64)>,
    pub auc: Option<(f64, f64)>,
    /// The largest epsilon of a plan.
    pub epsilon: Option<f64>,
    pub round_millis: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bits: Option<(f64, f64)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub squared_error: Option<(f64, f64)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub explained: Option<(f64, f64)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backdoor_success: Option<(f64, f64)>,
    /// Those of its runs.
    #[serde(skip)]
    pub settings: BTreeMap<String, String>,
}

impl Row {
    /// What rows are compared by, and what that is called: bits of language models, what is explained where the label is a
    /// number or a count, the squared error where numbers are
    /// learned, the mean accuracy of the sites where they measure, else the AUC or the accuracy.
    pub fn quality(&self) -> ((f64, f64), &'static str) {
        let sites = self.sites.map(|sites| (sites, "mean accuracy of the sites"));
        let auc = self.auc.map(|auc| (auc, "AUC"));
        let bits = self.bits.map(|bits| (bits, "bits per token"));
        let error = self.squared_error.map(|error| (error, SQUARED_ERROR));
        let accuracy = (self.accuracy.unwrap_or_default(), "accuracy");
        let explained = self.explained.map(|explained| (explained, EXPLAINED));
        bits.or(explained).or(error).or(sites).or(auc).unwrap_or(accuracy)
    }

    /// What was trained, in a few words; of comparisons also on which tables, where there are several.
    pub fn label(&self) -> String {
        let what = match self.what {
            TrainingMethod::Pooled => "pooled",
            TrainingMethod::Alone => "each alone",
            TrainingMethod::Cyclic => "cyclic",
            TrainingMethod::Federated => return self.mode.clone(),
        };
        format!("{what}, no privacy{}", vary::in_words(&self.settings))
    }

    /// Whether a run belongs to it.
    pub fn has(&self, run: &Run) -> bool {
        let own = (&self.problem, self.what, &self.mode, self.target);
        own == (&run.problem, run.what, &run.mode, run.target)
    }
}

/// The rows, in the order of their first runs.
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
            ..Row::default()
        };
        let group: Vec<&Run> = runs.iter().filter(|run| row.has(run)).collect();
        let all = |value: &dyn Fn(&Run) -> Option<f64>| {
            let values: Option<Vec<f64>> = group.iter().map(|run| value(run)).collect();
            values.map(|values| moments(&values))
        };
        let site = |run: &Run| {
            let accuracies: Vec<f64> = run.sites.values().map(|site| site.accuracy).collect();
            (!accuracies.is_empty()).then(|| moments(&accuracies).0)
        };
        row.seeds = group.len();
        (row.accuracy, row.squared_error) =
            (all(&|run| run.accuracy), all(&|run| run.squared_error));
        (row.sites, row.auc, row.bits) = (all(&site), all(&|run| run.auc), all(&|run| run.bits));
        row.explained = all(&|run| run.explained);
        row.backdoor_success = all(&|run| run.backdoor_success);
        row.epsilon = group.iter().filter_map(|run| run.epsilon).reduce(f64::max);
        row.round_millis = all(&|run| run.round_millis).map(|(mean, _)| mean);
        rows.push(row);
    }
    rows
}

/// A column of the table for people: its name, a factor, digits after the point, and the figure.
type Figure = (&'static str, f64, usize, fn(&Row) -> Option<(f64, f64)>);

/// Each is shown where a row has it.
const FIGURES: [Figure; 7] = [
    ("accuracy, %", 100.0, 1, |row| row.accuracy),
    (EXPLAINED, 1.0, 3, |row| row.explained),
    (SQUARED_ERROR, 1.0, 3, |row| row.squared_error),
    ("mean of the sites, %", 100.0, 1, |row| row.sites),
    ("AUC", 1.0, 3, |row| row.auc),
    ("bits per token", 1.0, 3, |row| row.bits),
    ("backdoor works, %", 100.0, 1, |row| row.backdoor_success),
];

/// A table for each experiment, and one by agency where these have held-out records of their own.
pub fn markdown(rows: &[Row], runs: &[Run]) -> String {
    let mut out = String::new();
    for rows in rows.chunk_by(|a, b| a.problem == b.problem) {
        let has = |(.., of): &&Figure| rows.iter().any(|row| of(row).is_some());
        let figures: Vec<&Figure> = FIGURES.iter().filter(has).collect();
        let names = figures.iter().map(|(name, ..)| *name);
        let header: Vec<_> =
            ["what", "epsilon", "delta"].into_iter().chain(names).chain(["seeds"]).collect();
        let line = |row: &Row| {
            let private = |text: String| if row.target.is_some() { text } else { "-".into() };
            let mut line = vec![
                row.label(),
                private(row.target.unwrap_or_default().to_string()),
                private(format!("{:e}", row.delta)),
            ];
            for (_, factor, digits, of) in &figures {
                let shown = |(mean, spread): (f64, f64)| {
                    in_words((mean * factor, spread * factor), row.seeds, *digits)
                };
                line.push(of(row).map_or("-".into(), shown));
            }
            line.push(row.seeds.to_string());
            line
        };
        let lines: Vec<_> = rows.iter().map(line).collect();
        out += &format!("### {}\n\n{}\n", rows[0].problem, table(&header, &lines));
        if rows.iter().any(|row| row.sites.is_some()) {
            out += &by_site(rows, runs);
        }
    }
    out
}

/// Accuracy and AUC of each agency's own held-out records, averaged over the seeds: alone, pooled, and
/// federated without and with privacy.
fn by_site(rows: &[Row], runs: &[Run]) -> String {
    let shown = |row: &&Row| match row.what {
        TrainingMethod::Federated => {
            let kind = row.mode.split(", ").next().unwrap_or_default();
            ["none", "fedavg", "own-intercept", "record"].contains(&kind)
        }
        what => what != TrainingMethod::Cyclic,
    };
    let (mut header, mut lines) = (vec!["agency".to_owned()], BTreeMap::new());
    for row in rows.iter().filter(shown) {
        let epsilon = row.target.map_or(String::new(), |e| format!(", epsilon {e}"));
        header.push(format!("{}{epsilon}", row.label()));
        let mut of_agency: BTreeMap<&String, Vec<&Site>> = BTreeMap::new();
        for (agency, site) in runs.iter().filter(|run| row.has(run)).flat_map(|run| &run.sites) {
            of_agency.entry(agency).or_default().push(site);
        }
        for (agency, sites) in of_agency {
            let accuracies: Vec<f64> = sites.iter().map(|site| site.accuracy * 100.0).collect();
            let aucs: Option<Vec<f64>> = sites.iter().map(|site| site.auc).collect();
            let auc = aucs.map_or(String::new(), |aucs| format!(", {:.3}", moments(&aucs).0));
            let line = lines.entry(agency).or_insert_with(|| vec![agency.clone()]);
            line.push(format!("{:.1}{auc}", moments(&accuracies).0));
        }
    }
    let header: Vec<&str> = header.iter().map(String::as_str).collect();
    let lines: Vec<_> = lines.into_values().collect();
    format!(
        "Accuracy in % and AUC on each agency's own held-out records:\n\n{}\n",
        table(&header, &lines)
    )
}

/// The settings in which any runs differ, and that no column has anyway.
pub fn settings(runs: &[Run]) -> BTreeSet<&str> {
    let names = runs.iter().flat_map(|run| run.settings.keys()).map(String::as_str);
    names.filter(|name| COLUMNS.split(',').all(|column| column != *name)).collect()
}

/// Figures of runs that few experiments have, which are columns only there.
type RareFigure = (&'static str, fn(&Run) -> Option<f64>);

/// Those that any run has.
pub fn rare_figures(runs: &[Run]) -> Vec<RareFigure> {
    let all: [RareFigure; 3] = [
        ("explained", |run| run.explained),
        ("squared_error", |run| run.squared_error),
        ("backdoor_success", |run| run.backdoor_success),
    ];
    all.into_iter().filter(|(_, of)| runs.iter().any(|run| of(run).is_some())).collect()
}

/// Writes a document for programs and texts for people into a results folder, each by its name.
///
/// # Errors
/// If one of them would replace somebody's own file, or from the file system.
pub fn write(
    written: &Written,
    (name, document): (&str, &impl Serialize),
    texts: &[(&str, &str)],
) -> Result<(), SimulationError> {
    let json = serde_json::to_string_pretty(document);
    let json = json.map_err(SimulationError::settings)? + "\n";
    let files = [(name, json.as_str())].into_iter().chain(texts.iter().copied());
    written.put(&files.map(|(name, text)| (name.to_owned(), text.into())).collect())
}

/// How a command ends that has `written` its results, or could not. Cells may have failed before: on a full disk it is
/// often both, and both are told.
pub fn ended<T>(
    failure: Option<SimulationError>,
    written: Result<T, SimulationError>,
) -> Result<T, SimulationError> {
    match (failure, written) {
        (None, written) => written,
        (Some(failure), Ok(_)) => Err(failure),
        (Some(failure), Err(error)) => {
            let both = format!("{failure}; nor can tables be written: {error}");
            Err(SimulationError::Settings(both))
        }
    }
}

/// A table in Markdown.
pub fn table(header: &[&str], lines: &[Vec<String>]) -> String {
    let mut out = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(header.len()));
    lines.iter().for_each(|line| out += &format!("| {} |\n", line.join(" | ")));
    out
}

/// Mean and standard deviation of a sample (n - 1).
pub fn moments(values: &[f64]) -> (f64, f64) {
    let n = values.len() as f64;
    let mean = values.iter().sum::<f64>() / n;
    let squares: f64 = values.iter().map(|v| (v - mean).powi(2)).sum();
    (mean, if values.len() < 2 { 0.0 } else { (squares / (n - 1.0)).sqrt() })
}

/// The same in words; a single value has no deviation.
pub fn in_words((mean, deviation): (f64, f64), seeds: usize, digits: usize) -> String {
    if seeds < 2 {
        return format!("{mean:.digits$}");
    }
    format!("{mean:.digits$} ± {deviation:.digits$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_that_failed_and_results_that_are_not_written_are_both_told() {
        let dir = tempfile::tempdir().unwrap();
        // A folder is in the way of the file.
        std::fs::create_dir(dir.path().join("x.json")).unwrap();
        let out = Written::by("utility", dir.path()).unwrap();
        let end = |failure: Option<&str>, name| {
            let failure = failure.map(|text| SimulationError::Settings(text.to_owned()));
            ended(failure, write(&out, (name, &"x"), &[])).map_err(|error| error.to_string())
        };
        assert_eq!(end(None, "y.json"), Ok(()));
        assert_eq!(end(Some("1 of 4 cells failed"), "y.json"), Err("1 of 4 cells failed".into()));
        assert!(end(None, "x.json").unwrap_err().contains("x.json"));
        let both = end(Some("1 of 4 cells failed"), "x.json").unwrap_err();
        assert!(
            both.starts_with("1 of 4 cells failed; nor can") && both.contains("x.json"),
            "{both}"
        );
    }
}
