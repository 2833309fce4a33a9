//! Tests single sign-on against a third-party OpenID provider, npm's `oidc-provider`, over TLS, with a plain HTTP
//! client and with a real browser. The steps are in `tests/python/sign_in.py` and use the settings and commands of
//! `docs/central/sign-in.md`.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tributary_launcher::free_address;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{python, tool};

use super::walk::BrowserDriver;

/// Timeout for one run of `sign_in.py` or of `npm ci`, long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The lock file that lists the installed packages.
const LOCK: &str = "package-lock.json";

#[test]
#[ignore = "slow: installs an identity provider with npm"]
fn people_sign_in_by_a_real_provider_for_pages_and_commands() {
    let Some(python) = tool::find("python3") else { return };
    run_sign_in_script(&python, &[]);
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn people_sign_in_by_a_real_provider_in_a_browser() {
    let Some(BrowserDriver { browser, python }) = super::walk::prepare() else { return };
    run_sign_in_script(&python, &["--browser".as_ref(), browser.as_os_str()]);
}

fn run_sign_in_script(python: &Path, options: &[&OsStr]) {
    let Some(provider) = provider() else { return };
    let folder = tempfile::tempdir().unwrap();
    let names = ["localhost", "127.0.0.1"].map(str::to_owned);
    let self_signed = rcgen::generate_simple_self_signed(names).unwrap();
    let (certificate, key) = (folder.path().join("own.pem"), folder.path().join("own.key"));
    tributary_files::save(&certificate, self_signed.cert.pem().as_bytes(), false).unwrap();
    tributary_files::save(&key, self_signed.signing_key.serialize_pem().as_bytes(), true).unwrap();
    let mut command = Command::new(python);
    command.arg(python::folder().join("sign_in.py")).arg(binaries::path(Program::Aggregator));
    command.args([provider, certificate, key]);
    // The three ports are for the aggregator's service, its portal and the provider.
    command.args([(); 3].map(|()| free_address().unwrap().port().to_string())).args(options);
    let outcome = call_within(&mut command, TIMEOUT);
    assert_eq!(outcome.code, Some(0), "{}{}", outcome.stdout, outcome.stderr);
    assert!(outcome.stdout.ends_with("nothing wrong\n"), "{}", outcome.stdout);
}

/// Installs the OpenID provider's packages into a cached folder and returns the path of its script. The first run needs
/// the network.
pub fn provider() -> Option<PathBuf> {
    let (node, npm) = (tool::find("node")?, tool::find("npm")?);
    // Test for `URL.parse`, which older versions of Node.js lack.
    if !Command::new(node).args(["-e", "URL.parse('')"]).output().unwrap().status.success() {
        println!("skipped: the provider needs Node.js 20.18 or later");
        return None;
    }
    let source = tributary_tests::root().join("tests/provider");
    let provider_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("provider");
    fs::create_dir_all(&provider_dir).unwrap();
    // Tests in this file and in `desk.rs` may install the provider concurrently.
    let lock_file = File::create(provider_dir.join("turn")).unwrap();
    lock_file.lock().unwrap();
    for name in ["package.json", LOCK, "provider.mjs"] {
        tributary_files::save(
            &provider_dir.join(name),
            &fs::read(source.join(name)).unwrap(),
            false,
        )
        .unwrap();
    }
    let installed = provider_dir.join("node_modules").join(LOCK);
    if fs::read(&installed).ok() != fs::read(provider_dir.join(LOCK)).ok() {
        let mut install = Command::new(npm);
        install
            .args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"])
            .current_dir(&provider_dir);
        let outcome = call_within(&mut install, TIMEOUT);
        if outcome.code != Some(0) {
            println!("skipped: npm failed to install the provider: {}", outcome.stderr);
            return None;
        }
        fs::copy(provider_dir.join(LOCK), installed).unwrap();
    }
    Some(provider_dir.join("provider.mjs"))
}
