//! Tests of the idle timeout and the notice of use.

use tributary_control_plane::identity::sign_in::Secret;
use tributary_control_plane::unix_now;
use tributary_store::access::sessions::StoredSession;

use super::*;

fn stored_hash(cookie: &str) -> [u8; 32] {
    Secret::new(cookie.split_once('=').unwrap().1).hash("session")
}

impl Site {
    /// Returns the seconds until a session ends without further activity.
    async fn seconds_left(&self, cookie: &str) -> i64 {
        self.store.session(&stored_hash(cookie), 0).await.unwrap().unwrap().ends_at - unix_now()
    }

    /// Lets time pass for a session, until it has this many seconds left.
    async fn leave_idle(&self, cookie: &str, seconds_left: i64) {
        self.store.move_session_end(&stored_hash(cookie), unix_now() + seconds_left).await.unwrap();
    }

    /// Stores a session with this secret that ends in `seconds`, and returns its cookie.
    async fn stored_session(&self, secret: &str, seconds: i64) -> String {
        let (cookie, since) = (format!("tributary-portal={secret}"), unix_now());
        let member = "researcher/ada".to_owned();
        let session =
            StoredSession { member, since, ends_at: since + seconds, is_single_sign_on: false };
        self.store.put_session(&stored_hash(&cookie), &session).await.unwrap();
        cookie
    }
}

#[tokio::test]
async fn only_a_users_own_requests_postpone_the_idle_timeout() {
    let site = Site::start("idle_minutes = 15").await;
    let ada = site.sign_in("researcher/ada").await;
    assert!((840..=900).contains(&site.seconds_left(&ada).await));
    site.leave_idle(&ada, 100).await;
    let reload = header(&site.get("/jobs/runs?reload=auto", &ada).await, "refresh").to_owned();
    assert!(reload.ends_with("url=?reload=auto"), "{reload}");
    for path in ["/style.css", "/favicon.ico"] {
        site.get(path, &ada).await;
    }
    assert!(site.seconds_left(&ada).await <= 100);
    assert_eq!(status(&site.get("/jobs", &ada).await), 200);
    assert!((840..=900).contains(&site.seconds_left(&ada).await));

    let token = site.token(&ada).await;
    site.leave_idle(&ada, 0).await;
    let page = site.get("/jobs", &ada).await;
    assert!(status(&page) == 401 && page.contains("15 minutes without activity"), "{page}");
    let cancel = site.send("POST", "/jobs/runs/cancel", &ada, &format!("token={token}")).await;
    assert_eq!(status(&cancel), 401);
}

#[tokio::test]
async fn activity_never_extends_a_sessions_lifetime_and_older_sessions_stay_valid() {
    let site = Site::start("").await;
    let latest_end = unix_now() + 300;
    let ending = site.stored_session(&format!("ab.{latest_end}"), 100).await;
    assert_eq!(status(&site.get("/jobs", &ending).await), 200);
    assert!((240..=300).contains(&site.seconds_left(&ending).await));
    let altered = format!("tributary-portal=ab.{}", latest_end + 3600);
    assert_eq!(status(&site.get("/jobs", &altered).await), 401);

    let of_older_release = site.stored_session("cd", 7200).await;
    assert_eq!(status(&site.get("/jobs", &of_older_release).await), 200);
    assert!((7140..=7200).contains(&site.seconds_left(&of_older_release).await));
}

#[tokio::test]
async fn nothing_is_shown_or_changed_until_the_user_agrees_to_the_notice() {
    let site = Site::start(&format!("notice = \"Monitored. {SCRIPT}\"")).await;
    let ada = site.sign_in("researcher/ada").await;
    for path in ["/", "/jobs", "/data.json", "/models/over/model.safetensors"] {
        let page = site.get(path, &ada).await;
        assert!(status(&page) == 403 && page.contains("Monitored. &lt;script&gt;"), "{page}");
    }
    assert_eq!(status(&site.post("/jobs/runs/cancel", &ada, "").await), 403);
    assert_eq!(site.store.job("runs").await.unwrap().unwrap().state, JobState::Training);
    assert_eq!(header(&site.send("POST", NOTICE_PATH, &ada, "next=/").await, "set-cookie"), "");

    let agreed = site.post(NOTICE_PATH, &ada, "next=/jobs").await;
    assert_eq!(header(&agreed, "location"), "/jobs");
    let receipt = header(&agreed, "set-cookie").split(';').next().unwrap();
    assert_eq!(status(&site.get("/jobs", &format!("{ada}; {receipt}")).await), 200);
    let again = site.sign_in("researcher/ada").await;
    assert_eq!(status(&site.get("/jobs", &format!("{again}; {receipt}")).await), 403);
    assert_eq!(status(&site.post(SIGN_OUT_FORM_PATH, &again, "").await), 303);
}

#[test]
fn invalid_session_settings_are_refused_by_name() {
    for line in ["idle_minutes = 0", "idle_minutes = 481", "notice = \" \""] {
        let text = format!(
            "listen = \"127.0.0.1:7443\"\nhosts = [\"x.example\"]\n[portal]\nlisten = \"127.0.0.1:8443\"\n{line}"
        );
        let (error, name) = (Config::parse(&text).unwrap_err(), line.split(' ').next().unwrap());
        assert!(error.contains(&format!("portal.{name}: must")), "{error}");
    }
}
