//! Tells the aggregator at a fixed interval that this node is still computing, which renews the round's deadline.
//!
//! The frames' timing does not depend on the records, so they reveal nothing beyond the time at which the node answers.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tributary_wire::session::{FromNode, ToNode};
use tributary_wire::v1::NodeFrame;

/// Interval between `Computing` frames. None is sent if the node finishes handling the aggregator's message within this
/// time.
const INTERVAL: Duration = Duration::from_secs(2);

/// Background task that sends the frames until it is dropped.
pub(super) struct Progress(JoinHandle<()>);

impl Progress {
    /// Starts the task if `frame` carries a secure aggregation message.
    pub(super) fn start(frame: &ToNode, to_server: &mpsc::Sender<NodeFrame>) -> Option<Self> {
        let ToNode::Secagg(step) = frame else { return None };
        let (job, to_server) = (step.job, to_server.clone());
        Some(Self(tokio::spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                // A full queue means that the connection is stalled, and another frame would not help.
                let _ = to_server.try_send(FromNode::Computing(job).into());
            }
        })))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.abort();
    }
}
