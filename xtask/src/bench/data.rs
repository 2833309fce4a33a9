//! `cargo xtask bench data`: measures how fast the node reads three million rows of a Parquet file.
//!
//! The file is extracted from a pinned npm package, which `npm pack` downloads.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tributary_flights::digest::has_digest;
use tributary_flights::{archive, files};

use crate::support::command::{capture, cargo, run_in_terminal};
use crate::support::repo::Repo;

/// The npm package that contains the Parquet file.
const PACKAGE: &str = "vega-datasets@3.2.1";

/// SHA-256 of the archive that `npm pack` writes.
const PACKAGE_SHA256: &str = "6f72fda460a9863fae5fcb32f85bcd49e1761fdea6dc6cf9f4962472881cc5a3";

/// Path of the Parquet file in the archive.
const MEMBER: &str = "package/data/flights-3m.parquet";

/// SHA-256 of the Parquet file.
const FILE_SHA256: &str = "dbeb920c90f59b6ccaff823dcc3d08f25a97fa1ce128d93f40be4e931f5900b0";

/// Fetches the file and runs the reader over it.
pub fn run(repo: &Repo) -> Result<()> {
    let lock = repo.cache().lock()?;
    let file = repo.cache().fetch_pinned(("flights-3m.parquet", FILE_SHA256), fetch)?;
    drop(lock);
    // The development profile suffices because it optimises the Parquet reader and decoder: see the workspace's
    // Cargo.toml.
    let mut command =
        cargo(repo, ["test", "--locked", "-p", "tributary-data", "--test", "three_million"]);
    run_in_terminal(
        command.args(["--", "--ignored", "--nocapture"]).env("TRIBUTARY_FLIGHTS_3M", &file),
    )
}

fn fetch(work: &Path) -> Result<PathBuf> {
    println!("  downloading {PACKAGE} through npm (18 MB)");
    let mut npm = Command::new("npm");
    npm.args(["pack", PACKAGE, "--ignore-scripts", "--silent"]).current_dir(work);
    capture(&mut npm).context("npm could not download the package; is Node.js installed?")?;
    let package = work.join(format!("{}.tgz", PACKAGE.replace('@', "-")));
    ensure!(
        has_digest(&package, PACKAGE_SHA256),
        "{PACKAGE} does not have the pinned SHA-256 {PACKAGE_SHA256}; the download was not used"
    );
    let ([bytes], file) = (archive::extract_members(&package, [MEMBER])?, work.join("member"));
    files::write(&file, bytes).map(|()| file)
}
