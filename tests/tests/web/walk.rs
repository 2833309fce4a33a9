//! Runs a script from `tests/python/web` that visits pages in Chromium and checks their accessibility with axe.
//!
//! The scripts share the helpers in `tests/python/web/harness.py`.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use serde_json::Value;
use tributary_tests::call::call_within;
use tributary_tests::python;

/// Environment variable with the path of the browser to use. If it is unset, the PATH is searched for [`BROWSERS`].
const BROWSER: &str = "TRIBUTARY_CHROMIUM";

/// Executable names of Chromium.
const BROWSERS: [&str; 4] =
    ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

/// Environment variable that names the folder for the guides' screenshots, relative to the repository.
const PICTURES: &str = "TRIBUTARY_PICTURES";

/// Timeout for one script. It is long enough for a machine that is busy with other tests.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(900);

/// Chromium, and a Python that can drive it.
pub struct BrowserDriver {
    pub browser: PathBuf,
    pub python: PathBuf,
}

/// Finds Chromium and Python. Returns `None` and prints why the test is skipped if either is missing.
pub fn prepare() -> Option<BrowserDriver> {
    let Some(browser) = browser() else {
        println!("skipped: there is no Chromium on the PATH, and {BROWSER} names none");
        return None;
    };
    let python = python::interpreter()?;
    Some(BrowserDriver { browser, python })
}

impl BrowserDriver {
    /// Runs a script, named by its path below `tests/python`. `description` lists the test's programs and paths, and is
    /// passed to the script as a JSON file.
    ///
    /// # Errors
    /// The script's output, if a step fails or a page fails a check.
    pub fn run(&self, script: &str, description: &Value) -> Result<(), String> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("scene.json");
        fs::write(&file, description.to_string()).unwrap();
        let mut command = Command::new(&self.python);
        command.arg(python::folder().join(script)).arg(file).arg(&self.browser);
        command.env("PYTHONPATH", python::folder());
        if let Some(pictures) = env::var_os(PICTURES) {
            command.arg("--pictures").arg(tributary_tests::root().join(pictures));
        }
        let outcome = call_within(&mut command, SCRIPT_TIMEOUT);
        if outcome.code == Some(0) && outcome.stdout.ends_with("pages, nothing wrong\n") {
            print!("{}", outcome.stdout);
            return Ok(());
        }
        Err(format!("{}{}", outcome.stdout, outcome.stderr))
    }
}

fn browser() -> Option<PathBuf> {
    let configured = env::var_os(BROWSER).map(PathBuf::from);
    let path = env::var_os("PATH").unwrap_or_default();
    let mut candidates =
        env::split_paths(&path).flat_map(|folder| BROWSERS.map(|name| folder.join(name)));
    configured.or_else(|| candidates.find(|program| program.is_file()))
}
