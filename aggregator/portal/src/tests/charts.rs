//! Tests of the charts of a query's answer, and of downloading them as SVG.

use super::*;

#[tokio::test]
async fn answer_is_charted_and_each_chart_downloads_as_svg() {
    let site = Site::start("").await;
    let sql = "SELECT \"origin / airport\" AS port, COUNT(*) AS \"<n>\" FROM flights GROUP BY 1";
    let answer_url = format!(
        "/answers/{}",
        fixture::store_answer_for_sql(&site.store, &site.key, sql, false).await
    );
    let eve = site.sign_in("auditor/eve").await;
    let page = site.get(&answer_url, &eve).await;
    let link = format!("href=\"{answer_url}/column-2.svg\">Chart of &lt;n&gt;</a>");
    // `fit wide` and `fit narrow` are the CSS classes of the chart's versions for wide and narrow screens.
    for part in ["<h3>&lt;n&gt; by port</h3>", "fit wide", "fit narrow", "<details open>", &link] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("<n>") && !page.contains("style="), "{page}");
    let picture = site.get(&format!("{answer_url}/column-2.svg"), &eve).await;
    assert_eq!(header(&picture, "content-type"), "image/svg+xml");
    assert!(header(&picture, "content-disposition").starts_with("attachment"));
    assert!(picture.contains("Dataset flights of 6 agencies, on 2026-12-01."), "{picture}");
    let audit_log = site.store.audit_log().await.unwrap();
    assert!(audit_log.last().unwrap().contains("evidence-given"), "{audit_log:?}");
    // Columns are numbered from 1, and column 1 is the group key, which has no chart. The other numbers are invalid.
    for name in ["column-1.svg", "column-0.svg", "column-9.svg", "column-+2.svg", "column-.svg"] {
        assert_eq!(status(&site.get(&format!("{answer_url}/{name}"), &eve).await), 404, "{name}");
    }
    assert_eq!(status(&site.get(&format!("{answer_url}/column-2.svg"), "").await), 401);

    // An ungrouped answer is shown as tiles, without a chart.
    let ungrouped = site.get(&format!("/answers/{}", site.answered_query), &eve).await;
    assert!(ungrouped.contains("class=\"tiles\"") && !ungrouped.contains("<svg"), "{ungrouped}");
}
