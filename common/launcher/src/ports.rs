//! Chooses loopback ports for programs that will bind them later. It starts no program.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, UnixDatagram};

use anyhow::{Context, Result};

/// Ports below the ephemeral range, which outgoing connections cannot take while a killed server restarts.
const PORTS: Range<u16> = 20_000..30_000;

/// Finds a free loopback port. No other call returns that port, in any process, until this process ends.
///
/// # Errors
/// If none is free.
pub fn free_address() -> Result<SocketAddr> {
    // Processes start at different ports, so that a leftover client of one rarely reaches a server of the next.
    let first = std::process::id() as usize * 16 % PORTS.len();
    let mut ports = PORTS.cycle().skip(first).take(PORTS.len());
    ports.find_map(reserve_port).with_context(|| {
        format!("no free port between {} and {} on the loopback", PORTS.start, PORTS.end)
    })
}

/// Reserves a port, unless it is reserved or in use.
///
/// A port is unbound until its server starts and while that restarts, so binding it does not show that it is free. The
/// reservation is a name in the abstract socket namespace (see `unix(7)`), which the kernel frees when the process ends.
fn reserve_port(port: u16) -> Option<SocketAddr> {
    let name = net::SocketAddr::from_abstract_name(format!("tributary-port-{port}")).ok()?;
    let reservation = UnixDatagram::bind_addr(&name).ok()?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    TcpListener::bind(address).ok()?;
    std::mem::forget(reservation);
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_that_is_not_yet_bound_is_not_given_out_again() {
        let address = free_address().unwrap();
        assert_eq!(reserve_port(address.port()), None);
        assert_ne!(free_address().unwrap(), address);
    }

    #[test]
    fn port_of_another_program_is_not_given_out() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert_eq!(reserve_port(listener.local_addr().unwrap().port()), None);
    }
}
