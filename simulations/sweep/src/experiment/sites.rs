//! Each agency's own scores in a sweep: those of single runs, and their means over the seeds.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_job::JobSpec;
use tributary_job::family::graph::ACCURACY;
use tributary_training::Evaluation;

/// Metrics on one agency's own held-out records. They have no noise, so no epsilon covers them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Site {
    /// Fraction of correct predictions.
    pub accuracy: Option<f64>,
    /// Area under the ROC curve, if the label is binary and both classes occur.
    pub auc: Option<f64>,
    /// The loss and all other metrics, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, f64>,
}

impl Site {
    pub fn from_evaluation(job: &JobSpec, evaluation: &Evaluation) -> Self {
        Self::from_scores(evaluation.by_name(job))
    }

    pub fn from_scores(mut scores: BTreeMap<String, f64>) -> Self {
        Self { accuracy: scores.remove(ACCURACY), auc: scores.remove("auc"), metrics: scores }
    }

    /// Adds the scores of `other`, which replace any of the same name.
    pub fn overridden_by(&self, other: &Self) -> Self {
        let scores = self.scores().chain(other.scores());
        Self::from_scores(scores.map(|(name, value)| (name.to_owned(), value)).collect())
    }

    fn scores(&self) -> impl Iterator<Item = (&str, f64)> {
        let named = [(ACCURACY, self.accuracy), ("auc", self.auc)];
        let named = named.into_iter().filter_map(|(name, value)| Some((name, value?)));
        named.chain(self.metrics.iter().map(|(name, value)| (name.as_str(), *value)))
    }
}

/// The values that each metric has at each agency in some runs, by agency and metric.
pub type ScoresBySite<'a> = BTreeMap<&'a str, BTreeMap<&'a str, Vec<f64>>>;

/// Collects the scores of the runs of one row. A metric that some of them lack at an agency is left out there.
pub fn collect<'a>(runs: &[&'a BTreeMap<String, Site>]) -> ScoresBySite<'a> {
    let mut all = ScoresBySite::new();
    for (agency, site) in runs.iter().copied().flatten() {
        for (name, value) in site.scores() {
            all.entry(agency).or_default().entry(name).or_default().push(value);
        }
    }
    all.values_mut().for_each(|scores| scores.retain(|_, values| values.len() == runs.len()));
    all
}

/// Returns the names of the metrics that any agency has.
pub fn metric_names<'a>(rows: &[ScoresBySite<'a>]) -> BTreeSet<&'a str> {
    rows.iter().flat_map(BTreeMap::values).flat_map(BTreeMap::keys).copied().collect()
}
