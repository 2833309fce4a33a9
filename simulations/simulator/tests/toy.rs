//! End-to-end tests of the toy scenario: an agency that drops out and rejoins, determinism, the result files, and
//! tampered evidence. The scenario has five agencies, one statistics round and 40 training rounds at epsilon 2. The
//! agency `west` crashes in round 8 and rejoins in round 14.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use tributary_dp::{Compact, PrivacyStatement};
use tributary_evidence::replay::Replay;
use tributary_federation::SimulationError;
use tributary_federation::conditions::{Fault, Protocol};
use tributary_federation::evidence::RunDir;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::trainers::TrainerKind;
use tributary_job::evaluation::EvaluationSpec;
use tributary_job::spec::{AdaptiveClip, FeatureSpec, LocalSpec, OptimiserKind, PrivacyMode};
use tributary_model_files::export::{ModelFile, read_model, read_with_description, write_model};
use tributary_results::finish::{FinishTask, finish};
use tributary_results::report;
use tributary_results::summary::Summary;
use tributary_results::verify::verify;
use tributary_scenario_loader::scenario::Scenario;

/// Results of one run, shared by the tests that only read.
static RESULTS: LazyLock<tempfile::TempDir> = LazyLock::new(|| {
    let dir = tempfile::tempdir().unwrap();
    run_with_baselines(dir.path(), |_| ());
    dir
});

fn run(out: &Path, change: impl FnOnce(&mut Scenario)) -> Summary {
    try_run(out, false, change).unwrap()
}

/// Runs the scenario and also trains the pooled and single-agency baseline models, which takes longer than the
/// federated training.
fn run_with_baselines(out: &Path, change: impl FnOnce(&mut Scenario)) -> Summary {
    try_run(out, true, change).unwrap()
}

fn try_run(
    out: &Path,
    with_baselines: bool,
    change: impl FnOnce(&mut Scenario),
) -> Result<Summary, SimulationError> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy.toml");
    let mut scenario = Scenario::load(&file).unwrap();
    // Run the full secure aggregation protocol, because most of these tests check round certificates.
    scenario.conditions.protocol = Protocol::Full;
    change(&mut scenario);
    let data = scenario.data(out).unwrap();
    let declared = data.load(&scenario.job.agencies, &scenario.job.data).unwrap().sizes();
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &declared,
        trainer: TrainerKind::Reference,
        seed: scenario.seed,
        conditions: &scenario.conditions,
    };
    let outcome = rounds::run(&setup, &mut |_| ())?;
    let task = FinishTask {
        run: &outcome.evidence.write(&out.join("run")).unwrap(),
        job: &scenario.job,
        job_path: &scenario.job_path,
        data: &data,
        out,
        trainer: TrainerKind::Reference,
        timings: BTreeMap::new(),
        round_millis: Some(outcome.round_millis),
        with_baselines,
        with_trees: false,
        scenario: None,
    };
    finish(&task, &mut |_| ())
}

fn summary() -> Summary {
    Summary::read(&RESULTS.path().join("summary.json")).unwrap()
}

/// A copy of the results that a test may damage.
pub(crate) fn copy() -> tempfile::TempDir {
    fn copy_tree(from: &Path, to: &Path) {
        std::fs::create_dir_all(to).unwrap();
        for entry in std::fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            let target = to.join(entry.file_name());
            if entry.file_type().unwrap().is_dir() {
                copy_tree(&entry.path(), &target)
            } else {
                std::fs::copy(entry.path(), target).unwrap();
            }
        }
    }
    let dir = tempfile::tempdir().unwrap();
    copy_tree(RESULTS.path(), dir.path());
    dir
}

fn edit(path: &Path, change: impl FnOnce(String) -> String) {
    let before = std::fs::read_to_string(path).unwrap();
    let after = change(before.clone());
    assert_ne!(before, after, "the edit must change the file");
    std::fs::write(path, after).unwrap();
}

fn refusal(dir: &Path) -> String {
    let error = verify(dir, None).unwrap_err();
    assert!(error.is_verification_failure(), "{error}");
    error.to_string()
}

#[test]
fn dropout_is_recorded_and_rejoins() {
    let summary = summary();
    assert_eq!(summary.rounds, 41);
    assert_eq!(summary.dropped, BTreeMap::from([(8, vec!["west".to_owned()])]));
    for (round, survivors) in summary.survivors.iter().enumerate() {
        let expected = if (8..14).contains(&round) { 4 } else { 5 };
        assert_eq!(survivors.len(), expected, "round {round}: {survivors:?}");
    }
    assert_eq!(summary.rounds_survived("west"), 35);
    assert_eq!(summary.attempts, 41, "no charged attempt was aborted");
}

/// Masks cancel in the sum, and agencies draw the same samples and noise with or without masks, so omitting the masks
/// only saves time.
#[test]
fn unmasked_protocol_gives_a_bit_identical_model() {
    let dir = tempfile::tempdir().unwrap();
    let unmasked = run(dir.path(), |scenario| scenario.conditions.protocol = Protocol::Sums);
    let model = |dir: &Path| std::fs::read(dir.join("model.safetensors")).unwrap();
    assert!(model(dir.path()) == model(RESULTS.path()), "the masked and unmasked models differ");
    let masked = summary();
    assert_eq!((unmasked.survivors, unmasked.dropped), (masked.survivors, masked.dropped));
    let reported = verify(dir.path(), None).unwrap().to_string();
    assert!(reported.contains("NOT CERTIFIED: vectors were added without masking"), "{reported}");
    // Only a simulation whose job log says that it ran without masks may have uncertified sums.
    edit(&dir.path().join("run/rounds.jsonl"), |text| text.replacen("unmasked", "epoch", 1));
    assert!(refusal(dir.path()).contains("rounds.jsonl"));
}

/// Two of the four numeric columns range from -4 to 4, but their declared bounds reach a million.
#[test]
fn summary_reports_bounds_that_are_far_too_wide() {
    let dir = tempfile::tempdir().unwrap();
    let summary = run(dir.path(), |scenario| {
        scenario.conditions.faults.clear();
        scenario.job.training.rounds = 1;
        for feature in &mut scenario.job.data.features[2..4] {
            let FeatureSpec::Numeric { max, .. } = feature else {
                panic!("expected a numeric column")
            };
            *max = 1e6;
        }
    });
    let reported =
        |remark: &String| remark.starts_with("the values of x3, x4 lie so close together");
    assert!(summary.remarks.iter().any(reported), "{:?}", summary.remarks);
    assert!(!self::summary().remarks.iter().any(reported));
}

#[test]
fn the_federation_learns_with_privacy() {
    let summary = summary();
    let best = summary.best_silo().unwrap().1;
    assert!(summary.quality() > best, "{} against {best}", summary.quality());
    assert!(
        summary.quality() > summary.pooled_quality().unwrap() - 0.05,
        "{}",
        summary.pooled_quality().unwrap()
    );
    // The summary's epsilon covers all attempts that the plan reserves, although the job log shows that fewer ran.
    let (spent, planned) = (summary.epsilon.unwrap(), summary.planned_epsilon.unwrap());
    assert!(spent == planned && planned <= 2.0, "{spent} {planned}");
    assert!(*summary.epsilon_by_round.last().unwrap() < planned);
    let epsilon_by_adversary: Vec<_> =
        summary.epsilon_against.iter().map(|a| a.epsilon.unwrap()).collect();
    assert_eq!(epsilon_by_adversary.len(), 4);
    // Index 2 is `Adversary::Colluders`, whose epsilon is charged to the budget.
    assert_eq!(epsilon_by_adversary[2], spent);
    assert!(summary.learning_curve.len() >= 20);
    assert_eq!(summary.learning_curve.last().unwrap().test_auc, summary.test_auc);
    assert!(summary.bytes_up_per_parameter > 4.0);
    assert!(summary.simulated);
}

#[test]
fn the_summary_has_every_key() {
    let text = std::fs::read_to_string(RESULTS.path().join("summary.json")).unwrap();
    let value: serde_json::Value = serde_json::from_str(&text).unwrap();
    for key in [
        "agencies",
        "rounds",
        "survivors",
        "test_auc",
        "test_accuracy",
        "pooled_test_auc",
        "silo_test_auc",
        "epsilon",
        "delta",
        "mode",
        "bytes_up_per_parameter",
        "seconds",
        "dropped",
        "parameters",
        "round_millis",
        "trainer",
        "job",
        "software_version",
    ] {
        assert!(!value[key].is_null(), "{key}");
    }
    assert!(value["seconds"]["total"].as_f64().unwrap() > 0.0);
    assert!(value["silo_test_auc"]["west"].is_number());
    assert!(value["round_millis"]["p95"].is_number());
    assert_eq!(value["survivors"].as_array().unwrap().len(), 41);
}

#[test]
fn exported_model_is_complete_and_verifies() {
    let bytes = std::fs::read(RESULTS.path().join("model.safetensors")).unwrap();
    let tensors = safetensors::SafeTensors::deserialize(&bytes).unwrap();
    // Eight hidden units read four numeric features and one categorical feature with three values.
    assert_eq!(tensors.tensor("layers.0.weight").unwrap().shape(), [8, 7]);
    let verdict = verify(RESULTS.path(), None).unwrap().to_string();
    for words in
        ["A SIMULATION", "41 of 41 certified", "matches the last state", "recomputed, epsilon"]
    {
        assert!(verdict.contains(words), "{words} in\n{verdict}");
    }
    let evidence_only_verdict = verify(&RESULTS.path().join("run"), None).unwrap().to_string();
    assert!(evidence_only_verdict.contains("none given"), "{evidence_only_verdict}");
}

/// Tampers with the model's provenance metadata and with `model-card.md`.
#[test]
fn forged_model_metadata_or_card_page_is_refused() {
    let dir = copy();
    let path = dir.path().join("model.safetensors");
    let run = RunDir::find(dir.path()).unwrap();
    let layout = Replay::verify(&run).unwrap().job.plan().layout.clone();
    let ModelFile { parameters, metadata } = read_model(&path, &layout).unwrap();
    for key in ["from_job", "rounds", "certificate", "held_out"] {
        let key = format!("tributary.{key}");
        let mut forged = metadata.clone();
        forged.insert(key.clone(), "7".into());
        write_model(&path, &layout, &parameters, &forged).unwrap();
        assert!(refusal(dir.path()).contains(&key), "{key}");
    }
    write_model(&path, &layout, &parameters, &metadata).unwrap();
    edit(&dir.path().join("model-card.md"), |text| text.replace("Epsilon", "Less than epsilon"));
    assert!(refusal(dir.path()).contains("model-card.md"));
}

#[test]
fn model_is_reproducible_and_depends_on_the_seed() {
    let model = |seed: Option<u64>| {
        let dir = tempfile::tempdir().unwrap();
        run(dir.path(), |scenario| {
            scenario.job.training.rounds = 12;
            scenario.seed = seed.unwrap_or(scenario.seed);
        });
        std::fs::read(dir.path().join("model.safetensors")).unwrap()
    };
    let first = model(None);
    assert_eq!(first, model(None));
    assert_ne!(first, model(Some(5)));
}

#[test]
fn card_of_an_unmasked_run_without_noise_omits_min_survivors() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), |scenario| {
        scenario.job.training.rounds = 2;
        scenario.job.privacy.mode = PrivacyMode::None;
        scenario.job.privacy.epsilon = None;
        scenario.conditions.protocol = Protocol::Sums;
        scenario.conditions.faults = Vec::new();
        scenario.conditions.participation.cohort = Some(3);
    });
    let card = std::fs::read_to_string(dir.path().join("model-card.md")).unwrap();
    assert!(card.contains(" declared records in total.\n") && !card.contains("at least"), "{card}");
    verify(dir.path(), None).unwrap();
    // The privacy statement says that this run used neither noise nor masking.
    let statement = |folder: &Path| {
        let statement = std::fs::read_to_string(folder.join("privacy-statement.json")).unwrap();
        let words =
            serde_json::from_str::<PrivacyStatement>(&statement).unwrap().summary_sentences();
        words.concat() + &statement
    };
    let text = statement(dir.path());
    assert!(text.contains("without noise and without masks") && !text.contains("X25519"), "{text}");
    assert!(statement(RESULTS.path()).contains("a SIMULATION and gives no protection"));
    // With noise, the card states the plan's minimum number of agencies per sum.
    let card = std::fs::read_to_string(RESULTS.path().join("model-card.md")).unwrap();
    assert!(card.contains("; every unmasked sum included at least 4 agencies."), "{card}");
}

#[test]
fn non_private_run_with_a_first_round_dropout_verifies() {
    let dir = tempfile::tempdir().unwrap();
    let summary = run(dir.path(), |scenario| {
        scenario.job.training.rounds = 6;
        scenario.job.privacy.mode = PrivacyMode::None;
        scenario.job.privacy.epsilon = None;
        let fault = |agency: &str, from_round, to_round| Fault {
            agency: agency.into(),
            from_round,
            to_round: Some(to_round),
        };
        scenario.conditions.faults = vec![fault("isle", 0, 1), fault("north", 5, 6)];
    });
    // Each round waited for the node that had crashed.
    assert_eq!((summary.dropped.len(), summary.attempts), (0, summary.rounds));
    assert!(summary.survivors.iter().all(|survivors| survivors.len() == 5));
    assert_eq!((summary.epsilon, summary.mode.as_str()), (None, "none"));
    let verdict = verify(dir.path(), None).unwrap().to_string();
    assert!(verdict.contains("no differential privacy"), "{verdict}");
}

/// Nodes crash and restart during SCAFFOLD training. The run continues, and verification recomputes the shared control
/// variate from the published sums and survivor lists.
#[test]
fn scaffold_survives_dropouts_and_verifies() {
    let dir = tempfile::tempdir().unwrap();
    let summary = run_with_baselines(dir.path(), |scenario| {
        let job = &mut scenario.job;
        job.training.rounds = 10;
        (job.training.learning_rate, job.training.final_learning_rate) = (1.0, None);
        job.training.momentum = 0.0;
        job.training.local = Some(LocalSpec {
            epochs: 2,
            steps: None,
            batch_size: 64,
            learning_rate: 0.2,
            momentum: 0.0,
            proximal: 0.0,
            optimiser: OptimiserKind::Sgd,
            decay: 0.9,
            scaffold: true,
        });
        job.privacy.mode = PrivacyMode::None;
        (job.privacy.epsilon, job.privacy.clip_norm) = (None, 10.0);
        job.privacy.sampling_rate = 1.0;
        job.validate().unwrap();
        let fault = |agency: &str, from_round, to_round| Fault {
            agency: agency.into(),
            from_round,
            to_round: Some(to_round),
        };
        scenario.conditions.faults = vec![fault("isle", 3, 4), fault("north", 6, 7)];
    });
    assert_eq!((summary.dropped.len(), summary.attempts), (0, summary.rounds));
    let verdict = verify(dir.path(), None).unwrap().to_string();
    assert!(verdict.contains("11 of 11 certified"), "{verdict}");
    let state = Replay::verify(&RunDir::find(dir.path()).unwrap()).unwrap().state;
    let control = state.control.unwrap();
    assert!(control.iter().any(|c| *c != 0.0) && control.iter().all(|c| c.abs() < 1.0));
    let (quality, best) = (summary.quality(), summary.best_silo().unwrap().1);
    assert!(quality > best - 0.05, "{quality} against {best}");
}

/// Every agency, including one whose node crashes and restarts, personalises the last layer. The sums and the released
/// model contain only the shared parameters.
#[test]
fn personalised_layer_stays_at_each_agency() {
    let dir = tempfile::tempdir().unwrap();
    let summary = run_with_baselines(dir.path(), |scenario| {
        let job = &mut scenario.job;
        job.training.rounds = 8;
        (job.training.learning_rate, job.training.final_learning_rate) = (1.0, None);
        job.training.momentum = 0.0;
        job.training.personal = vec!["layers.1".into()];
        job.training.local = Some(LocalSpec {
            epochs: 2,
            steps: None,
            batch_size: 64,
            learning_rate: 0.2,
            momentum: 0.0,
            proximal: 0.0,
            optimiser: OptimiserKind::Sgd,
            decay: 1.0,
            scaffold: false,
        });
        job.privacy.mode = PrivacyMode::None;
        (job.privacy.epsilon, job.privacy.clip_norm) = (None, 10.0);
        job.privacy.sampling_rate = 1.0;
        job.validate().unwrap();
        scenario.conditions.faults =
            vec![Fault { agency: "isle".into(), from_round: 3, to_round: Some(5) }];
    });
    assert_eq!((summary.dropped.len(), summary.attempts), (0, summary.rounds));
    // The shared first layer has 64 parameters, and the personalised last layer has 9.
    assert_eq!((summary.parameters, summary.learning_curve.len()), (64 + 9, 1));
    let (quality, best) = (summary.quality(), summary.best_silo().unwrap().1);
    assert!(quality > best - 0.05, "{quality} against {best}");
    let verdict = verify(dir.path(), None).unwrap().to_string();
    assert!(verdict.contains("9 of 9 certified"), "{verdict}");
    let (released, shared) = read_with_description(&dir.path().join("model.safetensors")).unwrap();
    assert_eq!((&released.personal, shared.len()), (&summary.personal, 64));
    let run = RunDir::find(dir.path()).unwrap();
    let model = |agency: &str| read_with_description(&run.model(agency)).unwrap().1;
    let (north, isle) = (model("north"), model("isle"));
    assert_eq!((&north[..64], &isle[..64]), (&shared[..], &shared[..]));
    assert_ne!(north[64..], isle[64..]);
    // The evidence verifies without the agencies' models, but measuring quality needs those models.
    std::fs::remove_dir_all(run.root().join("models")).unwrap();
    let replayed = Replay::verify(&run).unwrap();
    let problem = tributary_model_assessment::personal::load_models(&run, &replayed).unwrap_err();
    assert!(problem.to_string().contains("tributary node model export"), "{problem}");
}

/// Every privacy mode runs the same rounds, is named in the results, and verifies.
#[test]
fn every_privacy_mode_runs_and_verifies() {
    let run_in_mode = |mode: PrivacyMode| {
        let dir = tempfile::tempdir().unwrap();
        let summary = run(dir.path(), |scenario| {
            let job = &mut scenario.job;
            job.training.rounds = 6;
            job.privacy.mode = mode;
            scenario.conditions.faults.clear();
            match mode {
                PrivacyMode::Person => {
                    // The last feature, `kind`, serves as the person column instead.
                    job.data.features.pop();
                    job.data.person_column = Some("kind".into());
                }
                PrivacyMode::Silo => {
                    job.privacy.sampling_rate = 1.0;
                    job.training.momentum = 0.0;
                    job.training.local = Some(LocalSpec {
                        epochs: 2,
                        steps: None,
                        batch_size: 64,
                        learning_rate: 0.2,
                        momentum: 0.0,
                        proximal: 0.0,
                        optimiser: OptimiserKind::Sgd,
                        decay: 1.0,
                        scaffold: false,
                    });
                }
                _ => {}
            }
            job.validate().unwrap();
        });
        let verdict = verify(dir.path(), None).unwrap().to_string();
        let text = std::fs::read_to_string(dir.path().join("privacy-statement.json")).unwrap();
        let statement: PrivacyStatement = serde_json::from_str(&text).unwrap();
        statement.verify().unwrap();
        assert_eq!(summary.mode, mode.name(), "{verdict}");
        assert!(summary.epsilon.unwrap() <= 2.0 + 1e-9);
        (statement, summary)
    };
    let honest_survivors = |statement: &PrivacyStatement| {
        statement.claims.as_ref().unwrap().releases.last().unwrap().release.honest_survivors
    };
    let noise = |statement: &PrivacyStatement| {
        let release = &statement.claims.as_ref().unwrap().releases.last().unwrap().release;
        release.sigma_local * f64::from(release.parameters.cohort).sqrt() / release.scale
    };
    let (record, _) = run_in_mode(PrivacyMode::Record);
    let (local, _) = run_in_mode(PrivacyMode::RecordLocal);
    let (central, _) = run_in_mode(PrivacyMode::Central);
    assert_eq!(
        [honest_survivors(&record), honest_survivors(&local), honest_survivors(&central)],
        [4, 1, 5]
    );
    // Local DP needs more noise than distributed DP, which needs more than central DP.
    assert!(noise(&local) > 1.7 * noise(&record) && noise(&record) > 1.1 * noise(&central));
    assert_eq!(run_in_mode(PrivacyMode::Person).0.about.unit, tributary_dp::Unit::Person);
    assert_eq!(run_in_mode(PrivacyMode::Silo).0.about.unit, tributary_dp::Unit::Silo);
}

/// Adaptive clipping reduces a clip norm that is far too large, using the noisy clipping count in each training round's
/// sum.
#[test]
fn adaptive_clipping_finds_its_norm_and_verifies() {
    let dir = tempfile::tempdir().unwrap();
    let summary = run(dir.path(), |scenario| {
        let privacy = &mut scenario.job.privacy;
        privacy.clip_norm = 100.0;
        privacy.epsilon = Some(8.0);
        privacy.adaptive_clip =
            Some(AdaptiveClip { learning_rate: 0.8, ..AdaptiveClip::default() });
        scenario.job.validate().unwrap();
    });
    assert!(summary.epsilon.unwrap() <= 8.0 + 1e-9);
    let verdict = verify(dir.path(), None).unwrap().to_string();
    let run = RunDir::find(dir.path()).unwrap();
    let state = Replay::verify(&run).unwrap().state;
    let clip = 100.0 * state.clip_factor();
    assert!(clip < 3.0, "{clip}: {verdict}");
    // The agency that was offline received the adapted clip norm with the state, and rejoined.
    assert_eq!(summary.survivors.last().map(Vec::len), Some(5));
    let fixed_clip_auc =
        Summary::read(&RESULTS.path().join("summary.json")).unwrap().test_auc.unwrap();
    let adaptive_clip_auc = summary.test_auc.unwrap();
    assert!(
        adaptive_clip_auc > fixed_clip_auc - 0.1,
        "{adaptive_clip_auc}, with a fixed norm {fixed_clip_auc}"
    );
}

/// A final round evaluates the model on held-out records, and the privacy statement includes its cost.
#[test]
fn evaluation_round_agrees_with_the_test_table() {
    let without_noise = crate::is_full_test_run().then_some(PrivacyMode::None);
    for mode in without_noise.into_iter().chain([PrivacyMode::Record]) {
        let dir = tempfile::tempdir().unwrap();
        let summary = run(dir.path(), |scenario| {
            let job = &mut scenario.job;
            job.evaluation = Some(EvaluationSpec {
                holdout: 0.3,
                bins: 20,
                noise_multiplier: 6.0,
                single_attempt: None,
                per_record: None,
                score_start: None,
                every: None,
                keep: None,
                stopping: None,
            });
            job.privacy.mode = mode;
            job.privacy.epsilon = (mode == PrivacyMode::Record).then_some(4.0);
            if mode == PrivacyMode::None {
                // Without noise, the aggregator can remove the masks from a sum only if every agency contributes.
                scenario.conditions.faults.clear();
            }
            job.validate().unwrap();
        });
        verify(dir.path(), None).unwrap();
        assert_eq!((summary.rounds, summary.training_rounds), (42, 40), "{mode:?}");
        let text = std::fs::read_to_string(dir.path().join("privacy-statement.json")).unwrap();
        let statement: PrivacyStatement = serde_json::from_str(&text).unwrap();
        statement.verify().unwrap();
        let held_out = summary.held_out.as_ref().unwrap();
        let records: u64 = summary.declared_records.values().sum();
        let share = held_out.records / records as f64;
        assert!((share - 0.3).abs() < 0.1, "{share}");
        // The tolerance is wide because the held-out records and the test table have different distributions.
        assert!((held_out.auc.unwrap() - summary.test_auc.unwrap()).abs() < 0.15, "{held_out:?}");
        assert!(held_out.accuracy_within.is_some_and(|within| within > 0.0 && within < 0.2));
        let charged = |kind: &str| {
            let claims = statement.claims.as_ref()?;
            claims.releases.iter().find(|r| r.kind == kind).map(|r| r.count)
        };
        // The statement counts all three permitted attempts (`max_attempts`) of the evaluation round.
        let evaluations = charged("evaluation");
        assert_eq!(evaluations, (mode == PrivacyMode::Record).then_some(3));
    }
}

/// Compact encoding meets the same privacy target and trains a similar model with fewer bytes, even when adaptive
/// clipping appends its count to the vector.
#[test]
fn compact_encoding_trains_as_well_on_fewer_bytes() {
    let wide = Summary::read(&RESULTS.path().join("summary.json")).unwrap();
    let settings: &[bool] = if crate::is_full_test_run() { &[false, true] } else { &[true] };
    for &adaptive in settings {
        let dir = tempfile::tempdir().unwrap();
        let compact = run(dir.path(), |scenario| {
            let privacy = &mut scenario.job.privacy;
            privacy.compact = Some(Compact { resolution: 4.0 });
            if adaptive {
                privacy.adaptive_clip =
                    Some(AdaptiveClip { learning_rate: 0.1, ..AdaptiveClip::default() });
            }
            scenario.job.validate().unwrap();
        });
        verify(dir.path(), None).unwrap();
        let text = std::fs::read_to_string(dir.path().join("privacy-statement.json")).unwrap();
        let statement: PrivacyStatement = serde_json::from_str(&text).unwrap();
        statement.verify().unwrap();
        let claims = statement.claims.as_ref().unwrap();
        assert!(claims.mechanism.contains("Hadamard"), "{}", claims.mechanism);
        // Index 2 is `Adversary::Colluders`. Rounding after the noise takes nothing from delta.
        let claim = claims.adversaries[2].guarantee.as_ref().unwrap();
        assert!(claims.releases.last().unwrap().release.step.is_some());
        assert_eq!(claim.delta_terms.rounding, 0.0);
        assert!(compact.epsilon.unwrap() <= 2.0 + 1e-9);
        let (compact_auc, wide_auc) = (compact.test_auc.unwrap(), wide.test_auc.unwrap());
        assert!(compact_auc > wide_auc - 0.1, "{compact_auc}, in wide encoding {wide_auc}");
        let size = |dir: &Path| std::fs::metadata(RunDir::find(dir).unwrap().sum(5)).unwrap().len();
        // The stored sum of a training round is more than 10 % smaller than in the wide encoding.
        assert!(size(dir.path()) * 10 < size(RESULTS.path()) * 9);
    }
}

#[test]
fn too_few_agencies_stop_the_job_with_a_reason() {
    let dir = tempfile::tempdir().unwrap();
    let error = try_run(dir.path(), false, |scenario| {
        let fault = |agency: &str| Fault { agency: agency.into(), from_round: 3, to_round: None };
        scenario.conditions.faults = vec![fault("west"), fault("isle")];
    });
    let error = error.unwrap_err().to_string();
    assert!(error.contains("west, isle"), "{error}");
}

#[test]
fn modified_job_log_is_refused() {
    let dir = copy();
    let job_log_path = dir.path().join("run/rounds.jsonl");
    edit(&job_log_path, |text| text.replacen("\"attempt_kind\":\"whole-cohort\",", "", 1));
    let message = refusal(dir.path());
    assert!(message.contains("content does not match its hash"), "{message}");

    let dir = copy();
    let job_log_path = dir.path().join("run/rounds.jsonl");
    edit(&job_log_path, |text| {
        let lines: Vec<_> = text.lines().enumerate().filter(|(i, _)| *i != 9).collect();
        lines.into_iter().map(|(_, line)| format!("{line}\n")).collect()
    });
    let message = refusal(dir.path());
    assert!(message.contains("line 10: does not follow"), "{message}");
}

#[test]
fn a_changed_sum_is_refused_and_named() {
    let dir = copy();
    let sum = dir.path().join("run/sums/0005.bin");
    let mut bytes = std::fs::read(&sum).unwrap();
    bytes[17] ^= 1;
    std::fs::write(&sum, &bytes).unwrap();
    let message = refusal(dir.path());
    assert!(message.contains("round 5: the sum is not the one"), "{message}");
    std::fs::write(&sum, &bytes[..bytes.len() - 4]).unwrap();
    assert!(refusal(dir.path()).contains("round 5"));
    std::fs::remove_file(&sum).unwrap();
    let missing = verify(dir.path(), None).unwrap_err().to_string();
    assert!(missing.contains("0005.bin"), "{missing}");
}

#[test]
fn a_changed_manifest_statement_or_model_is_refused() {
    let dir = copy();
    let manifest = dir.path().join("run/manifest.json");
    edit(&manifest, |text| text.replacen("\"momentum\":", "\"momentum\" :", 1));
    assert!(refusal(dir.path()).contains("canonical"));
    let dir = copy();
    let manifest = dir.path().join("run/manifest.json");
    edit(&manifest, |text| text.replacen("\"epsilon\":2.0", "\"epsilon\":1.0", 1));
    assert!(refusal(dir.path()).contains("another job"));

    let statement = |change: fn(String) -> String| {
        let dir = copy();
        edit(&dir.path().join("privacy-statement.json"), change);
        refusal(dir.path())
    };
    let fewer = statement(|text| text.replacen("\"count\": 40", "\"count\": 20", 1));
    assert!(fewer.contains("privacy-statement.json"), "{fewer}");
    let unit = statement(|text| text.replacen("\"unit\": \"record\"", "\"unit\": \"person\"", 1));
    assert!(unit.contains("mode is stated as Record"), "{unit}");
    let job = statement(|text| {
        let at = text.find("\"job_hash\": \"").unwrap() + 13;
        let digit = if &text[at..=at] == "0" { "1" } else { "0" };
        format!("{}{digit}{}", &text[..at], &text[at + 1..])
    });
    assert!(job.contains("statement belongs to another job"), "{job}");

    let dir = copy();
    let model = dir.path().join("model.safetensors");
    let mut bytes = std::fs::read(&model).unwrap();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    std::fs::write(&model, bytes).unwrap();
    assert!(refusal(dir.path()).contains("differ from those recomputed from the sums"));
}

#[test]
fn consistent_statement_that_understates_attempts_is_refused() {
    let run = RunDir::find(RESULTS.path()).unwrap();
    let mut replayed = Replay::verify(&run).unwrap();
    let build = tributary_results::statement::build;
    let true_statement = build(&replayed).unwrap();
    let mut fewer = true_statement.job().unwrap();
    let reserved = fewer.main.count;
    fewer.main.count = reserved - 1;
    // The forged statement claims fewer reserved attempts. The attempts in the job log fit within that number, so only
    // a comparison with the plan exposes the forgery.
    let forged_statement = PrivacyStatement::for_job(&fewer, true_statement.about).unwrap();
    let forged_statement = forged_statement.simulated(true_statement.simulation.unwrap());
    forged_statement.verify().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path: PathBuf = dir.path().join("statement.json");
    std::fs::write(&path, serde_json::to_string(&forged_statement).unwrap()).unwrap();
    let error = verify(RESULTS.path(), Some(&path)).unwrap_err().to_string();
    let expected =
        format!("counts {} training releases, but the plan reserves {reserved}", reserved - 1);
    assert!(error.contains(&expected), "{error}");
    // No statement can be built from a job log with more attempts than the plan reserves.
    replayed.job_log.end.as_mut().unwrap().attempts += reserved;
    let error = build(&replayed).unwrap_err().to_string();
    assert!(error.contains("more than the plan reserves"), "{error}");
}

#[test]
fn report_lists_the_dropout_and_can_be_regenerated() {
    let dir = copy();
    let page = std::fs::read_to_string(dir.path().join("report.html")).unwrap();
    let dropout_sentence = "west dropped out during round 8; the round was finished without it. It took part again from round 14 on.";
    for text in
        [dropout_sentence, "id=\"learning-curve\"", "id=\"comparison\"", "id=\"privacy-statement\""]
    {
        assert!(page.contains(text), "{text}");
    }
    std::fs::remove_file(dir.path().join("report.html")).unwrap();
    report::write(dir.path()).unwrap();
    assert_eq!(std::fs::read_to_string(dir.path().join("report.html")).unwrap(), page);
    edit(&dir.path().join("rounds.jsonl"), |text| {
        text.lines().take(5).map(|line| format!("{line}\n")).collect()
    });
    let error = report::write(dir.path()).unwrap_err().to_string();
    assert!(error.contains("not the job log that summary.json was made from"), "{error}");
}
