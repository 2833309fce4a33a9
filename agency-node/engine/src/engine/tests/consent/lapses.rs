//! Tests of which approvals resume a training job whose consent has lapsed.

use tributary_catalogue::{Study, StudyRequester};
use tributary_job::Operation;
use tributary_wire::session::{JobDecision, RefusalCode, RefusalDetail};

use super::ConsentFixture;
use crate::budget_ledger::BudgetLedger;
use crate::consent::{Approval, Decision};
use crate::engine::Now;
use crate::engine::tests::studies::{attach_study_to_job, revoke};
use crate::fixtures::studies::{canonical, study};

/// Returns a node that has accepted a job whose study ends on 2 January, with the hashes of job and study.
fn accepted(requires_approval: bool) -> (ConsentFixture, String, String) {
    let mut fixture =
        ConsentFixture::with_policy_change(|policy| policy.approval.required = requires_approval);
    let hash =
        attach_study_to_job(&mut fixture, &Study { until: "2026-01-02".into(), ..study("First") });
    approve_now(&mut fixture, &hash);
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    let job = fixture.federation.job.hash().to_string();
    (fixture, job, hash)
}

fn approve_now(fixture: &mut ConsentFixture, hash: &str) {
    let period = (fixture.federation.time.0.as_str(), "2026-01-31T00:00:00Z");
    let approval =
        Approval::new(("a", hash), ("d", "v1"), "jane", period).sign(&fixture.jane).unwrap();
    fixture.consent.decide(hash, Decision::Approved { approval });
    fixture.sync_consent();
}

fn add_study(fixture: &mut ConsentFixture, study: Study) -> String {
    let (hash, _) = canonical(&study);
    fixture.consent.studies.insert(hash.clone(), study);
    fixture.sync_consent();
    hash
}

fn add_approved_study(fixture: &mut ConsentFixture, study: Study) -> String {
    let hash = add_study(fixture, study);
    approve_now(fixture, &hash);
    hash
}

/// Returns why the job waits, or `None` if it may run.
fn cause(fixture: &mut ConsentFixture) -> Option<RefusalDetail> {
    // The first check pauses the job, and the second looks for a successor.
    fixture.federation.reconsider(0);
    fixture.federation.reconsider(0);
    let JobDecision::Refused { code, detail, .. } = fixture.answer() else { return None };
    assert_eq!((code, detail.is_some()), (RefusalCode::NotApproved, true));
    detail
}

fn expire(fixture: &mut ConsentFixture) {
    fixture.federation.time = Now("2026-01-03T00:00:00Z".into());
    assert_eq!(cause(fixture), Some(RefusalDetail::StudyEnded));
}

#[test]
fn only_an_approval_after_the_lapse_resumes_the_job() {
    let (mut fixture, job, _) = accepted(true);
    approve_now(&mut fixture, &job);
    add_approved_study(&mut fixture, study("Parallel"));
    expire(&mut fixture);
    approve_now(&mut fixture, &job);
    assert_eq!(cause(&mut fixture), None);
}

#[test]
fn new_study_must_cover_the_job_and_is_charged_for_it() {
    let (mut fixture, _, first) = accepted(true);
    expire(&mut fixture);
    let asked = StudyRequester { by: "researcher/bob".into(), on: "2026-01-03".into() };
    for unfit in [
        Study { epsilon: 0.01, ..study("Too small") },
        Study { columns: vec!["x".into()], ..study("Too narrow") },
        Study { operations: vec![Operation::Statistics], ..study("No training") },
        Study { commercial: true, ..study("Commercial") },
        Study { asked, purpose: "Something else.".into(), ..study("Unrelated") },
    ] {
        add_approved_study(&mut fixture, unfit.clone());
        assert_eq!(cause(&mut fixture), Some(RefusalDetail::StudyEnded), "{}", unfit.title);
    }
    let second = add_study(&mut fixture, study("Second"));
    assert_eq!(cause(&mut fixture), Some(RefusalDetail::StudyEnded));
    approve_now(&mut fixture, &second);
    assert_eq!(cause(&mut fixture), None);
    let ledger = BudgetLedger::replay(&fixture.federation.ledger_entries(0)).unwrap();
    let [old, new] = [&first, &second].map(|hash| ledger.committed_by_study("d", hash).unwrap());
    assert!(old == new && new > 0.0, "{old} {new}");
    revoke(&mut fixture, &second);
    assert_eq!(cause(&mut fixture), Some(RefusalDetail::ApprovalRevoked));
}

#[test]
fn neither_a_study_nor_the_policy_resumes_a_revoked_job() {
    for requires_approval in [true, false] {
        let (mut fixture, job, _) = accepted(requires_approval);
        revoke(&mut fixture, &job);
        add_approved_study(&mut fixture, study("Second"));
        assert_eq!(cause(&mut fixture), Some(RefusalDetail::ApprovalRevoked));
        approve_now(&mut fixture, &job);
        assert_eq!(cause(&mut fixture), None);
    }
}

#[test]
fn policy_without_approvals_accepts_a_new_study_unless_the_old_one_was_revoked() {
    for is_revoked in [false, true] {
        let (mut fixture, _, first) = accepted(false);
        add_study(&mut fixture, study("Parallel"));
        if is_revoked {
            revoke(&mut fixture, &first);
        }
        expire(&mut fixture);
        let mut second = study("Second");
        second.asked.on = "2026-01-03".into();
        add_study(&mut fixture, second);
        assert_eq!(cause(&mut fixture).is_some(), is_revoked);
    }
}
