//! Tests of the draws and the padding that a round gives to a trainer that uses positions.

use super::*;

/// Records each call's number of rows, and the value and draw of each row that is not padding.
#[derive(Default)]
struct PositionedTrainer {
    dimension: usize,
    calls: Vec<usize>,
    counted: Vec<(u32, u32)>,
}

impl Trainer for PositionedTrainer {
    fn name(&self) -> &'static str {
        "positioned"
    }
    fn dimension(&self) -> usize {
        self.dimension
    }
    fn outputs(&self) -> usize {
        1
    }
    fn uses_positions(&self) -> bool {
        true
    }
    fn clipped_gradient_sum(
        &mut self,
        _: &[f32],
        batch: &Batch<'_>,
        _: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.calls.push(batch.len());
        let (rows, draws) = (batch.rows(), batch.draws().unwrap());
        let counted = batch.unit_ranges().take(batch.unit_count() - batch.padding()).flatten();
        self.counted
            .extend(counted.map(|row| (rows.values()[row * rows.width()].to_bits(), draws[row])));
        Ok(ClippedSum::zeros(self.dimension))
    }
    fn gradient_sum(&mut self, _: &[f32], _: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        unreachable!()
    }
    fn predict(&mut self, _: &[f32], _: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        unreachable!()
    }
}

fn run_round(
    job: &Job,
    data: &Dataset,
    is_padded: bool,
    seed: u8,
) -> (PositionedTrainer, ComputedRows) {
    let (operation, state) = (job.plan().main(), job.initial_state());
    let mut trainer = PositionedTrainer { dimension: state.parameters.len(), ..Default::default() };
    let mut rng = SecretRng::danger_deterministic([seed; 32]);
    let sampler = operation.release().unwrap().sampler().unwrap();
    let noise = Some(sampler.prepare(operation.vector_len as usize, &mut rng));
    let attempt = AttemptContext { job: Some((job, 0)), is_padded, ..(operation, 0).into() };
    let vector =
        compute_vector(attempt, data, &mut trainer, &state, None, noise, &mut rng).unwrap();
    (trainer, vector.rows)
}

#[test]
fn padding_shares_the_calls_of_the_sample_and_changes_none_of_its_draws() {
    let by_person = JOB
        .replace("mode = \"record\"", "mode = \"person\"")
        .replace("[data]", "[data]\nperson_column = \"who\"");
    for text in [JOB, by_person.as_str()] {
        let job = Federation::new(text).job;
        let rows: String = (0..9000).map(|row| format!("{},1,p{}\n", row % 10, row / 2)).collect();
        let data =
            Dataset::read_csv(format!("x,y,who\n{rows}").as_bytes(), &job.spec().data).unwrap();
        let [first, second] = [1, 2].map(|seed| {
            let (padded, rows) = run_round(&job, &data, true, seed);
            assert_eq!(padded.counted, run_round(&job, &data, false, seed).0.counted);
            assert!(rows.cached > padded.counted.len());
            assert_eq!(rows.cached, padded.calls.iter().sum::<usize>());
            padded
        });
        assert!(first.calls.len() > 1 && first.counted != second.counted);
        assert_eq!(first.calls, second.calls);
    }
}
