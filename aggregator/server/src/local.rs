//! The way in for commands on the aggregator's own machine: the service for people, by a socket in the data directory. Where
//! no service runs, or none that has the socket, a command opens the same service in its own process.
//!
//! It is for the account of the service and for root alone, who can read the keys beside it and may do everything. Must not
//! know what is called.

use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Status};
use tower::service_fn;
use tributary_transport::control_server;

use crate::caller::LocalAccount;
use crate::control::ControlService;
use crate::data_dir::DataDir;

/// Bytes that wait between a command and the service in its own process.
const PIPE: usize = 1 << 20;

/// The service in this process alone.
///
/// # Errors
/// If the state cannot be opened.
pub async fn within(dir: &DataDir) -> anyhow::Result<Channel> {
    let control = ControlService::beside(dir).await?;
    let (ours, theirs) = tokio::io::duplex(PIPE);
    let service = control_server(control, named);
    let incoming = tokio_stream::once(std::io::Result::Ok(theirs));
    // Ends with the command.
    tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
    let mut ours: Option<DuplexStream> = Some(ours);
    let connect = service_fn(move |_| {
        let pipe = ours.take().map(TokioIo::new);
        async { pipe.ok_or_else(|| std::io::Error::other("the state was closed")) }
    });
    Ok(endpoint().connect_with_connector(connect).await?)
}

/// Notes whose command it is.
#[expect(clippy::unnecessary_wraps, reason = "an interceptor may refuse")]
fn named(mut request: Request<()>) -> Result<Request<()>, Status> {
    let account = LocalAccount::of(&request);
    request.extensions_mut().insert(account);
    Ok(request)
}

fn endpoint() -> Endpoint {
    // Nobody resolves it.
    Endpoint::from_static("http://local")
}

#[cfg(unix)]
pub use socket::{Listening, reach};

#[cfg(unix)]
mod socket {
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::PathBuf;

    use tokio::net::{UnixListener, UnixStream};
    use tokio_stream::wrappers::UnixListenerStream;
    use tonic::transport::server::UdsConnectInfo;
    use tributary_daemon::process;

    use super::*;

    /// The socket inside the data directory.
    const FILE: &str = "control.sock";

    /// The socket of a service.
    pub struct Listening(UnixListener);

    impl Listening {
        /// Opens it. Only the service that holds the data directory's lock may do so: what lies there is of one that is gone.
        ///
        /// # Errors
        /// If the system has no place for it, as where the directory's path is very long.
        pub fn begin(dir: &DataDir) -> std::io::Result<Self> {
            let path = path(dir);
            tributary_files::if_there(std::fs::remove_file(&path))?;
            let listener = UnixListener::bind(&path)?;
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
            Ok(Self(listener))
        }

        /// Serves until the runtime ends.
        pub async fn serve(self, control: ControlService) {
            let own = process::user();
            let service = control_server(control, move |request: Request<()>| {
                let peer = request.extensions().get::<UdsConnectInfo>();
                let user = peer.and_then(|peer| peer.peer_cred).map(|peer| peer.uid());
                match user.filter(|user| [0, own].contains(user)) {
                    Some(_) => named(request),
                    None => Err(Status::permission_denied(
                        "commands on this machine are for root and the account of the service: use `sudo`",
                    )),
                }
            });
            let incoming = UnixListenerStream::new(self.0);
            let serving = Server::builder().add_service(service).serve_with_incoming(incoming);
            if let Err(error) = serving.await {
                tracing::warn!(%error, "commands on this machine open the state themselves from now on");
            }
        }
    }

    /// The running service; `None` where there is none, or none with a socket.
    pub async fn reach(dir: &DataDir) -> Option<Channel> {
        let path = path(dir);
        let connect = service_fn(move |_| {
            let path = path.clone();
            async move { UnixStream::connect(path).await.map(TokioIo::new) }
        });
        endpoint().connect_with_connector(connect).await.ok()
    }

    fn path(dir: &DataDir) -> PathBuf {
        dir.path().join(FILE)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use clap::Parser as _;
    use tributary_daemon::process;
    use tributary_job::JobSpec;

    use super::*;
    use crate::client::Client;
    use crate::commands::Cli;
    use crate::control::Served;
    use crate::running::Running;

    const JOB: &str = include_str!("../../../simulations/scenarios/toy-job.toml");

    #[tokio::test]
    async fn a_command_asks_the_running_service_and_does_the_same_without_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        let init = ["aggregator", "init", "--listen", "127.0.0.1:7443", "--data-dir"];
        let init = init.iter().map(AsRef::as_ref).chain([path.as_os_str()]);
        Cli::parse_from(init).run().await.unwrap();
        let dir = DataDir::open(&path).unwrap();
        let spec = JobSpec::from_toml(JOB).unwrap();
        let submit = async || {
            let mut client = Client::here(dir.clone()).await.unwrap();
            let (job, notes) = client.submit(&spec, None).await.unwrap();
            assert_eq!(client.status(&job).await.unwrap().submitter, "local");
            (
                client.is_served().unwrap(),
                notes.iter().any(|note| note.contains("until the service")),
            )
        };
        assert_eq!(submit().await, (false, true));

        // A service that is said to be no use shows who has answered.
        let control = ControlService::beside(&dir).await.unwrap();
        let _running = Running::begin(&dir, "127.0.0.1:7443".parse().unwrap()).unwrap();
        assert_eq!(submit().await, (true, false), "it has no socket: the command opens the state");
        assert!(matches!(control.served, Served::NotYet));
        for _ in ["first", "after one that left its socket behind"] {
            let serving = tokio::spawn(Listening::begin(&dir).unwrap().serve(control.clone()));
            let socket = std::fs::metadata(path.join("control.sock")).unwrap();
            assert_eq!(socket.permissions().mode() & 0o777, 0o600);
            assert_eq!(submit().await, (true, true));
            serving.abort();
            assert!(serving.await.unwrap_err().is_cancelled());
            assert_eq!(submit().await, (true, false));
        }

        let record = control.store.own_record().await.unwrap();
        let by = format!("\"by\":\"local/{}\"", process::operator());
        let submitted = record.iter().filter(|line| line.contains("job-submitted"));
        assert_eq!(submitted.filter(|line| line.contains(&by)).count(), 6);
    }
}
