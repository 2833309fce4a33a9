//! Tests that a node stores and answers studies (data access requests), applies one decision to many jobs, and enforces
//! the expiry of studies and approvals.

use std::collections::BTreeMap;

use tributary_catalogue::{Study, StudyRequester};
use tributary_wire::session::{FromNode, JobDecision, RefusalCode, StudyAnswer, ToNode, Welcome};
use tributary_wire::{PROTOCOL_VERSION, Text};

use super::consent::{ConsentFixture, charge_count, refusal_code_of, run_with_upload_hook};
use crate::budget_ledger::BudgetLedger;
use crate::consent::statement::parse_time;
use crate::consent::{ANY_VERSION, Approval, Decision, MAX_WAITING};
use crate::engine::{Engine, StateChange, job_cost};
use crate::fixtures::now;
use crate::fixtures::queries::{SHOWN_COLUMNS, card, replace_with_query};
use crate::fixtures::studies::{canonical, study};

const APPROVAL_EXPIRY: &str = "2026-01-31T00:00:00Z";

/// Offers a study to the first agency and returns its replies.
pub(super) fn offer(fixture: &mut ConsentFixture, study: &Study) -> Vec<FromNode> {
    let offer = fixture.federation.study_offer(study);
    fixture.federation.deliver_frame(0, offer)
}

/// Offers a study to all agencies and makes the fixture's job name it. Also publishes a dataset card that shows the
/// job's columns. Returns the study's hash.
pub(super) fn attach_study_to_job(fixture: &mut ConsentFixture, study: &Study) -> String {
    fixture.federation.engines[0].set_cards(card(SHOWN_COLUMNS));
    for i in 0..5 {
        let offer = fixture.federation.study_offer(study);
        fixture.federation.deliver_frame(i, offer);
    }
    let (hash, _) = canonical(study);
    fixture.consent.studies.insert(hash.clone(), study.clone());
    fixture.federation.change(|manifest| manifest.spec.study = Some(hash.clone()));
    hash
}

pub(super) fn approve(fixture: &mut ConsentFixture, hash: &str, version: &str) {
    approve_until(fixture, hash, version, APPROVAL_EXPIRY);
}

fn approve_until(fixture: &mut ConsentFixture, hash: &str, version: &str, end: &str) {
    let approval = Approval::new(("a", hash), ("d", version), "jane", (&now().0, end));
    let approval = approval.sign(&fixture.jane).unwrap();
    fixture.consent.decide(hash, Decision::Approved { approval });
    fixture.sync_consent();
}

pub(super) fn revoke(fixture: &mut ConsentFixture, hash: &str) {
    let (by, at, reason) = ("jane".to_owned(), now().0, "the study was another one".to_owned());
    fixture.consent.decide(hash, Decision::Revoked { by, at, reason, message: None });
    fixture.sync_consent();
}

/// Returns the answer and expiry time of the single study reply in `sent`.
pub(super) fn single_study_answer(sent: &[FromNode]) -> (StudyAnswer, u64) {
    match sent {
        [FromNode::StudyReply(reply)] => (reply.answer, reply.until),
        other => panic!("one answer expected: {other:?}"),
    }
}

/// Tells the first agency that a study has ended, and returns its replies.
pub(super) fn send_study_end(fixture: &mut ConsentFixture, study: &Study) -> Vec<FromNode> {
    let ToNode::StudyOffer(mut offer) = fixture.federation.study_offer(study) else {
        panic!("expected a study offer")
    };
    offer.ended = Some(Text::clipped("researcher/ada has no access any more"));
    fixture.federation.deliver_frame(0, ToNode::StudyOffer(offer))
}

fn stored_study_count(fixture: &ConsentFixture) -> usize {
    let is_study = |change: &&StateChange| matches!(change, StateChange::StudyOffered { .. });
    fixture.federation.persisted[0].iter().filter(is_study).count()
}

#[test]
fn study_is_stored_once_and_answered_on_each_status_change() {
    let (mut fixture, study) = (ConsentFixture::new(), study("Delays"));
    let (hash, text) = canonical(&study);
    for _ in 0..2 {
        assert_eq!(single_study_answer(&offer(&mut fixture, &study)), (StudyAnswer::Waits, 0));
        fixture.federation.engines[0].hello("again");
    }
    let Some(StateChange::StudyOffered { study: stored_hash, text: stored_text, .. }) =
        fixture.federation.persisted[0].last()
    else {
        panic!("the study was not persisted")
    };
    assert_eq!((stored_hash, stored_text, stored_study_count(&fixture)), (&hash, &text, 1));
    assert_eq!(fixture.audit_event_kinds(), ["study-offered"]);

    offer(&mut fixture, &study);
    fixture.consent.studies.insert(hash.clone(), study.clone());
    fixture.sync_consent();
    assert_eq!(fixture.federation.reconsider(0), [], "no steward has decided yet");
    approve(&mut fixture, &hash, "v1");
    let until = parse_time(APPROVAL_EXPIRY).unwrap().unix_timestamp().unsigned_abs();
    assert_eq!(
        single_study_answer(&fixture.federation.reconsider(0)),
        (StudyAnswer::Approved, until)
    );
    assert_eq!(fixture.federation.reconsider(0), [], "an unchanged answer is not repeated");
    // The decision remains valid while the dataset's file is missing.
    *fixture.federation.versions[0].lock().unwrap() = Err("no such file".into());
    fixture.federation.time.0 = "2026-01-01T01:00:00Z".into();
    assert_eq!(fixture.federation.reconsider(0), []);
    // A new dataset version voids the approval, and the changed answer is sent within ten seconds.
    *fixture.federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(fixture.federation.reconsider(0), []);
    fixture.federation.time.0 = "2026-01-01T01:00:10Z".into();
    assert_eq!(single_study_answer(&fixture.federation.reconsider(0)), (StudyAnswer::Waits, 0));
    approve(&mut fixture, &hash, ANY_VERSION);
    assert_eq!(single_study_answer(&fixture.federation.reconsider(0)).0, StudyAnswer::Approved);
    revoke(&mut fixture, &hash);
    assert_eq!(single_study_answer(&fixture.federation.reconsider(0)), (StudyAnswer::Refused, 0));
    let mut sources = BTreeMap::new();
    fixture.federation.engines[0].sync_retired_datasets(&["d".to_owned()].into(), &mut sources);
    assert_eq!(
        single_study_answer(&fixture.federation.reconsider(0)),
        (StudyAnswer::UnknownDataset, 0)
    );
    // In the next session, the aggregator offers no studies of an unavailable dataset, so the node sends its answers to
    // those studies unprompted. The node does so when it is first offered a study.
    fixture.federation.engines[0].hello("again");
    let welcome = Welcome {
        protocol_version: PROTOCOL_VERSION,
        software_version: Text::clipped(""),
        unix_seconds: 0,
        capabilities: Default::default(),
    };
    assert_eq!(fixture.federation.deliver_frame(0, ToNode::Welcome(welcome)), []);
    let sent = offer(&mut fixture, &Study { dataset: "e".into(), ..study });
    let [FromNode::StudyReply(first), FromNode::StudyReply(_)] = &sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!((hex::encode(first.study), first.answer), (hash, StudyAnswer::UnknownDataset));
}

#[test]
fn approval_expiry_is_reported_at_the_exact_second() {
    let (mut fixture, study) = (ConsentFixture::new(), study("Delays"));
    let (hash, _) = canonical(&study);
    offer(&mut fixture, &study);
    fixture.consent.studies.insert(hash.clone(), study);
    approve_until(&mut fixture, &hash, "v1", "2026-01-01T00:30:00Z");
    assert_eq!(single_study_answer(&fixture.federation.reconsider(0)).0, StudyAnswer::Approved);
    fixture.federation.time.0 = "2026-01-01T00:29:59Z".into();
    assert_eq!(fixture.federation.reconsider(0), []);
    fixture.federation.time.0 = "2026-01-01T00:30:00Z".into();
    assert_eq!(single_study_answer(&fixture.federation.reconsider(0)), (StudyAnswer::Waits, 0));
    assert_eq!(fixture.federation.reconsider(0), [], "an unchanged answer is not repeated");
}

#[test]
fn study_of_an_unknown_dataset_is_not_stored() {
    let mut fixture = ConsentFixture::new();
    let other = Study { dataset: "e".into(), ..study("Delays") };
    for _ in 0..2 {
        assert_eq!(
            single_study_answer(&offer(&mut fixture, &other)),
            (StudyAnswer::UnknownDataset, 0)
        );
    }
    assert_eq!((stored_study_count(&fixture), fixture.audit_event_kinds().len()), (0, 0));
}

/// A reply that was sent while the node had no policy is provisional. The node therefore replies again when a policy is
/// loaded, even if the answer is unchanged.
#[test]
fn pending_study_is_answered_again_once_a_policy_is_loaded() {
    let mut fixture = ConsentFixture::new();
    fixture.federation.engines[0].suspend("no policy at x");
    assert_eq!(
        single_study_answer(&offer(&mut fixture, &study("Delays"))),
        (StudyAnswer::Waits, 0)
    );
    let policy = fixture.policy();
    fixture.federation.engines[0].set_policy(policy);
    assert_eq!(single_study_answer(&fixture.federation.reconsider(0)), (StudyAnswer::Waits, 0));
    assert_eq!(fixture.federation.reconsider(0), [], "an unchanged answer is not repeated");
}

#[test]
fn study_excluded_by_terms_gets_the_terms_answer() {
    let mut fixture = ConsentFixture::new();
    let text = card("x = { about = \"a number\" }").remove("d").unwrap();
    // Narrow the terms of use from general research (`GRU`) to health, medical and biomedical research (`HMB`).
    let restricted = text.replace("\"permission\":\"GRU\"", "\"permission\":\"HMB\"");
    assert_ne!(restricted, text);
    fixture.federation.engines[0].set_cards([("d".to_owned(), restricted)].into());
    assert_eq!(
        single_study_answer(&offer(&mut fixture, &study("Delays"))),
        (StudyAnswer::Terms, 0)
    );
    let health = Study { research: "health".into(), ..study("Delays") };
    assert_eq!(single_study_answer(&offer(&mut fixture, &health)), (StudyAnswer::Waits, 0));
    let excluded = fixture.federation.audits.iter().filter_map(|(_, event)| match event {
        crate::audit::Event::StudyOffered { excluded_by_terms, .. } => Some(*excluded_by_terms),
        _ => None,
    });
    assert_eq!(excluded.collect::<Vec<_>>(), [true, false]);
}

#[test]
fn invalid_study_offer_is_neither_stored_nor_answered() {
    let mut fixture = ConsentFixture::new();
    let forged = match fixture.federation.study_offer(&study("Delays")) {
        ToNode::StudyOffer(mut offer) => {
            offer.signature[0] ^= 1;
            ToNode::StudyOffer(offer)
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(fixture.federation.deliver_frame(0, forged), []);
    // A time limit in the terms of use counts from the request date, so postdating a request (here by two days) would
    // extend that limit.
    let future_request = StudyRequester { on: "2026-01-03".into(), ..study("").asked };
    for other in [
        Study { asked: future_request, ..study("Delays") },
        Study { agencies: vec!["b".into()], ..study("Delays") },
        Study { until: "2025-12-31".into(), ..study("Delays") },
        Study { epsilon: -1.0, ..study("Delays") },
    ] {
        assert_eq!(offer(&mut fixture, &other), [], "{other:?}");
    }
    assert_eq!(stored_study_count(&fixture), 0);
}

/// Offers the given number of distinct studies, all requested by `by`.
fn offer_many_studies(fixture: &mut ConsentFixture, by: &str, studies: usize) {
    for i in 0..studies {
        let requester = StudyRequester { by: by.into(), ..study("").asked };
        let study = Study { asked: requester, ..study(&format!("number {i}")) };
        offer(fixture, &study);
        let is_kept = stored_study_count(fixture) > fixture.consent.studies.len();
        fixture.consent.studies.extend(is_kept.then(|| (canonical(&study).0, study)));
    }
}

#[test]
fn pending_studies_are_limited_in_total_and_per_requester() {
    let mut fixture = ConsentFixture::new();
    // One researcher cannot fill the whole queue.
    offer_many_studies(&mut fixture, "researcher/ada", MAX_WAITING);
    assert_eq!(stored_study_count(&fixture), MAX_WAITING / 2);
    offer_many_studies(&mut fixture, "researcher/bob", MAX_WAITING);
    offer_many_studies(&mut fixture, "researcher/eve", 1);
    assert_eq!(stored_study_count(&fixture), MAX_WAITING);
    // The study is deferred, not refused.
    assert_eq!(
        single_study_answer(&offer(&mut fixture, &study("another"))),
        (StudyAnswer::Waits, 0)
    );
    // A decision frees a place in the queue.
    revoke(&mut fixture, &canonical(&study("number 0")).0);
    for _ in 0..2 {
        offer(&mut fixture, &study("another"));
        assert_eq!(stored_study_count(&fixture), MAX_WAITING + 1);
    }
}

#[test]
fn ended_undecided_studies_are_pruned() {
    let mut fixture = ConsentFixture::new();
    let first = study("Delays");
    offer(&mut fixture, &first);
    fixture.consent.studies.insert(canonical(&first).0, first.clone());
    approve(&mut fixture, &canonical(&first).0, "v1");
    send_study_end(&mut fixture, &first);
    for number in 0..2 * MAX_WAITING {
        let study = study(&format!("number {number}"));
        assert_eq!(single_study_answer(&offer(&mut fixture, &study)), (StudyAnswer::Waits, 0));
        send_study_end(&mut fixture, &study);
    }
    let forgotten = fixture.federation.persisted[0].iter().filter_map(|change| match change {
        StateChange::StudyEnded { forgotten, .. } => Some(forgotten.clone()),
        _ => None,
    });
    let forgotten: Vec<String> = forgotten.flatten().collect();
    assert_eq!(stored_study_count(&fixture) - forgotten.len(), 1 + MAX_WAITING);
    assert!(!forgotten.contains(&canonical(&first).0), "an approved study must not be pruned");
    // The audit log stays bounded too.
    assert!(
        fixture.audit_event_kinds().len() < 2 * MAX_WAITING,
        "{}",
        fixture.audit_event_kinds().len()
    );
}

#[test]
fn more_undecided_studies_are_stored_if_no_approval_is_required() {
    let mut fixture = ConsentFixture::new();
    fixture.federation.engines[0].set_policy(crate::fixtures::policy());
    offer_many_studies(&mut fixture, "researcher/ada", MAX_WAITING + 1);
    assert_eq!(stored_study_count(&fixture), MAX_WAITING + 1);
}

#[test]
fn a_job_waits_for_its_study_and_runs_as_soon_as_that_is_approved() {
    let mut fixture = ConsentFixture::new();
    fixture.federation.change(|manifest| manifest.spec.study = Some("77".repeat(32)));
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::UnknownStudy);
    let hash = attach_study_to_job(&mut fixture, &study("Delays"));
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    approve(&mut fixture, &hash, "v1");
    let sent = fixture.federation.reconsider(0);
    let [FromNode::JobReply(job), FromNode::StudyReply(study_reply)] = sent.as_slice() else {
        panic!("{sent:?}")
    };
    assert_eq!((&job.answer, study_reply.answer), (&JobDecision::Accepted, StudyAnswer::Approved));
    let ledger = fixture.federation.ledger_entries(0);
    assert_eq!(ledger.last().unwrap().body["study"], hash.as_str());
    // A change to the dataset's file invalidates the approval. The job pauses, and the node immediately reports to the
    // aggregator that the study is pending again.
    *fixture.federation.versions[0].lock().unwrap() = Ok("v2".into());
    let sent = fixture.federation.reconsider(0);
    let [FromNode::JobReply(job), FromNode::StudyReply(study_reply)] = sent.as_slice() else {
        panic!("{sent:?}")
    };
    assert_eq!(
        (refusal_code_of(&job.answer), study_reply.answer),
        (RefusalCode::NotApproved, StudyAnswer::Waits)
    );
    // The study's next job is accepted without asking a steward.
    let mut next = ConsentFixture::new();
    let hash = attach_study_to_job(&mut next, &study("Delays"));
    approve(&mut next, &hash, "v1");
    next.federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(next.answer(), JobDecision::Accepted);
}

#[test]
fn revoking_a_study_stops_its_running_job_before_the_next_charge() {
    let mut fixture = ConsentFixture::new();
    let hash = attach_study_to_job(&mut fixture, &study("Delays"));
    approve(&mut fixture, &hash, "v1");
    fixture.assert_all_accept();
    assert_eq!(
        run_with_upload_hook(&mut fixture, |fixture| revoke(fixture, &hash)),
        0,
        "the node uploaded after the revocation"
    );
    assert_eq!(charge_count(&fixture), 0);
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    approve(&mut fixture, &hash, "v1");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
}

#[test]
fn jobs_cannot_exceed_their_studys_epsilon_limit() {
    let fixture = ConsentFixture::new();
    let cost = job_cost(&fixture.federation.job).unwrap().unwrap();
    let identity = fixture.federation.setup(0).identity;
    // Builds a ledger in which `jobs` jobs of a study hold reservations, and computes their composed epsilon.
    let ledger_with_jobs = |study: &str, jobs: usize| {
        let mut ledger = BudgetLedger::replay(&fixture.federation.ledger_entries(0)).unwrap();
        for job in 0..jobs {
            let job = format!("job {job}");
            ledger.reserve_for("d", (&job, Some(study), None), &cost, &now().0, &identity).unwrap();
        }
        let committed = ledger.committed_by_study("d", study).unwrap();
        (ledger, committed)
    };
    let epsilon = f64::midpoint(ledger_with_jobs("any", 2).1, ledger_with_jobs("any", 3).1);
    // The limit allows two jobs but not three. `UnknownStudy` is also the code for a job that its study does not cover.
    for (earlier_jobs, accepted) in [(1, true), (2, false)] {
        let mut fixture = ConsentFixture::new();
        let limited_study = Study { epsilon, ..study("Delays") };
        let (ledger, _) = ledger_with_jobs(&canonical(&limited_study).0, earlier_jobs);
        let mut setup = fixture.federation.setup(0);
        setup.policy = fixture.policy();
        fixture.federation.engines[0] = Engine::new(setup, ledger);
        let hash = attach_study_to_job(&mut fixture, &limited_study);
        approve(&mut fixture, &hash, "v1");
        if accepted {
            assert_eq!(fixture.answer(), JobDecision::Accepted)
        } else {
            assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::UnknownStudy)
        }
    }
}

#[test]
fn query_and_training_job_share_their_studys_epsilon_limit() {
    let mut fixture = ConsentFixture::new();
    let mut ledger = BudgetLedger::replay(&fixture.federation.ledger_entries(0)).unwrap();
    let identity = fixture.federation.setup(0).identity;
    let mut reserve_job = |job: &str, fixture: &ConsentFixture| {
        let cost = job_cost(&fixture.federation.job).unwrap().unwrap();
        ledger.reserve_for("d", (job, Some("any"), None), &cost, &now().0, &identity).unwrap();
        ledger.committed_by_study("d", "any").unwrap()
    };
    let training_epsilon = reserve_job("trains", &fixture);
    fixture.federation.change(replace_with_query);
    let combined_epsilon = reserve_job("asks", &fixture);
    for (epsilon, fits) in [
        (1.01 * combined_epsilon, true),
        (f64::midpoint(training_epsilon, combined_epsilon), false),
    ] {
        let mut fixture = ConsentFixture::new();
        let hash = attach_study_to_job(&mut fixture, &Study { epsilon, ..study("Delays") });
        approve(&mut fixture, &hash, "v1");
        assert_eq!(fixture.answer(), JobDecision::Accepted);
        fixture.federation.change(|manifest| {
            replace_with_query(manifest);
            manifest.spec.study = Some(hash);
        });
        if fits {
            assert_eq!(fixture.answer(), JobDecision::Accepted)
        } else {
            assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::UnknownStudy)
        }
    }
}

/// No steward reviews the individual job, so the job may read only the columns on the card.
#[test]
fn study_approval_covers_only_columns_on_the_card() {
    let answer = |is_query: bool, cards: BTreeMap<String, String>| {
        let mut fixture = ConsentFixture::new();
        if is_query {
            fixture.federation.change(replace_with_query);
        }
        let hash = attach_study_to_job(&mut fixture, &study("Delays"));
        fixture.federation.engines[0].set_cards(cards);
        approve(&mut fixture, &hash, "v1");
        fixture.answer()
    };
    let (x, hidden) = ("x = { about = \"a number\" }", "Y = { hidden = true }");
    for is_query in [false, true] {
        let code = |cards| refusal_code_of(&answer(is_query, cards));
        assert_eq!(code(BTreeMap::new()), RefusalCode::NotApproved);
        assert_eq!(code(card(x)), RefusalCode::NotApproved);
        // A query on a hidden column is refused as if the column were missing, regardless of approvals.
        let expected =
            if is_query { RefusalCode::SchemaMismatch } else { RefusalCode::NotApproved };
        assert_eq!(code(card(&format!("{x}, {hidden}"))), expected);
        assert_eq!(answer(is_query, card(SHOWN_COLUMNS)), JobDecision::Accepted);
    }
}

#[test]
fn study_ends_permanently_when_its_requester_loses_access() {
    let mut fixture = ConsentFixture::new();
    let (approved, pending) = (study("Delays"), study("Gates"));
    let hash = attach_study_to_job(&mut fixture, &approved);
    offer(&mut fixture, &pending);
    fixture.consent.studies.insert(canonical(&pending).0, pending.clone());
    approve(&mut fixture, &hash, "v1");
    // The aggregator reports a study's end again in each session, but it is stored only once. The end of an unknown
    // study is not stored.
    for study in [&approved, &pending, &approved, &study("Runways")] {
        assert_eq!(send_study_end(&mut fixture, study), []);
    }
    let study_endings = fixture.federation.persisted[0].iter().filter_map(|change| match change {
        StateChange::StudyEnded { study, decision, .. } => {
            Some((study.clone(), decision.refusal()?))
        }
        _ => None,
    });
    let study_endings: Vec<_> = study_endings.collect();
    let [(first, revoked), (second, denied)] = &study_endings[..] else {
        panic!("{study_endings:?}")
    };
    assert_eq!((first, second), (&hash, &canonical(&pending).0));
    assert!(revoked.contains("revoked by the aggregator") && revoked.ends_with("any more"));
    assert!(denied.contains("denied by the aggregator"), "{denied}");
    assert_eq!(fixture.audit_event_kinds()[2..], ["study-revoked", "study-denied"]);
    // A job that still names the ended study is refused.
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::ApprovalRefused);
    // An approval that is given after the study has ended does not reopen it.
    for change in &fixture.federation.persisted[0] {
        if let StateChange::StudyEnded { study, decision, .. } = change {
            fixture.consent.decide(study, decision.clone());
        }
    }
    approve(&mut fixture, &hash, "v1");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::ApprovalRefused);
}
