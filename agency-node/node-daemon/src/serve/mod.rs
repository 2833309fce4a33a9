//! The daemon's main loop, which keeps one session with the aggregator open, reconnects after failures and shuts down
//! gracefully.
//!
//! If the disk becomes unwritable, only the in-memory state is lost. The node waits for the disk and restarts from its
//! durable state, as after a power cut.

mod copy_wait;
mod delivery;
mod job_status;
mod node;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use tributary_daemon::process::ignore_hangups;
use tributary_daemon::{logs, monitoring};
use tributary_dp::SecretRng;
use tributary_training::TrainerKind;
use tributary_transport::{Backoff, ClientOptions, Proxy, TransportError};

use self::node::{Node, NodeSettings};
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::engine::Engine;
use crate::monitoring::metrics::Metrics;
use crate::monitoring::notifications::NotificationTasks;
use crate::monitoring::problems::ProblemWatch;
use crate::renewal::CertificateRenewal;
use crate::session::{self, OperatorState, SessionEnd, SessionResources};
use crate::state::daemon_status::Stoppage;
use crate::state::disk;
use crate::state::gate::Gate;
use crate::state::halt::HeadHasher;
use crate::state::ledger_handover;
use crate::state::lock::DirLock;
use crate::state::storage::Storage;
use crate::stop::{self, ShutdownSignal, stop_requested};

/// Runs until SIGTERM or Ctrl-C.
///
/// # Errors
/// Fails if the node cannot start, or if its state cannot be made durable and waiting does not help.
// An `async fn` is compiled in the crate that polls it. The box keeps the daemon out of the unoptimised commands.
pub fn serve(
    dir: &DataDir,
    trainer: Option<TrainerKind>,
) -> Pin<Box<dyn Future<Output = anyhow::Result<()>> + '_>> {
    Box::pin(run(dir, trainer))
}

async fn run(dir: &DataDir, trainer: Option<TrainerKind>) -> anyhow::Result<()> {
    tributary_transport::install_provider();
    let lock = dir.lock("serve").map_err(|e| disk::explain(dir.path(), e.into()))?;
    let config = dir.config()?;
    logs::init(config.log_json);
    tributary_daemon::fips::check_requirement(config.require_fips)?;
    let metrics = Metrics::new(dir.path());
    let metrics = Arc::new(match &config.tls {
        Some(own_tls) => metrics.with_certificate(dir.path().join(&own_tls.certificate)),
        None => metrics,
    });
    let metrics_listener = match config.metrics {
        Some(address) => Some(monitoring::bind(address).map_err(anyhow::Error::msg)?),
        None => None,
    };
    let node_settings = NodeSettings { dir, config: &config, trainer };
    // Nothing is open yet, so until the signal handlers are installed a signal may simply end the process.
    let (_sender, mut never) = tokio::sync::watch::channel(stop::Stop::No);
    let Some(mut lock) = copy_wait::wait(dir, lock, &metrics, &mut never).await? else {
        return Ok(());
    };
    let mut node = Node::open(&node_settings).await?;
    metrics.observe_engine(&node.engine);
    if let Some(listener) = metrics_listener {
        tracing::info!(
            listen = config.metrics.map(tracing::field::display),
            "serving metrics and health checks"
        );
        tokio::spawn(monitoring::serve(listener, metrics.clone()));
    }
    let mut stop = stop::on_signals(Duration::from_secs(config.drain_seconds))?;
    ignore_hangups(
        "policy, decisions and certificates are reloaded when saved; node.toml is read only at start-up",
    )?;
    tracing::info!(agency = %config.agency, aggregator = %config.aggregator, "node starts");
    let mut outage = disk::Outage::new(dir.path());
    loop {
        let Node { engine, storage, operator } = &mut node;
        let node_state = (&*storage, operator);
        let ended =
            maintain_session((dir, &mut lock), &config, engine, node_state, (&metrics, &mut stop))
                .await;
        let released = match ended {
            Ok(LoopExit::Shutdown) => break,
            Ok(LoopExit::Handover) => {
                metrics.set_offline(
                    "a command has locked the data directory; the node resumes when it finishes",
                );
                tracing::info!(
                    "the node pauses for a command that changes the node's stored state"
                );
                node.close().await;
                drop(lock);
                let new_lock = ledger_handover::reacquire(dir.path(), &mut stop).await?;
                new_lock.inspect(|_| tracing::info!("the node resumes with the command's changes"))
            }
            Err(error) if copy_wait::is_copy_error(&error) => {
                metrics.set_stopped(Stoppage::LedgerCopy, &error.to_string());
                tracing::warn!("the session has ended: {error}");
                node.close().await;
                Some(lock)
            }
            Err(error) => {
                let recovered =
                    node.recover(&node_settings, error, &mut outage, (&metrics, &mut stop));
                let Some(recovered) = recovered.await? else {
                    log_stop_while_waiting();
                    return Ok(());
                };
                node = recovered;
                metrics.observe_engine(&node.engine);
                continue;
            }
        };
        let waited = match released {
            Some(lock) => copy_wait::wait(dir, lock, &metrics, &mut stop).await?,
            None => None,
        };
        let Some(new_lock) = waited else {
            tracing::info!("node stopped; its state is durable");
            return Ok(());
        };
        lock = new_lock;
        let reopened = Node::reopen(&node_settings, &mut outage, (&metrics, &mut stop)).await?;
        let Some(reopened) = reopened else {
            log_stop_while_waiting();
            return Ok(());
        };
        node = reopened;
        metrics.observe_engine(&node.engine);
    }
    node.storage.close().await;
    tracing::info!("node stopped; its state is durable");
    Ok(())
}

fn log_stop_while_waiting() {
    tracing::info!(
        "node stopped while it waited for its disk or its policy; its stored state is intact"
    );
}

/// The reason why the session loop ended.
enum LoopExit {
    /// The node is shutting down.
    Shutdown,
    /// An `agency-node` command in another process is waiting to lock the data directory, so the daemon must release
    /// its lock.
    Handover,
}

/// Connects to the aggregator and reconnects with backoff, until the node stops or a command needs the data directory.
async fn maintain_session(
    (dir, lock): (&DataDir, &mut DirLock),
    config: &Config,
    engine: &mut Engine,
    (storage, operator): (&Storage, &mut OperatorState),
    (metrics, stop): (&Arc<Metrics>, &mut ShutdownSignal),
) -> anyhow::Result<LoopExit> {
    metrics.end_stoppage();
    let _notifications = NotificationTasks::start(dir, config, storage, &metrics.follow).await?;
    let mut problems = tokio::task::JoinSet::new();
    problems.spawn(ProblemWatch::new(config, storage, metrics, operator.reads()).run());
    let heartbeat = Duration::from_secs(config.heartbeat_seconds);
    let max_backoff = Duration::from_secs(config.max_backoff_seconds);
    let mut backoff = Backoff::new(Duration::from_millis(200), max_backoff);
    let proxy =
        Proxy::choose(config.proxy.as_deref(), &config.aggregator, |v| std::env::var(v).ok())?;
    if let Some(proxy) = &proxy {
        tracing::info!(%proxy, "connecting to the aggregator through a proxy");
    }
    let options = ClientOptions { proxy, ..ClientOptions::default() };
    let mut gate = Gate::new(HeadHasher::load(storage).await?);
    let mut rng = SecretRng::from_os()?;
    let interrupted_release = delivery::InterruptedRelease::default();
    if let Some(why) = storage.halt().await?.and_then(|halt| halt.why) {
        return Ok(wait_while_halted(&why, dir, metrics, stop).await);
    }
    loop {
        let (started, job_frames) = (std::time::Instant::now(), engine.job_frames());
        // Reload the credentials for each connection, because they may have been renewed.
        let credentials = match dir.credentials(config) {
            Ok(credentials) => credentials,
            // The agency's own certificate renewal tool may be writing the certificate and key files right now.
            Err(error) if config.tls.is_some() => {
                tracing::error!(retry_in = ?max_backoff, "cannot load the agency's own certificate: {error:#}");
                metrics.set_stopped(
                    Stoppage::Session,
                    &format!("cannot load the agency's own certificate: {error:#}"),
                );
                tokio::select! {
                    () = stop_requested(stop) => return Ok(LoopExit::Shutdown),
                    () = ledger_handover::requested(dir.path()) => return Ok(LoopExit::Handover),
                    () = tokio::time::sleep(max_backoff) => continue,
                }
            }
            Err(error) => return Err(error),
        };
        let connected = tokio::select! {
            () = stop_requested(stop) => return Ok(LoopExit::Shutdown),
            connected = tributary_transport::connect(&config.aggregator, &credentials, &options) => {
                connected
            }
        };
        let ended = match connected {
            Ok(channel) => {
                let renewal = tokio::select! {
                    () = stop_requested(stop) => return Ok(LoopExit::Shutdown),
                    renewal = CertificateRenewal::start(channel.clone(), dir, config, &credentials) => renewal,
                };
                match renewal {
                    Some(renewal) => {
                        operator.connect(channel.clone());
                        let _delivery = delivery::start(
                            (channel.clone(), interrupted_release.clone()),
                            dir,
                            config,
                            storage,
                        )?;
                        let _status =
                            job_status::start(channel.clone(), &config.agency, storage, metrics);
                        let (engine, operator, certificate_renewed) =
                            (&mut *engine, &mut *operator, renewal.renewed());
                        let resources = SessionResources {
                            engine,
                            storage,
                            operator,
                            gate: &mut gate,
                            metrics,
                            directory: (dir, &mut *lock),
                        };
                        session::run(
                            (channel, &options),
                            resources,
                            heartbeat,
                            certificate_renewed,
                            stop,
                        )
                        .await?
                    }
                    None => SessionEnd::Renewed,
                }
            }
            Err(error) if error.is_transient() => SessionEnd::Lost(error.to_string()),
            // Retrying cannot fix this. Exit, so that the node's operator notices.
            Err(error) if is_local_fault(&error) && config.tls.is_none() => bail!("{error}"),
            // The aggregator's operator may fix this error at any time, or the agency may replace its own certificate
            // (`config.tls`), so keep retrying.
            Err(error) => SessionEnd::Refused(error.to_string()),
        };
        // A session that has lasted or has advanced a job shows that the connection works, so reset the backoff.
        if started.elapsed() > max_backoff || engine.job_frames() > job_frames {
            backoff.reset();
        }
        let wait = match ended {
            SessionEnd::Stopped => return Ok(LoopExit::Shutdown),
            SessionEnd::HandoverRequested => return Ok(LoopExit::Handover),
            SessionEnd::Renewed => {
                tracing::info!("reconnecting with the renewed certificate");
                continue;
            }
            SessionEnd::HelloOutdated => {
                tracing::info!("reconnecting: the offered datasets or their cards have changed");
                continue;
            }
            SessionEnd::Lost(reason) => {
                metrics.set_offline(&reason);
                let wait = backoff.next_delay(&mut rng);
                tracing::warn!(%reason, retry_in = ?wait, "no session with the aggregator");
                wait
            }
            SessionEnd::Refused(reason) => {
                metrics.set_stopped(Stoppage::Session, &reason);
                tracing::error!(%reason, retry_in = ?max_backoff, "no session until an operator acts");
                max_backoff
            }
            SessionEnd::Halted(why) => {
                return Ok(wait_while_halted(&why, dir, metrics, stop).await);
            }
        };
        // Release the data directory only if the engine can restart from its durable state without losing work. An
        // interrupted attempt, for example, must stay in memory to resume in the next session.
        let can_restart = engine.can_restart();
        tokio::select! {
            () = stop_requested(stop) => return Ok(LoopExit::Shutdown),
            () = ledger_handover::requested(dir.path()), if can_restart => {}
            () = ledger_handover::pause_requested(dir.path()) => {}
            () = tokio::time::sleep(wait) => {}
        }
        if ledger_handover::is_pause_requested(dir.path()) {
            let (engine, operator, directory) = (&mut *engine, &mut *operator, (dir, &mut *lock));
            let gate = &mut gate;
            let session_resources =
                SessionResources { engine, storage, operator, gate, metrics, directory };
            if !session::pause(session_resources, stop).await? {
                return Ok(LoopExit::Shutdown);
            }
        } else if can_restart && ledger_handover::is_requested(dir.path()) {
            return Ok(LoopExit::Handover);
        }
    }
}

/// Stays disconnected while the node is halted, which means that another copy of its state may have spent privacy
/// budget. Returns when a command requests the data directory or the node stops.
async fn wait_while_halted(
    why: &str,
    dir: &DataDir,
    metrics: &Metrics,
    stop: &mut ShutdownSignal,
) -> LoopExit {
    metrics.set_stopped(Stoppage::Halt, why);
    tracing::error!(reason = %why, "no session until this node's operator acts");
    tokio::select! {
        () = stop_requested(stop) => LoopExit::Shutdown,
        () = ledger_handover::requested(dir.path()) => LoopExit::Handover,
    }
}

/// Whether the fault lies in this node's own files, so that waiting cannot help.
fn is_local_fault(error: &TransportError) -> bool {
    matches!(
        error,
        TransportError::Endpoint { .. }
            | TransportError::Credentials(_)
            | TransportError::OwnCertificateExpired { .. }
            | TransportError::OwnCertificateForeign { .. }
            | TransportError::OwnCertificateNotAnAgency { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_configuration_and_certificate_errors_are_fatal() {
        let endpoint = || "a:1".to_owned();
        for error in [
            TransportError::Endpoint { endpoint: endpoint(), problem: "no port" },
            TransportError::OwnCertificateExpired { endpoint: endpoint(), not_after: None },
            TransportError::OwnCertificateForeign { endpoint: endpoint() },
            TransportError::OwnCertificateNotAnAgency { endpoint: endpoint() },
        ] {
            assert!(is_local_fault(&error) && !error.is_transient(), "{error}");
        }
        for error in [
            TransportError::NameMismatch { endpoint: endpoint(), problem: String::new() },
            TransportError::ForeignServer { endpoint: endpoint() },
            TransportError::ServerCertificateExpired { endpoint: endpoint(), not_after: None },
            TransportError::Revoked { endpoint: endpoint() },
            TransportError::Handshake { endpoint: endpoint(), problem: String::new() },
        ] {
            assert!(!is_local_fault(&error) && !error.is_transient(), "{error}");
        }
    }
}
