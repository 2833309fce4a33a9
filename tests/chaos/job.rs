//! The jobs of a chaos run. Their epsilon is small, so that many fit one privacy budget. A secure aggregation mask that
//! fails to cancel is still detectable, because it shifts a sum by thousands, far more than the noise.

use tributary_launcher::Job;

/// The agencies.
pub const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];
/// The dataset's name at every agency.
pub const DATASET: &str = "chaos";

/// Changes to the standard test job: unit scaling, which needs no statistics round; a higher sampling rate; and many
/// attempts, because processes are killed constantly.
const CHANGES: [(&str, &str); 4] = [
    ("max = 2.0", "max = 2.0\nscaling = \"unit\""),
    ("sampling_rate = 0.1", "sampling_rate = 0.5"),
    ("max_attempts = 4", "max_attempts = 16"),
    ("spare_attempts = 10", "spare_attempts = 400"),
];

/// Returns the text of the job file for the job with this sequence number.
pub fn text(number: u32, rounds: u32) -> String {
    let job = Job {
        name: format!("chaos-{number}"),
        dataset: DATASET.into(),
        epsilon: "0.5".into(),
        ..Job::new(AGENCIES, rounds)
    };
    CHANGES.iter().fold(job.to_toml(), |text, (from, to)| text.replace(from, to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::JobSpec;

    #[test]
    fn job_is_valid_and_has_every_change_applied() {
        let text = text(3, 30);
        let spec = JobSpec::from_toml(&text).unwrap();
        assert_eq!((spec.training.rounds, spec.agencies.len()), (30, 5));
        assert!(CHANGES.iter().all(|(_, to)| text.contains(to)), "{text}");
    }
}
