//! Tests of the ledger heads sent to nodes, and of which nodes may connect.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use tributary_control_plane::jobs::status::describe_stale_ledger;
use tributary_coordinator::{Capacity, Timeouts};
use tributary_secagg::Identity;
use tributary_store::Store;
use tributary_wire::session::{FromNode, Hello, LedgerMark, Refused, SessionRefusalCode, ToNode};
use tributary_wire::{PROTOCOL_VERSION, Text};

use super::Hub;
use crate::hub::FromSession;

fn hub(store: Store) -> Hub {
    let timeouts =
        Timeouts { gather: 1, step: 1, train: 1, resume: 1, rejoin: 1, max_computing: None };
    Hub::new(store, Arc::new(Identity::generate().unwrap()), timeouts, Capacity::default())
}

fn ledger_head(entries: u64) -> LedgerMark {
    LedgerMark { entries, mark: [entries as u8; 32] }
}

/// Opens a session of the agency `nih`, and returns the frames sent to the node. `process` identifies both the node
/// process and the session; a higher number means a later start.
async fn open_session(
    hub: &mut Hub,
    process: u8,
    head: Option<LedgerMark>,
) -> mpsc::Receiver<ToNode> {
    let hello = Hello {
        protocol_version: PROTOCOL_VERSION,
        software_version: Text::clipped("test"),
        datasets: Vec::new(),
        resume: None,
        manifest_version: 0,
        process: Some([process; 16]),
        waiting_jobs: Vec::new(),
        training_jobs: 1,
        other_jobs: Vec::new(),
        withdrawals: Vec::new(),
        ledger: head,
        capabilities: Default::default(),
    };
    let (frames, received) = mpsc::channel(8);
    let (agency, address) = ("nih".to_owned(), format!("10.0.0.{process}"));
    let (id, close_guard) = (process.into(), oneshot::channel().0);
    let opened = FromSession::Opened { id, agency, address, hello, frames, close_guard };
    hub.on_session(opened).await.unwrap();
    received
}

async fn close_session(hub: &mut Hub, process: u8) {
    hub.on_session(FromSession::Closed { id: process.into(), agency: "nih".into() }).await.unwrap();
}

async fn report_head(hub: &mut Hub, process: u8, entries: u64) {
    let (id, agency, frame) =
        (process.into(), "nih".into(), FromNode::Ledger(ledger_head(entries)));
    hub.on_session(FromSession::Frame { id, agency, frame }).await.unwrap();
}

fn is_replaced(received: &mut mpsc::Receiver<ToNode>, expected_text: &str) -> bool {
    is_refused(received, SessionRefusalCode::Replaced, expected_text)
}

/// Returns whether the node was sent a refusal with this code and a message that contains `expected_text`. An empty
/// `expected_text` matches any message.
fn is_refused(
    received: &mut mpsc::Receiver<ToNode>,
    expected_code: SessionRefusalCode,
    expected_text: &str,
) -> bool {
    let mut frames = std::iter::from_fn(|| received.try_recv().ok());
    let refused = |frame| match frame {
        ToNode::Refused(Refused { code, text }) => {
            code == expected_code && text.to_string().contains(expected_text)
        }
        _ => false,
    };
    frames.any(refused)
}

#[tokio::test]
async fn node_receives_last_known_ledger_head_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.db");
    let mut first_hub = hub(Store::open(&file).await.unwrap());
    let mut received = open_session(&mut first_hub, 1, Some(ledger_head(5))).await;
    assert_eq!(received.try_recv(), Ok(ToNode::KnownLedger(None)));
    // The hub records the head that the node reports after checking its ledger, not the head in the hello frame.
    let mut received = open_session(&mut first_hub, 1, Some(ledger_head(5))).await;
    assert_eq!(received.try_recv(), Ok(ToNode::KnownLedger(None)));
    report_head(&mut first_hub, 1, 9).await;
    first_hub.store_ledger_heads().await;
    drop(first_hub);
    let mut restarted = hub(Store::open(&file).await.unwrap());
    let mut received = open_session(&mut restarted, 2, Some(ledger_head(7))).await;
    assert_eq!(received.try_recv(), Ok(ToNode::KnownLedger(Some(ledger_head(9)))));
    // The agency has accepted a shorter ledger as correct.
    report_head(&mut restarted, 2, 7).await;
    // Reports from a superseded session are ignored.
    report_head(&mut restarted, 1, 20).await;
    let mut received = open_session(&mut restarted, 2, Some(ledger_head(7))).await;
    assert_eq!(received.try_recv(), Ok(ToNode::KnownLedger(Some(ledger_head(7)))));
}

#[tokio::test]
async fn node_without_ledger_head_is_refused_once_a_head_is_known() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.db");
    let mut first_hub = hub(Store::open(&file).await.unwrap());
    for _ in 0..2 {
        let mut received = open_session(&mut first_hub, 1, None).await;
        assert!(received.try_recv().is_err(), "older node software cannot parse this frame");
        assert!(first_hub.sessions.contains_key("nih"));
    }
    let mut received = open_session(&mut first_hub, 2, Some(ledger_head(5))).await;
    assert_eq!(received.try_recv(), Ok(ToNode::KnownLedger(None)));
    report_head(&mut first_hub, 2, 9).await;
    first_hub.store_ledger_heads().await;
    close_session(&mut first_hub, 2).await;
    // The node was restored from an older backup, together with the older software.
    let mut restarted = hub(Store::open(&file).await.unwrap());
    for hub in [&mut first_hub, &mut restarted] {
        let mut older = open_session(hub, 3, None).await;
        let expected_text = "ledger has 9 entries";
        assert!(is_refused(&mut older, SessionRefusalCode::Version, expected_text));
        assert!(!hub.sessions.contains_key("nih"));
    }
}

#[tokio::test]
async fn node_with_outdated_ledger_cannot_replace_connected_node() {
    let dir = tempfile::tempdir().unwrap();
    let mut hub = hub(Store::open(&dir.path().join("a.db")).await.unwrap());
    let mut live_node = open_session(&mut hub, 1, Some(ledger_head(5))).await;
    report_head(&mut hub, 1, 9).await;
    let forked = LedgerMark { mark: [0; 32], ..ledger_head(9) };
    for older in [Some(ledger_head(5)), Some(forked), None] {
        let mut copied_node = open_session(&mut hub, 2, older).await;
        assert!(is_replaced(&mut copied_node, "(this node's budget ledger"), "{older:?}");
        assert!(!is_replaced(&mut live_node, ""), "{older:?}");
    }
    // A node whose ledger head equals the last reported one is taken to be the agency's new machine.
    let mut moved_node = open_session(&mut hub, 3, Some(ledger_head(9))).await;
    assert!(!is_replaced(&mut moved_node, "") && is_replaced(&mut live_node, "started later"));
    // A copy of the node may have a longer ledger because it has spent budget itself. The copy first receives the
    // connected node's head, and reconnects if its own ledger contains that head.
    let mut copied_node = open_session(&mut hub, 5, Some(ledger_head(12))).await;
    assert_eq!(copied_node.try_recv(), Ok(ToNode::KnownLedger(Some(ledger_head(9)))));
    assert!(is_refused(&mut copied_node, SessionRefusalCode::Busy, "and reconnects"));
    assert!(
        !is_replaced(&mut moved_node, "") && hub.sessions["nih"].hello.process == Some([3; 16])
    );
    let mut reconnected_copy = open_session(&mut hub, 5, Some(ledger_head(12))).await;
    assert!(!is_refused(&mut reconnected_copy, SessionRefusalCode::Busy, ""));
    assert!(is_replaced(&mut moved_node, "started later"));
    // If no other node of the agency is connected, the node itself must decide whether its ledger is outdated.
    close_session(&mut hub, 5).await;
    let mut older = open_session(&mut hub, 4, Some(ledger_head(5))).await;
    assert_eq!(older.try_recv(), Ok(ToNode::KnownLedger(Some(ledger_head(9)))));
    // The node finds its ledger outdated and ends the session. `tributary aggregator status` then reports an outdated
    // ledger, not a connection problem.
    hub.store_ledger_heads().await;
    close_session(&mut hub, 4).await;
    let outdated = hub.store.outdated_ledgers().await.unwrap();
    assert!(
        outdated.contains_key("nih")
            && describe_stale_ledger(outdated["nih"]).contains("out of date")
    );
    // The node's operator has resolved the conflict.
    open_session(&mut hub, 6, Some(ledger_head(5))).await;
    report_head(&mut hub, 6, 6).await;
    close_session(&mut hub, 6).await;
    assert!(hub.store.outdated_ledgers().await.unwrap().is_empty());
}
