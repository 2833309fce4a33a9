//! Tests of which ledgers halt a node, and of what an operator's resolution covers.

use super::*;
use crate::fixtures::enrolled_data_dir;
use tributary_ledger::Chain;

/// Returns a ledger of `entries` entries, of which those from `fork` on belong to one copy.
fn book(entries: u64, fork: u64, copy: &str) -> Vec<Entry> {
    let mut chain = Chain::new();
    let body = |i| serde_json::json!({ "i": i, "copy": if i < fork { "" } else { copy } });
    (0..entries).map(|i| chain.append("t", "k", body(i), |_| [0; 64]).unwrap()).collect()
}

struct Scene {
    _root: tempfile::TempDir,
    storage: Storage,
    marks: Marks,
    own: u64,
}

impl Scene {
    async fn new(own: u64) -> Self {
        let (root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        storage.append_all(&book(own, own, "")).await.unwrap();
        let marks = Marks::load(&storage).await.unwrap();
        Self { _root: root, storage, marks, own }
    }

    /// Returns the mark of a ledger's latest entry.
    fn mark(&self, book: &[Entry]) -> Option<LedgerMark> {
        book.last().map(|last| self.marks.mark(&head_after(last)))
    }

    async fn check(&self, known: Option<LedgerMark>) -> Option<String> {
        check(&self.storage, &self.marks, known, self.own).await.unwrap()
    }
}

#[tokio::test]
async fn a_book_that_is_not_a_part_of_the_one_here_stops_the_node_until_somebody_acts() {
    let scene = Scene::new(5).await;
    for (entries, fork) in [(1, 1), (5, 5)] {
        assert_eq!(scene.check(scene.mark(&book(entries, fork, "x"))).await, None, "{entries}");
    }
    assert_eq!(scene.check(None).await, None);
    assert_eq!(scene.storage.halt().await.unwrap(), None);
    for (entries, fork, words) in [(7, 5, "this one has 5"), (5, 4, "entry 4 of this one differs")]
    {
        let known = scene.mark(&book(entries, fork, "x"));
        let why = scene.check(known).await.unwrap();
        assert!(why.contains(words) && why.contains("budget absorb"), "{why}");
        assert_eq!(scene.storage.halt().await.unwrap().unwrap().why, Some(why));
        // The operator declares that nothing is missing. That ledger no longer halts the node, but any other still
        // does.
        assert!(resolve(&scene.storage, None).await.unwrap());
        assert_eq!(scene.check(known).await, None);
        assert_eq!(scene.check(known).await, None, "the connection broke before it heard of ours");
        assert!(scene.check(scene.mark(&book(entries + 1, fork, "x"))).await.is_some());
        assert!(resolve(&scene.storage, None).await.unwrap());
        // The aggregator has seen this node's ledger.
        assert_eq!(scene.check(scene.mark(&book(5, 5, ""))).await, None);
        assert_eq!(scene.storage.halt().await.unwrap(), None);
    }
}

#[tokio::test]
async fn only_the_book_that_the_node_stops_for_lets_it_go_on() {
    let scene = Scene::new(5).await;
    let other = book(8, 4, "x");
    let known = scene.mark(&other[..7]);
    scene.check(known).await.unwrap();
    for wrong in [book(8, 4, "y"), other[..6].to_vec()] {
        assert!(!resolve(&scene.storage, Some(&wrong)).await.unwrap());
        assert!(scene.storage.halt().await.unwrap().unwrap().why.is_some());
    }
    assert!(resolve(&scene.storage, Some(&other)).await.unwrap());
    assert_eq!(scene.check(known).await, None);
}

#[tokio::test]
async fn a_book_that_was_counted_before_anybody_asks_stops_nobody() {
    let scene = Scene::new(5).await;
    let other = book(8, 4, "x");
    assert!(resolve(&scene.storage, Some(&other)).await.unwrap());
    // The aggregator may not have seen the ledger's last entries.
    for known in [&other[..7], &other] {
        assert_eq!(scene.check(scene.mark(known)).await, None);
    }
    for another in [book(7, 4, "y"), book(9, 4, "x")] {
        assert!(scene.check(scene.mark(&another)).await.is_some());
    }
}

#[tokio::test]
async fn a_node_that_was_replaced_goes_on_with_what_its_copy_has_spent_and_no_more() {
    let scene = Scene::new(5).await;
    let replaced = || Halt::replaced("two copies run");
    let other = book(8, 4, "x");
    scene.storage.set_halt(Some(&replaced())).await.unwrap();
    assert!(resolve(&scene.storage, Some(&other[..7])).await.unwrap());
    assert!(scene.check(scene.mark(&other)).await.is_some(), "it has spent more since");
    scene.storage.set_halt(Some(&replaced())).await.unwrap();
    assert!(resolve(&scene.storage, Some(&other)).await.unwrap());
    assert_eq!(scene.check(scene.mark(&other[..7])).await, None);
}

#[test]
fn a_book_is_told_once_it_was_checked_and_has_released_something() {
    let (identity, at) = (tributary_secagg::Identity::generate().unwrap(), "2026-01-01T00:00:00Z");
    let mut told = ReportedHead::new(Marks { salt: vec![1] });
    let mut book = BudgetLedger::replay(&[]).unwrap();
    let limit = crate::budget_ledger::BudgetLimit::new(4.0, 1e-6).unwrap();
    book.register("d", limit, at, &identity).unwrap();
    assert_eq!(told.start_session(&book).unwrap().entries, 1);
    told.mark_checked();
    assert_eq!(told.next_update(&book), None);
    book.write_off(&Head::default(), at, &identity).unwrap();
    assert_eq!(told.next_update(&book).unwrap().entries, 2);
    assert_eq!(told.next_update(&book), None);
    told.start_session(&book).unwrap();
    assert_eq!(told.next_update(&book), None, "what the aggregator knows may go further");
}

/// Accepting a head covers the ledger as it is, not what another copy spends later.
#[tokio::test]
async fn a_head_that_was_accepted_is_no_word_about_a_longer_book() {
    let scene = Scene::new(5).await;
    scene.storage.set_halt(Some(&Halt::replaced("a newer session"))).await.unwrap();
    assert!(resolve_up_to(&scene.storage, None, Some(5)).await.unwrap());
    assert_eq!(scene.check(scene.mark(&book(5, 5, "x"))).await, None);
    assert!(scene.check(scene.mark(&book(7, 5, "x"))).await.is_some());
}
