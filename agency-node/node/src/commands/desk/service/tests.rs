//! Tests of what a steward can do in the desk service (the stewards' web interface) with and without a passkey. These
//! tests create the stewards' browser sessions without an identity provider; the end-to-end tests sign in through a
//! real identity provider.

use axum::http::HeaderMap;
use axum::http::header::SET_COOKIE;

use super::*;
use crate::commands::desk::DeskServer;
use crate::commands::desk::tests::{DeskClient, check_accessibility, header, load_context, status};
use crate::commands::requests::decide::record_refusal;
use crate::commands::steward::{add_passkey, remove_passkey};
use crate::consent::Verdict;
use crate::fixtures::authenticator::Authenticator;
use crate::fixtures::steward::{node_with_pending_job, offer};
use crate::state::audit;

const ADDRESS: &str = "https://desk.example.gov";

const SECTION: &str = r#"
[desk]
listen = "127.0.0.1:0"
address = "https://desk.example.gov"
stewards = { jane = "subject-of-jane", joe = "subject-of-joe" }
sign_in = { issuer = "https://login.example.gov", client = "desk" }
"#;

/// Starts a service, and signs a steward in.
async fn signed_in(dir: &DataDir, name: &str) -> DeskClient {
    if dir.config().unwrap().desk.is_none() {
        let settings = std::fs::read_to_string(dir.config_file()).unwrap();
        std::fs::write(dir.config_file(), settings + SECTION).unwrap();
    }
    let server =
        DeskServer::bind_service(dir.clone(), &dir.config().unwrap().desk.unwrap()).await.unwrap();
    let (name, subject) = (name.to_owned(), format!("subject-of-{name}"));
    let steward = Steward {
        name,
        subject,
        email: String::new(),
        since: 0,
        ceremonies: Ceremonies::default(),
        unlocked_by: Mutex::default(),
    };
    let answer = server
        .desk
        .sessions
        .sign_in(&HeaderMap::new(), Some(Arc::new(steward)), web::redirect_home())
        .unwrap();
    let cookie =
        answer.headers()[SET_COOKIE].to_str().unwrap().split(';').next().unwrap().to_owned();
    let (host, socket) = (server.desk.host.clone(), server.listener.local_addr().unwrap());
    tokio::spawn(server.serve());
    DeskClient { host, socket, link: String::new(), cookie }
}

fn challenge_in(page: &str) -> [u8; 32] {
    let rest = page.split("name=\"challenge\" value=\"").nth(1);
    assert!(rest.is_some(), "{page}");
    hex::decode(&rest.unwrap()[..64]).unwrap().try_into().unwrap()
}

/// Creates a passkey at the desk. The passkey stays pending until the node's operator registers it.
async fn create_passkey(site: &DeskClient) -> Authenticator {
    let (challenge, authenticator) =
        (challenge_in(&site.get("/passkey").await), Authenticator::new(ADDRESS));
    let data = authenticator.data("webauthn.create", &challenge);
    let (challenge, client_data) = (hex::encode(challenge), hex::encode(data.client_data));
    let fields = [
        ("challenge", challenge.as_str()),
        ("client_data", &client_data),
        ("authenticator_data", &data.authenticator_data),
        ("credential_id", &authenticator.passkey.credential_id),
        ("public_key", &authenticator.passkey.public_key),
        // -7 is the COSE identifier of ES256.
        ("algorithm", "-7"),
    ];
    let page = site.form("/confirm", &fields).await;
    assert!(page.contains(&authenticator.passkey.fingerprint()), "{page}");
    authenticator
}

async fn register_janes_passkey(dir: &DataDir, site: &DeskClient) -> Authenticator {
    let janes_authenticator = create_passkey(site).await;
    add_passkey(&load_context(dir).await, "jane", &janes_authenticator.passkey.fingerprint())
        .await
        .unwrap();
    janes_authenticator
}

/// Signs the WebAuthn challenge on a page and submits the response.
async fn confirm(site: &DeskClient, page: &str, authenticator: &Authenticator) -> String {
    let challenge = challenge_in(page);
    let (data, signature) = authenticator.sign(&challenge);
    let (challenge, client_data) = (hex::encode(challenge), hex::encode(data.client_data));
    let fields = [
        ("challenge", challenge.as_str()),
        ("client_data", &client_data),
        ("authenticator_data", &data.authenticator_data),
        ("signature", &signature),
    ];
    site.form("/confirm", &fields).await
}

async fn ask_to_approve(site: &DeskClient, dir: &DataDir, hash: &str) -> String {
    let version = load_context(dir).await.version("d").unwrap();
    let fields = [("what", "approve"), ("valid", "30d"), ("version", version.as_str())];
    site.form(&format!("/requests/{hash}"), &fields).await
}

async fn is_granted(dir: &DataDir, job: &str) -> bool {
    let context = load_context(dir).await;
    let job = context.parse_job(&context.request(job).await.unwrap()).unwrap();
    matches!(context.verdict(&job, &context.consent), Verdict::Granted(_))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_approves_nothing_without_the_passkey_that_the_operator_has_registered() {
    let (_root, dir, job) = node_with_pending_job().await;
    let (jane, impostor) = (signed_in(&dir, "jane").await, signed_in(&dir, "jane").await);
    let (janes_authenticator, impostors_authenticator) =
        (create_passkey(&jane).await, create_passkey(&impostor).await);
    let page = jane.get("/passkey").await;
    assert!(
        !page.contains(&impostors_authenticator.passkey.fingerprint()),
        "jane must not see the impostor's fingerprint, which she might report as her own"
    );
    assert_eq!(status(&ask_to_approve(&impostor, &dir, &job).await), 403);
    add_passkey(&load_context(&dir).await, "jane", "0000").await.unwrap_err();
    add_passkey(&load_context(&dir).await, "joe", &janes_authenticator.passkey.fingerprint())
        .await
        .unwrap_err();
    add_passkey(&load_context(&dir).await, "jane", &janes_authenticator.passkey.fingerprint())
        .await
        .unwrap();

    let page = ask_to_approve(&impostor, &dir, &job).await;
    assert!(
        confirm(&impostor, &page, &impostors_authenticator)
            .await
            .contains("not that of the registered passkey")
    );
    assert!(!is_granted(&dir, &job).await);
    let page = ask_to_approve(&jane, &dir, &job).await;
    check_accessibility(&page, "confirmation");
    assert!(header(&page, "content-security-policy").contains("script-src 'self';"));
    assert_eq!(
        status(&confirm(&impostor, &page, &janes_authenticator).await),
        403,
        "a challenge is valid only in its own session"
    );
    assert!(confirm(&jane, &page, &janes_authenticator).await.contains("jane approved"));
    assert!(is_granted(&dir, &job).await);
    let lines = load_context(&dir).await.storage.audit_lines().await.unwrap();
    assert!(lines.last().unwrap().contains("authenticator_data"));
    audit::verify_log(&lines, &dir.identity().unwrap().verifying_key(), None).unwrap();

    let fields = [("what", "take-back"), ("take_back_reason", "too early")];
    assert_eq!(status(&jane.form(&format!("/requests/{job}"), &fields).await), 200);
    assert!(confirm(&jane, &page, &janes_authenticator).await.contains("already completed"));
    assert!(!is_granted(&dir, &job).await);

    confirm(&jane, &ask_to_approve(&jane, &dir, &job).await, &janes_authenticator).await;
    assert!(is_granted(&dir, &job).await);
    remove_passkey(&load_context(&dir).await, "jane").await.unwrap();
    assert_eq!(load_context(&dir).await.consent.approvals_of(&job).count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_or_dataset_change_before_passkey_confirmation_blocks_the_approval() {
    let (root, dir, job) = node_with_pending_job().await;
    let (study, jane) = (offer(&dir, |_| {}).await, signed_in(&dir, "jane").await);
    let janes_authenticator = register_janes_passkey(&dir, &jane).await;
    let page = ask_to_approve(&jane, &dir, &study).await;
    record_refusal(&load_context(&dir).await, &study, "not now", false).await.unwrap();
    assert!(
        confirm(&jane, &page, &janes_authenticator).await.contains("Since this page was opened")
    );
    let page = ask_to_approve(&jane, &dir, &job).await;
    std::fs::write(root.path().join("t.csv"), format!("{}\n", crate::fixtures::TABLE)).unwrap();
    assert!(confirm(&jane, &page, &janes_authenticator).await.contains("has changed"));
    assert!(load_context(&dir).await.consent.approvals.values().all(|all| all.is_empty()));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_datasets_steward_sees_facts_about_its_records_after_a_passkey_unlock() {
    let (_root, dir, job) = node_with_pending_job().await;
    // The largest x in the table is 9.
    let mut cards = crate::fixtures::queries::card("x = { number = { min = 0, max = 9 } }");
    let canonical = cards.remove("d").unwrap();
    let card = tributary_catalogue::DatasetCard::from_canonical(&canonical);
    let text = card.unwrap().to_toml().unwrap();
    dir.storage().await.unwrap().publish_card("d", 1, &canonical).await.unwrap();
    // Returns whether the pages show each of five facts that can only come from reading the dataset.
    let revealed = async |site: &DeskClient| {
        let preview = site.form("/cards/d", &[("what", "look"), ("text", &text)]).await;
        let request = site.get(&format!("/requests/{job}")).await;
        assert_eq!(status(&request), 200);
        [
            preview.contains("the smallest or largest value in your records"),
            request.contains("current rows"),
            request.contains("The table has 4 rows"),
            site.get("/datasets").await.contains("out of bounds"),
            site.get("/cards/d").await.contains("out of bounds"),
        ]
    };
    let (jane, impostor) = (signed_in(&dir, "jane").await, signed_in(&dir, "jane").await);
    assert_eq!(revealed(&jane).await, [false; 5]);
    let (impostors_authenticator, janes_authenticator) =
        (create_passkey(&impostor).await, register_janes_passkey(&dir, &jane).await);
    let page =
        confirm(&jane, &jane.get("/unlock?next=//example.org").await, &janes_authenticator).await;
    assert!(page.contains("<a href=\"/\">Continue"), "{page}");
    assert_eq!(revealed(&jane).await, [true; 5]);

    let page =
        confirm(&impostor, &impostor.get(unlock::PAGE).await, &impostors_authenticator).await;
    assert_eq!((status(&page), revealed(&impostor).await), (403, [false; 5]));

    // The policy does not list joe as a steward of this dataset.
    let joe = signed_in(&dir, "joe").await;
    let joes_authenticator = create_passkey(&joe).await;
    add_passkey(&load_context(&dir).await, "joe", &joes_authenticator.passkey.fingerprint())
        .await
        .unwrap();
    let page = confirm(&joe, &joe.get(unlock::PAGE).await, &joes_authenticator).await;
    assert_eq!((status(&page), revealed(&joe).await), (200, [false; 5]));

    // Replacing the passkey that unlocked the session locks the session again.
    remove_passkey(&load_context(&dir).await, "jane").await.unwrap();
    register_janes_passkey(&dir, &jane).await;
    assert_eq!(revealed(&jane).await, [false; 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_card_changes_only_with_the_passkey() {
    let (_root, dir, _) = node_with_pending_job().await;
    let card = crate::fixtures::queries::card("x = { about = \"a number\" }").remove("d").unwrap();
    load_context(&dir).await.storage.publish_card("d", 1, &card).await.unwrap();
    let jane = signed_in(&dir, "jane").await;
    let withdraw = async || jane.form("/cards/d", &[("what", "withdraw")]).await;
    assert!(withdraw().await.contains("A sign-in alone is not enough"));
    let text = tributary_catalogue::DatasetCard::from_canonical(&card).unwrap().to_toml().unwrap();
    let fields = [("what", "publish"), ("text", &*text.replace("a number", "another"))]
        .map(|(name, value)| (name, value.to_owned()));
    let publish = async || {
        jane.form("/cards/d", &fields.each_ref().map(|(name, value)| (*name, value.as_str()))).await
    };
    assert!(publish().await.contains("A sign-in alone is not enough"));
    let janes_authenticator = register_janes_passkey(&dir, &jane).await;
    confirm(&jane, &jane.get(unlock::PAGE).await, &janes_authenticator).await;
    assert_eq!(status(&confirm(&jane, &publish().await, &Authenticator::new(ADDRESS)).await), 403);
    assert_eq!(load_context(&dir).await.cards["d"], card);
    let stale = withdraw().await;
    assert_eq!(status(&confirm(&jane, &publish().await, &janes_authenticator).await), 200);
    assert!(load_context(&dir).await.cards["d"].contains("another"));
    assert!(confirm(&jane, &stale, &janes_authenticator).await.contains("has changed since"));
    confirm(&jane, &withdraw().await, &janes_authenticator).await;
    assert!(load_context(&dir).await.cards.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn steward_can_deny_only_for_own_datasets_and_loses_access_when_unlisted() {
    let (_root, dir, job) = node_with_pending_job().await;
    let (jane, joe) = (signed_in(&dir, "jane").await, signed_in(&dir, "joe").await);
    let path = format!("/requests/{job}");
    let deny = |message| [("what", "deny"), ("reason", "internal"), ("message", message)];
    assert_eq!(status(&joe.form(&path, &deny("")).await), 403);
    assert!(jane.get(&path).await.contains("This text LEAVES the agency"));
    // A message for the requester may have at most 200 characters.
    let long = "é".repeat(201);
    assert_eq!(status(&jane.form(&path, &deny(&long)).await), 403);
    assert_eq!(status(&jane.form(&path, &deny("Ask\n<b>later</b>")).await), 200);
    assert_eq!(load_context(&dir).await.consent.refusal_message(&job), "Ask <b>later</b>");
    assert!(jane.get(&path).await.contains("Ask &lt;b&gt;later"));

    // The service rejects a request for another host, and has no route for a local desk's one-time link.
    assert_eq!(status(&jane.send("GET", "login.example.gov", "/", "").await), 421);
    assert_eq!(status(&jane.send("POST", &jane.host, "/enter/00", "").await), 404);
    let settings = std::fs::read_to_string(dir.config_file()).unwrap();
    std::fs::write(dir.config_file(), settings.replace("subject-of-jane", "a successor")).unwrap();
    let page = jane.get(&path).await;
    assert!(status(&page) == 401 && page.contains(&format!("/sign-in?next={path}")), "{page}");
    assert_eq!(status(&joe.get(&path).await), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_shown_only_after_a_passkey_unlock_and_follows_the_table() {
    let (root, dir, job) = crate::fixtures::steward::node_with_pending_text_job().await;
    let load = async |site: &DeskClient| loop {
        let page = site.get(&format!("/requests/{job}")).await;
        if !page.contains("are being read") {
            break page;
        }
    };
    let (jane, impostor) = (signed_in(&dir, "jane").await, signed_in(&dir, "jane").await);
    let authenticator = register_janes_passkey(&dir, &jane).await;
    confirm(&jane, &jane.get(unlock::PAGE).await, &authenticator).await;
    let (unlocked, locked) = (load(&jane).await, load(&impostor).await);
    for part in ["&lt;b&gt;gull", "tokens fit", "these figures stay at this node"] {
        assert!(unlocked.contains(part) && !locked.contains(part), "{part}: {unlocked}");
    }
    std::fs::write(root.path().join("t.csv"), "text\nA kestrel\n").unwrap();
    assert!(load(&jane).await.contains("kestrel"));
    let audit = load_context(&dir).await.storage.audit_lines().await.unwrap().concat();
    assert!(!audit.contains("kestrel"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_counts_of_an_open_problem_are_shown_only_after_a_passkey_unlock() {
    let (root, dir, job) = node_with_pending_job().await;
    std::fs::write(root.path().join("t.csv"), "x,y\n".to_owned() + &"1,0\n".repeat(12)).unwrap();
    let (jane, impostor) = (signed_in(&dir, "jane").await, signed_in(&dir, "jane").await);
    let authenticator = register_janes_passkey(&dir, &jane).await;
    confirm(&jane, &jane.get(unlock::PAGE).await, &authenticator).await;
    for path in ["/", "/datasets", &format!("/requests/{job}")] {
        let (unlocked, locked) = (jane.get(path).await, impostor.get(path).await);
        assert!(unlocked.contains("12 rows, and 10 are declared"), "{path}: {unlocked}");
        assert!(locked.contains("excess_rows") && !locked.contains("12 rows"), "{path}: {locked}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_study_shows_a_record_only_after_a_passkey_unlock() {
    let (_root, dir, study) = crate::fixtures::steward::node_with_text_study().await;
    let path = format!("/requests/{study}");
    let (jane, impostor) = (signed_in(&dir, "jane").await, signed_in(&dir, "jane").await);
    let authenticator = register_janes_passkey(&dir, &jane).await;
    confirm(&jane, &jane.get(unlock::PAGE).await, &authenticator).await;
    let mut unlocked = jane.get(&path).await;
    while unlocked.contains("are being read") {
        unlocked = jane.get(&path).await;
    }
    let locked = impostor.get(&path).await;
    for part in ["&lt;b&gt;gull", "has 20 characters"] {
        assert!(unlocked.contains(part) && !locked.contains(part), "{part}: {unlocked}");
    }
    assert!(
        locked.contains("unlock the checks") && locked.contains("100 rounds per job"),
        "{locked}"
    );
}
