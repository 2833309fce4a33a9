//! Tests of fairness attribution and repair. Eight US states train a model whose recall of high incomes is lower for
//! women than for men, because two states' tables lack many of the women with a high income.
//!
//! One test uses synthetic data and always runs. The tests on census data run only with `cargo xtask test --all`, and
//! only if the census files are present.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use tributary_control_plane::models::fairness::repair;
use tributary_data::{Assets, Dataset};
use tributary_engine::budget_ledger::{BudgetLimit, JobCost, ProtectedUnit};
use tributary_evidence::replay::Replay;
use tributary_federation::conditions::Conditions;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::{DataDir, Tables, all_rows};
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::JobSpec;
use tributary_job::fairness::{Metric, Verdict};
use tributary_job::spec::PrivacyMode;
use tributary_model_files::card::Fairness;
use tributary_scenario_loader::scenario::Scenario;
use tributary_training::batch::SUM_GROUP_ROWS;
use tributary_training::{Rows, Trainer, evaluate};

/// The states whose tables are biased.
const BIASED_STATES: [&str; 2] = ["mo", "ks"];

/// The total privacy budget of each agency's dataset.
const BUDGET: f64 = 4.0;

/// Number of runs on census data. At least `MIN_DETECTIONS` of them must give the biased states the first two ranks in
/// the attribution.
const RUNS: u64 = 40;
const MIN_DETECTIONS: usize = 34;

/// Number of census runs whose attributions are compared with retraining.
const RETRAINING_RUNS: u64 = 5;

fn scenario() -> Scenario {
    Scenario::load(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../simulations/scenarios/states.toml"),
    )
    .unwrap()
}

/// Simulates all rounds of `job`, and verifies the result by replaying its evidence.
fn run(job: &JobSpec, (data, tables): (&DataDir, &Tables), seed: u64) -> (Replay, Fairness) {
    let declared = tables.declared_records(job.privacy.mode);
    let trainer = TrainerKind::Reference;
    let conditions = &Conditions::default();
    let setup = Setup { job, data, declared: &declared, trainer, seed, conditions };
    let outcome = rounds::run(&setup, &mut |_| ()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let replayed = Replay::verify(&outcome.evidence.write(folder.path()).unwrap()).unwrap();
    let fairness = Fairness::from_state(&replayed.job, &replayed.state).unwrap();
    (replayed, fairness)
}

/// Returns the repair job: a copy of `job` that excludes some of its training records, as recommended in `fairness`.
fn repair_job(job: &JobSpec, fairness: &Fairness) -> JobSpec {
    let file =
        repair::write_repair_job("income", &toml::to_string(job).unwrap(), fairness).unwrap();
    JobSpec::from_toml(&file).unwrap()
}

/// Returns whether the biased states are the two whose removal would most shrink the gap between women and men.
fn biased_states_rank_first(fairness: &Fairness) -> bool {
    let first = &fairness.attribution.as_ref().unwrap().agencies[..2];
    first.iter().all(|agency_effect| BIASED_STATES.contains(&agency_effect.agency.as_str()))
}

/// Returns the held-out accuracy, and the ratio of women's to men's true positive rate.
fn accuracy_and_ratio(fairness: &Fairness) -> [f64; 2] {
    let checked = fairness.checked.as_ref().unwrap();
    let groups = || checked.figures[0].groups.iter().take(2);
    let accuracy = groups().map(|group| group.records * group.figures[&Metric::Accuracy].value);
    let accuracy = accuracy.sum::<f64>() / groups().map(|group| group.records).sum::<f64>();
    [accuracy, checked.lines[0].value.unwrap().value]
}

fn trainer(job: &JobSpec) -> Box<dyn Trainer> {
    let model = (&job.model, &job.data);
    trainers::make(TrainerKind::Reference, model, &Assets::none()).unwrap()
}

/// Returns the model's accuracy on each state's records, lowest first.
fn accuracy_by_state<'a>(replayed: &Replay, tables: &'a Tables) -> Vec<(&'a str, f64)> {
    let (mut trainer, released) = (trainer(replayed.job.spec()), replayed.released());
    let (parameters, norm) = (&released.parameters, &released.normalisation);
    let state_accuracy = |(agency, data): &'a (String, Dataset)| {
        let metrics = evaluate(trainer.as_mut(), parameters, data, &all_rows(data), norm);
        (agency.as_str(), metrics.unwrap().accuracy.unwrap())
    };
    let mut all: Vec<_> = tables.silos.iter().map(state_accuracy).collect();
    all.sort_by(|one, other| one.1.total_cmp(&other.1));
    all
}

/// Checks that accuracy alone does not reveal the biased states: both are among the half of the states with the highest
/// accuracy.
fn check_accuracy_does_not_reveal_bias(by_state: &[(&str, f64)]) {
    let suspects = &by_state[..by_state.len() / 2];
    let is_suspect = |state: &&str| suspects.iter().any(|(name, _)| name == state);
    assert!(!BIASED_STATES.iter().any(is_suspect), "{by_state:?}");
}

/// Checks that the job's privacy cost fits an epsilon limit of `BUDGET`, but not one of `BUDGET / 4`.
fn check_budget(replayed: &Replay) {
    let (spec, plan) = (replayed.job.spec(), replayed.job.plan());
    let unit = ProtectedUnit::from_job(spec, plan.main().version).unwrap_or_default();
    let cost = JobCost::from_privacy(plan.privacy.as_ref().unwrap(), unit, 0).unwrap();
    let budget_limit =
        |epsilon| BudgetLimit::new(epsilon, spec.privacy.delta).unwrap().for_unit(unit);
    assert!(budget_limit(BUDGET).fits_job(&cost) && !budget_limit(BUDGET / 4.0).fits_job(&cost));
}

#[test]
fn attribution_ranks_biased_states_first_and_repair_closes_the_gap() {
    let (scenario, folder) = (scenario(), tempfile::tempdir().unwrap());
    let data = scenario.data(folder.path()).unwrap();
    let tables = data.load(&scenario.job.agencies, &scenario.job.data).unwrap();
    let (replayed, fairness) = run(&scenario.job, (&data, &tables), scenario.seed);
    assert!(
        fairness.verdict() == Some(Verdict::Fail) && biased_states_rank_first(&fairness),
        "{fairness}"
    );
    check_budget(&replayed);
    check_accuracy_does_not_reveal_bias(&accuracy_by_state(&replayed, &tables));
    // The attribution also shows the cause: the two biased states have hardly any women with a high income.
    let agencies = &fairness.attribution.as_ref().unwrap().agencies;
    // Returns the confidence interval of the high-income rate among the women of the state at this attribution rank.
    let positive_women = |rank: usize| agencies[rank].positives[1].unwrap();
    assert!(
        (2..8)
            .all(|other| positive_women(0).high.max(positive_women(1).high)
                < positive_women(other).low),
        "{fairness}"
    );

    let next = repair_job(&scenario.job, &fairness);
    let (_, after) = run(&next, (&data, &tables), scenario.seed);
    assert!(after.passes() && after.attribution.is_none(), "{after}");
    let ([accuracy, ratio], [accuracy_after, ratio_after]) =
        (accuracy_and_ratio(&fairness), accuracy_and_ratio(&after));
    assert!(ratio < 0.7 && ratio_after > 0.85, "{ratio} {ratio_after}");
    assert!(accuracy - accuracy_after < 0.04, "{accuracy} {accuracy_after}");
}

/// How much higher the model's mean probability is for men with a high income than for women with a high income.
fn probability_gap(replayed: &Replay, tables: &Tables) -> f64 {
    let (mut trainer, released) = (trainer(replayed.job.spec()), replayed.released());
    let (mut sums, mut features) = ([(0.0, 0.0); 2], Vec::new());
    for (_, data) in &tables.silos {
        for rows in all_rows(data).chunks(SUM_GROUP_ROWS) {
            data.features(rows, &released.normalisation, &mut features);
            let features = Rows::new(&features, data.input_width()).unwrap();
            let probabilities = trainer.predict(&released.parameters, features).unwrap();
            for (row, p) in
                rows.iter().zip(probabilities).filter(|(row, _)| data.label(**row) > 0.5)
            {
                let (sum, records) = &mut sums[usize::from(data.groups(*row)[0])];
                *sum += f64::from(p);
                *records += 1.0;
            }
        }
    }
    let [women, men] = sums.map(|(sum, records)| sum / records);
    men - women
}

/// Returns the `probability_gap` after retraining without `state`. With `None`, all states take part. Training is
/// noiseless and full-batch, because noise changes the gap as much as removing a state does.
fn gap_without(state: Option<&str>, job: &JobSpec, (data, tables): (&DataDir, &Tables)) -> f64 {
    let mut job = job.clone();
    job.agencies.retain(|agency| Some(agency.as_str()) != state);
    (job.privacy.mode, job.privacy.epsilon, job.privacy.sampling_rate) =
        (PrivacyMode::None, None, 1.0);
    job.fairness.as_mut().unwrap().attribution = false;
    job.validate().unwrap();
    let remaining_tables = data.load(&job.agencies, &job.data).unwrap();
    probability_gap(&run(&job, (data, &remaining_tables), 0).0, tables)
}

/// Writes census tables with the job's column names and values. Two states use variants that lack many women with a
/// high income. Prints the reason and returns `None` if the files are missing.
fn write_census_tables(root: &Path, states: &[String]) -> Option<DataDir> {
    let raw = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/data/acs_income_states");
    if !raw.is_dir() {
        println!("skipped: no public files in {}", raw.display());
        return None;
    }
    let data = DataDir::new(root);
    for state in states {
        let kind = if BIASED_STATES.contains(&state.as_str()) { ".injected_attribute" } else { "" };
        let file = raw.join(format!("{}{kind}.csv", state.to_uppercase()));
        fs::create_dir_all(root.join(state)).unwrap();
        fs::write(data.train(state), convert_census_table(&fs::read_to_string(file).unwrap()))
            .unwrap();
    }
    // Every data folder needs a test table, although this test does not use it.
    fs::copy(data.train(&states[0]), data.test()).unwrap();
    Some(data)
}

/// Converts a table of the American Community Survey to the job's columns. The table's columns are AGEP, COW, SCHL,
/// MAR, OCCP, POBP, RELP, WKHP, SEX, RAC1P and PINCP.
fn convert_census_table(raw: &str) -> String {
    let mut out = "age,school,hours,occupation,married,sex,income\n".to_owned();
    for line in raw.lines().skip(1) {
        let cells: Vec<&str> = line.split(',').collect();
        let [age, school, hours, occupation] = [0, 2, 7, 4].map(|at: usize| cells[at]);
        let married = if cells[3] == "1.0" { "yes" } else { "no" };
        let sex = if cells[8] == "2.0" { "female" } else { "male" };
        let income = if cells[10] == "True" { "high" } else { "low" };
        out += &format!("{age},{school},{hours},{occupation},{married},{sex},{income}\n");
    }
    out
}

/// Produces the detection rates that the documentation reports.
#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn attribution_finds_biased_states_in_most_census_runs() {
    let (job, folder) = (scenario().job, tempfile::tempdir().unwrap());
    let Some(data) = write_census_tables(folder.path(), &job.agencies) else { return };
    let tables = data.load(&job.agencies, &job.data).unwrap();
    let (mut detections, mut failed, mut per_run) = (0, 0, Vec::new());
    for seed in 0..RUNS {
        let (replayed, fairness) = run(&job, (&data, &tables), seed);
        detections += usize::from(biased_states_rank_first(&fairness));
        failed += usize::from(fairness.verdict() == Some(Verdict::Fail));
        per_run.push(accuracy_and_ratio(&fairness));
        if seed == 0 {
            let by_state = accuracy_by_state(&replayed, &tables);
            println!("{fairness}\naccuracy by state: {by_state:.3?}");
            check_accuracy_does_not_reveal_bias(&by_state);
            check_budget(&replayed);
            let (_, after) = run(&repair_job(&job, &fairness), (&data, &tables), seed);
            println!("repaired:\n{after}\naccuracy and ratio: {:.3?}", accuracy_and_ratio(&after));
            assert!(after.passes(), "{after}");
        }
    }
    println!("accuracy and ratio in each run: {per_run:.3?}");
    println!(
        "of {RUNS} runs, {failed} fail the fairness gate and {detections} rank both biased states first"
    );
    assert!(detections >= MIN_DETECTIONS, "{detections} of {RUNS}");
}

/// Produces the documented results for a clip norm that clips a quarter of the gradients.
#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn census_attribution_matches_leave_one_out_retraining() {
    let (mut job, folder) = (scenario().job, tempfile::tempdir().unwrap());
    // Attribution by influence functions assumes that training has converged.
    (job.privacy.clip_norm, job.training.rounds) = (1.0, 60);
    let Some(data) = write_census_tables(folder.path(), &job.agencies) else { return };
    let tables = data.load(&job.agencies, &job.data).unwrap();
    let inputs = (&data, &tables);
    let baseline_gap = gap_without(None, &job, inputs);
    let retrained_change =
        |state: &String| (state.clone(), gap_without(Some(state), &job, inputs) - baseline_gap);
    let retrained_change: BTreeMap<String, f64> =
        job.agencies.iter().map(retrained_change).collect();
    println!("gap changes from retraining: {retrained_change:.4?}");
    let (mut covered, mut sum_of_products, mut sum_of_squares) = (0, 0.0, 0.0);
    for seed in 0..RETRAINING_RUNS {
        let (_, fairness) = run(&job, inputs, seed);
        for agency_effect in fairness.attribution.unwrap().agencies {
            let (predicted, retrained_change) =
                (agency_effect.change.unwrap(), retrained_change[&agency_effect.agency]);
            covered += usize::from(
                predicted.low <= retrained_change && retrained_change <= predicted.high,
            );
            sum_of_products += predicted.value * retrained_change;
            sum_of_squares += retrained_change * retrained_change;
        }
    }
    // `ratio` is the least-squares slope, through the origin, of the predicted changes on the retrained changes.
    let (ratio, interval_count) =
        (sum_of_products / sum_of_squares, RETRAINING_RUNS as usize * job.agencies.len());
    println!(
        "predicted changes are {ratio:.2} times those from retraining, and {covered} of {interval_count} intervals \
         cover them"
    );
    assert!(
        (0.85..1.1).contains(&ratio) && 10 * covered >= 9 * interval_count,
        "{ratio} {covered}"
    );
}
