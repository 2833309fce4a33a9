//! Compares the tree trainer with naive implementations, and checks its sensitivity bounds.

use tributary_job::spec::{FeatureSpec, LabelSpec, LabelValues, Transform};
use tributary_job::{Job, JobSpec, Manifest};

use super::*;

const JOB: &str = r#"
name = "toy"
description = "Who comes back?"
agencies = ["a", "b", "c"]
dataset = "d"
model = { method = "random", family = "trees", depth = 3, trees_per_round = 4 }
training = { rounds = 6 }
privacy = { mode = "record", noise_multiplier = 3.0, delta = 1e-6 }

[data]
label = { column = "y", positive = "1", negative = "0" }
features = [
    { kind = "numeric", column = "x", min = 0, max = 10 },
    { kind = "category", column = "k", values = ["p", "q", "r"] },
]
"#;

/// Generates model inputs and labels. A row has one input for the numeric column `x` and three one-hot inputs for the
/// categorical column `k`. Both columns have missing values.
fn rows(count: usize) -> (Vec<f32>, Vec<f32>) {
    let (mut inputs, mut labels) = (Vec::new(), Vec::new());
    for i in 0..count {
        let x = if i % 7 == 3 { f32::NAN } else { (i * 37 % 101) as f32 / 50.0 - 1.0 };
        let k = i * 13 % 5;
        inputs.push(x);
        inputs.extend((0..3).map(|value| f32::from(u8::from(value == k))));
        labels.push(f32::from(u8::from(x > 0.2 || k == 1)));
    }
    (inputs, labels)
}

fn job(text: &str) -> Job {
    let spec = JobSpec::from_toml(text).unwrap();
    let entry = |(i, agency): (usize, &String)| tributary_job::manifest::RosterEntry {
        agency: agency.clone(),
        signing_key: format!("{:02x}", i + 1).repeat(32),
        declared_records: 200,
    };
    let manifest = Manifest {
        version: tributary_job::manifest::MANIFEST_VERSION,
        roster: spec.agencies.iter().enumerate().map(entry).collect(),
        spec,
        aggregator_key: "63".repeat(32),
        nonce: "00".into(),
        start: None,
    };
    Job::new(manifest).unwrap()
}

fn trees(job: &Job) -> &Trees {
    job.spec().model.family().forest().unwrap()
}

/// Runs four rounds on one table without noise. Returns the job, the trainer and the parameters.
fn train_four_rounds(text: &str, count: usize) -> (Job, TreesTrainer, Vec<f32>) {
    let job = job(text);
    let mut trainer = TreesTrainer::new(trees(&job), &job.spec().data);
    let (inputs, labels) = rows(count);
    let batch = Batch::new(Rows::new(&inputs, 4).unwrap(), &labels).unwrap();
    let mut state = job.initial_state();
    for _ in 0..4 {
        let operation = job.plan().next(&state).unwrap();
        let mut sum = vec![0; operation.vector_len as usize];
        if operation.operation.is_training() {
            let clipped_sum =
                trainer.clipped_gradient_sum(&state.parameters, &batch, operation.clip_norm());
            sum = clipped_sum.unwrap().sum.iter().map(|v| (v * operation.scale()) as i64).collect();
        }
        state = job.apply(&state, &sum, 3).unwrap();
    }
    (job, trainer, state.parameters)
}

/// Computes a record's output by walking every tree.
fn naive_output(forest: &Forest<'_>, row: &[f32]) -> f32 {
    let cells =
        [row[0], row[1..].iter().position(|v| *v > 0.0).map_or(f32::NAN, |index| index as f32)];
    let mut output = forest.intercepts()[0];
    for number in 0..forest.tree_count() {
        let (splits, leaves) = forest.tree(number);
        output += forest.weight(number) * leaves[leaf_index(&splits, &cells)];
    }
    output
}

/// Returns the leaf of a record whose values of `x` and `k` are `cells`. `[0, 3]` lists the category counts of these
/// columns, where 0 marks a numeric column.
fn leaf_index(splits: &[tributary_job::family::trees::Split], cells: &[f32; 2]) -> usize {
    let right = |split: &tributary_job::family::trees::Split| {
        let bin = tributary_job::family::trees::bin([0, 3][split.column], cells[split.column]);
        usize::from(split.right[bin])
    };
    splits.iter().fold(0, |leaf, split| leaf * 2 + right(split))
}

#[test]
fn predictions_sum_all_trees_independent_of_cache_and_threads() {
    let (job, mut trainer, parameters) = train_four_rounds(JOB, 300);
    let (inputs, _) = rows(300);
    let forest = Forest::new(trees(&job), 1, &parameters).unwrap();
    // The first of the four rounds computes statistics, and each of the other three adds four trees.
    assert_eq!(forest.tree_count(), 12);
    let rows = Rows::new(&inputs, 4).unwrap();
    let predicted = trainer.predict(&parameters, rows).unwrap();
    for (row, predicted) in inputs.chunks(4).zip(&predicted) {
        let expected = 1.0 / (1.0 + (-naive_output(&forest, row)).exp());
        assert!((predicted - expected).abs() < 1e-5, "{predicted} {expected}");
    }
    assert!(predicted.iter().any(|p| (p - predicted[0]).abs() > 0.01), "nothing was learned");
    let fresh = TreesTrainer::new(trees(&job), &job.spec().data).predict(&parameters, rows);
    let threads = NonZeroUsize::new(3).unwrap();
    let multi_threaded = TreesTrainer::new(trees(&job), &job.spec().data).with_threads(threads);
    assert!(
        fresh.unwrap() == predicted && { multi_threaded }.predict(&parameters, rows).unwrap()
            == predicted
    );
}

/// A contrast is a signed combination of a tree's leaves, onto which a round projects the per-leaf gradient sums.
#[test]
fn a_round_sums_the_contrasts_of_all_gradients() {
    let (job, mut trainer, parameters) = train_four_rounds(JOB, 300);
    let (inputs, labels) = rows(300);
    let batch = Batch::new(Rows::new(&inputs, 4).unwrap(), &labels).unwrap();
    let sum = trainer.clipped_gradient_sum(&parameters, &batch, 1e6).unwrap().sum;
    let forest = Forest::new(trees(&job), 1, &parameters).unwrap();
    let contrasts = tributary_job::family::trees::LeafContrast::for_depth(3);
    let mut expected = vec![0.0; 4 * contrasts.len()];
    for (row, label) in inputs.chunks(4).zip(&labels) {
        let cells =
            [row[0], row[1..].iter().position(|v| *v > 0.0).map_or(f32::NAN, |index| index as f32)];
        let gradient = f64::from(1.0 / (1.0 + (-naive_output(&forest, row)).exp()) - label);
        for tree in 0..4 {
            let leaf = leaf_index(&forest.candidate(tree), &cells);
            for (index, contrast) in contrasts.iter().enumerate() {
                let part = gradient * contrast.weight * contrast.sign(leaf);
                expected[tree * contrasts.len() + index] += part;
            }
        }
    }
    for (found, expected) in sum.iter().zip(&expected) {
        assert!((found - expected).abs() < 1e-3, "{found} {expected}");
    }
}

#[test]
fn greedy_round_computes_histograms_and_leaf_sums_for_any_thread_count() {
    let (job, trainer, parameters) = train_four_rounds(
        &without_noise(JOB).replace("random", "greedy").replace(", trees_per_round = 4", ""),
        300,
    );
    let (inputs, labels) = rows(9000);
    let batch = Batch::new(Rows::new(&inputs, 4).unwrap(), &labels).unwrap();
    let forest = Forest::new(trees(&job), 1, &parameters).unwrap();
    let layout = tributary_job::family::trees::Histograms::new(trees(&job), 1);
    let mut expected = vec![0.0; layout.leaves().end];
    for (row, label) in inputs.chunks(4).zip(&labels) {
        let cells =
            [row[0], row[1..].iter().position(|v| *v > 0.0).map_or(f32::NAN, |index| index as f32)];
        let p = f64::from(1.0 / (1.0 + (-naive_output(&forest, row)).exp()));
        let mut add = |index: usize| {
            expected[index] += p - f64::from(*label);
            expected[index + 1] += p * (1.0 - p);
        };
        for stage in 0..3 {
            let leaf = leaf_index(&forest.candidate(stage)[..stage], &cells);
            for (index, query) in forest.queries(stage).iter().enumerate() {
                let bin =
                    tributary_job::family::trees::bin([0, 3][query.column], cells[query.column]);
                // Each leaf has 16 buckets, each with a gradient and a curvature.
                add(layout.histogram(stage, index).start
                    + 2 * (16 * leaf + usize::from(forest.buckets(query)[bin])));
            }
        }
        add(layout.leaves().start + 2 * leaf_index(&forest.candidate(3), &cells));
    }
    let mut multi_threaded = trainer.with_threads(NonZeroUsize::new(3).unwrap());
    let sum = multi_threaded.clipped_gradient_sum(&parameters, &batch, 1e6).unwrap().sum;
    assert!(
        sum.len() == expected.len() && sum.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-2)
    );
    let mut single_threaded = TreesTrainer::new(trees(&job), &job.spec().data);
    assert_eq!(single_threaded.clipped_gradient_sum(&parameters, &batch, 1e6).unwrap().sum, sum);
}

/// Returns the test job with a survival label.
fn survival_job() -> String {
    let model = "family = \"trees\", depth = 3";
    let with_intervals = JOB.replace(model, &format!("{model}, intervals = [1, 2.5, 7]"));
    with_intervals.replace("negative = \"0\"", "negative = \"0\", duration = \"days\"")
}

/// Converts the labels of [`rows`] to survival labels: 1 becomes an event time, and 0 a censoring time, which is
/// encoded with a negative sign.
fn to_survival_labels(labels: &[f32]) -> Vec<f32> {
    let to_time = |(index, label): (usize, &f32)| {
        if *label > 0.5 {
            [0.0, 0.5, 1.0, 2.0, 6.9][index % 5]
        } else {
            [-0.0, -2.5, -4.0, -7.0, -30.0][index % 5]
        }
    };
    labels.iter().enumerate().map(to_time).collect()
}

#[test]
fn one_records_contribution_to_the_statistics_round_is_within_the_planned_clip_norm() {
    for text in [JOB.to_owned(), survival_job(), regression_job()] {
        let job = job(&text);
        let spec = &job.spec().data;
        let mut trainer = TreesTrainer::new(trees(&job), spec);
        let planned_clip_norm =
            job.plan().for_operation(tributary_job::Operation::Statistics).unwrap().clip_norm();
        for (x, k, y, days) in [
            ("0", "p", "1", "0"),
            ("10", "", "0", "99"),
            ("", "q", "1", "1.7"),
            ("3", "r", "1", "7"),
        ] {
            let table = format!("x,k,y,days\n{x},{k},{y},{days}\n");
            let table = Dataset::read_csv(table.as_bytes(), spec).unwrap();
            let mut units = SelectedUnits::default();
            units.append(&[0], None);
            let counts = trainer.table_counts(&table, &units, 1e3).unwrap().unwrap();
            let norm = counts.iter().map(|v| v * v).sum::<f64>().sqrt();
            assert!(
                norm > 1.0 && norm <= planned_clip_norm,
                "{text}: {norm} of {planned_clip_norm}"
            );
        }
    }
}

/// Returns the test job with a numeric label.
fn regression_job() -> String {
    JOB.replace("positive = \"1\", negative = \"0\"", "min = 0, max = 1")
}

#[test]
fn trained_survival_trees_predict_better_than_the_baseline_hazard_alone() {
    let text = survival_job().replace("noise_multiplier = 3.0", "noise_multiplier = 0.01");
    let text = text.replace("rounds = 6", "rounds = 60");
    for text in [text.clone(), without_noise(&text)] {
        let job = job(&text);
        let spec = &job.spec().data;
        let mut trainer = TreesTrainer::new(trees(&job), spec);
        let row = |index: u32| {
            let (x, k) = (index * 37 % 101, index * 13 % 3);
            let rate = if x > 60 || k == 1 { 1.0 } else { 0.2 };
            let days = -(1.0 - f64::from(index * 31 % 997) / 997.0).ln() / rate;
            let (x, k) = (f64::from(x) / 10.0, ["p", "q", "r"][k as usize]);
            format!("{x},{k},{},{}\n", u8::from(days < 7.0), days.min(7.0))
        };
        let table = format!("x,k,y,days\n{}", (0..600).map(row).collect::<String>());
        let table = Dataset::read_csv(table.as_bytes(), spec).unwrap();
        let mut units = SelectedUnits::default();
        units.append(&(0..600).collect::<Vec<_>>(), None);
        let mut state = job.initial_state();
        let evaluate = |trainer: &mut TreesTrainer, parameters: &[f32]| {
            let rows: Vec<u32> = (0..600).collect();
            crate::evaluate(trainer, parameters, &table, &rows, &Normalisation::identity(0))
                .unwrap()
        };
        let (mut before, normalisation) = (None, Normalisation::identity(0));
        while let Some(operation) = job.plan().next(&state) {
            let clip = operation.clip_norm();
            let sum = if operation.operation.is_training() {
                let sum =
                    trainer.table_sum(&state.parameters, (&table, &normalisation), &units, clip);
                sum.unwrap().unwrap().sum
            } else {
                trainer.table_counts(&table, &units, clip).unwrap().unwrap()
            };
            let sum: Vec<i64> = sum.iter().map(|v| (v * operation.scale()) as i64).collect();
            state = job.apply(&state, &sum, 3).unwrap();
            before.get_or_insert_with(|| evaluate(&mut trainer, &state.parameters));
        }
        let (before, after) = (before.unwrap(), evaluate(&mut trainer, &state.parameters));
        assert_eq!(before.auc, Some(0.5));
        assert!(after.auc.unwrap() > 0.6, "{after:?}");
        assert!(after.log_loss.unwrap() < before.log_loss.unwrap() - 0.05, "{before:?} {after:?}");
    }
}

fn without_noise(text: &str) -> String {
    let (before, rest) = text.split_once("mode = \"record\"").unwrap();
    let (_, after) = rest.split_once('}').unwrap();
    format!("{before}mode = \"none\" }}{after}")
}

/// The sensitivity bound relies on this: a unit's contribution is independent of other units and within the clip norm.
#[test]
fn removing_a_unit_changes_the_sum_by_at_most_the_clip_norm() {
    let survival_toml = survival_job();
    for text in
        [JOB.to_owned(), without_noise(JOB), survival_toml.clone(), without_noise(&survival_toml)]
    {
        let (job, mut trainer, parameters) = train_four_rounds(&text, 300);
        let planned_clip_norm = job.plan().main().clip_norm();
        let (inputs, mut labels) = rows(300);
        if job.spec().data.label.duration.is_some() {
            labels = to_survival_labels(&labels);
        }
        let lengths: Vec<u32> = (0..100).map(|unit| 1 + unit % 5).collect();
        let sum = |trainer: &mut TreesTrainer, skip: Option<usize>, clip: f64| {
            let (mut x, mut y, mut unit_lengths, mut index) =
                (Vec::new(), Vec::new(), Vec::new(), 0);
            for (unit, length) in lengths.iter().enumerate() {
                let range = index..index + *length as usize;
                index = range.end;
                if skip != Some(unit) {
                    x.extend_from_slice(&inputs[range.start * 4..range.end * 4]);
                    y.extend_from_slice(&labels[range]);
                    unit_lengths.push(*length);
                }
            }
            let batch = Batch::with_units(Rows::new(&x, 4).unwrap(), &y, &unit_lengths).unwrap();
            trainer.clipped_gradient_sum(&parameters, &batch, clip).unwrap().sum
        };
        for clip in [planned_clip_norm, planned_clip_norm / 3.0] {
            let full_sum = sum(&mut trainer, None, clip);
            for unit in [0, 4, 57, 99] {
                let rest = sum(&mut trainer, Some(unit), clip);
                let contribution =
                    full_sum.iter().zip(rest).map(|(a, b)| (a - b).powi(2)).sum::<f64>().sqrt();
                assert!(
                    contribution > 0.0 && contribution <= clip * (1.0 + 1e-6),
                    "{unit}: {contribution} of {clip}"
                );
            }
        }
        // A unit of one record is never clipped at the planned clip norm, whatever its prediction.
        let batch = Batch::new(Rows::new(&inputs, 4).unwrap(), &labels).unwrap();
        assert_eq!(
            trainer.clipped_gradient_sum(&parameters, &batch, planned_clip_norm).unwrap().unclipped,
            300
        );
    }
}

#[test]
fn a_widened_clip_does_not_change_the_sensitivity() {
    let text = regression_job().replace("random", "centred");
    let (job, mut trainer, mut parameters) = train_four_rounds(&text, 300);
    let clip = job.plan().main().clip_norm();
    let tuning = job.plan().full_layout().tensors().iter().find(|t| t.name == "tuning").unwrap();
    let (inputs, _) = rows(3);
    for scale in [1.0, 4.0, 32.0, 1e9] {
        parameters[tuning.offset] = scale;
        for records in [1, 3] {
            let (labels, units) = (vec![1e6; records], [records as u32]);
            let rows = Rows::new(&inputs[..4 * records], 4).unwrap();
            let batch = Batch::with_units(rows, &labels, &units).unwrap();
            let sum = trainer.clipped_gradient_sum(&parameters, &batch, clip).unwrap().sum;
            let share = sum.iter().map(|value| value * value).sum::<f64>().sqrt() / clip;
            assert!(share > 0.1 && share <= 1.0 + 1e-6, "{scale}, {records}: {share}");
        }
    }
}

#[test]
fn attribution_features_are_the_branches_taken_in_the_newest_trees() {
    let (job, mut trainer, parameters) = train_four_rounds(JOB, 300);
    let (inputs, spec) = (rows(300).0, job.spec());
    let rows = Rows::new(&inputs, 4).unwrap();
    let last_layer = crate::ExplainableModel::new(&spec.model, &spec.data)
        .compute_last_layer(&parameters, rows)
        .unwrap();
    assert_eq!(last_layer.probabilities, trainer.predict(&parameters, rows).unwrap());
    // The job has 6 rounds, 4 trees per round and 3 splits per tree.
    assert_eq!(last_layer.width, 6 * 4 * 3);
    let forest = Forest::new(trees(&job), 1, &parameters).unwrap();
    let last = forest.tree(forest.tree_count() - 1).0;
    for (record, row) in inputs.chunks(4).enumerate() {
        let cells =
            [row[0], row[1..].iter().position(|v| *v > 0.0).map_or(f32::NAN, |index| index as f32)];
        let leaf = leaf_index(&last, &cells);
        let branches =
            last_layer.inputs_of(record)[..3].iter().map(|branch| usize::from(*branch > 0.0));
        assert_eq!(branches.fold(0, |leaf, branch| leaf * 2 + branch), leaf);
        assert!(last_layer.inputs_of(record).iter().all(|branch| branch.abs() <= 1.0));
    }
}

#[test]
fn nan_label_is_skipped() {
    let (_, mut trainer, parameters) = train_four_rounds(JOB, 300);
    let (inputs, mut labels) = rows(300);
    labels[17] = f32::NAN;
    let batch = Batch::new(Rows::new(&inputs, 4).unwrap(), &labels).unwrap();
    let clipped_sum = trainer.clipped_gradient_sum(&parameters, &batch, 1e3).unwrap();
    assert!(clipped_sum.non_finite == 1 && clipped_sum.sum.iter().all(|v| v.is_finite()));
    assert!(trainer.gradient_sum(&parameters, &batch).is_err());
}

#[test]
fn the_first_round_counts_every_record_once_in_each_column() {
    let job = job(JOB);
    let spec = &job.spec().data;
    let text = "x,k,y\n1,p,1\n9.5,q,0\n,r,0\n3,other,1\n";
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.csv");
    std::fs::write(&path, text).unwrap();
    let table = Dataset::load_csv(&path, spec, &tributary_data::Assets::none()).unwrap();
    let mut trainer = TreesTrainer::new(trees(&job), spec);
    let mut units = SelectedUnits::default();
    units.append(&[0, 1, 2, 3], None);
    let counts = trainer.table_counts(&table, &units, 10.0).unwrap().unwrap();
    let (outcomes, rest) = counts.split_at(2);
    let (numeric_counts, categories) = rest.split_at(tributary_job::family::trees::bins(0));
    assert_eq!(outcomes, [2.0, 2.0]);
    assert_eq!((numeric_counts.iter().sum::<f64>(), numeric_counts.last()), (4.0, Some(&1.0)));
    // Counts of negative and positive records for the categories p, q and r, and for all other values.
    assert_eq!(categories, [0.0, 1.0, 1.0, 0.0, 1.0, 0.0, 0.0, 1.0]);
    let clipped_counts = trainer.table_counts(&table, &units, 1.0).unwrap().unwrap();
    // Each of the four records increments three counts, so clipping to a norm of 1 scales each record's contribution by
    // 1 / sqrt(3).
    let total_count: f64 = clipped_counts.iter().sum();
    assert!(total_count < 12.0 / 3.0f64.sqrt() + 1e-6, "each record is clipped: {total_count}");
}

#[test]
fn numeric_label_selects_regression() {
    let label = LabelSpec {
        values: LabelValues::Number { min: 0.0, max: 9.0 },
        ..job(JOB).spec().data.label.clone()
    };
    let features = vec![FeatureSpec::numeric("x", 0.0, 1.0, Transform::Identity)];
    let data = DataSpec::new(label, features);
    assert_eq!(Outcomes::from_data(trees(&job(JOB)), &data), Outcomes::Number);
}
