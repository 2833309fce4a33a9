//! Tests of requesting, viewing and closing studies in the portal.

use tributary_catalogue::Study;
use tributary_store::StoredAnswer;

use super::*;

/// Fields of a form as a browser sends them; spaces are written as plus signs.
const FORM: &str = "title=Delays+by+day&purpose=Find+out%0D%0Amore.&dataset=flights&agencies=&research=general\
                    &disease=&commercial=no&ethics=&operations=query&epsilon=0.5&until=2999-01-01";

#[tokio::test]
async fn a_study_requested_through_the_form_is_stored_and_listed() {
    let site = Site::start("").await;
    let bob = site.sign_in("researcher/bob").await;
    let dataset = site.get("/catalogue/nih/flights", &bob).await;
    assert!(dataset.contains("You have no study yet") && dataset.contains("/ask?sql=SELECT"));
    let form = site.get("/studies/new?dataset=flights", &bob).await;
    for part in [
        "name=\"dataset\" value=\"flights\"",
        "name=\"columns\" value=\"dep_delay\">",
        "name=\"agencies\" value=\"va\">",
        "tracing a gap between groups to named agencies",
    ] {
        // The card hides the column `tail_number`.
        assert!(form.contains(part) && !form.contains("tail_number"), "{part}: {form}");
    }
    assert!(site.get("/studies/new", &bob).await.contains(">flights (6 agencies)</option>"));

    let sent = site.post("/studies/new", &bob, FORM).await;
    assert!(status(&sent) == 200 && sent.contains("request goes to cdc, doe, ed, hud, nih, va"));
    let mut stored = site.store.studies().await.unwrap().into_iter();
    let stored = stored.find(|one| one.submitter == "researcher/bob").unwrap();
    let study = Study::from_canonical(&stored.text).unwrap();
    assert_eq!((study.title.as_str(), study.epsilon), ("Delays by day", 0.5));
    assert_eq!(
        (study.purpose.as_str(), study.asked.by.as_str()),
        ("Find out more.", "researcher/bob")
    );

    let address = format!("/studies/{}", hex::encode(stored.hash));
    let list = site.get("/studies", &bob).await;
    assert!(
        list.contains(&address) && !list.contains(&site.study),
        "only the user's own studies: {list}"
    );
    let page = site.get(&address, &bob).await;
    for part in ["Delays by day", "no answer yet", "No job has used this study yet"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(site.get("/catalogue/nih/flights", &bob).await.contains(&address));
    let auditor = site.sign_in("auditor/joe").await;
    assert!(!site.get("/studies", &auditor).await.contains("/studies/new"));
}

#[tokio::test]
async fn invalid_study_shows_field_errors_and_keeps_the_input() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let before = site.store.study_changes().await.unwrap();
    let wrong = FORM
        .replace("Delays+by+day", "%22%3E%3Cscript%3E")
        .replace("epsilon=0.5", "epsilon=much")
        .replace("2999", "2001");
    let page = site.post("/studies/new", &ada, &wrong).await;
    assert_eq!(status(&page), 400, "{page}");
    for part in [
        "value=\"&quot;&gt;&lt;script&gt;\"",
        "value=\"much\"",
        "Error: must be above 0 and at most 100.",
        "Error: is in the past.",
        "<a href=\"#epsilon\">Maximum epsilon</a>",
        "value=\"query\" checked",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("<script"), "{page}");
    let unknown = FORM.replace("dataset=flights", "dataset=flight");
    let page = site.post("/studies/new", &ada, &unknown).await;
    assert!(page.contains("no agency has flight; did you mean flights?"), "{page}");
    assert_eq!(site.store.study_changes().await.unwrap(), before);
}

/// If the study were not preselected, the query would wait for a separate approval from data stewards who have already
/// approved the study.
#[tokio::test]
async fn covering_study_is_preselected_until_it_is_closed() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let mut hash = [0; 32];
    hex::decode_to_slice(&site.study, &mut hash).unwrap();
    for agency in ["nih", "va", "doe", "hud"] {
        let answer = StoredAnswer {
            agency: agency.into(),
            answer: "approved".into(),
            until: 4_000_000_000,
            at: 1,
            message: String::new(),
        };
        assert!(site.store.put_answer(&hash, &answer).await.unwrap());
    }
    let sql = "/ask?sql=SELECT+COUNT(*)+AS+n+FROM+flights+WHERE+dep_delay+%3E+3";
    let is_chosen = |page: &str, value: &str| page.contains(&format!("value=\"{value}\" checked"));
    // `study=any` lets the portal choose a study that covers the query, and an empty `study=` selects none. Four of the
    // six agencies have approved the study.
    assert!(is_chosen(&site.get("/ask", &ada).await, "any"));
    for address in [sql.to_owned(), format!("{sql}&study=any")] {
        let page = site.get(&address, &ada).await;
        assert!(
            is_chosen(&page, &site.study) && page.contains("Run query at 4 agencies"),
            "{page}"
        );
    }
    let none = site.get(&format!("{sql}&study="), &ada).await;
    assert!(is_chosen(&none, "") && none.contains("Run query at 6 agencies"), "{none}");
    let bob = site.sign_in("researcher/bob").await;
    assert!(site.get(sql, &bob).await.contains("Run query at 6 agencies"));

    let close_url = format!("/studies/{}/close", site.study);
    assert_eq!(status(&site.get(&close_url, &bob).await), 404);
    assert!(site.get(&close_url, &ada).await.contains("Leave it open"));
    assert_eq!(status(&site.post(&close_url, &bob, "").await), 404);
    assert_eq!(status(&site.post(&close_url, &ada, "").await), 303);
    let page = site.get(&format!("/studies/{}", site.study), &ada).await;
    assert!(page.contains("closed on ") && !page.contains("Close this study"), "{page}");
    assert!(site.get(sql, &ada).await.contains("Run query at 6 agencies"));
}
