//! Holds many idle sessions against a real aggregator and reports its resource usage.
//!
//! Enrols agencies with one-time tokens, connects every one with a certificate of its own, keeps the
//! sessions open with heartbeats for a while, and reads the aggregator's memory and processor time.
//! One JSON object on standard output. The programs are taken from `TRIBUTARY_TEST_BINARIES`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tributary_launcher::{Federation, Participant, Postgres};
use tributary_secagg::Identity;
use tributary_tests::binaries::{self, Program};
use tributary_tests::session::hello;
use tributary_tests::{memory, processor_time};
use tributary_transport::{
    ClientOptions, EnrolmentToken, NodeCredentials, connect, enrol, federation_client,
};
use tributary_wire::PROTOCOL_VERSION;
use tributary_wire::session::FromNode;
use tributary_wire::v1::NodeFrame;

/// Maximum number of connections that are opened concurrently.
const MAX_CONCURRENT_CONNECTS: usize = 32;
/// Heartbeat interval, equal to a node's default.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Measures the cost of idle sessions at a real aggregator.
#[derive(Debug, Parser)]
struct Args {
    /// Number of sessions.
    #[arg(long, default_value_t = 500)]
    nodes: usize,
    /// Number of aggregator processes. They share one PostgreSQL database and divide the sessions; results are summed.
    #[arg(long, default_value_t = 1)]
    aggregators: usize,
    /// Seconds for which the sessions stay open.
    #[arg(long, default_value_t = 30)]
    hold: u64,
}

fn main() -> Result<()> {
    let args = Args::parse();
    tributary_transport::install_provider();
    let root = tempfile::tempdir()?;
    let (programs, run_dir) = (binaries::path(Program::Aggregator), root.path());
    let programs = programs.parent().context("a folder of programs")?;
    let mut federation = if args.aggregators > 1 {
        let postgres = Postgres::start()?.context("several aggregators need PostgreSQL")?;
        Federation::cluster(programs, (run_dir, run_dir), postgres, (args.aggregators, ""))?
    } else {
        Federation::launch(programs, run_dir, run_dir, "reference", &[])?
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    println!("{}", runtime.block_on(measure(&args, &federation))?);
    federation.stop()?;
    // The sessions' tasks have nothing left to do.
    runtime.shutdown_background();
    Ok(())
}

async fn measure(args: &Args, federation: &Federation) -> Result<serde_json::Value> {
    let processes = (0..args.aggregators).map(Participant::Member).chain([Participant::Aggregator]);
    let pids: Vec<u32> = processes.filter_map(|who| federation.id(who)).collect();
    let (aggregator, started) = (&federation.aggregator, Instant::now());
    let url = |i| federation.cluster.as_ref().map_or(aggregator.url(), |cluster| cluster.urls(i));
    let mut credentials = Vec::new();
    for i in 0..args.nodes {
        let token = EnrolmentToken::parse(&aggregator.create_token(&format!("agency-{i}"))?)?;
        let key = Identity::generate()?.verifying_key().0;
        let enrolled =
            enrol(&url(i), &token, Some(key), "bench", &ClientOptions::default()).await?;
        credentials.push(enrolled.credentials);
    }
    let enrolment = started.elapsed();
    let before = Usage::from_pids(&pids)?;
    let opening = Instant::now();
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_CONNECTS));
    let mut sessions = tokio::task::JoinSet::new();
    for (i, credentials) in credentials.into_iter().enumerate() {
        let (permits, url) = (permits.clone(), url(i));
        sessions.spawn(async move {
            let _permit = permits.acquire_owned().await?;
            open(&url, &credentials).await
        });
    }
    let mut held = Vec::new();
    while let Some(session) = sessions.join_next().await {
        held.push(session??);
    }
    let connecting = opening.elapsed();
    let connected = Usage::from_pids(&pids)?;
    tokio::time::sleep(Duration::from_secs(args.hold)).await;
    let after = Usage::from_pids(&pids)?;
    let open = held.iter().filter(|session| !session.is_finished()).count();
    ensure!(open == args.nodes, "{} of {} sessions were lost", args.nodes - open, args.nodes);
    let per_node = after.resident.saturating_sub(before.resident) / args.nodes.max(1) as u64;
    Ok(serde_json::json!({
        "bench": "idle", "nodes": args.nodes, "aggregators": pids.len(), "hold_s": args.hold,
        "enrol_s": enrolment.as_secs_f64(), "connect_s": connecting.as_secs_f64(),
        "rss_bytes_before": before.resident, "rss_bytes_connected": connected.resident,
        "rss_bytes_after": after.resident, "rss_bytes_per_node": per_node,
        "peak_rss_bytes": after.peak,
        "cpu_s_connecting": connected.cpu - before.cpu, "cpu_s_holding": after.cpu - connected.cpu,
    }))
}

/// Opens a session and returns a task that runs until the session ends.
async fn open(url: &str, credentials: &NodeCredentials) -> Result<tokio::task::JoinHandle<()>> {
    let options = ClientOptions {
        connect_timeout: Duration::from_secs(60),
        handshake_timeout: Duration::from_secs(60),
        ..ClientOptions::default()
    };
    let channel = connect(url, credentials, &options).await?;
    let (frames, outgoing) = mpsc::channel::<NodeFrame>(4);
    let greeting: NodeFrame = FromNode::Hello(hello(PROTOCOL_VERSION)).into();
    frames.send(greeting).await.context("an open channel")?;
    let mut client = federation_client(channel);
    let mut incoming = client.session(ReceiverStream::new(outgoing)).await?.into_inner();
    incoming.message().await?.context("no welcome")?;
    Ok(tokio::spawn(async move {
        let mut beat = tokio::time::interval(HEARTBEAT);
        loop {
            tokio::select! {
                _ = beat.tick() => {
                    if frames.send(FromNode::Heartbeat.into()).await.is_err() {
                        return;
                    }
                }
                frame = incoming.message() => {
                    if !matches!(frame, Ok(Some(_))) {
                        return;
                    }
                }
            }
        }
    }))
}

/// Memory and processor time of a process, from `/proc`.
struct Usage {
    resident: u64,
    peak: u64,
    cpu: f64,
}

impl Usage {
    /// Returns the total usage of the given processes.
    fn from_pids(pids: &[u32]) -> Result<Self> {
        let mut all = Self { resident: 0, peak: 0, cpu: 0.0 };
        for pid in pids.iter().map(u32::to_string) {
            let size = |what| memory(&pid, what).with_context(|| format!("no {what} in /proc"));
            all.resident += size("VmRSS:")?;
            all.peak += size("VmHWM:")?;
            all.cpu += processor_time(&pid).context("no processor time in /proc")?;
        }
        Ok(all)
    }
}
