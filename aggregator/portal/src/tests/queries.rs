//! Tests of queries from the form to the answer, and of access to answers.

use tributary_job::{AttemptKind, Summands};
use tributary_sql::show;
use tributary_store::Commit;

use super::fixture::SQL;
use super::*;
use crate::fixtures::catalogue::card_in_seconds;
use crate::pages::queries::ask::form_url;

const COUNT: &str = "SELECT COUNT(*) AS n FROM flights WHERE dep_delay > 15";

/// Returns the URL-encoded body of a query form that contains `sql`.
fn fields(sql: &str) -> String {
    form_url(sql).split_once('?').unwrap().1.to_owned()
}

#[tokio::test]
async fn query_preview_shows_the_cost_and_submission_is_idempotent() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let before = site.store.jobs().await.unwrap().len();
    let preview = site.get(&form_url(COUNT), &ada).await;
    for part in [
        "Cost to each agency: ",
        "Expected accuracy",
        "Run query at 6 agencies</button>",
        "name=\"sql\" value=\"SELECT COUNT(*) AS n FROM flights WHERE dep_delay &gt; 15\"",
    ] {
        assert!(preview.contains(part), "{part}: {preview}");
    }
    assert_eq!(site.store.jobs().await.unwrap().len(), before, "a preview must not create a job");

    let submitted = site.post("/ask", &ada, &fields(COUNT)).await;
    let answer_url = header(&submitted, "location").to_owned();
    assert!(status(&submitted) == 303 && answer_url.starts_with("/answers/query-"), "{submitted}");
    let twice = site.post("/ask", &ada, &fields(COUNT)).await;
    assert_eq!(
        header(&twice, "location"),
        answer_url,
        "a double submission must create only one job"
    );
    assert_eq!(site.store.jobs().await.unwrap().len(), before + 1);
    let pending_page = site.get(&answer_url, &ada).await;
    assert!(pending_page.contains("No answer yet"), "{pending_page}");
    assert_eq!(header(&pending_page, "refresh"), "1; url=?reload=auto");
    assert!(site.get(&form_url(COUNT), &ada).await.contains("submitted already"));
}

#[tokio::test]
async fn refused_query_can_be_repeated_without_the_refusing_agency() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let submitted = site.post("/ask", &ada, &fields(COUNT)).await;
    let first = header(&submitted, "location").to_owned();
    let reason = "va refuses the job: policy-operation: operation query".to_owned();
    let refused = Commit { state: Some((JobState::Failed, reason)), ..Commit::default() };
    site.store.commit(first.trim_start_matches("/answers/"), &refused).await.unwrap();
    let page = site.get(&first, &ada).await;
    assert!(
        page.contains("va: it refuses (policy-operation")
            && page.contains("Run at the other agencies")
    );
    assert_eq!(header(&page, "refresh"), "", "the page of a failed query must not refresh");
    let again = format!("{first}/again");
    let preview = site.get(&again, &ada).await;
    assert!(
        preview.contains("Run query at 5 agencies") && preview.contains(">va: it refuses"),
        "{preview}"
    );
    let submitted = site.post(&again, &ada, "").await;
    let second = header(&submitted, "location").trim_start_matches("/answers/").to_owned();
    let job = site.store.job(&second).await.unwrap().unwrap();
    assert!(!job.specification.contains("\"va\"") && job.specification.contains("\"nih\""));
    assert_eq!(job.submitter, "researcher/ada");
}

#[tokio::test]
async fn validation_errors_appear_beside_their_fields() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let page = site.get(&form_url("SELECT AVG(dep_delya) FROM flights"), &ada).await;
    let marked = "SELECT AVG(<mark>dep_delya</mark>) FROM flights";
    for part in [marked, "line 1, column 12: there is no column dep_delya"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    let evil = format!("SELECT {SCRIPT} FROM flights");
    for page in
        [site.get(&form_url(&evil), &ada).await, site.post("/ask", &ada, &fields(&evil)).await]
    {
        assert!(page.contains("SELECT &lt;script&gt;alert(1)&lt;/script&gt; FROM"), "{page}");
        assert!(!page.contains("<script"), "{page}");
    }
    for (extra_fields, expected) in [
        ("&noise=0", "from 0.1 to 1e6"),
        ("&within=much", "a number of rows above 0"),
        ("&within=20&noise=5", "fill in only one of the two fields"),
        ("&study=0000", "no study 0000"),
    ] {
        let page = site.get(&(form_url(COUNT) + extra_fields), &ada).await;
        assert!(
            page.contains(expected) && !page.contains("Run query at 6 agencies"),
            "{expected}: {page}"
        );
    }
    let wrong = site.post("/ask", &ada, "sql=SELECT").await;
    assert_eq!(status(&wrong), 400, "{wrong}");
}

#[tokio::test]
async fn a_withheld_answer_has_no_figure_and_no_download() {
    let site = Site::start("").await;
    let bob = site.sign_in("researcher/bob").await;
    let job = fixture::store_answer_for_sql(&site.store, &site.key, COUNT, true).await;
    let page = site.get(&format!("/answers/{job}"), &bob).await;
    assert!(page.contains("is withheld") && page.contains("--show-withheld"), "{page}");
    assert!(!page.contains("<table") && !page.contains("answer.csv"), "{page}");
    assert_eq!(status(&site.get(&format!("/answers/{job}/answer.csv"), &bob).await), 409);
}

#[tokio::test]
async fn an_answer_goes_only_to_its_submitter_operators_and_auditors() {
    let site = Site::start("").await;
    let job = site.store.job(&site.answered_query).await.unwrap().unwrap();
    let planned = tributary_job::Job::from_canonical(&job.manifest.unwrap()).unwrap();
    let sum = site.store.sum(&site.answered_query, 0).await.unwrap().unwrap();
    let summands = Summands::new(AttemptKind::Tolerant, 6);
    let answer = planned.answer(&sum, summands).unwrap();
    let cells = show::cells(&answer);
    assert!(!cells.rows.is_empty(), "the answer must have rows");
    let answer_url = format!("/answers/{}", site.answered_query);
    let ada = site.sign_in("researcher/ada").await;
    for path in [answer_url.clone(), format!("{answer_url}/answer.csv")] {
        let page = site.get(&path, &ada).await;
        assert!(status(&page) == 409 && page.contains("go only to researcher/bob"), "{page}");
    }
    assert!(!site.get(&form_url(SQL), &ada).await.contains(&answer_url));
    for (who, may_submit) in
        [("researcher/bob", true), ("operator/joe", true), ("auditor/eve", false)]
    {
        let cookie = site.sign_in(who).await;
        let page = site.get(&answer_url, &cookie).await;
        assert_eq!((status(&page), header(&page, "refresh")), (200, ""), "{page}");
        for cell in cells.rows.iter().flatten() {
            assert!(page.contains(&format!(">{cell}</td>")), "{cell}: {page}");
        }
        assert!(page.contains("6 agencies, on 2026-12-01. Cost to each agency: "), "{page}");
        assert_eq!(page.contains("Run again"), may_submit, "{who}");
        let csv = site.get(&format!("{answer_url}/answer.csv"), &cookie).await;
        assert!(csv.ends_with(&show::csv(&answer)), "{csv}");
        assert!(header(&csv, "content-disposition").contains(&site.answered_query));
        assert_eq!(status(&site.get(&format!("{answer_url}/answer.exe"), &cookie).await), 404);
    }
    assert_eq!(
        status(&site.get("/answers/over", &ada).await),
        404,
        "a training job has no answer page"
    );
    let audit_log = site.store.audit_log().await.unwrap();
    assert!(audit_log.last().unwrap().contains("evidence-given"), "{audit_log:?}");

    // Entering the same query again links to the stored answer. "Run again" instead creates a new job, which has the same
    // privacy cost as the first.
    let bob = site.sign_in("researcher/bob").await;
    let known = site.get(&form_url(SQL), &bob).await;
    assert!(
        known.contains("which costs nothing, may be outdated") && known.contains(&answer_url),
        "{known}"
    );
    let repeated = site.post(&format!("{answer_url}/again"), &bob, "").await;
    let new = header(&repeated, "location");
    assert!(new.starts_with("/answers/query-") && new != answer_url, "{repeated}");
}

#[tokio::test]
async fn preview_and_answer_warn_of_mixed_measurement_units() {
    let site = Site::start("").await;
    let bob = site.sign_in("researcher/bob").await;
    let answer_url = format!("/answers/{}", site.answered_query);
    // The warning lists the column's unit by agency: seconds (`s`) at cdc, and minutes (`min`) at the others.
    let warning = "cards it is s at cdc; min at doe, ed, hud, nih, va";
    assert!(!site.get(&answer_url, &bob).await.contains(warning));
    fixture::offer(&site.store, "cdc", card_in_seconds(&fixture::key(2), "cdc")).await;
    let file = format!("{answer_url}/answer.json");
    for path in [&form_url(COUNT), &answer_url, &file] {
        let page = site.get(path, &bob).await;
        assert!(page.contains(warning), "{path}: {page}");
    }
}

#[tokio::test]
async fn invalid_evidence_gives_no_answer() {
    let site = Site::start("").await;
    let bob = site.sign_in("researcher/bob").await;
    let malformed_log_entry =
        Commit { log_entries: vec![(4, "{}".to_owned())], ..Commit::default() };
    site.store.commit(&site.answered_query, &malformed_log_entry).await.unwrap();
    let page = site.get(&format!("/answers/{}", site.answered_query), &bob).await;
    assert!(status(&page) == 409 && page.contains("NOT VERIFIED: rounds.jsonl: "), "{page}");
}

#[tokio::test]
async fn the_form_offers_datasets_columns_and_agencies() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    assert!(site.get("/ask", &ada).await.contains(">flights (6 agencies)</option>"));
    let form = site.get("/ask?dataset=flights", &ada).await;
    for part in [">dep_delay</td>", "FROM flights", "name=\"agencies\" value=\"va\">"] {
        assert!(form.contains(part) && !form.contains("tail_number"), "{part}: {form}");
    }
    let ticked =
        ["cdc", "doe", "ed", "hud", "nih"].map(|name| format!("&agencies={name}")).concat();
    let preview = site.get(&format!("/ask?sql=SELECT+COUNT(*)+FROM+flights{ticked}"), &ada).await;
    for part in ["Run query at 5 agencies", "value=\"nih\" checked", "value=\"cdc,doe,ed,hud,nih\""]
    {
        assert!(preview.contains(part), "{part}: {preview}");
    }
}

#[tokio::test]
async fn periods_that_cannot_be_used_are_refused_in_both_forms() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    for form in [
        "/ask?sql=SELECT+COUNT(*)+FROM+flights",
        "/train?dataset=flights&target=dep_delay&columns=origin&epsilon=",
    ] {
        for (periods, problem) in
            [("2026", "has not divided the dataset"), ("soon", "is not a period")]
        {
            let page = site.get(&format!("{form}&periods={periods}"), &ada).await;
            assert!(page.contains(problem) && page.contains("name=\"periods\""), "{page}");
        }
    }
}
