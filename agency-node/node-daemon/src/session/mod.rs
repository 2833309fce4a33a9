//! One session with the aggregator. The node sends a hello frame, and both sides then exchange frames until either ends
//! the session.
//!
//! The engine runs on its own thread, because training must not block the connection. Each state change that the engine
//! emits is made durable before any later frame is sent.

mod background;
mod changes;
mod held_state;
mod operator;
mod outputs;
mod progress;
mod requesters;

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tributary_transport::{ClientOptions, ServerFrames};
use tributary_wire::Text;
use tributary_wire::session::{FromNode, Refused, SessionRefusalCode, ToNode};
use tributary_wire::v1::NodeFrame;

pub use self::changes::pause;
pub use self::operator::OperatorState;
pub(crate) use self::outputs::process_outputs;
use self::outputs::send;
use self::progress::{DownloadReports, Progress};
use crate::approval::hook;
use crate::data_dir::DataDir;
use crate::engine::{Engine, Output};
use crate::monitoring::metrics::Metrics;
use crate::state::gate::Gate;
use crate::state::halt::{self, Halt, HeadHasher};
use crate::state::ledger_handover;
use crate::state::lock::DirLock;
use crate::state::storage::{Storage, StorageError};
use crate::stop::{ShutdownSignal, Stop, immediate_stop_requested, stop_requested};

/// Interval for checking the data stewards' decisions and the policy's permitted hours, and for flushing deferred
/// writes.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After this long without a job message (a job offer, state chunk or secure aggregation frame) from the aggregator,
/// the node assumes that no job message is in flight.
const IDLE_THRESHOLD: Duration = Duration::from_secs(2);

/// Time allowed for the last frames when a session closes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How a session ended.
#[derive(Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// The connection is gone; try again.
    Lost(String),
    /// The aggregator or a proxy refuses the session, and will do so until the refusing party's operator acts. Retrying
    /// before then is useless but harmless.
    Refused(String),
    /// This node must not reconnect until its operator acts. The halt is durable: see [`crate::state::halt`].
    Halted(String),
    /// This node received a shutdown signal.
    Stopped,
    /// An `agency-node` command in another process is waiting to lock the data directory.
    HandoverRequested,
    /// There is a fresh certificate to connect with.
    Renewed,
    /// The hello frame is outdated, because the datasets, their cards or the limit on concurrent training jobs changed.
    HelloOutdated,
}

/// The state that outlives a session.
pub struct SessionResources<'a> {
    /// The decision engine.
    pub engine: &'a mut Engine,
    /// The state database.
    pub storage: &'a Storage,
    /// The decisions of this node's operator and data stewards, and the clock.
    pub operator: &'a mut OperatorState,
    /// The write buffer, which holds back an upload until the upload's privacy budget charge is durable. The buffer
    /// outlives the session because an upload may resume in the next session.
    pub gate: &'a mut Gate,
    /// The metrics and status file.
    pub metrics: &'a Metrics,
    /// The data directory, with the daemon's lock on it.
    pub directory: (&'a DataDir, &'a mut DirLock),
}

/// Runs one session over `channel`. `options` are the options with which the channel was connected.
///
/// # Errors
/// Fails if state cannot be made durable. The caller must then discard the node's in-memory state.
pub async fn run(
    (channel, options): (Channel, &ClientOptions),
    resources: SessionResources<'_>,
    heartbeat: Duration,
    certificate_renewed: watch::Receiver<bool>,
    stop: &mut ShutdownSignal,
) -> anyhow::Result<SessionEnd> {
    let SessionResources { engine, storage, operator, gate, metrics, directory } = resources;
    operator.refresh(engine, storage).await?;
    let (to_server, outgoing) = mpsc::channel::<NodeFrame>(64);
    engine.set_earlier_requests(storage.waiting_jobs().await?);
    let mut hello = engine.hello(env!("CARGO_PKG_VERSION"));
    if let FromNode::Hello(hello) = &mut hello {
        hello.ledger = gate.reported_head.start_session(engine.ledger());
    }
    operator.retired_datasets.mark_announced();
    to_server.send(hello.into()).await.context("sending the hello message")?;
    let opened = tokio::select! {
        () = stop_requested(stop) => return Ok(SessionEnd::Stopped),
        opened = ServerFrames::open(channel.clone(), ReceiverStream::new(outgoing), options) => opened,
    };
    let mut incoming = match opened {
        Ok(incoming) => incoming,
        Err(status) => return Ok(classify_status(&status)),
    };
    let _open = metrics.session();
    let resources = SessionResources {
        engine: &mut *engine,
        storage,
        operator,
        gate: &mut *gate,
        metrics,
        directory,
    };
    let ended = match exchange_frames(
        (&mut incoming, &to_server),
        (&channel, options),
        resources,
        heartbeat,
        certificate_renewed,
        stop,
    )
    .await
    {
        Ok(ended) => gate.write_all(storage).await.map(|()| ended).map_err(Into::into),
        failed => failed,
    };
    if ended.as_ref().is_err_and(|error| error.is::<StorageError>()) {
        report_abandoned_attempt(engine, to_server, &mut incoming).await;
    } else if matches!(
        ended,
        Ok(SessionEnd::Stopped | SessionEnd::HandoverRequested | SessionEnd::Halted(_))
    ) {
        leave(to_server, &mut incoming).await;
    }
    match ended {
        Ok(SessionEnd::Lost(_)) => {
            let reason =
                read_close_reason(&mut incoming, engine.ledger().head().length, storage).await?;
            reason.map_or(ended, Ok)
        }
        _ => ended,
    }
}

/// Reads the aggregator's reason for closing a session, if a send failed before the frame with that reason was read.
/// `own_entries` is the length of this node's budget ledger.
async fn read_close_reason(
    incoming: &mut ServerFrames,
    own_entries: u64,
    storage: &Storage,
) -> anyhow::Result<Option<SessionEnd>> {
    let deadline = tokio::time::Instant::now() + CLOSE_TIMEOUT;
    while let Ok(Ok(Some(frame))) = tokio::time::timeout_at(deadline, incoming.message()).await {
        match ToNode::try_from(frame) {
            Ok(ToNode::Refused(refused)) => {
                return classify_refusal(&refused, storage).await.map(Some);
            }
            Ok(ToNode::KnownLedger(reported_ledger)) => {
                let hasher = HeadHasher::load(storage).await?;
                if let Some(why) =
                    halt::check(storage, &hasher, reported_ledger, own_entries).await?
                {
                    return Ok(Some(SessionEnd::Halted(why)));
                }
            }
            _ => {}
        }
    }
    Ok(None)
}

/// Tells the aggregator that this node has abandoned the running attempt, and why, so that the aggregator need not wait
/// for a deadline.
async fn report_abandoned_attempt(
    engine: &mut Engine,
    to_server: mpsc::Sender<NodeFrame>,
    incoming: &mut ServerFrames,
) {
    for output in engine.handle_write_failure() {
        match output {
            Output::Send(frame) => _ = to_server.try_send(frame.into()),
            Output::Note(text) => tracing::warn!("{text}"),
            _ => {}
        }
    }
    leave(to_server, incoming).await;
}

/// Tells the aggregator that this node is stopping, so that no attempt waits for it to reconnect.
async fn leave(to_server: mpsc::Sender<NodeFrame>, incoming: &mut ServerFrames) {
    // Queued frames are still sent, after which the aggregator closes the session.
    let _ = to_server.try_send(FromNode::Leaving.into());
    drop(to_server);
    let drain_incoming = async { while let Ok(Some(_)) = incoming.message().await {} };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, drain_incoming).await;
}

/// Exchanges frames and applies the decisions of this node's operator and data stewards until the session ends.
async fn exchange_frames(
    (incoming, to_server): (&mut ServerFrames, &mpsc::Sender<NodeFrame>),
    connection: (&Channel, &ClientOptions),
    SessionResources { engine, storage, operator, gate, metrics, directory: (dir, lock) }: SessionResources<'_>,
    heartbeat: Duration,
    mut certificate_renewed: watch::Receiver<bool>,
    stop: &mut ShutdownSignal,
) -> anyhow::Result<SessionEnd> {
    let mut heartbeat_timer = tokio::time::interval(heartbeat);
    let mut poll = tokio::time::interval(POLL_INTERVAL);
    poll.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut handover_requested, mut last_job_frame) = (false, Instant::now());
    let (work_ended, mut downloads) = (operator.work_ended.clone(), DownloadReports::default());
    loop {
        if handover_requested && engine.can_restart() {
            return Ok(SessionEnd::HandoverRequested);
        }
        let may_reconnect = engine.may_reconnect(last_job_frame.elapsed() >= IDLE_THRESHOLD);
        if *certificate_renewed.borrow() && may_reconnect {
            return Ok(SessionEnd::Renewed);
        }
        if operator.retired_datasets.has_changed() && may_reconnect {
            return Ok(SessionEnd::HelloOutdated);
        }
        // During a graceful shutdown, finish the running attempt and start no other.
        if *stop.borrow() >= Stop::Drain && !engine.in_attempt() {
            return Ok(SessionEnd::Stopped);
        }
        let mut immediate_stop = stop.clone();
        let draining = *stop.borrow() >= Stop::Drain;
        let frame = tokio::select! {
            () = immediate_stop_requested(&mut immediate_stop) => return Ok(SessionEnd::Stopped),
            () = stop_requested(stop), if !draining => continue,
            Ok(()) = certificate_renewed.changed() => continue,
            () = work_ended.notified() => {
                poll.reset_immediately();
                continue;
            }
            _ = heartbeat_timer.tick() => {
                // An idle node notices an outage of its ledger's copy here, before it accepts work that it cannot do.
                storage.update_copy().await?;
                let keepalive_frame = gate.ledger_update(engine, storage).await?.unwrap_or(FromNode::Heartbeat);
                match send(to_server, keepalive_frame, stop).await {
                    None => continue,
                    Some(ended) => return Ok(ended),
                }
            }
            _ = poll.tick() => {
                gate.write_all(storage).await?;
                if ledger_handover::is_pause_requested(dir.path()) {
                    let (engine, operator, gate) = (&mut *engine, &mut *operator, &mut *gate);
                    let directory = (dir, &mut *lock);
                    let session_resources = SessionResources { engine, storage, operator, gate, metrics, directory };
                    if !pause(session_resources, stop).await? {
                        return Ok(SessionEnd::Stopped);
                    }
                    // Job messages may have arrived while the daemon was paused for a command.
                    last_job_frame = Instant::now();
                }
                handover_requested = ledger_handover::is_requested(dir.path()) && !ledger_handover::is_pause_requested(dir.path());
                let now = operator.refresh(engine, storage).await?;
                operator.delete_unused_features(engine);
                let mut outputs = tokio::task::block_in_place(|| engine.reconsider(&now));
                outputs.extend(engine.limits_update(&now).map(Output::Send));
                outputs.extend(operator.fetch_bases(engine).map(Output::Audit));
                metrics.set_download(operator.download_status(), operator.failed_downloads());
                metrics.record_outputs(&outputs);
                let approval_needs = hook::approval_needs(&outputs);
                let output_sinks = (&mut *gate, to_server, &mut *stop);
                let session_end = process_outputs(engine, (outputs, &now), storage, output_sinks).await?;
                operator.update_pending(storage, approval_needs).await?;
                metrics.observe_engine(engine);
                metrics.set_requests_waiting(operator.waiting);
                metrics.set_policy_problem(operator.policy_problem());
                match session_end {
                    None => continue,
                    Some(ended) => return Ok(ended),
                }
            }
            frame = incoming.message() => frame,
        };
        let frame = match frame {
            Ok(Some(frame)) => frame,
            Ok(None) => return Ok(SessionEnd::Lost("the aggregator closed the session".into())),
            Err(status) => return Ok(classify_status(&status)),
        };
        let frame = match ToNode::try_from(frame) {
            Ok(frame) => frame,
            Err(error) => {
                let text = format!("a frame from the aggregator cannot be read: {error}");
                return Ok(SessionEnd::Refused(text));
            }
        };
        let refusal = match &frame {
            ToNode::Refused(refused) => Some(refused.clone()),
            ToNode::KnownLedger(reported_ledger) => {
                gate.write_all(storage).await?;
                let (hasher, own_entries) =
                    (HeadHasher::load(storage).await?, engine.ledger().head().length);
                if let Some(why) =
                    halt::check(storage, &hasher, *reported_ledger, own_entries).await?
                {
                    return Ok(SessionEnd::Halted(why));
                }
                gate.reported_head.mark_checked();
                if let Some(ledger_frame) = gate.ledger_update(engine, storage).await?
                    && let Some(ended) = send(to_server, ledger_frame, stop).await
                {
                    return Ok(ended);
                }
                None
            }
            _ => None,
        };
        metrics.received(&frame);
        operator.requesters.remember(&frame);
        if let ToNode::Welcome(welcome) = &frame {
            let local_unix_seconds =
                SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            metrics.clock_skew(local_unix_seconds, welcome.unix_seconds);
            if let Some(text) = skew_warning(local_unix_seconds, welcome.unix_seconds) {
                tracing::warn!("{text}");
            }
        }
        let now = if engine.needs_decisions(&frame) {
            operator.refresh(engine, storage).await?
        } else {
            operator.clock().now()
        };
        let is_job_frame =
            matches!(frame, ToNode::Secagg(_) | ToNode::JobOffer(_) | ToNode::StateChunk(_));
        let started = Instant::now();
        let progress = Progress::start(&frame, to_server, connection);
        let outputs = if let ToNode::StateRequest { job, first_chunk } = frame {
            gate.write_all(storage).await?;
            held_state::answer(storage, job, first_chunk).await?
        } else {
            tokio::task::block_in_place(|| engine.handle(&now, frame))
        };
        drop(progress);
        metrics.record_frame(started.elapsed(), &outputs);
        let approval_needs = hook::approval_needs(&outputs);
        let output_sinks = (&mut *gate, to_server, &mut *stop);
        let session_end = process_outputs(engine, (outputs, &now), storage, output_sinks).await?;
        operator.update_pending(storage, approval_needs).await?;
        metrics.observe_engine(engine);
        metrics.set_policy_problem(operator.policy_problem());
        if let Some(ended) = session_end {
            return Ok(ended);
        }
        if is_job_frame {
            downloads.report(engine, to_server);
            last_job_frame = Instant::now();
        }
        if let Some(refused) = refusal {
            return classify_refusal(&refused, storage).await;
        }
    }
}

/// Classifies a refusal of the session by who has to act.
async fn classify_refusal(refused: &Refused, storage: &Storage) -> anyhow::Result<SessionEnd> {
    let text = format!("{}: {}", refused.code, refused.text);
    Ok(match refused.code {
        // These conditions are temporary.
        SessionRefusalCode::Busy | SessionRefusalCode::ShuttingDown => SessionEnd::Lost(text),
        SessionRefusalCode::Replaced => {
            let halt = Halt::replaced(&text);
            storage.set_halt(Some(&halt)).await?;
            SessionEnd::Halted(halt.why.unwrap_or(text))
        }
        // A version mismatch, or an unenrolled or revoked agency, persists until the central team acts.
        _ => SessionEnd::Refused(text),
    })
}

fn classify_status(status: &tonic::Status) -> SessionEnd {
    use tonic::Code;
    // This is untrusted text that ends up in logs and terminals.
    let text = Text::clipped(status.message()).to_string();
    match status.code() {
        Code::Unauthenticated | Code::PermissionDenied | Code::FailedPrecondition => {
            SessionEnd::Refused(text)
        }
        _ => SessionEnd::Lost(text),
    }
}

/// Maximum clock skew without a warning, in seconds.
const MAX_SKEW_SECONDS: u64 = 60;

/// Returns a warning if this node's clock and the aggregator's differ by more than `MAX_SKEW_SECONDS`. Certificates
/// depend on clocks, but rounds do not.
pub fn skew_warning(local: u64, remote: u64) -> Option<String> {
    let (skew, direction) = match local.checked_sub(remote) {
        Some(ahead) => (ahead, "ahead of"),
        None => (remote - local, "behind"),
    };
    (skew > MAX_SKEW_SECONDS).then(|| {
        format!(
            "this machine's clock is {skew} s {direction} the aggregator's: rounds continue, but certificates are \
             validated against this machine's clock. Check the time service (NTP) of both machines"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::StateChange;
    use crate::fixtures::{Federation, JOB};

    #[test]
    fn clock_skew_above_a_minute_gives_a_warning() {
        assert_eq!(skew_warning(1000, 1000), None);
        assert_eq!(skew_warning(1000, 1060), None);
        assert!(skew_warning(1000, 1061).unwrap().contains("61 s behind"));
        assert!(skew_warning(9000, 1000).unwrap().contains("8000 s ahead of"));
    }

    #[tokio::test]
    async fn stop_interrupts_a_blocked_send_and_later_outputs_are_still_persisted() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        // The channel holds one frame and is never read.
        let (to_server, _unread) = mpsc::channel(1);
        let (stop_sender, mut stop) = watch::channel(Stop::Drain);
        let accepted =
            StateChange::Accepted { entry: None, job: "j".into(), manifest: "{}".into() };
        let outputs = vec![
            Output::Send(FromNode::Heartbeat),
            Output::Send(FromNode::Heartbeat),
            Output::Persist(accepted),
            Output::Send(FromNode::Heartbeat),
        ];
        let stop_task = tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            stop_sender.send(Stop::Now).unwrap();
            stop_sender
        });
        let mut federation = Federation::new(JOB);
        let (engine, mut gate) = (&mut federation.engines[0], Gate::default());
        let (now, output_sinks) = (crate::fixtures::now(), (&mut gate, &to_server, &mut stop));
        let session_end = process_outputs(engine, (outputs, &now), &storage, output_sinks);
        let ended =
            tokio::time::timeout(Duration::from_secs(5), session_end).await.unwrap().unwrap();
        assert_eq!(ended, Some(SessionEnd::Stopped));
        assert_eq!(storage.open_jobs().await.unwrap().len(), 1);
        // The stop signal stays set after it has been observed.
        let _stop_sender = stop_task.await.unwrap();
        immediate_stop_requested(&mut stop).await;
    }
}
