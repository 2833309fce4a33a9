//! A TCP relay between a node and the aggregator that simulates a bad network: low bandwidth, latency, disconnection in
//! mid-frame, or a silent stall. It can also act as an HTTP `CONNECT` proxy.
//!
//! It forwards TLS traffic as opaque bytes.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// Maximum number of bytes forwarded at a time.
const CHUNK_BYTES: usize = 8 * 1024;
/// Maximum number of chunks in flight in each direction.
const IN_FLIGHT: usize = 16;
/// Polling interval while the relay is stalled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The relay. Dropping it cuts every connection.
#[derive(Debug)]
pub struct LossyRelay {
    address: SocketAddr,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    delay_millis: AtomicU64,
    /// The bandwidth of each connection, in bytes per second in each direction. 0 means no limit.
    rate: AtomicU64,
    stalled: AtomicBool,
    closed: AtomicBool,
    /// Bytes that may still pass towards the aggregator before all connections are cut. `u64::MAX` means no limit.
    bytes_until_cut: AtomicU64,
    /// If not 0, each connection is cut when it has carried this many bytes from the aggregator.
    max_bytes_down: AtomicU64,
    bytes_up: AtomicU64,
    connections: AtomicU32,
    open_streams: Mutex<Vec<TcpStream>>,
    /// Requirements for `CONNECT` requests, or `None` for a plain relay.
    proxy: Option<ProxyRule>,
    proxy_requests: Mutex<Vec<String>>,
}

/// The requirements of the mock HTTP proxy.
#[derive(Debug, Clone)]
pub struct ProxyRule {
    /// The required value of `Proxy-Authorization`, if any.
    pub authorization: Option<String>,
}

impl LossyRelay {
    /// Starts a relay to `to`, initially without faults.
    ///
    /// # Panics
    /// If there is no port for it.
    pub fn to(to: SocketAddr) -> Self {
        Self::start(to, None)
    }

    /// Starts an HTTP proxy that tunnels every request that satisfies `rule`.
    ///
    /// # Panics
    /// If there is no port for it.
    pub fn proxy(rule: ProxyRule) -> Self {
        // The address is an unused placeholder, because each `CONNECT` request names its own destination.
        Self::start(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), Some(rule))
    }

    fn start(to: SocketAddr, proxy: Option<ProxyRule>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = listener.local_addr().expect("an address");
        let cut_budget = AtomicU64::new(u64::MAX);
        let state = Arc::new(State { bytes_until_cut: cut_budget, proxy, ..State::default() });
        let shared = state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                if shared.closed.load(Ordering::Relaxed) {
                    return;
                }
                let shared = shared.clone();
                std::thread::spawn(move || shared.relay(stream, to));
            }
        });
        Self { address, state }
    }

    /// Returns the relay's listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the relay's address as an aggregator URL.
    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Adds latency to every chunk in both directions, without blocking the following chunks.
    pub fn delay(&self, delay: Duration) {
        self.state.delay_millis.store(delay.as_millis() as u64, Ordering::Relaxed);
    }

    /// Limits the bandwidth of each connection separately, in each direction.
    pub fn limit(&self, bytes_per_second: u64) {
        self.state.rate.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Stalls or resumes all traffic without closing the connections.
    pub fn set_stalled(&self, stalled: bool) {
        self.state.stalled.store(stalled, Ordering::Relaxed);
    }

    /// Cuts all connections once, after they have together carried `bytes` more bytes towards the aggregator.
    pub fn cut_after(&self, bytes: u64) {
        self.state.bytes_until_cut.store(bytes, Ordering::SeqCst);
    }

    /// Cuts each connection when it has carried `bytes` from the aggregator, as some gateways do.
    pub fn limit_connections(&self, bytes: u64) {
        self.state.max_bytes_down.store(bytes, Ordering::Relaxed);
    }

    /// Cuts every connection now.
    pub fn cut(&self) {
        self.state.cut();
    }

    /// Bytes that went towards the aggregator.
    pub fn bytes_up(&self) -> u64 {
        self.state.bytes_up.load(Ordering::Relaxed)
    }

    /// Number of connections relayed so far, including closed ones.
    pub fn connections(&self) -> u32 {
        self.state.connections.load(Ordering::Relaxed)
    }

    /// Returns the request line of each request that the proxy has received.
    pub fn proxy_requests(&self) -> Vec<String> {
        self.state.proxy_requests.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for LossyRelay {
    fn drop(&mut self) {
        self.state.closed.store(true, Ordering::Relaxed);
        self.state.cut();
        // Unblock the listener thread so that it exits.
        let _ = TcpStream::connect(self.address);
    }
}

impl State {
    fn cut(&self) {
        let mut open = self.open_streams.lock().unwrap_or_else(PoisonError::into_inner);
        for stream in open.drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    fn relay(self: Arc<Self>, mut downstream: TcpStream, to: SocketAddr) {
        let to = match &self.proxy {
            None => to,
            Some(rule) => match self.admit(&mut downstream, rule) {
                Some(to) => to,
                None => return,
            },
        };
        let Ok(upstream) = TcpStream::connect(to) else { return };
        self.connections.fetch_add(1, Ordering::Relaxed);
        let _ = (downstream.set_nodelay(true), upstream.set_nodelay(true));
        let (Ok(downstream_clone), Ok(upstream_clone)) =
            (downstream.try_clone(), upstream.try_clone())
        else {
            return;
        };
        if let (Ok(a), Ok(b)) = (downstream.try_clone(), upstream.try_clone()) {
            self.open_streams.lock().unwrap_or_else(PoisonError::into_inner).extend([a, b]);
        }
        let relay_state = self.clone();
        let back = std::thread::spawn(move || {
            relay_state.forward(upstream_clone, downstream_clone, false)
        });
        self.forward(downstream, upstream, true);
        let _ = back.join();
    }

    /// Copies one direction of a connection, and stamps each chunk with the time at which it is due.
    fn forward(&self, mut from: TcpStream, to: TcpStream, to_aggregator: bool) {
        let (sender, arriving) = mpsc::sync_channel(IN_FLIGHT);
        let Ok(source_clone) = from.try_clone() else { return };
        std::thread::scope(|scope| {
            scope.spawn(move || {
                self.deliver(arriving, to, to_aggregator);
                let _ = source_clone.shutdown(Shutdown::Both);
            });
            let mut chunk = vec![0; CHUNK_BYTES];
            while let Ok(length @ 1..) = from.read(&mut chunk) {
                let delay = Duration::from_millis(self.delay_millis.load(Ordering::Relaxed));
                if sender.send((Instant::now() + delay, chunk[..length].to_vec())).is_err() {
                    break;
                }
            }
            drop(sender);
        });
    }

    /// Forwards each chunk when its delay has elapsed.
    fn deliver(
        &self,
        chunks: mpsc::Receiver<(Instant, Vec<u8>)>,
        mut to: TcpStream,
        to_aggregator: bool,
    ) {
        let mut carried = 0;
        for (due, chunk) in chunks {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            let length = chunk.len();
            let rate = self.rate.load(Ordering::Relaxed);
            if rate > 0 {
                std::thread::sleep(Duration::from_secs_f64(length as f64 / rate as f64));
            }
            while self.stalled.load(Ordering::Relaxed) {
                std::thread::sleep(POLL_INTERVAL);
            }
            carried += length as u64;
            if !to_aggregator && (1..carried).contains(&self.max_bytes_down.load(Ordering::Relaxed))
            {
                break;
            }
            let mut data = chunk.as_slice();
            if to_aggregator {
                self.bytes_up.fetch_add(length as u64, Ordering::Relaxed);
                let cut_budget = self.bytes_until_cut.load(Ordering::SeqCst);
                if cut_budget != u64::MAX {
                    let remaining = cut_budget.saturating_sub(length as u64);
                    self.bytes_until_cut.store(remaining, Ordering::SeqCst);
                    if remaining == 0 {
                        // Cut at the exact byte, regardless of frame boundaries.
                        data = &data[..(cut_budget as usize).min(length)];
                        let _ = to.write_all(data);
                        self.bytes_until_cut.store(u64::MAX, Ordering::SeqCst);
                        self.cut();
                        return;
                    }
                }
            }
            if to.write_all(data).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    }

    /// Reads a `CONNECT` request and returns its destination if it is authorised.
    fn admit(&self, stream: &mut TcpStream, rule: &ProxyRule) -> Option<SocketAddr> {
        let mut head = Vec::new();
        let mut byte = [0];
        while !head.ends_with(b"\r\n\r\n") {
            stream.read_exact(&mut byte).ok()?;
            head.push(byte[0]);
        }
        let head = String::from_utf8_lossy(&head).into_owned();
        let first = head.lines().next()?.to_owned();
        self.proxy_requests.lock().unwrap_or_else(PoisonError::into_inner).push(first.clone());
        let required_header =
            rule.authorization.as_ref().map(|a| format!("Proxy-Authorization: {a}"));
        if required_header.is_some_and(|line| !head.lines().any(|l| l == line)) {
            let refusal = "HTTP/1.1 407 Proxy Authentication Required\r\n\r\n";
            let _ = stream.write_all(refusal.as_bytes());
            return None;
        }
        let to = first.strip_prefix("CONNECT ")?.strip_suffix(" HTTP/1.1")?.parse().ok()?;
        stream.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").ok()?;
        Some(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_forwards_bytes_and_cuts_at_the_requested_offset() {
        let echo = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let relay = LossyRelay::to(echo.local_addr().unwrap());
        std::thread::spawn(move || {
            for stream in echo.incoming().flatten() {
                std::thread::spawn(move || {
                    let mut back = stream.try_clone().unwrap();
                    let _ = std::io::copy(&mut &stream, &mut back);
                });
            }
        });
        let mut stream = TcpStream::connect(relay.address()).unwrap();
        let mut answer = [0; 5];
        stream.write_all(b"hello").unwrap();
        stream.read_exact(&mut answer).unwrap();
        assert_eq!((&answer, relay.bytes_up()), (b"hello", 5));
        relay.cut_after(3);
        stream.write_all(b"world").unwrap();
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest);
        assert!(rest.len() <= 3, "{rest:?}");
        let mut again = TcpStream::connect(relay.address()).unwrap();
        again.write_all(b"again").unwrap();
        again.read_exact(&mut answer).unwrap();
        assert_eq!((&answer, relay.connections()), (b"again", 2));
    }
}
