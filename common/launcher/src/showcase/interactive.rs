//! Runs the demo federation interactively until the user presses Ctrl-C.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{Showcase, UNDECIDED_AGENCY};
use crate::interrupt::{self, Interrupted};

/// Starts the demo federation, prints the sign-in links and opens the researcher's portal in a browser. On an
/// interrupt, stops the processes and removes their files. The arguments are those of [`Showcase::launch`]. The caller
/// must already have installed the Ctrl-C handler.
///
/// # Errors
/// If the federation cannot be started, or a process exits unexpectedly. The logs are then kept.
pub fn visit(programs: &Path, data: &Path, root: &Path) -> Result<()> {
    println!(
        "\n== Interactive demo federation\n  Starting an aggregator and one node for each of five airlines on \
         this machine. This takes up to half a minute."
    );
    match Showcase::launch(programs, data, root).and_then(Showcase::run_until_interrupted) {
        Err(error) if error.is::<Interrupted>() => {}
        other => return other,
    }
    fs::remove_dir_all(root).with_context(|| format!("cannot remove {}", root.display()))?;
    println!("\n  The federation has ended.");
    Ok(())
}

impl Showcase {
    fn run_until_interrupted(mut self) -> Result<()> {
        println!(
            "\n  The federation is running. Each sign-in link works once and expires in an hour:\n"
        );
        let people = [
            ("researcher", "researcher/ada"),
            ("operator", "operator/bob"),
            ("auditor", "auditor/eve"),
        ];
        for (role, member) in people {
            println!("  {role:13} {}", self.link(member)?);
        }
        println!("  {:13} {}", "data steward", self.desk_link);
        println!(
            "\n  The data steward belongs to {UNDECIDED_AGENCY} and has yet to decide about a study. A browser signs \
             in one user at a time:\n  use a private window for a second user.\n\n  Ctrl-C stops the federation and \
             removes its files."
        );
        // Open the portal in a browser as the researcher `ada`. If no browser opens, the user can still use the printed
        // links.
        self.ada.call(&["portal"])?;
        loop {
            self.federation.expect_running()?;
            interrupt::sleep(Duration::from_secs(1))?;
        }
    }
}
