//! A TCP relay on the loopback between the nodes and the aggregator. It paces a job without using the processor, and slows,
//! resets or cuts the link.
//!
//! The relay sees only TLS records, and must not depend on the protocol.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

/// How soon an idle connection notices that the link is cut.
const IDLE_CHECK: Duration = Duration::from_millis(250);

/// A running relay, which stops on drop.
pub(super) struct Relay {
    address: SocketAddr,
    link: Arc<Link>,
}

/// The settings that the relay's threads share.
#[derive(Default)]
struct Link {
    delay_millis: AtomicU64,
    /// The rate of each connection in each direction, or 0 for no limit.
    bytes_per_second: AtomicU64,
    /// The number of resets so far. A connection ends when it changes.
    resets: AtomicU64,
    is_cut: AtomicBool,
    is_closed: AtomicBool,
}

impl Relay {
    /// Starts a relay to `target`, without a delay.
    pub(super) fn start(target: SocketAddr) -> Result<Self> {
        let listener =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot start a relay")?;
        let relay = Self { address: listener.local_addr()?, link: Arc::default() };
        let link = relay.link.clone();
        thread::spawn(move || {
            for near in listener.incoming().flatten().take_while(|_| !link.is_closed.load(SeqCst)) {
                // If the target is down, the node sees its connection close, and tries again.
                let _ = connect(near, target, &link);
            }
        });
        Ok(relay)
    }

    /// Returns the URL to which nodes connect.
    pub(super) fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Delays the data in each direction by this many milliseconds.
    pub(super) fn set_delay(&self, millis: u64) {
        self.link.delay_millis.store(millis, SeqCst);
    }

    /// Limits the rate of each connection. 0 removes the limit.
    pub(super) fn set_rate(&self, bytes_per_second: u64) {
        self.link.bytes_per_second.store(bytes_per_second, SeqCst);
    }

    /// Closes the open connections, and loses the data that they are about to forward.
    pub(super) fn reset(&self) {
        self.link.resets.fetch_add(1, SeqCst);
    }

    /// Closes all connections and refuses new ones, or ends that outage.
    pub(super) fn set_cut(&self, is_cut: bool) {
        self.link.is_cut.store(is_cut, SeqCst);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.link.is_closed.store(true, SeqCst);
        // Wake the thread that accepts connections.
        let _ = TcpStream::connect(self.address);
    }
}

fn connect(near: TcpStream, target: SocketAddr, link: &Arc<Link>) -> io::Result<()> {
    if link.is_cut.load(SeqCst) {
        return Ok(());
    }
    let far = TcpStream::connect(target)?;
    for (from, to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
        let link = link.clone();
        thread::spawn(move || {
            // However one direction ends, the whole connection closes.
            let _ = forward(&from, &to, &link);
            let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
        });
    }
    Ok(())
}

fn forward(mut from: &TcpStream, mut to: &TcpStream, link: &Link) -> io::Result<()> {
    from.set_read_timeout(Some(IDLE_CHECK))?;
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 1 << 16];
    let resets = link.resets.load(SeqCst);
    let is_open = || !link.is_cut.load(SeqCst) && link.resets.load(SeqCst) == resets;
    while is_open() {
        match from.peek(&mut buffer[..1]) {
            Ok(0) => break,
            Ok(_) => {
                thread::sleep(Duration::from_millis(link.delay_millis.load(SeqCst)));
                let length = from.read(&mut buffer)?;
                let millis = (1000 * length as u64).checked_div(link.bytes_per_second.load(SeqCst));
                thread::sleep(Duration::from_millis(millis.unwrap_or(0)));
                if is_open() {
                    to.write_all(&buffer[..length])?;
                }
            }
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                ) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
