//! A node process of the `round` benchmark, with one connection and one thread. It responds to the aggregator's
//! messages until the run is over.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::Bytes;
use tributary_dp::SecretRng;
use tributary_secagg::{Lanes, ServerMessage};
use tributary_transport::{ClientOptions, NodeCredentials, connect, federation_client};
use tributary_wire::PROTOCOL_VERSION;
use tributary_wire::session::{FromNode, Hello, Secagg, ToNode};
use tributary_wire::v1::NodeFrame;

use super::NodeProcessArgs;
use super::plan::{self, Plan};
use super::vectors::{Arithmetic, NodeReport};
use super::watch::end_with_parent;
use crate::usage::{CpuTime, peak_rss_bytes};
use tributary_federation::secagg::party::{self, Party, Reply, Vectors};

/// Capacity of the outgoing frame queue. The largest frame holds one chunk of a masked vector.
const QUEUE_CAPACITY: usize = 2;
/// Connection timeout, the same as at this benchmark's aggregator.
const TIMEOUT: Duration = Duration::from_secs(600);

/// This node's model and simulated update.
struct Training {
    dir: PathBuf,
    node: u16,
    arithmetic: Arithmetic,
    /// The global model plus this node's simulated local update.
    parameters: Vec<f32>,
    rng: SecretRng,
    /// The buffer of the previous sum, kept for reuse.
    spare: Option<Lanes>,
}

impl Vectors for Training {
    fn vector(&mut self, round: u32) -> party::Result<Lanes> {
        let (lanes, checks) =
            self.arithmetic.quantise_parameters(&self.parameters, &mut self.rng, self.spare.take());
        let report =
            NodeReport { checks, cpu: CpuTime::current(), peak_rss_bytes: peak_rss_bytes() };
        plan::write_json(&plan::report_path(&self.dir, self.node, round), &report)
            .map_err(party::trial_error)?;
        Ok(lanes)
    }

    fn receive_sum(&mut self, sum: Lanes) -> party::Result<()> {
        self.arithmetic
            .update_parameters(&sum, &mut self.parameters, self.node)
            .map_err(party::trial_error)?;
        self.spare = Some(sum);
        Ok(())
    }
}

/// Runs one node process of the benchmark.
///
/// # Errors
/// If the connection breaks, or the node rejects a message from the aggregator.
pub fn run(args: &NodeProcessArgs) -> Result<()> {
    end_with_parent();
    Builder::new_current_thread().enable_all().build()?.block_on(session(args))
}

async fn session(args: &NodeProcessArgs) -> Result<()> {
    let dir = &args.dir;
    let plan = Plan::read(dir)?;
    let federation = plan.federation()?;
    let (limits, job) = (federation.limits(), federation.job());
    let base_round_view = federation.view()?;
    let arithmetic = Arithmetic::new(&plan.size, base_round_view.lane_bits, plan.rounds);
    let training = Training {
        dir: dir.clone(),
        node: args.node,
        arithmetic,
        parameters: arithmetic
            .apply_local_step(Arithmetic::initial_model(0..plan.size.dim), args.node),
        rng: SecretRng::from_os()?,
        spare: None,
    };
    let mut party = Party::new(federation.node(args.node)?, base_round_view, training)?;

    let credentials = NodeCredentials::load(&dir.join(plan::node_name(args.node)))?;
    let options = ClientOptions {
        connect_timeout: TIMEOUT,
        handshake_timeout: TIMEOUT,
        keep_alive_interval: TIMEOUT,
        keep_alive_timeout: TIMEOUT,
        ..ClientOptions::default()
    };
    let endpoint = plan::endpoint(dir).context("the aggregator has not published its address")?;
    let channel = connect(&endpoint, &credentials, &options).await?;
    let (to_server, outgoing) = mpsc::channel::<NodeFrame>(QUEUE_CAPACITY);
    to_server.send(hello().into()).await.context("cannot send the hello message")?;
    let mut client = federation_client(channel);
    let mut incoming = client.session(ReceiverStream::new(outgoing)).await?.into_inner();

    let send = async |frame: Bytes| {
        let frame = FromNode::Secagg(Secagg { job, frame });
        to_server.send(frame.into()).await.context("the connection was closed")
    };
    while let Some(frame) = incoming.message().await? {
        let frame = match ToNode::try_from(frame)? {
            ToNode::Secagg(Secagg { frame, .. }) => frame,
            ToNode::Welcome(_) => continue,
            other => bail!("unexpected message from the aggregator: {other:?}"),
        };
        let message = ServerMessage::decode(&frame, &limits)?;
        drop(frame);
        for reply in party.handle(message)? {
            match reply {
                Reply::Message(message) => send(message.encode().into()).await?,
                Reply::Upload(upload) => {
                    for frame in upload.into_frames() {
                        send(frame).await?;
                    }
                }
            }
        }
    }
    // The additional round is the untimed warm-up.
    let expected_rounds = plan.rounds + 1;
    ensure!(
        party.certified_rounds == expected_rounds,
        "the session ended after {} of {expected_rounds} rounds",
        party.certified_rounds
    );
    Ok(())
}

fn hello() -> FromNode {
    let hello = tributary_tests::session::hello(PROTOCOL_VERSION);
    FromNode::Hello(Hello { datasets: Vec::new(), ledger: None, ..hello })
}
