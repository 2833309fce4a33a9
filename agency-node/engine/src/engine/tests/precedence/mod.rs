//! Tests of jobs that compete for a node's privacy budget or job slots. An older job preempts a younger one, unless the
//! younger job has begun its key agreement.

mod simulation;

use tributary_job::Job;
use tributary_wire::session::{FromNode, JobDecision, RefusalCode, ToNode};

use super::consent::{ConsentFixture, refusal_code_of};
use super::loading;
use super::several_jobs::send_job_end;
use crate::budget_ledger::{BudgetError, BudgetLedger, BudgetLimit};
use crate::engine::{Engine, StateChange, job_cost};
use crate::fixtures::{Federation, JOB, identity, now, policy};
use crate::policy::Policy;

/// A node's replies as job indices with refusal codes. `None` is an acceptance.
type Answers = Vec<(usize, Option<RefusalCode>)>;

const BUSY: Option<RefusalCode> = Some(RefusalCode::Busy);

/// Returns the smallest budget, in epsilon steps of 0.3, that fits `count` jobs like this one.
fn limit_for(job: &Job, count: usize) -> BudgetLimit {
    let cost = job_cost(job).unwrap().unwrap();
    let fits_all_jobs = |limit: &BudgetLimit| {
        let (mut ledger, at, key) = (BudgetLedger::replay(&[]).unwrap(), now().0, identity(1));
        ledger.register("d", *limit, &at, &key).unwrap();
        (0..count).all(|job| ledger.reserve("d", &job.to_string(), &cost, &at, &key).is_ok())
    };
    let limits = (1..70).filter_map(|step| BudgetLimit::new(f64::from(step) * 0.3, 1e-6));
    limits.into_iter().find(fits_all_jobs).unwrap()
}

/// Gives an agency a new budget ledger whose budget is `limit`, and replaces its policy with `policy`.
fn reset_agency(federation: &mut Federation, agency: usize, limit: BudgetLimit, policy: Policy) {
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let entry = ledger.register("d", limit, &now().0, &identity(agency as u8 + 1)).unwrap();
    federation.persisted[agency] = vec![StateChange::Ledger(entry)];
    federation.engines[agency] = Engine::new(federation.setup(agency), ledger);
    federation.engines[agency].set_policy(policy);
}

/// Returns `count` jobs that differ only in their nonce. The last one becomes the federation's current job, which is
/// the job that `ConsentFixture::approve` approves.
fn jobs(federation: &mut Federation, count: usize) -> Vec<Job> {
    let next = |number| {
        federation.change(|manifest| manifest.nonce = format!("{number:02}"));
        federation.job.clone()
    };
    (0..count).map(next).collect()
}

/// Returns three jobs, oldest first, and a federation whose first agency has a budget for `affordable_jobs` of them.
fn competing_jobs(affordable_jobs: usize) -> (Federation, Vec<Job>) {
    let mut federation = Federation::new(JOB);
    let jobs = jobs(&mut federation, 3);
    reset_agency(
        &mut federation,
        0,
        limit_for(&jobs[0], affordable_jobs),
        Policy { max_training_jobs: 3, ..policy() },
    );
    (federation, jobs)
}

/// Makes a job the federation's current job and offers it to the first agency. If `is_ranked`, the job's index is its
/// precedence rank; a lower rank means an older job.
fn offer(federation: &mut Federation, jobs: &[Job], index: usize, is_ranked: bool) -> Answers {
    federation.job = jobs[index].clone();
    let ToNode::JobOffer(mut offer) = federation.offer() else { panic!("no offer") };
    offer.rank = is_ranked.then_some(index as u64);
    answers(jobs, federation.deliver_frame(0, ToNode::JobOffer(offer)))
}

fn answers(jobs: &[Job], sent: Vec<FromNode>) -> Answers {
    let answer = |frame| {
        let FromNode::JobReply(reply) = frame else { panic!("an answer expected: {frame:?}") };
        let index = jobs.iter().position(|job| job.hash().0 == reply.job).unwrap();
        (index, (reply.answer != JobDecision::Accepted).then(|| refusal_code_of(&reply.answer)))
    };
    sent.into_iter().map(answer).collect()
}

#[test]
fn younger_job_is_preempted_and_accepted_again_later() {
    let (mut federation, jobs) = competing_jobs(1);
    assert_eq!(offer(&mut federation, &jobs, 1, true), [(1, None)]);
    assert_eq!(offer(&mut federation, &jobs, 0, true), [(1, BUSY), (0, None)]);
    assert_eq!(offer(&mut federation, &jobs, 1, true), [(1, BUSY)]);
    federation.restart(0);
    let engine = &federation.engines[0];
    let reserved: Vec<_> = engine.ledger().account("d").unwrap().open.keys().cloned().collect();
    assert_eq!((reserved, engine.training_jobs().len()), (vec![jobs[0].hash().to_string()], 1));
    send_job_end(&mut federation, &jobs[0]);
    assert_eq!(offer(&mut federation, &jobs, 1, true), [(1, None)]);
}

#[test]
fn only_the_youngest_job_is_preempted_if_that_is_enough() {
    let (mut federation, jobs) = competing_jobs(2);
    for index in [2, 1] {
        assert_eq!(offer(&mut federation, &jobs, index, true), [(index, None)]);
    }
    assert_eq!(offer(&mut federation, &jobs, 0, true), [(2, BUSY), (0, None)]);
}

#[test]
fn no_job_is_preempted_without_ranks_or_after_the_first_key_agreement() {
    let (mut federation, jobs) = competing_jobs(1);
    offer(&mut federation, &jobs, 1, false);
    assert_eq!(offer(&mut federation, &jobs, 0, false), [(0, BUSY)]);
    offer(&mut federation, &jobs, 1, true);
    let start = federation.epoch_start(1);
    assert_eq!(federation.deliver_message(0, &start).len(), 1);
    assert_eq!(offer(&mut federation, &jobs, 0, true), [(0, BUSY)]);
    // The node must remember the key agreement across a restart, or the aggregator could make the node take part twice
    // in the key agreement of the same key epoch.
    federation.restart(0);
    offer(&mut federation, &jobs, 1, true);
    assert_eq!(offer(&mut federation, &jobs, 0, true), [(0, BUSY)]);
}

#[test]
fn younger_job_is_preempted_only_once_the_older_one_is_approved() {
    let mut fixture = ConsentFixture::new();
    let jobs = jobs(&mut fixture.federation, 2);
    let policy = Policy { max_training_jobs: 2, ..fixture.policy() };
    reset_agency(&mut fixture.federation, 0, limit_for(&jobs[0], 1), policy);
    fixture.approve("2026-02-01T00:00:00Z");
    assert_eq!(offer(&mut fixture.federation, &jobs, 1, true), [(1, None)]);
    let replies = offer(&mut fixture.federation, &jobs, 0, true);
    assert_eq!(replies, [(0, Some(RefusalCode::NotApproved))]);
    assert_eq!(fixture.federation.reconsider(0), []);
    fixture.approve("2026-02-01T00:00:00Z");
    assert_eq!(answers(&jobs, fixture.federation.reconsider(0)), [(1, BUSY), (0, None)]);
}

#[test]
fn oldest_offers_stay_pending_and_the_rest_get_busy() {
    let (mut federation, jobs) = competing_jobs(1);
    // The default policy has one training slot. A missing policy file then makes the node defer offers.
    federation.engines[0].set_policy(policy());
    federation.engines[0].suspend("no policy at x");
    let deferred = Some(RefusalCode::NotApproved);
    assert_eq!(offer(&mut federation, &jobs, 1, true), [(1, deferred)]);
    assert_eq!(offer(&mut federation, &jobs, 0, true), [(0, deferred), (1, BUSY)]);
}

#[test]
fn an_approved_job_keeps_loading_its_model_while_an_older_one_waits_for_approval() {
    let (federation, finish_loading, _) = loading::with_slow_loading();
    let mut fixture = ConsentFixture { federation, ..ConsentFixture::new() };
    let jobs = jobs(&mut fixture.federation, 2);
    let policy = Policy { max_training_jobs: 1, ..fixture.policy() };
    fixture.federation.engines[0].set_policy(policy);
    fixture.approve("2026-02-01T00:00:00Z");
    let federation = &mut fixture.federation;
    assert_eq!(offer(federation, &jobs, 0, true), [(0, Some(RefusalCode::NotApproved))]);
    assert_eq!(offer(federation, &jobs, 1, true), []);
    finish_loading.send(()).unwrap();
    loading::wait_for_trainer(federation);
    assert_eq!(answers(&jobs, federation.reconsider(0)), [(1, None)]);
}

/// If the older job were only deferred as busy, it would keep its reservations at other nodes and block the younger job
/// there.
#[test]
fn job_over_budget_is_refused_regardless_of_younger_jobs() {
    let refusals = [false, true].map(|has_younger| {
        let (mut federation, mut jobs) = competing_jobs(1);
        federation.change(|manifest| manifest.spec.training.rounds = 60);
        jobs[0] = federation.job.clone();
        if has_younger {
            assert_eq!(offer(&mut federation, &jobs, 1, true), [(1, None)]);
        }
        offer(&mut federation, &jobs, 0, true)
    });
    assert_eq!(refusals, [[(0, Some(RefusalCode::BudgetSpent))]; 2]);
}

#[test]
fn reservation_with_a_charged_attempt_is_never_released() {
    let mut federation = Federation::new(JOB).accepted();
    let (job, epoch_facts) = (federation.job.hash().to_string(), federation.agree_keys(1));
    federation.attempt(0, &epoch_facts, tributary_secagg::NodeSet::full(5));
    let mut ledger = BudgetLedger::replay(&federation.ledger_entries(0)).unwrap();
    assert!(!ledger.is_unused(&job));
    assert_eq!(ledger.free_reservation(&job, &now().0, &identity(1)), Err(BudgetError::InUse(job)));
}
