//! `enrol --settings`: builds `node.toml` from an externally managed settings file, for example from Kubernetes. That
//! file must omit the settings that enrolment determines.
//!
//! The agency's name and the aggregator's pinned signing key never come from that file.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use tributary_messages::warning;
use tributary_secagg::Identity;

use crate::commands::budget::copy::is_same_place;
use crate::config::{Config, ENROLMENT_KEYS};
use crate::data_dir::DataDir;
use crate::state::ledger_copy::{LedgerCopyConfig, SECTION};

/// The settings file that `enrol --settings` names.
pub(crate) struct ExternalSettings {
    path: PathBuf,
    text: String,
}

impl ExternalSettings {
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let text = tributary_files::read_text(path)?;
        // `merge` reports invalid TOML.
        let table: toml::Table = text.parse().unwrap_or_default();
        if let Some(key) = ENROLMENT_KEYS.iter().find(|key| table.contains_key(**key)) {
            bail!(
                "settings {}: `{key}` is set by enrolment: remove it from this file",
                path.display()
            );
        }
        Ok(Self { path: path.to_owned(), text })
    }

    /// Returns the configuration as it will be after enrolment, with placeholders for the agency's name and the
    /// aggregator's signing key.
    pub(crate) fn check(&self, aggregator: &str) -> anyhow::Result<Config> {
        let placeholder_key = Identity::generate()?.verifying_key().to_string();
        Ok(self.merge([aggregator, "", &placeholder_key])?.1)
    }

    /// Writes `node.toml` with these values of the [`ENROLMENT_KEYS`], unless the settings are invalid. The copy in
    /// use, `ledger_copy`, is kept unless the settings name the same place.
    pub(crate) fn save(
        &self,
        dir: &DataDir,
        values: [&str; 3],
        ledger_copy: Option<LedgerCopyConfig>,
    ) -> anyhow::Result<()> {
        let (mut text, config) = self.merge(values)?;
        let is_named = |copy: &LedgerCopyConfig| {
            config.ledger_copy.iter().any(|named| is_same_place(named, copy))
        };
        if let Some(kept) = ledger_copy.filter(|copy| !is_named(copy)) {
            text = tributary_settings::edit::set(
                &text,
                &[SECTION],
                Some(toml::Value::try_from(&kept)?),
            )?;
            println!(
                "the copy of the budget ledger in {} is kept; only `tributary node budget copy` moves or stops it",
                kept.location
            );
            if let Some(named) = &config.ledger_copy {
                warning!(
                    "ledger_copy",
                    "the settings name another copy, {}, which is not used",
                    named.location
                )
                .emit();
            }
        }
        Ok(tributary_files::save(&dir.config_file(), text.as_bytes(), config.has_proxy_password())?)
    }

    /// Rewrites `node.toml` in the data directory of an enrolled node, keeping the agency's name and the aggregator's
    /// signing key. The ledger's copy is kept too, because a restore would trust a copy that had merely stopped.
    pub(crate) fn replace(&self, dir: &DataDir, aggregator: &str) -> anyhow::Result<()> {
        let Config { agency, aggregator_key, ledger_copy, .. } = dir.config()?;
        self.save(dir, [aggregator, &agency, &aggregator_key], ledger_copy)?;
        println!(
            "already enrolled as {agency}; the settings were replaced with those in {}",
            self.path.display()
        );
        Ok(())
    }

    /// Returns the text and parsed form of `node.toml`: the [`ENROLMENT_KEYS`] set to `values`, followed by the
    /// contents of the settings file.
    fn merge(&self, values: [&str; 3]) -> anyhow::Result<(String, Config)> {
        let text = format!("{}{}", toml::to_string(&Config::enrolled(values))?, self.text);
        let config = Config::parse(&text).map_err(anyhow::Error::msg).with_context(|| {
            format!(
                "settings {} (line numbers include three lines that enrolment prepends)",
                self.path.display()
            )
        })?;
        Ok((text, config))
    }
}
