//! The results of a chaos run, as JSON and as one line of text.

use serde::Serialize;

/// The statistics of a run. In a successful run, `wrong_sums`, `lost_rounds`, `overcharged` and `undercharged` are zero
/// and `findings` is empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Summary {
    /// The seed of all random choices.
    pub seed: u64,
    /// Number of times that a process was killed.
    pub kills: u32,
    /// Number of kills that hit the aggregator.
    pub kills_of_the_aggregator: u32,
    /// Number of times that all processes were killed at once.
    pub kills_of_all_at_once: u32,
    /// Duration of each forced takeover, in which another aggregator process takes over a job. The process that ran the
    /// job is suspended in odd-numbered takeovers (counting from 1) and killed in even-numbered ones. Takeovers do not
    /// count towards `kills`.
    pub takeover_seconds: Vec<f64>,
    /// Where models and sums were kept: `bucket`, `folder` or `database`.
    pub object_store: &'static str,
    /// Number of injected outages of the object store (the bucket or the folder).
    pub outages: u32,
    /// Number of jobs that ran under fault injection (disturbed jobs).
    pub runs: u32,
    /// Number of disturbed jobs that certified rounds while another job was training.
    pub overlapping_runs: u32,
    /// Certified rounds in the disturbed jobs.
    pub rounds: u64,
    /// Attempts charged to agencies in the disturbed jobs.
    pub attempts: u64,
    /// Number of jobs whose evidence does not verify, or whose model is far from that of the job that ran without
    /// faults.
    pub wrong_sums: u32,
    /// Certified rounds that are missing from the job log, and rounds that a failed job did not reach.
    pub lost_rounds: u64,
    /// Duplicate charges, charges for attempts that cannot have run according to the job log, and budget reservations
    /// that were never freed.
    pub overcharged: u64,
    /// Vectors that have no charge in their agency's budget ledger, although they are in a certified sum or the ledger
    /// records them as sent.
    pub undercharged: u64,
    /// Largest difference of a parameter from the undisturbed model.
    pub model_distance: f64,
    /// Descriptions of the problems found.
    pub findings: Vec<String>,
    /// Total duration in seconds.
    pub seconds: f64,
}

impl Summary {
    /// Formats the main results as one line.
    pub fn format_line(&self) -> String {
        let (count, longest) =
            (self.takeover_seconds.len(), self.takeover_seconds.iter().copied().reduce(f64::max));
        let takeovers = longest
            .map(|max_seconds| format!("; {count} takeovers, the longest {max_seconds:.1} s"));
        let outages = (self.outages > 0)
            .then(|| format!("; {} outages of the {}", self.outages, self.object_store));
        format!(
            "{} kills ({} of the aggregator, {} times all at once) in {} jobs ({} overlapping), {} rounds and {} \
             charged attempts: {} wrong sums, {} lost rounds, {} overcharged, {} undercharged{}{}",
            self.kills,
            self.kills_of_the_aggregator,
            self.kills_of_all_at_once,
            self.runs,
            self.overlapping_runs,
            self.rounds,
            self.attempts,
            self.wrong_sums,
            self.lost_rounds,
            self.overcharged,
            self.undercharged,
            takeovers.unwrap_or_default(),
            outages.unwrap_or_default()
        )
    }

    /// Returns an error message if there are findings.
    pub fn fault(&self) -> Option<String> {
        (!self.findings.is_empty())
            .then(|| format!("the chaos run found problems: {}", self.findings.join("; ")))
    }
}
