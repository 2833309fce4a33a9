//! Tells the aggregator at a fixed interval that this node is still computing or downloading, which renews the round's deadline.
//!
//! The frames' timing does not depend on the records, so they reveal nothing beyond the time at which the node answers.

use std::time::{Duration, Instant};

use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tributary_transport::{ClientOptions, ServerFrames};
use tributary_wire::session::{FromNode, ToNode};
use tributary_wire::v1::NodeFrame;

use crate::engine::Engine;

/// Interval between `Computing` frames. None is sent if the node finishes handling the aggregator's message within this
/// time.
const INTERVAL: Duration = Duration::from_secs(2);

/// Reports that the chunks of a sum or a state keep arriving.
#[derive(Default)]
pub(super) struct DownloadReports {
    /// When the running download began or was last reported.
    last: Option<Instant>,
}

impl DownloadReports {
    /// The shortest interval between two reports. A download that is quicker causes none.
    const INTERVAL: Duration = Duration::from_millis(500);

    /// Sends a report if one is due. The caller has just passed a job's frame to the engine.
    pub(super) fn report(&mut self, engine: &Engine, to_server: &mpsc::Sender<NodeFrame>) {
        let jobs = engine.downloading_jobs();
        if jobs.is_empty() {
            self.last = None;
        } else if self.last.get_or_insert_with(Instant::now).elapsed() >= Self::INTERVAL {
            self.last = Some(Instant::now());
            for job in jobs {
                let _ = to_server.try_send(FromNode::Computing(job).into());
            }
        }
    }
}

/// Background task that sends the frames until it is dropped.
pub(super) struct Progress(JoinHandle<()>);

impl Progress {
    /// Starts the task if `frame` carries a secure aggregation message.
    pub(super) fn start(
        frame: &ToNode,
        to_server: &mpsc::Sender<NodeFrame>,
        (channel, options): (&Channel, &ClientOptions),
    ) -> Option<Self> {
        let ToNode::Secagg(step) = frame else { return None };
        let (job, to_server) = (step.job, to_server.clone());
        let (channel, options) = (channel.clone(), options.clone());
        Some(Self(tokio::spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                // A full queue means that the connection is stalled, and another frame would not help.
                if let Err(TrySendError::Closed(frame)) =
                    to_server.try_send(FromNode::Computing(job).into())
                {
                    // The next session needs the engine, which is busy. Until then, each report is a call of its own.
                    let _ =
                        ServerFrames::open(channel.clone(), tokio_stream::once(frame), &options)
                            .await;
                }
            }
        })))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.abort();
    }
}
