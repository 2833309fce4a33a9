//! The checks of `check-config` beyond configuration and keys: ports, files and permissions. A problem that would
//! prevent the service from starting is an error, and any other is a warning.

use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use tributary_control_plane::config::{Config, SharedSettings};
use tributary_control_plane::data_dir::running;
use tributary_control_plane::data_dir::{DataDir, portal_tls, probe_write_error};
use tributary_control_plane::identity::sign_in::SignIn;
use tributary_control_plane::models::signed_release;
use tributary_control_plane::notices;
use tributary_daemon::data_dir::file_modes::{self, FilePermissions};
use tributary_daemon::{machine, notifications};
use tributary_store::Store;

/// Checks a data directory; returns warnings. Nothing is changed, and no database is migrated.
///
/// # Errors
/// On the first problem that would keep the service from starting.
pub fn check(dir: &DataDir, config: &Config) -> anyhow::Result<Vec<String>> {
    let mut warnings = check_machine(dir, config)?;
    // Only a warning, because the service starts even if the identity provider is unreachable.
    if let Some(Err(why)) =
        SignIn::from_config(config, dir.path())?.map(|section| section.provider.try_provider())
    {
        warnings.push(format!("sign-in through [sign_in] is unavailable: {why}"));
    }
    Ok(warnings)
}

/// Runs the checks of [`check`] except the connection to the single sign-on provider.
pub(super) fn check_machine(dir: &DataDir, config: &Config) -> anyhow::Result<Vec<String>> {
    let (database, uses_sqlite) = (dir.database(), config.store.database.is_none());
    ensure!(
        !uses_sqlite || database.exists(),
        "{} is missing: put the file back, or restore the newest backup with `tributary aggregator backup restore`",
        database.display()
    );
    if let Some(why) = probe_write_error(dir.path()) {
        bail!("{} must be writable by the service: {why}", dir.path().display());
    }
    if uses_sqlite {
        let open_result = OpenOptions::new().read(true).write(true).open(&database);
        open_result
            .with_context(|| format!("{} must be writable by the service", database.display()))?;
    }
    if let Some(portal) = &config.portal {
        portal_tls(dir, portal)?;
    }
    let mut warnings = check_file_permissions(dir)?;
    let key = config.portal.as_ref().and_then(|portal| portal.key.as_ref());
    warnings.extend(key.and_then(|key| file_modes::exposed_key_warning(&dir.path().join(key))));
    warnings.extend(notifications::check(&notices::targets(dir, config)?));
    let mail_problem = notices::mailer(dir, config)?.and_then(|mailer| mailer.check().err());
    warnings.extend(mail_problem.map(|problem| format!("[mail]: {problem}")));
    if let Err(error) = signed_release::key::fingerprint(dir) {
        warnings.push(format!("no signed release can be made: {error:#}"));
    }
    match running::find_service(dir)? {
        Some(service) if service.listen != config.listen => warnings.push(format!(
            "the running service listens on {}: restart it to apply `listen` = {}",
            service.listen, config.listen
        )),
        Some(_) => {}
        None => {
            let portal = config.portal.as_ref().map(|portal| portal.listen);
            let addresses = [
                ("listen", Some(config.listen)),
                ("metrics", config.metrics),
                ("portal.listen", portal),
                (
                    "[cluster]",
                    config
                        .cluster
                        .as_ref()
                        .and_then(|section| section.listen.or(section.address.parse().ok())),
                ),
            ];
            for (key, address) in addresses {
                warnings
                    .extend(address.map(|address| check_port(key, address)).transpose()?.flatten());
            }
        }
    }
    Ok(warnings)
}

/// Checks the database and the object store, that they belong together, and that the settings are compatible with those
/// of the other cluster processes. Returns warnings.
///
/// # Errors
/// If either store is unusable or the settings conflict.
pub async fn check_stores(dir: &DataDir, config: &Config) -> anyhow::Result<Vec<String>> {
    let objects = config.store.object_store(dir.path())?;
    let mut warnings = Vec::new();
    if let Some(server) = config.store.server(dir.path())? {
        let key = dir.identity()?.verifying_key().0;
        let (warning, processes) =
            Store::check_server_and_objects(&server, &key, objects.clone()).await?;
        warnings.extend(warning);
        if let Some(cluster) = &config.cluster {
            let shared = SharedSettings::new(config, dir.path())?;
            if let Some(conflict) = shared.conflict(&cluster.address, &processes) {
                bail!(conflict);
            }
        }
    } else if is_writable(dir) {
        warnings.extend(Store::check_file_objects(&dir.database(), objects.clone()).await?);
    } else {
        // The object store's marker was not checked, so a probe might recreate the folder of an unmounted share.
        return Ok(warnings);
    }
    if let Some(objects) = objects {
        objects.probe().await?;
        let data_dir = dir.path().canonicalize()?;
        if config.cluster.is_some() && Path::new(&objects.location()).starts_with(data_dir) {
            warnings.push(
                "store.objects is inside the data directory: all processes need one shared folder, not separate copies"
                    .to_owned(),
            );
        }
    }
    Ok(warnings)
}

/// Whether the data directory and the database file are writable. [`check`] reports the cause if they are not.
fn is_writable(dir: &DataDir) -> bool {
    probe_write_error(dir.path()).is_none()
        && OpenOptions::new().write(true).open(dir.database()).is_ok()
}

/// Whether another program is listening on `address`.
pub fn is_address_in_use(address: SocketAddr) -> bool {
    machine::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

/// Tests that the service could bind `address`, the value of the setting named `key`. Returns a warning if the
/// operating system user who runs this command lacks permission to bind it.
fn check_port(key: &str, address: SocketAddr) -> anyhow::Result<Option<String>> {
    match machine::bind(address) {
        Ok(_) => Ok(None),
        // The service may have privileges that this command lacks.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(Some(format!(
            "{key}: {address} cannot be tested as this user: {error}; {}",
            machine::listen_advice(&error)
        ))),
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            bail!("{key}: {address}: {error}; stop the other program, or choose another port")
        }
        Err(error) => bail!("{key}: {address}: {error}"),
    }
}

/// Returns warnings about world-writable files and files whose owner differs from the directory's. The service cannot
/// write files that a command created as root.
fn check_file_permissions(dir: &DataDir) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for FilePermissions { path, mode, user, directory_owner: owner } in
        file_modes::list_permissions(dir.path(), &[])?
    {
        let path_text = path.display();
        if mode & 0o002 != 0 {
            warnings.push(format!(
                "{path_text} is world-writable: remove that permission with `chmod o-w`"
            ));
        }
        if user != owner {
            warnings.push(format!(
                "{path_text} belongs to user {user}, but the directory to user {owner}: the service may be unable to \
                 write the file. Run commands as the service's user, and chown the file"
            ));
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a data directory with an empty database, and a configuration that listens on `port`.
    fn directory(port: u16) -> (tempfile::TempDir, DataDir, Config) {
        let folder = tempfile::tempdir().unwrap();
        let dir = DataDir::new_unchecked(folder.path());
        std::fs::write(dir.database(), "").unwrap();
        let text = format!("listen = \"127.0.0.1:{port}\"\nhosts = [\"127.0.0.1\"]\n");
        (folder, dir, Config::parse(&text).unwrap())
    }

    #[tokio::test]
    async fn port_in_use_is_an_error_unless_the_service_holds_it() {
        let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (_folder, dir, config) = directory(other.local_addr().unwrap().port());
        assert!(is_address_in_use(config.listen));
        let error = check(&dir, &config).unwrap_err().to_string();
        assert!(error.contains("listen") && error.contains("the other program"), "{error}");
        let _running = running::ServiceLock::acquire(&dir, config.listen).unwrap();
        assert_eq!(check(&dir, &config).unwrap(), [""; 0]);
    }

    #[tokio::test]
    async fn unwritable_database_does_not_make_the_check_create_the_object_folder() {
        let (folder, dir, mut config) = directory(0);
        config.store.objects = Some("unmounted/objects".into());
        // Not even root can open a folder for writing.
        std::fs::remove_file(dir.database()).unwrap();
        std::fs::create_dir(dir.database()).unwrap();
        check_stores(&dir, &config).await.unwrap();
        assert!(!folder.path().join("unmounted").exists());
    }

    #[tokio::test]
    async fn missing_database_and_world_writable_files_are_reported() {
        let (_folder, dir, config) = directory(0);
        assert_eq!(check(&dir, &config).unwrap(), [""; 0]);
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            let world_writable = std::fs::Permissions::from_mode(0o666);
            std::fs::set_permissions(dir.database(), world_writable).unwrap();
            let warnings = check(&dir, &config).unwrap().join("\n");
            assert!(warnings.contains("aggregator.db is world-writable"), "{warnings}");
        }
        std::fs::remove_file(dir.database()).unwrap();
        let error = check(&dir, &config).unwrap_err().to_string();
        assert!(error.contains("aggregator.db is missing"), "{error}");
    }
}
