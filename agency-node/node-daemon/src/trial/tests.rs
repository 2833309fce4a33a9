//! Tests of the calls that a trial makes, and of the stored speeds. The part `device` tests real trainers.

use super::speed::{read_seconds_per_row, store_seconds_per_row};
use super::*;
use crate::fixtures::{Federation, JOB, job_without_noise, policy};

/// A trainer with three workers and passes of four rows, whose memory runs out in the call named `failing`.
#[derive(Default)]
struct Recorder {
    failing: &'static str,
    calls: Vec<(&'static str, usize)>,
}

impl Recorder {
    fn record(&mut self, call: &'static str, rows: usize) -> Result<(), TrainerError> {
        self.calls.push((call, rows));
        let error =
            TrainerError::Backend { trainer: "test", message: "out of memory\nframe #0".into() };
        if call == self.failing { Err(error) } else { Ok(()) }
    }
}

impl Trainer for Recorder {
    fn name(&self) -> &'static str {
        "test"
    }

    fn dimension(&self) -> usize {
        0
    }

    fn outputs(&self) -> usize {
        1
    }

    fn largest_passes(&self) -> Vec<PassShape> {
        vec![PassShape::from_full_rows(4, 3)]
    }

    fn clipped_gradient_sum(
        &mut self,
        _: &[f32],
        batch: &Batch<'_>,
        _: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.calls.extend(batch.centre().map(|centre| ("centre", centre.mean.len())));
        self.record("train", batch.len()).map(|()| ClippedSum::zeros(0))
    }

    fn gradient_sum(&mut self, _: &[f32], batch: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        self.record("sum", batch.len()).map(|()| Vec::new())
    }

    fn predict(&mut self, _: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.record("evaluate", rows.len()).map(|()| Vec::new())
    }
}

#[test]
fn a_trial_occupies_all_workers_and_names_the_remedy_for_any_failure() {
    let case = WorstCase::new(&Federation::new(JOB).job, 1000, &policy());
    let mut trainer = Recorder::default();
    case.impose(&mut trainer, Some(5)).unwrap();
    assert_eq!(trainer.calls, [("evaluate", 12), ("train", 12), ("train", 5)]);
    for failing in ["evaluate", "train"] {
        let error = case.impose(&mut Recorder { failing, calls: Vec::new() }, None).unwrap_err();
        let MakeTrainerError::Trial(text) = error else { panic!("{error}") };
        assert!(text.contains("out of memory. If") && text.contains("`microbatch`"), "{text}");
    }
}

#[test]
fn a_trial_centres_if_the_rounds_do() {
    let job = JOB
        .replace("numeric", "vector")
        .replace("min = 0.0, max = 10.0", "length = 7, norm = 4.0")
        .replace("rounds = 3", "rounds = 4\ncentring_rounds = 1\noptimiser = \"sgd\"");
    let mut trainer = Recorder::default();
    WorstCase::new(&Federation::new(&job).job, 1000, &policy()).run(&mut trainer).unwrap();
    assert_eq!(trainer.calls, [("evaluate", 12), ("centre", 7), ("train", 12)]);
}

#[test]
fn each_job_keeps_its_latest_speed() {
    let folder = tempfile::tempdir().unwrap();
    let jobs =
        [Federation::new(JOB).job.clone(), Federation::new(&job_without_noise()).job.clone()];
    let read = || jobs.each_ref().map(|job| read_seconds_per_row(folder.path(), job));
    store_seconds_per_row(folder.path(), &jobs[0], 4.0).unwrap();
    assert_eq!(read(), [Some(4.0), None]);
    store_seconds_per_row(folder.path(), &jobs[1], 2.0).unwrap();
    store_seconds_per_row(folder.path(), &jobs[0], 0.5).unwrap();
    assert_eq!(read(), [Some(0.5), Some(2.0)]);
}
