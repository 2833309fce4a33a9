//! The differences between versions, as text and as JSON.

use std::fmt;

use serde::Serialize;
use serde_json::json;
use tributary_training::scoring::classes::RiskiestTenth;
use tributary_training::scoring::gain::Verdict;
use tributary_value::terminal::{align_columns, printable};

use super::measures::Measure;
use crate::compare::Outcome;
use crate::compare::review::Review;

/// Versions of a model against the first of them.
#[derive(Debug)]
pub struct Report {
    pub(super) versions: Vec<VersionReport>,
    pub(super) measures: Vec<Measure>,
    pub(super) records: usize,
    pub(super) persons: Option<usize>,
    pub(super) origin: String,
    /// Warnings about the table and the versions.
    pub warnings: Vec<String>,
}

/// What is reported of one version without reference to the others.
#[derive(Debug, Serialize)]
pub(super) struct VersionReport {
    pub name: String,
    pub review: Vec<Review>,
    pub riskiest_tenth: Option<RiskiestTenth>,
}

impl Report {
    /// Returns what a command prints.
    pub fn format(&self, is_json: bool) -> String {
        if !is_json {
            return self.to_string();
        }
        let mut scores = Vec::new();
        for measure in &self.measures {
            for (index, version) in self.versions.iter().enumerate() {
                let gain = index.checked_sub(1).and_then(|later| measure.gains[later]);
                let (difference, interval) = gain.map(|gain| measure.to_difference(&gain)).unzip();
                scores.push(json!({
                    "task": measure.task, "metric": measure.metric, "version": version.name,
                    "score": measure.scores[index], "difference": difference, "interval": interval,
                    "verdict": (index > 0).then(|| gain.map_or(Verdict::Undecided, |gain| gain.verdict)),
                }));
            }
        }
        let report = json!({
            "test": { "records": self.records, "persons": self.persons, "origin": self.origin },
            "scores": scores,
            "versions": self.versions,
            "warnings": self.warnings,
        });
        format!("{report:#}\n")
    }

    /// Returns how the version with this index has done against the first, if it is another and its main score is defined.
    pub fn outcome(&self, index: usize) -> Option<Outcome> {
        let measure = self.measures.first()?;
        Some(Outcome {
            gain: (*measure.gains.get(index.checked_sub(1)?)?)?,
            against: self.versions[0].name.clone(),
            metric: measure.metric.to_owned(),
            score: measure.scores[index]?,
            other_score: measure.scores[0]?,
            records: self.records,
            origin: self.origin.clone(),
        })
    }

    /// Says in which measures the version after so many `later` ones differs from the first beyond chance.
    fn conclude(&self, later: usize) -> String {
        let (first, name) = (&self.versions[0].name, &self.versions[later + 1].name);
        let main = self.measures.iter().filter(|measure| measure.task.is_none());
        let main = main.filter_map(|measure| Some((measure.metric, measure.gains[later]?)));
        let [better, worse] = [Verdict::Better, Verdict::Worse].map(|verdict| {
            let metrics = main.clone().filter(|(_, gain)| gain.verdict == verdict);
            match &Vec::from_iter(metrics.map(|(metric, _)| metric))[..] {
                [others @ .., last] if !others.is_empty() => {
                    format!("{} and {last}", others.join(", "))
                }
                metrics => metrics.concat(),
            }
        });
        match (better.is_empty(), worse.is_empty()) {
            (false, true) => format!("{name} is better than {first} in {better}"),
            (true, false) => format!("{name} is worse than {first} in {worse}"),
            (false, false) => {
                format!("{name} is worse than {first} in {worse}, but better in {better}")
            }
            _ if main.clone().any(|(_, gain)| gain.interval.is_some()) => {
                format!(
                    "the difference between {name} and {first} is not statistically significant"
                )
            }
            _ => format!("the test records are too few to tell {name} from {first}"),
        }
    }

    fn table(&self) -> Vec<Vec<String>> {
        let header = ["metric", "version", "score", "difference", "95 % interval", "verdict"];
        let mut rows = vec![header.map(str::to_owned).to_vec()];
        for measure in self.measures.iter().filter(|measure| measure.unlabelled_target.is_none()) {
            let task = measure.task.as_ref().map(|task| format!(" of {}", printable(task)));
            let mut label = format!("{}{}", measure.metric, task.unwrap_or_default());
            for (index, version) in self.versions.iter().enumerate() {
                let score =
                    measure.scores[index].map_or("undefined".into(), |one| format!("{one:.4}"));
                let mut row = vec![std::mem::take(&mut label), version.name.clone(), score];
                if let Some(gain) = index.checked_sub(1).and_then(|later| measure.gains[later]) {
                    let (difference, interval) = measure.to_difference(&gain);
                    let interval = interval.map(|[low, high]| format!("{low:+.4} to {high:+.4}"));
                    let verdict = gain.verdict.name().to_owned();
                    row.extend([
                        format!("{difference:+.4}"),
                        interval.unwrap_or_default(),
                        verdict,
                    ]);
                }
                row.resize(header.len(), String::new());
                rows.push(row);
            }
        }
        rows
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for later in 0..self.versions.len() - 1 {
            writeln!(f, "{}", self.conclude(later))?;
        }
        let lines = align_columns(&self.table(), |column| column == 2 || column == 3);
        writeln!(f, "\n{}\n", lines.join("\n"))?;
        let persons = self.persons.map(|persons| format!(" ({persons} persons)"));
        writeln!(
            f,
            "test       {} records {}{}",
            self.records,
            self.origin,
            persons.unwrap_or_default()
        )?;
        let mut unlabelled =
            Vec::from_iter(self.measures.iter().filter_map(|one| one.unlabelled_target.as_ref()));
        unlabelled.dedup();
        for target in unlabelled {
            writeln!(
                f,
                "unscored   {}: the test records have no labels for it",
                printable(target)
            )?;
        }
        for VersionReport { name, review, riskiest_tenth } in &self.versions {
            if let Some(tenth) = riskiest_tenth {
                writeln!(f, "risk       {name}: {tenth}")?;
            }
            review.iter().try_for_each(|review| writeln!(f, "review     {name}: {review}"))?;
        }
        Ok(())
    }
}
