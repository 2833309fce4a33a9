//! Tests evaluation rounds from the job file to the released model: early stopping, best-model selection, and that a
//! tampered model card or privacy statement is refused.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

use tributary_dp::{Identification, PrivacyStatement};
use tributary_evidence::replay::Replay;
use tributary_federation::conditions::Protocol;
use tributary_federation::evidence::RunDir;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::trainers::TrainerKind;
use tributary_job::evaluation::{Keep, Metric, StoppingSpec};
use tributary_model_files::export::read_with_description;
use tributary_results::finish::{FinishTask, finish};
use tributary_results::summary::Summary;
use tributary_results::verify::verify;
use tributary_scenario_loader::scenario::Scenario;

const UNREACHABLE_IMPROVEMENT: StoppingSpec =
    StoppingSpec { metric: Metric::LogLoss, patience: 1, min_improvement: Some(8.0) };

/// The results folder of a job that stopped at its second evaluation, because the log loss did not improve by the
/// required 8 nats. The read-only tests share this folder.
static STOPPED: LazyLock<tempfile::TempDir> = LazyLock::new(|| {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), Some(UNREACHABLE_IMPROVEMENT), Keep::Best);
    dir
});

fn run(out: &Path, stopping: Option<StoppingSpec>, keep: Keep) -> Summary {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/stopping.toml");
    let mut scenario = Scenario::load(&file).unwrap();
    // Use the full protocol, because some of these tests check certificates.
    scenario.conditions.protocol = Protocol::Full;
    let evaluation = scenario.job.evaluation.as_mut().unwrap();
    assert_eq!((evaluation.every, evaluation.keep), (Some(5), Some(Keep::Best)));
    (evaluation.stopping, evaluation.keep) = (stopping, Some(keep));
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
    let outcome = rounds::run(&setup, &mut |_| ()).unwrap();
    let task = FinishTask {
        run: &outcome.evidence.write(&out.join("run")).unwrap(),
        job: &scenario.job,
        job_path: &scenario.job_path,
        data: &data,
        out,
        trainer: TrainerKind::Reference,
        timings: BTreeMap::new(),
        round_millis: Some(outcome.round_millis),
        with_baselines: false,
        with_trees: false,
        scenario: None,
    };
    finish(&task, &mut |_| ()).unwrap()
}

fn summary(dir: &Path) -> Summary {
    Summary::read(&dir.join("summary.json")).unwrap()
}

/// Verifies a copy of the results in which `change` has modified the file `name`.
fn verified_with(name: &str, change: impl Fn(String) -> String) -> Result<(), String> {
    let from = STOPPED.path();
    let path = from.join(name);
    let dir = tempfile::tempdir().unwrap();
    let copy = |file: &str| {
        let to = dir.path().join(file);
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        std::fs::copy(from.join(file), to).unwrap();
    };
    for file in ["model.safetensors", "model-card.json", "privacy-statement.json"] {
        copy(file);
    }
    for file in ["run/manifest.json", "run/rounds.jsonl", "run/sources.jsonl"] {
        copy(file);
    }
    // The stopped job has 13 rounds.
    for round in 0..13 {
        copy(&format!("run/sums/{round:04}.bin"));
    }
    let changed = change(std::fs::read_to_string(&path).unwrap());
    std::fs::write(dir.path().join(name), changed).unwrap();
    verify(dir.path(), None).map(drop).map_err(|e| e.to_string())
}

#[test]
fn job_without_improvement_stops_early_and_verifies() {
    let dir = STOPPED.path();
    let run_summary = summary(dir);
    // One statistics round, then two blocks of five training rounds and an evaluation. The full plan has 49 rounds.
    assert_eq!(
        (run_summary.rounds, run_summary.training_rounds, run_summary.evaluations.len()),
        (13, 10, 2)
    );
    let released = run_summary.released.as_ref().unwrap();
    assert!(released.stopped_early && released.best);
    let verdict = verify(dir, None).unwrap().to_string();
    let last = released.evaluation == Some(run_summary.evaluations.len() as u32 - 1);
    let model_line = if last { "matches the last state" } else { "best evaluation" };
    for part in ["13 of 49 certified", "ended the job early", model_line, "card"] {
        assert!(verdict.contains(part), "{part}: {verdict}");
    }
    let replayed = Replay::verify(&RunDir::find(dir).unwrap()).unwrap();
    assert!(replayed.job.plan().stops_early(&replayed.state));
    let (_, parameters) = read_with_description(&dir.join("model.safetensors")).unwrap();
    assert_eq!(parameters, replayed.state.released_parameters());
    let best = replayed.state.evaluations.as_ref().unwrap().best.as_ref().unwrap();
    assert_eq!(Some(best.evaluation), released.evaluation);
    // The summary's held-out metrics are those of the released model's evaluation.
    let point = &run_summary.evaluations[best.evaluation as usize];
    let measured = point.measured.unwrap();
    assert!(
        (measured.auc.unwrap().value - run_summary.held_out.as_ref().unwrap().auc.unwrap()).abs()
            < 1e-9
    );
    let report = std::fs::read_to_string(dir.join("report.html")).unwrap();
    assert!(report.contains("id=\"evaluations\"") && report.contains("The job ended early"));
    let card = std::fs::read_to_string(dir.join("model-card.md")).unwrap();
    for part in ["from a simulation", "Not for any decision", "| north | 6000 |", "Dunn 1961"] {
        assert!(card.contains(part), "{part}: {card}");
    }
}

#[test]
fn card_that_contradicts_the_evidence_is_refused() {
    verified_with("model-card.json", |text| text).unwrap();
    let inflated_result = verified_with("model-card.json", |text| {
        let mut card: serde_json::Value = serde_json::from_str(&text).unwrap();
        card["quality"]["figures"][0]["interval"]["low"] = 0.99.into();
        card.to_string()
    });
    let error = inflated_result.unwrap_err();
    assert!(error.contains(".quality.figures[0].interval.low"), "{error}");
}

/// A privacy statement that counts only the completed evaluations, not all reserved ones, is internally consistent but
/// does not describe this job.
#[test]
fn a_statement_that_leaves_evaluations_out_is_refused() {
    let replayed = Replay::verify(&RunDir::find(STOPPED.path()).unwrap()).unwrap();
    let mut understated_privacy = replayed.job.plan().privacy.clone().unwrap();
    let evaluations =
        understated_privacy.others.iter_mut().find(|planned| planned.kind == "evaluation").unwrap();
    // The plan reserves privacy budget for eight evaluations and five retries in total, but only two evaluations ran.
    assert_eq!(evaluations.count, 13);
    evaluations.count = 2;
    let name = "privacy-statement.json";
    let text = std::fs::read_to_string(STOPPED.path().join(name)).unwrap();
    let statement: PrivacyStatement = serde_json::from_str(&text).unwrap();
    let claims = statement.claims.as_ref().unwrap();
    let counted = claims.releases.iter().find(|r| r.kind == "evaluation");
    assert_eq!(counted.map(|r| r.count), Some(13));
    assert!(claims.epsilon <= 4.0 && claims.epsilon > 3.5);
    let about = Identification {
        unit: replayed.job.plan().main().unit,
        job_hash: Some(replayed.job.hash().to_string()),
        book_hash: None,
        audit_lower_bound: None,
    };
    let mut forged = PrivacyStatement::for_job(&understated_privacy, about).unwrap();
    let error = verified_with(name, |_| serde_json::to_string(&forged).unwrap()).unwrap_err();
    assert!(error.contains("differs from the evidence on whether, or how, the run"), "{error}");
    forged = forged.simulated(statement.simulation.unwrap());
    forged.verify().unwrap();
    let forged_epsilon = forged.claims.as_ref().unwrap().epsilon;
    assert!(forged_epsilon <= claims.epsilon, "{forged_epsilon}");
    let forged = serde_json::to_string(&forged).unwrap();
    let error = verified_with(name, |_| forged.clone()).unwrap_err();
    assert!(error.contains("parameters do not match the job"), "{error}");
}

/// With `keep = "best"` the model with the lowest evaluation loss is released, and with `keep = "last"` the final
/// model.
#[test]
fn without_early_stopping_keep_selects_the_best_or_last_model() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let best = run(first.path(), None, Keep::Best);
    let last = run(second.path(), None, Keep::Last);
    for run_summary in [&best, &last] {
        assert_eq!(
            (run_summary.rounds, run_summary.training_rounds, run_summary.evaluations.len()),
            (49, 40, 8)
        );
        // Agency `west` missed an evaluation round, received that round's result as part of the certified state, and
        // rejoined.
        assert!(run_summary.survivors.last().unwrap().contains(&"west".to_owned()));
        let auc = run_summary.evaluations[7].measured.unwrap().auc.unwrap();
        assert!(auc.low > 0.6, "the AUC must exceed chance: {auc:?}");
        assert!(run_summary.evaluations.iter().map(|p| p.trained).eq((1..=8).map(|i| i * 5)));
    }
    let released = best.released.as_ref().unwrap();
    let losses = best.evaluations.iter().map(|p| p.measured.unwrap().log_loss.value);
    let lowest = losses.enumerate().min_by(|a, b| a.1.total_cmp(&b.1)).unwrap().0;
    assert_eq!(released.evaluation, Some(lowest as u32));
    assert_eq!(released.trained, (lowest as u32 + 1) * 5);
    let last_choice = last.released.as_ref().unwrap();
    assert_eq!(
        (last_choice.trained, last_choice.evaluation, last_choice.best),
        (40, Some(7), false)
    );
    verify(first.path(), None).unwrap();
    verify(second.path(), None).unwrap();
}

#[test]
fn example_job_is_valid_and_its_plan_reports_the_evaluations() {
    let text = include_str!("../../scenarios/stopping-job.toml");
    let job = tributary_job::JobSpec::from_toml(text).unwrap();
    let declared = [6000, 4500, 3000, 1500, 600];
    let report = tributary_simulator::plan_report::PlanReport::new(&job, &declared).unwrap();
    // The plan has eight evaluation rounds, with at most 13 attempts in total.
    assert_eq!((report.rounds, report.evaluations), (49, Some([8, 13])));
    assert!(report.to_string().contains("8, up to 13 attempts"), "{report}");
    // The job survives a round trip through the TOML form in which it is submitted.
    let again = tributary_job::JobSpec::from_toml(&toml::to_string(&job).unwrap()).unwrap();
    assert_eq!(again, job);
}
