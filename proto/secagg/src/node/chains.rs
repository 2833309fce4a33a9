//! The key chains of an epoch at a node: one forward ratchet per peer, the serialisation of these ratchets, and the
//! rule that a ratchet step is used only once. An epoch is the series of rounds that use the keys from one key
//! agreement.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use zeroize::Zeroizing;

use crate::codec::{Reader, Writer};
use crate::digest::Digest;
use crate::fault::Fault;
use crate::graph::Graph;
use crate::ids::{NodeIndex, NodeSet};
use crate::roster::Roster;
use crate::secret::ChainKey;

use super::config::NodeConfig;
use super::epoch::AgreedEpoch;

/// Maximum number of ratchet steps that a node advances at once. A larger jump requires a new epoch.
pub const MAX_STEPS_AHEAD: u64 = 1 << 16;

/// A node's secrets of one epoch: a forward ratchet towards every peer.
///
/// The step number of a chain is `round * max_attempts + attempt`; using a step irreversibly advances every chain past
/// it. A node that was absent catches up by advancing its ratchets to the current step. Store the epoch
/// ([`Self::to_secret_bytes`]) before the node sends its commit message, which is its first message in an attempt.
pub struct NodeEpoch {
    roster: Digest,
    /// The number of nodes in the roster.
    size: u16,
    me: NodeIndex,
    epoch: u32,
    transcript: Digest,
    graph_seed: Digest,
    members: NodeSet,
    graph: Arc<Graph>,
    /// The job's limit on attempts per round, or `None` until the first step is used.
    max_attempts: Option<u16>,
    last_spent: Option<(u32, u16)>,
    /// The step number of the keys in `chains`, which is the lowest step that may still be used.
    step: u64,
    chains: BTreeMap<NodeIndex, ChainKey>,
}

impl NodeEpoch {
    const FORMAT: u8 = 2;

    /// The chains of a fresh epoch, at step zero.
    pub(super) fn begin(
        config: &NodeConfig,
        epoch: u32,
        agreed: AgreedEpoch,
        chains: BTreeMap<NodeIndex, ChainKey>,
    ) -> Self {
        let AgreedEpoch { transcript, coin, members, graph } = agreed;
        Self {
            roster: config.roster.digest(),
            size: config.roster.size(),
            me: config.me,
            epoch,
            transcript,
            graph_seed: coin,
            members,
            graph,
            max_attempts: None,
            last_spent: None,
            step: 0,
            chains,
        }
    }

    /// The key epoch's sequence number within the job.
    #[must_use]
    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the epoch transcript: a hash of the members, their keys and the graph.
    #[must_use]
    pub fn transcript(&self) -> Digest {
        self.transcript
    }

    /// The last (round, attempt) for which this node used a ratchet step.
    #[must_use]
    pub fn last_spent(&self) -> Option<(u32, u16)> {
        self.last_spent
    }

    /// Returns the epoch's members.
    #[must_use]
    pub fn members(&self) -> &NodeSet {
        &self.members
    }

    /// The peers this node shares a key with.
    #[must_use]
    pub fn keyed_peers(&self) -> NodeSet {
        NodeSet::from_nodes(self.size, self.chains.keys().copied())
    }

    /// Returns the epoch's communication graph.
    #[must_use]
    pub fn graph(&self) -> &Arc<Graph> {
        &self.graph
    }

    /// Serialises the epoch so that it survives a restart. The bytes are as secret as the chain keys, and an older copy
    /// must never replace a newer one.
    #[must_use]
    pub fn to_secret_bytes(&self) -> Zeroizing<Vec<u8>> {
        let node_set_bytes = 2 * usize::from(self.size).div_ceil(8);
        let mut writer = Writer::with_capacity(256 + node_set_bytes + self.chains.len() * 32);
        writer.u8(Self::FORMAT);
        writer.raw(&self.roster.0);
        writer.u16(self.me.0);
        writer.u32(self.epoch);
        writer.raw(&self.transcript.0);
        writer.raw(&self.graph_seed.0);
        self.members.write(&mut writer);
        writer.u16(self.max_attempts.unwrap_or(0));
        let (round, attempt) = self.last_spent.unwrap_or((0, 0));
        writer.u8(u8::from(self.last_spent.is_some()));
        writer.u32(round);
        writer.u16(attempt);
        writer.u64(self.step);
        NodeSet::from_nodes(self.size, self.chains.keys().copied()).write(&mut writer);
        for chain in self.chains.values() {
            writer.raw(chain.expose());
        }
        Zeroizing::new(writer.finish())
    }

    /// Reads what [`Self::to_secret_bytes`] wrote.
    ///
    /// # Errors
    /// [`Fault::Misuse`] if the bytes are damaged or belong to another roster.
    pub fn from_secret_bytes(roster: &Roster, bytes: &[u8]) -> Result<Self, Fault> {
        let damaged = |_| Fault::misuse("the stored epoch is damaged; begin a new epoch");
        let epoch = Self::read(&mut Reader::new(bytes), roster).map_err(damaged)?;
        if epoch.roster != roster.digest() {
            return Err(Fault::misuse("the stored epoch belongs to another roster"));
        }
        Ok(epoch)
    }

    pub(super) fn me(&self) -> NodeIndex {
        self.me
    }

    pub(super) fn belongs_to(&self, roster: &Roster) -> bool {
        self.roster == roster.digest()
    }

    /// Calls `derive` with each peer's chain key at the step of (round, attempt), then advances the chains past that
    /// step so that it cannot be reused. On error the epoch is unchanged.
    ///
    /// An extra attempt, whose number is not below `max_attempts`, has no step. The chains advance to the first step of
    /// the next round, which stays unused, and the attempt's key is derived from it.
    pub(super) fn spend<T>(
        &mut self,
        (round, attempt): (u32, u16),
        max_attempts: u16,
        mut derive: impl FnMut(NodeIndex, &ChainKey) -> Result<T, Fault>,
    ) -> Result<BTreeMap<NodeIndex, T>, Fault> {
        if self.max_attempts.is_some_and(|known| known != max_attempts) {
            return Err(Fault::misuse("the number of attempts per round changed within an epoch"));
        }
        if let Some((last_round, last_attempt)) = self.last_spent
            && (round, attempt) <= (last_round, last_attempt)
        {
            return Err(Fault::aggregator(format!(
                "opened round {round} attempt {attempt}, but this node is past round \
                 {last_round} attempt {last_attempt}"
            )));
        }
        let is_extra = attempt >= max_attempts;
        let step =
            u64::from(round) * u64::from(max_attempts) + u64::from(attempt.min(max_attempts));
        let ahead = step.checked_sub(self.step).ok_or_else(|| {
            Fault::aggregator(format!(
                "opened round {round} attempt {attempt}, whose key chain step was already used"
            ))
        })?;
        if ahead > MAX_STEPS_AHEAD {
            return Err(Fault::misuse(format!(
                "round {round} is {ahead} key chain steps ahead in this epoch; begin a new epoch"
            )));
        }
        let mut derived = BTreeMap::new();
        let mut next = BTreeMap::new();
        for (peer, chain) in &self.chains {
            let mut advanced_key = None;
            for _ in 0..ahead {
                advanced_key = Some(advanced_key.as_ref().unwrap_or(chain).ratchet()?);
            }
            let current = advanced_key.as_ref().unwrap_or(chain);
            if is_extra {
                derived.insert(*peer, derive(*peer, &current.extra_attempt(round, attempt)?)?);
                next.insert(*peer, ChainKey::copied(current.expose()));
            } else {
                derived.insert(*peer, derive(*peer, current)?);
                next.insert(*peer, current.ratchet()?);
            }
        }
        self.chains = next;
        self.step = step + u64::from(!is_extra);
        self.last_spent = Some((round, attempt));
        self.max_attempts = Some(max_attempts);
        Ok(derived)
    }

    fn read(reader: &mut Reader<'_>, job_roster: &Roster) -> Result<Self, crate::DecodeError> {
        let size = job_roster.size();
        let malformed = crate::DecodeError::Malformed("unknown format of a stored epoch");
        if reader.u8()? != Self::FORMAT {
            return Err(malformed);
        }
        let roster = Digest(reader.array()?);
        let me = NodeIndex(reader.u16()?);
        let epoch = reader.u32()?;
        let transcript = Digest(reader.array()?);
        let coin = Digest(reader.array()?);
        let members = NodeSet::read(reader, size)?;
        let max_attempts = Some(reader.u16()?).filter(|max| *max > 0);
        let spent = reader.u8()? != 0;
        let last = (reader.u32()?, reader.u16()?);
        let step = reader.u64()?;
        let peers = NodeSet::read(reader, size)?;
        let mut chains = BTreeMap::new();
        for peer in peers.iter() {
            let bytes = Zeroizing::new(reader.array::<32>()?);
            chains.insert(peer, ChainKey::copied(&bytes));
        }
        if !reader.is_empty() {
            return Err(malformed);
        }
        let last = spent.then_some(last);
        let graph = Arc::new(Graph::new(&job_roster.thresholds, &coin));
        Ok(Self {
            roster,
            size,
            me,
            epoch,
            transcript,
            graph_seed: coin,
            members,
            graph,
            max_attempts,
            last_spent: last,
            step,
            chains,
        })
    }
}

impl fmt::Debug for NodeEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeEpoch {{ node {}, epoch {}, <redacted> }}", self.me, self.epoch)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn epoch() -> NodeEpoch {
        let thresholds = crate::Thresholds::complete_graph(3, 0.0, 0.0, 0).unwrap();
        let chains = [1u16, 2].map(|peer| (NodeIndex(peer), ChainKey::copied(&[peer as u8; 32])));
        NodeEpoch {
            roster: Digest::ZERO,
            size: 3,
            me: NodeIndex(0),
            epoch: 1,
            transcript: Digest::ZERO,
            graph_seed: Digest::ZERO,
            members: NodeSet::full(3),
            graph: Arc::new(Graph::new(&thresholds, &Digest::ZERO)),
            max_attempts: None,
            last_spent: None,
            step: 0,
            chains: BTreeMap::from(chains),
        }
    }

    fn spend(epoch: &mut NodeEpoch, at: (u32, u16)) -> Result<Vec<[u8; 32]>, Fault> {
        let keys = epoch.spend(at, 3, |_, chain| chain.edge(&Digest::ZERO))?;
        Ok(keys.values().map(|key| *key.expose()).collect())
    }

    #[test]
    fn node_that_missed_attempts_derives_the_same_keys_as_one_that_took_part() {
        let (mut present, mut absent) = (epoch(), epoch());
        let mut seen = BTreeSet::new();
        for at in [(0, 0), (0, 1), (1, 0), (1, 2), (2, 0)] {
            for key in spend(&mut present, at).unwrap() {
                assert!(seen.insert(key), "a key was derived twice");
            }
        }
        assert_eq!(spend(&mut absent, (2, 1)).unwrap(), spend(&mut present, (2, 1)).unwrap());
        assert_eq!(*present.to_secret_bytes(), *absent.to_secret_bytes());
    }

    #[test]
    fn extra_attempts_have_keys_of_their_own_and_leave_the_next_round_unchanged() {
        let (mut present, mut late, mut absent) = (epoch(), epoch(), epoch());
        let mut seen = BTreeSet::new();
        for at in [(0, 2), (0, 3), (0, 4), (0, u16::MAX), (1, 0), (1, 3), (2, 0)] {
            let keys = spend(&mut present, at).unwrap();
            assert!(keys.iter().all(|key| seen.insert(*key)), "a key was derived twice");
            assert!(spend(&mut present, at).is_err(), "{at:?} was opened twice");
            if at.1 >= 4 {
                assert_eq!(spend(&mut late, at).unwrap(), keys);
            }
            if at.1 == 0 {
                assert_eq!(spend(&mut absent, at).unwrap(), keys);
            }
        }
    }

    #[test]
    fn used_chain_keys_are_erased() {
        let mut epoch = epoch();
        let first = *epoch.chains[&NodeIndex(1)].expose();
        spend(&mut epoch, (0, 0)).unwrap();
        let bytes = epoch.to_secret_bytes();
        assert!(!bytes.windows(32).any(|window| window == first));
        let next = ChainKey::copied(&first).ratchet().unwrap();
        assert!(bytes.windows(32).any(|window| window == next.expose()));
    }

    #[test]
    fn refusals_leave_the_epoch_unchanged() {
        let mut epoch = epoch();
        spend(&mut epoch, (1, 1)).unwrap();
        let before = epoch.to_secret_bytes();
        // Each pair is (round, attempt). None is after the last used step.
        for at in [(1, 1), (1, 0), (0, 2), (0, 3)] {
            assert!(matches!(spend(&mut epoch, at), Err(Fault::PeerMisbehaved { .. })), "{at:?}");
        }
        // Round 60,000 starts at step 180,000, which is more than `MAX_STEPS_AHEAD` steps ahead.
        assert!(matches!(spend(&mut epoch, (60_000, 0)), Err(Fault::Misuse { .. })));
        // `max_attempts` must not change within an epoch (here from 3 to 4).
        let other = epoch.spend((2, 0), 4, |_, chain| chain.edge(&Digest::ZERO));
        assert!(matches!(other, Err(Fault::Misuse { .. })));
        assert_eq!(*epoch.to_secret_bytes(), *before);
        assert!(format!("{epoch:?}").contains("<redacted>"));
    }
}
