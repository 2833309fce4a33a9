//! Tests of the approval checks that run when a job is offered, before every round and before every privacy budget
//! charge.

mod hidden_columns;
mod lapses;
mod periods;
mod rate_limits;
mod reload;
mod sources;
mod withdrawn;

use tributary_job::{JobSpec, MAX_WAITING_QUERIES, Manifest};
use tributary_secagg::messages::RoundResult;
use tributary_secagg::{
    Digest, EpochFacts, Identity, NodeMessage, NodeSet, ServerMessage, ServerRound,
};
use tributary_wire::Text;
use tributary_wire::session::{FromNode, JobDecision, JobEnd, JobOutcome, RefusalCode, ToNode};

use crate::audit::Event;
use crate::budget_ledger::BudgetLedger;
use crate::consent::{Approval, Consent, Decision};
use crate::engine::{Engine, Now, StateChange};
use crate::fixtures::queries::{SHOWN_COLUMNS, card, replace_with_query};
use crate::fixtures::{Federation, JOB};
use crate::policy::{Approval as Rules, Hours, Policy, RosterTrust};

/// A federation whose first agency requires a data steward's approval.
pub(super) struct ConsentFixture {
    pub(super) federation: Federation,
    /// The signing identity of the data steward, Jane.
    pub(super) jane: Identity,
    pub(super) consent: Consent,
}

fn time_at(text: &str) -> Now {
    Now(text.to_owned())
}

impl ConsentFixture {
    pub(super) fn new() -> Self {
        Self::with_policy_change(|_| {})
    }

    /// Returns the first agency's default policy, which requires Jane's approval.
    pub(super) fn policy(&self) -> Policy {
        let stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
        let approval = Rules { stewards, ..Rules::default() };
        Policy { approval, ..crate::fixtures::policy() }
    }

    pub(super) fn with_policy_change(change: impl FnOnce(&mut Policy)) -> Self {
        let mut federation = Federation::new(JOB);
        let mut setup = federation.setup(0);
        let stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
        setup.policy.approval = Rules { stewards, ..Rules::default() };
        change(&mut setup.policy);
        federation.engines[0] =
            Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
        let jane = Identity::generate().unwrap();
        let stewards = [("jane".to_owned(), jane.verifying_key())].into();
        let mut fixture =
            Self { federation, jane, consent: Consent { stewards, ..Consent::default() } };
        fixture.sync_consent();
        fixture
    }

    /// Passes the consent state to the engine, as the daemon does after a decision.
    pub(super) fn sync_consent(&mut self) {
        self.federation.engines[0].set_consent(self.consent.clone());
    }

    fn job_hash(&self) -> String {
        self.federation.job.hash().to_string()
    }

    /// Approves the job for `v1`, the dataset's initial version.
    pub(super) fn approve(&mut self, expires: &str) {
        self.approve_version("v1", expires);
    }

    pub(super) fn approve_version(&mut self, version: &str, expires: &str) {
        let job = self.job_hash();
        let validity_period = ("2026-01-01T00:00:00Z", expires);
        let approval = Approval::new(("a", &job), ("d", version), "jane", validity_period);
        let approval = approval.sign(&self.jane).unwrap();
        self.consent.decide(&job, Decision::Approved { approval });
        self.sync_consent();
    }

    fn revoke(&mut self) {
        let (by, at) = ("jane".to_owned(), "2026-01-01T00:00:00Z".to_owned());
        let revoked =
            Decision::Revoked { by, at, reason: "a person withdrew".into(), message: None };
        self.consent.decide(&self.job_hash(), revoked);
        self.sync_consent();
    }

    /// Offers the job to the first agency and returns its decision.
    pub(super) fn answer(&mut self) -> JobDecision {
        self.federation.answer(0)
    }

    pub(super) fn assert_all_accept(&mut self) {
        for i in 0..5 {
            assert_eq!(self.federation.answer(i), JobDecision::Accepted);
        }
    }

    pub(super) fn audit_event_kinds(&self) -> Vec<&'static str> {
        self.federation
            .audits
            .iter()
            .filter(|(i, _)| *i == 0)
            .map(|(_, e)| &*e.kind().leak())
            .collect()
    }
}

pub(super) fn refusal_code_of(answer: &JobDecision) -> RefusalCode {
    match answer {
        JobDecision::Refused { code, .. } => *code,
        JobDecision::Accepted => panic!("accepted"),
    }
}

fn only_answer(sent: &[FromNode]) -> JobDecision {
    match sent {
        [FromNode::JobReply(reply)] => reply.answer.clone(),
        other => panic!("one answer expected: {other:?}"),
    }
}

#[test]
fn pending_job_is_accepted_in_the_same_session_once_approved() {
    let mut fixture = ConsentFixture::new();
    let before = fixture.federation.engines[0].ledger().status("d").unwrap();
    let JobDecision::Refused { code, text, .. } = fixture.answer() else { panic!("accepted") };
    assert_eq!(
        (code, text.as_str()),
        (RefusalCode::NotApproved, ""),
        "the refusal must have only a code and no text"
    );
    let [.., StateChange::Requested { job, manifest, .. }] =
        fixture.federation.persisted[0].as_slice()
    else {
        panic!("the approval request was not persisted")
    };
    assert_eq!(*job, fixture.job_hash());
    assert_eq!(manifest, fixture.federation.job.text());
    assert_eq!(
        fixture.federation.engines[0].ledger().status("d").unwrap(),
        before,
        "a pending job must not reserve budget"
    );
    // The node sends nothing while no steward has decided.
    assert_eq!(fixture.federation.reconsider(0), []);
    fixture.approve("2026-01-31T00:00:00Z");
    let sent = fixture.federation.reconsider(0);
    assert_eq!(only_answer(&sent), JobDecision::Accepted);
    assert_eq!(fixture.federation.reconsider(0), []);
    assert!(matches!(fixture.federation.persisted[0].last(), Some(StateChange::Accepted { .. })));
    assert_eq!(fixture.audit_event_kinds(), ["offer-seen", "request-opened", "job-accepted"]);
    let grounds = fixture.federation.audits.iter().rev().find_map(|(_, event)| match event {
        Event::JobAccepted { grounds, dataset_version, .. } => Some((grounds, dataset_version)),
        _ => None,
    });
    let (grounds, version) = grounds.unwrap();
    assert!(grounds.contains("approved by jane until 2026-01-31"), "{grounds}");
    assert_eq!(version, "v1");
}

#[test]
fn query_awaiting_approval_does_not_block_other_queries() {
    let mut fixture = ConsentFixture::new();
    fixture.federation.change(replace_with_query);
    let first = fixture.federation.job.clone();
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    for i in 1..5 {
        assert_eq!(fixture.federation.answer(i), JobDecision::Accepted);
    }
    // A different nonce makes a second query, which runs while the first awaits approval.
    fixture.federation.change(|manifest| manifest.nonce = "01".into());
    fixture.approve("2026-01-31T00:00:00Z");
    fixture.assert_all_accept();
    let full_cohort = NodeSet::full(5);
    let epoch_facts = fixture.federation.agree_keys(1);
    let server = fixture.federation.attempt(0, &epoch_facts, full_cohort.clone());
    assert_eq!(server.survivors(), Some(&full_cohort));
    let end = job_end_frame(&fixture);
    fixture.federation.job = first;
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.federation.reconsider(0), [], "only one query runs at a time");
    for i in 0..5 {
        fixture.federation.deliver_frame(i, end.clone());
    }
    // The other agencies accepted the first query earlier and only postponed it, so they need no new offer.
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
    let epoch_facts = fixture.federation.agree_keys(1);
    let server = fixture.federation.attempt(0, &epoch_facts, full_cohort.clone());
    assert_eq!(server.survivors(), Some(&full_cohort));
    assert_eq!(charge_count(&fixture), 2);
    let kinds = ["request-opened", "job-accepted"];
    let logged_kinds: Vec<_> =
        fixture.audit_event_kinds().into_iter().filter(|kind| kinds.contains(kind)).collect();
    assert_eq!(
        logged_kinds,
        ["request-opened", "job-accepted", "job-accepted"],
        "only the first query opens an approval request"
    );
}

#[test]
fn number_of_pending_queries_is_limited() {
    let mut fixture = ConsentFixture::new();
    fixture.federation.change(replace_with_query);
    let mut offer = |i: usize| {
        fixture.federation.change(|manifest| manifest.nonce = format!("{i:04x}"));
        refusal_code_of(&fixture.answer())
    };
    for i in 0..=MAX_WAITING_QUERIES {
        assert_eq!(offer(i), RefusalCode::NotApproved);
    }
    // The node tolerates slightly more than `MAX_WAITING_QUERIES` pending queries, but must refuse one of the next few
    // queries.
    assert!((1..9).any(|i| offer(i + MAX_WAITING_QUERIES) == RefusalCode::Busy));
}

#[test]
fn dataset_is_not_read_before_approval() {
    let mut fixture = ConsentFixture::new();
    let mut setup = fixture.federation.setup(0);
    setup.policy.approval = Rules::default();
    for source in setup.datasets.values_mut() {
        source.load = std::sync::Arc::new(|_| panic!("the dataset was opened before the approval"));
        source.version =
            std::sync::Arc::new(|| panic!("the dataset was opened before the approval"));
    }
    let ledger = BudgetLedger::replay(&fixture.federation.ledger_entries(0)).unwrap();
    fixture.federation.engines[0] = Engine::new(setup, ledger);
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
}

#[test]
fn modified_job_needs_a_new_approval() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    let modifications: [fn(&mut Manifest); 4] = [
        |manifest| manifest.nonce = "01".into(),
        |manifest| manifest.spec.training.rounds = 2,
        |manifest| manifest.spec.privacy.clip_norm = 2.0,
        |manifest| manifest.roster[4].signing_key = "ab".repeat(32),
    ];
    for modification in modifications {
        let approved = fixture.federation.job.clone();
        fixture.federation.change(modification);
        assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
        fixture.federation.job = approved;
    }
    assert_eq!(fixture.answer(), JobDecision::Accepted);
}

#[test]
fn a_policy_that_is_stricter_than_the_approval_wins() {
    let mut fixture = ConsentFixture::with_policy_change(|policy| policy.max_rounds = 1);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::PolicyOperation);
    let mut fixture =
        ConsentFixture::with_policy_change(|policy| policy.max_epsilon_per_year = 0.01);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::BudgetSpent);
    let note = fixture.federation.notes.iter().find(|n| n.contains("last 365 days")).unwrap();
    assert!(note.contains("the policy allows 0.01 a year"), "{note}");
}

#[test]
fn policy_change_applies_to_the_running_job() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    let apply_policy = |fixture: &mut ConsentFixture, rounds| {
        let policy = Policy { max_rounds: rounds, ..fixture.policy() };
        fixture.federation.engines[0].set_policy(policy);
        fixture.federation.reconsider(0)
    };
    assert_eq!(
        refusal_code_of(&only_answer(&apply_policy(&mut fixture, 1))),
        RefusalCode::NotApproved
    );
    assert!(fixture.federation.notes.last().unwrap().contains("policy of this node refuses"));
    assert_eq!(apply_policy(&mut fixture, 1), []);
    assert_eq!(only_answer(&apply_policy(&mut fixture, 1000)), JobDecision::Accepted);
    // The policy now requires pinned keys, so the job waits until they are pinned.
    let mut apply_roster_trust = |roster| {
        let policy = Policy { roster, ..fixture.policy() };
        fixture.federation.engines[0].set_policy(policy);
        only_answer(&fixture.federation.reconsider(0))
    };
    assert_eq!(refusal_code_of(&apply_roster_trust(RosterTrust::Pinned)), RefusalCode::NotApproved);
    assert_eq!(apply_roster_trust(RosterTrust::Aggregator), JobDecision::Accepted);
}

/// Runs the key agreement and the first attempt, calling `before_upload` just before agency 0 is invited to upload,
/// which is when it charges its budget. Returns the number of vectors that agency 0 uploaded.
pub(super) fn run_with_upload_hook(
    fixture: &mut ConsentFixture,
    before_upload: impl FnOnce(&mut ConsentFixture),
) -> usize {
    let epoch_facts = fixture.federation.agree_keys(1);
    run_attempt_with_upload_hook(fixture, &epoch_facts, before_upload)
}

fn run_attempt_with_upload_hook(
    fixture: &mut ConsentFixture,
    epoch_facts: &EpochFacts,
    before_upload: impl FnOnce(&mut ConsentFixture),
) -> usize {
    let config = fixture.federation.server();
    let view = fixture.federation.view(0);
    let (mut server, out) =
        ServerRound::open(&config, epoch_facts, view, NodeSet::full(5)).unwrap();
    let mut queue: std::collections::VecDeque<_> = crate::fixtures::outgoing_messages(out).into();
    let mut hook = Some(before_upload);
    let mut uploaded = 0;
    while let Some((node, message)) = queue.pop_front() {
        let is_upload_turn = node.0 == 0 && matches!(message, ServerMessage::UploadTurn(_));
        if let Some(hook) = hook.take_if(|_| is_upload_turn) {
            hook(fixture);
        }
        let answers = match node.0 {
            // Agency 0 may also send frames other than secure aggregation messages, which are filtered out here.
            0 => {
                let frame = tributary_wire::session::Secagg {
                    job: fixture.federation.job.hash().0,
                    frame: message.encode().into(),
                };
                let sent = fixture.federation.deliver_frame(0, ToNode::Secagg(frame));
                let limits = fixture.federation.limits;
                let message = |frame| match frame {
                    FromNode::Secagg(s) => Some(NodeMessage::decode(&s.frame, &limits).unwrap()),
                    _ => None,
                };
                sent.into_iter().filter_map(message).collect()
            }
            _ => fixture.federation.deliver_message(usize::from(node.0), &message),
        };
        for answer in answers {
            uploaded += usize::from(node.0 == 0 && matches!(answer, NodeMessage::MaskedDone(_)));
            queue.extend(crate::fixtures::outgoing_messages(server.handle(node, answer).unwrap()));
        }
    }
    assert!(hook.is_none(), "agency 0 was never invited to upload");
    uploaded
}

pub(super) fn charge_count(fixture: &ConsentFixture) -> usize {
    fixture.federation.ledger_entries(0).iter().filter(|e| e.kind == "budget-charged").count()
}

#[test]
fn round_of_an_approved_job_is_charged_and_written_to_the_audit_log() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    fixture.assert_all_accept();
    assert_eq!(run_with_upload_hook(&mut fixture, |_| {}), 1);
    assert_eq!(charge_count(&fixture), 1);
    let release = fixture.federation.audits.iter().find_map(|(i, event)| match event {
        Event::Release { rdp, epsilon_spent, operation, .. } if *i == 0 => {
            Some((*rdp, *epsilon_spent, operation.clone()))
        }
        _ => None,
    });
    let (rdp, spent, operation) = release.unwrap();
    assert!(rdp > 0.0);
    assert_eq!(operation, "statistics");
    let status = fixture.federation.engines[0].ledger().status("d").unwrap();
    assert_eq!(spent, Some(status.spent));
}

#[test]
fn only_final_messages_of_a_charged_attempt_skip_reloading_steward_decisions() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    fixture.assert_all_accept();
    let needs_decisions = |fixture: &ConsentFixture, message: &ServerMessage| {
        let (job, frame) = (fixture.federation.job.hash().0, message.encode().into());
        let frame = ToNode::Secagg(tributary_wire::session::Secagg { job, frame });
        fixture.federation.engines[0].needs_decisions(&frame)
    };
    let zero = Digest::ZERO;
    let round_result =
        RoundResult { context: zero, manifest: zero, sum_root: zero, signature: [0; 64] };
    let round_result = ServerMessage::from(round_result);
    let epoch_facts = fixture.federation.agree_keys(1);
    let check_before_charge =
        |fixture: &mut ConsentFixture| assert!(needs_decisions(fixture, &round_result));
    assert_eq!(run_attempt_with_upload_hook(&mut fixture, &epoch_facts, check_before_charge), 1);
    assert!(!needs_decisions(&fixture, &round_result));
    // The aggregator begins another attempt without having ended this one.
    let (config, view) = (fixture.federation.server(), fixture.federation.view(1));
    let (_, out) = ServerRound::open(&config, &epoch_facts, view, NodeSet::full(5)).unwrap();
    assert!(needs_decisions(&fixture, &crate::fixtures::outgoing_messages(out)[0].1));
}

#[test]
fn a_revocation_stops_the_job_before_its_next_charge_and_a_denial_ends_it() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    fixture.assert_all_accept();
    assert_eq!(
        run_with_upload_hook(&mut fixture, ConsentFixture::revoke),
        0,
        "the node uploaded after the revocation"
    );
    assert_eq!(charge_count(&fixture), 0);
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    let denial = Decision::Denied {
        by: "jane".into(),
        at: crate::fixtures::now().0,
        reason: "no".into(),
        message: None,
    };
    fixture.consent.decide(&fixture.job_hash(), denial);
    fixture.sync_consent();
    fixture.federation.reconsider(0);
    let engine = &fixture.federation.engines[0];
    assert!(engine.job().is_none() && engine.ledger().is_closed(&fixture.job_hash()));
    assert_eq!(
        engine.ledger().status("d").unwrap().committed,
        0.0,
        "the unused reservation must be freed"
    );
    assert!(matches!(fixture.federation.persisted[0].last(), Some(StateChange::Ended { .. })));
    let event_kinds = fixture.audit_event_kinds();
    assert_eq!(event_kinds[event_kinds.len() - 2..], ["job-paused", "job-ended"]);
    // A new approval does not revive the job, because the node has erased the job's secure aggregation keys.
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::Unsupported);
}

#[test]
fn expired_approval_pauses_the_job_and_a_new_one_resumes_it() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-02T00:00:00Z");
    fixture.assert_all_accept();
    let advance_past_expiry =
        |fixture: &mut ConsentFixture| fixture.federation.time = time_at("2026-01-02T00:00:00Z");
    assert_eq!(
        run_with_upload_hook(&mut fixture, advance_past_expiry),
        0,
        "the node uploaded after the approval expired"
    );
    assert_eq!(charge_count(&fixture), 0);
    let committed = fixture.federation.engines[0].ledger().status("d").unwrap().committed;
    assert!(committed > 0.0, "a paused job keeps its reservation");
    let is_request = |change: &StateChange| matches!(change, StateChange::Requested { .. });
    assert!(
        fixture.federation.persisted[0].iter().any(is_request),
        "a new approval request must be stored"
    );
    assert_eq!(fixture.federation.reconsider(0), [], "the deferral is sent only once");
    fixture.approve("2026-01-31T00:00:00Z");
    let sent = fixture.federation.reconsider(0);
    assert_eq!(only_answer(&sent), JobDecision::Accepted);
    assert_eq!(fixture.audit_event_kinds().last(), Some(&"job-resumed"));
}

#[test]
fn pause_is_audited_once_despite_repeated_offers() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-02T00:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    fixture.federation.time = time_at("2026-01-02T00:00:00Z");
    for _ in 0..3 {
        assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    }
    assert_eq!(fixture.audit_event_kinds(), ["offer-seen", "job-accepted", "job-paused"]);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    assert_eq!(fixture.audit_event_kinds().last(), Some(&"job-resumed"));
}

#[test]
fn approval_expiry_uses_the_time_supplied_by_the_caller() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-02T00:00:00Z");
    fixture.federation.time = time_at("2026-01-02T00:00:01Z");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    // Setting the clock back would revive the approval, which is why the daemon's clock is monotonic.
    fixture.federation.time = time_at("2026-01-01T12:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
}

#[test]
fn a_dataset_that_changes_voids_the_approval_at_the_offer_and_between_rounds() {
    let mut fixture = ConsentFixture::new();
    fixture.approve_version("v0", "2026-01-31T00:00:00Z");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    let last_note = |fixture: &ConsentFixture| fixture.federation.notes.last().unwrap().clone();
    assert!(
        last_note(&fixture).contains("has changed since jane approved"),
        "{}",
        last_note(&fixture)
    );
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
    *fixture.federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(
        refusal_code_of(&only_answer(&fixture.federation.reconsider(0))),
        RefusalCode::NotApproved
    );
    assert!(
        last_note(&fixture).contains("it was version v1, and is now version v2"),
        "{}",
        last_note(&fixture)
    );
    // Once the new version is approved, the dataset is reloaded and the job resumes without a restart.
    fixture.approve_version("v2", "2026-01-31T00:00:00Z");
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
    let is_reload_event =
        |event: &(usize, Event)| matches!(&event.1, Event::DatasetChanged { is, .. } if is == "v2");
    assert!(fixture.federation.audits.iter().any(is_reload_event));
}

/// An unreadable dataset needs no steward's decision, and the other parties are told that the problem is technical.
#[test]
fn unreadable_dataset_defers_an_approved_job_when_offered_and_when_running() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    let set_version = |fixture: &ConsentFixture, version: Result<&str, &str>| {
        let version = version.map(str::to_owned).map_err(str::to_owned);
        *fixture.federation.versions[0].lock().unwrap() = version;
    };
    let text = |answer: &JobDecision| match answer {
        JobDecision::Refused { code: RefusalCode::NotApproved, text, .. } => text.to_string(),
        other => panic!("{other:?}"),
    };
    set_version(&fixture, Err("/srv/d.csv: no such file"));
    assert_eq!(text(&fixture.answer()), "the dataset cannot be read now");
    let note = fixture.federation.notes.last().unwrap();
    assert!(
        note.starts_with("job toy is deferred: the dataset d cannot be read now: /srv/d"),
        "{note}"
    );
    assert_eq!(fixture.federation.reconsider(0), [], "the deferral is sent only once");
    set_version(&fixture, Ok("v1"));
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
    set_version(&fixture, Err("/srv/d.csv: no such file"));
    assert_eq!(
        text(&only_answer(&fixture.federation.reconsider(0))),
        "the dataset cannot be read now"
    );
    // The dataset is readable again, but its version is not the approved one, so a steward must decide again. A
    // deferral for a missing approval has no public text.
    set_version(&fixture, Ok("v2"));
    assert_eq!(text(&only_answer(&fixture.federation.reconsider(0))), "");
    set_version(&fixture, Ok("v1"));
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
}

#[test]
fn rounds_run_within_the_hours_and_the_job_waits_outside_of_them() {
    #[derive(serde::Deserialize)]
    struct File {
        hours: Vec<Hours>,
    }
    // 2026-01-01 is a Thursday.
    let text = "hours = [{ days = [\"thu\"], from = \"20:00\", to = \"06:00\" }]";
    let hours = toml::from_str::<File>(text).unwrap().hours;
    let mut fixture = ConsentFixture::with_policy_change(|policy| policy.hours = hours);
    fixture.approve("2026-01-31T00:00:00Z");
    let JobDecision::Refused { code, text, .. } = fixture.answer() else { panic!("accepted") };
    assert_eq!(code, RefusalCode::OutsideHours);
    assert_eq!(text.as_str(), "until 2026-01-01T20:00:00Z");
    fixture.federation.time = time_at("2026-01-01T20:00:00Z");
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
    for i in 1..5 {
        assert_eq!(fixture.federation.answer(i), JobDecision::Accepted);
    }
    // A round that began within the permitted hours finishes, and the next round waits.
    let advance_past_hours =
        |fixture: &mut ConsentFixture| fixture.federation.time = time_at("2026-01-02T06:00:00Z");
    assert_eq!(run_with_upload_hook(&mut fixture, advance_past_hours), 1);
    assert_eq!(charge_count(&fixture), 1);
    // The node reconnects and is offered the job again.
    fixture.federation.engines[0].hello("again");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::OutsideHours);
    assert_eq!(fixture.federation.reconsider(0), []);
    fixture.federation.time = time_at("2026-01-08T20:00:00Z");
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
}

#[test]
fn roster_with_an_unpinned_agency_is_refused_and_details_stay_local() {
    let mut fixture =
        ConsentFixture::with_policy_change(|policy| policy.roster = RosterTrust::Pinned);
    fixture.approve("2026-01-31T00:00:00Z");
    let fingerprints: Vec<_> = fixture
        .federation
        .job
        .manifest()
        .roster
        .iter()
        .map(|entry| (entry.agency.clone(), crate::consent::pins::fingerprint_of(entry)))
        .collect();
    // Pins all other agencies except the last, which stands for a fake agency added by the aggregator.
    fixture.consent.peers = fingerprints[1..4].iter().cloned().collect();
    fixture.sync_consent();
    let JobDecision::Refused { code, text, .. } = fixture.answer() else { panic!("accepted") };
    assert_eq!((code, text.as_str()), (RefusalCode::PolicyRoster, ""));
    let (agency, fingerprint) = &fingerprints[4];
    let note = fixture.federation.notes.iter().find(|n| n.contains(fingerprint)).unwrap();
    assert!(note.contains(&format!("{agency} with {fingerprint}")), "{note}");
    assert!(note.contains("peers add"), "{note}");
    let Some((0, Event::JobRefused { why, .. })) = fixture.federation.audits.last() else {
        panic!("the refusal is not in the audit log")
    };
    assert!(why.contains(fingerprint), "{why}");
    // A key that differs from the agency's pinned key is refused too.
    let other = Identity::generate().unwrap().verifying_key().fingerprint();
    fixture.consent.peers.insert(agency.clone(), other);
    fixture.sync_consent();
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::PolicyRoster);
    fixture.consent.peers.insert(agency.clone(), fingerprint.clone());
    fixture.sync_consent();
    assert_eq!(fixture.answer(), JobDecision::Accepted);
}

#[test]
fn first_use_pins_durably_before_the_job_is_accepted_and_refuses_another_key_later() {
    let mut fixture =
        ConsentFixture::with_policy_change(|policy| policy.roster = RosterTrust::FirstUse);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    let changes = &fixture.federation.persisted[0];
    let pinned: Vec<_> = changes
        .iter()
        .filter_map(|change| match change {
            StateChange::Pinned(row) => Some((row.agency.clone(), row.fingerprint.clone())),
            _ => None,
        })
        .collect();
    assert_eq!(pinned.len(), 4, "all agencies except this one are pinned");
    assert!(matches!(changes.last(), Some(StateChange::Accepted { .. })));
    fixture.consent.peers = pinned.into_iter().collect();
    let mut next =
        ConsentFixture::with_policy_change(|policy| policy.roster = RosterTrust::FirstUse);
    next.consent.peers = fixture.consent.peers.clone();
    next.sync_consent();
    let other = Identity::generate().unwrap().verifying_key();
    next.federation.change(|manifest| manifest.roster[2].signing_key = other.to_string());
    assert_eq!(refusal_code_of(&next.answer()), RefusalCode::PolicyRoster);
    // A key that differs from the pinned one is refused even if the policy trusts the aggregator's roster.
    let mut trusting =
        ConsentFixture::with_policy_change(|policy| policy.roster = RosterTrust::Aggregator);
    trusting.consent.peers = fixture.consent.peers.clone();
    trusting.sync_consent();
    trusting.federation.change(|manifest| manifest.roster[2].signing_key = other.to_string());
    assert_eq!(refusal_code_of(&trusting.answer()), RefusalCode::PolicyRoster);
}

fn job_end_frame(fixture: &ConsentFixture) -> ToNode {
    ToNode::JobEnd(JobEnd {
        job: fixture.federation.job.hash().0,
        outcome: JobOutcome::Stopped,
        text: Text::clipped("not every agency accepted in time"),
        certificate: None,
    })
}

#[test]
fn job_that_ended_while_the_node_was_offline_is_listed_in_hello_and_closed() {
    let mut fixture = ConsentFixture::new();
    let (job, end) = (fixture.federation.job.hash().0, job_end_frame(&fixture));
    let waiting_jobs_in_hello = |fixture: &mut ConsentFixture| {
        fixture.federation.engines[0].set_earlier_requests([job]);
        match fixture.federation.engines[0].hello("again") {
            FromNode::Hello(hello) => hello.waiting_jobs,
            other => panic!("expected a hello frame, got {other:?}"),
        }
    };
    assert_eq!(waiting_jobs_in_hello(&mut fixture), [job]);
    for _ in 0..2 {
        fixture.federation.deliver_frame(0, end.clone());
        assert!(matches!(
            fixture.federation.persisted[0].pop(),
            Some(StateChange::RequestClosed { .. })
        ));
        assert_eq!(
            fixture.audit_event_kinds(),
            ["job-ended"],
            "the job's end must be written to the audit log only once"
        );
    }
    // The end of a job that is offered again and accepted is also written to the audit log only once.
    assert_eq!(waiting_jobs_in_hello(&mut fixture), [job]);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    fixture.federation.deliver_frame(0, end);
    assert_eq!(
        fixture.audit_event_kinds(),
        ["job-ended", "offer-seen", "job-accepted", "job-ended"]
    );
}

#[test]
fn the_end_of_a_job_that_waits_closes_the_request() {
    let mut fixture = ConsentFixture::new();
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    let end = job_end_frame(&fixture);
    fixture.federation.deliver_frame(0, end.clone());
    let Some(StateChange::RequestClosed { outcome, .. }) = fixture.federation.persisted[0].pop()
    else {
        panic!("the approval request was not closed")
    };
    assert!(outcome.contains("in time"), "{outcome}");
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.federation.reconsider(0), [], "approving an ended job has no effect");
    // The `pop` above simulates a crash before the job's end was persisted. The aggregator then sends the end again.
    fixture.federation.restart(0);
    fixture.federation.deliver_frame(0, end);
    assert!(matches!(
        fixture.federation.persisted[0].last(),
        Some(StateChange::RequestClosed { .. })
    ));
}

#[test]
fn no_steward_is_asked_without_a_policy_and_a_refusal_by_policy_closes_the_request() {
    let mut fixture = ConsentFixture::new();
    let requests = |fixture: &ConsentFixture| {
        let is_request = |change: &&StateChange| matches!(change, StateChange::Requested { .. });
        fixture.federation.persisted[0].iter().filter(is_request).count()
    };
    fixture.federation.engines[0].suspend("no policy at x");
    assert_eq!(
        (refusal_code_of(&fixture.answer()), requests(&fixture)),
        (RefusalCode::NotApproved, 0)
    );
    let policy = fixture.policy();
    let apply_policy = |fixture: &mut ConsentFixture, policy: Policy| {
        fixture.federation.engines[0].set_policy(policy);
        refusal_code_of(&only_answer(&fixture.federation.reconsider(0)))
    };
    assert_eq!(apply_policy(&mut fixture, policy.clone()), RefusalCode::NotApproved);
    assert_eq!(requests(&fixture), 1);
    fixture.federation.engines[0].suspend("no policy at x");
    fixture.federation.reconsider(0);
    let strict = Policy { datasets: Vec::new(), ..policy };
    assert_eq!(apply_policy(&mut fixture, strict), RefusalCode::UnknownDataset);
    assert!(matches!(
        fixture.federation.persisted[0].last(),
        Some(StateChange::RequestClosed { .. })
    ));
    assert_eq!(requests(&fixture), 1);
}
