//! Tests of the notifications page.

use tributary_store::notifications::Notification;

use super::*;

#[tokio::test]
async fn the_page_shows_own_notifications_as_text() {
    let site = Site::start("").await;
    let (bob, eve) = (site.sign_in("researcher/bob").await, site.sign_in("researcher/eve").await);
    let event = site.store.unnotified_events().await.unwrap().remove(0);
    let (member, text) = ("researcher/bob".to_owned(), "refused: <script>no</script>".to_owned());
    site.store
        .notify(&event, Some(&Notification { member, text, ..Default::default() }))
        .await
        .unwrap();
    let page = site.get("/notifications", &bob).await;
    assert!(page.contains("refused: &lt;script&gt;no") && page.contains("sends no mail"), "{page}");
    assert!(site.get("/notifications", &eve).await.contains("no notifications yet"));

    // A mail address is refused, because this aggregator is not configured to send mail.
    let refused = site.post("/notifications", &bob, "address=bob%40example.gov").await;
    assert!(status(&refused) == 400 && refused.contains("ask its operator"), "{refused}");
    assert_eq!(status(&site.post("/notifications", &bob, "wants_mail=false").await), 303);
    assert!(!site.store.mail_setting("researcher/bob").await.unwrap().wants_mail);
}
