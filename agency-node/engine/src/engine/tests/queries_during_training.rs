//! Tests that a query and a concurrent training job do not affect each other.

use tributary_job::Job;
use tributary_secagg::NodeSet;
use tributary_wire::Text;
use tributary_wire::session::{
    FromNode, Hello, JobAnswer, JobEnd, JobOutcome, JobReply, RefusalCode, ToNode,
};

use crate::audit::Event;
use crate::engine::Now;
use crate::engine::admission::rate_limit::MAX_UNCHARGED_BYTES_PER_HOUR;
use crate::fixtures::questions::ask;
use crate::fixtures::wire::charges;
use crate::fixtures::{Federation, JOB, policy};

/// Returns a federation that has accepted a training job and a query, together with the training job.
fn both() -> (Federation, Job) {
    let mut federation = Federation::new(JOB).accepted();
    let long = federation.job.clone();
    federation.change(ask);
    (federation.accepted(), long)
}

fn end(federation: &mut Federation, i: usize) {
    let (outcome, text) = (JobOutcome::Stopped, Text::clipped("enough"));
    let end = JobEnd { job: federation.job.hash().0, outcome, text, certificate: None };
    federation.give(i, ToNode::JobEnd(end));
}

fn code(answer: JobAnswer) -> Option<RefusalCode> {
    match answer {
        JobAnswer::Refused { code, .. } => Some(code),
        JobAnswer::Accepted => None,
    }
}

fn hello(federation: &mut Federation) -> Hello {
    let FromNode::Hello(hello) = federation.engines[0].hello("test") else { panic!("no hello") };
    hello
}

#[test]
fn training_goes_on_after_a_question_with_its_keys_and_attempts() {
    let (mut federation, long) = both();
    let short = std::mem::replace(&mut federation.job, long.clone());
    let (everybody, facts) = (NodeSet::full(5), federation.agree(1));
    federation.attempt(0, &facts, everybody.clone());
    federation.job = short.clone();
    let own = federation.agree(1);
    let server = federation.attempt(0, &own, everybody.clone());
    assert_eq!(server.survivors(), Some(&everybody));
    end(&mut federation, 0);
    assert!(federation.engines[0].jobs.query.is_none());
    federation.job = long.clone();
    let server = federation.attempt(1, &facts, everybody.clone());
    assert_eq!(server.survivors(), Some(&everybody));
    assert_eq!(federation.reports, [], "{:?}", federation.notes);
    let charged = charges(&federation.ledger_entries(0))
        .into_iter()
        .map(|charge| (charge.job, charge.attempt));
    let [long, short] = [long, short].map(|job| job.hash().to_string());
    assert_eq!(charged.collect::<Vec<_>>(), [(long.clone(), 0), (short, 0), (long, 1)]);
}

#[test]
fn the_book_knows_both_reservations_at_once() {
    let mut federation = Federation::new(JOB).accepted();
    let committed = |federation: &Federation| {
        let book = federation.engines[0].ledger();
        (book.account("d").unwrap().open.len(), book.status("d").unwrap().committed)
    };
    let (open, alone) = committed(&federation);
    assert_eq!(open, 1);
    federation.change(ask);
    assert_eq!(federation.answer(0), JobAnswer::Accepted);
    let (open, with_question) = committed(&federation);
    assert!(open == 2 && with_question > alone, "{with_question} {alone}");
    end(&mut federation, 0);
    let (open, after) = committed(&federation);
    assert!(open == 1 && after < with_question, "{with_question} {after}");
}

/// Runs an attempt of the accepted query without certifying it, so that the query stays open.
fn answer_question(federation: &mut Federation) {
    let facts = federation.agree(1);
    federation.attempt(0, &facts, NodeSet::full(5));
    assert!(federation.engines[0].is_answering_query());
}

#[test]
fn a_node_is_busy_only_where_the_jobs_slot_is_taken() {
    let (mut federation, long) = both();
    answer_question(&mut federation);
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(code(federation.answer(0)), Some(RefusalCode::Busy), "a second question");
    let second = std::mem::replace(&mut federation.job, long);
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(code(federation.answer(0)), Some(RefusalCode::Busy), "a second one that trains");
    federation.change(|manifest| manifest.nonce = "00".into());
    end(&mut federation, 0);
    assert!(federation.engines[0].job().is_none() && federation.engines[0].jobs.query.is_some());
    federation.job = second;
    assert_eq!(code(federation.answer(0)), Some(RefusalCode::Busy));
}

#[test]
fn a_question_that_waits_for_others_ends_beside_the_one_that_is_answered() {
    let (mut federation, long) = both();
    let first = federation.job.clone();
    federation.change(|manifest| manifest.nonce = "01".into());
    let mut federation = federation.accepted();
    answer_question(&mut federation);
    let second = std::mem::replace(&mut federation.job, first.clone());
    assert_eq!(federation.answer(0), JobAnswer::Accepted, "it is known");
    let hello = hello(&mut federation);
    assert_eq!(hello.resume.unwrap().job, long.hash().0);
    assert_eq!(hello.waiting_jobs, [second.hash().0, first.hash().0]);
    end(&mut federation, 1);
    let engine = &federation.engines[1];
    assert!(engine.ledger().is_closed(&first.hash().to_string()));
    assert_eq!(engine.ledger().account("d").unwrap().open.len(), 2);
    assert!(engine.is_answering_query());
}

#[test]
fn a_restart_ends_the_question_and_not_the_training() {
    let (mut federation, long) = both();
    let short = std::mem::replace(&mut federation.job, long.clone());
    let facts = federation.agree(1);
    federation.restart(0);
    let engine = &federation.engines[0];
    assert!(engine.job().is_some() && engine.jobs.query.is_none());
    assert!(engine.ledger().is_closed(&short.hash().to_string()));
    assert!(!engine.ledger().is_closed(&long.hash().to_string()));
    let everybody = NodeSet::full(5);
    let server = federation.attempt(0, &facts, everybody.clone());
    assert_eq!(server.survivors(), Some(&everybody));
    federation.job = short;
    assert_eq!(code(federation.answer(0)), Some(RefusalCode::Unsupported), "it stays ended");
}

#[test]
fn a_new_session_names_both() {
    let (mut federation, long) = both();
    let short = std::mem::replace(&mut federation.job, long.clone());
    federation.agree(1);
    let hello = hello(&mut federation);
    let resume = hello.resume.unwrap();
    assert_eq!((resume.job, resume.epoch), (long.hash().0, Some(1)));
    assert_eq!(hello.waiting_jobs, [short.hash().0]);
    // Once the training job ends, the hello resumes the query.
    end(&mut federation, 0);
    let hello = self::hello(&mut federation);
    assert_eq!(hello.resume.unwrap().job, short.hash().0);
    assert!(hello.waiting_jobs.is_empty());
}

#[test]
fn each_job_stands_still_and_goes_on_by_itself() {
    let (mut federation, long) = both();
    let short = federation.job.hash().0;
    let said = |sent: Vec<FromNode>| {
        let answer = |frame| match frame {
            FromNode::JobReply(JobReply { job, answer, .. }) => (job, code(answer)),
            other => panic!("an answer expected: {other:?}"),
        };
        sent.into_iter().map(answer).collect::<Vec<_>>()
    };
    let all = |code| [(long.hash().0, code), (short, code)];
    federation.engines[0].suspend("no policy at x");
    assert_eq!(said(federation.reconsider(0)), all(Some(RefusalCode::NotApproved)));
    assert!(federation.reconsider(0).is_empty(), "said once");
    federation.engines[0].set_policy(policy());
    assert_eq!(said(federation.reconsider(0)), all(None));
}

#[test]
fn questions_that_end_without_an_answer_fill_no_disk() {
    // The same limit applies to training jobs.
    for trains in [false, true] {
        let mut federation = Federation::new(JOB);
        let now = federation.time.clone();
        federation.engines[0]
            .offer_limiter
            .record_uncharged_job(&now, MAX_UNCHARGED_BYTES_PER_HOUR - 1);
        if !trains {
            federation.change(ask);
        }
        assert_eq!(federation.answer(0), JobAnswer::Accepted);
        end(&mut federation, 0);
        federation.change(|manifest| manifest.nonce = "01".into());
        assert_eq!(code(federation.answer(0)), Some(RefusalCode::Busy));
        federation.time = Now("2026-01-01T01:00:00Z".into());
        assert_eq!(federation.answer(0), JobAnswer::Accepted);
    }
}

#[test]
fn a_question_that_passes_has_one_entry_in_the_audit_record() {
    let mut federation = Federation::new(JOB);
    federation.change(ask);
    assert_eq!(federation.answer(0), JobAnswer::Accepted);
    let [(0, Event::JobAccepted { .. })] = &federation.audits[..] else {
        panic!("{:?}", federation.audits)
    };
    let mut federation = federation.accepted();
    answer_question(&mut federation);
    federation.audits.clear();
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(code(federation.answer(0)), Some(RefusalCode::Busy));
    let [(0, Event::OfferSeen { .. }), (0, Event::JobRefused { .. })] = &federation.audits[..]
    else {
        panic!("{:?}", federation.audits)
    };
}
