//! Tests of the approval checks at the offer, before every round and before every charge.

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
use crate::fixtures::questions::{SHOWN, ask, card};
use crate::fixtures::{Federation, JOB};
use crate::policy::{Approval as Rules, Hours, Policy, RosterTrust};

/// A federation whose first agency requires a data steward's approval.
pub(super) struct Scene {
    pub(super) federation: Federation,
    pub(super) jane: Identity,
    pub(super) consent: Consent,
}

fn at(text: &str) -> Now {
    Now(text.to_owned())
}

impl Scene {
    pub(super) fn new() -> Self {
        Self::with(|_| {})
    }

    /// The first agency's policy, as it started with it.
    pub(super) fn policy(&self) -> Policy {
        let stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
        let approval = Rules { stewards, ..Rules::default() };
        Policy { approval, ..crate::fixtures::policy() }
    }

    pub(super) fn with(change: impl FnOnce(&mut Policy)) -> Self {
        let mut federation = Federation::new(JOB);
        let mut setup = federation.setup(0);
        let stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
        setup.policy.approval = Rules { stewards, ..Rules::default() };
        change(&mut setup.policy);
        federation.engines[0] =
            Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
        let jane = Identity::generate().unwrap();
        let stewards = [("jane".to_owned(), jane.verifying_key())].into();
        let mut scene =
            Self { federation, jane, consent: Consent { stewards, ..Consent::default() } };
        scene.sync_consent();
        scene
    }

    /// Passes the consent state to the engine, as the daemon does after a decision.
    pub(super) fn sync_consent(&mut self) {
        self.federation.engines[0].set_consent(self.consent.clone());
    }

    fn job(&self) -> String {
        self.federation.job.hash().to_string()
    }

    pub(super) fn approve(&mut self, expires: &str) {
        self.approve_version("v1", expires);
    }

    pub(super) fn approve_version(&mut self, version: &str, expires: &str) {
        let job = self.job();
        let times = ("2026-01-01T00:00:00Z", expires);
        let approval = Approval::new(("a", &job), ("d", version), "jane", times);
        let approval = approval.sign(&self.jane).unwrap();
        self.consent.decide(&job, Decision::Approved { approval });
        self.sync_consent();
    }

    fn revoke(&mut self) {
        let (by, at) = ("jane".to_owned(), "2026-01-01T00:00:00Z".to_owned());
        let revoked =
            Decision::Revoked { by, at, reason: "a person withdrew".into(), message: None };
        self.consent.decide(&self.job(), revoked);
        self.sync_consent();
    }

    pub(super) fn answer(&mut self) -> JobDecision {
        self.federation.answer(0)
    }

    pub(super) fn everybody_accepts(&mut self) {
        for i in 0..5 {
            assert_eq!(self.federation.answer(i), JobDecision::Accepted);
        }
    }

    pub(super) fn kinds(&self) -> Vec<&'static str> {
        self.federation
            .audits
            .iter()
            .filter(|(i, _)| *i == 0)
            .map(|(_, e)| &*e.kind().leak())
            .collect()
    }
}

pub(super) fn code(answer: &JobDecision) -> RefusalCode {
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
fn a_job_reads_a_hidden_column_only_if_a_steward_has_approved_it() {
    let groups = "[data]\ngroups = [{ column = \"x\", edges = [5.0] }]\n";
    let gate = "gate = [{ metric = \"accuracy\", by = \"x\", difference = 0.1 }]\n";
    let job = JOB.replace("[data]\n", groups);
    let job = format!("{job}\n[evaluation]\n\n[fairness]\n{gate}");
    let answer = |columns: &str| {
        let mut federation = Federation::new(&job);
        federation.engines[0].set_cards(card(columns));
        federation.answer(0)
    };
    // Every spelling that would match the table's column is covered.
    let hides = "X = { hidden = true }";
    assert_eq!(code(&answer(hides)), RefusalCode::SchemaMismatch);
    assert_eq!(code(&answer("y = { hidden = true }")), RefusalCode::SchemaMismatch);
    assert_eq!(answer("z = { hidden = true }"), JobDecision::Accepted);
    let mut scene = Scene::new();
    scene.federation.change(|manifest| manifest.spec = JobSpec::from_toml(&job).unwrap());
    scene.federation.engines[0].set_cards(card(hides));
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(scene.answer(), JobDecision::Accepted);
}

/// The approval predates the decision to hide the column.
#[test]
fn a_job_that_a_steward_has_approved_stops_when_the_card_hides_what_it_reads() {
    let mut scene = Scene::new();
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    let approve = |scene: &mut Scene, hidden: &[&str]| {
        let (job, times) = (scene.job(), ("2026-01-01T00:00:00Z", "2026-01-31T00:00:00Z"));
        let approval = Approval::new(("a", &job), ("d", "v1"), "jane", times);
        let hidden = Some(hidden.iter().map(|name| (*name).to_owned()).collect());
        let approval = Approval { hidden, ..approval }.sign(&scene.jane).unwrap();
        scene.consent.decide(&job, Decision::Approved { approval });
        scene.sync_consent();
    };
    approve(&mut scene, &[]);
    scene.everybody_accepts();
    scene.federation.engines[0].set_cards(card("X = { hidden = true }"));
    let sent = scene.federation.reconsider(0);
    assert_eq!(code(&only_answer(&sent)), RefusalCode::NotApproved);
    approve(&mut scene, &["x"]);
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
}

/// Other parties already know the job, so it waits for a steward's review.
#[test]
fn a_job_stops_when_the_card_hides_what_it_reads() {
    let mut scene = Scene::with(|policy| policy.approval = Rules::not_required());
    scene.everybody_accepts();
    scene.federation.engines[0].set_cards(card("X = { hidden = true }"));
    let sent = scene.federation.reconsider(0);
    assert_eq!(code(&only_answer(&sent)), RefusalCode::NotApproved);
    scene.federation.engines[0].set_cards(card(SHOWN));
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
}

#[test]
fn pending_job_is_accepted_in_the_same_session_once_approved() {
    let mut scene = Scene::new();
    let before = scene.federation.engines[0].ledger().status("d").unwrap();
    let JobDecision::Refused { code, text, .. } = scene.answer() else { panic!("accepted") };
    assert_eq!((code, text.as_str()), (RefusalCode::NotApproved, ""), "a code and no word more");
    let [.., StateChange::Requested { job, manifest, .. }] =
        scene.federation.persisted[0].as_slice()
    else {
        panic!("the request is not durable")
    };
    assert_eq!(*job, scene.job());
    assert_eq!(manifest, scene.federation.job.text());
    assert_eq!(scene.federation.engines[0].ledger().status("d").unwrap(), before, "costs nothing");
    // The node sends nothing while no steward has decided.
    assert_eq!(scene.federation.reconsider(0), []);
    scene.approve("2026-01-31T00:00:00Z");
    let sent = scene.federation.reconsider(0);
    assert_eq!(only_answer(&sent), JobDecision::Accepted);
    assert_eq!(scene.federation.reconsider(0), []);
    assert!(matches!(scene.federation.persisted[0].last(), Some(StateChange::Accepted { .. })));
    assert_eq!(scene.kinds(), ["offer-seen", "request-opened", "job-accepted"]);
    let grounds = scene.federation.audits.iter().rev().find_map(|(_, event)| match event {
        Event::JobAccepted { grounds, dataset_version, .. } => Some((grounds, dataset_version)),
        _ => None,
    });
    let (grounds, version) = grounds.unwrap();
    assert!(grounds.contains("approved by jane until 2026-01-31"), "{grounds}");
    assert_eq!(version, "v1");
}

#[test]
fn query_awaiting_approval_does_not_block_other_queries() {
    let mut scene = Scene::new();
    scene.federation.change(ask);
    let first = scene.federation.job.clone();
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    for i in 1..5 {
        assert_eq!(scene.federation.answer(i), JobDecision::Accepted);
    }
    scene.federation.change(|m| m.nonce = "01".into());
    scene.approve("2026-01-31T00:00:00Z");
    scene.everybody_accepts();
    let everybody = NodeSet::full(5);
    let facts = scene.federation.agree(1);
    let server = scene.federation.attempt(0, &facts, everybody.clone());
    assert_eq!(server.survivors(), Some(&everybody));
    let end = end_of(&scene);
    scene.federation.job = first;
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(scene.federation.reconsider(0), [], "one at a time");
    for i in 0..5 {
        scene.federation.give(i, end.clone());
    }
    // The other agencies still hold the query, so they need no new offer.
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
    let facts = scene.federation.agree(1);
    let server = scene.federation.attempt(0, &facts, everybody.clone());
    assert_eq!(server.survivors(), Some(&everybody));
    assert_eq!(charges(&scene), 2);
    let kinds = ["request-opened", "job-accepted"];
    let said: Vec<_> = scene.kinds().into_iter().filter(|kind| kinds.contains(kind)).collect();
    assert_eq!(said, ["request-opened", "job-accepted", "job-accepted"], "approved once");
}

#[test]
fn number_of_pending_queries_is_limited() {
    let mut scene = Scene::new();
    scene.federation.change(ask);
    let mut offer = |i: usize| {
        scene.federation.change(|m| m.nonce = format!("{i:04x}"));
        code(&scene.answer())
    };
    for i in 0..=MAX_WAITING_QUERIES {
        assert_eq!(offer(i), RefusalCode::NotApproved);
    }
    assert!((1..9).any(|i| offer(i + MAX_WAITING_QUERIES) == RefusalCode::Busy));
}

#[test]
fn dataset_is_not_read_before_approval() {
    let mut scene = Scene::new();
    let mut setup = scene.federation.setup(0);
    setup.policy.approval = Rules::default();
    for source in setup.datasets.values_mut() {
        source.load = Box::new(|_| panic!("opened"));
        source.version = Box::new(|| panic!("opened"));
    }
    let ledger = BudgetLedger::replay(&scene.federation.ledger_entries(0)).unwrap();
    scene.federation.engines[0] = Engine::new(setup, ledger);
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
}

#[test]
fn the_same_job_under_other_parameters_waits_again() {
    let mut scene = Scene::new();
    scene.approve("2026-01-31T00:00:00Z");
    let replays: [fn(&mut Manifest); 4] = [
        |m| m.nonce = "01".into(),
        |m| m.spec.training.rounds = 2,
        |m| m.spec.privacy.clip_norm = 2.0,
        |m| m.roster[4].signing_key = "ab".repeat(32),
    ];
    for replay in replays {
        let approved = scene.federation.job.clone();
        scene.federation.change(replay);
        assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
        scene.federation.job = approved;
    }
    assert_eq!(scene.answer(), JobDecision::Accepted);
}

#[test]
fn a_policy_that_is_stricter_than_the_approval_wins() {
    let mut scene = Scene::with(|policy| policy.max_rounds = 1);
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(code(&scene.answer()), RefusalCode::PolicyOperation);
    let mut scene = Scene::with(|policy| policy.max_epsilon_per_year = 0.01);
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(code(&scene.answer()), RefusalCode::BudgetSpent);
    let note = scene.federation.notes.iter().find(|n| n.contains("last 365 days")).unwrap();
    assert!(note.contains("the policy allows 0.01 a year"), "{note}");
}

#[test]
fn policy_change_applies_to_the_running_job() {
    let mut scene = Scene::new();
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(scene.answer(), JobDecision::Accepted);
    let save = |scene: &mut Scene, rounds| {
        let policy = Policy { max_rounds: rounds, ..scene.policy() };
        scene.federation.engines[0].set_policy(policy);
        scene.federation.reconsider(0)
    };
    assert_eq!(code(&only_answer(&save(&mut scene, 1))), RefusalCode::NotApproved);
    assert!(scene.federation.notes.last().unwrap().contains("policy of this node refuses"));
    assert_eq!(save(&mut scene, 1), []);
    assert_eq!(only_answer(&save(&mut scene, 1000)), JobDecision::Accepted);
    // The policy now requires pinned keys, so the job waits until they are pinned.
    let mut trust = |roster| {
        let policy = Policy { roster, ..scene.policy() };
        scene.federation.engines[0].set_policy(policy);
        only_answer(&scene.federation.reconsider(0))
    };
    assert_eq!(code(&trust(RosterTrust::Pinned)), RefusalCode::NotApproved);
    assert_eq!(trust(RosterTrust::Aggregator), JobDecision::Accepted);
}

/// Runs the key agreement and the first attempt, calling `before_the_turn` just before agency 0's turn to upload.
/// Returns the number of vectors that it uploaded.
pub(super) fn up_to_the_charge(
    scene: &mut Scene,
    before_the_turn: impl FnOnce(&mut Scene),
) -> usize {
    let facts = scene.federation.agree(1);
    attempt_up_to_the_charge(scene, &facts, before_the_turn)
}

fn attempt_up_to_the_charge(
    scene: &mut Scene,
    facts: &EpochFacts,
    before_the_turn: impl FnOnce(&mut Scene),
) -> usize {
    let config = scene.federation.server();
    let view = scene.federation.view(0);
    let (mut server, out) = ServerRound::open(&config, facts, view, NodeSet::full(5)).unwrap();
    let mut queue: std::collections::VecDeque<_> = crate::fixtures::sends(out).into();
    let mut hold = Some(before_the_turn);
    let mut uploaded = 0;
    while let Some((node, message)) = queue.pop_front() {
        let turn = node.0 == 0 && matches!(message, ServerMessage::UploadTurn(_));
        if let Some(hold) = hold.take_if(|_| turn) {
            hold(scene);
        }
        let answers = match node.0 {
            // This agency also returns frames other than protocol messages.
            0 => {
                let frame = tributary_wire::session::Secagg {
                    job: scene.federation.job.hash().0,
                    frame: message.encode().into(),
                };
                let sent = scene.federation.give(0, ToNode::Secagg(frame));
                let limits = scene.federation.limits;
                let message = |frame| match frame {
                    FromNode::Secagg(s) => Some(NodeMessage::decode(&s.frame, &limits).unwrap()),
                    _ => None,
                };
                sent.into_iter().filter_map(message).collect()
            }
            _ => scene.federation.tell(usize::from(node.0), &message),
        };
        for answer in answers {
            uploaded += usize::from(node.0 == 0 && matches!(answer, NodeMessage::MaskedDone(_)));
            queue.extend(crate::fixtures::sends(server.handle(node, answer).unwrap()));
        }
    }
    assert!(hold.is_none(), "no turn to upload came");
    uploaded
}

pub(super) fn charges(scene: &Scene) -> usize {
    scene.federation.ledger_entries(0).iter().filter(|e| e.kind == "budget-charged").count()
}

#[test]
fn a_round_of_an_approved_job_is_charged_and_recorded() {
    let mut scene = Scene::new();
    scene.approve("2026-01-31T00:00:00Z");
    scene.everybody_accepts();
    assert_eq!(up_to_the_charge(&mut scene, |_| {}), 1);
    assert_eq!(charges(&scene), 1);
    let release = scene.federation.audits.iter().find_map(|(i, event)| match event {
        Event::Release { rdp, epsilon_spent, operation, .. } if *i == 0 => {
            Some((*rdp, *epsilon_spent, operation.clone()))
        }
        _ => None,
    });
    let (rdp, spent, operation) = release.unwrap();
    assert!(rdp > 0.0);
    assert_eq!(operation, "statistics");
    let status = scene.federation.engines[0].ledger().status("d").unwrap();
    assert_eq!(spent, Some(status.spent));
}

#[test]
fn only_final_steps_of_a_charged_attempt_skip_reloading_decisions() {
    let mut scene = Scene::new();
    scene.approve("2026-01-31T00:00:00Z");
    scene.everybody_accepts();
    let needs = |scene: &Scene, message: &ServerMessage| {
        let (job, frame) = (scene.federation.job.hash().0, message.encode().into());
        let frame = ToNode::Secagg(tributary_wire::session::Secagg { job, frame });
        scene.federation.engines[0].needs_decisions(&frame)
    };
    let zero = Digest::ZERO;
    let last = RoundResult { context: zero, manifest: zero, sum_root: zero, signature: [0; 64] };
    let last = ServerMessage::from(last);
    let facts = scene.federation.agree(1);
    let unpaid = |scene: &mut Scene| assert!(needs(scene, &last));
    assert_eq!(attempt_up_to_the_charge(&mut scene, &facts, unpaid), 1);
    assert!(!needs(&scene, &last));
    // The aggregator begins another attempt without having ended this one.
    let (config, view) = (scene.federation.server(), scene.federation.view(1));
    let (_, out) = ServerRound::open(&config, &facts, view, NodeSet::full(5)).unwrap();
    assert!(needs(&scene, &crate::fixtures::sends(out)[0].1));
}

#[test]
fn a_revocation_stops_the_job_before_its_next_charge_and_ends_it_here() {
    let mut scene = Scene::new();
    scene.approve("2026-01-31T00:00:00Z");
    scene.everybody_accepts();
    assert_eq!(up_to_the_charge(&mut scene, Scene::revoke), 0, "it uploaded");
    assert_eq!(charges(&scene), 0);
    let engine = &scene.federation.engines[0];
    assert!(engine.job().is_none() && engine.ledger().is_closed(&scene.job()));
    assert_eq!(engine.ledger().status("d").unwrap().committed, 0.0, "the rest is free again");
    assert!(matches!(scene.federation.persisted[0].last(), Some(StateChange::Ended { .. })));
    let tail = scene.kinds();
    assert_eq!(tail[tail.len() - 2..], ["job-paused", "job-ended"]);
    // A new approval does not revive the job, because its keys are erased.
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(code(&scene.answer()), RefusalCode::Unsupported);
}

#[test]
fn expired_approval_pauses_the_job_and_a_new_one_resumes_it() {
    let mut scene = Scene::new();
    scene.approve("2026-01-02T00:00:00Z");
    scene.everybody_accepts();
    let late = |scene: &mut Scene| scene.federation.time = at("2026-01-02T00:00:00Z");
    assert_eq!(up_to_the_charge(&mut scene, late), 0, "it uploaded");
    assert_eq!(charges(&scene), 0);
    let committed = scene.federation.engines[0].ledger().status("d").unwrap().committed;
    assert!(committed > 0.0, "the job still waits");
    let is_request = |record: &StateChange| matches!(record, StateChange::Requested { .. });
    assert!(scene.federation.persisted[0].iter().any(is_request), "a data steward hears of it");
    assert_eq!(scene.federation.reconsider(0), [], "it was said once");
    scene.approve("2026-01-31T00:00:00Z");
    let sent = scene.federation.reconsider(0);
    assert_eq!(only_answer(&sent), JobDecision::Accepted);
    assert_eq!(scene.kinds().last(), Some(&"job-resumed"));
}

#[test]
fn pause_is_audited_once_despite_repeated_offers() {
    let mut scene = Scene::new();
    scene.approve("2026-01-02T00:00:00Z");
    assert_eq!(scene.answer(), JobDecision::Accepted);
    scene.federation.time = at("2026-01-02T00:00:00Z");
    for _ in 0..3 {
        assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    }
    assert_eq!(scene.kinds(), ["offer-seen", "job-accepted", "job-paused"]);
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(scene.answer(), JobDecision::Accepted);
    assert_eq!(scene.kinds().last(), Some(&"job-resumed"));
}

#[test]
fn an_approval_is_judged_by_the_time_that_the_driver_gives() {
    let mut scene = Scene::new();
    scene.approve("2026-01-02T00:00:00Z");
    scene.federation.time = at("2026-01-02T00:00:01Z");
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    // Setting the clock back would revive the approval, which is why the daemon's clock is monotonic.
    scene.federation.time = at("2026-01-01T12:00:00Z");
    assert_eq!(scene.answer(), JobDecision::Accepted);
}

#[test]
fn a_dataset_that_changes_voids_the_approval_at_the_offer_and_between_rounds() {
    let mut scene = Scene::new();
    scene.approve_version("v0", "2026-01-31T00:00:00Z");
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    let said = |scene: &Scene| scene.federation.notes.last().unwrap().clone();
    assert!(said(&scene).contains("has changed since jane approved"), "{}", said(&scene));
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
    *scene.federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(code(&only_answer(&scene.federation.reconsider(0))), RefusalCode::NotApproved);
    assert!(said(&scene).contains("it was version v1, and is now version v2"), "{}", said(&scene));
    // With an approval of the new version it is read again, and the job goes on without a restart.
    scene.approve_version("v2", "2026-01-31T00:00:00Z");
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
    let read =
        |event: &(usize, Event)| matches!(&event.1, Event::DatasetChanged { is, .. } if is == "v2");
    assert!(scene.federation.audits.iter().any(read));
}

/// No decision is needed, and the other parties are told that the problem is technical.
#[test]
fn an_approved_job_waits_for_its_data_at_the_offer_and_in_progress() {
    let mut scene = Scene::new();
    scene.approve("2026-01-31T00:00:00Z");
    let set = |scene: &Scene, version: Result<&str, &str>| {
        let version = version.map(str::to_owned).map_err(str::to_owned);
        *scene.federation.versions[0].lock().unwrap() = version;
    };
    let text = |answer: &JobDecision| match answer {
        JobDecision::Refused { code: RefusalCode::NotApproved, text, .. } => text.to_string(),
        other => panic!("{other:?}"),
    };
    set(&scene, Err("/srv/d.csv: no such file"));
    assert_eq!(text(&scene.answer()), "the dataset cannot be read now");
    let note = scene.federation.notes.last().unwrap();
    assert!(note.starts_with("job toy waits: the dataset d cannot be read now: /srv/d"), "{note}");
    assert_eq!(scene.federation.reconsider(0), [], "it was said once");
    set(&scene, Ok("v1"));
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
    set(&scene, Err("/srv/d.csv: no such file"));
    assert_eq!(
        text(&only_answer(&scene.federation.reconsider(0))),
        "the dataset cannot be read now"
    );
    // A different file appears, so a steward must decide again.
    set(&scene, Ok("v2"));
    assert_eq!(text(&only_answer(&scene.federation.reconsider(0))), "");
    set(&scene, Ok("v1"));
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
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
    let mut scene = Scene::with(|policy| policy.hours = hours);
    scene.approve("2026-01-31T00:00:00Z");
    let JobDecision::Refused { code: why, text, .. } = scene.answer() else { panic!("accepted") };
    assert_eq!(why, RefusalCode::OutsideHours);
    assert_eq!(text.as_str(), "until 2026-01-01T20:00:00Z");
    scene.federation.time = at("2026-01-01T20:00:00Z");
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
    for i in 1..5 {
        assert_eq!(scene.federation.answer(i), JobDecision::Accepted);
    }
    // A round that began in time ends, and the next one waits.
    let close = |scene: &mut Scene| scene.federation.time = at("2026-01-02T06:00:00Z");
    assert_eq!(up_to_the_charge(&mut scene, close), 1);
    assert_eq!(charges(&scene), 1);
    scene.federation.engines[0].hello("again");
    assert_eq!(code(&scene.answer()), RefusalCode::OutsideHours);
    assert_eq!(scene.federation.reconsider(0), []);
    scene.federation.time = at("2026-01-08T20:00:00Z");
    assert_eq!(only_answer(&scene.federation.reconsider(0)), JobDecision::Accepted);
}

#[test]
fn a_roster_with_an_invented_agency_is_refused_with_a_code_and_named_here() {
    let mut scene = Scene::with(|policy| policy.roster = RosterTrust::Pinned);
    scene.approve("2026-01-31T00:00:00Z");
    let fingerprints: Vec<_> = scene
        .federation
        .job
        .manifest()
        .roster
        .iter()
        .map(|entry| (entry.agency.clone(), crate::consent::pins::fingerprint_of(entry)))
        .collect();
    // All but the invented one.
    scene.consent.peers = fingerprints[1..4].iter().cloned().collect();
    scene.sync_consent();
    let JobDecision::Refused { code: why, text, .. } = scene.answer() else { panic!("accepted") };
    assert_eq!((why, text.as_str()), (RefusalCode::PolicyRoster, ""));
    let (agency, fingerprint) = &fingerprints[4];
    let note = scene.federation.notes.iter().find(|n| n.contains(fingerprint)).unwrap();
    assert!(note.contains(&format!("{agency} with {fingerprint}")), "{note}");
    assert!(note.contains("peers add"), "{note}");
    let Some((0, Event::JobRefused { why, .. })) = scene.federation.audits.last() else {
        panic!("not recorded")
    };
    assert!(why.contains(fingerprint), "{why}");
    // Another key for an agency that is pinned.
    let other = Identity::generate().unwrap().verifying_key().fingerprint();
    scene.consent.peers.insert(agency.clone(), other);
    scene.sync_consent();
    assert_eq!(code(&scene.answer()), RefusalCode::PolicyRoster);
    scene.consent.peers.insert(agency.clone(), fingerprint.clone());
    scene.sync_consent();
    assert_eq!(scene.answer(), JobDecision::Accepted);
}

#[test]
fn first_use_pins_durably_before_the_job_is_accepted_and_refuses_another_key_later() {
    let mut scene = Scene::with(|policy| policy.roster = RosterTrust::FirstUse);
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(scene.answer(), JobDecision::Accepted);
    let records = &scene.federation.persisted[0];
    let pinned: Vec<_> = records
        .iter()
        .filter_map(|record| match record {
            StateChange::Pinned(row) => Some((row.agency.clone(), row.fingerprint.clone())),
            _ => None,
        })
        .collect();
    assert_eq!(pinned.len(), 4, "everybody but itself");
    assert!(matches!(records.last(), Some(StateChange::Accepted { .. })));
    scene.consent.peers = pinned.into_iter().collect();
    let mut next = Scene::with(|policy| policy.roster = RosterTrust::FirstUse);
    next.consent.peers = scene.consent.peers.clone();
    next.sync_consent();
    let other = Identity::generate().unwrap().verifying_key();
    next.federation.change(|m| m.roster[2].signing_key = other.to_string());
    assert_eq!(code(&next.answer()), RefusalCode::PolicyRoster);
    // A pinned key takes precedence even if the policy trusts the aggregator's roster.
    let mut trusting = Scene::with(|policy| policy.roster = RosterTrust::Aggregator);
    trusting.consent.peers = scene.consent.peers.clone();
    trusting.sync_consent();
    trusting.federation.change(|m| m.roster[2].signing_key = other.to_string());
    assert_eq!(code(&trusting.answer()), RefusalCode::PolicyRoster);
}

fn end_of(scene: &Scene) -> ToNode {
    ToNode::JobEnd(JobEnd {
        job: scene.federation.job.hash().0,
        outcome: JobOutcome::Stopped,
        text: Text::clipped("not every agency accepted in time"),
        certificate: None,
    })
}

#[test]
fn a_job_that_ended_while_the_node_was_away_is_asked_about_and_closed() {
    let mut scene = Scene::new();
    let (job, end) = (scene.federation.job.hash().0, end_of(&scene));
    let ask = |scene: &mut Scene| {
        scene.federation.engines[0].set_earlier_requests([job]);
        match scene.federation.engines[0].hello("again") {
            FromNode::Hello(hello) => hello.waiting_jobs,
            other => panic!("no hello but {other:?}"),
        }
    };
    assert_eq!(ask(&mut scene), [job]);
    for _ in 0..2 {
        scene.federation.give(0, end.clone());
        assert!(matches!(
            scene.federation.persisted[0].pop(),
            Some(StateChange::RequestClosed { .. })
        ));
        assert_eq!(scene.kinds(), ["job-ended"], "recorded once");
    }
    // The end of a job that is offered again and accepted is also audited only once.
    assert_eq!(ask(&mut scene), [job]);
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(scene.answer(), JobDecision::Accepted);
    scene.federation.give(0, end);
    assert_eq!(scene.kinds(), ["job-ended", "offer-seen", "job-accepted", "job-ended"]);
}

#[test]
fn the_end_of_a_job_that_waits_closes_the_request() {
    let mut scene = Scene::new();
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    let end = end_of(&scene);
    scene.federation.give(0, end.clone());
    let Some(StateChange::RequestClosed { outcome, .. }) = scene.federation.persisted[0].pop()
    else {
        panic!("still open")
    };
    assert!(outcome.contains("in time"), "{outcome}");
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(scene.federation.reconsider(0), [], "nobody asks any more");
    // The job's end was not persisted before the crash, and the aggregator sends it again.
    scene.federation.restart(0);
    scene.federation.give(0, end);
    assert!(matches!(
        scene.federation.persisted[0].last(),
        Some(StateChange::RequestClosed { .. })
    ));
}

#[test]
fn no_steward_is_asked_without_a_policy_and_a_refusal_closes_the_request() {
    let mut scene = Scene::new();
    let requests = |scene: &Scene| {
        let is_request = |record: &&StateChange| matches!(record, StateChange::Requested { .. });
        scene.federation.persisted[0].iter().filter(is_request).count()
    };
    scene.federation.engines[0].suspend("no policy at x");
    assert_eq!((code(&scene.answer()), requests(&scene)), (RefusalCode::NotApproved, 0));
    let policy = scene.policy();
    let save = |scene: &mut Scene, policy: Policy| {
        scene.federation.engines[0].set_policy(policy);
        code(&only_answer(&scene.federation.reconsider(0)))
    };
    assert_eq!(save(&mut scene, policy.clone()), RefusalCode::NotApproved);
    assert_eq!(requests(&scene), 1);
    scene.federation.engines[0].suspend("no policy at x");
    scene.federation.reconsider(0);
    let strict = Policy { datasets: Vec::new(), ..policy };
    assert_eq!(save(&mut scene, strict), RefusalCode::UnknownDataset);
    assert!(matches!(
        scene.federation.persisted[0].last(),
        Some(StateChange::RequestClosed { .. })
    ));
    assert_eq!(requests(&scene), 1);
}

#[test]
fn audit_events_for_offers_are_rate_limited() {
    let mut scene = Scene::new();
    // More offers than the hourly limit allows, even at one audit event each.
    for i in 0..110 {
        scene.federation.change(|m| m.nonce = format!("{i:04x}"));
        assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
        assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
        let end = end_of(&scene);
        scene.federation.give(0, end);
    }
    assert_eq!(scene.kinds().len(), 100);
    scene.federation.time = at("2026-01-01T01:00:00Z");
    scene.federation.change(|m| m.nonce = "ffff".into());
    scene.answer();
    let Some((_, Event::RequestOpened { why, .. })) = scene.federation.audits.last() else {
        panic!("not recorded")
    };
    assert!(why.contains("entries about offers were left out"), "{why}");
}

#[test]
fn rate_limited_request_is_audited_in_the_next_hour() {
    for is_offered_again in [true, false] {
        let mut scene = Scene::new();
        for i in 0..51 {
            scene.federation.change(|m| m.nonce = format!("{i:04x}"));
            scene.answer();
        }
        scene.federation.reconsider(0);
        assert_eq!(scene.kinds().len(), 100);
        scene.federation.time = at("2026-01-01T01:00:00Z");
        for _ in 0..2 {
            if is_offered_again {
                drop(scene.answer())
            } else {
                drop(scene.federation.reconsider(0))
            }
        }
        assert_eq!(scene.kinds().len(), 101);
        let last = scene.federation.audits.last();
        assert!(matches!(last, Some((_, Event::RequestOpened { job, .. })) if *job == scene.job()));
    }
}
