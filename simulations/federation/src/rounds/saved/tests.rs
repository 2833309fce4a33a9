//! Tests that a resumed run produces the same evidence as an uninterrupted one, whichever round it stopped after, and
//! even if its saved files are truncated or corrupt.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_job::spec::{LocalSpec, PrivacyMode};

use super::*;
use crate::conditions::Fault;
use crate::evidence::Evidence;
use crate::rounds::fixtures::Toy;
use crate::rounds::run_resumable;
use crate::trainers::TrainerKind;

/// Returns the toy scenario with one statistics round and six training rounds. Two agencies crash in the second round,
/// which leaves that round with too few survivors. Another crashes in the third round and returns for the fifth.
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

/// Runs the scenario and saves its rounds in `save_dir`. `on_round` may inspect or copy the saved files after each
/// round. Returns the evidence and, if the run resumed from saved rounds or had to start from the beginning despite
/// them, the message that says so.
fn run(
    scenario: &Toy,
    data: &Path,
    save_dir: &Path,
    on_round: &mut dyn FnMut(u32),
) -> (Evidence, Option<String>) {
    let data = crate::tables::data::DataDir::new(data.join("data"));
    let tables = data.load(&scenario.job.agencies, &scenario.job.data).unwrap();
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &tables.declared_records(scenario.job.privacy.mode),
        trainer: TrainerKind::Reference,
        seed: scenario.seed,
        conditions: &scenario.conditions,
    };
    let mut saved = SavedRounds::open(save_dir, &setup).unwrap();
    // Save after every round.
    saved.save_thresholds = (Duration::ZERO, 0);
    let message = saved.describe(scenario.job.training.rounds + 1);
    let mut observe = |entry: &tributary_coordinator::RoundEntry| on_round(entry.round);
    let outcome = run_resumable(
        &setup,
        (&mut saved, &Default::default()),
        &mut observe,
        &mut |_| {},
        &mut |_, _| {},
    )
    .unwrap();
    assert_eq!(outcome.round_millis.len(), outcome.evidence.sums.len());
    (outcome.evidence, message)
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).into_iter().flatten().flatten() {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Interrupts a run after each round and resumes it. Returns the evidence of the uninterrupted run and the message of
/// each resumed run.
fn assert_resumes_after_every_round(
    scenario: &Toy,
    folder: &tempfile::TempDir,
) -> (Evidence, Vec<String>) {
    let at = |name: &str| folder.path().join(name);
    let mut on_round = |round| copy(&at("rounds"), &at(&format!("after-{round}")));
    let (uninterrupted, message) = run(scenario, folder.path(), &at("rounds"), &mut on_round);
    assert_eq!(message, None);
    let resume_after = |round: &u32| {
        let mut executed_rounds = 0;
        let save_dir = at(&format!("after-{round}"));
        let (evidence, message) =
            run(scenario, folder.path(), &save_dir, &mut |_| executed_rounds += 1);
        // `on_round` copied the files before round `round` was saved, so the resumed run repeats that round.
        assert_eq!(executed_rounds, uninterrupted.sums.len() as u32 - round, "after {round}");
        assert!(
            evidence == uninterrupted,
            "the evidence differs when resuming after round {round}"
        );
        message.unwrap_or_default()
    };
    let message =
        (0..uninterrupted.sums.len() as u32).collect::<Vec<_>>().iter().map(resume_after).collect();
    (uninterrupted, message)
}

#[test]
fn resumed_run_is_bit_identical_to_an_uninterrupted_one() {
    let (scenario, folder) = toy();
    let (uninterrupted, message) = assert_resumes_after_every_round(&scenario, &folder);
    assert!(uninterrupted.record.iter().any(|line| line.contains("too few agencies were left")));
    assert_eq!(message[3], "resuming from round 4 of 7, where a run was interrupted");
    let (_, message) = run(&scenario, folder.path(), &folder.path().join("rounds"), &mut |_| {});
    assert!(message.unwrap().starts_with("all 7 rounds were restored"));
}

#[test]
fn resumed_run_restores_client_state() {
    let (mut scenario, folder) = toy();
    let job = &mut scenario.job;
    (job.training.learning_rate, job.training.final_learning_rate) = (1.0, None);
    (job.training.momentum, job.privacy.epsilon) = (0.0, None);
    (job.privacy.mode, job.privacy.clip_norm) = (PrivacyMode::None, 10.0);
    job.privacy.sampling_rate = 1.0;
    let local = "epochs = 1\nbatch_size = 512\nlearning_rate = 0.2\nscaffold = true";
    job.training.local = Some(toml::from_str::<LocalSpec>(local).unwrap());
    job.validate().unwrap();
    assert_resumes_after_every_round(&scenario, &folder);
    let files = fs::read_dir(folder.path().join("rounds")).unwrap().flatten();
    assert_eq!(
        files.count(),
        4,
        "only the newest client state file is kept, beside the cache key, job log and sums"
    );
}

#[test]
fn truncated_or_corrupt_files_do_not_change_the_result() {
    let (scenario, folder) = toy();
    let saved = folder.path().join("rounds");
    let (uninterrupted, _) = run(&scenario, folder.path(), &saved, &mut |_| {});
    for (name, relative_offset, truncate) in [
        ("sums.bin", 0.5, true),
        ("sums.bin", 0.5, false),
        ("rounds.jsonl", 0.8, true),
        ("rounds.jsonl", 0.8, false),
        ("rounds.jsonl", 0.0, true),
        ("sums.bin", 0.0, true),
    ] {
        let mut bytes = fs::read(saved.join(name)).unwrap();
        let at = (bytes.len() as f64 * relative_offset) as usize;
        if truncate {
            bytes.truncate(at)
        } else {
            bytes[at] ^= 1;
        }
        fs::write(saved.join(name), bytes).unwrap();
        let (evidence, _) = run(&scenario, folder.path(), &saved, &mut |_| {});
        assert!(evidence == uninterrupted, "{name} {relative_offset} {truncate}");
    }
}

#[test]
fn changed_scenario_restarts_with_a_message() {
    let (mut scenario, folder) = toy();
    let saved = folder.path().join("rounds");
    run(&scenario, folder.path(), &saved, &mut |_| {});
    scenario.seed += 1;
    let mut executed_rounds = 0;
    let (_, message) = run(&scenario, folder.path(), &saved, &mut |_| executed_rounds += 1);
    assert!(message.unwrap().ends_with("this run starts from the beginning"));
    assert_eq!(executed_rounds, 7);
    // Changing one value in an agency's table also makes the run start from the beginning.
    let table = folder.path().join("data/isle/train.csv");
    let text = fs::read_to_string(&table).unwrap();
    fs::write(table, text.replacen("red", "blue", 1)).unwrap();
    let (_, message) = run(&scenario, folder.path(), &saved, &mut |_| {});
    assert!(message.unwrap().ends_with("this run starts from the beginning"));
}
