//! Answers as charts and pictures.

use super::*;

#[tokio::test]
async fn an_answer_is_drawn_and_each_figure_can_be_taken_as_a_picture() {
    let site = Site::start("").await;
    let sql = "SELECT \"origin / airport\" AS port, COUNT(*) AS \"<n>\" FROM flights GROUP BY 1";
    let place = format!("/answers/{}", scene::answered_to(&site.store, &site.key, sql).await);
    let eve = site.enter("auditor/eve").await;
    let page = site.get(&place, &eve).await;
    let link = format!("href=\"{place}/column-2.svg\">Chart of &lt;n&gt;</a>");
    for part in ["<h3>&lt;n&gt; by port</h3>", "fit wide", "fit narrow", "<details open>", &link] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("<n>") && !page.contains("style="), "{page}");
    let picture = site.get(&format!("{place}/column-2.svg"), &eve).await;
    assert_eq!(header(&picture, "content-type"), "image/svg+xml");
    assert!(header(&picture, "content-disposition").starts_with("attachment"));
    assert!(picture.contains("Dataset flights of 6 agencies, on 2026-12-01."), "{picture}");
    let record = site.store.audit_log().await.unwrap();
    assert!(record.last().unwrap().contains("evidence-given"), "{record:?}");
    for name in ["column-1.svg", "column-0.svg", "column-9.svg", "column-+2.svg", "column-.svg"] {
        assert_eq!(status(&site.get(&format!("{place}/{name}"), &eve).await), 404, "{name}");
    }
    assert_eq!(status(&site.get(&format!("{place}/column-2.svg"), "").await), 401);

    // Without groups there is nothing to compare.
    let whole = site.get(&format!("/answers/{}", site.asked), &eve).await;
    assert!(whole.contains("class=\"tiles\"") && !whole.contains("<svg"), "{whole}");
}
