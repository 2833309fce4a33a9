//! Mock HTTP and SMTP servers on the loopback, whose replies each test chooses.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::Value;

/// A running mock, with what it has received.
pub struct Mock<T> {
    /// `127.0.0.1:PORT`.
    pub address: String,
    received: Arc<Mutex<Vec<T>>>,
}

/// A request to the HTTP mock, with the status of its response.
#[derive(Debug, Clone)]
pub struct Request {
    pub body: Value,
    pub status: u16,
}

/// A message that the SMTP mock has accepted.
#[derive(Debug, Clone)]
pub struct Message {
    pub recipients: Vec<String>,
    pub text: String,
}

impl<T: Clone + Send + 'static> Mock<T> {
    fn start(mut serve: impl FnMut(&TcpStream, &Mutex<Vec<T>>) + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock =
            Self { address: listener.local_addr().unwrap().to_string(), received: Arc::default() };
        let received = mock.received.clone();
        std::thread::spawn(move || {
            listener.incoming().for_each(|stream| serve(&stream.unwrap(), &received))
        });
        mock
    }

    pub fn received(&self) -> Vec<T> {
        self.received.lock().unwrap().clone()
    }
}

/// Starts a mock HTTP server. `respond` receives the path and the JSON body, and returns the status, additional header
/// lines and the response body.
pub fn http(
    mut respond: impl FnMut(&str, &Value) -> (u16, &'static str, String) + Send + 'static,
) -> Mock<Request> {
    Mock::start(move |mut stream, received| {
        let mut reader = BufReader::new(stream);
        let head: Vec<String> =
            (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; length.parse().unwrap()];
        reader.read_exact(&mut body).unwrap();
        let body: Value = serde_json::from_slice(&body).unwrap();
        let (status, headers, text) = respond(head[0].split(' ').nth(1).unwrap(), &body);
        received.lock().unwrap().push(Request { body, status });
        let response = format!(
            "HTTP/1.1 {status} Mock\r\n{headers}content-length: {}\r\n\r\n{text}",
            text.len()
        );
        let _ = stream.write_all(response.as_bytes());
    })
}

/// Starts a mock SMTP server (RFC 5321). `refuse` is called with each SMTP command, and once more after each message's
/// text, with the string `DATA {text}`. It returns `Some(reply)` to override the normal reply.
pub fn smtp(
    mut refuse: impl FnMut(&str) -> Option<&'static str> + Send + 'static,
) -> Mock<Message> {
    Mock::start(move |mut stream, received| {
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        let mut reply = |text: &str| drop(stream.write_all(format!("{text}\r\n").as_bytes()));
        let mut recipients = Vec::new();
        reply("220 mock");
        while let Some(command) = lines.next() {
            if let Some(refusal) = refuse(&command) {
                reply(refusal);
            } else if command.starts_with("EHLO") {
                reply("250-mock\r\n250 AUTH XOAUTH2");
            } else if let Some(address) = command.strip_prefix("RCPT TO:") {
                recipients.push(address.trim_matches(['<', '>']).to_owned());
                reply("250 OK");
            } else if command == "DATA" {
                reply("354 go on");
                let text =
                    lines.by_ref().take_while(|line| line != ".").collect::<Vec<_>>().join("\n");
                let refusal = refuse(&format!("DATA {text}"));
                if refusal.is_none() {
                    received.lock().unwrap().push(Message { recipients: recipients.clone(), text });
                }
                reply(refusal.unwrap_or("250 queued"));
            } else {
                reply("250 OK");
            }
        }
    })
}
