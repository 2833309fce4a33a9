//! Tests the progress messages before the first round.

use super::fixtures::Toy;
use super::*;

/// With many agencies, accepting a job and agreeing on keys take a while, so both report progress.
#[test]
fn every_setup_step_reports_progress() {
    let mut scenario = Toy::load();
    scenario.job.training.rounds = 1;
    let folder = tempfile::tempdir().unwrap();
    let data = scenario.write_tables(folder.path());
    let tables = data.load(&scenario.job.agencies, &scenario.job.data).unwrap();
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &tables.declared_records(scenario.job.privacy.mode),
        trainer: TrainerKind::Reference,
        seed: scenario.seed,
        conditions: &Conditions { protocol: Protocol::Full, ..Conditions::default() },
    };
    let (mut messages, mut rounds) = (Vec::new(), 0);
    let on_status = &mut |text: &str| messages.push(text.to_owned());
    let outcome = run_resumable(
        &setup,
        (&mut SavedRounds::default(), &Caller::default()),
        &mut |_| rounds += 1,
        on_status,
        &mut |_, _| (),
    )
    .unwrap();
    assert_eq!(
        (rounds, outcome.round_millis.len()),
        (2, 2),
        "one statistics round and one training round"
    );
    let position_of = |text: &str| {
        messages
            .iter()
            .position(|line| line == text)
            .unwrap_or_else(|| panic!("{text}: {messages:?}"))
    };
    let order = [
        position_of("planning the job"),
        position_of("connecting agencies: 5 of 5"),
        position_of("agencies are checking the job: 1 of 5"),
        position_of("agencies are checking the job: 5 of 5"),
        position_of("agencies are agreeing on keys: 5 of 5"),
        position_of("agencies are computing the first round: 5 of 5"),
    ];
    assert!(order.is_sorted(), "{order:?}");
}
