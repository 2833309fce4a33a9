//! Tests the download client against a mock Hugging Face Hub on the loopback interface.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::*;
use crate::settings::Settings;

const COMMIT: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const CONTENT: &str = "0123456789";

/// A fault that the mock injects instead of a normal response.
#[derive(Clone)]
enum Fault {
    Status(u16),
    Redirect(String),
    /// Closes the connection after this many bytes of the body.
    CutAfter(usize),
    /// Stops sending after this many bytes of the body, and keeps the connection open.
    StallAfter(usize),
    /// Answers a range request with the whole file.
    IgnoreRange,
    /// Answers a range request with two bytes only.
    ShortRange,
}

#[derive(Default)]
struct State {
    /// Pairs of a file name and a fault. Each fault applies once, to the next request whose path ends in that name.
    faults: VecDeque<(&'static str, Fault)>,
    /// The request line and headers of each request, in lower case.
    requests: Vec<String>,
}

struct Hub {
    endpoint: String,
    state: Arc<Mutex<State>>,
    /// The folder into which the client downloads models.
    store: tempfile::TempDir,
}

impl Hub {
    fn start(faults: impl IntoIterator<Item = (&'static str, Fault)>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let faults = faults.into_iter().collect();
        let state = Arc::new(Mutex::new(State { faults, ..State::default() }));
        let shared = state.clone();
        std::thread::spawn(move || {
            let mut stalled = Vec::new();
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let (answer, stalls) = answer(&mut shared.lock().unwrap(), &head);
                let _ = stream.write_all(answer.as_bytes());
                stalled.extend(stalls.then_some(stream));
            }
        });
        Self { endpoint, state, store: tempfile::tempdir().unwrap() }
    }

    fn settings(&self) -> Settings {
        Settings {
            endpoint: self.endpoint.clone(),
            token: Some("hf_secret".to_owned()),
            is_offline: false,
            timeout: Duration::from_secs(30),
            first_pause: Duration::from_millis(1),
            max_download_mib: None,
        }
    }

    fn download_with(&self, settings: Settings, revision: Option<&str>) -> Result<Model, HubError> {
        let client = Client::with_settings(settings)?;
        client.download(("maker/model", revision), self.store.path(), &|_| Ok(()), &mut |_| ())
    }

    fn download(&self) -> Result<Model, HubError> {
        self.download_with(self.settings(), None)
    }

    /// Returns the recorded requests that contain `part`.
    fn requests(&self, part: &str) -> Vec<String> {
        let state = self.state.lock().unwrap();
        state.requests.iter().filter(|head| head.contains(part)).cloned().collect()
    }
}

/// Builds the mock's response to a request. Also returns whether the connection then stalls instead of closing.
fn answer(state: &mut State, head: &[String]) -> (String, bool) {
    let path = head[0].split(' ').nth(1).unwrap();
    let lower = head.join("\n").to_lowercase();
    let at = state.faults.iter().position(|(file, _)| path.ends_with(file));
    let fault = at.and_then(|at| state.faults.remove(at)).map(|(_, fault)| fault);
    let range = lower.split("range: bytes=").nth(1).and_then(|rest| rest.split('-').next());
    let start: Option<usize> = range.map(|start| start.parse().unwrap());
    state.requests.push(lower.clone());
    let respond = |status: u16, headers: &str, body: &str| {
        let length = body.len();
        format!(
            "HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}content-length: {length}\r\n\r\n{body}"
        )
    };
    let model_info = format!(r#"{{"sha": "{COMMIT}", "cardData": {{"license": "mit"}}}}"#);
    let body = match path.rsplit('/').next().unwrap() {
        _ if path.starts_with("/api/") => model_info.as_str(),
        WEIGHTS => CONTENT,
        CONFIG | TOKENIZER | TOKENIZER_CONFIG => "{}",
        _ => return (respond(404, "", ""), false),
    };
    let (full_response, body_length) =
        match start.filter(|_| !matches!(fault, Some(Fault::IgnoreRange))) {
            Some(start) => {
                let range = format!("content-range: bytes {start}-9/10\r\n");
                (respond(206, &range, &body[start..]), body.len() - start)
            }
            None => (respond(200, "", body), body.len()),
        };
    match fault {
        Some(Fault::Status(status)) => (respond(status, "", ""), false),
        Some(Fault::Redirect(to)) => (respond(307, &format!("location: {to}\r\n"), ""), false),
        Some(Fault::CutAfter(bytes)) => {
            (full_response[..full_response.len() - body_length + bytes].to_owned(), false)
        }
        Some(Fault::StallAfter(bytes)) => {
            (full_response[..full_response.len() - body_length + bytes].to_owned(), true)
        }
        Some(Fault::ShortRange) => {
            let start = start.unwrap();
            let range = format!("content-range: bytes {start}-{}/10\r\n", start + 1);
            (respond(206, &range, &body[start..start + 2]), false)
        }
        Some(Fault::IgnoreRange) | None => (full_response, false),
    }
}

fn weights_of(model: &Model) -> String {
    std::fs::read_to_string(model.folder.join(WEIGHTS)).unwrap()
}

#[test]
fn a_download_resumes_after_cuts_and_rate_limits() {
    let faults = [Fault::CutAfter(4), Fault::Status(429), Fault::CutAfter(3), Fault::Status(503)];
    let hub = Hub::start(faults.map(|fault| (WEIGHTS, fault)));
    let model = hub.download().unwrap();
    assert_eq!((weights_of(&model).as_str(), model.licence.as_deref()), (CONTENT, Some("mit")));
    assert!(hub.requests(WEIGHTS).last().unwrap().contains("range: bytes=7-"));
}

#[test]
fn a_download_stops_at_the_configured_limit() {
    let hub = Hub::start([]);
    let with_limit =
        |mib| hub.download_with(Settings { max_download_mib: Some(mib), ..hub.settings() }, None);
    assert!(matches!(with_limit(0), Err(HubError::TooLarge(0))));
    assert_eq!(weights_of(&with_limit(1).unwrap()), CONTENT);
}

#[test]
fn a_stalled_download_is_resumed() {
    let hub = Hub::start([(WEIGHTS, Fault::StallAfter(4))]);
    let settings = Settings { timeout: Duration::from_secs(2), ..hub.settings() };
    assert_eq!(weights_of(&hub.download_with(settings, None).unwrap()), CONTENT);
}

#[test]
fn a_short_range_is_not_the_end_of_the_file() {
    let hub = Hub::start([(WEIGHTS, Fault::CutAfter(4)), (WEIGHTS, Fault::ShortRange)]);
    assert_eq!(weights_of(&hub.download().unwrap()), CONTENT);
}

#[test]
fn a_download_restarts_if_the_server_ignores_the_range_request() {
    let hub = Hub::start([(WEIGHTS, Fault::CutAfter(4)), (WEIGHTS, Fault::IgnoreRange)]);
    assert_eq!(weights_of(&hub.download().unwrap()), CONTENT);
}

#[test]
fn next_download_resumes_a_failed_one() {
    // After the connection is cut, all five retries (`MAX_RETRIES`) fail.
    let errors = std::iter::repeat_n(Fault::Status(503), 5);
    let hub = Hub::start([Fault::CutAfter(6)].into_iter().chain(errors).map(|f| (WEIGHTS, f)));
    let error = hub.download().unwrap_err().to_string();
    assert!(error.contains("503") && error.contains("resumes"), "{error}");
    assert_eq!(weights_of(&hub.download().unwrap()), CONTENT);
    assert!(hub.requests(WEIGHTS).last().unwrap().contains("range: bytes=6-"));
}

#[test]
fn an_http_error_is_not_mistaken_for_an_absent_file() {
    let hub = Hub::start([(TOKENIZER_CONFIG, Fault::Status(429))]);
    assert!(hub.download().unwrap().folder.join(TOKENIZER_CONFIG).is_file());
    let hub = Hub::start([(TOKENIZER_CONFIG, Fault::Status(400))]);
    assert!(matches!(hub.download(), Err(HubError::Http { .. })));
    let hub = Hub::start([(CONFIG, Fault::Status(403))]);
    assert!(matches!(hub.download(), Err(HubError::Denied { has_token: false, .. })));
}

#[test]
fn the_token_is_meant_for_the_hub_only() {
    let settings = Settings { endpoint: "https://hub.example".into(), ..Hub::start([]).settings() };
    let token_for = |url| http::token_for(&settings, url);
    assert_eq!(token_for("https://hub.example/renamed/config.json"), Some("hf_secret"));
    for other in ["https://files.example/a", "https://hub.example:8443/a", "http://hub.example/a"] {
        assert_eq!(token_for(other), None, "{other}");
    }
}

#[test]
fn redirects_are_followed_and_no_token_is_sent_over_plain_http() {
    let other = Hub::start([]);
    let elsewhere = Fault::Redirect(format!("{}/{WEIGHTS}", other.endpoint));
    let renamed = Fault::Redirect(format!("/renamed/{CONFIG}"));
    let hub = Hub::start([(WEIGHTS, elsewhere), (CONFIG, renamed)]);
    assert_eq!(weights_of(&hub.download().unwrap()), CONTENT);
    assert_eq!((hub.requests("/renamed/").len(), hub.requests("hf_secret").len()), (1, 0));
    assert!(!other.requests(WEIGHTS)[0].contains("hf_secret"));
}

#[test]
fn offline_mode_and_a_pinned_commit_use_earlier_downloads_without_a_request() {
    let hub = Hub::start([]);
    let offline = Settings { is_offline: true, ..hub.settings() };
    assert!(matches!(hub.download_with(offline.clone(), None), Err(HubError::Offline { .. })));
    assert!(hub.requests("").is_empty());
    let (model, requests) = (hub.download().unwrap(), hub.requests("").len());
    assert_eq!(hub.download_with(offline, None).unwrap(), model);
    assert_eq!(hub.download_with(hub.settings(), Some(COMMIT)).unwrap(), model);
    assert_eq!(hub.requests("").len(), requests);
    let other = hub.download_with(hub.settings(), Some(&"b".repeat(40))).unwrap_err().to_string();
    assert!(other.contains("another commit"), "{other}");
}

#[test]
fn model_names_reject_path_and_url_syntax() {
    for name in ["gpt2", "distilbert/distilgpt2", "HuggingFaceTB/SmolLM2-135M-Instruct", "a/b_c.d"]
    {
        assert!(is_model_name(name), "{name}");
    }
    for name in ["", "..", "../x", "a/b/c", "a/..", "a/b?x=1", "a b", "/etc", "a/", "-a/b", "a/b\n"]
    {
        assert!(!is_model_name(name), "{name:?}");
    }
}

#[test]
fn weights_are_one_file_or_the_shards_that_an_index_lists() {
    let folder = tempfile::tempdir().unwrap();
    let refused = list_weight_files(folder.path()).unwrap_err().to_string();
    assert!(refused.contains("save_pretrained"), "{refused}");
    let index = |text: &str| std::fs::write(folder.path().join(INDEX), text).unwrap();
    index(
        r#"{"weight_map": {"a": "m-2.safetensors", "b": "m-1.safetensors", "c": "m-2.safetensors"}}"#,
    );
    assert_eq!(list_weight_files(folder.path()).unwrap(), ["m-1.safetensors", "m-2.safetensors"]);
    index(r#"{"weight_map": {"a": "../../etc/passwd"}}"#);
    assert!(list_weight_files(folder.path()).is_err());
    std::fs::write(folder.path().join(WEIGHTS), "").unwrap();
    assert_eq!(list_weight_files(folder.path()).unwrap(), [WEIGHTS]);
}
