//! Crashes a simulated node at every write step (a stage of a disk write, such as the sync) and drops its unsynced
//! data. The node must never have sent a vector whose privacy budget charge is missing from its disk.

use std::collections::BTreeSet;

use proptest::prelude::*;
use tributary_secagg::{EpochFacts, NodeSet};
use tributary_wire::Text;
use tributary_wire::session::{JobEnd, JobOutcome, ToNode};

use super::disk::{Disk, Machine, daemon_driver, send_first_driver};
use crate::budget_ledger::BudgetLedger;
use crate::fixtures::queries::replace_with_query;
use crate::fixtures::wire::{charges, sent_attempts};

impl Machine {
    /// Offers the current job to all five nodes.
    fn offer(&mut self) {
        for i in 0..5 {
            let offer = self.federation.offer();
            self.federation.deliver_frame(i, offer);
        }
    }

    /// Runs an attempt with all five nodes, unless key agreement failed (`epoch_facts` is `None`).
    fn attempt(&mut self, attempt: u16, epoch_facts: Option<&EpochFacts>) {
        if let Some(epoch_facts) = epoch_facts {
            self.federation.attempt(attempt, epoch_facts, NodeSet::full(5));
        }
    }

    /// Ends the current job at node 0, the only node that runs on the simulated disk.
    fn end(&mut self) {
        let end = ToNode::JobEnd(JobEnd {
            job: self.federation.job.hash().0,
            outcome: JobOutcome::Stopped,
            text: Text::clipped("enough"),
            certificate: None,
        });
        self.federation.deliver_frame(0, end);
    }

    /// Runs three attempts of the statistics round, with a new key epoch for the last, restarting the node after a
    /// crash. Returns whether the node crashed.
    fn run_scenario(&mut self) -> bool {
        let mut crashed = false;
        self.offer();
        if self.restart_if_crashed() {
            crashed = true;
            self.offer();
        }
        let epoch_facts = self.federation.try_agree_keys(1);
        crashed |= self.restart_if_crashed();
        for attempt in 0..2 {
            self.attempt(attempt, epoch_facts.as_ref());
            crashed |= self.restart_if_crashed();
        }
        let epoch_facts = self.federation.try_agree_keys(2);
        crashed |= self.restart_if_crashed();
        self.attempt(2, epoch_facts.as_ref());
        crashed |= self.restart_if_crashed();
        self.end();
        crashed | self.restart_if_crashed()
    }
}

/// Asserts that every sent vector has a charge, every attempt that the ledger marks as sent was fully uploaded, and the
/// ledger passes the startup check.
fn assert_ledger_invariants(disk: &Disk) {
    assert_eq!(disk.uncharged_frames, Vec::<String>::new());
    let ledger = disk.ledger_entries();
    disk.check(&ledger).unwrap();
    let status = BudgetLedger::replay(&ledger).unwrap().status("d").unwrap();
    assert!(status.committed <= status.limit);
    let charges = charges(&ledger);
    let charged: BTreeSet<_> = charges.iter().map(|charge| &charge.ctx).collect();
    let sent: BTreeSet<_> = disk.sent_vectors.iter().map(|(context, _)| context).collect();
    assert!(sent.is_subset(&charged), "{sent:?} {charged:?}");
    assert!(sent.len() <= charges.len());
    let complete_uploads: BTreeSet<_> =
        disk.sent_vectors.iter().filter_map(|(_, vector_hash)| vector_hash.as_ref()).collect();
    for round_and_attempt in sent_attempts(&ledger) {
        let charge = charges.iter().find(|c| (c.round, c.attempt) == round_and_attempt).unwrap();
        assert!(
            complete_uploads.contains(&charge.payload),
            "{round_and_attempt:?} is marked as sent but was not sent"
        );
    }
}

#[test]
fn everything_sent_is_charged_after_a_crash_at_any_step() {
    let mut uncrashed = Machine::with_driver(None, daemon_driver);
    assert!(!uncrashed.run_scenario());
    let (steps, sent) = {
        let disk = uncrashed.disk.0.lock().unwrap();
        assert_ledger_invariants(&disk);
        assert_eq!(charges(&disk.ledger_entries()).len(), 3);
        assert_eq!(sent_attempts(&disk.ledger_entries()), [(0, 0), (0, 1), (0, 2)]);
        (disk.steps, disk.sent_vectors.len())
    };
    // These loose lower bounds ensure that the loop below has enough crash points and uploads to test.
    assert!(steps > 40 && sent >= 6, "{steps} steps, {sent} messages");
    let mut unmarked_charges = 0;
    for step in 0..steps {
        let mut machine = Machine::new(Some(step));
        assert!(machine.run_scenario(), "step {step} is never reached");
        let disk = machine.disk.0.lock().unwrap();
        assert_ledger_invariants(&disk);
        let ledger = disk.ledger_entries();
        unmarked_charges += charges(&ledger).len() - sent_attempts(&ledger).len();
    }
    assert!(unmarked_charges > 0, "no crash occurred between a charge and its sent marker");
}

#[test]
fn attempt_takes_two_transactions_and_defers_its_sent_marker() {
    let mut machine = Machine::new(None);
    machine.offer();
    let epoch_facts = machine.federation.agree_keys(1);
    let before = machine.disk.0.lock().unwrap().transactions;
    for attempt in 0..3 {
        machine.attempt(attempt, Some(&epoch_facts));
        // The sent marker, a ledger entry that confirms an upload, becomes durable only with the next transaction, so
        // the latest attempt has none yet.
        let (disk, completed_attempts) = (machine.disk.0.lock().unwrap(), usize::from(attempt) + 1);
        assert_eq!(disk.transactions - before, 2 * completed_attempts);
        assert_eq!(
            (charges(&disk.ledger_entries()).len(), sent_attempts(&disk.ledger_entries()).len()),
            (completed_attempts, completed_attempts - 1)
        );
    }
}

/// Runs a query beside a training job, crashing at the query's write step `crash_step`, and returns the number of write
/// steps that the query performed. Asserts that the query's charges remain, the rest of its reservation is freed, and
/// the training job is unaffected.
fn query_with_crash(crash_step: Option<usize>) -> usize {
    let mut machine = Machine::new(None);
    machine.offer();
    let epoch_facts = machine.federation.agree_keys(1);
    let training = machine.federation.job.clone();
    let (before, training_commitment) = {
        let mut disk = machine.disk.0.lock().unwrap();
        disk.crash_step = crash_step.map(|step| disk.steps + step);
        (
            disk.steps,
            BudgetLedger::replay(&disk.ledger_entries()).unwrap().status("d").unwrap().committed,
        )
    };
    machine.federation.change(replace_with_query);
    machine.offer();
    let query_facts = machine.federation.try_agree_keys(1);
    machine.attempt(0, query_facts.as_ref());
    machine.end();
    let steps = machine.disk.0.lock().unwrap().steps - before;
    assert_eq!(machine.restart_if_crashed(), crash_step.is_some());
    // The restarted node has resumed the query, so the aggregator reports its end again.
    machine.end();
    {
        let disk = machine.disk.0.lock().unwrap();
        assert_ledger_invariants(&disk);
        let ledger = BudgetLedger::replay(&disk.ledger_entries()).unwrap();
        let open: Vec<&String> = ledger.account("d").unwrap().open.keys().collect();
        assert_eq!(open, [&training.hash().to_string()]);
        let has_charged = !charges(&disk.ledger_entries()).is_empty();
        assert_eq!(ledger.status("d").unwrap().committed > training_commitment, has_charged);
    }
    machine.federation.job = training.clone();
    machine.attempt(0, Some(&epoch_facts));
    let charged = charges(&machine.disk.0.lock().unwrap().ledger_entries());
    assert_eq!(charged.last().unwrap().job, training.hash().to_string());
    steps
}

#[test]
fn crashed_query_keeps_its_charges_and_frees_its_reservation() {
    let steps = query_with_crash(None);
    assert!(steps > 20, "{steps}");
    for step in 0..steps {
        query_with_crash(Some(step));
    }
}

/// Interleaves two training jobs, crashing at the write step `crash_step` of their first attempts, and returns the
/// number of write steps that those attempts performed. Asserts that both jobs resume, each with its own charges.
fn two_jobs_with_crash(crash_step: Option<usize>) -> usize {
    let Machine { federation, disk } = Machine::new(None);
    let mut machine = Machine { federation: federation.with_two_training_slots(), disk };
    let jobs = ["00", "01"].map(|nonce| {
        machine.federation.change(|manifest| manifest.nonce = nonce.into());
        machine.offer();
        (machine.federation.job.clone(), machine.federation.agree_keys(1))
    });
    let attempt_both_jobs = |machine: &mut Machine, attempt| {
        for (job, epoch_facts) in &jobs {
            machine.federation.job = job.clone();
            machine.attempt(attempt, Some(epoch_facts));
        }
    };
    let before = {
        let mut disk = machine.disk.0.lock().unwrap();
        disk.crash_step = crash_step.map(|step| disk.steps + step);
        disk.steps
    };
    attempt_both_jobs(&mut machine, 0);
    let steps = machine.disk.0.lock().unwrap().steps - before;
    assert_eq!(machine.restart_if_crashed(), crash_step.is_some());
    attempt_both_jobs(&mut machine, 1);
    let disk = machine.disk.0.lock().unwrap();
    assert_eq!(disk.uncharged_frames, Vec::<String>::new());
    let ledger = disk.ledger_entries();
    disk.check(&ledger).unwrap();
    assert_eq!(BudgetLedger::replay(&ledger).unwrap().account("d").unwrap().open.len(), 2);
    let charged = charges(&ledger);
    let retried_jobs =
        charged.iter().filter(|charge| charge.attempt == 1).map(|charge| charge.job.clone());
    assert_eq!(retried_jobs.collect::<Vec<_>>(), jobs.map(|(job, _)| job.hash().to_string()));
    assert!(disk.sent_vectors.iter().all(|(context, _)| charged.iter().any(|c| c.ctx == *context)));
    steps
}

#[test]
fn two_jobs_go_on_after_a_crash_at_any_step_of_either() {
    let steps = two_jobs_with_crash(None);
    assert!(steps >= 16, "{steps}");
    for step in 0..steps {
        two_jobs_with_crash(Some(step));
    }
}

#[test]
fn sending_before_persisting_is_detected() {
    let mut machine = Machine::with_driver(None, send_first_driver);
    machine.run_scenario();
    assert!(!machine.disk.0.lock().unwrap().uncharged_frames.is_empty());
}

#[test]
fn interrupted_upload_is_charged_but_not_marked_as_sent() {
    let mut machine = Machine::new(None);
    machine.offer();
    let epoch_facts = machine.federation.agree_keys(1);
    machine.disk.0.lock().unwrap().drops_next_upload = true;
    machine.attempt(0, Some(&epoch_facts));
    {
        let disk = machine.disk.0.lock().unwrap();
        assert_eq!(
            (charges(&disk.ledger_entries()).len(), sent_attempts(&disk.ledger_entries()).len()),
            (1, 0)
        );
        assert!(disk.sent_vectors.is_empty());
    }
    // The next attempt has a new vector and a new charge. The interrupted attempt's charge is not refunded.
    machine.federation.engines[0].hello("again");
    machine.attempt(1, Some(&epoch_facts));
    machine.end();
    let disk = machine.disk.0.lock().unwrap();
    assert_eq!(charges(&disk.ledger_entries()).len(), 2);
    assert_eq!(sent_attempts(&disk.ledger_entries()), [(0, 1)]);
    assert_ledger_invariants(&disk);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    /// Applies a random sequence of job offers, key agreements, attempts, disconnections, crashes, restores of older
    /// databases and job ends.
    #[test]
    fn everything_sent_is_charged_after_any_event_sequence(
        // Each event has a kind and a number: the write steps until a crash, or the ledger length of a backup.
        events in proptest::collection::vec((0u8..12, 0usize..40), 4..14),
    ) {
        let mut machine = Machine::new(None);
        machine.offer();
        let (mut epoch, mut attempt) = (1, 0);
        let mut facts = machine.federation.try_agree_keys(epoch);
        let mut highest_spent: f64 = 0.0;
        for (event_kind, number) in events {
            match event_kind {
                0 => machine.offer(),
                1 => {
                    epoch += 1;
                    facts = machine.federation.try_agree_keys(epoch);
                }
                2..=5 => {
                    machine.attempt(attempt, facts.as_ref());
                    attempt += 1;
                }
                // Repeat the previous attempt number.
                6 => machine.attempt(attempt.saturating_sub(1), facts.as_ref()),
                // Start a new session, as after a lost connection.
                7 => drop(machine.federation.engines[0].hello("cut")),
                8 => machine.disk.0.lock().unwrap().drops_next_upload = true,
                9 => {
                    let mut disk = machine.disk.0.lock().unwrap();
                    disk.crash_step = Some(disk.steps + number);
                }
                10 => {
                    // A restored backup must be up to date, or the node refuses to start.
                    let disk = machine.disk.0.lock().unwrap();
                    let ledger = disk.ledger_entries();
                    let older = &ledger[..number.min(ledger.len())];
                    let head_length = disk.head.clone().unwrap().length as usize;
                    prop_assert_eq!(disk.check(older).is_ok(), older.len() >= head_length);
                }
                _ => machine.end(),
            }
            machine.restart_if_crashed();
            let disk = machine.disk.0.lock().unwrap();
            assert_ledger_invariants(&disk);
            // No charge is ever refunded, after any number of crashes.
            let spent = BudgetLedger::replay(&disk.ledger_entries()).unwrap().status("d").unwrap().spent;
            prop_assert!(spent >= highest_spent);
            highest_spent = spent;
        }
    }
}
