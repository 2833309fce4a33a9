//! The `tributary node renew` command, which renews the node's certificate, and `fingerprint`, which prints signing key
//! fingerprints.

use std::path::PathBuf;

use anyhow::{bail, ensure};
use clap::Args;
use tributary_arguments::Output;
use tributary_process::streams::read_input;
use tributary_secagg::VerifyingKey;
use tributary_transport::pki::certificate;
use tributary_transport::{CertificateRequest, ClientOptions, Invitation, renew};

use super::DataDirArg;
use super::enrol::redeem_token;
use crate::config::Config;
use crate::data_dir::DataDir;

/// Renew the certificate now. The node authenticates with its current certificate, or with a one-time token if you give
/// --token-file. The signing key, budget ledger and datasets are unchanged. Stop the daemon first.
#[derive(Debug, Args)]
pub struct Renew {
    #[command(flatten)]
    dir: DataDirArg,
    /// File with a one-time token or an invitation from the central team, for a certificate that has expired or was
    /// revoked; `-` reads standard input.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl Renew {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        tributary_transport::install_provider();
        let dir = self.dir.open()?;
        let _lock = dir.lock("renew")?;
        let config = dir.config()?;
        match self.token_file {
            Some(file) => renew_with_token(&dir, &config, &read_input(&file, "token")?).await?,
            None => renew_with_certificate(&dir, &config).await?,
        }
        let expiry = dir.credentials(&config)?.not_after()?;
        println!(
            "the certificate of {} is valid until {}",
            config.agency,
            certificate::utc(expiry)
        );
        Ok(())
    }
}

async fn renew_with_certificate(dir: &DataDir, config: &Config) -> anyhow::Result<()> {
    if config.tls.is_some() {
        bail!(
            "the certificate comes from the agency's own certificate authority ([tls] in node.toml): have that authority \
             renew it, and overwrite the old certificate file; the daemon detects the change"
        );
    }
    let credentials = dir.credentials(config)?;
    let options = ClientOptions::for_endpoint(&config.aggregator, config.proxy.as_deref())?;
    let channel = tributary_transport::connect(&config.aggregator, &credentials, &options).await?;
    renew::renew(channel, &credentials, &options).await?.save(dir.path())?;
    Ok(())
}

async fn renew_with_token(dir: &DataDir, config: &Config, token: &str) -> anyhow::Result<()> {
    let token = Invitation::extract_token(token)?;
    let expected = config.agency.parse()?;
    ensure!(
        *token.member() == expected,
        "the token is for {}, but this node belongs to {}",
        token.member(),
        config.agency
    );
    let identity = dir.identity()?;
    let own_tls = config.tls.as_ref().map(|own_tls| crate::config::OwnTls {
        certificate: dir.path().join(&own_tls.certificate),
        key: dir.path().join(&own_tls.key),
    });
    let enrolment = redeem_token(
        (&config.aggregator, config.proxy.as_deref()),
        &token,
        own_tls.as_ref(),
        &identity,
        CertificateRequest::generate()?,
    )
    .await?;
    let key = VerifyingKey(enrolment.aggregator_signing_key);
    ensure!(
        key == VerifyingKey::from_hex(&config.aggregator_key)?,
        "the aggregator presents a signing key ({}) that differs from the one that is pinned here; nothing was \
         changed. Ask the central team by telephone whether the aggregator's key has changed",
        key.fingerprint()
    );
    dir.save_credentials(config, &enrolment.credentials)
}

/// Prints the signing key fingerprints of this node and the aggregator, in the form that `tributary aggregator node
/// list` and `status` use.
pub(super) fn print_fingerprints(dir: &DataDir, output: Output) -> anyhow::Result<()> {
    let config = dir.config()?;
    let node_fingerprint = dir.identity()?.verifying_key().fingerprint();
    let aggregator_fingerprint = VerifyingKey::from_hex(&config.aggregator_key)?.fingerprint();
    if output.is_json() {
        return super::support::io::print_json(&serde_json::json!({
            "agency": config.agency, "fingerprint": node_fingerprint.to_string(),
            "aggregator_fingerprint": aggregator_fingerprint.to_string(),
        }));
    }
    println!("{:<24} {node_fingerprint}", config.agency);
    println!("{:<24} {aggregator_fingerprint}", "the aggregator");
    Ok(())
}
