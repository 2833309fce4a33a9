//! Tests of notification recipients, with a mock SMTP server written from RFC 5321.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use tributary_catalogue::card_digest;
use tributary_coordinator::Progress;
use tributary_daemon::notifications::Sender;
use tributary_secagg::Identity;
use tributary_store::{Commit, JobState, Offer, SignedCard, StoredAnswer};
use tributary_wire::Text;
use tributary_wire::control::{MailChange, ProjectChange};
use tributary_wire::reasons::PauseReason;

use super::*;
use crate::fixtures::catalogue::{published_card, store_with_agency};
use crate::fixtures::fairness::JOB;
use crate::fixtures::projects::{ADA, EVE, actor, apply_change, create};
use crate::fixtures::studies::FILE;

/// The messages that the mock server has received, and its error reply to `RCPT` commands, if any.
#[derive(Default)]
struct Mailbox {
    messages: Vec<String>,
    refusal: Option<&'static str>,
}

struct Fixture {
    _dir: tempfile::TempDir,
    store: Store,
    /// The signing key of the agency `nih`.
    key: Identity,
    config: Config,
    mailbox: Arc<Mutex<Mailbox>>,
}

fn serve(listener: &TcpListener, mailbox: &Mutex<Mailbox>) {
    for mut stream in listener.incoming().flatten() {
        let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok);
        let mut reply = |text: &str| _ = stream.write_all(format!("{text}\r\n").as_bytes());
        reply("220 mock");
        while let Some(line) = lines.next() {
            match line.get(..4) {
                Some("RCPT") => reply(mailbox.lock().unwrap().refusal.unwrap_or("250 ok")),
                Some("DATA") => {
                    reply("354 go on");
                    let message: Vec<String> =
                        lines.by_ref().take_while(|line| line != ".").collect();
                    // Undoes the soft line breaks of quoted-printable.
                    mailbox.lock().unwrap().messages.push(message.join("\n").replace("=\n", ""));
                    reply("250 ok");
                }
                _ => reply("250 ok"),
            }
        }
    }
}

impl Fixture {
    async fn new() -> Self {
        let key = Identity::generate().unwrap();
        let (dir, store) = store_with_agency(&key).await;
        let offer = |dataset: &str| Offer { dataset: dataset.into(), records: 300, card: None };
        store.put_offers("nih", &["flights", "toy"].map(offer)).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let settings = format!(
            "listen = '127.0.0.1:7443'\nhosts = ['here']\n[mail]\nsmtp = 'smtp://{}'\nfrom = 't@example.gov'\n",
            listener.local_addr().unwrap()
        );
        let mailbox = Arc::<Mutex<Mailbox>>::default();
        let received = mailbox.clone();
        std::thread::spawn(move || serve(&listener, &received));
        Self { _dir: dir, store, key, config: Config::parse(&settings).unwrap(), mailbox }
    }

    /// Runs one pass of notification collection and of mail delivery, and returns the emails that the mock server has
    /// newly received.
    async fn deliver_mail(&self) -> Vec<String> {
        collector::collect(&self.store, &self.config).await.unwrap();
        let sender = Sender { program: "test", name: "here".into() };
        let mailer = Mailer::new(self.config.mail.as_ref().unwrap(), "".as_ref(), sender).unwrap();
        Delivery::new(&self.store, &self.config, mailer).send_due().await.unwrap();
        std::mem::take(&mut self.mailbox.lock().unwrap().messages)
    }

    async fn change(&self, member: &str, mail_change: MailChange) -> Result<(), String> {
        change(&self.store, true, member, mail_change).await.map_err(|error| error.to_string())
    }

    /// Enters an email address for a user, and returns the change that confirms it with the mailed code.
    async fn give_address(&self, member: &str, address: &str) -> MailChange {
        let address = Some(Text::clipped(address));
        self.change(member, MailChange { address, ..Default::default() }).await.unwrap();
        let mail = self.deliver_mail().await.concat();
        let code = mail.split_once("notifications confirm ").unwrap().1.lines().next();
        MailChange { code: code.map(Text::clipped), ..Default::default() }
    }

    async fn set_confirmed_address(&self, member: &str, address: &str) {
        self.change(member, self.give_address(member, address).await).await.unwrap();
    }

    async fn fail_job(&self, id: &str, member: &str, project: Option<&str>, reason: &str) {
        if let Some(project) = project {
            self.store.put_in_project(id, project).await.unwrap();
        }
        self.store.submit(id, "toy", "", member, 1, None).await.unwrap();
        let state = Some((JobState::Failed, reason.to_owned()));
        self.store.commit(id, &Commit { state, ..Commit::default() }).await.unwrap();
    }

    async fn inbox_texts(&self, member: &str) -> Vec<String> {
        let items = inbox(&self.store, true, member).await.unwrap().notifications;
        items.into_iter().map(|item| item.text).collect()
    }
}

#[tokio::test]
async fn mail_goes_only_to_a_confirmed_address_and_not_after_opting_out() {
    let fixture = Fixture::new().await;
    let confirmation = fixture.give_address(ADA, "ada@example.gov").await;
    fixture.fail_job("first", ADA, None, "no luck").await;
    assert_eq!(fixture.deliver_mail().await, [""; 0]);
    assert!(fixture.change(EVE, confirmation.clone()).await.unwrap_err().contains("wrong"));
    fixture.change(ADA, confirmation.clone()).await.unwrap();
    assert!(fixture.change(ADA, confirmation).await.is_err(), "a code works once");

    fixture.fail_job("second", ADA, None, "no luck").await;
    fixture.mailbox.lock().unwrap().refusal = Some("450 try later");
    assert_eq!(fixture.deliver_mail().await, [""; 0]);
    fixture.mailbox.lock().unwrap().refusal = None;
    let mail = fixture.deliver_mail().await.concat();
    assert!(
        mail.contains("To: ada@example.gov") && mail.contains("second has failed: no luck"),
        "{mail}"
    );
    assert!(!mail.contains("first") && fixture.deliver_mail().await.is_empty(), "{mail}");

    fixture
        .change(ADA, MailChange { wants_mail: Some(false), ..Default::default() })
        .await
        .unwrap();
    fixture.fail_job("third", ADA, None, "no luck").await;
    assert_eq!(fixture.deliver_mail().await, [""; 0]);
    // Ada's notification list at the aggregator has all three failures, including the two that were not mailed.
    assert_eq!(
        (fixture.inbox_texts(ADA).await.len(), fixture.inbox_texts(EVE).await.len()),
        (3, 0)
    );
}

#[tokio::test]
async fn stewards_reason_is_mailed_without_header_or_link_injection() {
    let fixture = Fixture::new().await;
    fixture.set_confirmed_address(ADA, "ada@example.gov").await;
    let study =
        crate::submission::request_study(&fixture.store, FILE, ADA, &actor()).await.unwrap();
    let message = "No\r\nBcc: eve@example.gov =?utf-8?q?=0A?= https://evil.example".to_owned();
    for (answer, expected_mail_count) in [("waits", 0), ("refused", 1)] {
        let (agency, answer, message) = ("nih".to_owned(), answer.to_owned(), message.clone());
        let answer = StoredAnswer { agency, answer, until: 0, at: 5, message };
        fixture.store.put_answer(&study.hash.0, &answer).await.unwrap();
        let delivered = fixture.deliver_mail().await;
        assert_eq!(delivered.len(), expected_mail_count);
        for mail in delivered {
            assert!(mail.contains("Bcc: eve@") && mail.contains("https[:]//evil"), "{mail}");
            assert!(!mail.lines().any(|line| line.starts_with("Bcc")), "{mail}");
        }
    }
    assert!(fixture.inbox_texts(ADA).await.concat().contains("at nih: refused"));
}

#[tokio::test]
async fn removed_member_gets_no_notifications_about_the_project() {
    let fixture = Fixture::new().await;
    fixture.set_confirmed_address(ADA, "ada@example.gov").await;
    create(&fixture.store, "delays", "").await.unwrap();
    fixture.fail_job("secret-1", ADA, Some("delays"), "no luck").await;
    fixture.fail_job("outside", EVE, None, "it waited for secret-1").await;
    // The notification is created, but not yet mailed when Ada is removed from the project.
    collector::collect(&fixture.store, &fixture.config).await.unwrap();
    assert_eq!(fixture.inbox_texts(ADA).await, ["Your job secret-1 has failed: no luck"]);
    assert_eq!(
        fixture.inbox_texts(EVE).await,
        ["Your job outside has failed: it waited for (name hidden)"]
    );
    let (project, remove) = (Text::clipped("delays"), vec![Text::clipped(ADA)]);
    apply_change(&fixture.store, ProjectChange::Members { project, add: Vec::new(), remove })
        .await
        .unwrap();
    fixture.fail_job("secret-2", ADA, Some("delays"), "no luck").await;
    assert_eq!(fixture.deliver_mail().await, [""; 0]);
    assert_eq!(fixture.inbox_texts(ADA).await, [""; 0]);
    assert!(fixture.store.members_with_mail_due().await.unwrap().is_empty());
}

#[tokio::test]
async fn contact_of_the_awaited_agency_is_mailed_once_without_the_jobs_name() {
    let fixture = Fixture::new().await;
    let store = &fixture.store;
    let (text, signature) = published_card(&fixture.key, "nih", "toy");
    let hash = card_digest(&text).0;
    let offer = Offer { dataset: "toy".into(), records: 300, card: Some(hash) };
    store.put_offers("nih", &[offer]).await.unwrap();
    let card = SignedCard { text: String::from_utf8(text).unwrap(), signature };
    assert!(store.put_card("nih", "toy", &hash, &card).await.unwrap());
    for (id, awaited, expected_mail_count) in [("secret-1", "va", 0), ("secret-2", "nih", 1)] {
        let agencies = vec![awaited.to_owned()];
        let progress = Progress {
            pause: Some(PauseReason::TooFewAgencies { agencies: agencies.clone() }),
            held_since: Some(5),
            missing: agencies,
            rounds: 9,
            ..Progress::default()
        };
        let commit = Commit {
            state: Some((JobState::Training, String::new())),
            progress: Some(serde_json::to_string(&progress).unwrap()),
            ..Commit::default()
        };
        store.submit(id, "toy", JOB, ADA, 1, None).await.unwrap();
        store.commit(id, &commit).await.unwrap();
        // The second pass stands for a restart.
        for expected_mail_count in [expected_mail_count, 0] {
            holds::collect(store, &fixture.config, &mut BTreeSet::new()).await.unwrap();
            let delivered = fixture.deliver_mail().await;
            assert_eq!(delivered.len(), expected_mail_count, "{delivered:?}");
            for mail in delivered {
                assert!(
                    mail.contains("To: data@nih.example") && !mail.contains("secret"),
                    "{mail}"
                );
                assert!(mail.replace('\n', " ").contains("nih to connect"), "{mail}");
            }
        }
    }
    assert_eq!(fixture.inbox_texts(ADA).await.len(), 2);
}
