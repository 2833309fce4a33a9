//! The `tributary aggregator serve` command: startup, listeners and orderly shutdown.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::sync::{Notify, mpsc};
use tributary_control_plane::api::control::{ControlService, ServiceLocation};
#[cfg(unix)]
use tributary_control_plane::api::local;
use tributary_control_plane::audit::{Actor, AuditEvent, SERVICE};
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::data_dir::running::ServiceLock;
use tributary_control_plane::identity::trust::Trust;
use tributary_control_plane::membership;
use tributary_control_plane::models::signed_release::delivery::Deliveries;
use tributary_control_plane::notices;
use tributary_daemon::logs;
use tributary_daemon::process::{StopSignals, ignore_hangups};
use tributary_portal::{Portal, PortalListener};
use tributary_transport::{ServerOptions, routes, with_control};

use crate::cluster::Member;
use crate::hub::{Hub, Limits};
use crate::membership::MembershipService;
use crate::metrics::Metrics;
use crate::service::FederationService;

/// Capacity of the queue from all sessions to the hub, the task that routes frames and schedules jobs. The number of
/// pending frames of each session is limited too, to bound memory.
const HUB_QUEUE: usize = 256;

/// Runs until SIGTERM or Ctrl-C.
///
/// # Errors
/// When the service cannot start, or can no longer persist changes in its store.
pub async fn serve(dir: DataDir) -> anyhow::Result<()> {
    tributary_transport::install_provider();
    let config = dir.config()?;
    logs::init(config.log_json);
    tributary_daemon::fips::check_requirement(config.require_fips)?;
    let identity = Arc::new(dir.identity()?);
    let store = dir.store().await?;
    let object_store_responded = crate::sweeper::check_object_store(&dir, &config, &store).await?;
    crate::cluster::check_settings(&dir, &config, &store).await?;
    let listener = tributary_daemon::machine::listen("listen", config.listen)?;
    let _running = ServiceLock::acquire(&dir, config.listen)?;
    let metrics = Arc::new(Metrics::new());
    let metrics_listener = match config.metrics {
        Some(address) => {
            Some(tributary_daemon::monitoring::bind(address).map_err(anyhow::Error::msg)?)
        }
        None => None,
    };
    let portal_listener = match &config.portal {
        Some(settings) => Some((PortalListener::bind(&dir, settings).await?, settings)),
        None => None,
    };
    let sign_in =
        tributary_control_plane::identity::sign_in::SignIn::from_config(&config, dir.path())?;
    // Revoke the access of users whose single sign-on membership has expired, before revocations are loaded and jobs
    // resume.
    let service_actor = Actor::new(identity.clone(), SERVICE);
    let membership_check =
        membership::start(store.clone(), config.sign_in.clone(), service_actor.clone()).await?;
    let gauges = metrics.clone();
    let report_expiry =
        Box::new(move |name, not_after| gauges.set_certificate_expiry(name, not_after));
    let (trust, trust_watcher) = Trust::start(&dir, &config, &store, report_expiry).await?;
    let (to_hub, from_sessions) = mpsc::channel(HUB_QUEUE);
    let (board_sender, board) = tokio::sync::watch::channel(Vec::new());
    let job_board =
        tokio::spawn(crate::job_board::run(store.clone(), metrics.clone(), board_sender));
    let membership = MembershipService {
        board,
        dir: dir.clone(),
        store: store.clone(),
        trust: trust.clone(),
        identity: identity.clone(),
        replies: Arc::default(),
        deliveries: Arc::new(Deliveries::new(store.clone(), identity.clone(), dir.release_key())),
    };
    let submitted = Arc::new(Notify::new());
    let control = ControlService {
        dir: dir.clone(),
        store: store.clone(),
        identity: identity.clone(),
        portal: config.portal.as_ref().map(|portal| portal.address(&config.hosts)),
        location: ServiceLocation::InProcess { trust: trust.clone(), submitted: submitted.clone() },
    };
    #[cfg(unix)]
    match local::ControlSocket::bind(&dir) {
        Ok(listening) => drop(tokio::spawn(listening.serve(control.clone()))),
        Err(error) => {
            tracing::info!(%error, "cannot bind the control socket; local commands will open the database themselves")
        }
    }
    // With a shared (PostgreSQL) store, this process joins the cluster of aggregator processes as `member`.
    let mut member = if store.is_shared() {
        Some(Member::join(&dir, &config, &identity, trust.clone()).await?)
    } else {
        None
    };
    crate::sweeper::start(store.clone(), object_store_responded, metrics.clone()).await;
    let cluster = member.as_ref().map(|member| member.cluster.clone());
    let cluster_relay =
        cluster.clone().zip(member.as_ref().and_then(|member| member.relay.clone()));
    let federation = FederationService { hub: to_hub, next_id: Arc::default(), cluster_relay };
    let mut signals = StopSignals::listen()?;
    // Spawn a task, so that Ctrl-C is handled from now on.
    let stop = tokio::spawn(async move { signals.next().await });
    ignore_hangups(
        "authorities, certificates and revocations are reloaded when saved, aggregator.toml only at startup",
    )?;
    service_actor
        .log_event(&store, AuditEvent::ServiceStarted { version: env!("CARGO_PKG_VERSION") })
        .await?;
    let notices = tokio::spawn({
        let dependencies = (dir.clone(), config.clone(), store.clone(), identity.clone());
        let (cluster, follow) = (cluster.clone(), metrics.follow.clone());
        let run = move || {
            let (dir, config, store, identity) = dependencies.clone();
            notices::run(dir, config, store, identity, follow.clone())
        };
        async move {
            match cluster {
                Some(cluster) => cluster.run_while_leader(run).await,
                None => run().await,
            }
        }
    });
    tracing::info!(listen = %config.listen, "aggregator serves");
    let portal_task = portal_listener.map(|(listening, settings)| {
        let (portal_identity, revocations) = (identity.clone(), trust.revocations());
        let trust = trust.clone();
        let portal = Portal::new(
            store.clone(),
            portal_identity,
            revocations,
            &config,
            settings,
            dir.clone(),
        )
        .with_sign_in(sign_in, move || trust.authorities().serving().fingerprint())
        .with_submissions(submitted.clone());
        tracing::info!(address = %settings.address(&config.hosts), "serving the portal's web pages");
        tokio::spawn(listening.serve(portal))
    });
    let hub =
        Hub::new(store.clone(), identity, config.timeouts.timeouts(), config.capacity.capacity())
            .with_limits(Limits::new(config.capacity.jobs, config.capacity.memory_mib))
            .with_cluster(cluster.clone())
            .with_metrics(metrics.clone())
            .with_submissions(submitted);
    let drain = Duration::from_secs(config.timeouts.drain_seconds.into());
    let hub = tokio::spawn(hub.run(from_sessions, async move { drop(stop.await) }, drain));
    if let Some(listener) = metrics_listener {
        tracing::info!(
            listen = config.metrics.map(tracing::field::display),
            "serving metrics and health checks"
        );
        tokio::spawn(tributary_daemon::monitoring::serve(listener, metrics));
    }
    let options =
        ServerOptions { shutdown_grace: Duration::from_secs(1), ..ServerOptions::default() };
    let routes = with_control(routes(membership.clone(), federation.clone()), membership, control);
    let listen = async |listener| {
        // Stop listening when the cluster lease is lost. Unless that happens, sessions last as long as the hub, which
        // exits at the end of its graceful shutdown (draining).
        let lease_lost = async {
            match &cluster {
                Some(cluster) => cluster.wait_for_lease_loss().await,
                None => std::future::pending().await,
            }
        };
        let (tls, routes, options) = (trust.tls(), routes.clone(), options.clone());
        anyhow::Ok(tributary_transport::serve(listener, tls, routes, options, lease_lost).await?)
    };
    let serving = async {
        match &mut member {
            Some(member) => member.serve(listener, federation, listen).await,
            None => listen(listener).await,
        }
    };
    // The service must stop accepting frames when the hub exits.
    let outcome = tokio::select! {
        outcome = serving => outcome,
        outcome = hub => outcome.context("the hub failed").and_then(|o| o),
    };
    if let Some(member) = member {
        member.leave().await;
    }
    trust_watcher.abort();
    membership_check.abort();
    notices.abort();
    job_board.abort();
    portal_task.iter().for_each(|task| task.abort());
    let stop_logged = match &outcome {
        Ok(()) => service_actor.log_event(&store, AuditEvent::ServiceStopped).await,
        Err(_) => Ok(()),
    };
    store.close().await;
    outcome?;
    stop_logged?;
    tracing::info!("aggregator stopped; its state is durable");
    Ok(())
}
