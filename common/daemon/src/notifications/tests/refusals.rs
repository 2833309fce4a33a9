//! Tests of permanent and temporary refusals by mail servers, webhooks, collectors, sockets and commands, and of the
//! request bodies for chat tools.

use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine as _;

use super::mocks::{self, Message, Mock, Request};
use super::*;
use crate::notifications::delivery::{Failure, FailureKind, Report};
use crate::notifications::notice::Notification;

/// A running delivery loop with one target, `t`, which receives every audit log entry of kind `waits`.
struct Fixture {
    log: InMemoryLog,
    metrics: MetricSet,
    _follower: Follower,
}

impl Fixture {
    async fn start(config: Value, texts: &[&str]) -> Self {
        let log = InMemoryLog::default();
        texts.iter().for_each(|text| log.add("waits", text));
        Self::with_log(config, log).await
    }

    async fn with_log(mut config: Value, log: InMemoryLog) -> Self {
        (config["name"], config["only"]) = ("t".into(), json!(["waits"]));
        log.save_cursor("t", Some(0)).await.unwrap();
        let mut set = MetricSet::new("t");
        let metrics = FollowMetrics::new(&mut set);
        let follower = log.follow(Path::new(""), json!([config]), &metrics).await;
        Self { log, metrics: set, _follower: follower }
    }

    /// Waits until the target's cursor reaches the end of the log, and returns the number of dropped entries.
    async fn finish(&self) -> u64 {
        let length = self.log.length().await.unwrap();
        wait_until("the cursor reaches the end of the log", || {
            self.log.cursor("t") == Some(length)
        })
        .await;
        self.metric("dropped_entries_total")
    }

    async fn wait_for_failure(&self) {
        wait_until("a call fails", || self.metric("failing") == 1).await;
    }

    fn metric(&self, name: &str) -> u64 {
        let (text, prefix) =
            (self.metrics.encode_text(), format!("t_follow_{name}{{target=\"t\"}} "));
        text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
    }
}

/// Makes one attempt to deliver a test notification to the target that `config` describes.
async fn deliver_test_notification(
    config: Value,
    dir: &Path,
    text: &str,
) -> (Result<(), Failure>, Report) {
    let sender = Sender { program: "tributary-node", name: "nih".into() };
    let notice = Notification { text: text.to_owned(), ..Notification::test() };
    targets(json!([config]), dir).unwrap()[0].deliver(&[notice], &sender).await
}

fn mail(server: &Mock<Message>, to: &str) -> Value {
    json!({ "to": format!("mailto:{to}"), "smtp": format!("smtp://{}", server.address), "from": "t@x.example" })
}

/// Returns the texts of the notifications that a recipient has received, in order.
fn mailbox(server: &Mock<Message>, recipient: &str) -> Vec<String> {
    let own = server
        .received()
        .into_iter()
        .filter(|message| message.recipients.iter().any(|to| to == recipient));
    let texts = |message: Message| -> Vec<String> {
        message.text.lines().filter(|line| line.starts_with("notice-")).map(str::to_owned).collect()
    };
    own.flat_map(texts).collect()
}

fn accepted_texts(server: &Mock<Request>) -> Vec<Value> {
    let accepted = server.received().into_iter().filter(|request| request.status == 200);
    accepted.map(|request| request.body["entry"]["body"].clone()).collect()
}

fn log_records(body: &Value) -> Vec<&str> {
    let records = body["resourceLogs"][0]["scopeLogs"][0]["logRecords"].as_array().unwrap();
    records.iter().map(|log| log["body"]["stringValue"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn unknown_recipient_or_full_mailbox_does_not_block_other_recipients() {
    let is_full = Arc::new(AtomicBool::new(true));
    let full = is_full.clone();
    let server = mocks::smtp(move |command| match command {
        "RCPT TO:<left@x.example>" => Some("550 5.1.1 user unknown"),
        "RCPT TO:<full@x.example>" if full.load(Ordering::SeqCst) => Some("452 4.2.2 mailbox full"),
        _ => None,
    });
    let config = mail(&server, "left@x.example,full@x.example,ada@x.example");
    let fixture = Fixture::start(config, &["notice-1"]).await;
    fixture.wait_for_failure().await;
    // The target does not subscribe to these 300 entries, which move `notice-2` into a later batch of the audit log.
    (0..300).for_each(|_| fixture.log.add("failed", "not wanted"));
    fixture.log.add("waits", "notice-2");
    wait_until("the working recipient has both notifications", || {
        mailbox(&server, "ada@x.example").len() == 2
    })
    .await;
    assert_eq!(fixture.log.cursor("t"), Some(0), "a restart must not lose the deferred mail");
    is_full.store(false, Ordering::SeqCst);
    // Both notifications count as dropped, because the unknown recipient `left` is refused permanently.
    assert_eq!(fixture.finish().await, 2);
    for recipient in ["ada@x.example", "full@x.example"] {
        assert_eq!(mailbox(&server, recipient), ["notice-1", "notice-2"], "{recipient}");
    }
}

#[tokio::test]
async fn spam_filter_drops_only_the_offending_notification() {
    let is_spam = |command: &str| command.starts_with("DATA") && command.contains("notice-2");
    let server = mocks::smtp(move |command| is_spam(command).then_some("554 5.7.1 spam"));
    let fixture =
        Fixture::start(mail(&server, "ada@x.example"), &["notice-1", "notice-2", "notice-3"]).await;
    assert_eq!(fixture.finish().await, 1);
    assert_eq!(mailbox(&server, "ada@x.example"), ["notice-1", "notice-3"]);
}

#[tokio::test]
async fn refused_mail_is_kept_for_a_retry_unless_it_is_too_big() {
    // Each case lists the SMTP command that fails, the reply, and whether the notifications are kept for a retry.
    for (command, reply, is_kept) in [
        ("MAIL", "550 5.7.1 sender not allowed", true),
        ("RCPT", "554 5.7.1 relay access denied", true),
        ("RCPT", "550 relay not permitted", true),
        ("RCPT", "530 authentication required", true),
        ("DATA ", "451 4.3.0 try again", true),
        ("DATA ", "550 5.7.60 no permission to send as this sender", true),
        ("DATA ", "554 5.2.252 send as denied", true),
        ("DATA ", "552 5.2.2 quota exceeded", true),
        ("DATA ", "552 5.3.4 message too big", false),
        ("DATA ", "552 message too big", false),
    ] {
        let server = mocks::smtp(move |line| line.starts_with(command).then_some(reply));
        let config = mail(&server, "ada@x.example,bob@x.example");
        let fixture = Fixture::start(config, &["notice-1", "notice-2"]).await;
        if is_kept {
            fixture.wait_for_failure().await;
            assert_eq!(fixture.log.cursor("t"), Some(0), "{reply}");
        } else {
            assert_eq!(fixture.finish().await, 2, "{reply}");
        }
    }
}

#[tokio::test]
async fn recipient_that_the_mail_server_defers_and_then_refuses_does_not_block_delivery() {
    let mut replies = ["451 4.7.1 greylisted"].into_iter();
    let server = mocks::smtp(move |command| {
        (command == "RCPT TO:<bob@x.example>").then(|| replies.next().unwrap_or("550 5.7.1 denied"))
    });
    let fixture = Fixture::start(mail(&server, "ada@x.example,bob@x.example"), &["notice-1"]).await;
    assert_eq!(fixture.finish().await, 1);
    assert_eq!(mailbox(&server, "ada@x.example"), ["notice-1"]);
}

#[tokio::test]
async fn a_long_run_of_refused_entries_does_not_block_a_web_hook() {
    // The case with 300 refused entries needs more than one batch of the audit log.
    for count in [9, 300] {
        let server = mocks::http(|_, body| {
            (if body["entry"]["body"] == "bad" { 403 } else { 200 }, "", String::new())
        });
        let texts = [vec!["bad"; count], vec!["a", "b"]].concat();
        let fixture =
            Fixture::start(json!({ "to": format!("http://{}", server.address) }), &texts).await;
        assert_eq!(fixture.finish().await, count as u64);
        let mut texts = accepted_texts(&server);
        if count > 9 {
            // After every nine refused entries, the newest entry is sent again to test whether the target still
            // accepts any.
            texts.dedup();
        }
        assert_eq!(texts, ["b", "a"]);
    }
}

#[tokio::test]
async fn a_collector_behind_a_firewall_loses_only_the_offending_records() {
    let server = mocks::http(|_, body| {
        (if log_records(body).contains(&"bad") { 403 } else { 200 }, "", String::new())
    });
    let config = json!({ "to": format!("otlp+http://{}", server.address) });
    let fixture = Fixture::start(config, &["bad", "bad", "a", "bad", "b", "bad", "c", "d"]).await;
    assert_eq!(fixture.finish().await, 4);
    let requests = server.received();
    let accepted = requests.iter().filter(|request| request.status == 200);
    let mut records: Vec<&str> = accepted.flat_map(|request| log_records(&request.body)).collect();
    records.sort_unstable();
    assert_eq!(records, ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn mail_authenticates_with_the_current_access_token() {
    let dir = tempfile::tempdir().unwrap();
    let response =
        base64::engine::general_purpose::STANDARD.encode("user=t\x01auth=Bearer new\x01\x01");
    let server = mocks::smtp(move |command| {
        let is_valid = command.strip_prefix("AUTH XOAUTH2 ")? == response;
        Some(if is_valid { "235 2.7.0 accepted" } else { "535 5.7.3 authentication unsuccessful" })
    });
    let mut config = mail(&server, "ada@x.example");
    (config["user"], config["token_file"]) = ("t".into(), "token".into());
    for (token, is_sent) in [("old", false), ("new", true)] {
        tributary_files::save(&dir.path().join("token"), token.as_bytes(), true).unwrap();
        assert_eq!(
            deliver_test_notification(config.clone(), dir.path(), "a").await.0.is_ok(),
            is_sent
        );
        assert_eq!(server.received().len(), usize::from(is_sent));
    }
}

#[tokio::test]
async fn a_web_hook_that_refuses_some_entries_gets_the_later_ones_in_order() {
    // Each entry's body starts with the HTTP status that the mock returns for it.
    let server = mocks::http(|_, body| {
        (body["entry"]["body"].as_str().unwrap()[..3].parse().unwrap(), "", String::new())
    });
    let texts = ["400", "200 a", "413", "422", "403", "404", "200 b", "200 c"];
    let fixture =
        Fixture::start(json!({ "to": format!("http://{}", server.address) }), &texts).await;
    assert_eq!(fixture.finish().await, 5);
    assert_eq!(accepted_texts(&server), ["200 a", "200 b", "200 c"]);
}

#[tokio::test]
async fn a_web_hook_that_refuses_every_call_loses_nothing() {
    let lose_nothing = async |status: u16| {
        // The server recovers between two attempts. If the status is ambiguous (`FailureKind::Ambiguous`), the first
        // attempt sends all three entries, so three requests must fail.
        let mut failures = if matches!(status, 400 | 403 | 404 | 422) { 3 } else { 1 };
        let server = mocks::http(move |_, _| {
            failures -= 1;
            (if failures < 0 { 200 } else { status }, "", String::new())
        });
        let fixture =
            Fixture::start(json!({ "to": format!("http://{}", server.address) }), &["a", "b", "c"])
                .await;
        assert_eq!(fixture.finish().await, 0, "{status}");
        assert_eq!(accepted_texts(&server), ["a", "b", "c"], "{status}");
    };
    tokio::join!(
        lose_nothing(400),
        lose_nothing(422),
        lose_nothing(401),
        lose_nothing(403),
        lose_nothing(404),
        lose_nothing(429),
        lose_nothing(500)
    );
}

#[tokio::test]
async fn failure_reports_the_retry_after_header_and_response_body_without_secrets() {
    let hook = |server: &Mock<Request>| json!({ "to": format!("http://{}/hooks/SECRET-PATH?key=SECRET-KEY", server.address) });
    for (header, min_seconds) in
        [("retry-after: 120\r\n", 120), ("retry-after: Fri, 01 Jan 2100 00:00:00 GMT\r\n", 3600)]
    {
        let server = mocks::http(move |_, _| (429, header, String::new()));
        let kind =
            deliver_test_notification(hook(&server), Path::new(""), "a").await.0.unwrap_err().kind;
        assert!(
            matches!(kind, FailureKind::Temporary { retry_after } if retry_after.as_secs() >= min_seconds),
            "{kind:?}"
        );
    }
    let server = mocks::http(|path, _| (400, "", format!("no_text\nat {path}")));
    let problem =
        deliver_test_notification(hook(&server), Path::new(""), "a").await.0.unwrap_err().problem;
    assert!(problem.contains("no_text at") && !problem.contains("SECRET"), "{problem}");
}

#[tokio::test]
async fn log_records_that_a_collector_rejects_permanently_count_as_dropped_and_are_not_resent() {
    let server = mocks::http(|_, body| {
        let (status, response) = match log_records(body)[..] {
            ["old", ..] => (400, json!({ "code": 3, "message": "timestamp too old" })),
            ["large", _, ..] => (413, json!({})),
            ["quota", ..] => (200, json!({ "partialSuccess": { "rejectedLogRecords": "1" } })),
            _ => (200, json!({ "partialSuccess": {} })),
        };
        (status, "", response.to_string())
    });
    let log = InMemoryLog::default();
    for (hour, text) in
        [(1, "old"), (1, "old"), (2, "large"), (2, "large"), (3, "quota"), (3, "new")]
    {
        log.add_at(&format!("2026-01-01T0{hour}:00:00Z"), "waits", text);
    }
    let config = json!({ "to": format!("otlp+http://{}", server.address) });
    // The two `old` records and the one record that the partial success rejects are dropped.
    assert_eq!(Fixture::with_log(config, log).await.finish().await, 3);
    let requests: Vec<String> =
        server.received().iter().map(|request| log_records(&request.body).join(" ")).collect();
    assert_eq!(requests, ["old old", "large large", "large", "large", "quota new"]);

    let warning = json!({ "partial_success": { "error_message": "deprecated" } });
    let server = mocks::http(move |_, _| (200, "", warning.to_string()));
    let config = json!({ "to": format!("otlp+http://{}", server.address) });
    let (result, report) = deliver_test_notification(config, Path::new(""), "a").await;
    assert!(
        result.is_ok() && report.dropped == 0 && report.warnings[0].contains("deprecated"),
        "{report:?}"
    );
}

#[tokio::test]
async fn chat_tools_get_the_body_that_their_address_or_format_asks_for() {
    let server = mocks::http(|_, _| (200, "", String::new()));
    let body = async |path: &str, format: Option<&str>| {
        let config = json!({ "to": format!("http://{}{path}", server.address), "format": format });
        deliver_test_notification(config, Path::new(""), "<!channel> R&D").await.0.unwrap();
        server.received().pop().unwrap().body
    };
    let text = "nih: \u{2039}!channel\u{203a} R&D";
    for (path, format) in [("/v1/spaces/A/messages?key=k", None), ("/", Some("google-chat"))] {
        assert_eq!(body(path, format).await, json!({ "text": text }));
    }
    for (path, format) in
        [("/workflows/1/triggers/manual/paths/invoke?sig=s", None), ("/", Some("teams"))]
    {
        let body = body(path, format).await;
        let attachment = &body["attachments"][0];
        assert_eq!(body["type"], "message");
        assert_eq!(attachment["contentType"], "application/vnd.microsoft.card.adaptive");
        assert_eq!(attachment["content"]["type"], "AdaptiveCard");
        assert_eq!(attachment["content"]["body"][0]["text"], text);
    }
    assert_eq!(
        body("/", Some("slack")).await,
        json!({ "text": text.replace('&', "&amp;"), "mrkdwn": false })
    );
    let plain = body("/v1/spaces/A/messages", Some("json")).await;
    assert!(plain["text"] == text && plain["kind"] == "test" && plain.get("attachments").is_none());
}

#[cfg(unix)]
#[tokio::test]
async fn a_command_refuses_a_notice_with_exit_status_65() {
    let script = "[ \"$TRIBUTARY_NOTICE_TEXT\" = good ] || exit 65";
    let config = json!({ "to": "command:/bin/sh", "arguments": ["-c", script] });
    assert_eq!(Fixture::start(config, &["bad", "good"]).await.finish().await, 1);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn syslog_socket_uses_rfc3164_and_drops_oversized_messages() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("systemd/journal/dev-log");
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    std::os::unix::fs::symlink(&path, dir.path().join("log")).unwrap();
    let warnings = |config: &Value| check(&targets(json!([config]), dir.path()).unwrap());
    assert!(warnings(&json!({ "to": "syslog:log" }))[0].contains("journald"));
    let config = json!({ "to": "syslog:log", "format": "rfc3164" });
    assert!(warnings(&config).is_empty());
    for (text, dropped) in [("a".repeat(32 << 20), 1), ("short".to_owned(), 0)] {
        let (result, report) = deliver_test_notification(config.clone(), dir.path(), &text).await;
        assert!(result.is_ok() && report.dropped == dropped, "{result:?} {report:?}");
    }
    let mut buffer = [0; 100];
    let length = socket.recv(&mut buffer).unwrap();
    assert_eq!(
        &buffer[..length],
        // The syslog priority 29 is the facility `daemon` (3) times 8, plus the severity `notice` (5).
        format!("<29>tributary-node[{}]: short", std::process::id()).as_bytes()
    );
}
