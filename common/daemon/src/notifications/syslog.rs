//! The syslog target (RFC 5424): datagrams to a local socket, or octet-counted frames over TCP (RFC 6587) and TLS (RFC
//! 5425).
//!
//! Syslog has no acknowledgements. Over TCP and TLS, each call to `Syslog::send` therefore uses a new connection, and
//! succeeds if the server initially keeps it open, then reads everything and closes it.

use std::io::{self, ErrorKind, Read, Write as _};
use std::net::{Shutdown, TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use rustls_pki_types::ServerName;
use tributary_transport::pki::credentials::private_key;

use super::config::FollowConfig;
use super::delivery::Report;
use super::network::{self, Server, TIMEOUT};
use super::notice::{Notification, Sender};
use crate::https::read_certificates;
use crate::machine;

/// Syslog priorities: facility `daemon` (3), with severity `informational` (6) for audit log lines and `notice` (5) for
/// notifications.
const AUDIT_LOG_PRIORITY: u8 = 3 * 8 + 6;
const NOTIFICATION_PRIORITY: u8 = 3 * 8 + 5;

/// Maximum number of bytes to read from the server, which should send nothing.
const MAX_ANSWER_BYTES: u64 = 4096;

const UNEXPECTED_RESPONSE: &str =
    "the server sent a response, so it does not speak this syslog protocol";

/// Minimum time to wait for the server to reject a new connection.
const MIN_REJECTION_WAIT: Duration = Duration::from_millis(200);

/// `EMSGSIZE`: a datagram is larger than the socket's buffer.
const MESSAGE_TOO_LONG: i32 = if cfg!(target_os = "linux") { 90 } else { 40 };

/// The end of the path of journald's socket, which is the target of the link `/dev/log` on systems with systemd.
const JOURNALD_SOCKET: &str = "systemd/journal/dev-log";

/// The header of messages to a local socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Header {
    Rfc5424,
    /// The tag of RFC 3164, which is the only header that journald parses.
    Rfc3164,
}

/// The transport to a syslog daemon.
#[derive(Debug, Clone)]
pub(super) enum Syslog {
    /// A local socket, with the configured `format`, if any.
    Socket(PathBuf, Option<Header>),
    Tcp(Server),
    Tls {
        server: Server,
        ca: Option<PathBuf>,
        /// The files with the client certificate and its private key.
        client_identity: Option<(PathBuf, PathBuf)>,
    },
}

impl Syslog {
    pub(super) fn socket(config: &FollowConfig, path: PathBuf) -> Result<Self, String> {
        config.check_allowed_settings(&["format"])?;
        let header = match config.format.as_deref() {
            None => None,
            Some("rfc5424") => Some(Header::Rfc5424),
            Some("rfc3164") => Some(Header::Rfc3164),
            Some(other) => return Err(format!("format = {other:?}: choose rfc5424 or rfc3164")),
        };
        Ok(Self::Socket(path, header))
    }

    pub(super) fn tls(config: &FollowConfig, dir: &Path) -> Result<Self, String> {
        config.check_allowed_settings(&["ca", "client_cert", "client_key"])?;
        let client_identity = match (&config.client_cert, &config.client_key) {
            (Some(certificate), Some(key)) => Some((dir.join(certificate), dir.join(key))),
            (None, None) => None,
            _ => return Err("client_cert and client_key must be set together".into()),
        };
        let ca = config.ca.as_ref().map(|ca| dir.join(ca));
        Ok(Self::Tls { server: Server::parse(&config.to, 6514)?, ca, client_identity })
    }

    pub(super) fn check(&self) -> Result<(), String> {
        match self {
            Self::Socket(path, _) if !path.exists() => {
                Err(format!("there is no socket {}", path.display()))
            }
            Self::Socket(path, None) if path.canonicalize().is_ok_and(|real| real.ends_with(JOURNALD_SOCKET)) => {
                Err("this socket belongs to journald, which does not parse RFC 5424 headers: set format = \"rfc3164\", \
                 or \"rfc5424\" if journald forwards to a syslog daemon"
                    .into())
            }
            Self::Tcp(server) if !server.is_loopback() => {
                Err("the connection is unencrypted and unauthenticated: prefer syslog+tls://".into())
            }
            Self::Tls { server, ca, client_identity } => create_tls_session(server, ca.as_deref(), client_identity.as_ref()).map(drop),
            _ => Ok(()),
        }
    }

    /// Sends the signed audit log lines, with the message ID `record`, if the target receives the whole audit log.
    /// Otherwise sends the events' summaries.
    pub(super) fn send(
        &self,
        notices: &[Notification],
        is_whole_log: bool,
        sender: &Sender,
        report: &mut Report,
    ) -> Result<(), String> {
        let (host, program, process) = (host_name(), sender.program, std::process::id());
        let message = |Notification { at, kind, text, line, .. }: &Notification| {
            let (priority, id, text) = if is_whole_log && !line.is_empty() {
                (AUDIT_LOG_PRIORITY, "record", line)
            } else {
                (NOTIFICATION_PRIORITY, kind.as_str(), text)
            };
            match self {
                Self::Socket(_, Some(Header::Rfc3164)) => {
                    format!("<{priority}>{program}[{process}]: {text}")
                }
                _ => format!("<{priority}>1 {at} {host} {program} {process} {id} - {text}"),
            }
        };
        let messages = notices.iter().map(message);
        let octet_counted_frames = || -> String {
            messages.clone().map(|message| format!("{} {message}", message.len())).collect()
        };
        match self {
            Self::Socket(path, _) => {
                let too_long = send_datagrams(path, messages.clone());
                let too_long = too_long.map_err(|e| format!("{}: {e}", path.display()))?;
                for notice in too_long.into_iter().filter_map(|index| notices.get(index)) {
                    let entry = notice.sequence;
                    report.refuse(
                        1,
                        format!(
                            "entry {entry} is too long for a socket: use syslog+tls:// or a file"
                        ),
                    );
                }
                Ok(())
            }
            Self::Tcp(server) => {
                send_over_tcp(server, &octet_counted_frames()).map_err(|e| format!("{server}: {e}"))
            }
            Self::Tls { server, ca, client_identity } => {
                let session = create_tls_session(server, ca.as_deref(), client_identity.as_ref())?;
                send_over_tls(server, session, &octet_counted_frames())
                    .map_err(|e| format!("{server}: {e}"))
            }
        }
    }
}

/// Returns the host name, or the nil value `-` if it is not valid in a syslog header.
fn host_name() -> String {
    let name = machine::host_name();
    let fits = (1..=255).contains(&name.len()) && name.bytes().all(|b| b.is_ascii_graphic());
    if fits { name } else { "-".to_owned() }
}

/// Sends each message, and returns the indices of those that are too long for a datagram.
#[cfg(unix)]
fn send_datagrams(path: &Path, messages: impl Iterator<Item = String>) -> io::Result<Vec<usize>> {
    let socket = std::os::unix::net::UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    socket.connect(path)?;
    let mut too_long = Vec::new();
    for (index, message) in messages.enumerate() {
        match socket.send(message.as_bytes()) {
            Ok(_) => {}
            Err(error) if error.raw_os_error() == Some(MESSAGE_TOO_LONG) => too_long.push(index),
            Err(error) => return Err(error),
        }
    }
    Ok(too_long)
}

#[cfg(not(unix))]
fn send_datagrams(_: &Path, _: impl Iterator<Item = String>) -> io::Result<Vec<usize>> {
    Err(ErrorKind::Unsupported.into())
}

fn send_over_tcp(server: &Server, frames: &str) -> io::Result<()> {
    let (began, socket) = (Instant::now(), connect(server)?);
    let mut stream = &socket;
    check_stays_open(&mut stream, &socket, began)?;
    stream.write_all(frames.as_bytes())?;
    stream.shutdown(Shutdown::Write)?;
    wait_for_close(&mut stream)?;
    stream.take_error()?.map_or(Ok(()), Err)
}

fn send_over_tls(server: &Server, session: ClientConnection, frames: &str) -> io::Result<()> {
    let (began, socket) = (Instant::now(), connect(server)?);
    let mut stream = StreamOwned::new(session, &socket);
    while stream.conn.is_handshaking() || stream.conn.wants_write() {
        stream.conn.complete_io(&mut stream.sock)?;
    }
    check_stays_open(&mut stream, &socket, began)?;
    stream.write_all(frames.as_bytes())?;
    stream.conn.send_close_notify();
    stream.flush()?;
    wait_for_close(&mut stream)?;
    stream.sock.take_error()?.map_or(Ok(()), Err)
}

fn connect(server: &Server) -> io::Result<TcpStream> {
    let mut last_error = io::Error::other("the host name resolves to no address");
    for address in (server.host.as_str(), server.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, TIMEOUT) {
            Ok(stream) => {
                stream.set_read_timeout(Some(TIMEOUT))?;
                stream.set_write_timeout(Some(TIMEOUT))?;
                return Ok(stream);
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Checks that the server does not close the connection immediately, as it does when it rejects the client or is a load
/// balancer without a backend. After sending, such a close would look like success. The time since `began` estimates
/// the latency.
fn check_stays_open(stream: &mut impl Read, socket: &TcpStream, began: Instant) -> io::Result<()> {
    socket.set_read_timeout(Some((2 * began.elapsed()).clamp(MIN_REJECTION_WAIT, TIMEOUT)))?;
    match stream.read(&mut [0]).map_err(|error| (error.kind(), error)) {
        Err((ErrorKind::WouldBlock | ErrorKind::TimedOut, _)) => {
            socket.set_read_timeout(Some(TIMEOUT))
        }
        Ok(0) | Err((ErrorKind::UnexpectedEof, _)) => Err(io::Error::other(
            "the server closes the connection at once; it may require a client certificate",
        )),
        Ok(_) => Err(io::Error::other(UNEXPECTED_RESPONSE)),
        Err((_, error)) => Err(error),
    }
}

/// Waits until the server closes the connection. A server that leaves data unread resets the connection instead.
fn wait_for_close(stream: &mut impl Read) -> io::Result<()> {
    match io::copy(&mut stream.take(MAX_ANSWER_BYTES), &mut io::sink()) {
        Ok(0) => Ok(()),
        Ok(_) => Err(io::Error::other(UNEXPECTED_RESPONSE)),
        Err(error) => match error.kind() {
            // Many servers close without a TLS `close_notify`.
            ErrorKind::UnexpectedEof => Ok(()),
            ErrorKind::WouldBlock | ErrorKind::TimedOut => Err(io::Error::other(
                "timed out waiting for the server to read all messages and close the connection",
            )),
            _ => Err(error),
        },
    }
}

fn create_tls_session(
    server: &Server,
    ca: Option<&Path>,
    client_identity: Option<&(PathBuf, PathBuf)>,
) -> Result<ClientConnection, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(network::load_authorities(ca)?);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    let config = match client_identity {
        Some((certificate, key)) => {
            let pem = tributary_files::read_secret(key).map_err(|error| error.to_string())?;
            let private = private_key(&pem)
                .map_err(|_| format!("{}: no readable private key", key.display()))?;
            let config = builder.with_client_auth_cert(read_certificates(certificate)?, private);
            config.map_err(|error| format!("client_cert and client_key: {error}"))?
        }
        None => builder.with_no_client_auth(),
    };
    let name = ServerName::try_from(server.host.clone()).map_err(|e| format!("{server}: {e}"))?;
    ClientConnection::new(Arc::new(config), name).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_close_or_response_from_the_server_is_a_failure() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server =
            Server { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        let mut stream = connect(&server).unwrap();
        let (mut accepted, _) = listener.accept().unwrap();
        let socket = stream.try_clone().unwrap();
        check_stays_open(&mut stream, &socket, Instant::now()).unwrap();
        accepted.write_all(b"2").unwrap();
        assert_eq!(
            check_stays_open(&mut stream, &socket, Instant::now()).unwrap_err().to_string(),
            UNEXPECTED_RESPONSE
        );
        drop(accepted);
        let error = check_stays_open(&mut stream, &socket, Instant::now()).unwrap_err();
        assert!(error.to_string().contains("closes the connection at once"), "{error}");
    }
}
