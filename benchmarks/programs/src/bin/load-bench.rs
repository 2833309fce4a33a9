//! Keeps many idle sessions open with a real aggregator, and reports the aggregator's resource usage.
//!
//! Enrols agencies with one-time tokens, connects every one with a certificate of its own, keeps the sessions open with
//! heartbeats for a while, and reads the aggregator's memory and processor time. Prints one JSON object on standard
//! output. If the environment variable `TRIBUTARY_TEST_BINARIES` is set, the aggregator's executable is taken from the
//! directory that it names.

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

/// Maximum number of connection attempts in progress at once.
const MAX_CONCURRENT_CONNECTS: usize = 32;
/// Heartbeat interval, equal to a node's default.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Measures the memory and processor time that a real aggregator needs for idle node sessions.
#[derive(Debug, Parser)]
struct Args {
    /// Number of sessions.
    #[arg(long, default_value_t = 500)]
    nodes: usize,
    /// Number of aggregator processes. They share one PostgreSQL database and each serves a part of the sessions. Their
    /// resource usage is reported as a total.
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
    let programs = programs.parent().context("the aggregator's executable has no parent folder")?;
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
    let pids: Vec<u32> = processes.filter_map(|participant| federation.id(participant)).collect();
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
    let connect_started = Instant::now();
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_CONNECTS));
    let mut sessions = tokio::task::JoinSet::new();
    for (i, credentials) in credentials.into_iter().enumerate() {
        let (permits, url) = (permits.clone(), url(i));
        sessions.spawn(async move {
            let _permit = permits.acquire_owned().await?;
            open_session(&url, &credentials).await
        });
    }
    let mut session_tasks = Vec::new();
    while let Some(session) = sessions.join_next().await {
        session_tasks.push(session??);
    }
    let connect_duration = connect_started.elapsed();
    let connected = Usage::from_pids(&pids)?;
    tokio::time::sleep(Duration::from_secs(args.hold)).await;
    let after = Usage::from_pids(&pids)?;
    let open = session_tasks.iter().filter(|session| !session.is_finished()).count();
    ensure!(open == args.nodes, "{} of {} sessions were lost", args.nodes - open, args.nodes);
    let per_node = after.rss_bytes.saturating_sub(before.rss_bytes) / args.nodes.max(1) as u64;
    Ok(serde_json::json!({
        "bench": "idle", "nodes": args.nodes, "aggregators": pids.len(), "hold_s": args.hold,
        "enrol_s": enrolment.as_secs_f64(), "connect_s": connect_duration.as_secs_f64(),
        "rss_bytes_before": before.rss_bytes, "rss_bytes_connected": connected.rss_bytes,
        "rss_bytes_after": after.rss_bytes, "rss_bytes_per_node": per_node,
        "peak_rss_bytes": after.peak_rss_bytes,
        "cpu_s_connecting": connected.cpu_seconds - before.cpu_seconds, "cpu_s_holding": after.cpu_seconds - connected.cpu_seconds,
    }))
}

/// Opens a session and returns a task that runs until the session ends.
async fn open_session(
    url: &str,
    credentials: &NodeCredentials,
) -> Result<tokio::task::JoinHandle<()>> {
    let options = ClientOptions {
        connect_timeout: Duration::from_secs(60),
        handshake_timeout: Duration::from_secs(60),
        ..ClientOptions::default()
    };
    let channel = connect(url, credentials, &options).await?;
    let (frames, outgoing) = mpsc::channel::<NodeFrame>(4);
    let greeting: NodeFrame = FromNode::Hello(hello(PROTOCOL_VERSION)).into();
    frames.send(greeting).await.context("the session closed before the hello message was sent")?;
    let mut client = federation_client(channel);
    let mut incoming = client.session(ReceiverStream::new(outgoing)).await?.into_inner();
    incoming.message().await?.context("the aggregator sent no welcome message")?;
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

/// Total memory and processor time of the aggregator processes, from `/proc`.
struct Usage {
    rss_bytes: u64,
    peak_rss_bytes: u64,
    cpu_seconds: f64,
}

impl Usage {
    /// Returns the total usage of the given processes.
    fn from_pids(pids: &[u32]) -> Result<Self> {
        let mut total = Self { rss_bytes: 0, peak_rss_bytes: 0, cpu_seconds: 0.0 };
        for pid in pids.iter().map(u32::to_string) {
            let size = |status_field| {
                memory(&pid, status_field).with_context(|| format!("no {status_field} in /proc"))
            };
            total.rss_bytes += size("VmRSS:")?;
            total.peak_rss_bytes += size("VmHWM:")?;
            total.cpu_seconds += processor_time(&pid).context("no processor time in /proc")?;
        }
        Ok(total)
    }
}
