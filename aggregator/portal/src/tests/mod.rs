//! HTTP tests of the portal: access rules, sign-in and sign-out, and HTML escaping.

mod charts;
mod fixture;
mod groups;
mod models;
mod notifications;
mod operations;
mod overview;
mod projects;
mod queries;
mod releases;
mod sessions;
mod studies;
mod training;

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tributary_control_plane::audit::Actor;
use tributary_control_plane::identity::links;
use tributary_store::{JobState, Store};
use tributary_transport::access::Caller;
use tributary_transport::{Member, RevocationSet, Revocations, Role};

use super::*;
use crate::content::job_metrics::tests::{
    add_queued_job, add_started_job, publish_zero_variance_sum,
};
use crate::fixtures::catalogue::{card_with_title, store_with_agency};
use crate::request::access::PAGES;

const SCRIPT: &str = "<script>alert(1)</script>";

struct Site {
    address: SocketAddr,
    store: Store,
    revocations: Revocations,
    actor: Actor,
    /// The aggregator's signing key.
    key: Arc<Identity>,
    /// The job identifier of an answered query that was submitted by `researcher/bob`.
    answered_query: String,
    /// The hash of a study that `researcher/ada` requested.
    study: String,
    /// The semaphore that limits concurrent downloads of signed releases.
    releases: Arc<Semaphore>,
    _folder: tempfile::TempDir,
}

impl Site {
    /// Starts a portal with the `flights` dataset at six agencies, and three jobs of `researcher/ada`: `over`
    /// (finished), `runs` (running) and `waits` (queued).
    async fn start(settings: &str) -> Self {
        let key = Arc::new(Identity::generate().unwrap());
        let (folder, store) = store_with_agency(&key).await;
        fixture::offer(&store, "nih", card_with_title(&key, SCRIPT)).await;
        fixture::enrol_other_agencies(&store).await;
        let answered_query = fixture::store_answered_query(&store, &key).await;
        let actor = Actor::new(key.clone(), "test");
        let study = fixture::study(&store, &actor).await;
        add_started_job(&store, "over", JobState::Done).await;
        add_started_job(&store, "runs", JobState::Training).await;
        add_queued_job(&store, "waits").await;

        let config = format!(
            "listen = \"127.0.0.1:7443\"\nhosts = [\"x.example\"]\n[portal]\nlisten = \"127.0.0.1:8443\"\n{settings}"
        );
        let config = Config::parse(&config).unwrap();
        let revocations = Revocations::new(RevocationSet::default());
        let settings = config.portal.as_ref().unwrap();
        let data_dir = DataDir::new_unchecked(folder.path());
        let portal = Portal::new(
            store.clone(),
            key.clone(),
            revocations.list(),
            &config,
            settings,
            data_dir,
        );
        let releases = portal.releases.clone();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(PortalListener { listener, tls: None }.serve(portal));
        Self {
            address,
            store,
            revocations,
            actor,
            key,
            answered_query,
            study,
            releases,
            _folder: folder,
        }
    }

    async fn send(&self, method: &str, path: &str, cookie: &str, form: &str) -> String {
        String::from_utf8_lossy(&self.exchange(method, path, cookie, form).await).into_owned()
    }

    async fn exchange(&self, method: &str, path: &str, cookie: &str, form: &str) -> Vec<u8> {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: x\r\ncookie: {cookie}\r\ncontent-length: {}\r\n\
             content-type: application/x-www-form-urlencoded\r\n\r\n{form}",
            form.len()
        );
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        response
    }

    async fn get(&self, path: &str, cookie: &str) -> String {
        let response = self.send("GET", path, cookie, "").await;
        check_no_commands(path, &response);
        response
    }

    /// Returns a session's CSRF token.
    async fn token(&self, cookie: &str) -> String {
        let page = self.get("/", cookie).await;
        let after = page.split("name=\"token\" value=\"").nth(1).unwrap();
        after.split('"').next().unwrap().to_owned()
    }

    /// Posts these form fields with the session's CSRF token.
    async fn post(&self, path: &str, cookie: &str, fields: &str) -> String {
        let form = format!("token={}&{fields}", self.token(cookie).await);
        self.send("POST", path, cookie, &form).await
    }

    /// Creates a sign-in link for `member`.
    async fn link(&self, member: &str) -> String {
        let member: Member = member.parse().unwrap();
        let link = links::issue_link(
            &self.store,
            Some(""),
            &member,
            links::IMMEDIATE_VALIDITY,
            &self.actor,
        )
        .await;
        link.unwrap().link.to_string()
    }

    /// Signs `member` in and returns the session cookie.
    async fn sign_in(&self, member: &str) -> String {
        let response = self.send("POST", &self.link(member).await, "", "").await;
        assert_eq!((status(&response), header(&response, "location")), (303, "/"), "{response}");
        header(&response, "set-cookie").split(';').next().unwrap().to_owned()
    }
}

/// Checks that a page has commands, options and settings only in messages, the section for operators or a job
/// file. Every page that a test opens is checked, except the one that only operators see.
fn check_no_commands(path: &str, response: &str) {
    if !header(response, "content-type").starts_with("text/html") || path.starts_with("/operations")
    {
        return;
    }
    let text = response.split("<details id=\"operators\">").next().unwrap();
    let text = text.split("<summary>The job file").next().unwrap();
    let text = text.split("<input type=\"hidden\" name=\"job\"").next().unwrap();
    // Messages that commands also print are shown whole.
    let mut text = text.to_owned();
    for (start, end) in [
        ("<span class=\"message\">", "</span>"),
        ("<section class=\"message\">", "</section>"),
        ("<details class=\"fold message\">", "</details>"),
        ("Error: ", "</p>"),
    ] {
        while let Some((before, rest)) = text.split_once(start) {
            text = [before, rest.split_once(end).unwrap().1].concat();
        }
    }
    for sign in [" --", "(--", "[--", "`--", ">--", "tributary ", "<!--"] {
        assert!(!text.contains(sign), "{path}: {sign}: {text}");
    }
}

fn status(response: &str) -> u16 {
    response.split(' ').nth(1).unwrap().parse().unwrap()
}

fn header<'a>(response: &'a str, name: &str) -> &'a str {
    let mut lines = response.lines().take_while(|line| !line.is_empty());
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
}

#[tokio::test]
async fn every_page_enforces_its_access_rule() {
    for public in [false, true] {
        let site = Site::start(&format!("public_catalogue = {public}")).await;
        fixtures::projects::create(&site.store, "ours", "").await.unwrap();
        let mut visitors = vec![(Caller::Anonymous, String::new())];
        for role in Role::ALL {
            visitors.push((Caller::Person(role), site.sign_in(&format!("{role}/ada")).await));
        }
        // Two routes accept only form submissions.
        for rule in
            PAGES.iter().filter(|rule| ![SIGN_OUT_FORM_PATH, NOTICE_PATH].contains(&rule.path))
        {
            let address = rule
                .path
                .replace("{agency}/{dataset}", "nih/flights")
                .replace("{format}", "card.json")
                .replace("/answers/{job}", &format!("/answers/{}", site.answered_query))
                .replace("{file}", "answer.csv")
                .replace("{project}", "ours")
                .replace("{study}", &site.study)
                .replace("{job}/cancel", "runs/cancel")
                .replace("{job}", "over")
                .replace("{*file}", "model-card.json")
                .replace("{secret}", "00");
            for (caller, cookie) in &visitors {
                let expected = match caller {
                    // The query is that of another researcher.
                    Caller::Person(Role::Researcher) if address.starts_with("/answers/") => 409,
                    _ if rule.admits(*caller, public) => 200,
                    Caller::Anonymous => 401,
                    _ => 403,
                };
                let response = site.get(&address, cookie).await;
                assert_eq!(status(&response), expected, "{caller:?}, {address}: {response}");
            }
        }
        let operator = &visitors[1].1;
        assert_eq!(status(&site.get("/anything", operator).await), 404);
        assert_eq!(
            status(&site.get("/anything", "").await),
            401,
            "anonymous users must not learn which pages exist"
        );
    }
}

#[tokio::test]
async fn sign_in_link_is_single_use_and_not_consumed_by_get() {
    let site = Site::start("").await;
    let link = site.link("auditor/joe").await;
    for _ in 0..2 {
        assert!(site.get(&link, "").await.contains("<button type=\"submit\">Sign in</button>"));
    }
    let first = site.send("POST", &link, "", "").await;
    assert!(header(&first, "set-cookie").ends_with("HttpOnly; SameSite=Strict"), "{first}");
    let second = site.send("POST", &link, "", "").await;
    assert!(status(&second) == 403 && second.contains("was used before"), "{second}");
    assert_eq!(header(&second, "set-cookie"), "");
    assert_eq!(status(&site.send("POST", "/enter/00", "", "").await), 403);
    let audit_log = site.store.audit_log().await.unwrap().join("\n");
    assert!(audit_log.contains("link-issued") && audit_log.contains("signed-in"), "{audit_log}");
    let secret = link.rsplit('/').next().unwrap();
    assert!(secret.len() == 64 && !audit_log.contains(secret));
}

#[tokio::test]
async fn revocation_ends_sessions_and_invalidates_links() {
    let site = Site::start("").await;
    let (ada, bob) = (site.sign_in("researcher/ada").await, site.sign_in("researcher/bob").await);
    assert!(site.get("/jobs", &ada).await.contains("Signed in as researcher/ada"));
    let unused_link = site.link("researcher/ada").await;
    let revoked: Member = "researcher/ada".parse().unwrap();
    let refused = RevocationSet { members: [revoked].into(), ..RevocationSet::default() };
    assert!(site.revocations.replace(refused));
    assert_eq!(status(&site.get("/jobs", &ada).await), 401);
    assert_eq!(status(&site.get("/jobs", &bob).await), 200);
    let response = site.send("POST", &unused_link, "", "").await;
    assert!(status(&response) == 403 && response.contains("was revoked"), "{response}");
}

#[tokio::test]
async fn a_form_needs_the_token_of_its_session() {
    let site = Site::start("").await;
    let (ada, eve) = (site.sign_in("researcher/ada").await, site.sign_in("researcher/eve").await);
    let other_sessions_token = format!("token={}", site.token(&eve).await);
    for wrong in [String::new(), "token=".to_owned(), other_sessions_token] {
        let response = site.send("POST", SIGN_OUT_FORM_PATH, &ada, &wrong).await;
        assert!(status(&response) == 403 && response.contains("Nothing was changed"), "{response}");
    }
    assert_eq!(
        status(&site.send("POST", SIGN_OUT_FORM_PATH, "", "").await),
        403,
        "without a session"
    );
    assert_eq!(
        header(&site.get(SIGN_OUT_FORM_PATH, &ada).await, "location"),
        "/",
        "a GET request must not sign the user out"
    );
    assert_eq!(status(&site.get("/jobs", &ada).await), 200);
    assert_eq!(status(&site.post(SIGN_OUT_FORM_PATH, &ada, "").await), 303);
    assert_eq!(status(&site.get("/jobs", &ada).await), 401);
}

#[tokio::test]
async fn untrusted_text_is_html_escaped() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    for path in [
        "/catalogue",
        "/catalogue/nih/flights",
        "/catalogue?words=%3Cscript%3Ealert(1)%3C/script%3E",
    ] {
        let page = site.get(path, &ada).await;
        assert!(page.contains("&lt;script&gt;alert(1)&lt;/script&gt;"), "{path}: {page}");
        assert!(!page.contains("<script"), "{path}: {page}");
    }
    let data = site.get("/data.json", &ada).await;
    assert_eq!(header(&data, "content-type"), "application/json");
    assert!(data.contains("https://x.example:7443"), "{data}");
}

#[tokio::test]
async fn job_and_model_pages_show_the_total_of_all_stages() {
    let site = Site::start("").await;
    let epsilon = content::job_metrics::tests::add_second_stage(&site.store, "second").await;
    let ada = site.sign_in("researcher/ada").await;
    for path in ["/jobs/second", "/models/second"] {
        let page = site.get(path, &ada).await;
        let stated = page.split_once("all stages: epsilon ").expect(&page).1;
        let total: f64 = stated.split(' ').next().unwrap().parse().unwrap();
        assert!((total - 2.0 * epsilon).abs() < 1e-3, "{path}: {total}");
    }
}

#[tokio::test]
async fn job_and_model_pages_show_their_status() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let list = site.get("/jobs", &ada).await;
    let positions =
        ["waits", "runs", "over"].map(|id| list.find(&format!("/jobs/{id}\"")).unwrap());
    assert!(positions.is_sorted(), "the newest first: {list}");
    // The list shows the day, dataset and query, and the search filters by words, dataset, state and submitter.
    // `after=100` skips the first 100 matching jobs.
    let query_link = format!("/jobs/{}\"", site.answered_query);
    for part in ["1970-01-01 00:00", ">flights</span>", &query_link] {
        assert!(list.contains(part), "{part}: {list}");
    }
    assert!(!list.contains("Of all rows: "), "another researcher's query: {list}");
    let joe = site.sign_in("operator/joe").await;
    assert!(site.get("/jobs", &joe).await.contains("Of all rows: "));
    for (search, found) in [
        ("words=all+ROWS", true),
        ("dataset=flights&state=done&by=bob", true),
        ("by=ada", false),
        ("state=failed", false),
        ("after=100", false),
    ] {
        let page = site.get(&format!("/jobs?{search}"), &joe).await;
        assert_eq!((status(&page), page.contains(&query_link)), (200, found), "{search}: {page}");
    }

    assert!(!site.get("/jobs?words=all+ROWS", &ada).await.contains(&query_link));

    let runs = site.get("/jobs/runs", &ada).await;
    assert_eq!(header(&runs, "refresh"), "10; url=?reload=auto");
    // `isle` is one of the job's agencies.
    for part in ["according to the job log", "Privacy budget spent by round", "isle", "?reload=no"]
    {
        assert!(runs.contains(part), "{part}: {runs}");
    }
    assert_eq!(header(&site.get("/jobs/runs?reload=no", &ada).await, "refresh"), "");
    assert_eq!(header(&site.get("/jobs/over", &ada).await, "refresh"), "");
    assert_eq!(status(&site.get("/jobs/none", &ada).await), 404);
    // The warning about features with almost no variance appears whether or not the job evaluates its model.
    let remark = "the values of x1, x2, x3, x4 lie so close together";
    assert!(!runs.contains(remark) && runs.contains("Rows were not checked"), "{runs}");
    publish_zero_variance_sum(&site.store, "runs").await;
    let runs = site.get("/jobs/runs", &ada).await;
    assert!(runs.contains("Model quality") && runs.contains(remark), "{runs}");
    assert!(!runs.contains("held-out records"), "{runs}");

    let over = site.get("/models/over", &ada).await;
    let file = "/models/over/model.safetensors";
    assert!(over.contains("Learn a made-up rule") && over.contains(file), "{over}");
    for page in [&over, &site.get("/jobs/over", &ada).await] {
        let first_part = page.split_once("<h2>Details</h2>").unwrap().0;
        for part in ["quality is unknown", "Download the model", "tributary.load_model("] {
            assert!(first_part.contains(part), "{part}: {page}");
        }
    }
    let auditor = site.sign_in("auditor/joe").await;
    assert!(!site.get("/jobs/over", &auditor).await.contains(file));
    assert!(!site.get("/models/over", &auditor).await.contains(file));
    let model = site.get(file, &ada).await;
    assert!(header(&model, "content-disposition").contains("model.safetensors"));
    let audit_log = site.store.audit_log().await.unwrap();
    assert!(audit_log.last().unwrap().contains("model-released"), "{audit_log:?}");
    let waits = site.get("/models/waits", &ada).await;
    assert!(waits.contains("model cannot be exported"), "{waits}");
    assert_eq!(status(&site.get("/models/waits/model.safetensors", &ada).await), 409);
}

#[tokio::test]
async fn sign_in_links_require_a_configured_portal() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
    let ada: Member = "researcher/ada".parse().unwrap();
    let link = links::issue_link(&store, None, &ada, Duration::from_secs(9), &actor).await;
    assert!(link.unwrap_err().to_string().contains("[portal]"));
}
