//! Local access to the control service through a Unix socket in the data directory. If no service listens on the
//! socket, a CLI command runs the control service inside the command's process.
//!
//! Only root and the service's account may connect. Both can read the aggregator's private keys anyway, so they may
//! call every API method. This module only provides the connection, and must contain no code for a specific API method.

use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Status};
use tower::service_fn;
use tributary_transport::control_server;

use crate::api::caller::LocalAccount;
use crate::api::control::ControlService;
use crate::data_dir::DataDir;

/// Buffer size in bytes of the pipe between a command and its in-process service.
const PIPE_BYTES: usize = 1 << 20;

/// Starts a control service in this process and connects to it.
///
/// # Errors
/// If the aggregator's database or the files in its data directory cannot be opened.
pub async fn connect_in_process(dir: &DataDir) -> anyhow::Result<Channel> {
    let control = ControlService::standalone(dir).await?;
    let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
    let service = control_server(control, attach_account);
    let incoming = tokio_stream::once(std::io::Result::Ok(server_end));
    // The server task ends when the command exits.
    tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
    let mut client_end: Option<DuplexStream> = Some(client_end);
    let connect = service_fn(move |_| {
        let pipe = client_end.take().map(TokioIo::new);
        async {
            pipe.ok_or_else(|| std::io::Error::other("the in-process control service was closed"))
        }
    });
    Ok(endpoint().connect_with_connector(connect).await?)
}

/// Adds the caller's operating system account to the request's extensions.
#[expect(clippy::unnecessary_wraps, reason = "tonic requires an interceptor to return a Result")]
fn attach_account(mut request: Request<()>) -> Result<Request<()>, Status> {
    let account = LocalAccount::from_request(&request);
    request.extensions_mut().insert(account);
    Ok(request)
}

fn endpoint() -> Endpoint {
    // This host name is never resolved.
    Endpoint::from_static("http://local")
}

#[cfg(unix)]
pub use socket::{ControlSocket, connect_to_socket};

#[cfg(unix)]
mod socket {
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::PathBuf;

    use tokio::net::{UnixListener, UnixStream};
    use tokio_stream::wrappers::UnixListenerStream;
    use tonic::transport::server::UdsConnectInfo;

    use super::*;

    /// The socket inside the data directory.
    const FILE: &str = "control.sock";

    /// The control socket on which a running service accepts local commands.
    pub struct ControlSocket(UnixListener);

    impl ControlSocket {
        /// Binds the socket. Only the holder of the data directory's lock may call this, so an existing socket file is
        /// stale.
        ///
        /// # Errors
        /// If the socket cannot be created, for example because its path is too long.
        pub fn bind(dir: &DataDir) -> std::io::Result<Self> {
            let path = path(dir);
            tributary_files::if_exists(std::fs::remove_file(&path))?;
            let listener = UnixListener::bind(&path)?;
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
            Ok(Self(listener))
        }

        /// Serves until the runtime ends.
        pub async fn serve(self, control: ControlService) {
            let service_user = tributary_process::effective_uid();
            let service = control_server(control, move |request: Request<()>| {
                let peer = request.extensions().get::<UdsConnectInfo>();
                let user = peer.and_then(|peer| peer.peer_cred).map(|peer| peer.uid());
                match user.filter(|user| [0, service_user].contains(user)) {
                    Some(_) => attach_account(request),
                    None => Err(Status::permission_denied(
                        "commands on this machine require root or the service account: use `sudo`",
                    )),
                }
            });
            let incoming = UnixListenerStream::new(self.0);
            let serving = Server::builder().add_service(service).serve_with_incoming(incoming);
            if let Err(error) = serving.await {
                tracing::warn!(%error, "the control socket failed; local commands will open the database directly");
            }
        }
    }

    /// Connects to the running service. Returns `None` if no service listens on the socket.
    pub async fn connect_to_socket(dir: &DataDir) -> Option<Channel> {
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
