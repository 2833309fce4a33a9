//! Tests of the daemon's downloads, from a hub on a loopback port.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::*;
use crate::state::audit::Event;

/// The SHA-256 of `abc`.
const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

/// A hub that answers every request with `content`, and a downloader that uses it.
struct Fixture {
    assets: tempfile::TempDir,
    content: Arc<Mutex<&'static str>>,
    requests: Arc<Mutex<Vec<String>>>,
    downloader: Downloader,
}

impl Fixture {
    fn new(content: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let (content, requests) = (Arc::new(Mutex::new(content)), Arc::new(Mutex::new(Vec::new())));
        let (served, seen) = (content.clone(), requests.clone());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                seen.lock().unwrap().push(head[0].clone());
                let body = *served.lock().unwrap();
                let head = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length";
                write!(stream, "{head}: {}\r\n\r\n{body}", body.len()).unwrap();
            }
        });
        let assets = tempfile::tempdir().unwrap();
        let connect = Arc::new(move || Client::new(endpoint.clone(), None));
        let downloader = Downloader::with_hub(assets.path().to_owned(), connect);
        Self { assets, content, requests, downloader }
    }

    /// Polls until a download has ended with an audit event, and returns its outcome.
    fn outcome(&mut self, base: &BaseModel, max_bytes: u64, now: Instant) -> String {
        let wanted = [("77".repeat(32), base.clone())];
        for _ in 0..2000 {
            if let Some(Event::Operator { outcome, .. }) =
                self.downloader.poll(&wanted, max_bytes, now)
            {
                return outcome;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("no download has ended");
    }
}

fn base() -> BaseModel {
    let files = vec![PublicFile { name: WEIGHTS.into(), bytes: 3, sha256: ABC.into() }];
    BaseModel {
        name: "made-up/tiny".into(),
        revision: Some("a".repeat(40)),
        licence: None,
        release: None,
        carried_by: None,
        files,
        companions: Vec::new(),
    }
}

#[test]
fn a_wrong_file_is_reported_and_downloaded_again_after_a_pause() {
    let (mut hub, now) = (Fixture::new("abd"), Instant::now());
    assert!(hub.outcome(&base(), 100, now).contains("failed"));
    assert_eq!(base().missing(hub.assets.path()).len(), 1);
    assert_eq!(hub.downloader.poll(&[("77".repeat(32), base())], 100, now), None);
    let status = hub.downloader.status().unwrap();
    assert!(status.contains(ABC) && status.contains("again after 10 s"), "{status}");

    *hub.content.lock().unwrap() = "abc";
    assert!(hub.outcome(&base(), 100, now + Duration::from_secs(10)).contains("1 files"));
    assert!(base().missing(hub.assets.path()).is_empty() && hub.downloader.status().is_none());
    let request = format!("GET /made-up/tiny/resolve/{}/{WEIGHTS} HTTP/1.1", "a".repeat(40));
    assert_eq!(*hub.requests.lock().unwrap(), [request.clone(), request]);
}

#[test]
fn nothing_is_requested_for_a_malformed_or_oversized_base() {
    let file = |name: &str| vec![PublicFile { name: name.into(), ..base().files[0].clone() }];
    for (base, max_bytes, expected) in [
        (BaseModel { name: "a/b/c".into(), ..base() }, 100, "not a model on the hub"),
        (BaseModel { revision: Some("main".into()), ..base() }, 100, "not a model on the hub"),
        (BaseModel { files: file("a?b"), ..base() }, 100, "not the name of a model's file"),
        (base(), 2, "max_assets_mib"),
    ] {
        let mut hub = Fixture::new("abc");
        assert!(hub.outcome(&base, max_bytes, Instant::now()).contains("failed"));
        let status = hub.downloader.status().unwrap();
        assert!(status.contains(expected), "{status}");
        assert!(hub.requests.lock().unwrap().is_empty(), "{expected}");
    }
}
