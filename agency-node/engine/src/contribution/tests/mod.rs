//! Tests of the sampling, grouping and clipping of records and persons.

mod agency_weight;
mod centring;
mod learning;
mod positions;

use tributary_dp::sum::BoundedSum;

use super::padding::ComputedRows;
use super::*;
use crate::fixtures::{Federation, JOB};
use tributary_dp::{DiscreteGaussian, Encoding, Mechanism, NoiseScope, Release, ReleaseParameters};
use tributary_job::account::Change;
use tributary_job::family;
use tributary_job::plan::{FLOAT_ERROR, MAX_RECORDS_PER_NODE, MAX_WINDOWS_PER_NODE};
use tributary_job::spec::{
    DataSpec, FeatureSpec, LabelSpec, LocalSpec, ModelSpec, OptimiserKind, RowCause, RowOutcome,
    Transform,
};
use tributary_job::{ParameterLayout, Version};
use tributary_training::batch::SUM_GROUP_ROWS;
use tributary_training::{Batch, BuiltInTrainer, ClippedSum, MICROBATCH, Rows, TrainerError};

use super::gradients::{chunk_units, draw_chunks, sum_chunks};

#[test]
fn planned_float_error_covers_every_summation_order() {
    let records = MAX_RECORDS_PER_NODE as usize;
    assert!(tributary_training::table_float_error(records) <= FLOAT_ERROR);
    assert!(records <= tributary_training::trainer::MAX_RECORDS);
    for windows in 1..=MICROBATCH {
        let data = DataSpec { max_windows_per_text: Some(windows as u32), ..DataSpec::default() };
        let documents = tributary_job::plan::max_documents_per_node(&data) as usize;
        assert!(tributary_training::document_float_error(documents, windows) <= FLOAT_ERROR);
    }
    // Text windows are summed one by one within a chunk, and then over chunks.
    let windows = MAX_WINDOWS_PER_NODE as f64;
    // The standard bound on summation error: the longest chain of additions times the unit roundoff.
    let relative_error =
        (SUM_GROUP_ROWS as f64 + windows / SUM_GROUP_ROWS as f64 + 16.0) * f64::EPSILON / 2.0;
    assert!(2.0 * windows * relative_error / (1.0 - relative_error) <= FLOAT_ERROR);
}

#[test]
fn chunked_summation_does_not_increase_addition_depth() {
    // The first addition to zero is exact and rounds nothing.
    let additions = |parts: usize| parts.saturating_sub(1);
    for records in (1..40 * SUM_GROUP_ROWS).step_by(37).chain([MAX_RECORDS_PER_NODE as usize]) {
        let microbatches = records.div_ceil(MICROBATCH);
        let depth_within_chunk = additions(microbatches.min(SUM_GROUP_ROWS / MICROBATCH));
        let depth_across_chunks = additions(records.div_ceil(SUM_GROUP_ROWS));
        assert!(depth_within_chunk + depth_across_chunks <= additions(microbatches), "{records}");
    }
}

/// A trainer that records the size of each batch.
struct RecordingTrainer(BuiltInTrainer, Vec<usize>);

impl Trainer for RecordingTrainer {
    fn name(&self) -> &'static str {
        "watched"
    }
    fn dimension(&self) -> usize {
        self.0.dimension()
    }
    fn outputs(&self) -> usize {
        self.0.outputs()
    }
    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.1.push(batch.len());
        self.0.clipped_gradient_sum(parameters, batch, clip_norm)
    }
    fn gradient_sum(&mut self, p: &[f32], b: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        self.0.gradient_sum(p, b)
    }
    fn predict(&mut self, p: &[f32], f: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.0.predict(p, f)
    }
}

const NOISE_FREE_ENCODING: Encoding = Encoding {
    sampling_rate: 1.0,
    clip_norm: 0.5,
    scale: 1000.0,
    count_scale: None,
    clamp: 1 << 30,
    lane_bits: 32,
};

fn operation(layout: &ParameterLayout) -> OperationPlan {
    OperationPlan {
        low_bits: None,
        operation: Operation::Training,
        vector_len: layout.total() as u32,
        mechanism: Mechanism::Plain(NOISE_FREE_ENCODING),
        max_records: MAX_RECORDS_PER_NODE,
        unit: Unit::Record,
        local: None,
        room: None,
        row_counts: None,
        centring: None,
        recount: None,
        ignores_zero_gradients: false,
        counts_only_clipped: false,
        rotation_key: None,
        attempts: 1,
        local_steps: None,
        version: Version::NEWEST,
        personal: None,
        holdout: 0.0,
        counts_once: false,
        per_record: None,
        pairing: None,
    }
}

/// In a private job, all windows of a text form one privacy unit. Without noise, windows are not grouped.
/// The table has one text of several windows and one of a single window.
#[test]
fn a_text_is_clipped_as_one_whatever_its_length() {
    let text = include_str!("../../../../../simulations/scenarios/babble-job.toml");
    let mut spec = JobSpec::from_toml(text).unwrap().data;
    spec.person_column = None;
    spec.max_records_per_person = None;
    let column = spec.text.as_ref().unwrap();
    let (name, context) = (column.column.clone(), column.context as usize);
    let table = format!("{name}\n{}\nab\n", "ab".repeat(context));
    let data = Dataset::read_csv(table.as_bytes(), &spec).unwrap();
    let private = Federation::new(JOB).job.plan().main().clone();
    let texts = unit_grouping(&private, &data).unwrap().unwrap();
    assert_eq!((texts.len(), data.len()), (2, texts.rows_of(0).len() + 1));
    let [chunk] = &chunk_units(Some(texts), &[0, 1])[..] else { panic!("expected one chunk") };
    assert_eq!(chunk.lengths, Some(vec![data.len() as u32 - 1, 1]));
    assert!(data.len() > 2);
    assert!(unit_grouping(&private.without_noise(), &data).unwrap().is_none());
}

#[test]
fn rounds_draw_all_windows_of_a_long_text_equally_often_whatever_the_other_texts() {
    let data = crate::fixtures::read_texts(&[10, 2, 10], Some(3));
    let draw = |sample: &[u32], round: u8| {
        let mut rng = SecretRng::danger_deterministic([round; 32]);
        draw_chunks(&data, data.texts(), sample, &mut rng).remove(0)
    };
    let (mut counts, mut rounds_alike) = ([0; 22], 0);
    for round in 0..250 {
        let all = draw(&[0, 1, 2], round);
        assert_eq!(all.lengths, Some(vec![3, 2, 3]));
        assert_eq!(all.rows[3..], draw(&[1, 2], round).rows);
        all.rows.iter().for_each(|row| counts[*row as usize] += 1);
        rounds_alike += usize::from((0..3).all(|at| all.rows[at] + 12 == all.rows[5 + at]));
    }
    // A long text's window is expected 75 times, with a standard deviation of 7, and two texts agree in 1 of 120 rounds.
    assert!(
        counts[..10].iter().chain(&counts[12..]).all(|count| (45..105).contains(count)),
        "{counts:?}"
    );
    assert!(counts[10..12] == [250; 2] && rounds_alike < 12, "{rounds_alike}");
    // The statistics round counts the two long texts as sampled.
    let outcomes = [RowOutcome::USED, RowOutcome::changed(Change::Sampled, RowCause::Text)];
    assert_eq!(data.count_units(&outcomes, &[0, 1, 2], &[]).into_values(), [1.0, 2.0]);
}

#[test]
fn large_arrays_reach_the_trainer_in_parts_with_the_same_sum() {
    let (width, records) = (1 << 18, 70);
    let array =
        FeatureSpec::Array { column: "x".into(), shape: vec![width as u32], min: 0.0, max: 9.0 };
    let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![array]);
    let line = |i: usize| format!("[{} {}],{}\n", i % 10, "0 ".repeat(width - 1), i % 2);
    let text = format!("x,y\n{}", (0..records).map(line).collect::<String>());
    let data = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
    let model = ModelSpec::Mlp(family::Mlp { hidden: Vec::new() });
    let layout = ParameterLayout::from_model(&model, width, 1);
    let (state, operation) = (ModelState::initial(&layout, 0, 7), operation(&layout));
    let mut trainer = RecordingTrainer(BuiltInTrainer::new(&model, width, 1), Vec::new());
    let mut sum = |units: std::ops::Range<u32>| {
        let sum = clipped_gradients(
            &operation,
            None,
            &data,
            &mut trainer,
            &state,
            &Vec::from_iter(units),
        );
        sum.unwrap().sum.into_values()[0]
    };
    let (whole, halves) = (sum(0..70), sum(0..35) + sum(35..70));
    assert!(whole.abs() > 1e-3 && (whole - halves).abs() < 1e-8, "{whole} {halves}");
    assert_eq!(trainer.1, [64, 6, 35, 35]);
}

#[test]
fn large_batch_is_chunked_and_gives_the_same_sum() {
    let numeric = FeatureSpec::numeric("x", 0.0, 1000.0, Transform::Identity);
    let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
    let mut text = String::from("x,y\n");
    for i in 0..2 * SUM_GROUP_ROWS + 5 {
        text += &format!("{},{}\n", i * 7 % 1000, i % 2);
    }
    let data = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![3] });
    let layout = ParameterLayout::from_model(&model, 1, 1);
    let state = ModelState::initial(&layout, 1, 7);
    let operation = operation(&layout);
    let mut trainer = RecordingTrainer(BuiltInTrainer::new(&model, 1, 1), Vec::new());
    let all_units: Vec<u32> = (0..data.len() as u32).collect();
    let sum = clipped_gradients(&operation, None, &data, &mut trainer, &state, &all_units)
        .unwrap()
        .sum
        .into_values();
    assert_eq!(trainer.1, [SUM_GROUP_ROWS, SUM_GROUP_ROWS, 5]);
    let mut features = Vec::new();
    data.features(&all_units, &state.normalisation, &mut features);
    let labels = data.labels(&all_units);
    let batch = Batch::new(Rows::new(&features, 1).unwrap(), &labels).unwrap();
    let single_batch_sum = trainer.0.clipped_gradient_sum(&state.parameters, &batch, 0.5).unwrap();
    assert!(sum.iter().zip(&single_batch_sum.sum).all(|(a, b)| (a - b).abs() < 1e-8));
    // An empty sample gives a full-length zero vector, not an error.
    let empty_sum = clipped_gradients(&operation, None, &data, &mut trainer, &state, &[]).unwrap();
    assert_eq!(empty_sum.sum, BoundedSum::trust_gradients(vec![0.0; layout.total()], 0.5, 0, 0));
    // A training round calls the trainer even then, so that a missing call does not reveal the empty sample.
    let chunks = draw_chunks(&data, None, &[], &mut SecretRng::danger_deterministic([1; 32]));
    let empty_sum = sum_chunks(&operation, &data, &mut trainer, &state, chunks, None).unwrap();
    assert_eq!(
        (empty_sum.sum.into_values(), &trainer.1[3..]),
        (vec![0.0; layout.total()], &[0][..])
    );
}

/// Returns a table of 600 persons with 1 to 16 records each: the CSV input has up to 20 per person, and the reader
/// drops those beyond the per-person maximum. A person's records are identical, so their gradients do not cancel.
fn table_of_persons() -> (Dataset, DataSpec) {
    let numeric = FeatureSpec::numeric("x", 0.0, 600.0, Transform::Identity);
    let mut spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
    spec.person_column = Some("who".into());
    let mut text = String::from("who,x,y\n");
    for copy in 0..20 {
        for person in 0..600 {
            if person % 20 >= copy {
                text += &format!("p{person},{person},{}\n", person % 2);
            }
        }
    }
    (Dataset::read_csv(text.as_bytes(), &spec).unwrap(), spec)
}

#[test]
fn with_persons_as_units_each_is_clipped_as_a_whole() {
    let (data, _) = table_of_persons();
    let persons = data.persons().unwrap();
    assert_eq!(persons.len(), 600);
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![3] });
    let layout = ParameterLayout::from_model(&model, 1, 1);
    let state = ModelState::initial(&layout, 1, 7);
    let operation = OperationPlan {
        mechanism: Mechanism::Plain(Encoding { clip_norm: 1e-3, ..NOISE_FREE_ENCODING }),
        ..operation(&layout)
    };
    let mut trainer = RecordingTrainer(BuiltInTrainer::new(&model, 1, 1), Vec::new());
    let all_units: Vec<u32> = (0..600).collect();
    let mut run = |sample: &[u32]| {
        clipped_gradients(&operation, Some(persons), &data, &mut trainer, &state, sample)
            .unwrap()
            .sum
            .into_values()
    };
    let norm = |v: &[f64]| v.iter().map(|v| v * v).sum::<f64>().sqrt();
    let mut expected = vec![0.0; layout.total()];
    for person in &all_units {
        let person_sum = run(&[*person]);
        assert!(
            norm(&person_sum) <= 1e-3 && norm(&person_sum) > 0.99e-3,
            "each person's gradient must be clipped to the clip norm"
        );
        expected.iter_mut().zip(&person_sum).for_each(|(e, v)| *e += v);
    }
    let found = run(&all_units);
    assert!(found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-12));
    trainer.1.clear();
    let chunks = chunk_units(Some(persons), &all_units);
    assert!(chunks.len() > 1 && chunks.iter().all(|chunk| chunk.rows.len() <= SUM_GROUP_ROWS));
    let rows: usize = chunks.iter().map(|chunk| chunk.rows.len()).sum();
    assert_eq!(rows, data.len(), "chunking must keep every record");
}

#[test]
fn statistics_count_privacy_units_and_person_level_needs_a_person_column() {
    let (data, mut spec) = table_of_persons();
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
    let layout = ParameterLayout::from_model(&model, 1, 1);
    let state = ModelState::initial(&layout, 1, 7);
    let mut trainer = BuiltInTrainer::new(&model, 1, 1);
    let statistics = OperationPlan {
        operation: Operation::Statistics,
        vector_len: 3,
        mechanism: Mechanism::Plain(Encoding { clip_norm: 3f64.sqrt(), ..NOISE_FREE_ENCODING }),
        ..operation(&layout)
    };
    let mut rng = SecretRng::danger_deterministic([1; 32]);
    let mut count = |unit, data: &Dataset, operation: &OperationPlan| {
        let operation = OperationPlan { unit, ..operation.clone() };
        let contribution =
            compute_lanes((&operation, 0), data, &mut trainer, &state, None, None, &mut rng)?;
        Ok::<_, ContributionError>(
            operation.from_lanes(&contribution.lanes)[0] as f64 / operation.scale(),
        )
    };
    let records = count(Unit::Record, &data, &statistics).unwrap();
    assert!((records - data.len() as f64).abs() < 1.0);
    let persons = count(Unit::Person, &data, &statistics).unwrap();
    // After clipping, each person adds between 1 and sqrt(3), the clip norm, to the count.
    assert!(persons > 600.0 && persons < 600.0 * 3f64.sqrt() + 1.0, "{persons}");
    // Ten persons add at most 10 * sqrt(3), about 17.3, to the count.
    let capped_plan = OperationPlan { max_records: 10, ..statistics.clone() };
    assert!(
        count(Unit::Person, &data, &capped_plan).unwrap() < 18.0,
        "`max_records` must count persons, not records"
    );
    spec.person_column = None;
    let ungrouped_data = Dataset::read_csv(&b"who,x,y\np,1,0\n"[..], &spec).unwrap();
    assert!(
        count(Unit::Person, &ungrouped_data, &statistics)
            .unwrap_err()
            .to_string()
            .contains("person_column")
    );
}

#[test]
fn record_level_release_rejects_a_table_grouped_by_person() {
    let (data, _) = table_of_persons();
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
    let layout = ParameterLayout::from_model(&model, 1, 1);
    let state = ModelState::initial(&layout, 1, 7);
    let mut trainer = BuiltInTrainer::new(&model, 1, 1);
    let release = Release::derive(&ReleaseParameters {
        clip_norm: 0.5,
        dimension: layout.total(),
        noise_multiplier: 1.0,
        sampling_rate: 1.0,
        cohort: 5,
        min_survivors: 4,
        colluders: 1,
        float_error: FLOAT_ERROR,
        max_units_per_node: 1000,
        noise: NoiseScope::Distributed,
        count_noise: None,
        compact: None,
        rounding: None,
        exact: false,
        apart: false,
        fallback_survivors: None,
        room: None,
    });
    let release = release.unwrap();
    let noise = DiscreteGaussian::new(release.sigma_local).unwrap();
    let operation = OperationPlan { mechanism: Mechanism::Private(release), ..operation(&layout) };
    let mut rng = SecretRng::danger_deterministic([1; 32]);
    let mut run = |unit| {
        let operation = OperationPlan { unit, ..operation.clone() };
        let noise = Some(noise.prepare(operation.vector_len as usize, &mut rng));
        compute_lanes((&operation, 0), &data, &mut trainer, &state, None, noise, &mut rng).err()
    };
    assert!(matches!(run(Unit::Record), Some(ContributionError::PersonsUnprotected)));
    assert!(run(Unit::Person).is_none());
}

#[test]
fn person_chunks_keep_addition_depth_within_the_bound() {
    // A person is never split, so a chunk may be partly empty. Two adjacent chunks still hold more rows than one full
    // chunk, so the number of chunks at most doubles. The same holds for microbatches.
    for records in [1, 255, 5000, 100_000, MAX_RECORDS_PER_NODE as usize] {
        let depth_within_chunk = 2 * SUM_GROUP_ROWS.min(records).div_ceil(MICROBATCH) + 1;
        let depth_across_chunks = 2 * records.div_ceil(SUM_GROUP_ROWS) + 1;
        // The number of additions that `unit_float_error` allows after a microbatch's own sum.
        let allowed = 2 * records.div_ceil(MICROBATCH) + 64;
        assert!(
            depth_within_chunk + depth_across_chunks <= allowed + 1,
            "{records}: {depth_within_chunk} + {depth_across_chunks}, {allowed}"
        );
    }
}

#[test]
fn silo_level_update_is_clipped_as_one_unit() {
    let numeric = FeatureSpec::numeric("x", 0.0, 1000.0, Transform::Identity);
    let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
    let rows: String = (0..500).map(|i| format!("{},{}\n", i * 2, u8::from(i > 250))).collect();
    let data = Dataset::read_csv(format!("x,y\n{rows}").as_bytes(), &spec).unwrap();
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![4] });
    let layout = ParameterLayout::from_model(&model, 1, 1);
    let state = ModelState::initial(&layout, 1, 7);
    let mut trainer = BuiltInTrainer::new(&model, 1, 1);
    let mut rng = SecretRng::danger_deterministic([3; 32]);
    let local = LocalSpec {
        epochs: 3,
        steps: None,
        batch_size: 32,
        learning_rate: 0.1,
        momentum: 0.5,
        optimiser: OptimiserKind::Sgd,
        decay: 1.0,
        proximal: 0.0,
        scaffold: false,
    };
    let mut update_norm = |local: LocalSpec, clip_norm: f64| {
        let operation = OperationPlan {
            mechanism: Mechanism::Plain(Encoding { clip_norm, scale: 1e6, ..NOISE_FREE_ENCODING }),
            unit: Unit::Silo,
            local: Some(local),
            ..operation(&layout)
        };
        let contribution =
            compute_lanes((&operation, 0), &data, &mut trainer, &state, None, None, &mut rng)
                .unwrap();
        let sum = operation.from_lanes(&contribution.lanes);
        let sum: Vec<f64> = sum.iter().map(|v| *v as f64 / operation.scale()).collect();
        (sum.iter().map(|v| v * v).sum::<f64>().sqrt(), contribution.non_finite)
    };
    let (unclipped_norm, _) = update_norm(local, 1000.0);
    assert!(unclipped_norm > 0.05 && unclipped_norm < 100.0, "{unclipped_norm}");
    let (clipped, _) = update_norm(local, unclipped_norm / 10.0);
    assert!((clipped / (unclipped_norm / 10.0) - 1.0).abs() < 1e-2, "{clipped}");
    let adam = LocalSpec { momentum: 0.0, optimiser: OptimiserKind::Adam, ..local };
    let (change_norm, _) = update_norm(adam, 1000.0);
    assert!(change_norm > 0.05 && (change_norm - unclipped_norm).abs() > 1e-3, "{change_norm}");
    // If local training diverges, the node contributes zeros and counts the update in `non_finite`, for the node's
    // operator.
    let diverging = LocalSpec { learning_rate: f32::MAX, momentum: 0.9, ..local };
    assert_eq!(update_norm(diverging, 1.0), (0.0, 1));
    // With the agency as privacy unit, the moments are means, so they have at most the norm of one record's moments.
    let statistics = OperationPlan {
        operation: Operation::Statistics,
        vector_len: 3,
        mechanism: Mechanism::Plain(Encoding { clip_norm: 3f64.sqrt(), ..NOISE_FREE_ENCODING }),
        unit: Unit::Silo,
        ..operation(&layout)
    };
    let contribution =
        compute_lanes((&statistics, 0), &data, &mut trainer, &state, None, None, &mut rng).unwrap();
    let sum = statistics.from_lanes(&contribution.lanes);
    assert_eq!(sum[0], statistics.scale() as i64, "with no missing values, the mean count is one");
    assert!(sum.iter().all(|v| v.unsigned_abs() <= statistics.scale() as u64 + 1));
}

/// The quantisation scale varies inversely with the clip norm, so a clipped unit has the same norm after scaling to
/// integers, up to rounding. The vector's last element is a count, to which each unclipped unit adds 1/2 and each
/// clipped unit -1/2.
#[test]
fn adaptive_clipping_scales_with_the_clip_norm_and_counts_units() {
    let numeric = FeatureSpec::numeric("x", 0.0, 1000.0, Transform::Identity);
    let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
    let rows: String = (0..900).map(|i| format!("{i},{}\n", i % 2)).collect();
    let data = Dataset::read_csv(format!("x,y\n{rows}").as_bytes(), &spec).unwrap();
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
    let layout = ParameterLayout::from_model(&model, 1, 1);
    let mut state = ModelState::initial(&layout, 1, 7);
    let mut trainer = BuiltInTrainer::new(&model, 1, 1);
    let mut rng = SecretRng::danger_deterministic([4; 32]);
    let operation = OperationPlan {
        mechanism: Mechanism::Plain(Encoding {
            clip_norm: 1e-4,
            scale: 1e7,
            count_scale: Some(100.0),
            ..NOISE_FREE_ENCODING
        }),
        vector_len: layout.total() as u32 + 1,
        ..operation(&layout)
    };
    let mut contribution = |state: &ModelState| {
        let contribution =
            compute_lanes((&operation, 0), &data, &mut trainer, state, None, None, &mut rng)
                .unwrap();
        operation.from_lanes(&contribution.lanes)
    };
    let small_clip_vector = contribution(&state);
    assert_eq!(small_clip_vector.len(), layout.total() + 1);
    // The last element is the count: -1/2 for each clipped unit, times the count scale of 100.
    assert_eq!(small_clip_vector[2], -450 * 100, "all 900 were clipped");
    // Every unit is still clipped, so the integers are unchanged up to rounding.
    state.clip_factor = Some(3.0);
    let medium_clip_vector = contribution(&state);
    assert!(
        small_clip_vector.iter().zip(&medium_clip_vector).all(|(a, b)| (a - b).abs() <= 1),
        "{small_clip_vector:?} {medium_clip_vector:?}"
    );
    // With a clip norm far above every gradient norm, no unit is clipped and the integers are small.
    state.clip_factor = Some(1e5);
    let large_clip_vector = contribution(&state);
    assert_eq!(large_clip_vector[2], 450 * 100);
    let mut features = Vec::new();
    let all_units: Vec<u32> = (0..900).collect();
    data.features(&all_units, &state.normalisation, &mut features);
    let labels = data.labels(&all_units);
    let batch = Batch::new(Rows::new(&features, 1).unwrap(), &labels).unwrap();
    let single_batch_sum = trainer.gradient_sum(&state.parameters, &batch).unwrap();
    for (found, sum) in large_clip_vector.iter().zip(&single_batch_sum) {
        assert!((*found as f64 - sum * operation.scale() / 1e5).abs() <= 1.0, "{found} {sum}");
    }
}

/// Prepends one record to a table that has more records than declared. A cap at the declared count would displace
/// another record; the sums must differ only by the prepended record.
#[test]
fn added_unit_displaces_no_other_from_a_private_sum() {
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
    let layout = ParameterLayout::from_model(&model, 1, 1);
    let state = ModelState::initial(&layout, 1, 7);
    let mut trainer = BuiltInTrainer::new(&model, 1, 1);
    let clip = 0.5;
    let release = Release::derive(&ReleaseParameters {
        clip_norm: clip,
        dimension: layout.total(),
        noise_multiplier: 1.0,
        sampling_rate: 1.0,
        cohort: 5,
        min_survivors: 4,
        colluders: 1,
        float_error: FLOAT_ERROR,
        max_units_per_node: 20,
        noise: NoiseScope::Distributed,
        count_noise: None,
        compact: None,
        rounding: None,
        exact: false,
        apart: false,
        fallback_survivors: None,
        room: None,
    });
    let mut release = release.unwrap();
    (release.clamp, release.lane_bits) = (1 << 30, 32);
    for persons in [false, true] {
        let numeric = FeatureSpec::numeric("x", 0.0, 1000.0, Transform::Identity);
        let mut spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
        spec.person_column = persons.then(|| "who".into());
        let rows: String = (0..40).map(|i| format!("p{i},{},1\n", i * 25)).collect();
        let data = |prepended_row: &str| {
            let text = format!("who,x,y\n{prepended_row}{rows}");
            Dataset::read_csv(text.as_bytes(), &spec).unwrap()
        };
        let operation = OperationPlan {
            max_records: 20,
            unit: if persons { Unit::Person } else { Unit::Record },
            mechanism: Mechanism::Private(release.clone()),
            ..operation(&layout)
        };
        let mut sum = |data: &Dataset| {
            // Both sums use the same random numbers for rounding and the same noise, so they differ only by the added
            // unit.
            let mut rng = SecretRng::danger_deterministic([6; 32]);
            let noise = DiscreteGaussian::new(release.sigma_local).unwrap();
            let noise = noise.prepare(operation.vector_len as usize, &mut rng);
            let mut rng = SecretRng::danger_deterministic([7; 32]);
            let contribution = compute_lanes(
                (&operation, 0),
                data,
                &mut trainer,
                &state,
                None,
                Some(noise),
                &mut rng,
            );
            operation.from_lanes(&contribution.unwrap().lanes)
        };
        let (sum_without_unit, sum_with_unit) = (sum(&data("")), sum(&data("new,1000,0\n")));
        let squared = |(a, b): (&i64, &i64)| ((a - b) as f64).powi(2);
        let change_norm =
            sum_without_unit.iter().zip(&sum_with_unit).map(squared).sum::<f64>().sqrt();
        assert!(change_norm <= release.sensitivity, "{change_norm} of {}", release.sensitivity);
        assert!(
            change_norm > 0.9 * release.scale * clip,
            "the added unit must contribute: {change_norm}"
        );
    }
}
