//! Tests feature importance and partial dependence in the summary and report of a complete run.

use std::path::Path;

use tributary_federation::conditions::Protocol;
use tributary_federation::rounds::{Setup, run};
use tributary_federation::trainers::TrainerKind;
use tributary_results::finish::{FinishTask, finish};
use tributary_results::summary::Summary;
use tributary_scenario_loader::scenario::Scenario;

#[test]
fn tree_run_reports_feature_importance() {
    let dir = tempfile::tempdir().unwrap();
    let scenarios = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let read = |name: &str| std::fs::read_to_string(scenarios.join(name)).unwrap();
    let trees = "family = \"trees\"\n";
    let job = read("toy-job.toml").replace("family = \"mlp\"\nhidden = [8]\n", trees);
    assert!(job.contains(trees));
    let job = job.split("[training]").next().unwrap().to_owned()
        + "[training]\nrounds = 20\n\n[privacy]\nmode = \"none\"\n";
    std::fs::write(dir.path().join("toy-job.toml"), job).unwrap();
    // Halve the first agency's number of records.
    let scenario = read("toy.toml").replace("[6000", "[3000");
    let path = dir.path().join("toy.toml");
    std::fs::write(&path, scenario).unwrap();
    let mut scenario = Scenario::load(&path).unwrap();
    scenario.conditions.protocol = Protocol::Sums;
    scenario.conditions.faults.clear();
    let out = dir.path().join("out");
    let data = scenario.data(&out).unwrap();
    let declared = data.load(&scenario.job.agencies, &scenario.job.data).unwrap().sizes();
    scenario.choose_hyperparameters(&declared);
    let (job, trainer) = (&scenario.job, TrainerKind::Reference);
    let (seed, conditions) = (scenario.seed, &scenario.conditions);
    let setup = Setup { job, data: &data, declared: &declared, trainer, seed, conditions };
    let outcome = run(&setup, &mut |_| ()).unwrap();
    let task = FinishTask {
        run: &outcome.evidence.write(&out.join("run")).unwrap(),
        job,
        job_path: &scenario.job_path,
        data: &data,
        out: &out,
        trainer,
        timings: Default::default(),
        round_millis: Some(outcome.round_millis),
        with_baselines: false,
        with_trees: false,
        scenario: None,
    };
    let summary = finish(&task, &mut |_| ()).unwrap();
    let effects = summary.effects.as_ref().unwrap();
    // Effects are computed on a sample of at most 2000 rows.
    assert_eq!((effects.rows, effects.importance.len(), effects.curves.len()), (2000, 5, 5));
    assert!(effects.importance[0].loss_rise > 0.01, "{effects:?}");
    assert_eq!(Summary::read(&out.join("summary.json")).unwrap(), summary);
    let page = std::fs::read_to_string(out.join("report.html")).unwrap();
    assert!(page.contains("id=\"effects\""));
}
