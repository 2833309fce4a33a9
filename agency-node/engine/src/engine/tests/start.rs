//! Tests of jobs that start from another job's model. No round starts before the model arrives, no other model is
//! accepted, and an interrupted transfer is repeated in full.

use tributary_job::ModelState;
use tributary_secagg::{
    Digest, EpochFacts, NodeSet, ResultQc, RoundView, ServerMessage, ServerRound,
};
use tributary_wire::limits::MAX_STATE_CHUNK_BYTES;
use tributary_wire::session::{JobDecision, JobStart, RefusalCode, ReportCode, StateChunk, ToNode};

use super::scaffold::{assert_variates_consistent, quorum_certificate};
use crate::consent::{Consent, Decision};
use crate::engine::StateChange;
use crate::fixtures::certified::{certify, open_from};
use crate::fixtures::{Federation, JOB, job_without_noise, outgoing_messages, policy};
use crate::policy::Policy;

/// A finished job with its last certified state.
struct FinishedJob {
    federation: Federation,
    state: ModelState,
    certificate: ResultQc,
}

impl FinishedJob {
    fn new(job: &str) -> Self {
        // A model of an earlier release can still be continued.
        let mut federation = Federation::new(job);
        federation.change(|manifest| manifest.version = 3);
        let mut state = federation.job.initial_state();
        state.completed = 2;
        state.parameters[0] = 7.5;
        state.momentum[0] = 2.5;
        state.normalisation.mean[0] = 0.25;
        let certificate = quorum_certificate(&federation, &state);
        Self { federation, state, certificate }
    }

    /// Returns a new federation whose job continues from this finished job's model.
    fn successor(&self, job: &str) -> Federation {
        let mut next = Federation::new(job);
        let (predecessor, certificate) = (&self.federation.job, self.certificate.encode());
        next.change(|manifest| {
            manifest.nonce = "01".into();
            manifest.start = Some(
                tributary_job::start_from_certificate(predecessor, &certificate, manifest).unwrap(),
            );
        });
        let manifest = predecessor.text().as_bytes().to_vec();
        next.start = Some(JobStart { manifest, certificate });
        next
    }

    /// Returns a new federation whose job evaluates this finished job's model together with that of `other`.
    fn comparison(&self, other: &Self) -> Federation {
        let mut next =
            self.successor(&format!("{}[evaluation]\n", JOB.replace("rounds = 3", "rounds = 0")));
        let (own, job) = (&self.federation.job, &other.federation.job);
        next.change(|manifest| {
            manifest.spec.from_job = Some(own.hash().to_string());
            manifest.spec.compared_with = tributary_job::describe_compared(
                &job.hash().to_string(),
                &job.spec().model,
                &own.spec().model,
            );
            let compared = manifest.spec.compared_with.as_mut().unwrap();
            tributary_job::pin_compared(compared, job, &other.certificate.encode()).unwrap();
        });
        let (manifest, certificate) = (job.text().as_bytes().to_vec(), other.certificate.encode());
        next.compared = Some(JobStart { manifest, certificate });
        next
    }

    /// Returns the final state, split into the chunks that the aggregator sends.
    fn state_chunks(&self) -> Vec<ToNode> {
        let state = self.state.encode();
        let (job, round) = (self.federation.job.hash().0, self.state.completed);
        let count = state.len().div_ceil(MAX_STATE_CHUNK_BYTES) as u32;
        let chunk = |(index, data): (u32, &[u8])| {
            let certificate = (index == 0).then(|| self.certificate.encode());
            let data = data.to_vec().into();
            ToNode::StateChunk(StateChunk { job, round, index, count, data, certificate })
        };
        (0..).zip(state.chunks(MAX_STATE_CHUNK_BYTES)).map(chunk).collect()
    }

    /// Returns the new job's initial state.
    fn successor_initial_state(&self, successor: &Federation) -> ModelState {
        let (parameters, normalisation) =
            (self.state.parameters.clone(), self.state.normalisation.clone());
        ModelState { parameters, normalisation, ..successor.job.initial_state() }
    }
}

/// Returns the message that starts the first agency's first round from this state.
fn round_start(
    federation: &Federation,
    epoch_facts: &EpochFacts,
    initial_state: &ModelState,
) -> ServerMessage {
    let state_hash = initial_state.hash(&federation.job.hash());
    let view = RoundView { state_hash, ..federation.view(0) };
    let (_, out) =
        ServerRound::open(&federation.server(), epoch_facts, view, NodeSet::full(5)).unwrap();
    outgoing_messages(out).into_iter().find(|(node, _)| node.0 == 0).unwrap().1
}

fn stored_initial_states(federation: &Federation) -> usize {
    let is_start = |change: &&StateChange| matches!(change, StateChange::Start { .. });
    federation.persisted[0].iter().filter(is_start).count()
}

#[test]
fn no_round_starts_before_the_initial_model_arrives() {
    let predecessor = FinishedJob::new(JOB);
    let mut successor = predecessor.successor(JOB).accepted();
    let (epoch_facts, initial_state) =
        (successor.agree_keys(1), predecessor.successor_initial_state(&successor));
    let start = round_start(&successor, &epoch_facts, &initial_state);
    assert!(successor.deliver_message(0, &start).is_empty());
    assert_eq!(successor.reports, [(0, ReportCode::StateMissing)]);
    for chunk in predecessor.state_chunks() {
        successor.deliver_frame(0, chunk);
    }
    assert_eq!(successor.engines[0].job().unwrap().state(), &initial_state);
    assert_eq!(stored_initial_states(&successor), 1);
    // The state is sent again to a node that reconnects, which must not store it twice.
    for chunk in predecessor.state_chunks() {
        successor.deliver_frame(0, chunk);
    }
    assert_eq!(stored_initial_states(&successor), 1);
    successor.restart(0);
    assert_eq!(successor.engines[0].job().unwrap().state(), &initial_state);
    assert_eq!(successor.deliver_message(0, &start).len(), 1, "{:?}", successor.notes);
    assert_eq!(successor.reports.len(), 1);
}

/// The learning rate decays with the training rounds, which start at round 0 because the continuing job has no
/// statistics round. A node that counted differently would make its control variate inconsistent with SCAFFOLD's global
/// control variate.
#[test]
fn continued_job_numbers_training_rounds_consistently() {
    let local = "[training.local]\nepochs = 2\nbatch_size = 2\nlearning_rate = 0.5\ndecay = \
                 0.5\nscaffold = true\n\n[privacy]";
    let job = job_without_noise().replace("[privacy]", local);
    let predecessor = FinishedJob::new(JOB);
    let mut successor = predecessor
        .successor(&job.replace("sampling_rate = 0.5", "sampling_rate = 1.0"))
        .accepted();
    let epoch_facts = successor.agree_keys(1);
    for i in 0..5 {
        predecessor
            .state_chunks()
            .into_iter()
            .for_each(|chunk| drop(successor.deliver_frame(i, chunk)));
    }
    let (mut state, mut previous) = (predecessor.successor_initial_state(&successor), Digest::ZERO);
    for round in 0..3 {
        let state_hash = state.hash(&successor.job.hash());
        let view = RoundView { round, state_hash, previous, ..successor.view(0) };
        let mut attempt = open_from(&mut successor, &epoch_facts, None, view, &state);
        previous = certify(&mut successor, &mut attempt).digest();
        state = attempt.next;
        assert_variates_consistent(&successor, &state);
    }
}

#[test]
fn a_comparison_begins_once_both_certified_models_have_arrived() {
    let (own, other) =
        (FinishedJob::new(JOB), FinishedJob::new(&JOB.replace("hidden = []", "hidden = [3]")));
    let mut federation = own.comparison(&other).accepted();
    let mut altered = FinishedJob::new(&JOB.replace("hidden = []", "hidden = [3]"));
    altered.state.parameters[0] = 1.0;
    for chunk in [altered.state_chunks(), own.state_chunks()].concat() {
        federation.deliver_frame(0, chunk);
    }
    assert_eq!(federation.reports, [(0, ReportCode::StateMismatch)]);
    assert_eq!(stored_initial_states(&federation), 0);
    for chunk in [other.state_chunks(), own.state_chunks()].concat() {
        federation.deliver_frame(0, chunk);
    }
    federation.restart(0);
    let state = federation.engines[0].job().unwrap().state();
    let (parameters, normalisation) = federation.job.plan().compared_model(state).unwrap();
    assert_eq!(
        (parameters, &*normalisation),
        (&other.state.parameters[..], &other.state.normalisation)
    );
    assert_eq!(state.parameters, own.state.parameters);
}

#[test]
fn a_comparison_is_refused_unless_the_offer_and_the_policy_cover_the_second_model() {
    let (own, other) =
        (FinishedJob::new(JOB), FinishedJob::new(&JOB.replace("hidden = []", "hidden = [3]")));
    let refusal = |change: &dyn Fn(&mut Federation)| {
        let mut federation = own.comparison(&other);
        change(&mut federation);
        match federation.answer(0) {
            JobDecision::Refused { code, .. } => Some(code),
            JobDecision::Accepted => None,
        }
    };
    let bad_manifest = Some(RefusalCode::BadManifest);
    assert_eq!(refusal(&|_| ()), None);
    assert_eq!(refusal(&|next| next.compared = None), bad_manifest);
    assert_eq!(refusal(&|next| next.compared = next.start.clone()), bad_manifest);
    let other_certificate = |next: &mut Federation| {
        next.compared.as_mut().unwrap().certificate = own.certificate.encode()
    };
    assert_eq!(refusal(&other_certificate), bad_manifest);
    let checkpoint = ModelState { completed: 1, ..other.state.clone() };
    let earlier_round = |next: &mut Federation| {
        let certificate = quorum_certificate(&other.federation, &checkpoint);
        next.compared.as_mut().unwrap().certificate = certificate.encode();
    };
    assert_eq!(refusal(&earlier_round), bad_manifest);
    let small = |next: &mut Federation| {
        next.engines[0].set_policy(Policy { max_parameters: 5, ..policy() })
    };
    assert_eq!(refusal(&small), Some(RefusalCode::PolicyOperation));
}

#[test]
fn a_node_that_dies_in_the_middle_of_the_transfer_gets_all_of_it_again() {
    // The model is large enough to need two chunks.
    let job = JOB.replace("hidden = []", "hidden = [50000]");
    let predecessor = FinishedJob::new(&job);
    let mut successor = predecessor.successor(&job);
    let large_model_policy = Policy { max_parameters: 300_000, ..policy() };
    successor.engines[0].set_policy(large_model_policy.clone());
    assert_eq!(successor.answer(0), JobDecision::Accepted);
    let [first_chunk, second_chunk]: [ToNode; 2] = predecessor.state_chunks().try_into().unwrap();
    successor.deliver_frame(0, first_chunk.clone());
    successor.restart(0);
    successor.engines[0].set_policy(large_model_policy);
    successor.deliver_frame(0, second_chunk.clone());
    assert!(
        stored_initial_states(&successor) == 0 && successor.reports.is_empty(),
        "{:?}",
        successor.notes
    );
    assert_eq!(successor.answer(0), JobDecision::Accepted);
    successor.deliver_frame(0, first_chunk);
    successor.deliver_frame(0, second_chunk);
    assert_eq!(stored_initial_states(&successor), 1, "{:?}", successor.notes);
    assert!(
        successor.engines[0].job().unwrap().state()
            == &predecessor.successor_initial_state(&successor)
    );
}

#[test]
fn wrong_initial_state_is_rejected_and_the_right_one_accepted() {
    let predecessor = FinishedJob::new(JOB);
    let mut successor = predecessor.successor(JOB);
    assert_eq!(successor.answer(0), JobDecision::Accepted);
    let mut other = FinishedJob::new(JOB);
    other.state.parameters[0] = 8.5;
    for chunk in other.state_chunks() {
        successor.deliver_frame(0, chunk);
    }
    assert_eq!(stored_initial_states(&successor), 0);
    assert_eq!(successor.reports, [(0, ReportCode::StateMismatch)]);
    for chunk in predecessor.state_chunks() {
        successor.deliver_frame(0, chunk);
    }
    assert_eq!(stored_initial_states(&successor), 1, "{:?}", successor.notes);
}

/// The predecessor's state grows with its number of rounds, because it holds a sum for each evaluation.
#[test]
fn policy_size_limits_apply_to_the_predecessor_job() {
    let predecessor = FinishedJob::new(&JOB.replace("rounds = 3", "rounds = 200"));
    let JobDecision::Refused { code, text, .. } = predecessor.successor(JOB).answer(0) else {
        panic!("accepted")
    };
    assert_eq!(code, RefusalCode::PolicyOperation);
    assert!(
        text.to_string().contains(
            "the job to continue from: the job has 201 rounds; the policy allows at most 100"
        ),
        "{text}"
    );
}

#[test]
fn offer_without_a_matching_predecessor_is_refused() {
    let predecessor = FinishedJob::new(JOB);
    let other = FinishedJob::new(&JOB.replace("rounds = 3", "rounds = 4"));
    let mut successor = predecessor.successor(JOB);
    for start in [None, other.successor(JOB).start] {
        successor.start = start;
        let JobDecision::Refused { code, text, .. } = successor.answer(0) else {
            panic!("accepted")
        };
        assert_eq!(code, RefusalCode::BadManifest);
        assert!(text.to_string().contains("the job to continue from"), "{text}");
    }
    // With different feature bounds, the predecessor's parameters would have a different meaning.
    let mut with_wider_bounds = predecessor.successor(&JOB.replace("max = 10.0", "max = 20.0"));
    let JobDecision::Refused { text, .. } = with_wider_bounds.answer(0) else { panic!("accepted") };
    assert!(text.to_string().contains("data.features must be as in job toy"), "{text}");
}

#[test]
fn the_policy_does_not_approve_the_rest_of_a_job_that_a_steward_has_stopped() {
    let predecessor = FinishedJob::new(JOB);
    let (mut successor, mut consent) = (predecessor.successor(JOB), Consent::default());
    let (by, at, reason) = ("jane".into(), "2026-01-01T00:00:00Z".into(), "other plans".into());
    consent.decide(
        &predecessor.federation.job.hash().to_string(),
        Decision::Denied { by, at, reason, message: None },
    );
    successor.engines[0].set_consent(consent.clone());
    assert!(matches!(
        successor.answer(0),
        JobDecision::Refused { code: RefusalCode::NotApproved, .. }
    ));
    assert_eq!(successor.answer(1), JobDecision::Accepted);
    successor.engines[1].set_consent(consent);
    assert_ne!(successor.answer(1), JobDecision::Accepted);
}
