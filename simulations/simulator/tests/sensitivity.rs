//! Tests the central promise: from an agency's file to its vector, one privacy unit moves no kind of round by more than
//! the planned sensitivity.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_audit::records::{Record, build_dataset};
use tributary_audit::setting::audit_rng;
use tributary_audit::{
    Effort, NodePipeline, Shifts, Subject, add_calibration, add_planted, built_in_job,
    measure_rounds, run_releases,
};
use tributary_data::{Assets, Dataset};
use tributary_dp::sum::{Accumulator, Bound};
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::evaluation::{Bins, TaskCounts};
use tributary_job::{JobSpec, Operation, Plan, WrittenJob};
use tributary_training::scoring::quality::contribution;
use tributary_training::{Batch, Rows, SelectedUnits};

const DECLARED: [u64; 5] = [1000; 5];

const COLUMNS: &str = r#"
data.label = { column = "y", positive = "1", negative = "0" }
data.features = [
    { kind = "numeric", column = "x", min = 0, max = 9 },
    { kind = "category", column = "kind", values = ["a", "b", "c"] },
]
"#;

const VECTORS: &str = r#"
data.label = { column = "y", positive = "1", negative = "0" }
data.features = [{ kind = "vector", column = "v", length = 16, norm = 4.0 }]
"#;

const NETWORK: &str = "model = { family = \"mlp\", hidden = [] }\ntraining.rounds = 20\n";
const TREES: &str = "model.family = \"trees\"\ntraining.rounds = 8\n";
const LOCAL: &str = "model = { family = \"mlp\", hidden = [] }\n\
    training = { rounds = 2, local = { epochs = 1, batch_size = 4, learning_rate = 2.0 } }\n";

const DECODER: &str = r#"
model = { family = "decoder", width = 16, layers = 1, heads = 2, hidden = 16 }
data.text.column = "text"
data.text.context = 8
data.text.tokenizer = { kind = "characters", characters = "\n ab:.?" }
"#;

/// The audit's short answer exactly fills the context, so it has the same tokens as the long ones, which are cut. The
/// model learns to reproduce it.
const ANSWERS: &str = r#"
training = { rounds = 25, learning_rate = 0.03, optimiser = "adam", momentum = 0.9 }
data.text.prompt = "{question}:"
data.text.end = "."
"#;

const DOCUMENTS: &str = "training.rounds = 1\n";

/// A custom network that turns the last bits of a matrix product into the direction of its gradient. With three columns and seven
/// rows, MKL's rounding depends on the row's position, with both AVX-512 and AVX2.
const MAGNIFIER: &str = r#"
training.rounds = 2
data.label = { column = "y", positive = "1", negative = "0" }
data.features = [{ kind = "array", column = "x", shape = [32], min = -3.3, max = 7.7 }]
model.family = "graph"
model.microbatch = 7
model.inputs = [{ shape = [1, 32] }]
model.steps = [
    { op = "linear", x = 0, weight = "inner" },
    { op = "linear", x = 1, weight = "spread" },
    { op = "combine", x = 2, f = "mul", number = 1e9 },
    { op = "map", x = 3, f = "sin" },
    { op = "map", x = 4, f = "detach" },
    { op = "dropout", x = 5, share = 0.1 },
    { op = "linear", x = 6, weight = "head" },
]
model.tensors = [
    { name = "inner", shape = [3, 32], initial = { uniform = 0.5 } },
    { name = "spread", shape = [16, 3], initial = { uniform = 0.5 } },
    { name = "head", shape = [1, 16], initial = { uniform = 0.1 } },
]
"#;

fn job(mode: &str, settings: [&str; 2]) -> JobSpec {
    let person = if mode == "person" { "data.person_column = \"who\"" } else { "" };
    let text = format!(
        "name = \"j\"\ndescription = \"d\"\nagencies = [\"a\", \"b\", \"c\", \"d\", \"e\"]\ndataset = \"d\"\n\
         privacy = {{ mode = \"{mode}\", noise_multiplier = 1.0, delta = 1e-6 }}\nevaluation.holdout = 0.5\n{person}\n{}",
        settings.concat()
    );
    WrittenJob::from_toml(&text).unwrap().resolve(&DECLARED)
}

/// Returns the checks that cover an operation. A new operation does not compile until it is listed.
fn checks_of(operation: Operation) -> &'static [&'static str] {
    match operation {
        Operation::Statistics => &[
            "network.statistics",
            "trees.statistics",
            "agency.statistics",
            "drawn-windows.statistics",
            "planted.person-row-account",
        ],
        Operation::Training => &[
            "network.training",
            "trees.training",
            "agency.training",
            "answers.training",
            "documents.training",
            "drawn-windows.training",
            "drawn-persons.training",
            "head.centring",
            "rounds.calibration-totals",
            "rounds.calibration-residuals",
            "rounds.calibration-slope",
            "rounds.calibration-tails",
        ],
        Operation::Evaluation => &[
            "network.evaluation",
            "trees.evaluation",
            "agency.evaluation",
            "answers.evaluation",
            "documents.evaluation",
            "drawn-windows.evaluation",
            "drawn-persons.evaluation",
        ],
        // `planted_rows_stay_within_the_sensitivity_of_every_analysis` covers the rounds of analyses.
        Operation::Query => &["planted.mean", "planted.person-count"],
        Operation::Fairness => &["planted.fairness", "planted.person-fairness"],
        Operation::Direction => &["planted.direction", "planted.person-direction"],
        Operation::Attribution => &["planted.attribution", "planted.person-attribution"],
    }
}

#[test]
fn no_unit_moves_any_kind_of_round_beyond_its_sensitivity() {
    if !trainers::trainer_is_built() {
        return;
    }
    let subject =
        Subject::new(&job("record", [NETWORK, COLUMNS]), &DECLARED, TrainerKind::Reference)
            .unwrap();
    let mut jobs = vec![("agency", job("silo", [LOCAL, COLUMNS]))];
    for (name, settings) in [
        ("answers", [DECODER, ANSWERS]),
        ("documents", [DECODER, DOCUMENTS]),
        ("network", [NETWORK, COLUMNS]),
        ("trees", [TREES, COLUMNS]),
        ("head", [NETWORK, VECTORS]),
    ] {
        let mut with_public_split = job("record", settings);
        with_public_split.data.secret_split = false;
        jobs.extend(
            [with_public_split, job("record", settings), job("person", settings)]
                .map(|job| (name, job)),
        );
    }
    for windows in [1, 2] {
        let setting = format!("{DOCUMENTS}data.max_windows_per_text = {windows}\n");
        jobs.push(("drawn-windows", job("record", [DECODER, &setting])));
    }
    let setting = format!("{DOCUMENTS}data.max_windows_per_text = 2\n");
    jobs.push(("drawn-persons", job("person", [DECODER, &setting])));
    let mut largest = Shifts::new();
    for (seed, (name, job)) in (0..).zip(jobs) {
        for (round, shift) in measure_rounds(job, &subject, seed).unwrap() {
            assert!(shift <= 1.0, "{name}.{round}, job {seed}: {shift} times the sensitivity");
            let largest = largest.entry(format!("{name}.{round}")).or_default();
            *largest = largest.max(shift);
        }
    }

    let (built_in, declared) = built_in_job().unwrap();
    let subject = Subject::new(&built_in, &declared, TrainerKind::Reference).unwrap();
    let effort = Effort { sensitivity: 4, ..crate::audit::SMALL_EFFORT };
    let mut report =
        run_releases(&subject, &mut NodePipeline, crate::audit::SMALL_EFFORT, 1).unwrap();
    add_calibration(&mut report, &subject).unwrap();
    add_planted(&mut report, &mut NodePipeline, effort, &mut |_, _, _| ()).unwrap();
    assert!(report.passed, "{report}");
    largest.extend(report.checks.into_iter().map(|check| (check.name, check.measured)));
    for name in Operation::ALL.into_iter().flat_map(checks_of) {
        assert!(
            largest.get(*name).is_some_and(|shift| *shift > 0.1),
            "no unit moved {name}: {largest:?}"
        );
    }
}

#[test]
fn no_unit_moves_a_time_to_event_evaluation_beyond_its_sensitivity() {
    let columns = COLUMNS.replace("negative = \"0\"", "negative = \"0\", duration = \"days\"");
    let plain = job("record", [NETWORK, COLUMNS]);
    let subject = Subject::new(&plain, &DECLARED, TrainerKind::Reference).unwrap();
    for (family, mode) in [("cox", "record"), ("cox", "person"), ("trees", "record")] {
        let model = format!(
            "model = {{ family = '{family}', intervals = [0.5, 2.0] }}\ntraining.rounds = 8\n"
        );
        let shifts = measure_rounds(job(mode, [&model, &columns]), &subject, 1).unwrap();
        assert!((0.1..=1.0).contains(&shifts["evaluation"]), "{family}, {mode}: {shifts:?}");
    }
}

#[test]
fn no_unit_moves_an_evaluation_of_two_models_beyond_its_sensitivity() {
    let durations = COLUMNS.replace("negative = \"0\"", "negative = \"0\", duration = \"days\"");
    let cox = "model = { family = 'cox', intervals = [0.5, 2.0] }\ntraining.rounds = 8\n";
    let plain = job("record", [NETWORK, COLUMNS]);
    let subject = Subject::new(&plain, &DECLARED, TrainerKind::Reference).unwrap();
    for (mode, settings) in [
        ("person", [NETWORK, COLUMNS]),
        ("record", [TREES, COLUMNS]),
        ("record", [cox, &durations]),
        ("silo", [LOCAL, COLUMNS]),
    ] {
        let mut spec = job(mode, settings);
        spec.evaluation.as_mut().unwrap().score_start = Some(true);
        let plan = Plan::expected(&spec, &DECLARED, false).unwrap();
        assert!(plan.for_operation(Operation::Evaluation).unwrap().pairing.is_some());
        let shifts = measure_rounds(spec, &subject, 1).unwrap();
        assert!((0.1..=1.0).contains(&shifts["evaluation"]), "{mode} {settings:?}: {shifts:?}");
    }
}

/// The model is wrong about every negative label with certainty, and the persons have from 0 to 52 positive labels in each row.
#[test]
fn one_bound_covers_the_evaluation_of_all_tasks() {
    let codes = Vec::from_iter((0..52).map(|code| format!("c{code}")));
    let columns = format!(
        "data.features = [{{ kind = 'category', column = 'kind', values = ['a', 'b'] }}]\n\
         data.label.targets = [{{ column = 'y', codes = {codes:?} }}, {{ column = 'z', classes = ['p', 'q'] }}]\n"
    );
    let rows = (0..=52).map(|who| format!("{who},a,[{}],q\n", codes[..who].join(";")).repeat(3));
    let table = "who,kind,y,z\n".to_owned() + &rows.collect::<String>();
    for (mode, unit_rows, min_divisor) in
        [("record", 1, None), ("person", 3, None), ("person", 3, Some(1.0))]
    {
        let spec = job(mode, [NETWORK, &columns]);
        let plan = Plan::expected(&spec, &DECLARED, false).unwrap();
        let operation = plan.for_operation(Operation::Evaluation).unwrap();
        let bound = operation.release().unwrap().parameters.clip_norm;
        let data = Dataset::read_csv(table.as_bytes(), &spec.data).unwrap();
        let length = operation.vector_len as usize;
        let bins = (Bins::Tasks, TaskCounts::bins_in(data.tasks(), length));
        let mut trainer =
            trainers::make(TrainerKind::Reference, (&spec.model, &spec.data), &Assets::none())
                .unwrap();
        let state = plan.initial_state(&spec.training);
        let (parameters, norm) = (vec![20.0; state.parameters.len()], &state.normalisation);
        let mut sum = |units: &[&[u32]]| {
            let trainer = trainer.as_mut();
            let sum = contribution(trainer, &parameters, &data, units, norm, bins, min_divisor);
            sum.unwrap().into_values()
        };
        let rows = Vec::from_iter(0..data.len() as u32);
        let units = Vec::from_iter(rows.chunks(unit_rows));
        let all = sum(&units);
        let shifts = (0..units.len()).map(|at| {
            let others = sum(&[&units[..at], &units[at + 1..]].concat());
            all.iter().zip(others).map(|(a, b)| (a - b).powi(2)).sum::<f64>().sqrt() / bound
        });
        let largest = shifts.fold(0.0, f64::max);
        assert!(all.len() == length && (0.95..=1.0).contains(&largest), "{mode}: {largest}");
    }
}

#[test]
fn a_network_that_magnifies_rounding_stays_within_its_sensitivity() {
    if !trainers::trainer_is_built() {
        return;
    }
    // With a microbatch of 32, persons share their passes.
    for (mode, microbatch) in [("record", 7), ("person", 7), ("person", 32)] {
        let network = MAGNIFIER.replace("microbatch = 7", &format!("microbatch = {microbatch}"));
        let mut job = job(mode, [&network, ""]);
        job.data.max_records_per_person = (mode == "person").then_some(3);
        let subject = Subject::new(&job, &DECLARED, TrainerKind::Auto).unwrap();
        let shifts = measure_rounds(job, &subject, 1).unwrap();
        assert!(shifts.values().all(|shift| *shift <= 1.0), "{mode}: {shifts:?}");
        assert!(shifts["training"] > 0.5 && shifts["evaluation"] > 0.1, "{mode}: {shifts:?}");
    }
}

/// The libraries choose their kernels once, so the test above runs again in a process whose trainer inherits the limits.
#[cfg(target_arch = "x86_64")]
#[test]
fn a_network_that_magnifies_rounding_is_bounded_with_avx2_kernels() {
    if !std::arch::is_x86_feature_detected!("avx2") {
        return println!("skipped: this processor has no AVX2");
    }
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .arg("a_network_that_magnifies_rounding_stays_within_its_sensitivity")
        .env("ATEN_CPU_CAPABILITY", "avx2")
        .env("MKL_ENABLE_INSTRUCTIONS", "AVX2")
        .env("ONEDNN_MAX_CPU_ISA", "AVX2")
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
}

/// The audit gives every record of such a job new values between rounds.
#[test]
fn a_refresh_moves_no_unit_with_a_key_to_the_other_part() {
    let subject =
        Subject::new(&job("record", [NETWORK, COLUMNS]), &DECLARED, TrainerKind::Reference)
            .unwrap();
    for (mode, model) in [("record", NETWORK), ("record", TREES), ("person", NETWORK)] {
        let mut keyed = job(mode, [model, COLUMNS]);
        keyed.data.key_column = Some("who".into());
        let shifts = measure_rounds(keyed, &subject, 1).unwrap();
        assert!(shifts.values().all(|shift| *shift <= 1.0), "{mode} {model}: {shifts:?}");
        assert!(
            ["parts", "training", "evaluation"].iter().all(|name| shifts[*name] > 0.1),
            "{shifts:?}"
        );
    }
}

/// The accumulator receives each unit's own result, and would scale it down if it exceeded the clip norm.
#[test]
fn gradients_and_tree_counts_equal_the_accumulators_sum_of_single_units() {
    const CLIP_NORM: f64 = 0.25;
    for (model, unit_rows) in [(NETWORK, 1), (NETWORK, 3), (TREES, 1), (TREES, 3)] {
        let (spec, mut rng) = (job("record", [model, COLUMNS]), audit_rng(1, 0));
        let state = Plan::expected(&spec, &DECLARED, false).unwrap().initial_state(&spec.training);
        let records: Vec<_> = (0..600).map(|_| Record::extreme(&spec.data, &mut rng)).collect();
        let data = build_dataset(&spec.data, &records).unwrap();
        let mut trainer =
            trainers::make(TrainerKind::Reference, (&spec.model, &spec.data), &Assets::none())
                .unwrap();
        let mut sums = |rows: &[u32]| -> Vec<Vec<f64>> {
            let lengths = vec![unit_rows as u32; rows.len() / unit_rows];
            let (mut selected, mut features) = (SelectedUnits::default(), Vec::new());
            selected.append(rows, (unit_rows > 1).then_some(&lengths[..]));
            data.features(rows, &state.normalisation, &mut features);
            let labels = data.labels(rows);
            let batch = Batch::with_units(
                Rows::new(&features, data.input_width()).unwrap(),
                &labels,
                &lengths,
            )
            .unwrap();
            let of_batch =
                trainer.clipped_gradient_sum(&state.parameters, &batch, CLIP_NORM).unwrap();
            let of_table = trainer
                .table_sum(&state.parameters, (&data, &state.normalisation), &selected, CLIP_NORM)
                .unwrap();
            let counts = trainer.table_counts(&data, &selected, CLIP_NORM).unwrap();
            of_table
                .into_iter()
                .chain([of_batch])
                .map(|clipped| clipped.sum)
                .chain(counts)
                .collect()
        };
        let rows: Vec<u32> = (0..600).collect();
        let (whole, singles): (_, Vec<_>) =
            (sums(&rows), rows.chunks(unit_rows).map(&mut sums).collect());
        assert_eq!(whole.len(), if model == TREES { 3 } else { 1 });
        for (path, fast) in whole.iter().enumerate() {
            let mut sum = Accumulator::new(fast.len(), Bound::inclusive(CLIP_NORM));
            singles.iter().for_each(|unit| sum.add(|out| out.add_all(&unit[path])));
            assert!(fast.iter().any(|value| value.abs() > 1e-3), "{model} {path}");
            for (fast, slow) in fast.iter().zip(sum.finish().values()) {
                assert!((fast - slow).abs() < 1e-9, "{model} {unit_rows} {path}: {fast} {slow}");
            }
        }
    }
}
