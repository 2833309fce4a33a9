//! Tests of the operations page: access control and content.

use tributary_control_plane::unix_now;
use tributary_store::access::details::{OPERATOR, PersonDetails};
use tributary_store::{ConnectedAgency, NewCertificate};
use tributary_value::calendar::{SECONDS_PER_DAY, format_utc_date};

use super::*;

/// The section with this heading.
fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let after = page.split(&format!("<h2>{heading}</h2>")).nth(1).expect(page);
    after.split("</section>").next().unwrap()
}

/// Enrols an agency whose certificate was issued `lifetime` days before it expires at `ends_at`.
async fn enrol(store: &Store, agency: &str, seed: u8, ends_at: i64, lifetime: i64) {
    store.put_token(&[seed; 32], agency, i64::MAX).await.unwrap();
    let certificate = NewCertificate {
        member: agency.into(),
        serial: format!("{seed:02x}"),
        key: [seed; 32],
        issuer: "ca".into(),
        renewed_from: None,
        ends_at,
    };
    let key = fixture::key(seed).verifying_key().0;
    store
        .enrol(&[seed; 32], Some(&key), &certificate, ends_at - lifetime * SECONDS_PER_DAY)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn only_operators_see_the_page_or_a_link_to_it() {
    let site = Site::start("public_catalogue = true").await;
    assert_eq!(status(&site.get("/operations", "").await), 401);
    for (member, code) in [("operator/bob", 200), ("researcher/ada", 403), ("auditor/joe", 403)] {
        let cookie = site.sign_in(member).await;
        assert_eq!(status(&site.get("/operations", &cookie).await), code, "{member}");
        assert_eq!(site.get("/", &cookie).await.contains("/operations"), code == 200, "{member}");
    }
}

#[tokio::test]
async fn page_shows_disconnected_agencies_certificate_expiries_software_versions_people_and_projects()
 {
    let site = Site::start("").await;
    let (bob, now) = (site.sign_in("operator/bob").await, unix_now());
    for member in ["operator/bob", "researcher/ada"] {
        site.store.admit_person(member, now).await.unwrap();
    }
    fixtures::projects::create(&site.store, "ours", "").await.unwrap();
    let details = PersonDetails {
        subject: "researcher/ada".into(),
        source: OPERATOR.into(),
        organisation: "<b>Institute".into(),
        ..PersonDetails::default()
    };
    site.store.put_details(&details).await.unwrap();
    let page = site.get("/operations", &bob).await;
    // All six agencies of the fixture are connected.
    assert!(section(&page, "Health").contains("healthy") && page.contains("6 of 6"), "{page}");

    for (agency, seed, days) in [("due", 20, 3), ("soon", 21, 20), ("later", 22, 80)] {
        enrol(&site.store, agency, seed, now + days * SECONDS_PER_DAY + 3600, 90).await;
    }
    // `later` connects with an HTML script as its software version, and `va`, which has no valid certificate in the
    // fixture, disconnects.
    let session = ConnectedAgency { agency: "later".into(), since: 1, software: SCRIPT.into() };
    site.store.change_connected("", &[session], Some(&["va".to_owned()])).await.unwrap();
    let page = site.get("/operations", &bob).await;
    let expires = format_utc_date(now + 3 * SECONDS_PER_DAY + 3600);
    for (heading, parts) in [
        (
            "Health",
            &[
                "no valid certificate</span> va<",
                "not connected</span> due, soon<",
                "renewal due</span> due<",
            ][..],
        ),
        ("Certificates that expire soon", &[&expires, "bad\">3 days", "badge\">20 days"]),
        (
            "Versions",
            &[
                env!("CARGO_PKG_VERSION"),
                "0.1.0 at cdc, doe, ed, hud, nih<",
                "&lt;/script&gt; at later",
            ],
        ),
        ("Agencies", &[">nih<", "connected since 1970-01-01", "flights"]),
        ("People", &["operator/bob", "researcher/ada", "&lt;b&gt;Institute"]),
        ("Projects", &["href=\"/projects/ours\"", "Title of ours", "researcher/ada"]),
    ] {
        for part in parts {
            assert!(section(&page, heading).contains(part), "{part}: {}", section(&page, heading));
        }
    }
    assert!(!section(&page, "Certificates that expire soon").contains("later"));
    assert!(page.contains("6 of 9") && !page.contains("<script"), "{page}");

    let found = site.get("/operations?name=ADA", &bob).await;
    let people = section(&found, "People");
    assert!(people.contains("researcher/ada") && !people.contains("operator/bob"), "{people}");
    assert!(section(&found, "Agencies").contains("None found"));

    // This certificate expires in 29 days, but is not listed, because it is not yet in the last third of its lifetime.
    enrol(&site.store, "fresh", 23, now + 29 * SECONDS_PER_DAY, 30).await;
    let page = site.get("/operations", &bob).await;
    assert!(section(&page, "Agencies").contains("fresh"));
    assert!(!section(&page, "Certificates that expire soon").contains("fresh"));
}
