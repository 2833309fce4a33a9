//! Installs system programs that some tests need, where that is possible without a prompt, as on build machines.
//! Elsewhere those tests are skipped with a message.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use tributary_installer::python::runs;

use crate::support::command::capture;

/// Environment variable that names the browser for the web tests.
const BROWSER_VARIABLE: &str = "TRIBUTARY_CHROMIUM";

/// Installs Chromium for the tests of the web pages.
pub fn install_browser() {
    if std::env::var_os(BROWSER_VARIABLE).is_none() && !runs("chromium", &["--version"]) {
        install_if_possible("Chromium, for the test of the web pages", &["chromium"]);
    }
}

/// Installs libfaketime for the tests that shift a daemon's clock.
pub fn install_faketime() {
    if !runs("dpkg", &["--status", "libfaketime"]) {
        install_if_possible("libfaketime, for the tests of clocks", &["libfaketime"]);
    }
}

/// Installs the programs that compile the FIPS module of AWS-LC.
pub fn install_fips_build_tools() {
    if !(runs("cmake", &["--version"]) && runs("go", &["version"]) && runs("perl", &["--version"]))
    {
        install_if_possible(
            "CMake, Go and Perl, for the FIPS build",
            &["cmake", "golang-go", "perl"],
        );
    }
}

/// Installs Node.js for the identity provider in the sign-in tests.
pub fn install_node() {
    if !runs("npm", &["--version"]) {
        install_if_possible(
            "Node.js, for the identity provider in the sign-in tests",
            &["nodejs", "npm"],
        );
    }
}

/// Installs LibreOffice, which saves the reports for a test of the conversion.
pub fn install_office() {
    if !runs("soffice", &["--version"]) {
        install_if_possible(
            "LibreOffice, for the test of converted documents",
            &["libreoffice-writer", "fonts-dejavu-core", "fonts-liberation"],
        );
    }
}

/// Installs R into `target/tools/bin`.
pub fn install_r(root: &Path) {
    let packages = ["r-base", "r-jsonlite", "r-sandwich", "r-survival"];
    install_from_conda(&root.join("target").join("tools"), "Rscript", "--version", &packages);
}

/// Installs QEMU and Slurm, and puts promtool, Helm and SeaweedFS into `target/tools/bin`. Debian lacks Helm and
/// SeaweedFS, and may have promtool only in the Prometheus server's package, which would start a service if installed.
pub fn install_infrastructure(root: &Path) {
    if !runs("slurmctld", &["-V"]) {
        install_if_possible(
            "Slurm, for the tests of sweeps and nodes on a cluster",
            &["slurm-wlm"],
        );
    }
    if !(runs("debootstrap", &["--version"]) && runs("qemu-system-x86_64", &["--version"])) {
        install_if_possible(
            "debootstrap and QEMU, for the test of the services under systemd",
            &["debootstrap", "qemu-system-x86", "e2fsprogs"],
        );
    }
    let tools = root.join("target").join("tools");
    install_from_conda(&tools, "helm", "--help", &["kubernetes-helm"]);
    install_s3_server(root);
    if is_missing(&tools, "promtool", "--version") {
        let unpacked = unpack("promtool", &tools).or_else(|_| unpack("prometheus", &tools));
        if let Err(problem) = unpacked.and_then(|()| link(&tools, "usr/bin/promtool")) {
            println!("  not installed: promtool, and its tests will be skipped: {problem:#}");
        }
    }
}

/// Installs Buildah and runc, which build and run the images, and puts Helm and Docker Compose into `target/tools/bin`.
pub fn install_containers(root: &Path) {
    if !["buildah", "runc", "socat", "ip"].iter().all(|tool| runs("which", &[tool])) {
        install_if_possible(
            "Buildah and runc, for the tests of the container images",
            &["buildah", "runc", "socat", "iproute2"],
        );
    }
    let tools = root.join("target").join("tools");
    install_from_conda(&tools, "helm", "--help", &["kubernetes-helm"]);
    install_from_conda(&tools, "docker-compose", "version", &["docker-compose"]);
}

/// Installs actionlint, which checks the workflows, into `target/tools/bin`.
pub fn install_workflow_linter(root: &Path) {
    install_from_conda(
        &root.join("target").join("tools"),
        "actionlint",
        "--version",
        &["actionlint"],
    );
}

/// Installs cargo-deny, which checks the dependencies, into `target/tools/bin`. Returns the program, if there is one.
pub fn install_dependency_linter(root: &Path) -> Option<PathBuf> {
    const TOOL: &str = "cargo-deny";
    let tools = root.join("target").join("tools");
    install_from_conda(&tools, TOOL, "--version", &[TOOL]);
    let installed = tools.join("bin").join(TOOL);
    if installed.exists() {
        return Some(installed);
    }
    runs(TOOL, &["--version"]).then(|| PathBuf::from(TOOL))
}

/// Installs SeaweedFS, a server that speaks S3, into `target/tools/bin`.
pub fn install_s3_server(root: &Path) {
    install_from_conda(&root.join("target").join("tools"), "weed", "version", &["seaweedfs"]);
}

/// Whether a tool is neither in `tools/bin` nor on the `PATH`. A tool on the `PATH` counts as present only if it exits
/// with success when called with `flag`.
fn is_missing(tools: &Path, tool: &str, flag: &str) -> bool {
    !tools.join("bin").join(tool).exists() && !runs(tool, &[flag])
}

/// Installs a missing tool from conda-forge. This needs micromamba.
fn install_from_conda(tools: &Path, tool: &str, flag: &str, packages: &[&str]) {
    if !is_missing(tools, tool, flag) {
        return;
    }
    let mut create = Command::new("micromamba");
    create.args(["create", "-q", "-y", "-c", "conda-forge"]).args(packages).arg("-p");
    let created = capture(create.arg(tools.join(tool)));
    if let Err(problem) = created.and_then(|_| link(tools, &format!("{tool}/bin/{tool}"))) {
        println!("  not installed: {tool}, and its tests will be skipped: {problem:#}");
    }
}

/// Extracts a Debian package into a folder without installing it.
fn unpack(package: &str, into: &Path) -> Result<()> {
    let download = into.join(package);
    fs::create_dir_all(&download)?;
    capture(Command::new("apt-get").args(["download", package]).current_dir(&download))?;
    for file in fs::read_dir(&download)? {
        capture(Command::new("dpkg-deb").arg("--extract").arg(file?.path()).arg(into))?;
    }
    Ok(())
}

/// Creates a hard link in `tools/bin` to `program`, a path relative to `tools`.
fn link(tools: &Path, program: &str) -> Result<()> {
    let name = program.rsplit('/').next().unwrap_or(program);
    fs::create_dir_all(tools.join("bin"))?;
    Ok(fs::hard_link(tools.join(program), tools.join("bin").join(name))?)
}

/// Installs PostgreSQL and PgBouncer for the tests of database datasets. Returns whether both are available.
pub fn install_databases() -> bool {
    let are_installed = || {
        let initdb = Path::new("/usr/lib/postgresql").is_dir() || runs("initdb", &["--version"]);
        let pool = Path::new("/usr/sbin/pgbouncer").is_file() || runs("pgbouncer", &["--version"]);
        initdb && pool
    };
    if are_installed() {
        return true;
    }
    install_if_possible(
        "PostgreSQL and PgBouncer, for the tests of database datasets",
        &["postgresql", "pgbouncer"],
    );
    are_installed()
}

/// Installs rsyslog with TLS for the notification tests.
pub fn install_syslog() {
    if !runs("dpkg", &["--status", "rsyslog-gnutls"]) {
        install_if_possible(
            "rsyslog, for the test of notifications",
            &["rsyslog", "rsyslog-gnutls"],
        );
    }
}

/// Installs packages if this process runs as root on Debian.
fn install_if_possible(description: &str, packages: &[&str]) {
    if !(is_root() && is_debian()) {
        println!("  not installed: {description}; those tests may be skipped");
        return;
    }
    println!("  installing with apt: {description}");
    if let Err(problem) = install(packages) {
        println!("  installation failed, so the tests that need it will be skipped: {problem:#}");
    }
}

fn install(packages: &[&str]) -> Result<()> {
    let install = [&["install", "-q", "-y", "--no-install-recommends"], packages].concat();
    for arguments in [&["update", "-q"][..], &install] {
        let mut apt = Command::new("apt-get");
        apt.args(arguments).env("DEBIAN_FRONTEND", "noninteractive");
        capture(&mut apt)?;
    }
    Ok(())
}

/// Returns whether this process runs as root.
fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

/// Returns whether this is Debian. Other distributions name the packages differently, or ship a browser that tests
/// cannot start.
fn is_debian() -> bool {
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    release.lines().any(|line| line == "ID=debian")
}
