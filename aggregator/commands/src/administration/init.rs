//! The `tributary aggregator init` command, which creates a data directory.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, bail, ensure};
use clap::Args;
use tributary_control_plane::config::{ClusterConfig, Config};
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::identity::authorities;
use tributary_control_plane::identity::key_bundle::KeyBundle;
use tributary_process::shell::quoted;
use tributary_secagg::Identity;
use tributary_transport::client::address;

/// Create a data directory: certificate authority, signing key, configuration.
#[derive(Debug, Args)]
pub struct Init {
    /// The directory to create.
    #[arg(long, env = "TRIBUTARY_AGGREGATOR_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// Address to listen on. The default accepts IPv4 and IPv6.
    #[arg(long, default_value = "[::]:7443")]
    listen: SocketAddr,
    /// The public address, https://HOST:PORT, which invitations name. Default: the first --host, with the port of --listen.
    #[arg(long, value_name = "URL")]
    address: Option<String>,
    /// DNS name or IP address at which nodes reach the service. May be repeated. The IP address of --listen is added to
    /// these hosts, unless it is a wildcard such as 0.0.0.0.
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Name of the federation, shown in its certificates.
    #[arg(long, default_value = "tributary")]
    name: String,
    /// Copy this file to aggregator.toml in the data directory. If the directory is already initialised, only
    /// aggregator.toml is replaced, so the command can run before every start of the service.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["listen", "address", "hosts"])]
    settings: Option<PathBuf>,
    /// Initialise an additional cluster process with the keys in this file, written by `tributary aggregator keys
    /// export`. A directory that is already initialised keeps its keys.
    #[arg(long, value_name = "FILE", requires = "settings")]
    keys: Option<PathBuf>,
    /// The address at which the other cluster processes reach this one. It is written to aggregator.toml as `address`
    /// in an added `[cluster]` section, so that all processes can share one --settings file.
    #[arg(long, value_name = "HOST:PORT", requires = "settings")]
    cluster_address: Option<String>,
    /// The address on which this process listens for the other cluster processes, if it differs from --cluster-address.
    /// It is written to the `[cluster]` section as `listen`.
    #[arg(long, value_name = "ADDRESS", requires = "cluster_address")]
    cluster_listen: Option<SocketAddr>,
}

impl Init {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let Some(file) = &self.settings else {
            return self.create(&self.initial_settings()?).await;
        };
        let text = tributary_files::read_text(file)? + &self.cluster_section()?;
        let config = Config::parse(&text)
            .map_err(anyhow::Error::msg)
            .with_context(|| format!("settings {}", file.display()))?;
        let keys = self.keys.as_deref().map(read_keys).transpose()?;
        ensure!(
            keys.is_none() || config.cluster.is_some(),
            "--keys applies only to a cluster: give --cluster-address, or a settings file with a [cluster] section"
        );
        let dir = match (DataDir::open(&self.data_dir), keys) {
            (Err(_), None) => return self.create(&text).await,
            (Err(_), Some(keys)) => return self.join_cluster(&text, &keys),
            (Ok(dir), Some(keys)) if !keys.belongs_to(&dir)? => {
                bail!(
                    "{} has the keys of another federation; nothing was changed",
                    dir.path().display()
                )
            }
            (Ok(dir), _) => dir,
        };
        tributary_files::save(&dir.config_file(), text.as_bytes(), false)?;
        println!("the aggregator is set up already; using the settings in {}", file.display());
        Ok(())
    }

    /// Returns the `[cluster]` section that `--cluster-address` adds to the settings, or an empty string without that
    /// option.
    fn cluster_section(&self) -> anyhow::Result<String> {
        let Some(address) = self.cluster_address.clone() else { return Ok(String::new()) };
        let section = ClusterConfig { address, listen: self.cluster_listen };
        Ok(format!("\n[cluster]\n{}", toml::to_string(&section)?))
    }

    /// Creates the data directory of an additional cluster process, without accessing the database that the cluster
    /// shares.
    fn join_cluster(&self, text: &str, keys: &KeyBundle) -> anyhow::Result<()> {
        let dir = DataDir::create(&self.data_dir)?;
        keys.install(&dir)?;
        tributary_files::save(&dir.config_file(), text.as_bytes(), false)?;
        println!("made {}", dir.path().display());
        println!("signing key {}", dir.identity()?.verifying_key().fingerprint());
        Ok(())
    }

    /// Generates `aggregator.toml` from the command-line options.
    fn initial_settings(&self) -> anyhow::Result<String> {
        let mut hosts = self.hosts.clone();
        let ip = self.listen.ip();
        if !ip.is_unspecified() && !hosts.contains(&ip.to_string()) {
            hosts.push(ip.to_string());
        }
        let mut minimal_settings =
            format!("listen = \"{}\"\nhosts = {}", self.listen, toml::Value::from(hosts));
        if let Some(public) = &self.address {
            address::check(public).context("--address")?;
            minimal_settings += &format!("\naddress = {}", toml::Value::from(public.as_str()));
        }
        let config = Config::parse(&minimal_settings).map_err(anyhow::Error::msg);
        let config = config.context("use --host to specify the host name that nodes connect to")?;
        // Write the defaults too, so that operators see the available settings.
        Ok(toml::to_string(&config)?)
    }

    async fn create(&self, text: &str) -> anyhow::Result<()> {
        let dir = DataDir::create(&self.data_dir)?;
        let identity = Identity::generate()?;
        dir.save_identity(&identity)?;
        // Create the store before saving the settings, so that the command can be repeated if the store cannot be
        // created on the database server.
        let settings = Config::parse(text).map_err(anyhow::Error::msg)?.store;
        dir.new_store(&settings).await?.close().await;
        tributary_files::save(&dir.config_file(), text.as_bytes(), false)?;
        // Write the CA's key last, because its presence marks the directory as initialised.
        authorities::create(&dir, &self.name, SystemTime::now())?;
        println!("made {}", dir.path().display());
        println!("signing key {}", identity.verifying_key().fingerprint());
        println!("next: tributary aggregator serve --data-dir {}", quoted(dir.path()));
        Ok(())
    }
}

fn read_keys(file: &Path) -> anyhow::Result<KeyBundle> {
    let text = tributary_files::read_secret(file)?;
    KeyBundle::parse(&text).with_context(|| format!("keys {}", file.display()))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct InitCli {
        #[command(flatten)]
        init: Init,
    }

    #[tokio::test]
    async fn a_further_process_gets_the_same_keys_and_its_own_address() {
        let folder = tempfile::tempdir().unwrap();
        let path_of = |name: &str| folder.path().join(name);
        let first = crate::init_data_dir(&path_of("first")).await;
        crate::init_data_dir(&path_of("foreign")).await;
        authorities::rotate(&first, "next", SystemTime::now()).unwrap();
        let key_bundle_json = KeyBundle::from_dir(&first).unwrap().to_json().unwrap();
        let settings = "listen = '127.0.0.1:7443'\nhosts = ['a']\n[store]\ndatabase = 'postgres://u@localhost/d'";
        std::fs::write(path_of("settings"), settings).unwrap();
        let init = async |name: &str, keys: &str, options: &str| {
            tributary_files::save(&path_of("keys"), keys.as_bytes(), true).unwrap();
            let paths = [
                ("--data-dir", path_of(name)),
                ("--settings", path_of("settings")),
                ("--keys", path_of("keys")),
            ];
            let paths =
                paths.iter().flat_map(|(option, path)| [OsStr::new(option), path.as_os_str()]);
            let arguments = ["init"].into_iter().chain(options.split_whitespace()).map(OsStr::new);
            InitCli::parse_from(arguments.chain(paths))
                .init
                .run()
                .await
                .map_err(|error| format!("{error:#}"))
        };
        let address = "--cluster-address second:7444";
        assert!(
            init("second", &key_bundle_json, "").await.unwrap_err().contains("--cluster-address")
        );
        let error = init("second", &key_bundle_json[..200], address).await.unwrap_err();
        assert!(error.contains("keys export") && !path_of("second").exists(), "{error}");
        let intact_bundle: serde_json::Value = serde_json::from_str(&key_bundle_json).unwrap();
        for name in intact_bundle["files"].as_object().unwrap().keys() {
            let mut damaged = intact_bundle.clone();
            damaged["files"][name] = "00".into();
            let error = init("second", &damaged.to_string(), address).await.unwrap_err();
            assert!(error.contains("is damaged") && !path_of("second").exists(), "{name}: {error}");
        }
        assert!(
            init("foreign", &key_bundle_json, address)
                .await
                .unwrap_err()
                .contains("another federation")
        );
        for _ in 0..2 {
            init("second", &key_bundle_json, address).await.unwrap();
        }
        let second = DataDir::open(&path_of("second")).unwrap();
        assert_eq!(second.config().unwrap().cluster.unwrap().address, "second:7444");
        assert!(KeyBundle::from_dir(&second).unwrap().to_json().unwrap() == key_bundle_json);
        // The second process also has the successor CA of the rotation that is in progress.
        assert!(authorities::Authorities::load(&second).unwrap().next().is_some());
    }
}
