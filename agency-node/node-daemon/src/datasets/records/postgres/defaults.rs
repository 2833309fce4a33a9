//! Finds the time zone and date order that `psql` would get from the server's, the database's and the role's settings.
//!
//! sqlx sends its own values at start-up, which hide the server's from every role without special privileges. This one
//! connection therefore passes through a private socket, where they are removed from the start-up message. It reads no row.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{ConnectOptions as _, Connection as _, Row as _};
use sqlx_core::net::tls::{self, CertificateInput, TlsConfig};
use sqlx_core::net::{Socket, SocketHost, SocketIntoBox, connect_tcp, connect_uds};
use tokio::io::{AsyncReadExt, AsyncWriteExt as _};
use tokio::net::UnixListener;
use tributary_daemon::tls_trust::system_authorities_pem;
use tributary_data::DataError;
use tributary_data::mapping::{DateOrder, SqlSettings};

use super::config::{Config, Tls};
use super::connection::{connect_within_limit, options};

/// The start-up parameters that sqlx sends and `psql` does not.
const DRIVER_PARAMETERS: [&[u8]; 2] = [b"TimeZone", b"DateStyle"];

/// The message `SSLRequest` of PostgreSQL's protocol.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// The names of UTC, without the prefix `Etc/`.
const UTC_NAMES: [&str; 9] =
    ["UTC", "UCT", "Universal", "Zulu", "GMT", "GMT0", "GMT+0", "GMT-0", "Greenwich"];

/// Maximum length of the path of a temporary folder, in bytes. That of a socket is limited to about 100.
const MAX_FOLDER_BYTES: usize = 70;

/// Returns the settings with which the database of a connection file begins a session of its role.
///
/// # Errors
/// Fails if the file is invalid or the database is unreachable.
pub fn default_settings(path: &Path) -> Result<SqlSettings, DataError> {
    let run = || {
        let config = Config::load(path)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let asking = connect_within_limit(&config, ask_through_relay(&config, options(&config)?));
        runtime.map_err(|error| error.to_string())?.block_on(asking)
    };
    // The caller's thread may belong to another runtime.
    let result = std::thread::scope(|scope| scope.spawn(run).join());
    result.unwrap_or_else(|_| Err(super::READER_ENDED.into())).map_err(DataError::Database)
}

async fn ask_through_relay(
    config: &Config,
    options: PgConnectOptions,
) -> Result<SqlSettings, sqlx::Error> {
    let parent = Some(std::env::temp_dir()).filter(|dir| dir.as_os_str().len() <= MAX_FOLDER_BYTES);
    let folder = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent.unwrap_or_else(|| "/tmp".into()))?;
    let listener = UnixListener::bind(socket_in(folder.path(), config))?;
    let server = connect(config).await?;
    let options = options.socket(folder.path()).ssl_mode(PgSslMode::Disable);
    match tokio::join!(ask(options), relay(listener, server)) {
        // The driver sees only that its socket was closed, as after a rejected certificate.
        (Err(sqlx::Error::Io(_)), Err(cause)) => Err(cause.into()),
        (settings, _) => settings,
    }
}

async fn ask(options: PgConnectOptions) -> Result<SqlSettings, sqlx::Error> {
    let mut connection = options.connect().await?;
    let question =
        sqlx::raw_sql("SELECT current_setting('TimeZone'), current_setting('DateStyle')");
    let row = question.fetch_one(&mut connection).await?;
    _ = connection.close().await;
    let (zone, style): (&str, &str) = (row.try_get(0)?, row.try_get(1)?);
    let is_utc = UTC_NAMES.contains(&zone.trim_start_matches("Etc/"));
    let orders = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd];
    Ok(SqlSettings {
        timezone: Some(if is_utc { "UTC" } else { zone }.to_owned()),
        date_order: orders.into_iter().find(|order| style.ends_with(order.name())),
    })
}

/// Connects to the server with the protection that [`options`] gives every other connection.
async fn connect(config: &Config) -> Result<Box<dyn Socket>, sqlx::Error> {
    let host = config.host.as_deref().unwrap_or("localhost");
    let folder = config.socket.as_deref().or(host.starts_with('/').then_some(Path::new(host)));
    let mut server = match folder {
        Some(folder) => connect_uds(socket_in(folder, config), SocketIntoBox).await?,
        None => connect_tcp(SocketHost::Str(host), config.port, SocketIntoBox).await?,
    };
    if config.tls() == Tls::Off {
        return Ok(server);
    }
    send(&mut server, &TLS_REQUEST).await?;
    let mut answer = [0];
    receive(&mut server, &mut answer).await?;
    if answer != *b"S" {
        return Err(sqlx::Error::Tls("server does not support TLS".into()));
    }
    let [ca, certificate, key] = [&config.ca, &config.client_cert, &config.client_key]
        .map(|file| file.clone().map(CertificateInput::File));
    let ca = ca.unwrap_or_else(|| CertificateInput::Inline(system_authorities_pem()));
    let settings = TlsConfig {
        accept_invalid_certs: false,
        accept_invalid_hostnames: false,
        root_cert_path: Some(&ca),
        client_cert_path: certificate.as_ref(),
        client_key_path: key.as_ref(),
    };
    tls::handshake(server, host, &tls::connector(settings).await?, SocketIntoBox).await
}

/// Forwards one connection until either side closes it.
async fn relay(listener: UnixListener, mut server: Box<dyn Socket>) -> io::Result<()> {
    let (mut driver, _) = listener.accept().await?;
    let (length, version) = (driver.read_u32().await?, driver.read_u32().await?);
    let mut parameters = vec![0; length.saturating_sub(8) as usize];
    driver.read_exact(&mut parameters).await?;
    send(&mut server, &startup_message(version, &parameters)).await?;
    let (mut request, mut reply) = ([0; 4096], [0; 4096]);
    loop {
        let length = tokio::select! {
            length = AsyncReadExt::read(&mut driver, &mut request) => {
                let bytes = request.get(..length?).unwrap_or_default();
                send(&mut server, bytes).await?;
                bytes.len()
            }
            length = receive(&mut server, &mut reply) => {
                let bytes = reply.get(..length?).unwrap_or_default();
                driver.write_all(bytes).await?;
                bytes.len()
            }
        };
        if length == 0 {
            return Ok(());
        }
    }
}

/// Builds a `StartupMessage` without [`DRIVER_PARAMETERS`]. A zero byte ends each name, each value and the list.
fn startup_message(version: u32, parameters: &[u8]) -> Vec<u8> {
    let mut fields = parameters.split(|byte| *byte == 0);
    let mut body = version.to_be_bytes().to_vec();
    while let Some((name, value)) = fields.next().filter(|name| !name.is_empty()).zip(fields.next())
    {
        if !DRIVER_PARAMETERS.contains(&name) {
            body.extend([name, b"\0", value, b"\0"].concat());
        }
    }
    body.push(0);
    [&(body.len() as u32 + 4).to_be_bytes()[..], &body].concat()
}

async fn send(server: &mut Box<dyn Socket>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let written = server.write(bytes).await?;
        server.flush().await?;
        bytes = bytes.get(written..).unwrap_or_default();
    }
    Ok(())
}

async fn receive(server: &mut Box<dyn Socket>, mut buffer: &mut [u8]) -> io::Result<usize> {
    server.read(&mut buffer).await
}

fn socket_in(folder: &Path, config: &Config) -> PathBuf {
    folder.join(format!(".s.PGSQL.{}", config.port))
}
