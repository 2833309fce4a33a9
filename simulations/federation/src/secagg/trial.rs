//! Runs one real secure aggregation round in this process. Every party has its own keys, and every message is
//! serialised. The fraction `Settings::dropout` of the cohort, up to the tolerated number of dropouts, drops out after
//! the aggregator permits uploads (the *upload grant*) but before uploading, and the sum is checked against the
//! survivors' vectors.
//!
//! The round proceeds in steps: all nodes process their queued frames in parallel, then the aggregator processes the
//! replies.

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Instant;

use serde::Serialize;
use tributary_secagg::messages::Kind;
use tributary_secagg::{
    Digest, Identity, LaneBits, Lanes, Limits, NodeConfig, NodeIndex, NodeMessage, NodeSet, Roster,
    RoundView, ServerConfig, ServerEpoch, ServerMessage, ServerOutput, ServerRound, hash,
};

use super::page::{format_bytes, format_seconds};
use super::party::{Party, Reply, Result, Vectors, state_from_sum, trial_error};
use super::{Settings, thresholds};
use crate::parallel;

/// The measurements of a trial round.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Trial {
    /// Nodes in the sum.
    pub survivors: usize,
    /// Nodes that dropped out after the upload grant.
    pub vanished: usize,
    /// Whether the sum is exactly that of the survivors' vectors.
    pub exact: bool,
    /// Bytes sent during the round, excluding key agreement, averaged over the cohort's agencies.
    pub sent: u64,
    /// Bytes received during the round, excluding key agreement, averaged over the cohort's agencies.
    pub received: u64,
    /// Seconds of the key agreement, for all parties together on this machine.
    pub key_agreement: f64,
    /// Seconds of the round, for all parties together on this machine.
    pub round: f64,
    /// Seconds of the round spent at the aggregator.
    pub aggregator: f64,
    /// Agencies that hold the certified result.
    pub certified: usize,
}

/// Runs the trial. `on_status` receives progress messages.
///
/// # Errors
/// [`crate::SimulationError::Settings`] if the settings are invalid, [`crate::SimulationError::Federation`] if a party
/// aborts the protocol.
pub fn run(
    settings: &Settings,
    threads: NonZeroUsize,
    on_status: &mut dyn FnMut(&str),
) -> Result<Trial> {
    let mut federation = TrialFederation::new(settings, threads)?;
    on_status("agreeing on keys");
    let started = Instant::now();
    let (epoch, out) = ServerEpoch::open(&federation.server, 1, NodeSet::new(settings.nodes));
    let mut phase = AggregatorPhase::Epoch(Box::new(epoch));
    federation.run_until_idle(&mut phase, out)?;
    let AggregatorPhase::Epoch(epoch) = phase else {
        return Err(trial_error("the key agreement state is missing"));
    };
    let facts = epoch.facts().cloned().ok_or_else(|| trial_error("key agreement failed"))?;
    let key_agreement = started.elapsed().as_secs_f64();

    on_status("running the round");
    federation.traffic = (0, 0);
    federation.aggregator_seconds = 0.0;
    let started = Instant::now();
    let cohort = NodeSet::from_nodes(settings.nodes, (0..federation.cohort).map(NodeIndex));
    let opened = ServerRound::open(&federation.server, &facts, federation.view.clone(), cohort);
    let (round, out) = opened.map_err(trial_error)?;
    let mut phase = AggregatorPhase::Round(Box::new(round));
    federation.run_until_idle(&mut phase, out)?;
    let round = started.elapsed().as_secs_f64();
    let (sum, survivors) =
        federation.unmasked_sum.take().ok_or_else(|| trial_error("no sum was unmasked"))?;
    let nodes = u64::from(federation.cohort);
    Ok(Trial {
        survivors: survivors.len(),
        vanished: federation.dropouts.len(),
        exact: sum == expected_sum(&survivors, &federation.view),
        sent: federation.traffic.0 / nodes,
        received: federation.traffic.1 / nodes,
        key_agreement,
        round,
        aggregator: federation.aggregator_seconds,
        certified: federation.parties.iter().filter(|party| party.certified_rounds > 0).count(),
    })
}

/// A node's test vector, which only has to differ between nodes.
struct TestVector {
    node: NodeIndex,
    view: RoundView,
}

impl Vectors for TestVector {
    fn vector(&mut self, _: u32) -> Result<Lanes> {
        Ok(expected_sum(&NodeSet::from_nodes(u16::MAX, [self.node]), &self.view))
    }

    fn receive_sum(&mut self, _: Lanes) -> Result<()> {
        Ok(())
    }
}

/// Returns the sum of the test vectors of `nodes`. The multipliers are arbitrary and only scatter the values.
fn expected_sum(nodes: &NodeSet, round_view: &RoundView) -> Lanes {
    let mut sum = Lanes::zeros(round_view.lane_bits, round_view.vector_len as usize);
    for node in nodes.iter() {
        let lane_value = |lane: usize| {
            (lane as u32).wrapping_mul(2_654_435_761).wrapping_add(u32::from(node.0) * 40_503)
        };
        match &mut sum {
            Lanes::Narrow(words) => {
                words
                    .iter_mut()
                    .enumerate()
                    .for_each(|(i, w)| *w = w.wrapping_add(lane_value(i) as u16));
            }
            Lanes::Wide(words) => {
                words.iter_mut().enumerate().for_each(|(i, w)| *w = w.wrapping_add(lane_value(i)));
            }
        }
    }
    sum.reduced(round_view.lane_bits)
}

/// Frames that wait for a node.
type Inbox = Vec<Arc<Vec<u8>>>;

enum AggregatorPhase {
    Epoch(Box<ServerEpoch>),
    Round(Box<ServerRound>),
}

struct TrialFederation {
    server: ServerConfig,
    parties: Vec<Party<TestVector>>,
    view: RoundView,
    /// The cohort's size. The nodes with the lowest indices form the cohort.
    cohort: u16,
    limits: Limits,
    /// The nodes chosen to drop out.
    dropouts: NodeSet,
    dropouts_have_left: bool,
    threads: NonZeroUsize,
    /// Total bytes sent and received by all nodes, in that order.
    traffic: (u64, u64),
    aggregator_seconds: f64,
    /// The sum and its survivors, once the aggregator has unmasked it.
    unmasked_sum: Option<(Lanes, NodeSet)>,
}

impl TrialFederation {
    fn new(settings: &Settings, threads: NonZeroUsize) -> Result<Self> {
        let thresholds = thresholds(settings)?;
        let n = settings.nodes;
        let identity = || Identity::generate().map(Arc::new).map_err(trial_error);
        let keys = (0..n).map(|_| identity()).collect::<Result<Vec<_>>>()?;
        let (members, aggregator) =
            (keys.iter().map(|key| key.verifying_key()).collect(), identity()?);
        let roster =
            Roster::new(hash("trial", &[]), members, aggregator.verifying_key(), thresholds);
        let roster = Arc::new(roster.map_err(trial_error)?);
        let round_view = RoundView {
            round: 0,
            attempt: 0,
            operation: 1,
            vector_len: settings.dim,
            lane_bits: LaneBits::new(settings.bits).unwrap_or(LaneBits::FULL),
            state_hash: Digest::ZERO,
            params_hash: Digest::ZERO,
            previous: Digest::ZERO,
        };
        let party = |(node, key): (NodeIndex, &Arc<Identity>)| {
            let config = NodeConfig::new(roster.clone(), node, key.clone()).map_err(trial_error)?;
            let vectors = TestVector { node, view: round_view.clone() };
            Party::new(config, round_view.clone(), vectors)
        };
        let parties = (0..n).map(NodeIndex).zip(&keys).map(party).collect::<Result<Vec<_>>>()?;
        let cohort = settings.cohort.unwrap_or(n);
        let max_dropouts = thresholds.tolerated_dropouts(cohort);
        // The 1e-9 keeps floating-point error from truncating a whole number to the one below.
        let count = ((f64::from(cohort) * settings.dropout + 1e-9) as u16).min(max_dropouts);
        // Space the dropouts evenly over the cohort.
        let dropout_index =
            |k: u16| NodeIndex((k * 2 + 1) * (cohort / (count.max(1) * 2)).max(1) % cohort);
        let server = ServerConfig::new(roster.clone(), aggregator).map_err(trial_error)?;
        Ok(Self {
            server: server.with_threads(threads),
            parties,
            view: round_view,
            cohort,
            limits: Limits::for_members(n),
            dropouts: NodeSet::from_nodes(n, (0..count).map(dropout_index)),
            dropouts_have_left: false,
            threads,
            traffic: (0, 0),
            aggregator_seconds: 0.0,
            unmasked_sum: None,
        })
    }

    /// Delivers messages until no party has any left to send.
    fn run_until_idle(
        &mut self,
        phase: &mut AggregatorPhase,
        mut out: Vec<ServerOutput>,
    ) -> Result<()> {
        while !out.is_empty() {
            let (mut inboxes, dropouts_had_left) =
                (vec![Vec::new(); self.parties.len()], self.dropouts_have_left);
            for output in std::mem::take(&mut out) {
                match output {
                    ServerOutput::Send(node, message) => {
                        self.enqueue(&mut inboxes, [node], &message)
                    }
                    ServerOutput::SendAll(nodes, message) => {
                        self.enqueue(&mut inboxes, nodes.iter(), &message)
                    }
                    ServerOutput::Opened { sum, survivors, sum_root } => {
                        self.unmasked_sum = Some((sum.unpack(), survivors));
                        if let AggregatorPhase::Round(round) = phase {
                            out.extend(round.provide_state(state_from_sum(&sum_root)));
                        }
                    }
                    ServerOutput::Certified(_) => {}
                    ServerOutput::Aborted(abort) => return Err(trial_error(abort)),
                    ServerOutput::Evicted { node, why, .. } => {
                        return Err(trial_error(format!("node {node}: {why}")));
                    }
                }
            }
            for (node, replies) in self.collect_replies(inboxes) {
                for reply in replies? {
                    match reply {
                        Reply::Message(message) => {
                            out.extend(self.deliver_to_aggregator(phase, node, &message)?)
                        }
                        Reply::Upload(upload) => {
                            for message in upload {
                                out.extend(self.deliver_to_aggregator(phase, node, &message)?);
                            }
                        }
                    }
                }
            }
            if let (AggregatorPhase::Round(round), true) =
                (&mut *phase, self.dropouts_have_left && !dropouts_had_left)
            {
                out.extend(self.dropouts.iter().flat_map(|node| round.drop_node(node)));
            }
        }
        Ok(())
    }

    /// Queues a message for nodes. Dropouts receive nothing after the upload grant.
    fn enqueue(
        &mut self,
        inboxes: &mut [Inbox],
        nodes: impl IntoIterator<Item = NodeIndex>,
        message: &ServerMessage,
    ) {
        let frame = Arc::new(message.encode());
        for node in nodes {
            let inbox = inboxes.get_mut(usize::from(node.0));
            if let Some(inbox) =
                inbox.filter(|_| !(self.dropouts_have_left && self.dropouts.contains(node)))
            {
                self.traffic.1 += frame.len() as u64;
                inbox.push(frame.clone());
            }
        }
        self.dropouts_have_left |= message.kind() == Kind::UploadGrant;
    }

    /// Returns each node's replies to its queued frames.
    fn collect_replies(&mut self, inboxes: Vec<Inbox>) -> Vec<(NodeIndex, Result<Vec<Reply>>)> {
        let limits = &self.limits;
        let answer = |party: &mut Party<TestVector>, inbox: Inbox| {
            let mut replies = Vec::new();
            for frame in inbox {
                replies.extend(
                    party.handle(ServerMessage::decode(&frame, limits).map_err(trial_error)?)?,
                );
            }
            Ok(replies)
        };
        let parties_with_frames =
            self.parties.iter_mut().zip(inboxes).filter(|(_, inbox)| !inbox.is_empty());
        parallel::map(
            self.threads,
            parties_with_frames,
            |(party, inbox)| (party.vectors.node, answer(party, inbox)),
            |_| (),
        )
    }

    fn deliver_to_aggregator(
        &mut self,
        phase: &mut AggregatorPhase,
        node: NodeIndex,
        message: &NodeMessage,
    ) -> Result<Vec<ServerOutput>> {
        let frame = message.encode();
        self.traffic.0 += frame.len() as u64;
        let message = NodeMessage::decode(&frame, &self.limits).map_err(trial_error)?;
        let started = Instant::now();
        let out = match phase {
            AggregatorPhase::Epoch(epoch) => epoch.handle(node, message),
            AggregatorPhase::Round(round) => round.handle(node, message),
        };
        self.aggregator_seconds += started.elapsed().as_secs_f64();
        out.map_err(trial_error)
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "one real round in this process, every party with its own keys")?;
        writeln!(f, "  dropouts after the upload grant  {}", self.vanished)?;
        let exact = if self.exact { "exactly" } else { "NOT" };
        writeln!(
            f,
            "  the sum                          is {exact} that of the {} survivors",
            self.survivors
        )?;
        writeln!(f, "  agencies with certified result   {}", self.certified)?;
        writeln!(
            f,
            "  an agency sent, received         {}, {}",
            format_bytes(self.sent),
            format_bytes(self.received)
        )?;
        writeln!(f, "  key agreement, all parties       {}", format_seconds(self.key_agreement))?;
        write!(
            f,
            "  the round, all parties           {}, including {} at the aggregator",
            format_seconds(self.round),
            format_seconds(self.aggregator)
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::secagg::tests::settings;
    use crate::secagg::{Rates, calculate};

    use super::*;

    fn trial(settings: &Settings) -> Trial {
        run(settings, NonZeroUsize::MIN, &mut |_| {}).unwrap()
    }

    #[test]
    fn the_sum_is_exact_and_the_traffic_is_as_calculated() {
        for bits in [32, 26, 12] {
            let settings = Settings { bits, dropout: 0.0, dim: 70_000, ..settings(10) };
            let result = trial(&settings);
            assert!(result.exact && result.survivors == 10 && result.certified == 10, "{result:?}");
            let traffic = calculate(&settings, &Rates::reference()).unwrap().traffic;
            assert_eq!(result.sent, traffic.vector_up + traffic.control_up);
            assert_eq!(result.received, traffic.sum_down + traffic.control_down);
        }
    }

    #[test]
    fn dropouts_after_the_upload_grant_are_excluded_from_the_sum() {
        // `settings` sets a dropout fraction of 0.2, which gives 2 dropouts among 10 nodes and 1 among 9.
        let result = trial(&settings(10));
        assert_eq!((result.vanished, result.survivors, result.certified), (2, 8, 8));
        assert!(result.exact);
        let result = trial(&Settings { cohort: Some(9), ..settings(10) });
        assert_eq!((result.vanished, result.survivors), (1, 8));
    }
}
