//! Tests that `training.max_agency_weight` thins an agency's sample by its declared count.

use super::*;

/// A trainer for which every row adds 0.001 to all entries, which is 1 when quantised.
struct ConstantTrainer(usize);

impl Trainer for ConstantTrainer {
    fn name(&self) -> &'static str {
        "constant"
    }
    fn dimension(&self) -> usize {
        self.0
    }
    fn outputs(&self) -> usize {
        1
    }
    fn clipped_gradient_sum(
        &mut self,
        p: &[f32],
        b: &Batch<'_>,
        _: f64,
    ) -> Result<ClippedSum, TrainerError> {
        Ok(ClippedSum { sum: self.gradient_sum(p, b)?, non_finite: 0, unclipped: 0, zero: 0 })
    }
    fn gradient_sum(&mut self, _: &[f32], batch: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        Ok(vec![0.001 * batch.len() as f64; self.0])
    }
    fn predict(&mut self, _: &[f32], _: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        Ok(Vec::new())
    }
}

fn with_limit(job: &str, limit: u64) -> String {
    job.replace("[training]", &format!("[training]\nmax_agency_weight = {limit}"))
}

#[test]
fn only_agencies_that_declare_more_than_the_limit_use_fewer_texts() {
    let text = include_str!("../../../../../simulations/scenarios/babble-job.toml");
    for invalid in [with_limit(text, 0), with_limit(JOB, 100)] {
        assert!(
            JobSpec::from_toml(&invalid).unwrap_err().to_string().contains("max_agency_weight")
        );
    }
    let mut manifest = Federation::new(JOB).job.manifest().clone();
    let agencies = manifest.spec.agencies.clone();
    manifest.spec = JobSpec::from_toml(&with_limit(text, 100)).unwrap();
    manifest.spec.agencies = agencies;
    for (entry, records) in manifest.roster.iter_mut().zip([400, 100, 10, 10, 10]) {
        entry.declared_records = records;
    }
    let job = Job::new(manifest).unwrap();
    let training_share = 1.0 - job.plan().main().holdout;
    assert_eq!(job.plan().batch, job.spec().privacy.sampling_rate * 230.0 * training_share);
    let rows: Vec<_> = (0..400).map(|speaker| format!("{speaker},text")).collect();
    let table = format!("speaker,text\n{}\n", rows.join("\n"));
    let data = Dataset::read_csv(table.as_bytes(), &job.spec().data).unwrap();
    let (operation, state) = (operation(&job.plan().layout), job.initial_state());
    let mut trainer = ConstantTrainer(state.parameters.len());
    let mut rng = SecretRng::danger_deterministic([1; 32]);
    let [large, at_limit, small] = [0, 1, 2].map(|index| {
        let attempt = AttemptContext { job: Some((&job, index)), ..(&operation, 0).into() };
        compute_vector(attempt, &data, &mut trainer, &state, None, None, &mut rng).unwrap().values
            [0]
    });
    assert_eq!([at_limit, small], [400, 400]);
    // The count is binomial, with a mean of 100 and a standard deviation of 8.7.
    assert!((74..=126).contains(&large), "{large}");
}
