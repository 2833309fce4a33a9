//! Tests jobs of the families `cox`, `cnn`, `encoder` and `graph` from tables to released models, in every privacy mode
//! that they support.
//!
//! Most jobs are based on the examples under `simulations/scenarios`; the tables are generated here.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use tributary_data::Assets;
use tributary_federation::SimulationError;
use tributary_federation::conditions::Conditions;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::JobSpec;
use tributary_job::spec::{DataSpec, LabelSpec, LocalSpec, OptimiserKind, PrivacyMode};
use tributary_model_files::export::read_with_description;
use tributary_results::finish::{FinishTask, finish};
use tributary_results::summary::Summary;

use crate::is_full_test_run;

const SURVIVAL: &str = include_str!("../../scenarios/demo/survival.toml");
const DIGITS: &str = include_str!("../../scenarios/demo/digits-cnn.toml");

/// Returns a pseudorandom number in `[0, 1)` from a mixed Weyl sequence.
fn pseudo_uniform(i: usize) -> f64 {
    let mut z = (i as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    ((z ^ (z >> 31)) >> 11) as f64 / (1u64 << 53) as f64
}

/// Generates unemployment claims. The hazard of finding work falls with age, rises with tenure, and is highest in the
/// care sector.
fn claims(first: usize, count: usize) -> String {
    let mut text = "person,age,weekly_pay,tenure,branch,weeks,found_work\n".to_owned();
    for i in first..first + count {
        let draw = |k: usize| pseudo_uniform(i * 8 + k);
        let (age, pay, tenure) = (16.0 + 59.0 * draw(0), 5000.0 * draw(1), 40.0 * draw(2));
        let branch = ["trade", "care", "building", "other"][(draw(3) * 4.0) as usize];
        let score = -0.04 * (age - 45.0)
            + 0.03 * (tenure - 20.0)
            + if branch == "care" { 0.6 } else { 0.0 };
        let weeks = -(1.0 - draw(4)).ln() / (0.05 * score.exp());
        let censoring_time = 10.0 + 60.0 * draw(5);
        let found_work = u8::from(weeks <= censoring_time);
        let (person, weeks) = (i / 2, weeks.min(censoring_time));
        let _ = writeln!(text, "{person},{age},{pay},{tenure},{branch},{weeks},{found_work}");
    }
    text
}

/// Generates images of 6 x 6 pixels: digit 0 is a vertical bar, digit 1 a horizontal bar, and digit 2 a corner.
fn images(first: usize, count: usize) -> String {
    let mut text = "writer,digit".to_owned();
    for p in 0..36 {
        let _ = write!(text, ",p{p}");
    }
    text.push('\n');
    for i in first..first + count {
        let (digit, at) = (i % 3, 1 + (pseudo_uniform(i) * 4.0) as usize);
        let _ = write!(text, "{},{digit}", i / 2);
        for p in 0..36 {
            let (y, x) = (p / 6, p % 6);
            let is_lit = match digit {
                0 => x == at,
                1 => y == at,
                _ => x == at && y >= 2 || y == 2 && x >= at,
            };
            let grey = 40.0 * pseudo_uniform(i * 36 + p) + if is_lit { 200.0 } else { 0.0 };
            let _ = write!(text, ",{grey:.0}");
        }
        text.push('\n');
    }
    text
}

/// Simulates a job and returns its summary. `table(first, count)` generates a CSV table of records that are numbered
/// from `first`.
fn run(
    out: &Path,
    job: &JobSpec,
    (trainer, with_baselines): (TrainerKind, bool),
    table: impl Fn(usize, usize) -> String,
) -> Result<Summary, SimulationError> {
    job.validate().unwrap();
    let data = DataDir::new(out.join("data"));
    for (i, agency) in job.agencies.iter().enumerate() {
        std::fs::create_dir_all(data.root().join(agency)).unwrap();
        std::fs::write(data.train(agency), table(i * 1000, 600)).unwrap();
    }
    std::fs::write(data.test(), table(1_000_000, 600)).unwrap();
    let declared = data.load(&job.agencies, &job.data)?.sizes();
    let conditions = &Conditions::default();
    let setup = Setup { job, data: &data, declared: &declared, trainer, seed: 5, conditions };
    let outcome = rounds::run(&setup, &mut |_| ())?;
    let task = FinishTask {
        run: &outcome.evidence.write(&out.join("run")).unwrap(),
        job,
        job_path: Path::new("job.toml"),
        data: &data,
        out,
        trainer,
        timings: BTreeMap::new(),
        round_millis: Some(outcome.round_millis),
        with_baselines,
        with_trees: false,
        scenario: None,
    };
    finish(&task, &mut |_| ())
}

/// Parses a job, and sets its privacy mode, person column and number of rounds.
fn job_in_mode(text: &str, mode: PrivacyMode, persons: Option<&str>, rounds: u32) -> JobSpec {
    let mut job = JobSpec::from_toml(text).unwrap();
    (job.training.rounds, job.training.calibration_rounds) = (rounds, 0);
    job.privacy.mode = mode;
    job.data.person_column = persons.map(str::to_owned);
    job.privacy.epsilon = mode.is_private().then_some(8.0);
    job.privacy.sampling_rate = 0.3;
    job
}

/// Switches a job to federated averaging with two local epochs per round.
fn with_local_steps(mut job: JobSpec, learning_rate: f32) -> JobSpec {
    job.privacy.sampling_rate = 1.0;
    job.training.learning_rate = 1.0;
    job.training.final_learning_rate = None;
    job.training.momentum = 0.0;
    job.privacy.clip_norm = 50.0;
    job.training.local = Some(LocalSpec {
        epochs: 2,
        steps: None,
        batch_size: 64,
        learning_rate,
        momentum: 0.0,
        optimiser: OptimiserKind::Sgd,
        decay: 1.0,
        proximal: 0.0,
        scaffold: false,
    });
    job
}

/// In every privacy mode, and with local steps, concordance exceeds chance and private jobs report an epsilon. Without
/// noise, the released log hazard ratios have the correct signs.
#[test]
fn times_to_an_event_are_learned_in_every_mode() {
    let jobs = [
        (job_in_mode(SURVIVAL, PrivacyMode::Record, None, 25), 0.60),
        (job_in_mode(SURVIVAL, PrivacyMode::Person, Some("person"), 25), 0.60),
        (job_in_mode(SURVIVAL, PrivacyMode::RecordLocal, None, 25), 0.55),
        (job_in_mode(SURVIVAL, PrivacyMode::None, None, 25), 0.65),
        (with_local_steps(job_in_mode(SURVIVAL, PrivacyMode::None, None, 4), 0.05), 0.65),
    ];
    for (job, min_quality) in jobs_to_run(jobs) {
        let dir = tempfile::tempdir().unwrap();
        let summary = run(dir.path(), &job, (TrainerKind::Reference, true), claims).unwrap();
        let case = format!("{:?} {:?}", job.privacy.mode, job.training.local.is_some());
        // For a survival model, the AUC fields hold the concordance index.
        let concordance = summary.test_auc.unwrap();
        assert!(concordance > min_quality, "{case}: {concordance}");
        assert!(summary.pooled_test_auc.unwrap() > 0.65, "{case}: {:?}", summary.pooled_test_auc);
        assert_eq!(summary.epsilon.is_some(), job.privacy.mode.is_private(), "{case}");
        // The model has 6 coefficients and the baseline hazards of 9 intervals.
        assert_eq!((summary.metric_name(), summary.parameters), ("concordance", 6 + 9));
        let page = std::fs::read_to_string(dir.path().join("report.html")).unwrap();
        assert!(page.contains("Harrell"), "{case}");
        let (description, parameters) =
            read_with_description(&dir.path().join("model.safetensors")).unwrap();
        assert_eq!(description.model, job.model);
        if job.privacy.mode == PrivacyMode::None {
            // The parameters are the coefficients of age, pay, tenure, and the sectors trade, care and building.
            assert!(parameters[0] < -0.3 && parameters[1].abs() < 0.2, "{case}: {parameters:?}");
            assert!(parameters[2] > 0.15 && parameters[4] > 0.2, "{case}: {parameters:?}");
        }
    }
}

/// Returns the first and last job, or all of them under `cargo xtask test --all`.
fn jobs_to_run<T>(jobs: [T; 5]) -> Vec<T> {
    let selected =
        jobs.into_iter().enumerate().filter(|(i, _)| is_full_test_run() || [0, 4].contains(i));
    selected.map(|(_, job)| job).collect()
}

/// Trains a CNN with the automatically selected trainer. Chance accuracy is one third, and the required accuracies are
/// low because there are few rounds.
#[test]
fn images_are_learned_in_every_mode() {
    use tributary_job::family::{Cnn, ImageShape, ModelSpec};
    use tributary_job::spec::{FeatureSpec, LabelSpec};
    let shrink = |mut job: JobSpec| {
        job.agencies.truncate(5);
        job.secure_aggregation.min_survivors = 4;
        job.data.label = LabelSpec::classes("digit", ["0", "1", "2"]);
        job.data.features =
            vec![FeatureSpec::Block { prefix: "p".into(), count: 36, min: 0.0, max: 255.0 }];
        let image = ImageShape { height: 6, width: 6, channels: 1 };
        let model = Cnn { image, channels: vec![6], kernel: 3, pool: 2, microbatch: 128 };
        job.model = ModelSpec::Cnn(model);
        job
    };
    let jobs = [
        (shrink(job_in_mode(DIGITS, PrivacyMode::Record, None, 25)), 0.5),
        (shrink(job_in_mode(DIGITS, PrivacyMode::Person, Some("writer"), 25)), 0.5),
        (shrink(job_in_mode(DIGITS, PrivacyMode::RecordLocal, None, 25)), 0.5),
        (shrink(job_in_mode(DIGITS, PrivacyMode::None, None, 25)), 0.5),
        (with_local_steps(shrink(job_in_mode(DIGITS, PrivacyMode::None, None, 4)), 0.1), 0.45),
    ];
    for (job, min_quality) in jobs_to_run(jobs) {
        let dir = tempfile::tempdir().unwrap();
        // Baselines are trained only under `cargo xtask test --all`. The tests below cover baselines of neural networks
        // even without `--all`.
        let summary =
            run(dir.path(), &job, (TrainerKind::Auto, is_full_test_run()), images).unwrap();
        let case = format!("{:?} {:?}", job.privacy.mode, job.training.local.is_some());
        println!("{case}: {:.3}", summary.quality());
        assert!(summary.test_accuracy > Some(min_quality), "{case}: {}", summary.quality());
        assert_eq!(summary.epsilon.is_some(), job.privacy.mode.is_private(), "{case}");
        let (description, parameters) =
            read_with_description(&dir.path().join("model.safetensors")).unwrap();
        // 6 filters have 9 weights and a bias each, and 3 classes have 24 weights and a bias each.
        assert_eq!((description.model, parameters.len()), (job.model, 6 * 10 + 3 * (24 + 1)));
    }
}

/// Checks the error when a model needs libtorch and the chosen trainer does not use it.
#[test]
fn reference_trainer_rejects_the_graph_family() {
    let text = r#"{"family": "graph", "inputs": [], "steps": [], "tensors": []}"#;
    let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new());
    let model = (&serde_json::from_str(text).unwrap(), &data);
    let made = trainers::make(TrainerKind::Reference, model, &Assets::none());
    let problem = made.map(drop).unwrap_err().to_string();
    assert!(problem.contains("does not support the model family \"graph\""), "{problem}");
}

/// Generates texts that each repeat one of four letters.
fn letters(first: usize) -> String {
    let mut text = "speaker,text\n".to_owned();
    for i in first..first + 60 {
        let letter = ["a", "e", "r", "t"][(pseudo_uniform(i) * 4.0) as usize];
        let _ = writeln!(text, "{},{}", i / 2, letter.repeat(8 + i % 5));
    }
    text
}

/// Trains a masked language model. An untrained model needs 5 bits per token, and a uniform guess among four letters
/// needs 2.
#[test]
fn masked_language_model_learns_in_every_mode() {
    use tributary_job::spec::ModelSpec;
    if !trainers::trainer_is_built() {
        return;
    }
    const MASKED_LANGUAGE_JOB: &str = include_str!("../../scenarios/gaps-job.toml");
    let shrink = |mut job: JobSpec| {
        if job.data.person_column.is_none() {
            job.data.max_records_per_person = None;
        }
        job.data.text.iter_mut().for_each(|text| text.context = 12);
        if let ModelSpec::Encoder(model) = &mut job.model {
            (model.width, model.hidden, model.positions) = (16, 16, 12);
        }
        job.training.optimiser = OptimiserKind::Adam;
        (job.training.learning_rate, job.training.momentum) = (0.05, 0.9);
        job.training.local = None;
        job.privacy.clip_norm = 1.0;
        job
    };
    let mut local =
        with_local_steps(shrink(job_in_mode(MASKED_LANGUAGE_JOB, PrivacyMode::None, None, 4)), 0.1);
    local.training.optimiser = OptimiserKind::Sgd;
    let jobs = [
        shrink(job_in_mode(MASKED_LANGUAGE_JOB, PrivacyMode::Record, None, 12)),
        shrink(job_in_mode(MASKED_LANGUAGE_JOB, PrivacyMode::Person, Some("speaker"), 12)),
        shrink(job_in_mode(MASKED_LANGUAGE_JOB, PrivacyMode::RecordLocal, None, 12)),
        shrink(job_in_mode(MASKED_LANGUAGE_JOB, PrivacyMode::None, None, 12)),
        local,
    ];
    for job in jobs_to_run(jobs) {
        let dir = tempfile::tempdir().unwrap();
        let summary = run(dir.path(), &job, (TrainerKind::Auto, true), |i, _| letters(i)).unwrap();
        let case = format!("{:?} {:?}", job.privacy.mode, job.training.local.is_some());
        let bits = summary.bits_per_token.unwrap();
        println!("{case}: {:.3} {:.3}", bits.federated, bits.pooled.unwrap());
        assert!(bits.federated < 3.0, "{case}: {bits:?}");
        assert_eq!(summary.epsilon.is_some(), job.privacy.mode.is_private(), "{case}");
        let (description, parameters) =
            read_with_description(&dir.path().join("model.safetensors")).unwrap();
        assert_eq!((&description.model, parameters.len()), (&job.model, 2_783));
        let config = std::fs::read_to_string(dir.path().join("config.json")).unwrap();
        assert!(config.contains("BertForMaskedLM"), "{config}");
    }
}

/// Generates regression records in which `cost` rises with `days` and falls with `nights`, plus some noise.
fn stays(first: usize, count: usize) -> String {
    let mut text = "person,days,nights,cost\n".to_owned();
    for i in first..first + count {
        let [days, nights, noise] = [0, 1, 2].map(|k| pseudo_uniform(i * 8 + k));
        let cost = 300.0 * days - 200.0 * nights + 20.0 * noise;
        let _ = writeln!(text, "{},{},{},{cost}", i / 2, 30.0 * days, 10.0 * nights);
    }
    text
}

const STAYS: &str = r#"
name = "stays"
description = "Tell what a stay costs."
agencies = ["north", "east", "south", "west", "isle"]
dataset = "stays"

[data]
features = [
  { kind = "numeric", column = "days", min = 0, max = 30 },
  { kind = "numeric", column = "nights", min = 0, max = 10 },
  { kind = "numeric", column = "cost", min = -200, max = 320 },
]

[model]
family = "graph"
target = "features"
inputs = [{ shape = [1, 2] }]
steps = [{ op = "linear", x = 0, weight = "weight", bias = "bias" }]
tensors = [
  { name = "weight", shape = [1, 2], initial = { uniform = 0.3 } },
  { name = "bias", shape = [1], initial = { fill = 0.0 } },
]

[training]
rounds = 12
learning_rate = 0.25
momentum = 0.0

[privacy]
mode = "record"
epsilon = 8.0
delta = 1e-6
clip_norm = 1.0
sampling_rate = 0.3

[evaluation]
"#;

/// Costs are standardised, so always predicting the mean has a mean squared error of 1.
#[test]
fn regression_network_learns_in_every_mode() {
    if !trainers::trainer_is_built() {
        return;
    }
    let mut by_person = job_in_mode(STAYS, PrivacyMode::Person, Some("person"), 12);
    // This is what a run derives for 1,500 persons. Jobs that protect records keep the default of 20.
    by_person.privacy.statistics_noise_multiplier = 4.1;
    let jobs = [
        job_in_mode(STAYS, PrivacyMode::Record, None, 12),
        by_person,
        job_in_mode(STAYS, PrivacyMode::RecordLocal, None, 12),
        job_in_mode(STAYS, PrivacyMode::None, None, 12),
        with_local_steps(job_in_mode(STAYS, PrivacyMode::None, None, 4), 0.1),
    ];
    for job in jobs_to_run(jobs) {
        let dir = tempfile::tempdir().unwrap();
        // Baselines do not depend on the privacy mode or local steps, so they are trained once.
        let with_baselines = job.privacy.mode == PrivacyMode::Record;
        let summary = run(dir.path(), &job, (TrainerKind::Auto, with_baselines), stays).unwrap();
        let case = format!("{:?} {:?}", job.privacy.mode, job.training.local.is_some());
        let error = summary.squared_error.as_ref().unwrap();
        assert!(error.federated < 0.2, "{case}: {error:?}");
        if with_baselines {
            assert!(error.pooled.unwrap() < 0.05 && error.silos.len() == 5, "{case}: {error:?}");
        }
        assert_eq!(summary.metric_name(), "mean squared error");
        assert_eq!((summary.test_auc, summary.test_accuracy), (None, None));
        assert_eq!(summary.epsilon.is_some(), job.privacy.mode.is_private(), "{case}");
        if !job.privacy.mode.is_private() {
            // The agencies' held-out records give about the same error as the test table. For a regression, `log_loss`
            // holds the mean squared error, and there is no accuracy.
            let held_out = summary.held_out.as_ref().unwrap();
            assert!((held_out.log_loss - error.federated).abs() < 0.05, "{case}: {held_out:?}");
            assert_eq!(held_out.accuracy, None);
        }
        let page = std::fs::read_to_string(dir.path().join("report.html")).unwrap();
        assert!(page.contains("mean squared error") && !page.contains("accuracy"), "{case}");
    }
}
