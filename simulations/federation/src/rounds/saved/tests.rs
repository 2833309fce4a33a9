//! Tests that a run produces the same evidence if it stops after any round or its files are truncated at any point.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_job::spec::{LocalSpec, PrivacyMode};

use super::*;
use crate::conditions::Fault;
use crate::evidence::Evidence;
use crate::rounds::fixtures::Toy;
use crate::rounds::run_resumable;
use crate::trainers::TrainerKind;

/// Returns seven rounds of the toy scenario. One agency crashes in the third and returns for the fifth; the second has
/// too few survivors.
fn toy() -> (Toy, tempfile::TempDir) {
    let (mut scenario, folder) = (Toy::load(), tempfile::tempdir().unwrap());
    scenario.job.training.rounds = 6;
    let fault = |agency: &str, from_round, to_round| Fault {
        agency: agency.into(),
        from_round,
        to_round: Some(to_round),
    };
    scenario.conditions.faults =
        vec![fault("west", 2, 4), fault("north", 1, 2), fault("isle", 1, 2)];
    scenario.write_tables(folder.path());
    (scenario, folder)
}

/// Runs the scenario and saves its rounds in `to`. `stop` may inspect or copy them after each round.
fn run(
    scenario: &Toy,
    data: &Path,
    to: &Path,
    stop: &mut dyn FnMut(u32),
) -> (Evidence, Option<String>) {
    let data = crate::tables::data::DataDir::new(data.join("data"));
    let tables = data.load(&scenario.job.agencies, &scenario.job.data).unwrap();
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &tables.declared(scenario.job.privacy.mode),
        trainer: TrainerKind::Reference,
        seed: scenario.seed,
        conditions: &scenario.conditions,
    };
    let mut kept = SavedRounds::open(to, &setup).unwrap();
    kept.pace = (Duration::ZERO, 0);
    let said = kept.describe(scenario.job.training.rounds + 1);
    let mut observe = |entry: &tributary_coordinator::RoundEntry| stop(entry.round);
    let outcome =
        run_resumable(&setup, &mut kept, &mut observe, &mut |_| {}, &mut |_, _| {}).unwrap();
    assert_eq!(outcome.round_millis.len(), outcome.evidence.sums.len());
    (outcome.evidence, said)
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).into_iter().flatten().flatten() {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Interrupts a run after each round and resumes it.
fn stops_anywhere(scenario: &Toy, folder: &tempfile::TempDir) -> (Evidence, Vec<String>) {
    let at = |name: &str| folder.path().join(name);
    let mut stop = |round| copy(&at("rounds"), &at(&format!("after-{round}")));
    let (whole, said) = run(scenario, folder.path(), &at("rounds"), &mut stop);
    assert_eq!(said, None);
    let after = |round: &u32| {
        let mut trained = 0;
        let to = at(&format!("after-{round}"));
        let (evidence, said) = run(scenario, folder.path(), &to, &mut |_| trained += 1);
        // A round is not yet saved when its progress is reported.
        assert_eq!(trained, whole.sums.len() as u32 - round, "after {round}");
        assert!(evidence == whole, "other evidence after round {round}");
        said.unwrap_or_default()
    };
    let said = (0..whole.sums.len() as u32).collect::<Vec<_>>().iter().map(after).collect();
    (whole, said)
}

#[test]
fn a_run_that_stopped_after_any_round_has_the_bits_of_one_that_did_not() {
    let (scenario, folder) = toy();
    let (whole, said) = stops_anywhere(&scenario, &folder);
    assert!(whole.record.iter().any(|line| line.contains("too few agencies were left")));
    assert_eq!(said[3], "resuming from round 4 of 7, where a run was interrupted");
    let (_, said) = run(&scenario, folder.path(), &folder.path().join("rounds"), &mut |_| {});
    assert!(said.unwrap().starts_with("all 7 rounds were restored"));
}

#[test]
fn agencies_get_back_what_they_had_kept_for_themselves() {
    let (mut scenario, folder) = toy();
    let job = &mut scenario.job;
    (job.training.learning_rate, job.training.final_learning_rate) = (1.0, None);
    (job.training.momentum, job.privacy.epsilon) = (0.0, None);
    (job.privacy.mode, job.privacy.clip_norm) = (PrivacyMode::None, 10.0);
    job.privacy.sampling_rate = 1.0;
    let local = "epochs = 1\nbatch_size = 512\nlearning_rate = 0.2\nscaffold = true";
    job.training.local = Some(toml::from_str::<LocalSpec>(local).unwrap());
    job.validate().unwrap();
    stops_anywhere(&scenario, &folder);
    let files = fs::read_dir(folder.path().join("rounds")).unwrap().flatten();
    assert_eq!(files.count(), 4, "the newest states alone");
}

#[test]
fn files_that_are_cut_off_or_damaged_cost_time_and_no_bits() {
    let (scenario, folder) = toy();
    let kept = folder.path().join("rounds");
    let (whole, _) = run(&scenario, folder.path(), &kept, &mut |_| {});
    for (name, place, cut) in [
        ("sums.bin", 0.5, true),
        ("sums.bin", 0.5, false),
        ("rounds.jsonl", 0.8, true),
        ("rounds.jsonl", 0.8, false),
        ("rounds.jsonl", 0.0, true),
        ("sums.bin", 0.0, true),
    ] {
        let mut bytes = fs::read(kept.join(name)).unwrap();
        let at = (bytes.len() as f64 * place) as usize;
        if cut {
            bytes.truncate(at)
        } else {
            bytes[at] ^= 1;
        }
        fs::write(kept.join(name), bytes).unwrap();
        let (evidence, _) = run(&scenario, folder.path(), &kept, &mut |_| {});
        assert!(evidence == whole, "{name} {place} {cut}");
    }
}

#[test]
fn a_changed_scenario_begins_anew_and_says_so() {
    let (mut scenario, folder) = toy();
    let kept = folder.path().join("rounds");
    run(&scenario, folder.path(), &kept, &mut |_| {});
    scenario.seed += 1;
    let mut trained = 0;
    let (_, said) = run(&scenario, folder.path(), &kept, &mut |_| trained += 1);
    assert!(said.unwrap().ends_with("this one starts from the beginning"));
    assert_eq!(trained, 7);
    // One cell of a table.
    let table = folder.path().join("data/isle/train.csv");
    let text = fs::read_to_string(&table).unwrap();
    fs::write(table, text.replacen("red", "blue", 1)).unwrap();
    let (_, said) = run(&scenario, folder.path(), &kept, &mut |_| {});
    assert!(said.unwrap().ends_with("this one starts from the beginning"));
}
