//! Processes the engine's outputs in order, persisting before sending.
//!
//! All database writes that must be durable before a frame is sent form one transaction, and writes that [may
//! wait](Write::is_deferrable) join the next transaction. A round therefore takes two transactions: one for the updated
//! key-epoch secret and the previous round's deferred writes, and one for the privacy budget charge.

use tokio::sync::mpsc;
use tributary_wire::session::{FromNode, Secagg};
use tributary_wire::v1::NodeFrame;

use super::SessionEnd;
use crate::engine::{Engine, Now, Output, StateChange};
use crate::state::gate::Gate;
use crate::state::storage::DurableStore;
#[cfg(doc)]
use crate::state::storage::Write;
use crate::stop::{ShutdownSignal, immediate_stop_requested};

/// Processes outputs in order, and reports whether the session ended meanwhile. All state changes are persisted even
/// after the session has ended, so a lost connection may leave a charge without an upload, but never an upload without
/// a charge.
pub(crate) async fn process_outputs(
    engine: &mut Engine,
    (outputs, now): (Vec<Output>, &Now),
    storage: &impl DurableStore,
    (gate, to_server, stop): (&mut Gate, &mpsc::Sender<NodeFrame>, &mut ShutdownSignal),
) -> anyhow::Result<Option<SessionEnd>> {
    let mut ended = None;
    for output in outputs {
        match output {
            Output::Send(frame) => {
                // An aggregator that does not read may block this send for a long time, so flush the deferred writes
                // first if the queue of outgoing frames is full.
                match to_server.capacity() {
                    0 => gate.write_all(storage).await?,
                    _ => gate.write_due(storage).await?,
                }
                if ended.is_none() {
                    ended = send(to_server, frame, stop).await;
                }
            }
            Output::Upload { job, upload } => {
                let ledger_frame = gate.ledger_update(engine, storage).await?;
                // Refuse to upload unless the attempt's budget charge is durable.
                gate.check(&upload)?;
                let chunks = upload.into_frames().map(|frame| Secagg { job, frame });
                let mut frames = ledger_frame.into_iter().chain(chunks.map(FromNode::Secagg));
                while let (None, Some(frame)) = (&ended, frames.next()) {
                    ended = send(to_server, frame, stop).await;
                }
                if ended.is_none() {
                    // All messages of the upload were passed to the connection, so mark the upload as sent in the
                    // budget ledger.
                    for confirmation in engine.confirm_upload(now, job) {
                        match confirmation {
                            Output::Note(problem) => tracing::warn!("{problem}"),
                            confirmation => handle_local_output(gate, now, confirmation),
                        }
                    }
                }
            }
            other => handle_local_output(gate, now, other),
        }
    }
    gate.write_due(storage).await?;
    Ok(ended)
}

/// Handles an output that stays at the node: a state change, an audit event or a log message.
fn handle_local_output(gate: &mut Gate, now: &Now, output: Output) {
    match output {
        Output::Persist(record) => {
            if let StateChange::Checkpoint { job, conflict: Some(why), .. } = &record {
                tracing::warn!(%job, "{why}");
            }
            gate.queue_change(record);
        }
        Output::Audit(event) => gate.queue_event(now, event),
        Output::Note(text) => tracing::info!("{text}"),
        Output::SkippedGradients(count) => tracing::warn!(
            "{count} records or persons had a non-finite gradient in this round, so the model learned nothing from them. \
             The node does not report this to anybody"
        ),
        Output::Send(_) | Output::Upload { .. } => {}
    }
}

/// Sends a frame. This blocks while the aggregator is not reading, unless the daemon is asked to stop immediately.
pub(super) async fn send(
    to_server: &mpsc::Sender<NodeFrame>,
    frame: FromNode,
    stop: &mut ShutdownSignal,
) -> Option<SessionEnd> {
    tokio::select! {
        () = immediate_stop_requested(stop) => Some(SessionEnd::Stopped),
        sent = to_server.send(frame.into()) => match sent {
            Ok(()) => None,
            Err(_) => Some(SessionEnd::Lost("the connection was closed".into())),
        }
    }
}
