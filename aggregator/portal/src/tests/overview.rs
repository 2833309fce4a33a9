//! Tests of the home page for each role, the catalogue's entries, and study suggestions.

use tributary_control_plane::unix_now;
use tributary_store::{Commit, StoredAnswer, StoredWithdrawal};

use super::*;

/// Returns the content under a heading, or an empty string if there is no such heading.
fn section_under<'a>(page: &'a str, heading: &str) -> &'a str {
    let after = page.split(&format!("<h2>{heading}")).nth(1).unwrap_or_default();
    after.split("</section>").next().unwrap()
}

/// Stores an agency's decision on the study of `researcher/ada`, as if the agency had decided `ago` days ago. The
/// decision is valid until `days` days from now.
async fn store_decision(site: &Site, agency: &str, answer: &str, ago: i64, days: i64) {
    let mut hash = [0; 32];
    hex::decode_to_slice(&site.study, &mut hash).unwrap();
    let (at, until) = (unix_now() - ago * 86_400, unix_now() + days * 86_400);
    let answer = StoredAnswer {
        agency: agency.into(),
        answer: answer.into(),
        until,
        at,
        message: String::new(),
    };
    assert!(site.store.put_answer(&hash, &answer).await.unwrap());
}

#[tokio::test]
async fn home_page_shows_open_work_and_recent_changes_for_each_role() {
    let site = Site::start("public_catalogue = true").await;
    store_decision(&site, "nih", "approved", 1, 3).await;
    // This decision is too old to be listed as a recent change.
    store_decision(&site, "cdc", "approved", 40, 300).await;
    store_decision(&site, "va", "refused", 2, 0).await;
    let mut connected = site.store.connected().await.unwrap();
    connected.retain(|one| one.agency != "hud");
    site.store.change_connected("", &connected, None).await.unwrap();
    add_queued_job(&site.store, "broke").await;
    let state = Some((JobState::Failed, SCRIPT.to_owned()));
    site.store.commit("broke", &Commit { state, ..Commit::default() }).await.unwrap();
    let (agency, dataset) = ("doe".to_owned(), "stays".to_owned());
    let withdrawal = StoredWithdrawal { agency, dataset, at: unix_now(), signature: [0; 64] };
    site.store.put_withdrawal(&withdrawal).await.unwrap();
    let home_page = async |who: &str| site.get("/", &site.sign_in(who).await).await;
    let answer = format!("/answers/{}", site.answered_query);

    let ada = home_page("researcher/ada").await;
    for (heading, expected) in [
        ("What needs attention", "Approvals end within 14 days at nih:"),
        ("Running and waiting", "href=\"/jobs/runs\""),
        ("Running and waiting", "href=\"/jobs/waits\""),
        ("Running and waiting", "Waiting for doe, ed, hud; approved by 2 of 6"),
        ("Your latest results", "href=\"/models/over\""),
        ("Your latest results", "&lt;script&gt;alert(1)"),
        ("New in the last", "By nih, on "),
        ("New in the last", "By va, on "),
        ("New in the last", "withdrawn</span> doe/stays"),
    ] {
        assert!(section_under(&ada, heading).contains(expected), "{heading}: {expected}: {ada}");
    }
    for forbidden in [answer.as_str(), "<script", "agencies connected", "locked out", "By cdc"] {
        assert!(!ada.contains(forbidden), "{forbidden}: {ada}");
    }

    let bob = home_page("researcher/bob").await;
    assert!(section_under(&bob, "Your latest results").contains(&answer), "{bob}");
    assert!(
        bob.contains("No jobs or studies of yours") && bob.contains("running or waiting jobs: 2"),
        "{bob}"
    );
    assert!(!bob.contains("Delays by hour") && !bob.contains("needs attention"), "{bob}");

    let (operator, auditor) = (home_page("operator/joe").await, home_page("auditor/eve").await);
    for page in [&operator, &auditor] {
        for expected in [answer.as_str(), "/jobs/runs", "/models/over", "Delays by hour"] {
            assert!(page.contains(expected), "{expected}: {page}");
        }
    }
    let attention = section_under(&operator, "What needs attention");
    assert!(attention.contains("</span> hud<") && !attention.contains("Approvals"), "{operator}");
    assert!(operator.contains("<b>5 of 6</b>") && !auditor.contains("needs attention"));

    let anonymous = site.get("/", "").await;
    assert!(
        anonymous.contains("href=\"/catalogue\"") && !anonymous.contains("/jobs"),
        "{anonymous}"
    );
    assert!(!site.get("/catalogue", "").await.contains("not connected"));
    assert!(
        site.get("/catalogue", &site.sign_in("auditor/eve").await).await.contains("not connected")
    );
}

#[tokio::test]
async fn a_table_that_many_agencies_have_is_one_entry_of_the_catalogue() {
    let site = Site::start("").await;
    let page = site.get("/catalogue?words=minutes", &site.sign_in("researcher/ada").await).await;
    assert_eq!(page.matches("<h2>").count(), 1, "{page}");
    let entry = section_under(&page, "flights");
    for expected in [
        "6 agencies, 1,800 declared records</p>",
        "<dd>dep_delay, origin / airport</dd><dt>matching columns</dt><dd>dep_delay</dd>",
        "href=\"/catalogue/va/flights\"",
        "href=\"/studies/new?dataset=flights\"",
    ] {
        assert!(entry.contains(expected), "{expected}: {entry}");
    }
    assert!(!page.contains("tail_number"), "a hidden column must not be listed");
    let auditor =
        site.get("/catalogue?words=departures+2013", &site.sign_in("auditor/eve").await).await;
    assert!(
        auditor.contains("5 agencies, 1,500 declared records: Departures of 2013"),
        "{auditor}"
    );
    assert!(
        !auditor.contains("Request access") && !auditor.contains("Run a query on"),
        "{auditor}"
    );
}

#[tokio::test]
async fn query_without_a_study_gets_a_study_suggestion() {
    let site = Site::start("").await;
    let (ada, bob) = (site.sign_in("researcher/ada").await, site.sign_in("researcher/bob").await);
    let fields = "sql=SELECT+COUNT(*)+FROM+flights&study=";
    let suggestion = async |cookie: &str, study: &str| {
        let page = site.get(&format!("/ask?{fields}{study}"), cookie).await;
        section_under(&page, "This query names no study").to_owned()
    };
    assert!(suggestion(&bob, "").await.contains("require a study, and you have none"));
    assert!(suggestion(&ada, "").await.contains("No agency has approved your study"));
    for agency in ["nih", "va", "doe", "hud"] {
        store_decision(&site, agency, "approved", 0, 99).await;
    }
    let suggestion_after_approval = suggestion(&ada, "").await;
    assert!(
        suggestion_after_approval.contains(&format!("name=\"study\" value=\"{}\"", site.study)),
        "{suggestion_after_approval}"
    );
    assert_eq!(suggestion(&ada, &site.study).await, "");

    let submitted = site.post("/ask", &ada, fields).await;
    let answer_url = header(&submitted, "location");
    let step = "offering; not yet: va (not-approved)".to_owned();
    let progress = tributary_coordinator::Progress { step, ..Default::default() };
    let deferral_commit = Commit {
        state: Some((JobState::Training, String::new())),
        progress: Some(serde_json::to_string(&progress).unwrap()),
        ..Commit::default()
    };
    site.store.commit(answer_url.trim_start_matches("/answers/"), &deferral_commit).await.unwrap();
    assert!(site.get(answer_url, &ada).await.contains(&format!("/ask?study={}", site.study)));
    assert!(!site.get(answer_url, &bob).await.contains("names no study"));
}
