//! Tests of concurrent training jobs at one node, which keep separate state and together respect the node's limits.

use std::collections::VecDeque;

use tributary_job::Job;
use tributary_secagg::{NodeSet, ServerMessage, ServerRound};
use tributary_wire::Text;
use tributary_wire::session::{
    FromNode, Hello, JobDecision, JobEnd, JobOffer, JobOutcome, RefusalCode, ToNode,
};

use crate::budget_ledger::{BudgetLedger, BudgetLimit};
use crate::engine::{Engine, job_cost};
use crate::fixtures::wire::charges;
use crate::fixtures::{
    Federation, JOB, identity, now, outgoing_messages, policy, stored_jobs, withdrawal,
};
use crate::policy::{EXAMPLE, Policy, resources};

/// Switches the federation to a copy of its job with another nonce, and returns the new job.
fn switch_to_new_job(federation: &mut Federation, nonce: &str) -> Job {
    federation.change(|manifest| manifest.nonce = nonce.into());
    federation.job.clone()
}

/// Returns a federation that has accepted two jobs, both named `toy`. The second is the federation's current job.
fn with_two_jobs() -> (Federation, [Job; 2]) {
    let mut federation = Federation::new(JOB).with_two_training_slots().accepted();
    let jobs = [federation.job.clone(), switch_to_new_job(&mut federation, "01")];
    (federation.accepted(), jobs)
}

fn two_job_policy() -> Policy {
    Policy { max_training_jobs: 2, ..policy() }
}

pub(super) fn send_job_end(federation: &mut Federation, job: &Job) {
    let (outcome, text) = (JobOutcome::Stopped, Text::clipped("enough"));
    let end = JobEnd { job: job.hash().0, outcome, text, certificate: None };
    federation.deliver_frame(0, ToNode::JobEnd(end));
}

fn refusal(answer: JobDecision) -> (RefusalCode, String) {
    let JobDecision::Refused { code, text, .. } = answer else { panic!("accepted") };
    (code, text.into_string())
}

fn hello(federation: &mut Federation) -> Hello {
    let FromNode::Hello(hello) = federation.engines[0].hello("test") else { panic!("no hello") };
    hello
}

/// Calls `reconsider` at the first agency. Returns, for each reply, the job's hash and whether the job is accepted.
fn reconsidered_replies(federation: &mut Federation) -> Vec<([u8; 32], bool)> {
    let answer = |frame| match frame {
        FromNode::JobReply(reply) => (reply.job, reply.answer == JobDecision::Accepted),
        other => panic!("an answer expected: {other:?}"),
    };
    federation.reconsider(0).into_iter().map(answer).collect()
}

/// The node has one slot.
#[test]
fn held_job_that_has_begun_lends_its_slot_and_gets_it_back() {
    let mut federation = Federation::new(JOB).accepted();
    let (held, facts) = (federation.job.clone(), federation.agree_keys(1));
    let ToNode::JobOffer(offer) = federation.offer() else { panic!("no offer") };
    let other = switch_to_new_job(&mut federation, "01");
    assert_eq!(refusal(federation.answer(0)).0, RefusalCode::Busy);

    let rank = Some(JobOffer::FIRST_HELD_RANK);
    federation.deliver_frame(0, ToNode::JobOffer(JobOffer { rank, ..offer }));
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    let loaded = |federation: &Federation| -> Vec<bool> {
        federation.engines[0].training_jobs().iter().map(|job| job.is_loaded()).collect()
    };
    assert_eq!(loaded(&federation), [false, true]);
    federation.job = held;
    assert_eq!(refusal(federation.answer(0)), (RefusalCode::Busy, "occupied by job toy".into()));

    send_job_end(&mut federation, &other);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    assert_eq!(loaded(&federation), [false]);
    let everybody = NodeSet::full(5);
    assert_eq!(federation.attempt(0, &facts, everybody.clone()).survivors(), Some(&everybody));
    assert_eq!(loaded(&federation), [true]);
}

#[test]
fn attempts_of_two_jobs_may_overlap_frame_by_frame() {
    let (mut federation, jobs) = with_two_jobs();
    let mut rounds = jobs.clone().map(|job| {
        federation.job = job.clone();
        let (epoch_facts, view) = (federation.agree_keys(1), federation.view(0));
        let opened = ServerRound::open(&federation.server(), &epoch_facts, view, NodeSet::full(5));
        let (server, out) = opened.unwrap();
        (job, server, VecDeque::from(outgoing_messages(out)))
    });
    while rounds.iter().any(|(_, _, queue)| !queue.is_empty()) {
        for (job, server, queue) in &mut rounds {
            let Some((node, message)) = queue.pop_front() else { continue };
            federation.job = job.clone();
            for answer in federation.deliver_message(usize::from(node.0), &message) {
                queue.extend(outgoing_messages(server.handle(node, answer).unwrap()));
            }
        }
    }
    assert!(rounds.iter().all(|(_, server, _)| server.survivors() == Some(&NodeSet::full(5))));
    assert_eq!(federation.reports, []);
    let charged: Vec<_> =
        charges(&federation.ledger_entries(0)).into_iter().map(|c| c.job).collect();
    assert_eq!(charged, jobs.map(|job| job.hash().to_string()));
}

#[test]
fn frame_sent_under_another_jobs_hash_is_rejected() {
    let (mut federation, [first, _]) = with_two_jobs();
    let second = std::mem::replace(&mut federation.job, first);
    let (epoch_facts, view) = (federation.agree_keys(1), federation.view(0));
    let (_, out) =
        ServerRound::open(&federation.server(), &epoch_facts, view, NodeSet::full(5)).unwrap();
    federation.job = second;
    federation.agree_keys(1);
    assert!(federation.deliver_message(0, &outgoing_messages(out).remove(0).1).is_empty());
    assert!(federation.reports.len() == 1 && !federation.engines[0].in_attempt());
}

#[test]
fn node_replies_busy_to_a_job_beyond_the_slot_limit_until_another_job_ends() {
    let (mut federation, [first, _]) = with_two_jobs();
    switch_to_new_job(&mut federation, "02");
    assert_eq!(
        refusal(federation.answer(0)),
        (RefusalCode::Busy, "occupied by job toy and toy".into())
    );
    send_job_end(&mut federation, &first);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    assert_eq!(Policy::parse(EXAMPLE).unwrap().max_training_jobs, 2);
    for out_of_range in [0, 17] {
        let error = Policy::parse(&format!("max_training_jobs = {out_of_range}\n{EXAMPLE}"))
            .unwrap_err()
            .to_string();
        assert!(error.contains("from 1 to 16"), "{error}");
    }
}

#[test]
fn memory_and_disk_limits_apply_to_the_total_of_all_accepted_jobs() {
    let job = Federation::new(JOB).job;
    let (memory, disk) =
        (resources::memory_mib(&job, 10, &two_job_policy()), resources::disk_mib(&job));
    for (resource, max_memory_mib, max_disk_mib) in
        [("memory", 2 * memory - 1, 2 * disk), ("disk", 2 * memory, 2 * disk - 1)]
    {
        let mut federation = Federation::new(JOB).accepted();
        federation.engines[0].set_policy(Policy {
            max_memory_mib,
            max_disk_mib,
            ..two_job_policy()
        });
        switch_to_new_job(&mut federation, "01");
        let (code, text) = refusal(federation.answer(0));
        assert!(code == RefusalCode::Busy && text.contains(resource), "{code}: {text}");
        let (max_memory_mib, max_disk_mib) = (2 * memory, 2 * disk);
        federation.engines[0].set_policy(Policy {
            max_memory_mib,
            max_disk_mib,
            ..two_job_policy()
        });
        assert_eq!(federation.answer(0), JobDecision::Accepted);
    }
}

#[test]
fn job_waits_for_budget_that_another_has_reserved() {
    let mut federation = Federation::new(JOB);
    let (first, cost) = (federation.job.clone(), job_cost(&federation.job).unwrap().unwrap());
    // Picks the smallest candidate budget that fits one such job, so that a second job does not fit.
    let limits = (1..200).filter_map(|tenths| BudgetLimit::new(f64::from(tenths) / 10.0, 1e-6));
    let limit = limits.step_by(3).find(|limit| limit.fits_job(&cost)).unwrap();
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    ledger.register("d", limit, &now().0, &identity(1)).unwrap();
    federation.engines[0] = Engine::new(federation.setup(0), ledger);
    let mut federation = federation.with_two_training_slots();
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    switch_to_new_job(&mut federation, "01");
    assert_eq!(refusal(federation.answer(0)), (RefusalCode::Busy, "occupied by job toy".into()));
    assert_eq!(federation.engines[0].ledger().account("d").unwrap().open.len(), 1);
    send_job_end(&mut federation, &first);
    assert_eq!(
        federation.answer(0),
        JobDecision::Accepted,
        "the first job ended without a charge, so its whole reservation must be free again"
    );
}

/// An offered job exceeds its dataset's budget, while the job in progress uses a different budget. The node
/// nevertheless replies `Busy` until the job in progress ends, so that the reply does not reveal which datasets share a
/// budget.
#[test]
fn budget_refusal_is_deferred_even_if_the_running_job_uses_another_budget() {
    let mut federation = Federation::new(JOB);
    let (first, mut ledger) =
        (federation.job.clone(), BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    ledger.register("e", BudgetLimit::new(0.01, 1e-6).unwrap(), &now().0, &identity(1)).unwrap();
    let mut setup = federation.setup(0);
    setup.policy = two_job_policy();
    setup.policy.datasets.push("e".into());
    setup.datasets.insert("e".into(), federation.setup(0).datasets.remove("d").unwrap());
    federation.engines[0] = Engine::new(setup, ledger);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    federation.change(|manifest| manifest.spec.dataset = "e".into());
    assert_eq!(refusal(federation.answer(0)), (RefusalCode::Busy, "occupied by job toy".into()));
    send_job_end(&mut federation, &first);
    assert_eq!(refusal(federation.answer(0)).0, RefusalCode::BudgetSpent);
}

#[test]
fn restart_resumes_both_jobs_and_hello_lists_the_most_recently_active_job_first() {
    let (mut federation, jobs) = with_two_jobs();
    let epoch_facts = [(0, 1), (1, 2)].map(|(job, epoch)| {
        federation.job = jobs[job].clone();
        federation.agree_keys(epoch)
    });
    assert_eq!(hello(&mut federation).training_jobs, 2);
    // Restart under a policy that now allows only one job. Both accepted jobs still continue. The less recently active
    // one also appears in `waiting_jobs`, so that the aggregator tells the node if that job has ended.
    federation.restart(0);
    for (running_job, other) in [(0, 1), (1, 0)] {
        federation.job = jobs[running_job].clone();
        let server = federation.attempt(0, &epoch_facts[running_job], NodeSet::full(5));
        assert_eq!(server.survivors(), Some(&NodeSet::full(5)));
        let hello = hello(&mut federation);
        let resume_points =
            hello.resume.iter().chain(&hello.other_jobs).map(|job| (job.job, job.epoch));
        let expected = [running_job, other].map(|job| (jobs[job].hash().0, Some(job as u32 + 1)));
        assert_eq!(resume_points.collect::<Vec<_>>(), expected);
        assert_eq!((hello.training_jobs, hello.waiting_jobs), (1, vec![jobs[other].hash().0]));
    }
}

#[test]
fn unresumable_job_does_not_block_a_resumed_one() {
    let (mut federation, _) = with_two_jobs();
    let mut stored = stored_jobs(&federation.persisted[0]);
    stored.sort_by_key(|job| job.hash() == federation.job.hash().0);
    // Corrupt the stored key epoch (pairwise keys) of the first job, so that it cannot be resumed.
    stored[0].epoch = Some(vec![1, 2, 3]);
    let mut engine = Engine::new(
        federation.setup(0),
        BudgetLedger::replay(&federation.ledger_entries(0)).unwrap(),
    );
    assert!(engine.resume(&stored[0]).is_err() && engine.resume(&stored[1]).is_ok());
    federation.engines[0] = engine;
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    assert_eq!(hello(&mut federation).waiting_jobs, [stored[0].hash()]);
}

#[test]
fn suspension_and_withdrawal_stop_every_affected_job() {
    let (mut federation, jobs) = with_two_jobs();
    let expected_replies =
        |is_accepted| jobs.iter().map(|job| (job.hash().0, is_accepted)).collect::<Vec<_>>();
    federation.engines[0].suspend("no policy at x");
    assert_eq!(reconsidered_replies(&mut federation), expected_replies(false));
    federation.engines[0].set_policy(two_job_policy());
    assert_eq!(reconsidered_replies(&mut federation), expected_replies(true));
    federation.engines[0].set_withdrawals(vec![withdrawal("d")]);
    assert_eq!(reconsidered_replies(&mut federation), expected_replies(false));
    let engine = &federation.engines[0];
    assert!(engine.job().is_none() && engine.ledger().account("d").unwrap().open.is_empty());
}

#[test]
fn pending_and_accepted_offers_are_limited_by_slots() {
    for (slots, is_second_accepted) in [(2, true), (1, false)] {
        let mut federation = Federation::new(JOB).with_two_training_slots();
        federation.engines[0].suspend("no policy at x");
        // The suspended node has two slots, so it keeps only the two newest of these three offers pending.
        let jobs = ["01", "02", "03"].map(|nonce| {
            let job = switch_to_new_job(&mut federation, nonce);
            assert_eq!(refusal(federation.answer(0)).0, RefusalCode::NotApproved);
            job.hash().0
        });
        federation.engines[0].set_policy(Policy { max_training_jobs: slots, ..policy() });
        assert_eq!(
            reconsidered_replies(&mut federation),
            [(jobs[1], true), (jobs[2], is_second_accepted)]
        );
    }
}

#[test]
fn reconnect_during_an_attempt_is_allowed_only_while_the_vector_awaits_upload() {
    let (mut federation, _) = with_two_jobs();
    assert!(federation.engines[0].may_reconnect(true), "idle jobs allow a reconnection");
    let (epoch_facts, view) = (federation.agree_keys(1), federation.view(0));
    assert!(
        !federation.engines[0].may_reconnect(false),
        "the start of an attempt may be in transit"
    );
    let opened = ServerRound::open(&federation.server(), &epoch_facts, view, NodeSet::full(5));
    let (mut server, out) = opened.unwrap();
    let (mut queue, mut reconnect_opportunities) = (VecDeque::from(outgoing_messages(out)), 0);
    while let Some((node, message)) = queue.pop_front() {
        for answer in federation.deliver_message(usize::from(node.0), &message) {
            queue.extend(outgoing_messages(server.handle(node, answer).unwrap()));
        }
        if node.0 == 0 && federation.engines[0].may_reconnect(true) {
            assert!(matches!(message, ServerMessage::UploadGrant(_)));
            assert!(hello(&mut federation).resume.unwrap().attempt.is_some());
            reconnect_opportunities += 1;
        }
    }
    assert_eq!((reconnect_opportunities, server.survivors()), (1, Some(&NodeSet::full(5))));
}

#[test]
fn external_ledger_is_applied_only_if_it_extends_the_current_one() {
    let (mut federation, _) = with_two_jobs();
    let mut entries = federation.ledger_entries(0);
    let limit = BudgetLimit::new(1.0, 1e-6).unwrap();
    let register = |entries: &[_]| {
        BudgetLedger::replay(entries).unwrap().register("e", limit, &now().0, &identity(1)).unwrap()
    };
    let engine = &mut federation.engines[0];
    let mut diverged_entries = entries[..2].to_vec();
    assert!(
        engine.apply_external_changes(&diverged_entries, Default::default()).is_err(),
        "a shorter ledger must be rejected"
    );
    diverged_entries.push(register(&diverged_entries));
    assert!(
        engine.apply_external_changes(&diverged_entries, Default::default()).is_err(),
        "a ledger of the same length with a different last entry must be rejected"
    );
    entries.push(register(&entries));
    engine.apply_external_changes(&entries, Default::default()).unwrap();
    assert!(engine.ledger().account("e").is_some() && engine.training_jobs().len() == 2);
}
