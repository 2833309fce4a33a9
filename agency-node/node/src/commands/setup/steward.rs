//! The step of `tributary node setup` that obtains the data steward's name and registers the steward's key.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_messages::say;
use tributary_secagg::{Identity, VerifyingKey};
use zeroize::Zeroizing;

use super::options::Answers;
use crate::approval::steward_key::{KeyFile, MIN_PASSPHRASE_BYTES, StewardKey};
use crate::commands::steward;
use crate::commands::support::context::{CommandContext, Passphrase};
use crate::commands::support::terminal::Terminal;
use crate::consent::check_steward_name;
use crate::data_dir::DataDir;

/// Returns the steward's name from the `--steward` option, or else prompts for it if there is a terminal.
pub(super) fn name(
    answers: &Answers,
    terminal: Option<Terminal>,
) -> anyhow::Result<Option<String>> {
    let validate_name = |name: &str| {
        check_steward_name(name).map_err(anyhow::Error::msg)?;
        Ok(name.to_owned())
    };
    match (&answers.steward, terminal) {
        (Some(name), _) => validate_name(name).map(Some),
        (None, Some(terminal)) => terminal
            .ask("Name of the data steward, who approves studies", "", validate_name)
            .map(Some),
        (None, None) => Ok(None),
    }
}

/// Registers the steward's key, if the user supplies one in the options or at the prompt.
pub(super) async fn register(
    dir: &DataDir,
    name: &str,
    answers: &Answers,
    terminal: Option<Terminal>,
) -> anyhow::Result<()> {
    let key = match (&answers.steward_public, &answers.steward_key, terminal) {
        (Some(public), ..) => {
            VerifyingKey::from_hex(public).context("--steward-public: must be 64 hex digits")?
        }
        (None, Some(path), _) => create_or_load_key(dir, name, path, answers, terminal)?,
        (None, None, Some(terminal)) => {
            say!(
                "{name} can make a key on their own machine with `tributary node steward key {name} --key FILE`. An empty \
                 answer skips this step; you can register a key or a passkey later."
            );
            let question =
                "The steward's public key, or the path of a key file to create on this machine";
            let key =
                terminal.ask(question, "", |answer| match VerifyingKey::from_hex(answer) {
                    _ if answer.is_empty() => Ok(None),
                    Ok(key) => Ok(Some(key)),
                    Err(_) if answer.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
                        bail!("a public key has 64 hex digits")
                    }
                    Err(_) => {
                        create_or_load_key(dir, name, Path::new(answer), answers, Some(terminal))
                            .map(Some)
                    }
                })?;
            let Some(key) = key else { return Ok(()) };
            key
        }
        (None, None, None) => return Ok(()),
    };
    steward::register_steward(&CommandContext::load_quietly(dir).await?, name.to_owned(), key).await
}

/// Creates the key file, or reads the one that an interrupted run has created.
fn create_or_load_key(
    dir: &DataDir,
    name: &str,
    path: &Path,
    answers: &Answers,
    terminal: Option<Terminal>,
) -> anyhow::Result<VerifyingKey> {
    let folder = std::path::absolute(path)?.parent().map(PathBuf::from).unwrap_or_default();
    let folder = folder
        .canonicalize()
        .with_context(|| format!("cannot access the folder of {}", path.display()))?;
    ensure!(
        !folder.starts_with(dir.path().canonicalize()?),
        "{} is in the node's directory, where the daemon could use the steward's key to approve jobs: choose another \
         place",
        path.display()
    );
    if path.exists() {
        let file = KeyFile::inspect(path)?;
        ensure!(
            file.name == name,
            "{} holds the key of {}, not of {name}",
            path.display(),
            file.name
        );
        let passphrase = if file.is_encrypted { passphrase(answers, terminal)? } else { None };
        let key = StewardKey::load(path, passphrase.as_deref().map(String::as_str))?;
        return Ok(key.identity.verifying_key());
    }
    let passphrase = passphrase(answers, terminal)?;
    let key = StewardKey { name: name.to_owned(), identity: Identity::generate()? };
    key.save(path, passphrase.as_deref().map(String::as_str))?;
    let encryption_note = if passphrase.is_some() { "encrypted" } else { "NOT encrypted" };
    println!(
        "{}: the key of {name}, {encryption_note}. Give the file to the steward, and keep no copy",
        path.display()
    );
    Ok(key.identity.verifying_key())
}

fn passphrase(
    answers: &Answers,
    terminal: Option<Terminal>,
) -> anyhow::Result<Option<Zeroizing<String>>> {
    if answers.no_passphrase || answers.passphrase_file.is_some() {
        return Passphrase::from_file(answers.passphrase_file.clone()).read();
    }
    let terminal =
        terminal.context("--steward-key needs --passphrase-file FILE or --no-passphrase")?;
    loop {
        let passphrase = terminal.secret("The steward's passphrase")?;
        if passphrase.len() < MIN_PASSPHRASE_BYTES {
            say!("  the passphrase needs at least {MIN_PASSPHRASE_BYTES} characters");
        } else if passphrase == terminal.secret("Repeat the passphrase")? {
            return Ok(Some(passphrase));
        } else {
            say!("  the passphrases differ");
        }
    }
}
