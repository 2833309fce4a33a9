//! Checks the benchmark's results against its utility targets, which are minimum values for metrics of model quality.

use serde::{Deserialize, Serialize};
use tributary_federation::error::SimulationError;

use crate::experiment::results::{Row, Run};

/// A utility target with its measured value.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Target {
    /// Description of the target.
    pub text: String,
    /// The measured value.
    pub reached: f64,
    /// The minimum acceptable value.
    pub least: f64,
}

impl Target {
    /// Whether the measured value is at least the minimum.
    pub fn met(&self) -> bool {
        self.reached >= self.least
    }
}

/// The contents of `targets.toml`. A rule requires `mean(of) >= mean(above) + margin`, or `mean(of) >= margin` without
/// `above`. Here `mean(name)` is the mean of the metric `figure` over all runs in the result row that contains the run
/// with that name.
#[derive(Debug, Deserialize)]
struct Rules {
    targets: Vec<Rule>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    text: String,
    figure: String,
    of: String,
    above: Option<String>,
    margin: f64,
}

/// Evaluates every target whose result rows exist.
pub fn check(rows: &[Row], runs: &[Run]) -> Result<Vec<Target>, SimulationError> {
    let rules = toml::from_str::<Rules>(include_str!("../../../../scenarios/public/targets.toml"));
    let target = |Rule { text, figure, of, above, margin }| {
        let mean = |name: String| {
            let has_name =
                |run: &&Run| run.name == name || run.name == format!("{name}-{}", run.seed);
            let run = runs.iter().find(has_name)?;
            Some(rows.iter().find(|row| row.has(run))?.figure(&figure)?.0)
        };
        Some(Target { text, reached: mean(of)?, least: above.map_or(Some(0.0), mean)? + margin })
    };
    Ok(rules.map_err(SimulationError::settings)?.targets.into_iter().filter_map(target).collect())
}
