//! A cluster member: renews its lease, accepts relayed sessions, and listens for agencies only while its lease is
//! valid. The lease is a time-limited entry in the database that entitles a process to own jobs.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tributary_control_plane::config::Config;
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::identity::trust::Trust;
use tributary_daemon::machine;
use tributary_secagg::Identity;
use tributary_store::{Process, Store};
use tributary_transport::{Federation, Relay};

use super::{Cluster, RENEWAL_INTERVAL, joining};

/// This process as a member of the cluster.
pub(crate) struct Member {
    pub(crate) cluster: Arc<Cluster>,
    /// The session relay, if `[cluster]` is configured.
    pub(crate) relay: Option<Relay>,
    /// The listener for sessions that other processes relay to this one.
    listener: Option<TcpListener>,
    process: Process,
    /// Dedicated database connections, so that jobs cannot delay a lease renewal.
    store: Store,
    lease: JoinHandle<anyhow::Result<()>>,
}

impl Member {
    /// Binds the relay listener, joins the cluster and starts renewing the lease.
    ///
    /// # Errors
    /// Fails if the cluster address cannot be bound, or the configuration conflicts with that of the cluster's other
    /// processes.
    pub(crate) async fn join(
        dir: &DataDir,
        config: &Config,
        identity: &Identity,
        trust: Arc<Trust>,
    ) -> anyhow::Result<Self> {
        let (mut relay, mut listener) = (None, None);
        if let Some(settings) = &config.cluster {
            let address =
                settings.listen.map_or(settings.address.clone(), |address| address.to_string());
            let bound = match settings.listen {
                Some(listen) => machine::bind(listen),
                None => TcpListener::bind(&address).await,
            };
            listener = Some(bound.map_err(|error| {
                let advice = machine::listen_advice(&error);
                anyhow::anyhow!(
                    "[cluster]: listening on {address} for other processes: {error}; {advice}"
                )
            })?);
            relay = Some(Relay::new(&identity.to_pkcs8())?);
        }
        let store = dir.store().await?;
        let (cluster, describe_process) = joining::join(dir, config, &store, trust).await?;
        let (this_process, lease_cluster, lease_store) =
            (describe_process(), cluster.clone(), store.clone());
        let lease =
            tokio::spawn(
                async move { lease_cluster.keep_lease(&lease_store, describe_process).await },
            );
        Ok(Self { cluster, relay, listener, process: this_process, store, lease })
    }

    /// Accepts relayed sessions and runs `serve` to listen for agencies, until an error occurs. `serve` ends when
    /// [`Cluster::wait_for_lease_loss`] returns, and is called again once the lease is renewed.
    pub(crate) async fn serve(
        &mut self,
        initial_listener: TcpListener,
        federation: impl Federation,
        serve: impl AsyncFn(TcpListener) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if let Some((relay, listener)) = self.relay.clone().zip(self.listener.take()) {
            tokio::spawn(relay.serve(listener, federation));
        }
        let (address, mut listener) = (initial_listener.local_addr()?, initial_listener);
        loop {
            let serve_one_lease = async {
                serve(listener).await?;
                tracing::error!("this process accepts no connections until its lease is renewed");
                self.cluster.wait_for_lease().await;
                anyhow::Ok(listen_again(address).await)
            };
            listener = tokio::select! {
                next = serve_one_lease => next?,
                ended = &mut self.lease => return ended?,
            };
        }
    }

    /// Releases the lease, so that other processes can take over this process's jobs immediately.
    pub(crate) async fn leave(self) {
        self.lease.abort();
        // If this fails, the other processes wait for the lease to expire.
        let _ =
            tokio::time::timeout(RENEWAL_INTERVAL, self.store.release_lease(&self.process)).await;
    }
}

/// Binds `address`, retrying until that succeeds.
async fn listen_again(address: SocketAddr) -> TcpListener {
    loop {
        match machine::bind(address) {
            Ok(listener) => {
                tracing::info!(listen = %address, "this process accepts connections again");
                return listener;
            }
            Err(error) => tracing::warn!(%error, "cannot listen on {address} again"),
        }
        tokio::time::sleep(RENEWAL_INTERVAL).await;
    }
}
