//! HTTP tests of the desk (the data stewards' web interface): access control, page contents, and decisions that match
//! those of the commands.

use time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tributary_job::Operation;

use super::*;
use crate::budget_ledger::BudgetLedger;
use crate::commands::requests::approval::ApprovalTerms;
use crate::commands::requests::decide::record_refusal;
use crate::commands::requests::studies;
use crate::commands::support::context::CommandContext;
use crate::consent::{Approval, Decision};
use crate::fixtures::register;
use crate::fixtures::steward::{POLICY, node_with_pending_job, node_with_pending_job_from, offer};
use crate::fixtures::{charge, cost, enrolled_data_dir, queries};

const SCRIPT: &str = "<script>alert(1)</script>";
const ESCAPED_SCRIPT: &str = "&lt;script&gt;alert(1)&lt;/script&gt;";
const PASSPHRASE: &str = "correct horse battery";

const PAGES: [&str; 7] = ["/", "/requests", "/models", "/cards", "/budget", "/record", "/datasets"];

pub(crate) struct DeskClient {
    pub(super) host: String,
    /// Where the desk listens.
    pub(super) socket: std::net::SocketAddr,
    /// The path of the one-time link.
    pub(super) link: String,
    pub(super) cookie: String,
}

impl DeskClient {
    /// Starts the desk for a node's data directory, without opening a session.
    pub(super) async fn open(dir: &DataDir, key: Option<PathBuf>) -> Self {
        let (desk, link) = DeskServer::bind_local(dir.clone(), key, 0).await.unwrap();
        let (host, socket) = (desk.desk.host.clone(), desk.listener.local_addr().unwrap());
        tokio::spawn(desk.serve());
        let link = link.strip_prefix(&format!("http://{host}")).unwrap().to_owned();
        Self { host, socket, link, cookie: String::new() }
    }

    /// Starts the desk and opens a session.
    pub(crate) async fn enter(dir: &DataDir, key: Option<PathBuf>) -> Self {
        let site = Self::open(dir, key).await;
        let response = site.send("POST", &site.host, &site.link, "").await;
        assert_eq!((status(&response), header(&response, "location")), (303, "/"), "{response}");
        let cookie = header(&response, "set-cookie").split(';').next().unwrap().to_owned();
        Self { cookie, ..site }
    }

    pub(super) async fn send(&self, method: &str, host: &str, path: &str, form: &str) -> String {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: {host}\r\ncookie: {}\r\ncontent-length: {}\r\n\
             content-type: application/x-www-form-urlencoded\r\n\r\n{form}",
            self.cookie,
            form.len()
        );
        let mut stream = TcpStream::connect(self.socket).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    pub(crate) async fn get(&self, path: &str) -> String {
        self.send("GET", &self.host, path, "").await
    }

    /// Posts a form with this session's CSRF token.
    pub(super) async fn form(&self, path: &str, fields: &[(&str, &str)]) -> String {
        let page = self.get("/").await;
        let token = page.split("name=\"token\" value=\"").nth(1).unwrap().split('"').next();
        let mut form = format!("token={}", token.unwrap());
        for (name, value) in fields {
            let value: String = value.bytes().map(|byte| format!("%{byte:02X}")).collect();
            form += &format!("&{name}={value}");
        }
        self.send("POST", &self.host, path, &form).await
    }
}

pub(super) fn status(response: &str) -> u16 {
    response.split(' ').nth(1).unwrap().parse().unwrap()
}

pub(super) fn header<'a>(response: &'a str, name: &str) -> &'a str {
    let mut lines = response.lines().take_while(|line| !line.is_empty());
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
}

/// Checks that commands, options and settings appear only in messages, the section for operators or a card's editor.
pub(super) fn check_no_commands(page: &str, path: &str) {
    let text = page.split("<details id=\"operators\">").next().unwrap();
    let text = text.split("<textarea").next().unwrap();
    // Messages that commands also print are shown whole.
    let mut text = text.to_owned();
    for (start, end) in [
        ("<span class=\"message\">", "</span>"),
        ("<section class=\"message\">", "</section>"),
        ("<details class=\"fold message\">", "</details>"),
        ("<div class=\"message\">", "</table>"),
    ] {
        while let Some((before, rest)) = text.split_once(start) {
            text = [before, rest.split_once(end).unwrap().1].concat();
        }
    }
    for sign in [" --", "(--", "`--", ">--", "tributary ", ".toml", "approval.s", "max_", "<!--"] {
        assert!(!text.contains(sign), "{path}: {sign}: {text}");
    }
}

/// Checks that the page has no commands and one `h1`, that no heading skips a level, and that every input has a label.
pub(super) fn check_accessibility(page: &str, path: &str) {
    check_no_commands(page, path);
    let headings = page.match_indices("<h").filter_map(|(at, _)| page[at + 2..].chars().next());
    let levels: Vec<u32> = headings.filter_map(|level| level.to_digit(10)).collect();
    assert_eq!(levels.iter().filter(|level| **level == 1).count(), 1, "{path}: {page}");
    assert!(levels.windows(2).all(|two| two[1] <= two[0] + 1), "{path}: {levels:?}");
    // A checkbox is nested in its label.
    let boxes = page.matches("type=\"checkbox\"").count();
    assert_eq!(page.matches("<label class=\"box\"><input ").count(), boxes, "{path}: {page}");
    let needs_no_label = |control: &str| {
        ["hidden", "checkbox"].iter().any(|kind| control.contains(&format!("type=\"{kind}\"")))
    };
    for start in ["<input ", "<select ", "<textarea "] {
        for control in page.split(start).skip(1) {
            let control = control.split('>').next().unwrap();
            if !needs_no_label(control) {
                let id = control.split("id=\"").nth(1).unwrap().split('"').next().unwrap();
                assert_eq!(
                    page.matches(&format!("<label for=\"{id}\">")).count(),
                    1,
                    "{path}: {id}"
                );
            }
        }
    }
}

pub(super) async fn load_context(dir: &DataDir) -> CommandContext {
    CommandContext::load_quietly(dir).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_link_opens_the_desk_once_and_nothing_is_shown_without_it() {
    let (_root, dir) = enrolled_data_dir();
    let site = DeskClient::open(&dir, None).await;
    for path in PAGES.into_iter().chain(["/requests/abcdef", "/anything"]) {
        let response = site.get(path).await;
        assert!(status(&response) == 401 && !response.contains("<nav"), "{path}: {response}");
    }
    for _ in 0..2 {
        assert!(
            site.get(&site.link).await.contains("Open the desk</button>"),
            "a GET request must not consume the link"
        );
    }
    assert_eq!(status(&site.send("POST", &site.host, "/enter/00", "").await), 403);
    let first = site.send("POST", &site.host, &site.link, "").await;
    assert!(header(&first, "set-cookie").ends_with("HttpOnly; SameSite=Strict"), "{first}");
    let second = site.send("POST", &site.host, &site.link, "").await;
    assert!(status(&second) == 403 && second.contains("has already been used"), "{second}");
    assert_eq!(header(&second, "set-cookie"), "");
}

fn add_settings(dir: &DataDir, lines: &str) {
    let settings = std::fs::read_to_string(dir.config_file()).unwrap();
    std::fs::write(dir.config_file(), format!("{lines}\n{settings}")).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_session_ends() {
    let (_root, dir) = enrolled_data_dir();
    add_settings(&dir, "desk_idle_minutes = 15");
    let (mut server, link) = DeskServer::bind_local(dir.clone(), None, 0).await.unwrap();
    let desk = Arc::get_mut(&mut server.desk).unwrap();
    assert_eq!(desk.sessions.idle_timeout().0.as_secs(), 15 * 60);
    // No setting is short enough for a test to wait for it.
    let timeout = std::time::Duration::from_millis(50);
    desk.sessions = Sessions::new("desk", false, IdleTimeout(timeout));
    let (host, socket) = (desk.host.clone(), server.listener.local_addr().unwrap());
    tokio::spawn(server.serve());
    let link = link.strip_prefix(&format!("http://{host}")).unwrap().to_owned();
    let mut site = DeskClient { host, socket, link, cookie: String::new() };
    let response = site.send("POST", &site.host, &site.link, "").await;
    site.cookie = header(&response, "set-cookie").split(';').next().unwrap().to_owned();
    tokio::time::sleep(2 * timeout).await;
    let page = site.get("/budget").await;
    assert!(status(&page) == 401 && page.contains("without activity"), "{page}");

    let (_root, dir) = enrolled_data_dir();
    add_settings(&dir, "desk_idle_minutes = 0");
    assert!(dir.config().unwrap_err().to_string().contains("desk_idle_minutes must be from 1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_shown_or_decided_until_the_user_agrees_to_the_notice() {
    let (_root, dir, job) = node_with_pending_job().await;
    add_settings(&dir, &format!("desk_notice = \"Monitored. {SCRIPT}\""));
    let (mut site, address) = (DeskClient::enter(&dir, None).await, format!("/requests/{job}"));
    for path in PAGES.into_iter().chain([address.as_str()]) {
        let page = site.get(path).await;
        assert!(status(&page) == 403 && page.contains(ESCAPED_SCRIPT), "{path}: {page}");
        assert!(!page.contains("toy") && page.contains(&format!("name=\"next\" value=\"{path}\"")));
    }
    assert_eq!(status(&site.form(&address, &[("what", "deny"), ("reason", "no")]).await), 403);
    assert!(load_context(&dir).await.consent.decisions.is_empty());
    let without_token = site.send("POST", &site.host, NOTICE_PATH, "next=/").await;
    assert_eq!((status(&without_token), header(&without_token, "set-cookie")), (403, ""));
    let elsewhere = site.form(NOTICE_PATH, &[("next", "//example.org")]).await;
    assert_eq!(header(&elsewhere, "location"), "/");
    let agreed = site.form(NOTICE_PATH, &[("next", &address)]).await;
    assert_eq!(header(&agreed, "location"), address);
    site.cookie += &format!("; {}", header(&agreed, "set-cookie").split(';').next().unwrap());
    assert_eq!(status(&site.get(&address).await), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_desks_stay_open_in_one_browser() {
    let (_root, dir) = enrolled_data_dir();
    let (one, two) = (DeskClient::enter(&dir, None).await, DeskClient::enter(&dir, None).await);
    // Browsers share cookies across ports, so each desk needs its own cookie name.
    let name = |site: &DeskClient| site.cookie.split('=').next().map(str::to_owned);
    assert_ne!(name(&one), name(&two));
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_host_header_is_refused_even_with_a_session() {
    let (_root, dir) = enrolled_data_dir();
    let site = DeskClient::enter(&dir, None).await;
    let port = site.host.split(':').nth(1).unwrap();
    assert_eq!(status(&site.get("/").await), 200);
    for host in [format!("eve.example:{port}"), format!("localhost:{port}"), "127.0.0.1".into()] {
        for path in ["/", STYLE_PATH, site.link.as_str()] {
            let response = site.send("GET", &host, path, "").await;
            assert!(
                status(&response) == 421 && !response.contains('<'),
                "{host}{path}: {response}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_answers_on_a_fresh_directory() {
    let (_root, dir) = enrolled_data_dir();
    let site = DeskClient::enter(&dir, None).await;
    for path in PAGES {
        let page = site.get(path).await;
        assert_eq!(status(&page), 200, "{path}: {page}");
        check_accessibility(&page, path);
    }
    assert!(site.get("/").await.contains("the daemon is not running"));
    assert!(site.get("/requests").await.contains("No job can run here"));
    assert!(header(&site.get(STYLE_PATH).await, "content-type").starts_with("text/css"));
    assert_eq!(status(&site.get("/anything").await), 404);
    assert_eq!(status(&site.get("/cards/none").await), 404);
    assert_eq!(
        header(&site.get(SIGN_OUT_FORM_PATH).await, "location"),
        "/",
        "a GET request must not sign the user out"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_answers_with_a_job_a_study_a_card_and_charges() {
    let (root, dir, job) = node_with_pending_job().await;
    let study = offer(&dir, |_| {}).await;
    let jane = register(&load_context(&dir).await, "jane").await;
    let key = root.path().join("steward.key");
    jane.save(&key, None).unwrap();
    let (storage, identity) = (dir.storage().await.unwrap(), dir.identity().unwrap());
    let card = queries::card("x = { about = \"a number\" }").remove("d").unwrap();
    storage.publish_card("d", 1, &card).await.unwrap();
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
    let (at, curve) = ("2026-01-03T00:00:00Z", tributary_dp::subsampled_gaussian(1.0, 20.0));
    let cost = cost(&[(Operation::Training, 20.0, 3)]);
    let reserved = ledger.reserve("d", &job, &cost, at, &identity).unwrap().unwrap();
    let charged =
        ledger.charge("d", charge(&job, 0), Some(&curve.unwrap()), at, &identity).unwrap();
    storage.append_all(&[reserved, charged]).await.unwrap();

    let site = DeskClient::enter(&dir, Some(key)).await;
    let (job_path, study_path) = (format!("/requests/{job}"), format!("/requests/{study}"));
    let (job_path, study_path) = (job_path.as_str(), study_path.as_str());
    for (path, expected_text) in [
        ("/", "study: Delays by hour of day"),
        ("/requests", "toy"),
        (job_path, "one round of statistics, then 3 rounds of training"),
        (job_path, "its key is not pinned here"),
        (study_path, "general research use"),
        ("/cards", "version 1, dated"),
        ("/cards/d", "a number"),
        ("/budget", "reserved by running jobs"),
        ("/budget", ">toy</a>"),
        ("/record", "steward jane added"),
        ("/datasets", "t.csv"),
    ] {
        let page = site.get(path).await;
        assert!(
            status(&page) == 200 && page.contains(expected_text),
            "{path}: {expected_text}: {page}"
        );
        check_accessibility(&page, path);
        assert!(!page.contains("type=\"password\""), "the key has no passphrase");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn form_and_command_produce_the_same_study_approval() {
    let (root, dir, _) = node_with_pending_job().await;
    let jane = register(&load_context(&dir).await, "jane").await;
    let key = root.path().join("steward.key");
    jane.save(&key, Some(PASSPHRASE)).unwrap();
    let hash = offer(&dir, |_| {}).await;
    let site = DeskClient::enter(&dir, Some(key)).await;
    let address = format!("/requests/{hash}");
    let page = site.get(&address).await;
    assert!(page.contains("type=\"password\"") && page.contains("sign as <strong>jane"), "{page}");
    assert!(!page.contains("own_networks"), "the policy allows no custom networks");
    let policy = POLICY.replace("[\"mlp\"]", "[\"mlp\", \"graph\"]");
    std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
    let page = site.get(&address).await;
    assert!(page.contains("name=\"own_networks\" value=\"yes\">"), "{page}");
    check_accessibility(&page, &address);
    let approve = async |passphrase: &str| {
        let terms =
            [("what", "approve"), ("valid", "30d"), ("version", "any"), ("own_networks", "yes")];
        let fields: Vec<_> = terms.into_iter().chain([("passphrase", passphrase)]).collect();
        site.form(&address, &fields).await
    };
    for (wrong, expected_text) in [
        ("", "Type the passphrase"),
        ("correct horse batterz", "passphrase of the key file is incorrect"),
    ] {
        let response = approve(wrong).await;
        assert!(status(&response) == 403 && response.contains(expected_text), "{response}");
        assert!(load_context(&dir).await.consent.decisions.is_empty(), "{wrong:?}");
    }
    let response = approve(PASSPHRASE).await;
    assert!(status(&response) == 200 && response.contains("jane approved the study"), "{response}");

    // The contents of the study's signed approval, ignoring its timestamps.
    let signed = |context: &CommandContext| match &context.consent.decisions[&hash] {
        Decision::Approved { approval } => {
            let (issued, expires) = (String::new(), String::new());
            Approval { issued, expires, ..approval.read().unwrap() }
        }
        other => panic!("{other:?}"),
    };
    let by_form = load_context(&dir).await;
    let study = studies::find(&by_form, &hash).await.unwrap().unwrap();
    assert_eq!(study.state(&by_form).state, "approved");
    let terms = ApprovalTerms {
        expires: Duration::days(30),
        standing_set: false,
        own_networks: true,
        expected_version: None,
    };
    studies::approve(&by_form, &study, &jane, terms).await.unwrap();
    let by_command = load_context(&dir).await;
    assert_eq!(signed(&by_form), signed(&by_command));
    let audit_log = by_command.storage.audit_lines().await.unwrap();
    let decided = audit_log.iter().filter(|line| line.contains("\"event\":\"study-approved\""));
    let actors = Vec::from_iter(decided.map(|line| line.contains("\"by\":\"jane at the desk of ")));
    assert_eq!(actors, [true, false], "{audit_log:?}");

    let revoke = [("what", "revoke"), ("reason", "another purpose")];
    assert!(site.form(&address, &revoke).await.contains("before it spends more budget"));
    let audit_log = site.get("/record").await;
    assert!(
        audit_log.contains("jane at the desk of ") && audit_log.contains("revoked the approval")
    );
    assert_eq!(study.state(&load_context(&dir).await).state, "denied");
}

#[tokio::test(flavor = "multi_thread")]
async fn job_is_approved_only_for_the_dataset_version_that_was_shown() {
    let (root, dir, job) = node_with_pending_job().await;
    let jane = register(&load_context(&dir).await, "jane").await;
    let key = root.path().join("steward.key");
    jane.save(&key, None).unwrap();
    let site = DeskClient::enter(&dir, Some(key)).await;
    let address = format!("/requests/{job}");
    let approve = async |version: &str| {
        let terms = [("what", "approve"), ("valid", "7d"), ("version", version)];
        site.form(&address, &terms).await
    };
    let response = approve("another").await;
    assert!(
        status(&response) == 409 && response.contains("review the request again"),
        "{response}"
    );
    let version = load_context(&dir).await.version("d").unwrap();
    assert!(site.get(&address).await.contains(&format!("name=\"version\" value=\"{version}\"")));
    let response = approve(&version).await;
    assert!(status(&response) == 200 && response.contains("jane approved toy"), "{response}");
    assert!(response.contains("reveals that change"), "{response}");
    assert!(site.get(&address).await.contains("Revoke the approval"));
    let withdrawal = [("what", "take-back"), ("reason", "I have read it again")];
    let response = site.form(&address, &withdrawal).await;
    assert!(response.contains("Your approval was withdrawn"), "{response}");
    assert!(!site.get(&address).await.contains("Revoke the approval"));
}

#[tokio::test(flavor = "multi_thread")]
async fn request_page_shows_given_and_missing_approvals() {
    let (root, dir, job) = node_with_pending_job().await;
    let policy =
        POLICY.replace("joe = []", "joe = [\"d\"]").replace("max_days", "people = 2\nmax_days");
    std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
    let (jane, joe) = (
        register(&load_context(&dir).await, "jane").await,
        register(&load_context(&dir).await, "joe").await,
    );
    let address = format!("/requests/{job}");
    let version = load_context(&dir).await.version("d").unwrap();
    for (steward, expected_reply, expected_page_text) in [
        (
            &jane,
            "awaiting approval by joe: <code>tributary node study show ",
            "1 of 2 required data stewards have approved: one more approval is needed",
        ),
        (&joe, "joe approved toy", "approved by joe at "),
    ] {
        let key = root.path().join(&steward.name);
        steward.save(&key, None).unwrap();
        let site = DeskClient::enter(&dir, Some(key)).await;
        let terms = [("what", "approve"), ("valid", "7d"), ("version", version.as_str())];
        let response = site.form(&address, &terms).await;
        assert!(status(&response) == 200 && response.contains(expected_reply), "{response}");
        let page = site.get(&address).await;
        assert!(page.contains(expected_page_text), "{expected_page_text}: {page}");
        let awaiting_steward =
            load_context(&dir).await.storage.waiting_for_steward().await.unwrap();
        assert_eq!(
            awaiting_steward.is_empty(),
            steward.name == "joe",
            "the request must await a steward until both have approved"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn desk_greets_the_steward_and_reloading_an_approval_signs_nothing() {
    let (root, dir, job) = node_with_pending_job().await;
    let key = root.path().join("steward.key");
    register(&load_context(&dir).await, "jane").await.save(&key, None).unwrap();
    let site = DeskClient::enter(&dir, Some(key)).await;
    let address = format!("/requests/{job}");
    let page = site.get(&address).await;
    assert!(page.contains("Signed in as jane"), "{page}");
    let hidden = |name: &'static str| {
        let after = page.split(&format!("name=\"{name}\" value=\"")).nth(1).unwrap();
        (name, after.split('"').next().unwrap())
    };
    let form = [("what", "approve"), ("valid", "7d"), hidden("version"), hidden("shown")];
    let audit_length = async || dir.storage().await.unwrap().audit_lines().await.unwrap().len();
    assert!(site.form(&address, &form).await.contains("<h1>Approved"));
    let before = audit_length().await;
    assert!(site.form(&address, &form).await.contains("Nothing was done again"));
    assert_eq!(audit_length().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_from_a_page_loaded_before_a_refusal_is_rejected() {
    let (root, dir, job) = node_with_pending_job().await;
    let jane = register(&load_context(&dir).await, "jane").await;
    let key = root.path().join("steward.key");
    jane.save(&key, None).unwrap();
    let site = DeskClient::enter(&dir, Some(key)).await;
    let address = format!("/requests/{job}");
    let approve = async |page: &str| {
        let hidden = |name: &str| {
            let after = page.split(&format!("name=\"{name}\" value=\"")).nth(1).unwrap();
            after.split('"').next().unwrap()
        };
        let (version, last_refusal) = (hidden("version"), hidden("before"));
        let terms =
            [("what", "approve"), ("valid", "7d"), ("version", version), ("before", last_refusal)];
        site.form(&address, &terms).await
    };
    let stale_page = site.get(&address).await;
    record_refusal(&load_context(&dir).await, &job, "another purpose", false).await.unwrap();
    let response = approve(&stale_page).await;
    assert!(status(&response) == 409 && response.contains("another purpose"), "{response}");
    assert!(load_context(&dir).await.consent.decisions[&job].refusal().is_some());
    // A refusal ends the job, so the reloaded page has no approval form.
    let fresh_page = site.get(&address).await;
    assert!(
        fresh_page.contains("ended permanently at this node")
            && !fresh_page.contains("name=\"version\""),
        "{fresh_page}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_key_requests_are_read_and_denied_and_a_form_needs_its_token() {
    let (_root, dir, job) = node_with_pending_job().await;
    let site = DeskClient::enter(&dir, None).await;
    let address = format!("/requests/{job}");
    assert!(site.get(&address).await.contains("tributary node desk --key FILE"));
    let response = site.form(&address, &[("what", "approve"), ("valid", "7d")]).await;
    assert!(status(&response) == 403 && response.contains("--key FILE"), "{response}");
    // The CSRF token is missing or wrong.
    for wrong in ["what=deny&reason=no", "what=deny&reason=no&token=00"] {
        let response = site.send("POST", &site.host, &address, wrong).await;
        assert!(status(&response) == 403 && response.contains("Nothing was changed"), "{response}");
    }
    for reason in [" ", &"a".repeat(301)] {
        let response = site.form(&address, &[("what", "deny"), ("reason", reason)]).await;
        assert!(
            status(&response) == 403 && response.contains("Give a reason of at most 300"),
            "{response}"
        );
    }
    assert!(load_context(&dir).await.consent.decisions.is_empty());
    let response = site.form(&address, &[("what", "deny"), ("reason", SCRIPT)]).await;
    assert!(status(&response) == 200 && response.contains("Denied"), "{response}");
    for path in [address.as_str(), "/requests", "/record"] {
        let page = site.get(path).await;
        assert!(page.contains(ESCAPED_SCRIPT) && !page.contains("<script"), "{path}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn study_text_is_html_escaped() {
    let (_root, dir, _) = node_with_pending_job().await;
    let inject_script = |study: &mut tributary_catalogue::Study| {
        study.title = SCRIPT.into();
        study.purpose = format!("To learn {SCRIPT}");
    };
    let address = format!("/requests/{}", offer(&dir, inject_script).await);
    let site = DeskClient::enter(&dir, None).await;
    for path in ["/", "/requests", address.as_str()] {
        let page = site.get(path).await;
        assert!(page.contains(ESCAPED_SCRIPT) && !page.contains("<script"), "{path}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn query_summary_is_listed_and_html_escaped() {
    let query_job = queries::QUERY_JOB.replace("\"1\"", &format!("\"{SCRIPT}\""));
    let (_root, dir, _) = node_with_pending_job_from(&query_job).await;
    let page = DeskClient::enter(&dir, None).await.get("/requests").await;
    assert!(
        page.contains("Of all rows, for each y (0, ") && page.contains(ESCAPED_SCRIPT),
        "{page}"
    );
    assert!(!page.contains("<script"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn card_is_previewed_published_and_withdrawn() {
    let (root, dir, _) = node_with_pending_job().await;
    let key = root.path().join("steward.key");
    register(&load_context(&dir).await, "jane").await.save(&key, None).unwrap();
    let keyless = DeskClient::enter(&dir, None).await;
    assert_eq!(status(&keyless.form("/cards/d", &[("what", "publish"), ("text", "")]).await), 403);
    let site = DeskClient::enter(&dir, Some(key)).await;
    let send = async |what: &str, text: &str| {
        site.form("/cards/d", &[("what", what), ("text", text)]).await
    };
    let card = format!(
        "title = \"{SCRIPT}\"\r\ndescription = \"Delays\"\r\n\
         contact = {{ name = \"Office\", email = \"data@nih.example\" }}\r\n\
         terms = {{ permission = \"GRU\" }}\r\n[columns.x]\r\nnumber = {{ min = 1, max = 10 }}\r\n"
    );
    for (right, wrong, expected_text) in
        [("title", "titel", "did you mean `title`?"), ("columns.x", "columns.z", "no such column")]
    {
        let error_response = send("publish", &card.replace(right, wrong)).await;
        assert!(
            status(&error_response) == 422 && error_response.contains(expected_text),
            "{error_response}"
        );
        check_accessibility(&error_response, wrong);
    }
    // The form action `look` requests a preview.
    let preview = send("look", &card).await;
    assert!(
        preview.contains("min = 1 equals the smallest or largest value in your records"),
        "{preview}"
    );
    assert!(preview.contains(ESCAPED_SCRIPT) && !preview.contains("<script"), "{preview}");
    check_accessibility(&preview, "preview");
    let cards = async || dir.storage().await.unwrap().cards().await.unwrap();
    assert!(cards().await.is_empty(), "a preview must not publish the card");

    assert!(send("publish", &card).await.contains("card 1 is published"));
    assert!(cards().await.contains_key("d"));
    assert!(site.get("/cards/d").await.contains("Withdraw the card"));
    assert!(send("withdraw", "").await.contains("Yes, withdraw the card"));
    assert!(cards().await.contains_key("d"), "a withdrawal needs a confirmation");
    assert!(send("withdraw-now", "").await.contains("no longer has a card"));
    assert!(cards().await.is_empty());
    assert_eq!(status(&send("withdraw", "").await), 409);
    // The size limit of a form admits a card of `MAX_CARD_BYTES`.
    let long = format!("{card}# {}\r\n", "a".repeat(MAX_CARD_BYTES));
    assert_eq!(status(&send("look", &long).await), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_is_joined_for_every_version_and_left() {
    let (root, dir, _) = node_with_pending_job().await;
    let jane = register(&load_context(&dir).await, "jane").await;
    let key = root.path().join("steward.key");
    jane.save(&key, None).unwrap();
    let hash =
        offer(&dir, |study| (study.project, study.charter) = (Some("cardio".into()), true)).await;
    let (site, address) = (DeskClient::enter(&dir, Some(key)).await, format!("/requests/{hash}"));
    assert!(site.get("/requests").await.contains("project: cardio ("));
    let page = site.get(&address).await;
    assert!(
        page.contains("Effects of joining the project") && !page.contains("name=\"version\""),
        "{page}"
    );
    check_accessibility(&page, &address);
    let state = async || {
        let context = load_context(&dir).await;
        studies::find(&context, &hash).await.unwrap().unwrap().state(&context).state
    };
    let response = site.form(&address, &[("what", "approve"), ("valid", "30d")]).await;
    assert!(response.contains("jane approved the project cardio"), "{response}");
    // A project's approval covers every version of the dataset, until it is revoked.
    std::fs::write(root.path().join("t.csv"), "x,y\n5,1\n").unwrap();
    assert_eq!(state().await, "approved");
    site.form(&address, &[("what", "revoke"), ("reason", "other plans")]).await;
    assert_eq!(state().await, "denied");
}

#[tokio::test(flavor = "multi_thread")]
async fn shares_of_unfitting_values_follow_the_file_and_the_card_and_show_no_cell() {
    let (_root, dir, _) = node_with_pending_job().await;
    let (site, storage) = (DeskClient::enter(&dir, None).await, dir.storage().await.unwrap());
    let table = storage.datasets().await.unwrap().remove(0).path;
    for (version, values, rows, expected) in [
        (1, "'a', 'b'", "1,a\n2,b\n3,a\n4,secret\n", "y: 1 (25.0 %)"),
        (2, "'a', 'b'", "1,a\n2,b\n3,secret\n4,secret\n", "y: 2 (50.0 %)"),
        (3, "'a'", "1,a\n2,b\n3,secret\n4,secret\n", "y: 3 (75.0 %)"),
        (4, "'a'", "", "the table has no rows"),
    ] {
        let card = queries::card(&format!("y = {{ category = {{ values = [{values}] }} }}"));
        storage.publish_card("d", version, &card["d"]).await.unwrap();
        std::fs::write(&table, format!("x,y\n{rows}")).unwrap();
        for path in ["/datasets", "/cards/d"] {
            let page = site.get(path).await;
            assert!(page.contains(expected) && !page.contains("secret"), "{page}");
            check_accessibility(&page, path);
        }
    }
}
