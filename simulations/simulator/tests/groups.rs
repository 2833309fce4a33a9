//! Tests jobs with a fairness gate, from their rounds to the report, the model card and verification.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use tributary_federation::conditions::{Conditions, Protocol};
use tributary_federation::rounds::{self, Setup};
use tributary_federation::trainers::TrainerKind;
use tributary_job::JobSpec;
use tributary_results::finish::{FinishTask, finish};
use tributary_results::summary::Summary;
use tributary_results::verify::verify;
use tributary_scenario_loader::scenario::Scenario;

const JOB: &str = include_str!("../../scenarios/toy-job.toml");

/// Runs the toy job for four training rounds with a fairness gate on the groups `red` and `green` of the column `kind`.
/// `criterion` is the gate's criterion in TOML.
fn run(out: &Path, criterion: &str) -> Summary {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy.toml");
    let mut scenario = Scenario::load(&file).unwrap();
    let job = format!(
        "{}\n[[data.groups]]\ncolumn = \"kind\"\nvalues = [\"red\", \"green\"]\n\n[evaluation]\n\n[fairness]\n\
         attribution = true\ngate = [{{ {criterion}, by = \"kind\" }}]\n",
        JOB.replace("rounds = 40", "rounds = 4")
    );
    scenario.job = JobSpec::from_toml(&job).unwrap();
    let data = scenario.data(out).unwrap();
    let declared = data.load(&scenario.job.agencies, &scenario.job.data).unwrap().sizes();
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &declared,
        trainer: TrainerKind::Reference,
        seed: scenario.seed,
        // Use the full protocol, because the tests expect `verify` to report certified rounds.
        conditions: &Conditions { protocol: Protocol::Full, ..Conditions::default() },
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

#[test]
fn passing_gate_skips_attribution_and_shows_in_report_and_card() {
    let dir = tempfile::tempdir().unwrap();
    let summary = run(dir.path(), "metric = \"accuracy\", difference = 0.9");
    let fairness = summary.fairness.as_ref().unwrap();
    // The statistics round, four training rounds, an evaluation and a fairness round. Attribution would add two more.
    assert!(
        fairness.passes() && fairness.attribution.is_none() && summary.rounds == 7,
        "{fairness}"
    );
    let verdict = verify(dir.path(), None).unwrap().to_string();
    for part in ["7 of 9 certified", "left no gap to explain", "recomputed", ": PASS"] {
        assert!(verdict.contains(part), "{part}: {verdict}");
    }
    assert!(!verdict.contains("waiver"), "{verdict}");
    let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
    let report = read("report.html");
    assert!(report.contains("<h2>Groups of people</h2>") && report.contains("accuracy by kind"));
    assert!(read("model-card.md").contains("**The model passed the fairness gate.**"));
}

#[test]
fn failed_gate_gets_attribution_and_a_forged_card_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let summary = run(dir.path(), "metric = \"selection_rate\", difference = 0.001");
    let fairness = summary.fairness.as_ref().unwrap();
    assert!(!fairness.may_release() && summary.rounds == 9, "{fairness}");
    let attribution = fairness.attribution.as_ref().unwrap();
    assert_eq!((attribution.agencies.len(), attribution.is_ranked_only), (5, true));
    let verdict = verify(dir.path(), None).unwrap().to_string();
    for part in ["does not identify individual records.", "records no waiver"] {
        assert!(verdict.contains(part), "{part}: {verdict}");
    }

    let path = dir.path().join("model-card.json");
    std::fs::remove_file(path.with_extension("md")).unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(
        !text.contains("attribution"),
        "the card must omit the attribution, which names agencies: {text}"
    );
    let verify_with_card = |change: &dyn Fn(&mut Value)| {
        let mut card: Value = serde_json::from_str(&text).unwrap();
        change(&mut card);
        std::fs::write(&path, card.to_string()).unwrap();
        verify(dir.path(), None).map(|verdict| verdict.to_string()).map_err(|e| e.to_string())
    };
    let forged = verify_with_card(&|card| card["fairness"]["checked"]["verdict"] = "pass".into())
        .unwrap_err();
    assert!(forged.contains(".fairness.checked.verdict"), "{forged}");
    let waiver = json!({"by": "operator/bob", "at": "2026-12-21T10:00:00Z", "reason": "A pilot"});
    let waived = verify_with_card(&|card| card["fairness"]["waiver"] = waiver.clone()).unwrap();
    let caveat =
        "NOT CHECKED, stated only by the model card: operator/bob granted a waiver on 2026-12-21";
    assert!(waived.contains(caveat) && !waived.contains("records no waiver"), "{waived}");
}
