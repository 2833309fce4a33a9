//! Tests that a node stores and answers studies, applies one decision to many jobs, and enforces their expiry.

use std::collections::BTreeMap;

use tributary_job::catalogue::{Study, StudyRequester};
use tributary_wire::session::{FromNode, JobDecision, RefusalCode, StudyAnswer, ToNode, Welcome};
use tributary_wire::{PROTOCOL_VERSION, Text};

use super::consent::{Scene, charges, code, up_to_the_charge};
use crate::budget_ledger::BudgetLedger;
use crate::consent::statement::parse_time;
use crate::consent::{ANY_VERSION, Approval, Decision, MAX_WAITING};
use crate::engine::{Engine, StateChange, job_cost};
use crate::fixtures::now;
use crate::fixtures::questions::{SHOWN, ask, card};
use crate::fixtures::studies::{canonical, study};

const END: &str = "2026-01-31T00:00:00Z";

/// Offers a study to the first agency and returns its replies.
pub(super) fn offer(scene: &mut Scene, study: &Study) -> Vec<FromNode> {
    let offer = scene.federation.study_offer(study);
    scene.federation.give(0, offer)
}

/// Offers a study to all agencies and names it in the scene's job, whose columns the card shows. Returns the study's
/// hash.
pub(super) fn name_in_job(scene: &mut Scene, study: &Study) -> String {
    scene.federation.engines[0].set_cards(card(SHOWN));
    for i in 0..5 {
        let offer = scene.federation.study_offer(study);
        scene.federation.give(i, offer);
    }
    let (hash, _) = canonical(study);
    scene.consent.studies.insert(hash.clone(), study.clone());
    scene.federation.change(|m| m.spec.study = Some(hash.clone()));
    hash
}

pub(super) fn approve(scene: &mut Scene, hash: &str, version: &str) {
    approve_until(scene, hash, version, END);
}

fn approve_until(scene: &mut Scene, hash: &str, version: &str, end: &str) {
    let approval = Approval::new(("a", hash), ("d", version), "jane", (&now().0, end));
    let approval = approval.sign(&scene.jane).unwrap();
    scene.consent.decide(hash, Decision::Approved { approval });
    scene.sync_consent();
}

pub(super) fn revoke(scene: &mut Scene, hash: &str) {
    let (by, at, reason) = ("jane".to_owned(), now().0, "the study was another one".to_owned());
    scene.consent.decide(hash, Decision::Revoked { by, at, reason, message: None });
    scene.sync_consent();
}

/// The one answer to a study, and until when it holds.
pub(super) fn answer(sent: &[FromNode]) -> (StudyAnswer, u64) {
    match sent {
        [FromNode::StudyReply(reply)] => (reply.answer, reply.until),
        other => panic!("one answer expected: {other:?}"),
    }
}

/// Tells the first agency that a study has ended, and returns its replies.
pub(super) fn end(scene: &mut Scene, study: &Study) -> Vec<FromNode> {
    let ToNode::StudyOffer(mut offer) = scene.federation.study_offer(study) else {
        panic!("a study")
    };
    offer.ended = Some(Text::clipped("researcher/ada has no access any more"));
    scene.federation.give(0, ToNode::StudyOffer(offer))
}

fn stored(scene: &Scene) -> usize {
    let is_study = |record: &&StateChange| matches!(record, StateChange::StudyOffered { .. });
    scene.federation.persisted[0].iter().filter(is_study).count()
}

#[test]
fn study_is_stored_once_and_answered_on_each_status_change() {
    let (mut scene, study) = (Scene::new(), study("Delays"));
    let (hash, text) = canonical(&study);
    for _ in 0..2 {
        assert_eq!(answer(&offer(&mut scene, &study)), (StudyAnswer::Waits, 0));
        scene.federation.engines[0].hello("again");
    }
    let Some(StateChange::StudyOffered { study: stored_hash, text: stored_text, .. }) =
        scene.federation.persisted[0].last()
    else {
        panic!("it is not durable")
    };
    assert_eq!((stored_hash, stored_text, stored(&scene)), (&hash, &text, 1));
    assert_eq!(scene.kinds(), ["study-offered"]);

    offer(&mut scene, &study);
    scene.consent.studies.insert(hash.clone(), study.clone());
    scene.sync_consent();
    assert_eq!(scene.federation.reconsider(0), [], "nobody has decided");
    approve(&mut scene, &hash, "v1");
    let until = parse_time(END).unwrap().unix_timestamp().unsigned_abs();
    assert_eq!(answer(&scene.federation.reconsider(0)), (StudyAnswer::Approved, until));
    assert_eq!(scene.federation.reconsider(0), [], "it was said once");
    // The decision remains valid while the file is missing.
    *scene.federation.versions[0].lock().unwrap() = Err("no such file".into());
    scene.federation.time.0 = "2026-01-01T01:00:00Z".into();
    assert_eq!(scene.federation.reconsider(0), []);
    // A different version appears, and the researcher is notified within seconds.
    *scene.federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(scene.federation.reconsider(0), []);
    scene.federation.time.0 = "2026-01-01T01:00:10Z".into();
    assert_eq!(answer(&scene.federation.reconsider(0)), (StudyAnswer::Waits, 0));
    approve(&mut scene, &hash, ANY_VERSION);
    assert_eq!(answer(&scene.federation.reconsider(0)).0, StudyAnswer::Approved);
    revoke(&mut scene, &hash);
    assert_eq!(answer(&scene.federation.reconsider(0)), (StudyAnswer::Refused, 0));
    let mut sources = BTreeMap::new();
    scene.federation.engines[0].sync_retired_datasets(&["d".to_owned()].into(), &mut sources);
    assert_eq!(answer(&scene.federation.reconsider(0)), (StudyAnswer::UnknownDataset, 0));
    // The next session offers no studies of an unavailable dataset. Older aggregators do not support study answers.
    scene.federation.engines[0].hello("again");
    let welcome = Welcome {
        protocol_version: PROTOCOL_VERSION,
        software_version: Text::clipped(""),
        unix_seconds: 0,
    };
    assert_eq!(scene.federation.give(0, ToNode::Welcome(welcome)), []);
    let sent = offer(&mut scene, &Study { dataset: "e".into(), ..study });
    let [FromNode::StudyReply(first), FromNode::StudyReply(_)] = &sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!((hex::encode(first.study), first.answer), (hash, StudyAnswer::UnknownDataset));
}

#[test]
fn approval_expiry_is_reported_at_the_exact_second() {
    let (mut scene, study) = (Scene::new(), study("Delays"));
    let (hash, _) = canonical(&study);
    offer(&mut scene, &study);
    scene.consent.studies.insert(hash.clone(), study);
    approve_until(&mut scene, &hash, "v1", "2026-01-01T00:30:00Z");
    assert_eq!(answer(&scene.federation.reconsider(0)).0, StudyAnswer::Approved);
    scene.federation.time.0 = "2026-01-01T00:29:59Z".into();
    assert_eq!(scene.federation.reconsider(0), []);
    scene.federation.time.0 = "2026-01-01T00:30:00Z".into();
    assert_eq!(answer(&scene.federation.reconsider(0)), (StudyAnswer::Waits, 0));
    assert_eq!(scene.federation.reconsider(0), [], "it was said once");
}

#[test]
fn study_of_an_unknown_dataset_is_not_stored() {
    let mut scene = Scene::new();
    let other = Study { dataset: "e".into(), ..study("Delays") };
    for _ in 0..2 {
        assert_eq!(answer(&offer(&mut scene, &other)), (StudyAnswer::UnknownDataset, 0));
    }
    assert_eq!((stored(&scene), scene.kinds().len()), (0, 0));
}

/// A data steward is asked only once there is a policy.
#[test]
fn a_study_that_waits_without_a_policy_is_answered_again_with_one() {
    let mut scene = Scene::new();
    scene.federation.engines[0].suspend("no policy at x");
    assert_eq!(answer(&offer(&mut scene, &study("Delays"))), (StudyAnswer::Waits, 0));
    let policy = scene.policy();
    scene.federation.engines[0].set_policy(policy);
    assert_eq!(answer(&scene.federation.reconsider(0)), (StudyAnswer::Waits, 0));
    assert_eq!(scene.federation.reconsider(0), [], "it was said once");
}

#[test]
fn study_excluded_by_terms_gets_the_terms_answer() {
    let mut scene = Scene::new();
    let text = card("x = { about = \"a number\" }").remove("d").unwrap();
    let restricted = text.replace("\"permission\":\"GRU\"", "\"permission\":\"HMB\"");
    assert_ne!(restricted, text);
    scene.federation.engines[0].set_cards([("d".to_owned(), restricted)].into());
    assert_eq!(answer(&offer(&mut scene, &study("Delays"))), (StudyAnswer::Terms, 0));
    let health = Study { research: "health".into(), ..study("Delays") };
    assert_eq!(answer(&offer(&mut scene, &health)), (StudyAnswer::Waits, 0));
    let excluded = scene.federation.audits.iter().filter_map(|(_, event)| match event {
        crate::audit::Event::StudyOffered { excluded_by_terms, .. } => Some(*excluded_by_terms),
        _ => None,
    });
    assert_eq!(excluded.collect::<Vec<_>>(), [true, false]);
}

#[test]
fn invalid_study_offer_is_neither_stored_nor_answered() {
    let mut scene = Scene::new();
    let forged = match scene.federation.study_offer(&study("Delays")) {
        ToNode::StudyOffer(mut offer) => {
            offer.signature[0] ^= 1;
            ToNode::StudyOffer(offer)
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(scene.federation.give(0, forged), []);
    // A request dated two days ahead would make the study appear to fit terms that expire before it ends.
    let late = StudyRequester { on: "2026-01-03".into(), ..study("").asked };
    for other in [
        Study { asked: late, ..study("Delays") },
        Study { agencies: vec!["b".into()], ..study("Delays") },
        Study { until: "2025-12-31".into(), ..study("Delays") },
        Study { epsilon: -1.0, ..study("Delays") },
    ] {
        assert_eq!(offer(&mut scene, &other), [], "{other:?}");
    }
    assert_eq!(stored(&scene), 0);
}

/// Offers `studies` studies from one requester, each of which notifies the stewards.
fn offer_many_studies(scene: &mut Scene, by: &str, studies: usize) {
    for i in 0..studies {
        let asked = StudyRequester { by: by.into(), ..study("").asked };
        let study = Study { asked, ..study(&format!("number {i}")) };
        offer(scene, &study);
        let is_kept = stored(scene) > scene.consent.studies.len();
        scene.consent.studies.extend(is_kept.then(|| (canonical(&study).0, study)));
    }
}

#[test]
fn pending_studies_are_limited_in_total_and_per_requester() {
    let mut scene = Scene::new();
    // One researcher cannot fill the whole queue.
    offer_many_studies(&mut scene, "researcher/ada", MAX_WAITING);
    assert_eq!(stored(&scene), MAX_WAITING / 2);
    offer_many_studies(&mut scene, "researcher/bob", MAX_WAITING);
    offer_many_studies(&mut scene, "researcher/eve", 1);
    assert_eq!(stored(&scene), MAX_WAITING);
    // The study is deferred, not refused.
    assert_eq!(answer(&offer(&mut scene, &study("another"))), (StudyAnswer::Waits, 0));
    // A decision frees a place in the queue.
    revoke(&mut scene, &canonical(&study("number 0")).0);
    for _ in 0..2 {
        offer(&mut scene, &study("another"));
        assert_eq!(stored(&scene), MAX_WAITING + 1);
    }
}

#[test]
fn ended_undecided_studies_are_pruned() {
    let mut scene = Scene::new();
    let first = study("Delays");
    offer(&mut scene, &first);
    scene.consent.studies.insert(canonical(&first).0, first.clone());
    approve(&mut scene, &canonical(&first).0, "v1");
    end(&mut scene, &first);
    for number in 0..2 * MAX_WAITING {
        let study = study(&format!("number {number}"));
        assert_eq!(answer(&offer(&mut scene, &study)), (StudyAnswer::Waits, 0));
        end(&mut scene, &study);
    }
    let forgotten = scene.federation.persisted[0].iter().filter_map(|record| match record {
        StateChange::StudyEnded { forgotten, .. } => Some(forgotten.clone()),
        _ => None,
    });
    let forgotten: Vec<String> = forgotten.flatten().collect();
    assert_eq!(stored(&scene) - forgotten.len(), 1 + MAX_WAITING);
    assert!(!forgotten.contains(&canonical(&first).0), "somebody had approved it");
    // The audit log stays bounded too.
    assert!(scene.kinds().len() < 2 * MAX_WAITING, "{}", scene.kinds().len());
}

#[test]
fn study_limit_is_higher_if_no_approval_is_required() {
    let mut scene = Scene::new();
    scene.federation.engines[0].set_policy(crate::fixtures::policy());
    offer_many_studies(&mut scene, "researcher/ada", MAX_WAITING + 1);
    assert_eq!(stored(&scene), MAX_WAITING + 1);
}

#[test]
fn a_job_waits_for_its_study_and_runs_as_soon_as_that_is_approved() {
    let mut scene = Scene::new();
    scene.federation.change(|m| m.spec.study = Some("77".repeat(32)));
    assert_eq!(code(&scene.answer()), RefusalCode::UnknownStudy);
    let hash = name_in_job(&mut scene, &study("Delays"));
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    approve(&mut scene, &hash, "v1");
    let sent = scene.federation.reconsider(0);
    let [FromNode::JobReply(job), FromNode::StudyReply(study_reply)] = sent.as_slice() else {
        panic!("{sent:?}")
    };
    assert_eq!((&job.answer, study_reply.answer), (&JobDecision::Accepted, StudyAnswer::Approved));
    let ledger = scene.federation.ledger_entries(0);
    assert_eq!(ledger.last().unwrap().body["study"], hash.as_str());
    // A changed file invalidates the approval. The job pauses, and a steward is immediately notified about the study.
    *scene.federation.versions[0].lock().unwrap() = Ok("v2".into());
    let sent = scene.federation.reconsider(0);
    let [FromNode::JobReply(job), FromNode::StudyReply(study_reply)] = sent.as_slice() else {
        panic!("{sent:?}")
    };
    assert_eq!(
        (code(&job.answer), study_reply.answer),
        (RefusalCode::NotApproved, StudyAnswer::Waits)
    );
    // The study's next job is accepted without asking a steward.
    let mut next = Scene::new();
    let hash = name_in_job(&mut next, &study("Delays"));
    approve(&mut next, &hash, "v1");
    next.federation.change(|m| m.nonce = "01".into());
    assert_eq!(next.answer(), JobDecision::Accepted);
}

#[test]
fn revoking_a_study_stops_its_running_job_before_the_next_charge() {
    let mut scene = Scene::new();
    let hash = name_in_job(&mut scene, &study("Delays"));
    approve(&mut scene, &hash, "v1");
    scene.everybody_accepts();
    assert_eq!(up_to_the_charge(&mut scene, |scene| revoke(scene, &hash)), 0, "it uploaded");
    assert_eq!(charges(&scene), 0);
    let engine = &scene.federation.engines[0];
    assert!(engine.job().is_none() && engine.ledger().committed_by_study("d", &hash) == Some(0.0));
}

#[test]
fn jobs_cannot_exceed_their_studys_epsilon_limit() {
    let scene = Scene::new();
    let cost = job_cost(&scene.federation.job).unwrap().unwrap();
    let identity = scene.federation.setup(0).identity;
    // Builds a ledger with `jobs` open jobs of a study, and computes their total cost.
    let with = |study: &str, jobs: usize| {
        let mut ledger = BudgetLedger::replay(&scene.federation.ledger_entries(0)).unwrap();
        for job in 0..jobs {
            let job = format!("job {job}");
            ledger.reserve_for("d", (&job, Some(study), None), &cost, &now().0, &identity).unwrap();
        }
        let committed = ledger.committed_by_study("d", study).unwrap();
        (ledger, committed)
    };
    let epsilon = f64::midpoint(with("any", 2).1, with("any", 3).1);
    for (before, accepted) in [(1, true), (2, false)] {
        let mut scene = Scene::new();
        let small = Study { epsilon, ..study("Delays") };
        let (ledger, _) = with(&canonical(&small).0, before);
        let mut setup = scene.federation.setup(0);
        setup.policy = scene.policy();
        scene.federation.engines[0] = Engine::new(setup, ledger);
        let hash = name_in_job(&mut scene, &small);
        approve(&mut scene, &hash, "v1");
        if accepted {
            assert_eq!(scene.answer(), JobDecision::Accepted)
        } else {
            assert_eq!(code(&scene.answer()), RefusalCode::UnknownStudy)
        }
    }
}

#[test]
fn query_and_training_job_share_their_studys_epsilon_limit() {
    let mut scene = Scene::new();
    let mut ledger = BudgetLedger::replay(&scene.federation.ledger_entries(0)).unwrap();
    let identity = scene.federation.setup(0).identity;
    let mut with = |job: &str, scene: &Scene| {
        let cost = job_cost(&scene.federation.job).unwrap().unwrap();
        ledger.reserve_for("d", (job, Some("any"), None), &cost, &now().0, &identity).unwrap();
        ledger.committed_by_study("d", "any").unwrap()
    };
    let alone = with("trains", &scene);
    scene.federation.change(ask);
    let both = with("asks", &scene);
    for (epsilon, fits) in [(1.01 * both, true), (f64::midpoint(alone, both), false)] {
        let mut scene = Scene::new();
        let hash = name_in_job(&mut scene, &Study { epsilon, ..study("Delays") });
        approve(&mut scene, &hash, "v1");
        assert_eq!(scene.answer(), JobDecision::Accepted);
        scene.federation.change(|m| {
            ask(m);
            m.spec.study = Some(hash);
        });
        if fits {
            assert_eq!(scene.answer(), JobDecision::Accepted)
        } else {
            assert_eq!(code(&scene.answer()), RefusalCode::UnknownStudy)
        }
    }
}

/// No steward reviews the individual job, so it may read only the columns on the card.
#[test]
fn study_approval_covers_only_columns_on_the_card() {
    let answer = |is_query: bool, cards: BTreeMap<String, String>| {
        let mut scene = Scene::new();
        if is_query {
            scene.federation.change(ask);
        }
        let hash = name_in_job(&mut scene, &study("Delays"));
        scene.federation.engines[0].set_cards(cards);
        approve(&mut scene, &hash, "v1");
        scene.answer()
    };
    let (x, hidden) = ("x = { about = \"a number\" }", "Y = { hidden = true }");
    for is_query in [false, true] {
        let code = |cards| code(&answer(is_query, cards));
        assert_eq!(code(BTreeMap::new()), RefusalCode::NotApproved);
        assert_eq!(code(card(x)), RefusalCode::NotApproved);
        // A query on a hidden column is refused as if the column were missing, regardless of approvals.
        let wanted = if is_query { RefusalCode::SchemaMismatch } else { RefusalCode::NotApproved };
        assert_eq!(code(card(&format!("{x}, {hidden}"))), wanted);
        assert_eq!(answer(is_query, card(SHOWN)), JobDecision::Accepted);
    }
}

#[test]
fn study_ends_permanently_when_its_requester_loses_access() {
    let mut scene = Scene::new();
    let (approved, pending) = (study("Delays"), study("Gates"));
    let hash = name_in_job(&mut scene, &approved);
    offer(&mut scene, &pending);
    scene.consent.studies.insert(canonical(&pending).0, pending.clone());
    approve(&mut scene, &hash, "v1");
    // The end of a study is repeated in each session. An unknown study is not stored.
    for study in [&approved, &pending, &approved, &study("Runways")] {
        assert_eq!(end(&mut scene, study), []);
    }
    let ends = scene.federation.persisted[0].iter().filter_map(|record| match record {
        StateChange::StudyEnded { study, decision, .. } => {
            Some((study.clone(), decision.refusal()?))
        }
        _ => None,
    });
    let ends: Vec<_> = ends.collect();
    let [(first, revoked), (second, denied)] = &ends[..] else { panic!("{ends:?}") };
    assert_eq!((first, second), (&hash, &canonical(&pending).0));
    assert!(revoked.contains("revoked by the aggregator") && revoked.ends_with("any more"));
    assert!(denied.contains("denied by the aggregator"), "{denied}");
    assert_eq!(scene.kinds()[2..], ["study-revoked", "study-denied"]);
    // A job that still names the ended study is refused.
    assert_eq!(code(&scene.answer()), RefusalCode::ApprovalRefused);
    // A steward approves the study after it has ended.
    for record in &scene.federation.persisted[0] {
        if let StateChange::StudyEnded { study, decision, .. } = record {
            scene.consent.decide(study, decision.clone());
        }
    }
    approve(&mut scene, &hash, "v1");
    assert_eq!(code(&scene.answer()), RefusalCode::ApprovalRefused);
}
