//! Tests of overload by unauthenticated clients and by an enrolled agency: idle and slow connections, random bytes and
//! floods of frames. The job must continue, and the aggregator's memory must stay bounded.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tributary_tests::session::RawSession;
use tributary_tests::{Federation, Node};
use tributary_wire::session::{FromNode, Secagg};

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];

/// Number of unauthenticated connections, which exceeds the aggregator's handshake limit.
const UNAUTHENTICATED_CONNECTIONS: usize = 200;

/// Maximum number of concurrent TLS handshakes from one IP address.
const MAX_HANDSHAKES_PER_ADDRESS: usize = 64;

/// The beginning of a TLS record with a ClientHello of 512 bytes.
const HELLO: [u8; 9] = [0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc];

#[test]
fn stalled_handshakes_are_closed_and_do_not_block_a_job() {
    let mut federation = Federation::enrolled(&AGENCIES[..3]);
    let address = federation.aggregator.address();
    let mut stalled_connections: Vec<TcpStream> = (0..UNAUTHENTICATED_CONNECTIONS)
        .map(|i| {
            let mut stream = TcpStream::connect(address).unwrap();
            if i % 2 == 1 {
                let _ = stream.write_all(&HELLO[..1 + i % HELLO.len()]);
            }
            stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            stream
        })
        .collect();
    // Connections beyond the per-address limit are closed at once, which leaves handshake slots free for other
    // addresses. The half-finished handshakes are closed later.
    let closed = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for (i, stream) in stalled_connections.iter_mut().enumerate() {
                // A timeout alert may precede the end of the stream.
                let mut rest = Vec::new();
                match stream.read_to_end(&mut rest) {
                    Ok(_) => {}
                    Err(e) if e.kind() == ErrorKind::ConnectionReset => {}
                    Err(e) => panic!("unauthenticated connection {i} is still open: {e}"),
                }
            }
            closed.store(true, Ordering::Relaxed);
        });
        // The agencies connect from the same address, which has no free handshake slot for now, so they retry.
        federation.serve_nodes();
        let job = federation.aggregator.submit(&federation.job(3));
        federation.aggregator.wait_until_done(&job);
    });
    assert!(closed.load(Ordering::Relaxed));
    let log = federation.aggregator.process().log();
    assert!(
        log.contains(&format!(
            "handshakes from this address (limit: {MAX_HANDSHAKES_PER_ADDRESS})"
        )),
        "{log}"
    );
    assert!(
        log.matches("connection refused").count() < UNAUTHENTICATED_CONNECTIONS,
        "refusals must be rate-limited in the log"
    );
}

#[test]
fn random_bytes_on_the_port_do_not_disturb_a_job() {
    // A round needs all three agencies, so the job cannot finish if any one of them is cut off.
    let federation = Federation::start(&AGENCIES[..3]);
    let address = federation.aggregator.address();
    let job = federation.aggregator.submit(&federation.job(20));
    federation.aggregator.wait_for_round(&job, 2);
    // Send deterministic pseudorandom bytes: alone, after a TLS record header, and after a plaintext HTTP/2 preface.
    // They come from a xorshift64 generator with an arbitrary seed.
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next_random = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    for i in 0..300 {
        let mut bytes: Vec<u8> = (0..next_random() % 2048).map(|_| next_random() as u8).collect();
        match i % 3 {
            0 => {}
            1 => bytes.splice(0..0, HELLO).for_each(drop),
            _ => bytes.splice(0..0, *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").for_each(drop),
        }
        let mut stream = TcpStream::connect(address).unwrap();
        let _ = stream.write_all(&bytes);
    }
    federation.aggregator.wait_until_done(&job);
    // The job has one statistics round and 20 training rounds.
    assert_eq!(federation.evidence(&job).rounds.len(), 21);
}

#[test]
fn flooding_member_neither_stalls_a_job_nor_exhausts_memory() {
    let mut federation = Federation::start(&AGENCIES);
    let flood = Node::new("flood", federation.root());
    flood.enrol(&federation.aggregator);
    let url = federation.aggregator.url();
    let job = federation.aggregator.submit(&federation.job(20));
    federation.aggregator.wait_for_round(&job, 2);
    let before = federation.aggregator.process().resident_kib();
    let stop = AtomicBool::new(false);
    let mut sent = 0_u64;
    std::thread::scope(|scope| {
        let flooding = scope.spawn(|| {
            let mut sent = 0_u64;
            while !stop.load(Ordering::Relaxed) {
                // Send heartbeats, and frames of a job that this agency is not part of. Reopen the session whenever it
                // is closed.
                let session = RawSession::welcomed(&url, flood.dir());
                let frame = FromNode::Secagg(Secagg { job: [7; 32], frame: vec![1; 65536].into() });
                while !stop.load(Ordering::Relaxed)
                    && session.send(frame.clone())
                    && session.send(FromNode::Heartbeat)
                {
                    sent += 2;
                }
            }
            sent
        });
        federation.aggregator.wait_until_done(&job);
        stop.store(true, Ordering::Relaxed);
        sent = flooding.join().unwrap();
    });
    assert!(sent > 100, "too few frames for a flood: {sent}");
    // The job has one statistics round and 20 training rounds.
    assert_eq!(federation.evidence(&job).rounds.len(), 21);
    let after = federation.aggregator.process().resident_kib();
    assert!(
        after < before + 200 * 1024,
        "memory grew from {before} to {after} KiB ({sent} frames)"
    );
}
