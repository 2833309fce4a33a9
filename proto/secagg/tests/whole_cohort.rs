//! Attempts whose noise is calibrated for the whole cohort: no sum over fewer nodes can be unmasked, whatever the
//! aggregator does.

#![allow(clippy::unwrap_used, reason = "tests may panic")]

use std::collections::BTreeMap;

use tributary_secagg::messages::Kind;
use tributary_secagg::{NodeIndex, NodeSet};

use crate::common::attack::{Tap, assert_refused, cluster};
use crate::common::{Cluster, Outcome, Script, plain_sum, run, run_cohort};

/// Returns five nodes with `u_min = 4` that require all five survivors in this attempt. Unless `aggregator_is_honest`
/// is set, the aggregator is configured to continue with only four.
fn strict_cluster(aggregator_is_honest: bool) -> Cluster {
    let mut cluster = cluster();
    cluster.node_configs =
        cluster.node_configs.drain(..).map(|config| config.with_min_survivors(5)).collect();
    if aggregator_is_honest {
        cluster.server = cluster.server.clone().with_min_survivors(5);
    }
    cluster
}

/// Runs an attempt in which node 4 drops out instead of sending its message of the kind `before`. Also returns whether
/// any node sent the aggregator its secret shares for unmasking.
fn with_dropout(cluster: &mut Cluster, before: Kind) -> (Outcome, bool) {
    let (vectors, view, tap) = (cluster.vectors(3), cluster.view(0, 0, 3), Tap::default());
    let dies_before = BTreeMap::from([(NodeIndex(4), before)]);
    let outcome = run(cluster, &view, &vectors, Script { dies_before, ..tap.script() });
    let revealed =
        tap.node.borrow().iter().any(|(_, message)| message.kind() == Kind::UnmaskShares);
    (outcome, revealed)
}

const BEFORE_THE_UPLOAD_ENDS: [Kind; 3] = [Kind::RoundCommit, Kind::Ready, Kind::MaskedDone];

#[test]
fn an_aggregator_that_leaves_a_node_out_gets_no_share() {
    for kind in BEFORE_THE_UPLOAD_ENDS {
        let (outcome, revealed) = with_dropout(&mut strict_cluster(false), kind);
        assert_refused(&outcome, "the noise of this attempt needs 5");
        assert!(!revealed && outcome.unmasked.is_none(), "{kind}");
        // Nodes charge their privacy budgets only if the attempt reaches the upload phase.
        assert_eq!(outcome.charged.is_empty(), kind != Kind::MaskedDone, "{kind}");
        // Control: if the nodes require only `u_min` survivors, the same dropout yields a sum over four nodes.
        let (outcome, revealed) = with_dropout(&mut cluster(), kind);
        assert!(revealed && outcome.unmasked.unwrap().1.len() == 4, "{kind}");
    }
}

#[test]
fn a_cohort_smaller_than_the_noise_requires_is_refused() {
    let mut cluster = strict_cluster(false);
    let (vectors, view) = (cluster.vectors(3), cluster.view(0, 0, 3));
    let four = NodeSet::from_nodes(5, (0..4).map(NodeIndex));
    let outcome = run_cohort(&mut cluster, &view, four, &vectors, Script::default());
    assert_refused(&outcome, "the noise of this attempt needs 5");
}

#[test]
fn an_honest_aggregator_aborts_and_is_not_blamed() {
    for kind in BEFORE_THE_UPLOAD_ENDS {
        let (outcome, revealed) = with_dropout(&mut strict_cluster(true), kind);
        assert!(outcome.faults.is_empty(), "{kind}: {:?}", outcome.faults);
        assert!(!revealed && outcome.unmasked.is_none(), "{kind}");
    }
}

#[test]
fn a_node_that_leaves_after_its_upload_stays_in_the_sum() {
    let mut cluster = strict_cluster(true);
    let (vectors, view) = (cluster.vectors(3), cluster.view(0, 0, 3));
    let dies_before = BTreeMap::from([(NodeIndex(4), Kind::SurvivorAck)]);
    let outcome = run(&mut cluster, &view, &vectors, Script { dies_before, ..Script::default() });
    let full = NodeSet::full(5);
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &full), full));
}
