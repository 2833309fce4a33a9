//! A raw session with an aggregator. The session uses a node's valid client certificate, and lets tests send frames
//! that a real node never would.

use std::path::Path;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tributary_transport::{ClientOptions, NodeCredentials, connect, federation_client};
use tributary_wire::session::{Dataset, FromNode, Hello, LedgerMark, Refused, ToNode};
use tributary_wire::v1::{NodeFrame, ServerFrame};
use tributary_wire::{DatasetName, PROTOCOL_VERSION, Text};

use crate::SHORT_TIMEOUT;

/// An open session.
pub struct RawSession {
    runtime: Runtime,
    frames: mpsc::Sender<NodeFrame>,
    incoming: Streaming<ServerFrame>,
}

/// The result of waiting for a frame from the aggregator.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "tests match on the frame, and hold one at a time")]
pub enum Received {
    /// A frame.
    Frame(ToNode),
    /// The session ended, with the aggregator's error message if there was one.
    Ended(String),
    /// The wait timed out.
    Nothing,
}

/// Returns a `Hello` frame that announces `protocol_version` and the dataset `toy`.
///
/// # Panics
/// Never: the names are valid.
pub fn hello(protocol_version: u32) -> Hello {
    let name = DatasetName::new("toy").expect("a valid name");
    Hello {
        protocol_version,
        software_version: Text::clipped("test"),
        datasets: vec![Dataset { name, declared_records: 300, card: None }],
        resume: None,
        manifest_version: 0,
        process: None,
        waiting_jobs: Vec::new(),
        training_jobs: 1,
        other_jobs: Vec::new(),
        withdrawals: Vec::new(),
        // Claim a budget ledger longer than any that the aggregator has seen, so that it does not count as rolled
        // back.
        ledger: Some(LedgerMark { entries: 1_000_000, mark: [1; 32] }),
        capabilities: Default::default(),
    }
}

impl RawSession {
    /// Connects with the credentials in a node's data directory and sends the `Hello` frame.
    ///
    /// # Panics
    /// If the aggregator does not open the session.
    pub fn open(url: &str, node: &Path, hello: Hello) -> Self {
        tributary_transport::install_provider();
        let runtime = Runtime::new().expect("a runtime");
        let credentials = NodeCredentials::load(node).expect("credentials");
        let (frames, outgoing) = mpsc::channel(64);
        let incoming = runtime.block_on(async {
            let options = ClientOptions::default();
            let channel = connect(url, &credentials, &options).await.expect("a connection");
            frames.send(FromNode::Hello(hello).into()).await.expect("an open channel");
            let mut client = federation_client(channel);
            client.session(ReceiverStream::new(outgoing)).await.expect("a session").into_inner()
        });
        Self { runtime, frames, incoming }
    }

    /// Like [`RawSession::open`] with a default `Hello`, but also consumes the aggregator's `Welcome` frame.
    ///
    /// # Panics
    /// If the aggregator does not open the session.
    pub fn welcomed(url: &str, node: &Path) -> Self {
        let mut session = Self::open(url, node, hello(PROTOCOL_VERSION));
        match session.receive() {
            Received::Frame(ToNode::Welcome(_)) => session,
            other => panic!("expected a Welcome frame, got {other:?}"),
        }
    }

    /// Sends a frame, which need not be valid. Returns false if the session has ended.
    pub fn send(&self, frame: impl Into<NodeFrame>) -> bool {
        self.runtime.block_on(self.frames.send(frame.into())).is_ok()
    }

    /// Waits for the next frame or the end of the session.
    ///
    /// # Panics
    /// If a frame is malformed.
    pub fn receive(&mut self) -> Received {
        self.receive_within(SHORT_TIMEOUT)
    }

    /// Like [`RawSession::receive`], with a custom timeout.
    ///
    /// # Panics
    /// If a frame is malformed.
    pub fn receive_within(&mut self, within: Duration) -> Received {
        let next = self
            .runtime
            .block_on(async { tokio::time::timeout(within, self.incoming.message()).await });
        match next {
            Err(_) => Received::Nothing,
            Ok(Ok(None)) => Received::Ended(String::new()),
            Ok(Err(status)) => Received::Ended(status.message().to_owned()),
            Ok(Ok(Some(frame))) => Received::Frame(ToNode::try_from(frame).expect("a frame")),
        }
    }

    /// Receives frames until the session is over; returns why the aggregator ended it.
    ///
    /// # Panics
    /// If the wait for a frame times out, or the session ends without a `Refused` frame.
    pub fn until_refused(&mut self) -> Refused {
        let mut refused = None;
        loop {
            match self.receive() {
                // Keep only the `Refused` frame. The aggregator may have sent other frames before it decided to end the
                // session.
                Received::Frame(ToNode::Refused(frame)) => refused = Some(frame),
                Received::Frame(_) => {}
                Received::Ended(words) => match refused {
                    Some(refused) => return refused,
                    None => panic!("the session ended without a reason: {words:?}"),
                },
                Received::Nothing => panic!("the session is still open ({refused:?})"),
            }
        }
    }
}
