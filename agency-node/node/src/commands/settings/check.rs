//! The `tributary node check-config` command, which reads everything that `serve` needs and checks the metrics port,
//! files and file modes.
//!
//! A problem that would prevent the daemon from starting is an error, and any other is a warning. Nothing is changed.

use std::path::Path;

use tributary_daemon::data_dir::file_modes::{self, FilePermissions};
use tributary_daemon::{monitoring, notifications};
use tributary_messages::warning;
use tributary_process::shell::quoted;
use tributary_transport::TrustDomain;

use crate::budget_ledger::BudgetLedger;
use crate::commands::status::DatasetState;
use crate::commands::status::daemon::Daemon;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::datasets::records::{Kind, postgres};
use crate::problems::OpenProblems;
use crate::state::storage::DatasetRow;

/// Checks a data directory.
pub(crate) async fn check(dir: &DataDir) -> anyhow::Result<()> {
    let config = dir.config()?;
    let policy = dir.policy(&config)?;
    dir.identity()?;
    dir.credentials(&config)?.check(&TrustDomain::default())?;
    let storage = dir.storage().await?;
    storage.check_audit().await?;
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let states = DatasetState::load_all(&storage, &ledger).await?;
    for warning in states.iter().filter_map(|dataset| dataset.unlisted_warning(&policy.datasets)) {
        warning!("settings_check", "{warning}").emit();
    }
    // Do not read large tables, which could exceed the service manager's start timeout.
    for problem in OpenProblems::load(&storage).await?.problems {
        warning!("settings_check", "{}", problem.to_log_line()).emit();
    }
    for DatasetState { row, .. } in states.into_iter().filter(DatasetState::is_offered) {
        if let Some(problem) = exposed_key(&row) {
            warning!("settings_check", "dataset {}: {problem}", row.name).emit();
        }
    }
    // Problems with the desk (the stewards' web interface) are only warnings, because the daemon can run even if the
    // desk cannot.
    for problem in crate::commands::desk::service::check(dir, &config).await {
        warning!("settings_check", "{problem}").emit();
    }
    let notification_warnings =
        notifications::check(&crate::monitoring::notifications::targets(dir, &config)?);
    file_mode_warnings(dir, &config)?
        .iter()
        .chain(&notification_warnings)
        .for_each(|warning| warning!("settings_check", "{warning}").emit());
    // Test the metrics port only if the daemon is not running, because a running daemon has bound it.
    if let (Some(address), Daemon::Down(_)) = (config.metrics, Daemon::probe(dir)?) {
        monitoring::bind(address).map_err(anyhow::Error::msg)?;
    }
    policy.describe_machine_limit().inspect(|limit| println!("note: {limit}"));
    let file = dir.config_file();
    let trainers = dir.trainers(&config, config.trainer, &policy);
    match trainers.probe_devices(&policy) {
        Ok(probe) => {
            println!("{} is valid; this node trains on {}", file.display(), probe.description);
            probe.unconfined.iter().for_each(|one| println!("warning: {}", one.describe(&policy)));
        }
        Err(problem) if trainers.required_at_start() => anyhow::bail!(problem),
        // The separate trainers are the libtorch and transformers programs.
        Err(problem) => {
            println!(
                "{} is valid; models that need a separate trainer cannot be trained here: {problem}",
                file.display()
            );
        }
    }
    Ok(())
}

/// Returns a warning if other accounts on this machine can read the TLS client key for a dataset's PostgreSQL
/// connection.
fn exposed_key(row: &DatasetRow) -> Option<String> {
    Kind::parse(&row.source.kind).ok().filter(|kind| *kind == Kind::Postgres)?;
    file_modes::exposed_key_warning(&postgres::Config::load(Path::new(&row.path)).ok()?.client_key?)
}

/// Returns warnings about files that other users can modify, or secret files that they can read.
pub(crate) fn file_mode_warnings(dir: &DataDir, config: &Config) -> anyhow::Result<Vec<String>> {
    let policy = dir.path().join(&config.policy);
    let mut warnings = Vec::new();
    for found in file_modes::list_permissions(dir.path(), std::slice::from_ref(&policy))? {
        let FilePermissions { path, mode, user, directory_owner: owner } = found;
        let shown = path.display();
        let (excess_bits, why) = if is_secret(&path, config) {
            (mode & 0o077, "other users may read or change it")
        } else if path == policy {
            (mode & 0o022, "anyone who can write it decides what runs here")
        } else {
            (mode & 0o022, "other users may change it")
        };
        if excess_bits != 0 {
            let fix_command = format!("`chmod {:o} {}`", mode & !excess_bits, quoted(&path));
            warnings.push(format!("{shown} has the mode {mode:o}: {why}. {fix_command}"));
        }
        if user != owner && path.starts_with(dir.path()) {
            warnings.push(format!(
                "{shown} belongs to a different user than {}: the daemon cannot write it. Run commands as the node's \
                 user",
                dir.path().display()
            ));
        }
    }
    Ok(warnings)
}

/// Returns whether a file is secret. The node's database files hold cryptographic keys, as well as values derived from
/// records, and the proxy address in the configuration file may contain a password.
fn is_secret(path: &Path, config: &Config) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.starts_with(crate::state::storage::FILE)
        || (name == crate::config::FILE && config.has_proxy_password())
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[tokio::test]
    async fn loose_file_modes_give_warnings() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        dir.storage().await.unwrap().close().await;
        let policy = dir.path().join("policy.toml");
        std::fs::write(&policy, crate::policy::EXAMPLE).unwrap();
        let set_mode = |path: &Path, mode| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        let config = dir.config().unwrap();
        let warnings = || file_mode_warnings(&dir, &config).unwrap();
        set_mode(&policy, 0o644);
        set_mode(&dir.config_file(), 0o644);
        assert_eq!(warnings(), Vec::<String>::new());
        set_mode(&policy, 0o666);
        let warning_text = warnings().join("\n");
        assert!(warning_text.contains("decides what runs here. `chmod 644 "), "{warning_text}");
        set_mode(&policy, 0o644);
        let database = dir.path().join(crate::state::storage::FILE);
        set_mode(&database, 0o644);
        let warning_text = warnings().join("\n");
        assert!(
            warning_text.contains("node.db has the mode 644") && warning_text.contains("chmod 600"),
            "{warning_text}"
        );
        set_mode(&database, 0o600);
        let config_with_password =
            Config { proxy: Some("http://u:p@proxy:1".into()), ..config.clone() };
        assert!(
            file_mode_warnings(&dir, &config_with_password)
                .unwrap()
                .join("\n")
                .contains("node.toml has the mode 644")
        );
    }

    #[test]
    fn world_readable_postgres_key_gives_a_warning() {
        let dir = tempfile::tempdir().unwrap();
        let (file, key) = (dir.path().join("query.toml"), dir.path().join("client.key"));
        let query = "host = \"db.example\"\ndatabase = \"d\"\nuser = \"u\"\nquery = \"SELECT 1\"\n\
                     client_cert = \"client.pem\"\nclient_key = \"client.key\"\n";
        std::fs::write(&file, query).unwrap();
        tributary_files::save(&key, b"key", true).unwrap();
        let source = crate::state::storage::Source {
            kind: "postgres".into(),
            mapping: None,
            ..Default::default()
        };
        let path = file.to_str().unwrap().to_owned();
        let row = DatasetRow { name: "d".into(), path, declared_records: 1, content: None, source };
        assert_eq!(exposed_key(&row), None);
        std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert!(exposed_key(&row).unwrap().contains("client.key is a secret but its mode is 644"));
    }
}
