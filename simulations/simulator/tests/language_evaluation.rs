//! Tests evaluation rounds of causal and masked language models, from held-out windows to the model card.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::Path;

use tributary_data::Assets;
use tributary_evidence::replay::{Replay, replay};
use tributary_federation::SimulationError;
use tributary_federation::conditions::Conditions;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::synthetic::PerAgency;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::evaluation::{EvaluationSpec, Keep, Metric, StoppingSpec};
use tributary_job::spec::PrivacyMode;
use tributary_job::{ModelState, Normalisation};
use tributary_model_files::card::ModelCard;
use tributary_scenario_loader::scenario::{DataSource, Scenario};
use tributary_training::Rows;

const HOLDOUT: f64 = 0.4;

/// Loads a scenario and reduces it to a small corpus and six training rounds, with an evaluation after every second
/// training round.
fn scenario(name: &str) -> Scenario {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios").join(name);
    let mut scenario = Scenario::load(&file).unwrap();
    if let DataSource::SyntheticText(corpus) = &mut scenario.source {
        (corpus.texts, corpus.speakers, corpus.test_texts) = (PerAgency::All(60), 30, 5);
    }
    scenario.job.training.rounds = 6;
    scenario.job.evaluation = Some(EvaluationSpec {
        holdout: HOLDOUT,
        bins: 20,
        noise_multiplier: 10.0,
        single_attempt: None,
        per_record: None,
        score_start: None,
        every: Some(2),
        keep: Some(Keep::Best),
        stopping: None,
    });
    scenario
}

/// Runs the scenario and replays its evidence, calling `visit` with every state.
fn run(scenario: &Scenario, out: &Path, mut visit: impl FnMut(&ModelState)) -> Replay {
    let data = scenario.data(out).unwrap();
    let declared = data.load(&scenario.job.agencies, &scenario.job.data).unwrap().sizes();
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &declared,
        trainer: TrainerKind::Auto,
        seed: 1,
        conditions: &Conditions::default(),
    };
    let outcome = rounds::run(&setup, &mut |_| ()).unwrap();
    let evidence = outcome.evidence.write(&out.join("run")).unwrap();
    replay(&evidence, |_, state| {
        visit(state);
        Ok::<_, SimulationError>(())
    })
    .unwrap()
}

/// Without noise, an evaluation equals a direct measurement on the held-out windows of all agencies together.
#[test]
fn causal_evaluation_matches_a_direct_measurement() {
    assert_evaluation_matches_direct_measurement("babble.toml");
}

#[test]
fn masked_evaluation_matches_a_direct_measurement() {
    assert_evaluation_matches_direct_measurement("gaps.toml");
}

fn assert_evaluation_matches_direct_measurement(name: &str) {
    if !trainers::trainer_is_built() {
        return;
    }
    let (dir, mut scenario) = (tempfile::tempdir().unwrap(), scenario(name));
    let privacy = &mut scenario.job.privacy;
    (privacy.mode, privacy.epsilon) = (PrivacyMode::None, None);
    // A simulation sets this default when it has counted the records.
    scenario.job.data.row_account = true;
    let mut states = Vec::new();
    let replayed = run(&scenario, dir.path(), |state| states.push(state.clone()));
    let points = replayed.evaluation_points();
    assert_eq!(points.iter().map(|p| p.trained).collect::<Vec<_>>(), [2, 4, 6]);

    let data = scenario.data(dir.path()).unwrap();
    let tables = data.load(&scenario.job.agencies, &scenario.job.data).unwrap();
    let spec = &scenario.job.data;
    let model = (&scenario.job.model, spec);
    let mut trainer = trainers::make(TrainerKind::Auto, model, &Assets::none()).unwrap();
    for point in &points {
        let parameters = &states[point.round as usize].parameters;
        let (mut nats, mut tokens, mut windows) = (0.0, 0.0, 0);
        for (_, table) in &tables.silos {
            let held_out_rows: Vec<u32> =
                (0..table.len() as u32).filter(|row| table.is_held_out(*row, HOLDOUT)).collect();
            let mut inputs = Vec::new();
            table.features(&held_out_rows, &Normalisation::identity(0), &mut inputs);
            let rows = Rows::new(&inputs, table.input_width()).unwrap();
            let measured = trainer.token_losses(parameters, rows).unwrap();
            nats += measured.nats;
            tokens += measured.tokens as f64;
            windows += held_out_rows.len();
        }
        assert!(windows > 30, "{windows}");
        let evaluation = point.measured.unwrap();
        let tokens_per_window = trainer.window_tokens() as f64;
        assert!((evaluation.records - tokens / tokens_per_window).abs() < 0.5, "{evaluation:?}");
        assert!(
            (evaluation.log_loss.value - nats / tokens).abs() < 0.01,
            "{evaluation:?} {}",
            nats / tokens
        );
        assert!(evaluation.calibration_error.is_none() && evaluation.auc.is_none());
    }
    let losses: Vec<f64> = points.iter().map(|p| p.measured.unwrap().log_loss.value).collect();
    assert!(losses.is_sorted_by(|a, b| a > b), "the loss must fall: {losses:?}");
    // The best model, which is that of the third evaluation, is released, and its card reports the loss in bits.
    let card = ModelCard::from_state(&replayed.job, &replayed.state, replayed.sums());
    let card = card.unwrap().to_string();
    for part in
        ["| bits_per_token |", "| perplexity |", "windows of text", "bits per token", "the 3rd"]
    {
        assert!(card.contains(part), "{part}: {card}");
    }
}

/// Uses speaker-level privacy. No model improves by 8 nats, so the second evaluation ends the job.
#[test]
fn a_private_language_job_ends_early_by_its_evaluations() {
    if !trainers::trainer_is_built() {
        return;
    }
    let (dir, mut scenario) = (tempfile::tempdir().unwrap(), scenario("babble.toml"));
    let (metric, patience, min_improvement) = (Metric::LogLoss, 1, Some(8.0));
    let evaluation = scenario.job.evaluation.as_mut().unwrap();
    evaluation.stopping = Some(StoppingSpec { metric, patience, min_improvement });
    evaluation.noise_multiplier = 3.0;
    let replayed = run(&scenario, dir.path(), |_| ());
    assert!(replayed.job.plan().stops_early(&replayed.state));
    // The six completed rounds are four training rounds and two evaluation rounds.
    assert_eq!((replayed.state.completed, replayed.evaluation_points().len()), (6, 2));
    // `babble-job.toml` sets epsilon 8.
    assert!(replayed.job.plan().epsilon().unwrap().unwrap().epsilon <= 8.0);
}
