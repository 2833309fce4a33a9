//! A disposable S3 server (SeaweedFS) on the loopback interface, with the bucket `tributary`. Callers must allow for a
//! slow start: during its first 15 seconds, the server accepts one object and delays the next upload.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::Process;
use crate::ports::free_address;

/// The SeaweedFS components, each with an HTTP port and a gRPC port.
const COMPONENTS: [&str; 4] = ["s3", "filer", "master", "volume"];

/// A running server.
#[derive(Debug)]
pub struct S3 {
    process: Option<Process>,
    folder: PathBuf,
    /// The HTTP and gRPC ports, in the order of the components.
    ports: Vec<[u16; 2]>,
}

impl S3 {
    /// The access key that may read, write and list objects.
    pub const KEY: &str = "tributary-test";
    /// The access key that may also create and configure buckets.
    pub const ADMIN_KEY: &str = "tributary-admin";
    /// The secret of both access keys.
    pub const SECRET: &str = "only-for-this-server";

    /// Starts a server if `weed` is on the `PATH` or, during `cargo xtask test --all`, in `target/tools/bin`. Otherwise
    /// prints "skipped" and returns `None`.
    ///
    /// # Errors
    /// If it does not start.
    pub fn start() -> Result<Option<Self>> {
        let Some(program) = program(std::env::var_os("TRIBUTARY_ALL").is_some()) else {
            println!(
                "skipped: weed is not on the PATH; `cargo xtask test --all` tries to install it"
            );
            return Ok(None);
        };
        Self::launch(&program).map(Some)
    }

    /// Starts a server if `weed` is on the `PATH` or in `target/tools/bin`.
    ///
    /// # Errors
    /// If it does not start.
    pub fn start_if_installed() -> Result<Option<Self>> {
        program(true).map(|program| Self::launch(&program)).transpose()
    }

    fn launch(program: &Path) -> Result<Self> {
        let ports = COMPONENTS.iter().map(|_| Ok([free_address()?.port(), free_address()?.port()]));
        let ports: Vec<[u16; 2]> = ports.collect::<Result<_>>()?;
        let folder = std::env::temp_dir().join(format!(
            "tributary-s3-{}-{}",
            std::process::id(),
            ports[0][0]
        ));
        fs::create_dir(&folder)?;
        let mut server = Self { process: None, folder, ports };
        let credentials = [json!({"accessKey": Self::KEY, "secretKey": Self::SECRET})];
        let identity = json!({"name": "test", "credentials": credentials, "actions": ["Read", "Write", "List"]});
        let credentials = [json!({"accessKey": Self::ADMIN_KEY, "secretKey": Self::SECRET})];
        let admin = json!({"name": "admin", "credentials": credentials, "actions": ["Admin"]});
        fs::write(
            server.folder.join("s3.json"),
            json!({"identities": [identity, admin]}).to_string(),
        )?;
        let mut command = Command::new(program);
        command.current_dir(&server.folder).args(
            "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none \
             -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=0 -filer.localSocket=filer.sock \
             -s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.localSocket=s3.sock"
                .split_whitespace(),
        );
        for (component, [http, grpc]) in COMPONENTS.iter().zip(&server.ports) {
            command.args([
                format!("-{component}.port={http}"),
                format!("-{component}.port.grpc={grpc}"),
            ]);
        }
        let mut process =
            Process::spawn("the S3 server", &mut command, &server.folder.join("log"))?;
        // Connects to a component's HTTP port by its index in `COMPONENTS`: 0 is the S3 gateway and 1 is the filer.
        let connect = |component: usize| {
            TcpStream::connect((Ipv4Addr::LOCALHOST, server.ports[component][0]))
        };
        process
            .wait_until("accept connections", Duration::from_secs(60), |_| connect(0).is_ok())?;
        // Create the bucket as a folder in the filer, SeaweedFS's file system component.
        let (mut filer, mut response) = (connect(1)?, String::new());
        filer.write_all(b"POST /buckets/tributary/ HTTP/1.0\r\nContent-Length: 0\r\n\r\n")?;
        filer.read_to_string(&mut response)?;
        ensure!(response.contains(" 201 "), "cannot create the bucket: {response}");
        server.process = Some(process);
        Ok(server)
    }

    /// Returns the S3 endpoint URL.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0][0])
    }

    /// Kills the server.
    pub fn stop(&mut self) {
        self.process = None;
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.stop();
        // Cleanup is best effort. SeaweedFS also leaves gRPC sockets in `/tmp`, and has no option to relocate them.
        let _ = fs::remove_dir_all(&self.folder);
        for (component, [_, grpc]) in COMPONENTS.iter().zip(&self.ports) {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{component}-grpc-{grpc}.sock"));
        }
    }
}

/// Finds the `weed` executable on the `PATH`, or, if `also_in_target` is true, in `target/tools/bin`.
fn program(also_in_target: bool) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/tools/bin");
    let installed_tools = also_in_target.then_some(tools);
    let mut candidates =
        std::env::split_paths(&path).chain(installed_tools).map(|folder| folder.join("weed"));
    candidates.find(|program| program.is_file())
}
