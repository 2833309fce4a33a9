//! The local host: its name, loopback addresses and listening sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

/// The number of connections that may wait to be accepted.
const BACKLOG: i32 = 1024;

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
pub fn listen(key: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    bind(address).map_err(|error| {
        anyhow::anyhow!("{key}: listening on {address}: {error}; {}", listen_advice(&error))
    })
}

/// Binds a listener, within a Tokio runtime. The address `[::]` accepts IPv4 and IPv6, whatever the system's default,
/// and IPv4 alone if the kernel has no IPv6.
///
/// # Errors
/// From the operating system.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let is_dual_stack = address.ip() == Ipv6Addr::UNSPECIFIED;
    let socket = match Socket::new(Domain::for_address(address), Type::STREAM, None) {
        Err(_) if is_dual_stack => return bind((Ipv4Addr::UNSPECIFIED, address.port()).into()),
        socket => socket?,
    };
    if is_dual_stack {
        socket.set_only_v6(false)?;
    }
    // A restarted daemon must not wait for the connections of its predecessor to expire.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}
