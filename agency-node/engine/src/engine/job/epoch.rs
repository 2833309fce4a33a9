//! Key agreement with all other agencies for a key epoch: the set of pairwise keys that secure aggregation uses. A key
//! epoch is unrelated to a training epoch.
//!
//! The keys of the latest complete epoch stay in use until a newer agreement completes, so no forged, late or malformed
//! message can remove them.

use tributary_secagg::{
    Digest, EpochStart, Fault, NodeEpoch, NodeEpochHello, NodeEpochKem, NodeEpochPeers,
    ServerMessage,
};
use tributary_wire::session::{FromNode, ReportCode, Secagg};

use super::ActiveJob;
use crate::engine::{EngineSetup, Output, Secret, StateChange};

/// The keys of a job.
#[derive(Default)]
pub(in crate::engine) struct JobKeys {
    /// The confirmed pairwise keys of the latest complete key epoch.
    pub(in crate::engine) ready: Option<Box<NodeEpoch>>,
    pending: Option<PendingAgreement>,
    /// The epoch number and restart count (how often that epoch's key agreement was started over) of the latest
    /// `EpochStart` that this node has answered, whether or not the agreement completed. This ensures that the node
    /// contributes only once to each epoch's joint coin flip, which seeds the communication graph of secure
    /// aggregation. This field is persisted before the answer is sent.
    pub(in crate::engine) answered: Option<(u32, u8)>,
}

impl ActiveJob {
    /// Returns whether the job has pairwise keys, and no key agreement, attempt or transfer of the model state is in
    /// progress.
    pub(in crate::engine) fn is_idle(&self) -> bool {
        self.keys.ready.is_some() && !self.is_under_way()
    }

    /// Returns whether a key agreement, an attempt or a state transfer is in progress.
    pub(in crate::engine) fn is_under_way(&self) -> bool {
        self.keys.pending.is_some() || self.is_in_attempt() || self.is_receiving_state()
    }

    /// Returns whether this node has joined an attempt, or is about to.
    pub(in crate::engine) fn is_in_attempt(&self) -> bool {
        self.running.is_some() || self.pending_start.is_some()
    }
}

/// A key agreement in progress.
struct PendingAgreement {
    /// The context hash that identifies this agreement's messages.
    context: Digest,
    stage: Stage,
}

/// The stage of a key agreement.
enum Stage {
    /// This node has sent its public keys.
    Hello(Box<NodeEpochHello>),
    /// The epoch's members are known.
    Peers(Box<NodeEpochPeers>),
    /// This node has sent its key encapsulation (KEM) ciphertexts.
    Kem(Box<NodeEpochKem>),
}

impl JobKeys {
    /// Restores the keys and the last answered epoch after the node restarts.
    pub(in crate::engine) fn from_stored(
        keys: Option<NodeEpoch>,
        answered: Option<(u32, u8)>,
    ) -> Self {
        Self { ready: keys.map(Box::new), pending: None, answered }
    }
}

impl ActiveJob {
    pub(in crate::engine) fn handle_epoch_message(
        &mut self,
        setup: &EngineSetup,
        message: ServerMessage,
        out: &mut Vec<Output>,
    ) {
        let result = match message {
            ServerMessage::EpochStart(start) => self.start_key_agreement(setup, &start, out),
            message => self.advance_key_agreement(message, out),
        };
        if let Err(fault) = result {
            self.report_failure(ReportCode::ProtocolFault, &fault.to_string(), out);
        }
    }

    fn start_key_agreement(
        &mut self,
        setup: &EngineSetup,
        start: &EpochStart,
        out: &mut Vec<Output>,
    ) -> Result<(), Fault> {
        // Verify first, so that a forged `EpochStart` cannot even cancel a pending agreement. Verification also limits
        // the number of epochs and restarts. Otherwise this node could be made to generate keys indefinitely, and the
        // last party to reveal its share of the joint coin flip could bias the result by retrying.
        start.verify(self.job.roster())?;
        // Epoch and restart numbers must increase, since replaying an old one would restore old keys.
        let number = (start.epoch, start.restart);
        let already_has_keys =
            self.epoch_number().is_some_and(|held_epoch| held_epoch >= start.epoch);
        if already_has_keys || self.keys.answered.is_some_and(|newest| newest >= number) {
            out.push(Output::Note(
                "ignored a key epoch that is not newer than the current one".into(),
            ));
            return Ok(());
        }
        let mut rng = (setup.randomness)().map_err(|_| Fault::Crypto { what: "randomness" })?;
        let (hello, message) = NodeEpochHello::open(&self.config(setup)?, start, &mut rng)?;
        let stage = Stage::Hello(Box::new(hello));
        self.keys.pending = Some(PendingAgreement { context: start.context, stage });
        self.keys.answered = Some(number);
        out.push(Output::Persist(StateChange::EpochAnswered { job: self.hash_hex(), number }));
        self.send(&message, out);
        Ok(())
    }

    fn advance_key_agreement(
        &mut self,
        message: ServerMessage,
        out: &mut Vec<Output>,
    ) -> Result<(), Fault> {
        let out_of_order_note =
            || Output::Note("ignored a key-agreement message that arrived out of order".into());
        let context = message.context();
        let Some(pending) = self.keys.pending.take_if(|p| p.context == context) else {
            out.push(out_of_order_note());
            return Ok(());
        };
        // Any protocol fault below aborts this key agreement. The next `EpochStart` begins a new one.
        let stage = match (message, pending.stage) {
            (ServerMessage::EpochHellos(hellos), Stage::Hello(hello)) => {
                let (peers, reveal) = hello.on_hellos(&hellos)?;
                if let Some(reveal) = reveal {
                    self.send(&reveal, out);
                }
                Stage::Peers(Box::new(peers))
            }
            (ServerMessage::EpochPeers(message), Stage::Peers(peers)) => {
                let (kem, message) = peers.on_peers(message)?;
                self.send(&message, out);
                Stage::Kem(Box::new(kem))
            }
            (ServerMessage::EpochKems(kems), Stage::Kem(kem)) => {
                let (keys, confirmation) = kem.on_kems(&kems)?;
                let secret = Secret(keys.to_secret_bytes());
                out.push(Output::Persist(StateChange::Epoch { job: self.hash_hex(), secret }));
                out.push(Output::Note(format!("keys of epoch {} are agreed", keys.epoch())));
                self.keys.ready = Some(Box::new(keys));
                self.send(&confirmation, out);
                return Ok(());
            }
            (_, stage) => {
                out.push(out_of_order_note());
                stage
            }
        };
        self.keys.pending = Some(PendingAgreement { context, stage });
        Ok(())
    }

    pub(in crate::engine) fn send(
        &self,
        message: &tributary_secagg::NodeMessage,
        out: &mut Vec<Output>,
    ) {
        let frame = Secagg { job: self.hash(), frame: message.encode().into() };
        out.push(Output::Send(FromNode::Secagg(frame)));
    }
}
