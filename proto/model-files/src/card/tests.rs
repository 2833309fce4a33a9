//! Tests that a model card matches the published sums and discloses no more than the job permits.

use tributary_job::manifest::{MANIFEST_VERSION, RosterEntry};
use tributary_job::{JobSpec, Manifest, Operation, Start};

use super::*;

pub(crate) const JOB: &str = r#"
name = "toy"
description = "Tells <good> from *bad*."
agencies = ["north", "east", "south", "west", "isle"]
dataset = "d"

[data]
key_column = "id"
label = { column = "y", positive = "1", negative = "0" }
features = [{ kind = "numeric", column = "x", min = 0.0, max = 10.0 }]

[model]
family = "mlp"
hidden = []

[training]
rounds = 6
learning_rate = 0.5

[privacy]
mode = "record"
epsilon = 2.0
delta = 1e-6
clip_norm = 1.0
sampling_rate = 0.1

[evaluation]
bins = 4
every = 2
keep = "best"

[secure_aggregation]
min_survivors = 4
"#;

pub(crate) fn manifest(text: &str) -> Manifest {
    let spec = JobSpec::from_toml(text).unwrap();
    let entry = |(i, agency): (usize, &String)| RosterEntry {
        agency: agency.clone(),
        signing_key: format!("{:02x}", i + 1).repeat(32),
        declared_records: 1000,
    };
    Manifest {
        version: MANIFEST_VERSION,
        roster: spec.agencies.iter().enumerate().map(entry).collect(),
        spec,
        aggregator_key: "63".repeat(32),
        nonce: "00".into(),
        start: None,
    }
}

/// Builds a card from evaluations of 1000 records, each given as (correct predictions, total loss). The loss is in
/// units of its clipping bound, 8, so a total of 60 is a mean loss of 60 * 8 / 1000 = 0.48.
fn card(text: &str, evaluations: &[(i64, i64)]) -> ModelCard {
    let job = Job::new(manifest(text)).unwrap();
    let mut state = job.initial_state();
    let (mut sums, mut next) = (Vec::new(), evaluations.iter());
    while let Some(operation) = job.plan().next(&state) {
        let sum = match operation.operation {
            Operation::Evaluation => {
                let Some((correct, loss)) = next.next() else { break };
                let wrong_per_class = (1000 - correct) / 2;
                // The vector is a score histogram for each of the two classes, followed by the loss. Put all records in
                // the outermost bins of each histogram.
                // A network without a label has one bin. The centred losses of its constants follow, and 0 is the middle
                // of their range.
                let len = operation.vector_len as usize;
                let bins = if job.network_scoring().is_some() { 1 } else { len / 2 };
                let mut records = vec![0; len];
                (records[0], records[2 * bins - 1], records[2 * bins]) =
                    (correct / 2, correct / 2, *loss);
                (records[bins - 1], records[bins]) = (wrong_per_class, wrong_per_class);
                records.iter().map(|v| (*v as f64 * operation.scale()) as i64).collect()
            }
            // The sums of other rounds are arbitrary.
            _ => vec![9000; operation.value_count()],
        };
        sums.push((state.completed, operation.pack(&operation.to_lanes(&sum))));
        state = job.apply(&state, &sum, 5).unwrap();
    }
    let sums = sums.iter().map(|(round, sum)| (*round, &sum[..]));
    ModelCard::from_state(&job, &state, sums).unwrap()
}

#[test]
fn card_reports_the_best_of_three_evaluations() {
    let card = card(JOB, &[(700, 80), (800, 60), (750, 70)]);
    let quality = card.quality.as_ref().unwrap();
    assert_eq!((card.training.rounds, card.training.rounds_run), (4, 6));
    assert!(card.training.choice.contains("log_loss, from the 2nd"), "{}", card.training.choice);
    assert_eq!((quality.measured_after, quality.readings, quality.of_released), (4, 3, true));
    let figure = |name: &str| quality.figures.iter().find(|f| f.name == name).unwrap();
    assert!((figure("accuracy").interval.value - 0.8).abs() < 1e-4);
    assert!((figure("log_loss").interval.value - 0.48).abs() < 1e-4);
    for figure in &quality.figures {
        assert!(figure.interval.low <= figure.interval.value, "{figure:?}");
        assert!(figure.among_all.low <= figure.interval.low, "{figure:?}");
        assert!(figure.among_all.high >= figure.interval.high, "{figure:?}");
    }
    let (metric, optimism) = quality.optimism.as_ref().unwrap();
    assert!(metric == "log_loss" && *optimism > 0.0);
    let text = card.to_string();
    for part in [
        "Tells &lt;good> from \\*bad\\*.",
        "| accuracy | 0.8000 |",
        "simultaneous interval",
        "Dunn 1961",
        "| 2 | 1000 | 0.7000 ±",
        "Epsilon 1.9",
        // The job reserves nine attempts for its three evaluations.
        "9 for evaluation",
        "5 agencies with 5000 declared records",
        "tributary model verify",
        "Not specified in the job.",
    ] {
        assert!(text.contains(part), "{part} is missing:\n{text}");
    }
    // The card omits the agency names that the job does not allow it to show.
    assert!(!text.contains("north") && !card.to_json().unwrap().contains("north"));
}

#[test]
fn a_language_model_states_the_largest_share_from_version_16_on() {
    let language = include_str!("../../../../simulations/scenarios/babble-job.toml");
    let percent = |text: &str, version| {
        let mut manifest = Manifest { version, ..manifest(text) };
        // The second agency has three times the records of all others together.
        manifest.roster[1].declared_records = 3000 * (manifest.roster.len() as u64 - 1);
        metrics::largest_agency_percent(&Job::new(manifest).unwrap())
    };
    assert_eq!(
        [percent(language, 16), percent(language, 15), percent(JOB, 16)],
        [Some(75), None, None]
    );

    let mut card = card(JOB, &[(700, 80)]);
    assert!(!card.to_json().unwrap().contains("largest_agency"));
    card.quality.as_mut().unwrap().largest_agency_percent = Some(75);
    assert!(card.to_string().contains("the largest declared 75 % of the records"));
}

/// The unit of the loss depends on the type of job, not on a column's name.
#[test]
fn label_name_does_not_affect_the_loss_unit() {
    let job = JOB.replace("column = \"y\"", "column = \"masked tokens\"");
    let text = card(&job, &[(700, 80), (800, 60), (750, 70)]).to_string();
    assert!(text.contains("masked tokens") && text.contains("log loss, nats"), "{text}");
    assert!(!text.contains("windows of text") && !text.contains("bits per token"), "{text}");
}

#[test]
fn numeric_targets_report_squared_error_and_no_accuracy() {
    let model = "family = \"graph\"\ntarget = \"features\"\ninputs = [{ shape = [1, 1] }]\n\
                 steps = [{ op = \"linear\", x = 0, weight = \"w\" }]\n\
                 tensors = [{ name = \"w\", shape = [1, 1], initial = { fill = 0.5 } }]";
    let with_cost_feature =
        "max = 10.0 }, { kind = \"numeric\", column = \"cost\", min = 0.0, max = 9.0 }]";
    let text = JOB
        .replace("label = { column = \"y\", positive = \"1\", negative = \"0\" }\n", "")
        .replace("max = 10.0 }]", with_cost_feature)
        .replace("family = \"mlp\"\nhidden = []", model)
        .replace("bins = 4\n", "");
    let card = card(&text, &[(0, 80), (0, 60), (0, 70)]);
    let names: Vec<_> = card.quality.iter().flat_map(|q| &q.figures).map(|f| &f.name).collect();
    assert_eq!(names, ["mean_squared_error", "mean_squared_error_of_a_constant"]);
    let page = card.to_string();
    for part in [
        "| inputs | x |",
        "| predicts | cost |",
        "best mean squared error, from the 2nd",
        "| mean_squared_error | 0.4800 |",
        "| mean_squared_error_of_a_constant | 4.0000 |",
        "| after training round | records | mean squared error |",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    for unexpected in ["accuracy", "log_loss", "log loss", "nats", "AUC"] {
        assert!(!page.contains(unexpected), "{unexpected}: {page}");
    }
    let autoencoder = text.replace("\"features\"", "\"inputs\"").replace("[1, 1]", "[1, 2]");
    let autoencoder = autoencoder.replace("shape = [1, 2], initial", "shape = [2, 2], initial");
    let page = self::card(&autoencoder, &[]).to_string();
    assert!(
        page.contains("| inputs | x, cost |") && page.contains("| predicts | its own inputs |")
    );
}

#[test]
fn card_includes_author_text_and_permitted_agency_names() {
    let text = format!(
        "{JOB}\n[card]\nintended_use = \"Planning of shifts.\"\nlimits = \"Never about a person.\"\n\
         name_agencies = true\n"
    );
    let page = card(&text, &[(700, 80)]).to_string();
    for part in ["Planning of shifts.", "Never about a person.", "| north | 1000 |"] {
        assert!(page.contains(part), "{part}: {page}");
    }
}

#[test]
fn card_states_when_the_released_model_was_not_evaluated() {
    // The job was ended before its second evaluation: the released model is that of training round 4, but only that of
    // round 2 was evaluated.
    let keep_last = JOB.replace("keep = \"best\"\n", "");
    let card = card(&keep_last, &[(700, 80)]);
    assert_eq!((card.training.rounds, card.quality.as_ref().unwrap().measured_after), (4, 2));
    assert!(card.to_string().contains("The released model was not measured"));
    let unevaluated =
        self::card(&JOB.replace("[evaluation]\nbins = 4\nevery = 2\nkeep = \"best\"\n", ""), &[]);
    assert!(unevaluated.quality.is_none() && unevaluated.to_string().contains("Not measured"));
}

#[test]
fn card_lists_personalised_tensors() {
    let local = "[training.local]\nepochs = 1\nbatch_size = 10\nlearning_rate = 0.1\n\n[privacy]";
    let text = JOB
        .replace("keep = \"best\"\n", "")
        .replace("rounds = 6", "rounds = 6\npersonal = [\"layers.0.bias\"]")
        .replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"")
        .replace("[privacy]", local);
    let card = card(&text, &[(700, 80), (800, 60)]);
    assert_eq!(
        (card.model.parameters, &card.model.personal[..]),
        (2, &["layers.0.bias".into()][..])
    );
    let page = card.to_string();
    assert!(page.contains("| personalised tensors | layers.0.bias:"), "{page}");
    assert!(page.contains("with its own personalised tensors"), "{page}");
    assert!(!self::card(JOB, &[(700, 80)]).to_json().unwrap().contains("personal"));
}

#[test]
fn card_of_a_continued_model_warns_that_privacy_costs_add_up() {
    let start = Start {
        job: "ab".repeat(32),
        state_hash: "cd".repeat(32),
        stages: Vec::new(),
        statistics_version: None,
    };
    let job = Job::new(Manifest { start: Some(start), ..manifest(JOB) }).unwrap();
    let card = ModelCard::from_state(&job, &job.initial_state(), []).unwrap();
    let page = card.to_string();
    let other = "ab".repeat(32);
    for part in [format!("| continued from | the model of job `{other}` |"), "add up".to_owned()] {
        assert!(page.contains(&part), "{part}: {page}");
    }
    assert!(!self::card(JOB, &[(700, 80)]).to_json().unwrap().contains("from_job"));
}

#[test]
fn single_evaluation_needs_no_selection_correction() {
    let once = card(&JOB.replace("every = 2\nkeep = \"best\"\n", ""), &[(700, 80)]);
    let quality = once.quality.as_ref().unwrap();
    assert_eq!((quality.readings, quality.optimism.is_none()), (1, true));
    assert!(quality.figures.iter().all(|f| f.interval == f.among_all));
    assert!(!once.to_string().contains("simultaneous interval"));
}

#[test]
fn card_files_round_trip() {
    let dir = tempfile::tempdir().unwrap();
    let card = card(JOB, &[(700, 80), (800, 60)]);
    let page = card.write(&dir.path().join("model.safetensors")).unwrap();
    assert_eq!(std::fs::read_to_string(page).unwrap(), card.to_string());
    let read = std::fs::read_to_string(dir.path().join(JSON)).unwrap();
    assert_eq!(serde_json::from_str::<ModelCard>(&read).unwrap(), card);
}

#[test]
fn card_warns_of_poor_or_unmeasured_calibration() {
    // Every prediction is near 0 or 1 and three in ten are wrong: the mean log loss is 2.4, whereas always predicting
    // 0.5 gives ln 2.
    let measured = card(JOB, &[(700, 300)]);
    let Some(CardCalibration::Measured(found)) = &measured.calibration else {
        panic!("{measured}")
    };
    assert!((found.loss.constant - std::f64::consts::LN_2).abs() < 1e-3 && found.loss.margin > 0.0);
    let page = measured.to_string();
    for part in
        ["## Calibration", "worse than a constant", "is miscalibrated", "| y = 1 | 50.0 % |"]
    {
        assert!(page.contains(part), "{part}: {page}");
    }
    let unmeasured = card(JOB, &[]);
    assert!(unmeasured.to_string().contains("Calibration was not measured"));
    let older = ModelCard { calibration: None, ..unmeasured };
    assert!(!(older.to_string() + &older.to_json().unwrap()).contains("alibration"));
}

#[test]
fn manifest_version_selects_the_card_format_and_wording() {
    for (version, format, row) in [
        (12, "tributary-model-card/1", "| chosen | the last state"),
        (13, "tributary-model-card/2", "| model selection | the final model"),
    ] {
        let job = Job::new(Manifest { version, ..manifest(JOB) }).unwrap();
        let card = ModelCard::from_state(&job, &job.initial_state(), []).unwrap();
        let parsed: ModelCard = serde_json::from_str(&card.to_json().unwrap()).unwrap();
        assert_eq!(parsed.format, format);
        assert!(parsed.to_string().contains(row), "{parsed}");
    }
}

#[test]
fn weights_that_name_a_job_bring_its_cost_to_the_next_card() {
    use crate::release::stages_of_weights;
    let card_of = |job: &Job| ModelCard::from_state(job, &job.initial_state(), []).unwrap();
    let (folder, first) =
        (tempfile::tempdir().unwrap(), card_of(&Job::new(manifest(JOB)).unwrap()));
    let write = |name: &str, key: &str| {
        let header = serde_json::json!({ "__metadata__": { key: first.job_hash } }).to_string();
        let path = folder.path().join(name);
        std::fs::write(&path, [&(header.len() as u64).to_le_bytes(), header.as_bytes()].concat())
            .unwrap();
        path
    };
    let trained = write("model.safetensors", "tributary.job_hash");
    assert!(stages_of_weights(&trained).unwrap_err().to_string().contains(JSON));
    first.write(&trained).unwrap();
    assert_eq!(stages_of_weights(&write("public.safetensors", "other")).unwrap(), []);

    let mut next = manifest(JOB);
    next.spec.base_stages = stages_of_weights(&trained).unwrap();
    let card = card_of(&Job::new(next).unwrap());
    let stages = card.stages.as_ref().unwrap();
    assert_eq!(stages.total().guarantee().unwrap().epsilon, 2.0 * first.privacy.epsilon.unwrap());
    assert!(card.to_string().contains(&format!("with all its stages: {}", stages.total())));
    assert!(stages.agree_with(&[&card.job_hash], card.privacy.epsilon));
}

#[test]
fn only_cards_from_version_16_on_have_details() {
    let card_of = |version| {
        let job = Job::new(Manifest { version, ..manifest(JOB) }).unwrap();
        ModelCard::from_state(&job, &job.initial_state(), []).unwrap()
    };
    let released = card_of(15);
    assert!(!released.to_json().unwrap().contains("details"));
    assert!(!released.to_string().contains("privacy unit"));
    let mut card = card_of(16);
    let details = card.details.as_mut().unwrap();
    (details.base_parameters, details.context, details.max_agency_weight) =
        (Some(9000), Some(512), Some(700));
    for fact in ["a record: one row", "9000 parameters in the base", "512 tokens", "700 records"] {
        assert!(card.to_string().contains(fact), "{card}");
    }
}

#[test]
fn unlisted_labels_lower_the_stated_accuracy_unless_noise_explains_them() {
    use tributary_job::account::RowCounter;
    let quality = card(JOB, &[(700, 80), (800, 60), (750, 70)]).quality.unwrap();
    let mut counter = RowCounter::new(vec!["y".to_owned()]);
    counter.count_read(1000);
    counter.count_used(900);
    counter.count_left_out(Omission::Unlisted, Some(0), 100);
    let mut account = counter.account();
    let text = describe_unlisted_labels(&quality, &account).unwrap();
    assert!(text.ends_with("about 0.720 instead of 0.800"), "{text}");
    account.left_out[0].rows.sd = 50.0;
    assert_eq!(describe_unlisted_labels(&quality, &account), None);
}

#[test]
fn cards_from_version_17_on_weight_participation_by_declared_records() {
    let card_of = |version| {
        let mut manifest = Manifest { version, ..manifest(JOB) };
        // The first agency has three quarters of the records, and takes part in 2 of 10 rounds.
        manifest.roster[0].declared_records = 3000 * (manifest.roster.len() as u64 - 1);
        let job = Job::new(manifest).unwrap();
        let rounds_with = |name: &str| if name == job.spec().agencies[0] { 2 } else { 10 };
        ModelCard::from_state(&job, &job.initial_state(), []).unwrap().with_participation(
            &job,
            10,
            rounds_with,
        )
    };
    assert_eq!(card_of(17).silos.mean_weight_share, Some(0.4));
    assert!(card_of(17).to_string().contains("agencies with 40.0 %"));
    assert!(!card_of(16).to_json().unwrap().contains("mean_weight_share"));
    assert!(!card_of(18).to_json().unwrap().contains("missed_rounds"));
}

#[test]
fn a_card_lists_missed_rounds_only_if_it_names_its_agencies() {
    for name_agencies in [false, true] {
        let mut manifest = manifest(JOB);
        manifest.spec.card.get_or_insert_default().name_agencies = name_agencies;
        let job = Job::new(manifest).unwrap();
        let rounds_with = |agency: &str| match agency {
            "north" => 9,
            "south" => 2,
            _ => 10,
        };
        let card = ModelCard::from_state(&job, &job.initial_state(), []).unwrap();
        let text = card.with_participation(&job, 10, rounds_with).to_string();
        assert_eq!(text.contains("Missed rounds"), name_agencies, "{text}");
        assert_eq!(text.contains("8 by south, 1 by north."), name_agencies, "{text}");
    }
}

#[test]
fn a_target_causes_a_warning_if_its_agencies_were_missing() {
    let targets = r#"label.targets = [{ column = "y", positive = "1" }, { column = "part", positive = "1" }]
absent_targets = { south = ["part"], west = ["part"], isle = ["part"] }"#;
    let job = JOB.replace(r#"label = { column = "y", positive = "1", negative = "0" }"#, targets);
    // `north` has three quarters of the weight of `part`. It and `east` leave after these numbers of ten rounds.
    let warning = |version, north: usize, east: usize| {
        let mut manifest = Manifest { version, ..manifest(&job) };
        manifest.roster.iter_mut().for_each(|entry| entry.declared_records = 1000);
        manifest.roster[0].declared_records = 3000;
        let rounds_of = |agency: &&str| match *agency {
            "north" => north,
            "east" => east,
            _ => 10,
        };
        missing_targets_warning(&manifest, 10, |any| any.iter().map(rounds_of).max().unwrap_or(0))
    };
    assert_eq!([warning(18, 10, 0), warning(18, 4, 10), warning(17, 1, 1)], [None, None, None]);
    let light = warning(18, 2, 10).unwrap();
    assert!(light.contains(": part (40 % of their weight took part, and 0 of 10"), "{light}");
    let left = warning(18, 8, 8).unwrap();
    assert!(left.contains(": part (80 % of their weight took part, and 2 of 10"), "{left}");
}
