//! Delivery of notifications by mail. Notifications that are pending together are sent in one plain-text message.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS, Mechanism};
use lettre::transport::smtp::client::{
    Certificate, CertificateStore, SmtpConnection, TlsParameters,
};
use lettre::transport::smtp::extension::ClientId;
use lettre::{Address, Message};

use super::config::FollowConfig;
use super::delivery::{Failure, FailureKind, Report};
use super::network::{self, Server, TIMEOUT};
use super::notice::{Notification, Sender, truncate_text};
use super::smtp::{self, RecipientOutcome};
use crate::https::read_certificates;

/// Maximum length of the notification's text within a subject line, in characters.
const MAX_SUBJECT_CHARS: usize = 120;

/// The recipients and SMTP settings of a mail target.
#[derive(Debug, Clone)]
pub(super) struct Mail {
    to: Vec<Mailbox>,
    /// Lines at the end of every message.
    footer: String,
    from: Mailbox,
    server: Server,
    encryption: Encryption,
    account: Option<Account>,
    ca: Option<PathBuf>,
    /// For each partly delivered notification, by `id`, the recipients for whom the SMTP server has accepted or
    /// permanently refused it. A retry skips them, so that one full mailbox neither blocks the other recipients nor
    /// causes duplicates.
    finished_recipients: Arc<Mutex<BTreeMap<String, BTreeSet<Address>>>>,
}

/// How the sender authenticates.
#[derive(Debug, Clone)]
struct Account {
    user: String,
    /// Holds the password or the access token.
    secret_file: PathBuf,
    mechanisms: &'static [Mechanism],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encryption {
    None,
    StartTls,
    Tls,
}

impl Mail {
    pub(super) fn parse(to: &str, config: &FollowConfig, dir: &Path) -> Result<Self, String> {
        config.check_allowed_settings(&[
            "smtp",
            "from",
            "user",
            "password_file",
            "token_file",
            "ca",
        ])?;
        let to = to.split(',').map(parse_mailbox).collect::<Result<_, _>>()?;
        Ok(Self { to, ..Self::without_recipients(config, dir)? })
    }

    pub(super) fn without_recipients(config: &FollowConfig, dir: &Path) -> Result<Self, String> {
        let from = parse_mailbox(
            config.from.as_deref().ok_or("`from` must be set to the sender's mail address")?,
        )?;
        let smtp = config.smtp.as_deref().unwrap_or_default();
        let (encryption, default_port) = match smtp.split_once("://") {
            Some(("smtp+starttls", _)) => (Encryption::StartTls, 587),
            Some(("smtps", _)) => (Encryption::Tls, 465),
            Some(("smtp", _)) => (Encryption::None, 25),
            _ => {
                return Err(
                    "`smtp` must be set to the mail server's URL: smtp+starttls://HOST, smtps://HOST or smtp://HOST".into(),
                );
            }
        };
        let server =
            Server::parse(smtp, default_port).map_err(|problem| format!("smtp: {problem}"))?;
        let secret = match (&config.password_file, &config.token_file) {
            (Some(_), Some(_)) => return Err("set either `password_file` or `token_file`".into()),
            (Some(file), None) => Some((file, DEFAULT_MECHANISMS)),
            (None, Some(file)) => Some((file, [Mechanism::Xoauth2].as_slice())),
            (None, None) => None,
        };
        let account = match (config.user.clone(), secret) {
            (Some(user), Some((file, mechanisms))) => {
                Some(Account { user, secret_file: dir.join(file), mechanisms })
            }
            (None, None) => None,
            _ => {
                return Err(
                    "user and password_file, or user and token_file, must be set together".into()
                );
            }
        };
        if account.is_some() && encryption == Encryption::None && !server.is_loopback() {
            return Err("a password needs smtp+starttls:// or smtps://".into());
        }
        let ca = config.ca.as_ref().map(|ca| dir.join(ca));
        let (to, footer, finished_recipients) = Default::default();
        Ok(Self { to, footer, from, server, encryption, account, ca, finished_recipients })
    }

    /// Returns a copy with the same server and sender, with `to` as its only recipient.
    pub(super) fn addressed_to(&self, to: Address, footer: &str) -> Self {
        let (to, footer) = (vec![Mailbox::new(None, to)], footer.to_owned());
        Self { to, footer, finished_recipients: Arc::default(), ..self.clone() }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if self.encryption != Encryption::None {
            self.tls_parameters()?;
        }
        self.account.as_ref().map(Account::credentials).transpose()?;
        if self.encryption == Encryption::None && !self.server.is_loopback() {
            return Err("the connection is unencrypted: prefer smtp+starttls://".into());
        }
        Ok(())
    }

    pub(super) fn send(
        &self,
        notices: &[Notification],
        sender: &Sender,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let mut finished_recipients =
            self.finished_recipients.lock().unwrap_or_else(PoisonError::into_inner);
        // Recipients get notifications in order, so recipients with the same first undelivered notification share a
        // message.
        let mut groups: BTreeMap<usize, Vec<Address>> = BTreeMap::new();
        for Mailbox { email, .. } in &self.to {
            let is_undelivered = |notice: &Notification| {
                !finished_recipients.get(&notice.id).is_some_and(|to| to.contains(email))
            };
            if let Some(first) = notices.iter().position(is_undelivered) {
                groups.entry(first).or_default().push(email.clone());
            }
        }
        let mut failure = None;
        for (first, recipients) in groups {
            let undelivered = notices.get(first..).unwrap_or_default();
            let outcomes = match self.transmit(undelivered, &recipients, sender) {
                Ok(outcomes) => outcomes,
                Err(Failure { kind, problem }) => {
                    failure.get_or_insert(Failure {
                        kind,
                        problem: format!("{}: {problem}", self.server),
                    });
                    continue;
                }
            };
            for (recipient, outcome) in recipients.iter().zip(outcomes) {
                match outcome {
                    RecipientOutcome::Delivered => {}
                    RecipientOutcome::Refused(reply) => report.refuse(
                        undelivered.len() as u64,
                        format!(
                            "{} refuses {recipient}; check the `to` setting: {reply}",
                            self.server
                        ),
                    ),
                    RecipientOutcome::Deferred(reply) => {
                        let problem = format!("{} defers {recipient}: {reply}", self.server);
                        failure.get_or_insert(problem.into());
                        continue;
                    }
                }
                for notice in undelivered {
                    finished_recipients
                        .entry(notice.id.clone())
                        .or_default()
                        .insert(recipient.clone());
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Discards the delivery state of notifications that will not be sent again.
    pub(super) fn forget(&self, notices: &[Notification]) {
        let mut finished_recipients =
            self.finished_recipients.lock().unwrap_or_else(PoisonError::into_inner);
        for notice in notices {
            finished_recipients.remove(&notice.id);
        }
    }

    /// Sends `notices` as one message over a new connection, and returns the outcome for each recipient.
    fn transmit(
        &self,
        notices: &[Notification],
        recipients: &[Address],
        sender: &Sender,
    ) -> Result<Vec<RecipientOutcome>, Failure> {
        let message = self.message(notices, sender)?.formatted();
        let mut connection = self.connect()?;
        let outcomes = smtp::send(&mut connection, &self.from.email, recipients, &message);
        // `abort` sends QUIT. The reply is ignored, because the outcomes are already known.
        connection.abort();
        let outcomes = outcomes?;
        // If the server refuses every configured recipient, the cause is usually a configuration error, such as a
        // missing relay permission.
        let refusal = |(recipient, outcome): (&Address, &RecipientOutcome)| match outcome {
            RecipientOutcome::Refused(reply) => {
                Some(format!("the server refuses {recipient}: {reply}"))
            }
            _ => None,
        };
        let refusals: Vec<String> = recipients.iter().zip(&outcomes).filter_map(refusal).collect();
        if refusals.len() == self.to.len() {
            return Err(Failure { kind: FailureKind::Ambiguous, problem: refusals.join("; ") });
        }
        Ok(outcomes)
    }

    fn message(&self, notices: &[Notification], sender: &Sender) -> Result<Message, String> {
        let (first, last) =
            notices.first().zip(notices.last()).ok_or("there is no notification")?;
        let more = match notices.len() - 1 {
            0 => String::new(),
            more => format!(" (and {more} more)"),
        };
        // In a subject, `=?` starts an encoded word (RFC 2047) that mail clients decode, and that could hide a line
        // feed. Break that sequence up.
        let text = truncate_text(&first.text, MAX_SUBJECT_CHARS).replace("=?", "= ?");
        let paragraphs =
            notices.iter().map(|one| format!("{} {}\n{}\n\n", one.at, one.kind, one.text));
        let Sender { program, name } = sender;
        let body = format!(
            "{}Sent by {program} at {name}.\n{}",
            paragraphs.collect::<String>(),
            self.footer
        );
        // A stable message ID lets mailboxes suppress duplicates.
        let id = format!("<{}.{}@{}>", last.id, notices.len(), self.from.email.domain());
        let auto_submitted = HeaderName::new_from_ascii_str("Auto-Submitted");
        let message = Message::builder()
            .from(self.from.clone())
            .subject(format!("[Tributary {name}] {text}{more}"))
            .message_id(Some(id))
            .raw_header(HeaderValue::new(auto_submitted, "auto-generated".into()))
            .header(ContentType::TEXT_PLAIN);
        let message = self.to.iter().fold(message, |message, to| message.to(to.clone()));
        message.body(body).map_err(|error| error.to_string())
    }

    /// Opens a connection with the configured encryption and authentication.
    fn connect(&self) -> Result<SmtpConnection, String> {
        let credentials = self.account.as_ref().map(Account::credentials).transpose()?;
        let tls =
            (self.encryption != Encryption::None).then(|| self.tls_parameters()).transpose()?;
        let hello = ClientId::Domain(self.from.email.domain().to_owned());
        let address = (self.server.host.as_str(), self.server.port);
        let implicit_tls = tls.as_ref().filter(|_| self.encryption == Encryption::Tls);
        let mut connection =
            SmtpConnection::connect(address, Some(TIMEOUT), &hello, implicit_tls, None)
                .map_err(|error| error.to_string())?;
        if let Some(tls) = tls.as_ref().filter(|_| self.encryption == Encryption::StartTls) {
            connection.starttls(tls, &hello).map_err(|error| error.to_string())?;
        }
        if let Some((account, credentials)) = self.account.as_ref().zip(credentials) {
            let authenticated = connection.auth(account.mechanisms, &credentials);
            authenticated
                .map_err(|error| format!("authentication of {}: {error}", account.user))?;
        }
        Ok(connection)
    }

    fn tls_parameters(&self) -> Result<TlsParameters, String> {
        let mut builder = TlsParameters::builder(self.server.host.clone());
        if let Some(ca) = &self.ca {
            builder = builder.certificate_store(CertificateStore::None);
            for authority in read_certificates(ca)? {
                let authority = Certificate::from_der(authority.to_vec());
                builder = builder.add_root_certificate(authority.map_err(|e| e.to_string())?);
            }
        }
        builder.build_rustls().map_err(|error| error.to_string())
    }
}

impl Account {
    fn credentials(&self) -> Result<Credentials, String> {
        let secret = network::read_secret_line(&self.secret_file)?;
        Ok(Credentials::new(self.user.clone(), secret.as_str().to_owned()))
    }
}

fn parse_mailbox(text: &str) -> Result<Mailbox, String> {
    text.trim().parse().map_err(|_| format!("{text:?} is not a mail address"))
}
