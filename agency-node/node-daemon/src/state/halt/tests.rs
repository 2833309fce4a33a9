//! The aggregator reports the budget ledger that it last saw from a node. These tests check which reported ledgers make
//! the node halt (refuse to connect), and which ones it accepts after an operator has resolved the halt. To absorb
//! another ledger is to add its spending to the node's own. A mark is a ledger's length with a salted hash of its head.

use super::*;
use crate::fixtures::enrolled_data_dir;
use tributary_ledger::Chain;

/// Returns a ledger of `entries` entries, in which the entries from index `fork` on are specific to the node copy named
/// `copy`.
fn forked_ledger(entries: u64, fork: u64, copy: &str) -> Vec<Entry> {
    let mut chain = Chain::new();
    let body = |i| serde_json::json!({ "i": i, "copy": if i < fork { "" } else { copy } });
    (0..entries).map(|i| chain.append("t", "k", body(i), |_| [0; 64]).unwrap()).collect()
}

struct Fixture {
    _root: tempfile::TempDir,
    storage: Storage,
    marks: HeadHasher,
    local_length: u64,
}

impl Fixture {
    async fn new(local_length: u64) -> Self {
        let (root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        storage.append_all(&forked_ledger(local_length, local_length, "")).await.unwrap();
        let marks = HeadHasher::load(&storage).await.unwrap();
        Self { _root: root, storage, marks, local_length }
    }

    /// Returns the mark of a ledger's latest entry.
    fn mark(&self, ledger: &[Entry]) -> Option<LedgerMark> {
        ledger.last().map(|last| self.marks.mark(&head_after(last)))
    }

    async fn check(&self, reported: Option<LedgerMark>) -> Option<String> {
        check(&self.storage, &self.marks, reported, self.local_length).await.unwrap()
    }
}

#[tokio::test]
async fn non_prefix_ledger_halts_the_node_until_resolved() {
    let fixture = Fixture::new(5).await;
    for (entries, fork) in [(1, 1), (5, 5)] {
        assert_eq!(
            fixture.check(fixture.mark(&forked_ledger(entries, fork, "x"))).await,
            None,
            "{entries}"
        );
    }
    assert_eq!(fixture.check(None).await, None);
    assert_eq!(fixture.storage.halt().await.unwrap(), None);
    for (entries, fork, expected_text) in
        [(7, 5, "the local ledger has 5"), (5, 4, "entry 4 of the local ledger differs")]
    {
        let reported = fixture.mark(&forked_ledger(entries, fork, "x"));
        let why = fixture.check(reported).await.unwrap();
        assert!(why.contains(expected_text) && why.contains("budget absorb"), "{why}");
        assert_eq!(fixture.storage.halt().await.unwrap().unwrap().why, Some(why));
        // The operator declares that this node's ledger records all spending. The reported ledger no longer halts the
        // node, but any other ledger that is not a prefix of the node's own still does.
        assert!(resolve(&fixture.storage, None).await.unwrap());
        assert_eq!(fixture.check(reported).await, None);
        assert_eq!(
            fixture.check(reported).await,
            None,
            "the resolution must still apply if the aggregator reports the same ledger again"
        );
        assert!(
            fixture.check(fixture.mark(&forked_ledger(entries + 1, fork, "x"))).await.is_some()
        );
        assert!(resolve(&fixture.storage, None).await.unwrap());
        // Once the aggregator reports this node's own ledger, the resolved halt is deleted.
        assert_eq!(fixture.check(fixture.mark(&forked_ledger(5, 5, ""))).await, None);
        assert_eq!(fixture.storage.halt().await.unwrap(), None);
    }
}

#[tokio::test]
async fn only_absorbing_the_reported_ledger_resolves_the_halt() {
    let fixture = Fixture::new(5).await;
    let other = forked_ledger(8, 4, "x");
    let reported = fixture.mark(&other[..7]);
    fixture.check(reported).await.unwrap();
    for wrong in [forked_ledger(8, 4, "y"), other[..6].to_vec()] {
        assert!(!resolve(&fixture.storage, Some(&wrong)).await.unwrap());
        assert!(fixture.storage.halt().await.unwrap().unwrap().why.is_some());
    }
    assert!(resolve(&fixture.storage, Some(&other)).await.unwrap());
    assert_eq!(fixture.check(reported).await, None);
}

#[tokio::test]
async fn previously_absorbed_ledger_causes_no_halt() {
    let fixture = Fixture::new(5).await;
    let other = forked_ledger(8, 4, "x");
    assert!(resolve(&fixture.storage, Some(&other)).await.unwrap());
    // The aggregator may not have seen the absorbed ledger's last entries.
    for reported in [&other[..7], &other] {
        assert_eq!(fixture.check(fixture.mark(reported)).await, None);
    }
    for another in [forked_ledger(7, 4, "y"), forked_ledger(9, 4, "x")] {
        assert!(fixture.check(fixture.mark(&another)).await.is_some());
    }
}

#[tokio::test]
async fn replaced_node_resumes_only_after_absorbing_all_spending() {
    let fixture = Fixture::new(5).await;
    let replaced = || Halt::replaced("two copies run");
    let other = forked_ledger(8, 4, "x");
    fixture.storage.set_halt(Some(&replaced())).await.unwrap();
    assert!(resolve(&fixture.storage, Some(&other[..7])).await.unwrap());
    assert!(
        fixture.check(fixture.mark(&other)).await.is_some(),
        "the other copy has spent more since its ledger was absorbed"
    );
    fixture.storage.set_halt(Some(&replaced())).await.unwrap();
    assert!(resolve(&fixture.storage, Some(&other)).await.unwrap());
    assert_eq!(fixture.check(fixture.mark(&other[..7])).await, None);
}

#[test]
fn head_updates_are_sent_only_after_the_ledger_check_and_some_spending() {
    let (identity, at) = (tributary_secagg::Identity::generate().unwrap(), "2026-01-01T00:00:00Z");
    let mut reported_head = ReportedHead::new(HeadHasher { salt: vec![1] });
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let limit = crate::budget_ledger::BudgetLimit::new(4.0, 1e-6).unwrap();
    ledger.register("d", limit, at, &identity).unwrap();
    assert_eq!(reported_head.start_session(&ledger).unwrap().entries, 1);
    reported_head.mark_checked();
    assert_eq!(reported_head.next_update(&ledger), None);
    // A write-off treats every budget as spent, so it counts as spending.
    ledger.write_off(&Head::default(), at, &identity).unwrap();
    assert_eq!(reported_head.next_update(&ledger).unwrap().entries, 2);
    assert_eq!(reported_head.next_update(&ledger), None);
    reported_head.start_session(&ledger).unwrap();
    assert_eq!(
        reported_head.next_update(&ledger),
        None,
        "no update is sent until the ledger that the aggregator reports, which may be longer, has been checked"
    );
}

/// An operator who accepts the head of this node's own ledger resolves the halt only for reported ledgers that are no
/// longer than the node's own at that time. Later spending by another copy of the node causes a new halt.
#[tokio::test]
async fn accepted_head_does_not_cover_a_longer_ledger() {
    let fixture = Fixture::new(5).await;
    fixture.storage.set_halt(Some(&Halt::replaced("a newer session"))).await.unwrap();
    assert!(resolve_up_to(&fixture.storage, None, Some(5)).await.unwrap());
    assert_eq!(fixture.check(fixture.mark(&forked_ledger(5, 5, "x"))).await, None);
    assert!(fixture.check(fixture.mark(&forked_ledger(7, 5, "x"))).await.is_some());
}
