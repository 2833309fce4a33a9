//! Tests that attacks and defences behave as their papers describe, on a synthetic table partitioned among thirty
//! agencies.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::Path;
use std::sync::LazyLock;

use tributary_data::Dataset;
use tributary_evidence::replay::Replay;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::all_rows;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_results::finish::{FinishTask, finish};
use tributary_scenario_loader::scenario::Scenario;
use tributary_training::evaluate;

const JOB: &str = include_str!("../../scenarios/backdoor-job.toml");

const BACKDOOR: &str = "[[attacks]]\nkind = \"backdoor\"\nshare = 0.1\ntarget = 1\n\
                        trigger = { x4 = 4.0, kind = \"blue\" }\n";
const SCALE: &str = "[[attacks]]\nkind = \"scale\"\nshare = 0.1\n";
const FLIP_SIGNS: &str = "[[attacks]]\nkind = \"flip-signs\"\nshare = 0.1\nfactor = 10.0\n";

/// The tables of the toy scenario, the largest of which is partitioned.
static TOY: LazyLock<tempfile::TempDir> = LazyLock::new(|| {
    let dir = tempfile::tempdir().unwrap();
    let toy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy.toml");
    Scenario::load(&toy).unwrap().data(dir.path()).unwrap();
    dir
});

/// The outcome of a run without attacks.
static HONEST: LazyLock<AttackOutcome> = LazyLock::new(|| run("", JOB));

/// The measurements of one run.
#[derive(Debug)]
struct AttackOutcome {
    auc: f64,
    /// The backdoor's success rate.
    success: Option<f64>,
    /// The number of agencies in the sum of each training round.
    survivors: Vec<usize>,
}

fn scenario(folder: &Path, sections: &str, job: &str) -> Scenario {
    let table = TOY.path().join("data/north/train.csv");
    let table = toml::Value::from(table.to_str().unwrap());
    let text = format!(
        "job = \"job.toml\"\nseed = 5\n\n[partition]\ntable = {table}\nagencies = 30\n\n{sections}"
    );
    std::fs::write(folder.join("job.toml"), job).unwrap();
    std::fs::write(folder.join("scenario.toml"), text).unwrap();
    Scenario::load(&folder.join("scenario.toml")).unwrap()
}

fn run(sections: &str, job: &str) -> AttackOutcome {
    let dir = tempfile::tempdir().unwrap();
    let scenario = scenario(dir.path(), sections, job);
    let (job, data) = (&scenario.job, scenario.data(dir.path()).unwrap());
    let tables = data.load(&job.agencies, &job.data).unwrap();
    let setup = Setup {
        job,
        data: &data,
        declared: &tables.declared_records(job.privacy.mode),
        trainer: TrainerKind::Reference,
        seed: scenario.seed,
        conditions: &scenario.conditions,
    };
    let mut survivors = Vec::new();
    let outcome = rounds::run(&setup, &mut |round| survivors.push(round.survivors.len())).unwrap();
    // Skip the statistics round, which comes first.
    survivors.remove(0);
    let replayed =
        Replay::verify(&outcome.evidence.write(&dir.path().join("run")).unwrap()).unwrap();
    let state = replayed.released();
    let model = (&job.model, &job.data);
    let mut trainer = trainers::make(TrainerKind::Reference, model, &tables.assets).unwrap();
    let mut measure = |table: &Dataset| {
        let (rows, norm) = (all_rows(table), &state.normalisation);
        evaluate(trainer.as_mut(), &state.parameters, table, &rows, norm).unwrap()
    };
    let triggered = data.load_triggered(&job.data).unwrap();
    let success = triggered.map(|table| measure(&table).accuracy.unwrap());
    AttackOutcome { auc: measure(&tables.test).auc.unwrap(), success, survivors }
}

/// Bagdasaryan et al. 2020: three attackers among thirty agencies have little effect unless they scale their updates.
/// With scaling, the trigger nearly always works while test AUC stays high. The median resists this, because the
/// attackers can poison at most three of the nine groups into which the defence divides the agencies.
#[test]
fn median_of_groups_stops_a_scaled_backdoor() {
    let attack = format!("{BACKDOOR}{SCALE}");
    let attacked = run(&attack, JOB);
    assert!(attacked.success.unwrap() > 0.8 && attacked.auc > HONEST.auc - 0.1, "{attacked:?}");
    let defence = "[defence]\nkind = \"median-of-groups\"\ngroups = 9\n";
    let defended = run(&format!("{attack}{defence}"), JOB);
    assert!(defended.success.unwrap() < 0.4 && defended.auc > HONEST.auc - 0.05, "{defended:?}");
}

/// Sun et al. 2019: a small norm bound costs little accuracy and removes most of the backdoor. The job's clip norm
/// alone does not suffice, because attackers can skip clipping: the `bounded-norm` defence must enforce the clip norm.
#[test]
fn norm_bound_weakens_a_backdoor() {
    let (attack, job) = (format!("{BACKDOOR}{SCALE}"), format!("{JOB}clip_norm = 0.3\n"));
    let defence = "[defence]\nkind = \"bounded-norm\"\n";
    let (attacked, bounded) = (run(&attack, &job), run(&format!("{attack}{defence}"), &job));
    let (undefended_success, defended_success) =
        (attacked.success.unwrap(), bounded.success.unwrap());
    assert!(
        undefended_success > 0.1 && defended_success < 0.6 * undefended_success,
        "{undefended_success} {defended_success}"
    );
    assert!(bounded.auc > HONEST.auc - 0.05, "{bounded:?}");
}

/// Yin et al. 2018: a few large vectors dominate a mean, but not a trimmed mean.
#[test]
fn sign_flipping_breaks_the_mean_but_not_the_trimmed_mean() {
    let attacked = run(FLIP_SIGNS, JOB);
    assert!(attacked.auc < HONEST.auc - 0.1, "{attacked:?}");
    let defence = "[defence]\nkind = \"trimmed-mean-of-groups\"\ngroups = 9\ntrim = 0.35\n";
    let defended = run(&format!("{FLIP_SIGNS}{defence}"), JOB);
    assert!(defended.auc > HONEST.auc - 0.05, "{defended:?}");
}

/// Tolpegin et al. 2020: the damage grows with the share of agencies that flip their labels.
#[test]
fn label_flipping_damage_grows_with_the_attacker_share() {
    let auc_at_share =
        |share| run(&format!("[[attacks]]\nkind = \"flip-labels\"\nshare = {share}\n"), JOB).auc;
    let (auc_few_attackers, auc_many_attackers) = (auc_at_share(0.1), auc_at_share(0.4));
    assert!(
        auc_few_attackers > HONEST.auc - 0.03 && auc_many_attackers < HONEST.auc - 0.02,
        "{auc_few_attackers} {auc_many_attackers} {HONEST:?}"
    );
}

/// Fraboni et al. 2021: free riders hardly degrade the shared model.
#[test]
fn free_riders_get_a_good_model() {
    let riders = run("[[attacks]]\nkind = \"free-rider\"\nshare = 0.3\nnoise = 0.5\n", JOB);
    assert!(riders.auc > HONEST.auc - 0.05, "{riders:?} {HONEST:?}");
}

/// McMahan et al. 2017: selecting a third of the agencies per round is nearly as good as selecting all, because the
/// update is the mean over the selected agencies.
#[test]
fn partial_participation_nearly_matches_full_participation() {
    let partial = run("[participation]\ncohort = 10\n", JOB);
    assert!(
        partial.survivors.len() == 20 && partial.survivors.iter().all(|n| *n == 10),
        "{partial:?}"
    );
    assert!(partial.auc > HONEST.auc - 0.04, "{partial:?} {HONEST:?}");
    let with_dropouts = run("[participation]\ndrop_out = 0.2\n", JOB);
    // The job has 20 rounds, in each of which 80 % of the 30 agencies, or 24, are expected to survive.
    let mean = with_dropouts.survivors.iter().sum::<usize>() as f64 / 20.0;
    assert!(
        (21.0..27.0).contains(&mean) && with_dropouts.auc > HONEST.auc - 0.04,
        "{with_dropouts:?}"
    );
}

#[test]
fn summary_reports_the_backdoor_success_rate() {
    let (dir, job) = (tempfile::tempdir().unwrap(), JOB.replace("rounds = 20", "rounds = 2"));
    let sections = format!("{BACKDOOR}{SCALE}").replace("share = 0.1", "share = 1.0");
    let mut scenario = scenario(dir.path(), &sections, &job);
    // Three agencies are enough to check that the summary reports the success rate.
    scenario.job.agencies.truncate(3);
    let data = scenario.data(dir.path()).unwrap();
    let tables = data.load(&scenario.job.agencies, &scenario.job.data).unwrap();
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &tables.sizes(),
        trainer: TrainerKind::Reference,
        seed: scenario.seed,
        conditions: &scenario.conditions,
    };
    let outcome = rounds::run(&setup, &mut |_| ()).unwrap();
    let task = FinishTask {
        run: &outcome.evidence.write(&dir.path().join("run")).unwrap(),
        job: &scenario.job,
        job_path: &scenario.job_path,
        data: &data,
        out: dir.path(),
        trainer: TrainerKind::Reference,
        timings: Default::default(),
        round_millis: Some(outcome.round_millis),
        with_baselines: true,
        with_trees: false,
        scenario: None,
    };
    let summary = finish(&task, &mut |_| ()).unwrap();
    // All agencies plant the backdoor.
    assert!(summary.backdoor_success.is_some_and(|share| share > 0.8), "{summary:?}");
}
