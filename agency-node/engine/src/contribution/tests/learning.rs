//! Tests of complete jobs with default settings, from records to a model. They check the models' predictions and each
//! round's sensitivity to one privacy unit.

use rand_core::RngCore as _;
use tributary_data::Assets;
use tributary_job::WrittenJob;
use tributary_job::{LabelScale, Manifest, RosterEntry, Version};
use tributary_training::scoring::evaluation::predict;
use tributary_training::{Compute, TrainerKind, evaluate, trainers};

use super::*;
use crate::engine::unmasked::{Agency, UnmaskedJob};

pub(super) const AGENCIES: usize = 3;
pub(super) const RECORD_PRIVACY: &str = "mode = \"record\", epsilon = 2.0, delta = 1e-6";
const NO_PRIVACY: &str = "mode = \"none\"";
const TREES: &str = "family = \"trees\"";
const NETWORK: &str = "family = \"mlp\", hidden = [8]";
const BINARY_LABEL: &str = "column = \"rare\", positive = \"1\", negative = \"0\"";
const MULTICLASS_LABEL: &str = "column = \"grade\", classes = [\"0\", \"1\", \"2\", \"3\"]";
const CONTINUOUS_LABEL: &str = "column = \"cost\", min = 0, max = 40";
const COUNT_LABEL: &str = "column = \"visits\", counts = true, max = 30";
const SURVIVAL_LABEL: &str =
    "column = \"event\", positive = \"1\", negative = \"0\", duration = \"days\"";
const INTERVALS: &str = "intervals = [1, 2, 3, 4, 5]";

/// The columns are the person (`who`), the features (`a` to `ward`), and labels of every type. The label `xor` depends
/// on the interaction of `a` and `b`; the other labels depend on `a`, `b` and `ward`.
const HEADER: &str = "who,a,b,c,ward,rare,grade,cost,visits,event,days,xor\n";

/// Generates `count` CSV rows with the columns of `HEADER`. Each person has three consecutive rows.
fn rows(count: usize, seed: u8) -> String {
    let mut rng = SecretRng::danger_deterministic([seed; 32]);
    let mut uniform = move || (f64::from(rng.next_u32()) + 0.5) / 4_294_967_296.0;
    let row = |index: usize| {
        let (a, b, c, ward) = (uniform(), uniform(), uniform(), (uniform() * 5.0) as usize);
        let score = 3.0 * (a - 0.5) + 2.0 * (b - 0.5) + f64::from(ward == 2);
        // The score plus standard logistic noise determines the labels `grade` and `rare`.
        let logistic = score + (1.0 / uniform() - 1.0).ln();
        let grade = [0.0, 2.0, 3.2].iter().filter(|edge| logistic > **edge).count();
        let (cost, visits) =
            (-uniform().ln() * (score / 2.0).exp(), -uniform().ln() * (score / 2.0 - 0.5).exp());
        let days = -uniform().ln() / (0.02 * score.exp());
        let (rare, event, xor) =
            (u8::from(logistic > 3.0), u8::from(days < 5.0), u8::from((a > 0.4) != (b > 0.7)));
        format!(
            "{},{a},{b},{c},w{ward},{rare},{grade},{cost},{},{event},{},{xor}\n",
            index / 3,
            visits.floor(),
            days.min(5.0)
        )
    };
    (0..count).map(row).collect()
}

fn job(model: &str, label: &str, privacy: &str, extra_settings: &str, records: usize) -> Job {
    let numeric_feature =
        |name| format!("{{ kind = \"numeric\", column = \"{name}\", min = 0, max = 1 }}");
    let text = format!(
        "name = \"j\"\ndescription = \"d\"\nagencies = [\"x\", \"y\", \"z\"]\ndataset = \"d\"\nmodel = {{ {model} }}\n\
         privacy = {{ {privacy} }}\n[data]\nlabel = {{ {label} }}\nfeatures = [{}, {{ kind = \"category\", column = \"ward\", \
         values = [\"w0\", \"w1\", \"w2\", \"w3\", \"w4\"] }}]\n{extra_settings}",
        ["a", "b", "c"].map(numeric_feature).join(", ")
    );
    job_from_text(&text, records)
}

/// Returns the job of a file for agencies of `records` records each.
pub(super) fn job_from_text(text: &str, records: usize) -> Job {
    let spec = WrittenJob::from_toml(text).unwrap().resolve(&[records as u64; AGENCIES]);
    let entry = |(index, agency): (usize, &String)| RosterEntry {
        agency: agency.clone(),
        signing_key: format!("{:02x}", index + 1).repeat(32),
        declared_records: records as u64,
    };
    let roster = spec.agencies.iter().enumerate().map(entry).collect();
    let (version, aggregator_key, nonce) = (Version::NEWEST.number(), "63".repeat(32), "00".into());
    Job::new(Manifest { version, spec, roster, aggregator_key, nonce, start: None }).unwrap()
}

fn table(job: &Job, rows: &str) -> Dataset {
    Dataset::read_csv(format!("{HEADER}{rows}").as_bytes(), &job.spec().data).unwrap()
}

pub(super) fn trainer(job: &Job) -> Box<dyn Trainer> {
    let (model, program) = ((&job.spec().model, &job.spec().data), || {
        panic!("the built-in trainer needs no external program")
    });
    trainers::make_trainer(
        TrainerKind::Reference,
        model,
        &Compute::default(),
        &Assets::none(),
        program,
    )
    .unwrap()
}

/// Runs a job on tables of `records` records each. `watch` receives the state before every round.
fn run(job: &Job, records: usize, watch: impl FnMut(&ModelState)) -> ModelState {
    run_on(job, &tables(job, records), watch)
}

fn tables(job: &Job, records: usize) -> Vec<Dataset> {
    (0..AGENCIES).map(|index| table(job, &rows(records, index as u8))).collect()
}

/// Runs a job on the agencies' tables.
pub(super) fn run_on(job: &Job, tables: &[Dataset], watch: impl FnMut(&ModelState)) -> ModelState {
    run_with_seed(job, tables, 9, watch)
}

fn run_with_seed(
    job: &Job,
    tables: &[Dataset],
    seed: u8,
    mut watch: impl FnMut(&ModelState),
) -> ModelState {
    let (unmasked, identity) =
        (UnmaskedJob::new(crate::fixtures::runnable(job)).unwrap(), crate::fixtures::identity(0));
    let (mut trainer, mut state, mut seeds) =
        (trainer(job), job.initial_state(), SecretRng::danger_deterministic([seed; 32]));
    let mut rng =
        || SecretRng::danger_deterministic(std::array::from_fn(|_| seeds.next_u32() as u8));
    while let Some(operation) = job.plan().next(&state) {
        watch(&state);
        let (mut sum, hash) = (vec![0; operation.vector_len as usize], state.hash(&job.hash()));
        for (roster_index, data) in tables.iter().enumerate() {
            let agency = Agency {
                roster_index,
                identity: &identity,
                data,
                client_state: None,
                custom_training: None,
            };
            let addend = unmasked.compute_addend(
                operation,
                (&state, &hash),
                &agency,
                trainer.as_mut(),
                (rng(), Some(rng())),
            );
            sum.iter_mut().zip(addend.unwrap().values).for_each(|(sum, value)| *sum += value);
        }
        state = job.apply(&state, &sum, AGENCIES).unwrap();
    }
    state
}

/// Returns the ratio of the mean prediction to the mean outcome on records that were not used for training. A
/// multiclass model is checked on its last class, and a survival model on the event probability up to the end of the
/// last time interval.
fn mean_ratio(job: &Job, state: &ModelState) -> f64 {
    let (text, data) = (rows(20_000, 77), &job.spec().data);
    let all_rows: Vec<u32> = (0..20_000).collect();
    let predictions = predict(
        trainer(job).as_mut(),
        state.released_parameters(),
        &table(job, &text),
        &all_rows,
        &state.normalisation,
    )
    .unwrap();
    let scale = LabelScale::from_data(data, &state.normalisation);
    let last_outputs = predictions.chunks(data.output_width()).map(|row| row[row.len() - 1]);
    let predicted: f64 = last_outputs
        .map(|output| scale.map_or(f64::from(output), |scale| scale.prediction(output, None)))
        .sum();
    let column = HEADER.split(',').position(|name| name == data.label.column).unwrap();
    let cells =
        text.lines().map(|line| line.split(',').nth(column).unwrap().parse::<f64>().unwrap());
    predicted
        / cells
            .map(|cell| if data.output_width() > 1 { f64::from(cell == 3.0) } else { cell })
            .sum::<f64>()
}

/// Returns the model settings and label settings of each combination that the tests train.
fn tasks() -> Vec<(String, &'static str)> {
    let labels = [BINARY_LABEL, MULTICLASS_LABEL, CONTINUOUS_LABEL, COUNT_LABEL].into_iter();
    let non_survival_tasks =
        labels.flat_map(|label| [TREES, NETWORK].map(|model| (model.to_owned(), label)));
    non_survival_tasks
        .chain(
            [TREES, "family = \"cox\""]
                .map(|model| (format!("{model}, {INTERVALS}"), SURVIVAL_LABEL)),
        )
        .collect()
}

#[test]
fn private_models_predict_the_right_mean() {
    for (model, label) in tasks() {
        let job = job(&model, label, RECORD_PRIVACY, "", 3000);
        // The noise of a single run can move the mean by more than the tolerance.
        let tables = tables(&job, 3000);
        let ratios =
            [9, 10, 11].map(|seed| mean_ratio(&job, &run_with_seed(&job, &tables, seed, |_| {})));
        let ratio = ratios.iter().sum::<f64>() / 3.0;
        assert!((0.88..1.12).contains(&ratio), "{model}, {label}: {ratios:?}");
    }
}

#[test]
fn calibration_rounds_remove_the_bias_of_a_small_clip_norm() {
    let privacy = format!("{RECORD_PRIVACY}, clip_norm = 0.5");
    let [(biased, biased_auc), (calibrated, calibrated_auc)] = [0, 10].map(|rounds| {
        let job = job(
            NETWORK,
            BINARY_LABEL,
            &privacy,
            &format!("[training]\ncalibration_rounds = {rounds}"),
            3000,
        );
        let (state, all_rows) = (run(&job, 3000, |_| {}), (0..5000).collect::<Vec<u32>>());
        let test = table(&job, &rows(5000, 78));
        let quality = evaluate(
            trainer(&job).as_mut(),
            &state.parameters,
            &test,
            &all_rows,
            &state.normalisation,
        );
        (mean_ratio(&job, &state), quality.unwrap().auc.unwrap())
    });
    assert!(biased < 0.5 && (0.88..1.12).contains(&calibrated), "{biased} became {calibrated}");
    assert!(
        biased_auc > 0.7 && (biased_auc - calibrated_auc).abs() < 0.02,
        "{biased_auc} became {calibrated_auc}"
    );
}

#[test]
fn greedy_trees_predict_the_right_mean_and_find_an_interaction() {
    for (model, label) in tasks().into_iter().filter(|(model, _)| model.starts_with(TREES)) {
        let job = job(&model, label, NO_PRIVACY, "[training]\nrounds = 30", 2000);
        let ratio = mean_ratio(&job, &run(&job, 2000, |_| {}));
        assert!((0.88..1.12).contains(&ratio), "{model}, {label}: {ratio}");
    }
    let job = job(
        TREES,
        &BINARY_LABEL.replace("rare", "xor"),
        NO_PRIVACY,
        "[training]\nrounds = 30",
        500,
    );
    let (state, all_rows) = (run(&job, 500, |_| {}), (0..2000).collect::<Vec<u32>>());
    let test = table(&job, &rows(2000, 78));
    let quality =
        evaluate(trainer(&job).as_mut(), &state.parameters, &test, &all_rows, &state.normalisation);
    assert!(quality.as_ref().unwrap().accuracy.unwrap() > 0.98, "{quality:?}");
}

/// Returns the largest distance, in clip norms, of a table's sum from the first table's in the round after `state`.
pub(super) fn largest_change(job: &Job, state: &ModelState, tables: &[Dataset; 3]) -> f64 {
    let (planned, mut trainer) = (job.plan().next(state).unwrap(), trainer(job));
    // A large quantisation scale makes rounding negligible. The privacy accountant bounds rounding separately.
    let (clip_norm, scale) = (planned.mechanism.encoding().clip_norm, 1e7);
    let mechanism =
        Mechanism::Plain(Encoding { clip_norm, scale, clamp: 1 << 40, ..NOISE_FREE_ENCODING });
    let operation = &OperationPlan { max_records: 100, mechanism, ..planned.clone() };
    let round = job.plan().schedule.training_rounds_in(state.completed);
    let [base, neighbours @ ..] = tables.each_ref().map(|data| {
        let attempt = AttemptContext { job: Some((job, 0)), ..(operation, round).into() };
        let mut rng = SecretRng::danger_deterministic([1; 32]);
        compute_vector(attempt, data, trainer.as_mut(), state, None, None, &mut rng).unwrap().values
    });
    let distance = |other: &Vec<_>| {
        let squares = base.iter().zip(other).map(|(a, b)| ((a - b) as f64).powi(2));
        squares.sum::<f64>().sqrt() / (scale * clip_norm)
    };
    neighbours.iter().map(distance).fold(0.0, f64::max)
}

/// Compares the vectors computed from tables that differ by one privacy unit, in every round of a job: statistics,
/// training and calibration.
#[test]
fn no_unit_moves_a_sum_by_more_than_the_clip_norm() {
    // Two rows of a new person `p`, with extreme features and with labels that contradict those features.
    let outliers = ["p,1,1,0,w2,0,0,0,0,0,5,0\n", "p,0,0,,other,1,3,40,30,1,0,1\n"];
    // Each case has the privacy settings, the person column setting, and the number of records in the added unit.
    let persons = (RECORD_PRIVACY.replace("record", "person"), "person_column = \"who\"\n", 4);
    for (privacy, person_column, copies) in [(RECORD_PRIVACY.to_owned(), "", 1), persons] {
        for (model, label) in tasks() {
            let training = format!(
                "{person_column}[training]\nrecount = true\nrounds = 12\ncalibration_rounds = 6"
            );
            let job = job(&model, label, &format!("{privacy}, sampling_rate = 1.0"), &training, 60);
            let neighbours = ["", outliers[0], outliers[1]]
                .map(|row| table(&job, &(rows(60, 5) + &row.repeat(copies))));
            let mut max_relative_change = 0.0f64;
            run(&job, 60, |state| {
                let change = largest_change(&job, state, &neighbours);
                assert!(
                    change <= 1.000_01,
                    "{model}, {label}, round {}: {change}",
                    state.completed
                );
                max_relative_change = max_relative_change.max(change);
            });
            assert!(
                max_relative_change > 0.9,
                "{model}, {label}: no outlier came near the bound, only {max_relative_change}"
            );
        }
    }
}
