//! The object store of a chaos run with several aggregator processes, and the simulated outages of that store.
//!
//! The store is a SeaweedFS bucket behind a loopback relay, which can cut or stall all connections. Without SeaweedFS
//! it is a folder, which is renamed to simulate an outage.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use anyhow::Result;
use tributary_installer::files;
use tributary_launcher::S3;

/// How the object store fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// Every request fails at once.
    Refuses,
    /// Requests hang until the outage is over. With a folder as the store, they fail at once instead.
    Stalls,
}

/// Where the aggregators keep models and sums.
#[derive(Debug)]
pub enum ObjectStore {
    /// A local S3-compatible server (SeaweedFS).
    Bucket {
        /// Runs until it is dropped.
        _server: S3,
        /// The outage that the relay currently simulates.
        outage: Arc<Mutex<Option<Outage>>>,
    },
    /// A folder.
    Folder(PathBuf),
}

impl ObjectStore {
    /// Starts an object store, and returns it with its settings for the aggregator's `[store]` section. Files go into
    /// `work`.
    pub fn start(work: &Path) -> Result<(Self, String)> {
        files::make_folder(work)?;
        let Some(server) = S3::start_if_installed()? else {
            println!("  SeaweedFS (`weed`) is not installed: a folder stands in for the bucket");
            let folder = work.join("objects");
            files::make_folder(&folder)?;
            let settings = format!("objects = {:?}\n", folder.to_string_lossy());
            return Ok((Self::Folder(folder), settings));
        };
        let credentials = work.join("s3-credentials");
        let key =
            format!("aws_access_key_id = {}\naws_secret_access_key = {}\n", S3::KEY, S3::SECRET);
        files::write(&credentials, key)?;
        fs::set_permissions(&credentials, fs::Permissions::from_mode(0o600))?;
        let outage = Arc::default();
        let relay = start_relay(server.endpoint().trim_start_matches("http://").parse()?, &outage)?;
        let settings = format!(
            "objects = \"s3://tributary/chaos\"\nobjects_endpoint = \"http://{relay}\"\nobjects_credentials_file = {:?}\n",
            credentials.to_string_lossy()
        );
        Ok((Self::Bucket { _server: server, outage }, settings))
    }

    /// `bucket` or `folder`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Bucket { .. } => "bucket",
            Self::Folder(_) => "folder",
        }
    }

    /// Begins an outage, or ends it with `None`.
    pub fn set_outage(&self, next: Option<Outage>) -> Result<()> {
        match self {
            Self::Bucket { outage, .. } => {
                *outage.lock().unwrap_or_else(PoisonError::into_inner) = next;
                Ok(())
            }
            Self::Folder(folder) if next.is_some() => {
                files::rename(folder, &folder.with_extension("away"))
            }
            Self::Folder(folder) => files::rename(&folder.with_extension("away"), folder),
        }
    }
}

/// Starts a relay that forwards connections to the server for as long as this program runs. Returns the relay's
/// address.
fn start_relay(server: SocketAddr, outage: &Arc<Mutex<Option<Outage>>>) -> Result<SocketAddr> {
    let (listener, outage) = (TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?, outage.clone());
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(server) else { continue };
            let (client, server) = (Arc::new(client), Arc::new(server));
            for (from, to) in [(client.clone(), server.clone()), (server, client)] {
                let outage = outage.clone();
                thread::spawn(move || copy(&from, &to, &outage));
            }
        }
    });
    Ok(address)
}

/// Copies one direction of a connection. An outage may cut a request, or the response to a request that the store has
/// already executed.
fn copy(mut from: &TcpStream, mut to: &TcpStream, outage: &Mutex<Option<Outage>>) {
    let current = || *outage.lock().unwrap_or_else(PoisonError::into_inner);
    let _ = to.set_nodelay(true);
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        while current() == Some(Outage::Stalls) {
            thread::sleep(Duration::from_millis(20));
        }
        if current().is_some() || to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}
