//! The `tributary node enrol` command, which generates keys locally and exchanges a one-time token for a certificate.

pub(crate) mod external_settings;
pub(super) mod pending;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use clap::Args;
use tributary_daemon::data_dir::restore_marker::is_database_lost;
use tributary_ledger::Entry;
use tributary_messages::warning;
use tributary_process::streams::read_input;
use tributary_secagg::{Identity, VerifyingKey};
use tributary_transport::{
    CertificateRequest, ClientOptions, Enrolment, EnrolmentToken, Invitation, InvitationError,
    Member, OwnCertificate, Proxy, enrol_with_own_certificate, enrol_with_request,
};

use crate::commands::dataset::card::codebook;
use crate::commands::enrol::external_settings::ExternalSettings;
use crate::commands::support::context;
use crate::config::{Config, OwnTls};
use crate::data_dir::DataDir;
use crate::state::audit::{self, Event};
use crate::state::ledger_head::LedgerHeadFile;

/// Create keys, and get a certificate with a one-time token. The private keys never leave this machine.
#[derive(Debug, Args)]
pub struct Enrol {
    /// The node's data directory, which this command creates.
    #[arg(long, env = "TRIBUTARY_NODE_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// The aggregator's address, https://HOST:PORT. Separate several addresses with commas.
    #[arg(long, value_name = "URL")]
    aggregator: String,
    /// File with the one-time token or the invitation from the central team; `-` reads standard input.
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// A certificate chain from the agency's own certificate authority (leaf first, PEM), if the central team has
    /// registered that authority. The aggregator then issues no certificate.
    #[arg(long, value_name = "FILE", requires = "own_key")]
    own_certificate: Option<PathBuf>,
    /// File with the private key of --own-certificate, in PKCS#8 PEM format.
    #[arg(long, value_name = "FILE", requires = "own_certificate")]
    own_key: Option<PathBuf>,
    /// The proxy to connect through, http://[USER:PASSWORD@]HOST:PORT, or `none` to connect directly. If left out, the
    /// environment variables HTTPS_PROXY and NO_PROXY apply.
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// The agency's previous name, under which this directory's budget was kept. Ask the central team to revoke that
    /// name; otherwise spending is split across two budget ledgers.
    #[arg(long, value_name = "AGENCY")]
    formerly: Option<String>,
    /// File with the settings to write to node.toml. It must not set `aggregator`, `agency` or `aggregator_key`, which
    /// this command adds. If the directory is already enrolled, the command needs no token and updates only the
    /// settings and the aggregator's address, so it can run before every start of the daemon.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["own_certificate", "own_key", "proxy"])]
    settings: Option<PathBuf>,
}

impl Enrol {
    /// Returns the options for a direct call of [`Self::enrol`], in which the aggregator issues the certificate.
    pub(super) fn new(data_dir: &Path, aggregator: String, proxy: Option<String>) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            aggregator,
            token_file: PathBuf::new(),
            own_certificate: None,
            own_key: None,
            proxy,
            formerly: None,
            settings: None,
        }
    }

    pub(super) async fn run(mut self) -> anyhow::Result<()> {
        tributary_transport::install_provider();
        let settings = self.settings.as_deref().map(ExternalSettings::read).transpose()?;
        if let Some(settings) = &settings {
            if let Ok(dir) = DataDir::open(&self.data_dir) {
                return settings.replace(&dir, &self.aggregator);
            }
            // Validate the settings before the token is consumed.
            let config = settings.check(&self.aggregator)?;
            self.proxy = config.proxy;
            let in_data_dir = |path| self.data_dir.join(path);
            let own_tls = config
                .tls
                .map(|own_tls| (in_data_dir(own_tls.certificate), in_data_dir(own_tls.key)));
            (self.own_certificate, self.own_key) = own_tls.unzip();
        }
        let text = read_input(&self.token_file, "token")?;
        let token = Invitation::extract_token(&text)?;
        let invited = match Invitation::parse(&text) {
            Ok(invitation) => Some(invitation.codebooks),
            Err(error @ InvitationError::Codebook) => {
                warning!("enrolment", "{error}").emit();
                None
            }
            // The text is a bare token.
            Err(_) => None,
        };
        let path = self.data_dir.clone();
        self.enrol(&token, invited, settings).await?;
        let dir = DataDir::open(&path)?;
        let config = dir.config()?;
        println!(
            "compare these fingerprints with the central team, over a separate channel such as a phone call:"
        );
        println!(
            "  this agency's signing key    {}",
            dir.identity()?.verifying_key().fingerprint()
        );
        println!(
            "  the aggregator's signing key {}",
            VerifyingKey::from_hex(&config.aggregator_key)?.fingerprint()
        );
        let policy = dir.path().join(config.policy);
        if !policy.exists() {
            println!("next: write {} (see `tributary node policy example`)", policy.display());
        }
        Ok(())
    }

    /// Creates the keys and the node's data directory. After an interruption, the call can be repeated with the same
    /// token. The node keeps the codebooks of its invitation, `invited`, or without one those that the aggregator sends.
    pub(super) async fn enrol(
        self,
        token: &EnrolmentToken,
        invited: Option<BTreeMap<String, String>>,
        settings: Option<ExternalSettings>,
    ) -> anyhow::Result<()> {
        tributary_transport::install_provider();
        let dir = DataDir::create(&self.data_dir)?;
        check_owner(&dir, &token.member().to_string(), self.formerly.as_deref()).await?;
        // Reuse an existing signing key, such as the one that an interrupted enrolment left behind.
        let identity = if dir.signing_key_file().exists() {
            dir.identity()?
        } else {
            let identity = Identity::generate()?;
            dir.save_identity(&identity)?;
            identity
        };
        let own_tls = match (self.own_certificate, self.own_key) {
            (Some(certificate), Some(key)) => Some(OwnTls {
                certificate: std::path::absolute(certificate)?,
                key: std::path::absolute(key)?,
            }),
            _ => None,
        };
        let (proxy, aggregator_url) = (self.proxy.as_deref(), &self.aggregator);
        let request = pending::request(&dir, token)?;
        let enrolment =
            redeem_token((aggregator_url, proxy), token, own_tls.as_ref(), &identity, request)
                .await?;
        let aggregator_key = VerifyingKey(enrolment.aggregator_signing_key);
        let (agency, key) = (enrolment.member.to_string(), aggregator_key.to_string());
        let defaults: Config = Config::enrolled([&self.aggregator, &agency, &key]).try_into()?;
        let config = Config { proxy: self.proxy, tls: own_tls, ..defaults };
        dir.save_credentials(&config, &enrolment.credentials)?;
        let storage = dir.storage_for_enrolment().await?;
        let event = Event::Enrolled {
            agency: config.agency.clone(),
            aggregator: config.aggregator.clone(),
            aggregator_key: aggregator_key.fingerprint(),
            signing_key: identity.verifying_key().fingerprint(),
            by: audit::describe_account(),
        };
        context::record_event(&storage, &event).await?;
        storage.close().await;
        codebook::save_received(&dir, &invited.unwrap_or(enrolment.codebooks))?;
        // Write the configuration last, because its presence marks the directory as enrolled.
        if let Some(settings) = &settings {
            settings.save(
                &dir,
                [&config.aggregator, &config.agency, &config.aggregator_key],
                None,
            )?;
        } else {
            let text = toml::to_string(&config)?;
            tributary_files::save(
                &dir.config_file(),
                text.as_bytes(),
                config.has_proxy_password(),
            )?;
        }
        pending::remove(&dir)?;
        println!("enrolled as {}", config.agency);
        println!(
            "a new directory has an empty budget ledger. If {} took part from another directory, add its earlier \
             spending before a job runs: `tributary node budget absorb BOOK.jsonl --key KEY`, with the old ledger's \
             export and its public signing key",
            config.agency
        );
        Ok(())
    }
}

/// Refuses a directory whose budget ledger belongs to another agency. A copy of a data directory that is enrolled under
/// a different agency name would spend the same privacy budget twice.
async fn check_owner(dir: &DataDir, agency: &str, formerly: Option<&str>) -> anyhow::Result<()> {
    // A new directory has no database. One that has lost its database is refused before the token is spent.
    if is_database_lost(&dir.database()) && !LedgerHeadFile::in_dir(dir.path()).path().exists() {
        return Ok(());
    }
    let storage = dir.storage_unchecked().await?;
    let lines = storage.audit_lines_with(&["\"enrolled\""]).await?;
    let entries = storage.ledger_entries().await?;
    storage.close().await;
    let enrolled_agency = |line: &String| {
        let entry: Entry = serde_json::from_str(line).ok()?;
        match Event::from_body(&entry.body).ok()? {
            Event::Enrolled { agency, .. } => Some(agency),
            _ => None,
        }
    };
    let Some(owner) = lines.iter().rev().find_map(enrolled_agency) else { return Ok(()) };
    ensure!(
        owner == agency || entries.is_empty() || formerly == Some(&owner),
        "this directory holds the budget ledger of {owner}, and the token is for {agency}: a copy that takes part \
         under another name would spend the same budget again. Enrol {agency} in a directory of its own. If {owner} \
         was renamed, and is revoked under its earlier name, use --formerly {owner}"
    );
    Ok(())
}

/// Presents the token to the aggregator, through the configured proxy, with a certificate request or the agency's own
/// certificate.
pub(super) async fn redeem_token(
    (aggregator, proxy): (&str, Option<&str>),
    token: &EnrolmentToken,
    own_tls: Option<&OwnTls>,
    identity: &Identity,
    request: CertificateRequest,
) -> anyhow::Result<Enrolment> {
    if let Member::Person(..) = token.member() {
        bail!("this token is for {}, a person: use it with `tributary connect`", token.member());
    }
    let (key, version) = (identity.verifying_key().0, env!("CARGO_PKG_VERSION"));
    let proxy = Proxy::choose(proxy, aggregator, |v| std::env::var(v).ok())?;
    let options = ClientOptions { proxy, ..ClientOptions::default() };
    let enrolment = match own_tls {
        None => {
            enrol_with_request(aggregator, token, request, Some(key), version, &options).await?
        }
        Some(own_tls) => {
            let own_tls = OwnCertificate {
                chain_pem: tributary_files::read_text(&own_tls.certificate)?,
                key_pem: tributary_files::read_secret(&own_tls.key)?,
            };
            enrol_with_own_certificate(aggregator, token, own_tls, key, version, &options).await?
        }
    };
    Ok(enrolment)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget_ledger::{BudgetLedger, BudgetLimit};
    use crate::state::storage::DatasetRow;

    #[tokio::test]
    async fn enrolling_a_ledger_under_another_name_needs_formerly() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        let event = Event::Enrolled {
            agency: "nih".into(),
            aggregator: String::new(),
            aggregator_key: String::new(),
            signing_key: String::new(),
            by: String::new(),
        };
        context::record_event(&storage, &event).await.unwrap();
        let check = |agency, formerly| check_owner(&dir, agency, formerly);
        // Another agency's name is accepted while the budget ledger is empty.
        check("va", None).await.unwrap();
        let limit = BudgetLimit::new(8.0, 1e-5).unwrap();
        let mut ledger = BudgetLedger::replay(&[]).unwrap();
        let at = "2026-01-01T00:00:00Z";
        let entry = ledger.register("d", limit, at, &dir.identity().unwrap()).unwrap();
        let row = DatasetRow {
            name: "d".into(),
            path: "t.csv".into(),
            declared_records: 10,
            content: None,
            source: Default::default(),
        };
        storage.add_dataset(&row, Some(&entry)).await.unwrap();
        check("nih", None).await.unwrap();
        let error = check("va", None).await.unwrap_err().to_string();
        assert!(error.contains("the budget ledger of nih"), "{error}");
        assert!(check("va", Some("doe")).await.is_err());
        check("va", Some("nih")).await.unwrap();
    }
}
