//! Tests that `training.max_agency_weight` scales an agency's gradients by its declared count.

use super::*;

/// A trainer whose every sum has the same value in all entries.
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
    fn gradient_sum(&mut self, _: &[f32], _: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        Ok(vec![0.5; self.0])
    }
    fn predict(&mut self, _: &[f32], _: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        Ok(Vec::new())
    }
}

fn with_limit(job: &str, limit: u64) -> String {
    job.replace("[training]", &format!("[training]\nmax_agency_weight = {limit}"))
}

#[test]
fn only_agencies_that_declare_more_than_the_limit_scale_their_gradients() {
    let text = include_str!("../../../../../simulations/scenarios/babble-job.toml");
    for invalid in [with_limit(text, 0), with_limit(JOB, 100)] {
        assert!(
            JobSpec::from_toml(&invalid).unwrap_err().to_string().contains("max_agency_weight")
        );
    }
    let mut manifest = Federation::new(JOB).job.manifest().clone();
    let agencies = manifest.spec.agencies.clone();
    manifest.spec = JobSpec::from_toml(&with_limit(text, 100)).unwrap();
    (manifest.spec.agencies, manifest.version) = (agencies, Version::SIXTEEN.number());
    for (entry, records) in manifest.roster.iter_mut().zip([400, 100, 10]) {
        entry.declared_records = records;
    }
    let job = Job::new(manifest).unwrap();
    let data =
        Dataset::read_csv("speaker,text\na,one text\n".as_bytes(), &job.spec().data).unwrap();
    let (operation, state) = (operation(&job.plan().layout), job.initial_state());
    let mut trainer = ConstantTrainer(state.parameters.len());
    let mut rng = SecretRng::danger_deterministic([1; 32]);
    let first_entries = [0, 1, 2].map(|index| {
        let attempt = AttemptContext { job: Some((&job, index)), ..(&operation, 0).into() };
        compute_vector(attempt, &data, &mut trainer, &state, None, None, &mut rng).unwrap().values
            [0]
    });
    assert_eq!(first_entries, [125, 500, 500]);
}
