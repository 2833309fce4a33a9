//! Tests that a query and a concurrent training job do not affect each other.

use tributary_job::Job;
use tributary_secagg::NodeSet;
use tributary_wire::Text;
use tributary_wire::session::{
    FromNode, Hello, JobDecision, JobEnd, JobOutcome, JobReply, RefusalCode, ToNode,
};

use crate::audit::Event;
use crate::engine::Now;
use crate::engine::admission::rate_limit::MAX_UNCHARGED_BYTES_PER_HOUR;
use crate::fixtures::queries::replace_with_query;
use crate::fixtures::wire::charges;
use crate::fixtures::{Federation, JOB, policy};

/// Creates a federation that has accepted a training job and a query. Its `job` field is the query, and the training
/// job is returned separately.
fn with_training_and_query() -> (Federation, Job) {
    let mut federation = Federation::new(JOB).accepted();
    let training_job = federation.job.clone();
    federation.change(replace_with_query);
    (federation.accepted(), training_job)
}

fn send_job_end(federation: &mut Federation, i: usize) {
    let (outcome, text) = (JobOutcome::Stopped, Text::clipped("enough"));
    let end = JobEnd { job: federation.job.hash().0, outcome, text, certificate: None };
    federation.deliver_frame(i, ToNode::JobEnd(end));
}

fn refusal_code_of(answer: JobDecision) -> Option<RefusalCode> {
    match answer {
        JobDecision::Refused { code, .. } => Some(code),
        JobDecision::Accepted => None,
    }
}

fn hello(federation: &mut Federation) -> Hello {
    let FromNode::Hello(hello) = federation.engines[0].hello("test") else { panic!("no hello") };
    hello
}

#[test]
fn training_keeps_its_key_epoch_and_attempt_numbering_across_a_query() {
    let (mut federation, training_job) = with_training_and_query();
    let query_job = std::mem::replace(&mut federation.job, training_job.clone());
    let (full_cohort, epoch_facts) = (NodeSet::full(5), federation.agree_keys(1));
    federation.attempt(0, &epoch_facts, full_cohort.clone());
    federation.job = query_job.clone();
    let query_epoch = federation.agree_keys(1);
    let server = federation.attempt(0, &query_epoch, full_cohort.clone());
    assert_eq!(server.survivors(), Some(&full_cohort));
    send_job_end(&mut federation, 0);
    assert!(federation.engines[0].jobs.query.is_none());
    federation.job = training_job.clone();
    let server = federation.attempt(1, &epoch_facts, full_cohort.clone());
    assert_eq!(server.survivors(), Some(&full_cohort));
    assert_eq!(federation.reports, [], "{:?}", federation.notes);
    let charged = charges(&federation.ledger_entries(0))
        .into_iter()
        .map(|charge| (charge.job, charge.attempt));
    let [training_job, query_job] = [training_job, query_job].map(|job| job.hash().to_string());
    assert_eq!(
        charged.collect::<Vec<_>>(),
        [(training_job.clone(), 0), (query_job, 0), (training_job, 1)]
    );
}

/// Each job needs a little over 256 MiB, and the policy allows 8 GiB.
#[test]
fn jobs_share_the_memory_of_the_machine_whatever_the_policy_allows() {
    let (busy, too_large) = (Some(RefusalCode::Busy), Some(RefusalCode::PolicyOperation));
    for (machine_mib, expected) in [(300, [too_large; 2]), (600, [None, busy]), (700, [None; 2])] {
        let mut federation = Federation::new(JOB);
        let engine = &mut federation.engines[0];
        engine.setup.policy = policy().within_memory(Some(machine_mib));
        // The limit outlasts a change of the policy file.
        engine.set_policy(policy());
        let training = refusal_code_of(federation.answer(0));
        federation.change(replace_with_query);
        assert_eq!(
            [training, refusal_code_of(federation.answer(0))],
            expected,
            "{machine_mib} MiB"
        );
    }
}

#[test]
fn ledger_holds_training_and_query_reservations_together() {
    let mut federation = Federation::new(JOB).accepted();
    let committed = |federation: &Federation| {
        let ledger = federation.engines[0].ledger();
        (ledger.account("d").unwrap().open.len(), ledger.status("d").unwrap().committed)
    };
    let (open_jobs, training_only) = committed(&federation);
    assert_eq!(open_jobs, 1);
    federation.change(replace_with_query);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    let (open_jobs, with_query) = committed(&federation);
    assert!(open_jobs == 2 && with_query > training_only, "{with_query} {training_only}");
    send_job_end(&mut federation, 0);
    let (open_jobs, after) = committed(&federation);
    assert!(open_jobs == 1 && after < with_query, "{with_query} {after}");
}

/// Runs an attempt of the accepted query without certifying it, so that the query keeps occupying the query slot.
fn start_query_attempt(federation: &mut Federation) {
    let epoch_facts = federation.agree_keys(1);
    federation.attempt(0, &epoch_facts, NodeSet::full(5));
    assert!(federation.engines[0].is_answering_query());
}

/// Changing a manifest's nonce makes a new job with the same settings.
#[test]
fn node_is_busy_only_if_the_slot_for_that_kind_of_job_is_taken() {
    let (mut federation, training_job) = with_training_and_query();
    start_query_attempt(&mut federation);
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(
        refusal_code_of(federation.answer(0)),
        Some(RefusalCode::Busy),
        "a second query must wait"
    );
    let second_query = std::mem::replace(&mut federation.job, training_job);
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(
        refusal_code_of(federation.answer(0)),
        Some(RefusalCode::Busy),
        "a second training job must wait"
    );
    // Ending the first training job (nonce `00`) does not free the query slot.
    federation.change(|manifest| manifest.nonce = "00".into());
    send_job_end(&mut federation, 0);
    assert!(federation.engines[0].job().is_none() && federation.engines[0].jobs.query.is_some());
    federation.job = second_query;
    assert_eq!(refusal_code_of(federation.answer(0)), Some(RefusalCode::Busy));
}

/// The first query is postponed: the nodes have accepted it, but a second query runs before it.
#[test]
fn postponed_query_can_end_while_another_is_running() {
    let (mut federation, training_job) = with_training_and_query();
    let first = federation.job.clone();
    federation.change(|manifest| manifest.nonce = "01".into());
    let mut federation = federation.accepted();
    start_query_attempt(&mut federation);
    let second = std::mem::replace(&mut federation.job, first.clone());
    assert_eq!(
        federation.answer(0),
        JobDecision::Accepted,
        "the postponed query is still accepted"
    );
    let hello = hello(&mut federation);
    assert_eq!(hello.resume.unwrap().job, training_job.hash().0);
    assert_eq!(hello.waiting_jobs, [second.hash().0, first.hash().0]);
    send_job_end(&mut federation, 1);
    let engine = &federation.engines[1];
    assert!(engine.ledger().is_closed(&first.hash().to_string()));
    assert_eq!(engine.ledger().account("d").unwrap().open.len(), 2);
    assert!(engine.is_answering_query());
}

#[test]
fn query_that_cannot_resume_ends_and_leaves_the_training_job_running() {
    let (mut federation, training_job) = with_training_and_query();
    let query_job = std::mem::replace(&mut federation.job, training_job.clone());
    let epoch_facts = federation.agree_keys(1);
    federation.restart(0);
    assert!(federation.engines[0].jobs.query.is_some());
    // The training job has been restored when the table becomes unreadable.
    federation.engines[0] = federation.rebuild_engine(0, &federation.persisted[0]);
    let version = federation.versions[0].clone();
    *version.lock().unwrap() = Err("the drive is not mounted".to_owned());
    federation.resume_queries(0);
    assert_eq!(federation.engines[0].blocked_jobs().len(), 1);
    *version.lock().unwrap() = Ok("v1".to_owned());
    federation.reconsider(0);
    assert!(federation.engines[0].jobs.query.as_ref().unwrap().is_loaded());
    // The query has waited for its table, but does not wait for a missing column.
    federation.engines[0] = federation.rebuild_engine(0, &federation.persisted[0]);
    federation.change_table(0, "other\n1\n");
    let datasets = federation.setup(0).datasets;
    federation.engines[0].replace_datasets(datasets);
    federation.resume_queries(0);
    let engine = &federation.engines[0];
    assert!(engine.job().is_some() && engine.jobs.query.is_none());
    assert!(engine.ledger().is_closed(&query_job.hash().to_string()));
    assert!(!engine.ledger().is_closed(&training_job.hash().to_string()));
    let full_cohort = NodeSet::full(5);
    let server = federation.attempt(0, &epoch_facts, full_cohort.clone());
    assert_eq!(server.survivors(), Some(&full_cohort));
    federation.job = query_job;
    assert_eq!(
        refusal_code_of(federation.answer(0)),
        Some(RefusalCode::Unsupported),
        "an ended query is never accepted again"
    );
}

#[test]
fn hello_lists_the_training_job_and_the_query() {
    let (mut federation, training_job) = with_training_and_query();
    let query_job = std::mem::replace(&mut federation.job, training_job.clone());
    federation.agree_keys(1);
    let hello = hello(&mut federation);
    let resume = hello.resume.unwrap();
    assert_eq!((resume.job, resume.epoch), (training_job.hash().0, Some(1)));
    assert_eq!(hello.waiting_jobs, [query_job.hash().0]);
    // Once the training job ends, the hello frame names the query as the job to resume.
    send_job_end(&mut federation, 0);
    let hello = self::hello(&mut federation);
    assert_eq!(hello.resume.unwrap().job, query_job.hash().0);
    assert!(hello.waiting_jobs.is_empty());
}

#[test]
fn training_job_and_query_each_pause_and_resume() {
    let (mut federation, training_job) = with_training_and_query();
    let query_job = federation.job.hash().0;
    let replies = |sent: Vec<FromNode>| {
        let answer = |frame| match frame {
            FromNode::JobReply(JobReply { job, answer, .. }) => (job, refusal_code_of(answer)),
            other => panic!("expected a job reply: {other:?}"),
        };
        sent.into_iter().map(answer).collect::<Vec<_>>()
    };
    let expected_replies = |code| [(training_job.hash().0, code), (query_job, code)];
    federation.engines[0].suspend("no policy at x");
    assert_eq!(replies(federation.reconsider(0)), expected_replies(Some(RefusalCode::NotApproved)));
    assert!(federation.reconsider(0).is_empty(), "the deferral is sent only once");
    federation.engines[0].set_policy(policy());
    assert_eq!(replies(federation.reconsider(0)), expected_replies(None));
}

#[test]
fn jobs_that_end_uncharged_are_rate_limited() {
    // The hourly limit on jobs that end without a charge applies to queries and training jobs alike.
    for is_training_job in [false, true] {
        let mut federation = Federation::new(JOB);
        // The limit counts the bytes that such jobs leave on disk. Start one byte below it, so that one more job
        // exceeds it.
        let now = federation.time.clone();
        federation.engines[0]
            .offer_limiter
            .record_uncharged_job(&now, MAX_UNCHARGED_BYTES_PER_HOUR - 1);
        if !is_training_job {
            federation.change(replace_with_query);
        }
        assert_eq!(federation.answer(0), JobDecision::Accepted);
        send_job_end(&mut federation, 0);
        federation.change(|manifest| manifest.nonce = "01".into());
        assert_eq!(refusal_code_of(federation.answer(0)), Some(RefusalCode::Busy));
        // One hour later, the byte count is reset.
        federation.time = Now("2026-01-01T01:00:00Z".into());
        assert_eq!(federation.answer(0), JobDecision::Accepted);
    }
}

#[test]
fn auto_accepted_query_has_a_single_audit_event() {
    let mut federation = Federation::new(JOB);
    federation.change(replace_with_query);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    let [(0, Event::JobAccepted { .. })] = &federation.audits[..] else {
        panic!("{:?}", federation.audits)
    };
    let mut federation = federation.accepted();
    start_query_attempt(&mut federation);
    // A refused query, in contrast, has two audit events.
    federation.audits.clear();
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(refusal_code_of(federation.answer(0)), Some(RefusalCode::Busy));
    let [(0, Event::OfferSeen { .. }), (0, Event::JobRefused { .. })] = &federation.audits[..]
    else {
        panic!("{:?}", federation.audits)
    };
}
