//! What a chaos run came to, as JSON and in a line.

use serde::Serialize;

/// The figures of a run. `wrong_sums` to `undercharged` ought to be zero, and `findings` empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Summary {
    /// What was drawn followed from it.
    pub seed: u64,
    /// Processes killed.
    pub kills: u32,
    /// Of them the aggregator.
    pub kills_of_the_aggregator: u32,
    /// Moments at which every process died at once.
    pub kills_of_all_at_once: u32,
    /// Besides: how long the job stood still each time that its process was frozen, or killed for good, in turn.
    pub takeover_seconds: Vec<f64>,
    /// Where models and sums were kept: `bucket`, `folder` or `database`.
    pub object_store: &'static str,
    /// Outages of the bucket or the folder.
    pub outages: u32,
    /// Disturbed jobs.
    pub runs: u32,
    /// Of them those that certified rounds while another job was in training.
    pub overlapping_runs: u32,
    /// Certified rounds in them.
    pub rounds: u64,
    /// Attempts that agencies paid for in them.
    pub attempts: u64,
    /// Jobs whose evidence does not verify, or whose model is far from the undisturbed one.
    pub wrong_sums: u32,
    /// Rounds that were certified and are not in the record, and rounds that a job did not get to.
    pub lost_rounds: u64,
    /// Charges made twice, for attempts that cannot have been, or still held back afterwards.
    pub overcharged: u64,
    /// Vectors in a certified sum, or noted as sent, without a charge.
    pub undercharged: u64,
    /// Largest difference of a parameter from the undisturbed model.
    pub model_distance: f64,
    /// What was wrong, in words.
    pub findings: Vec<String>,
    /// Seconds in all.
    pub seconds: f64,
}

impl Summary {
    /// The main figures.
    pub fn in_a_line(&self) -> String {
        let (count, longest) =
            (self.takeover_seconds.len(), self.takeover_seconds.iter().copied().reduce(f64::max));
        let takeovers = longest.map(|most| format!("; {count} takeovers, the longest {most:.1} s"));
        let outages = (self.outages > 0)
            .then(|| format!("; {} outages of the {}", self.outages, self.object_store));
        format!(
            "{} kills ({} of the aggregator, {} times all at once) in {} jobs ({} overlapping), {} rounds and \
             {} paid attempts: {} wrong sums, {} lost rounds, {} overcharged, {} undercharged{}{}",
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

    /// What went wrong, if anything did.
    pub fn fault(&self) -> Option<String> {
        (!self.findings.is_empty())
            .then(|| format!("something is wrong: {}", self.findings.join("; ")))
    }
}
