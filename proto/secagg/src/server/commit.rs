//! The commit and training phases at the aggregator (R1 and R2 in `PROTOCOL.md`): collect the commitments, resolve
//! disputes over edge tags (two peers' hashes of their pairwise mask secret), relay the secret shares with a quorum's
//! signatures on the attempt's context hash, and wait until the vectors are ready.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::disputes::resolve_disputes;
use super::phase_state::{Commits, Relays};
use super::shared::{AttemptState, Phase, PhaseOutcome, Refusal, Shortfall};
use super::upload::Uploading;
use super::{ServerOutput, ServerPhase};
use crate::digest::Digest;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{
    AbortReason, NodeMessage, SignedMessage as _, UploadGrant, quorum_statement,
};
use crate::workers;

/// Waits for the commitments of the cohort.
#[derive(Default)]
pub(super) struct Committing {
    commits: Commits,
}

impl Phase for Committing {
    fn phase(&self) -> ServerPhase {
        ServerPhase::Committing
    }

    fn awaited(&self, core: &AttemptState) -> NodeSet {
        NodeSet::from_nodes(
            core.config.roster.size(),
            core.present.iter().filter(|node| !self.commits.contains_key(node)),
        )
    }

    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall> {
        Shortfall::check(AbortReason::TooFewCommits, core.present.len(), core.config.min_survivors)
    }

    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal> {
        let NodeMessage::RoundCommit(commit) = message else {
            return Err("sent a message other than a commit".into());
        };
        core.verify_signature(from, &commit)?;
        let peers = core.graph.peers(from).intersection(&core.cohort);
        if !commit.entries.iter().map(|entry| entry.parcel.to).eq(peers.iter()) {
            return Err("its list of share recipients differs from its peers in the cohort".into());
        }
        let Some(key) = core.config.roster.member(from) else {
            return Err("is not on the roster".into());
        };
        if key.verify(&quorum_statement(&core.ctx).0, &commit.quorum_signature).is_err() {
            return Err("signed another context".into());
        }
        if commit.entries.iter().any(|entry| entry.parcel.from != from) {
            return Err("dealt shares in another node's name".into());
        }
        if commit.own_share_hashes.is_some() != core.graph.is_complete() {
            return Err(
                "kept shares of its own seeds in a sparse graph, or kept none in a complete graph"
                    .into(),
            );
        }
        self.commits.insert(from, commit);
        Ok(())
    }

    fn close(
        mut self: Box<Self>,
        core: &mut AttemptState,
        out: &mut Vec<ServerOutput>,
    ) -> PhaseOutcome {
        self.commits.retain(|node, _| core.present.contains(*node));
        let (present, corrupt) = (core.present.clone(), core.config.roster.thresholds.corrupt);
        for (node, against) in resolve_disputes(contradictions(&self.commits), &present, corrupt) {
            self.commits.remove(&node);
            core.evict(node, format!("its edge tags contradict those of node {against}"), out);
        }
        let size = core.config.roster.size();
        // Keep only the nodes with enough share holders left for their masks to be removed from the sum.
        let committed = core.openable(NodeSet::from_nodes(size, self.commits.keys().copied()));
        self.commits.retain(|node, _| committed.contains(*node));
        let need = core.config.min_survivors;
        if let Some(short) = Shortfall::check(AbortReason::TooFewCommits, committed.len(), need) {
            return PhaseOutcome::Abort(short);
        }
        core.leave_out(&core.cohort.difference(&committed), out);
        let quorum: Vec<_> = self
            .commits
            .iter()
            .map(|(node, commit)| (*node, commit.quorum_signature))
            .take(usize::from(core.config.roster.thresholds.quorum))
            .collect();
        let relays = Relays { commits: self.commits, committed: committed.clone(), quorum };
        let relay_to = |node: NodeIndex| {
            let relay = relays.relay(core, node);
            (node, relay.statement(), ServerOutput::Send(node, relay.into()))
        };
        let signed_relays = workers::map(core.config.threads, committed.iter().collect(), relay_to);
        let mut statements = BTreeMap::new();
        for (node, statement, send) in signed_relays {
            statements.insert(node, statement);
            out.push(send);
        }
        let (ready, complaints) = (NodeSet::new(size), Vec::new());
        let relays = Arc::new(relays);
        PhaseOutcome::Continue(Box::new(Training {
            relays,
            statements,
            committed,
            ready,
            complaints,
        }))
    }
}

/// Returns the pairs of peers that published different tags for their pairwise mask secret.
fn contradictions(commits: &Commits) -> Vec<(NodeIndex, NodeIndex)> {
    let mut disputes = Vec::new();
    for (one, commit) in commits {
        for entry in commit.entries.iter().filter(|entry| entry.parcel.to > *one) {
            let other = entry.parcel.to;
            let reverse_entry = commits.get(&other).and_then(|commit| commit.entry(*one));
            if reverse_entry
                .is_some_and(|reverse_entry| reverse_entry.parcel.edge_tag != entry.parcel.edge_tag)
            {
                disputes.push((*one, other));
            }
        }
    }
    disputes
}

/// Waits until the nodes' vectors are ready.
pub(super) struct Training {
    relays: Arc<Relays>,
    /// For each node, the digest of the share relay that was sent to it. The node's `Ready` must repeat this digest.
    statements: BTreeMap<NodeIndex, Digest>,
    committed: NodeSet,
    ready: NodeSet,
    /// Pairs of a complaining node and the dealer whose shares it rejected.
    complaints: Vec<(NodeIndex, NodeIndex)>,
}

impl Phase for Training {
    fn phase(&self) -> ServerPhase {
        ServerPhase::Training
    }

    fn awaited(&self, core: &AttemptState) -> NodeSet {
        self.committed.intersection(&core.present).difference(&self.ready)
    }

    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall> {
        // Do not abort yet, even if too few nodes remain because complaining nodes have left the attempt. The nodes
        // that have not replied yet may also complain, which would identify the dealer of the bad shares.
        if !self.complaints.is_empty() && !self.awaited(core).is_empty() {
            return None;
        }
        let have = self.committed.intersection(&core.present).len();
        Shortfall::check(AbortReason::TooFewReady, have, core.config.min_survivors)
    }

    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal> {
        match message {
            NodeMessage::Ready(ready) => {
                core.verify_signature(from, &ready)?;
                if self.statements.get(&from) != Some(&ready.relay) {
                    return Err("acknowledged a share relay other than the one it was sent".into());
                }
                self.ready.insert(from);
            }
            NodeMessage::Complaint(complaint) => {
                core.verify_signature(from, &complaint)?;
                let peers = core.graph.peers(from).intersection(&self.committed);
                if complaint.against.is_empty() || !complaint.against.is_subset(&peers) {
                    return Err("complained about nodes that dealt it no shares".into());
                }
                self.complaints.extend(complaint.against.iter().map(|dealer| (from, dealer)));
            }
            _ => return Err("sent a message other than Ready or Complaint".into()),
        }
        Ok(())
    }

    /// Returns the nodes to evict because of complaints, with the reasons. Complaints cannot be proved, so the set of
    /// nodes that may upload (the `UploadGrant`) must not contain both a complaining node and the dealer that it
    /// accuses. A complaint still counts if its sender has left the attempt because of the bad shares.
    fn pending_evictions(&self, core: &AttemptState) -> Vec<(NodeIndex, String)> {
        let corrupt = core.config.roster.thresholds.corrupt;
        resolve_disputes(self.complaints.clone(), &core.present, corrupt)
            .into_iter()
            .map(|(node, against)| {
                (
                    node,
                    format!("shares between it and node {against} were refused by their recipient"),
                )
            })
            .collect()
    }

    fn close(
        self: Box<Self>,
        core: &mut AttemptState,
        out: &mut Vec<ServerOutput>,
    ) -> PhaseOutcome {
        for (node, why) in self.pending_evictions(core) {
            core.evict(node, why, out);
        }
        let granted = core.openable(self.ready.intersection(&core.present));
        let need = core.config.min_survivors;
        if let Some(short) = Shortfall::check(AbortReason::TooFewReady, granted.len(), need) {
            return PhaseOutcome::Abort(short);
        }
        core.leave_out(&core.cohort.difference(&granted), out);
        let grant = UploadGrant { context: core.ctx, granted: granted.clone(), signature: [0; 64] }
            .signed_by(&core.config.identity);
        core.send_all(&granted, &grant.into(), out);
        PhaseOutcome::Continue(Box::new(Uploading::new(core, self.relays, granted)))
    }
}
