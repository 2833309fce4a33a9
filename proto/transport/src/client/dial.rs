//! Happy Eyeballs (RFC 8305): staggered, concurrent connection attempts to several addresses, of which the first
//! success wins.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Delay before the next address is tried (RFC 8305, section 5).
pub(crate) const STAGGER: Duration = Duration::from_millis(250);

/// Connects to a host name, or an IP address without brackets. `tried` receives the resolved addresses of a name, even
/// if the caller times out while connecting.
pub(crate) async fn connect(
    host: &str,
    port: u16,
    tried: &mut Vec<SocketAddr>,
) -> io::Result<TcpStream> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return TcpStream::connect((address, port)).await;
    }
    *tried = resolve(host, port).await?;
    connect_to_any(tried).await
}

/// The addresses of a host, at least one, in the order in which to try them.
pub(crate) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let resolved: Vec<SocketAddr> = lookup_host((host, port)).await?.collect();
    if resolved.is_empty() { Err(combine_errors(&[])) } else { Ok(interleave_families(resolved)) }
}

/// Returns the first successful result, or all errors. The first attempt starts immediately. Each later one starts
/// `stagger` after the previous one, or as soon as an attempt fails.
pub(crate) async fn race<T, E, F>(attempts: Vec<F>, stagger: Duration) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>> + Send + 'static,
    T: Send + 'static,
    E: Send + 'static,
{
    // Dropping this set cancels the remaining attempts.
    let mut running = JoinSet::new();
    let mut failures = Vec::new();
    let mut waiting = attempts.into_iter();
    loop {
        if let Some(attempt) = waiting.next() {
            running.spawn(attempt);
        }
        let head_start = if waiting.as_slice().is_empty() { Duration::MAX } else { stagger };
        match timeout(head_start, running.join_next()).await {
            Ok(Some(Ok(Ok(value)))) => return Ok(value),
            Ok(Some(Ok(Err(error)))) => failures.push(error),
            Ok(None) => return Err(failures),
            // The stagger delay has elapsed, or the runtime is shutting down.
            Err(_) | Ok(Some(Err(_))) => {}
        }
    }
}

/// `host:port` with the addresses that were tried, for errors.
pub(crate) fn describe_host(host: &str, tried: &[SocketAddr]) -> String {
    let tried: Vec<String> = tried.iter().map(ToString::to_string).collect();
    if tried.is_empty() { host.to_owned() } else { format!("{host} (tried {})", tried.join(", ")) }
}

/// Interleaves the address families, starting with the resolver's first choice (RFC 8305, section 4).
fn interleave_families(resolved: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = resolved.first().is_some_and(SocketAddr::is_ipv6);
    let (favoured, other): (Vec<_>, Vec<_>) =
        resolved.into_iter().partition(|address| address.is_ipv6() == prefers_ipv6);
    let (mut favoured, mut other) = (favoured.into_iter(), other.into_iter());
    let mut interleaved = Vec::new();
    loop {
        match (favoured.next(), other.next()) {
            (None, None) => return interleaved,
            (one, another) => interleaved.extend(one.into_iter().chain(another)),
        }
    }
}

async fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let attempts: Vec<_> = addresses.iter().copied().map(connect_to).collect();
    race(attempts, STAGGER).await.map_err(|failures| combine_errors(&failures))
}

async fn connect_to(address: SocketAddr) -> Result<TcpStream, (SocketAddr, io::Error)> {
    TcpStream::connect(address).await.map_err(|error| (address, error))
}

/// Combines the errors of all addresses.
fn combine_errors(failures: &[(SocketAddr, io::Error)]) -> io::Error {
    if failures.is_empty() {
        return io::Error::new(
            io::ErrorKind::NotFound,
            "the host name does not resolve to any address",
        );
    }
    let refused = failures.iter().all(|(_, e)| e.kind() == io::ErrorKind::ConnectionRefused);
    let kind = if refused { io::ErrorKind::ConnectionRefused } else { io::ErrorKind::Other };
    let messages: Vec<String> =
        failures.iter().map(|(to, error)| format!("{to}: {error}")).collect();
    io::Error::new(kind, messages.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Socket, Type};
    use tokio::net::TcpListener;

    fn addresses(text: &[&str]) -> Vec<SocketAddr> {
        text.iter().map(|a| a.parse().unwrap()).collect()
    }

    /// Returns a local address whose listener has been closed.
    async fn closed_address() -> SocketAddr {
        TcpListener::bind(("127.0.0.1", 0)).await.unwrap().local_addr().unwrap()
    }

    #[test]
    fn ipv4_and_ipv6_addresses_are_interleaved() {
        let ipv6 = ["[fd00::1]:1", "[fd00::2]:1", "[fd00::3]:1"];
        let resolved = addresses(&[ipv6[0], ipv6[1], ipv6[2], "10.0.0.1:1"]);
        assert_eq!(
            interleave_families(resolved),
            addresses(&[ipv6[0], "10.0.0.1:1", ipv6[1], ipv6[2]])
        );
        let resolved = addresses(&["10.0.0.1:1", "10.0.0.2:1", ipv6[0]]);
        assert_eq!(
            interleave_families(resolved),
            addresses(&["10.0.0.1:1", ipv6[0], "10.0.0.2:1"])
        );
        assert!(interleave_families(Vec::new()).is_empty());
    }

    /// Returns an address that never answers a connection attempt while the other returned values are alive; `None` if
    /// the system answers anyway.
    async fn unresponsive_address() -> Option<(SocketAddr, Socket, Vec<TcpStream>)> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        // The listener never accepts. Once its backlog is full, the kernel ignores further connection attempts.
        socket.listen(0).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let mut waiting = Vec::new();
        for _ in 0..16 {
            match timeout(Duration::from_millis(100), TcpStream::connect(address)).await {
                Ok(stream) => waiting.push(stream.unwrap()),
                Err(_) => return Some((address, socket, waiting)),
            }
        }
        None
    }

    #[tokio::test]
    async fn connect_skips_refused_and_unresponsive_addresses() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let good = listener.local_addr().unwrap();
        let refused = closed_address().await;
        let stream = connect_to_any(&[refused, good]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
        let unresponsive_listener = unresponsive_address().await;
        let Some((silent, _, _)) = &unresponsive_listener else {
            eprintln!("skipped: this system answers every connection");
            return;
        };
        let outcome = timeout(2 * STAGGER, connect_to_any(&[*silent])).await;
        assert!(outcome.is_err(), "connecting to the unresponsive address should time out");
        let stream = connect_to_any(&[*silent, good]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
    }

    #[tokio::test]
    async fn an_error_names_every_address() {
        let (one, two) = (closed_address().await, closed_address().await);
        let tried = [one, two];
        let error = connect_to_any(&tried).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        let text = error.to_string();
        assert!(text.contains(&one.to_string()) && text.contains(&two.to_string()), "{text}");
        assert_eq!(describe_host("agg:1", &tried), format!("agg:1 (tried {one}, {two})"));
        assert_eq!(describe_host("agg:1", &[]), "agg:1");
        let no_address_error = connect_to_any(&[]).await.unwrap_err();
        assert!(no_address_error.to_string().contains("does not resolve"), "{no_address_error}");
    }
}
