//! The local host: its name, loopback addresses and listening sockets.

use std::io;
use std::net::{IpAddr, SocketAddr};

/// Returns the host name, or an empty string if it cannot be read.
pub fn host_name() -> String {
    let files = ["/proc/sys/kernel/hostname", "/etc/hostname"];
    let name = files.iter().find_map(|file| std::fs::read_to_string(file).ok());
    name.unwrap_or_default().trim().to_owned()
}

/// Whether `host` is a loopback host, so that traffic to it cannot be intercepted on the network. An IPv6 address may
/// be in brackets.
pub fn is_loopback_host(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// The likely remedy when a listener cannot be bound.
pub fn listen_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        // Binding fails with EPERM if systemd's `SocketBindDeny=` forbids the port.
        io::ErrorKind::PermissionDenied => {
            "under systemd the unit has to allow the port with `SocketBindAllow=tcp:PORT`, and ports below 1024 need \
             privileges that the service lacks"
        }
        io::ErrorKind::AddrInUse => "is another program using the port?",
        _ => "is this an address of this machine?",
    }
}

/// Binds a listener to `address`. `key` is the name of the setting that contains the address.
///
/// # Errors
/// If binding fails. The message includes the setting, the address and the likely remedy.
pub async fn listen(key: &str, address: SocketAddr) -> anyhow::Result<tokio::net::TcpListener> {
    tokio::net::TcpListener::bind(address).await.map_err(|error| {
        anyhow::anyhow!("{key}: listening on {address}: {error}; {}", listen_advice(&error))
    })
}
