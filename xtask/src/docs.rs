//! `cargo xtask docs`: builds the documentation site with `mkdocs`. Its configuration is in `docs/site`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::support::command::run_in_terminal;
use crate::support::repo::Repo;

const CONFIG: &str = "--config-file=docs/site/mkdocs.yml";

/// Options of `cargo xtask docs`.
#[derive(Debug, Args)]
pub struct DocsArgs {
    /// Serve the site on 127.0.0.1, and rebuild it when a page changes.
    #[arg(long)]
    serve: bool,
    /// With --serve, the port to listen on.
    #[arg(long, requires = "serve", default_value_t = 8000)]
    port: u16,
}

/// Builds or serves the site.
pub fn run(repo: &Repo, args: &DocsArgs) -> Result<()> {
    let tools = SiteTools::install(repo)?;
    if args.serve {
        let address = format!("--dev-addr=127.0.0.1:{}", args.port);
        return run_in_terminal(&mut tools.command(&[
            "mkdocs",
            "serve",
            "--livereload",
            CONFIG,
            &address,
        ]));
    }
    run_in_terminal(&mut tools.build_command())?;
    println!("The site is in target/site. To browse and search it: cargo xtask docs --serve");
    Ok(())
}

/// The virtual environment with the site generator.
pub struct SiteTools {
    root: PathBuf,
    python: PathBuf,
}

impl SiteTools {
    /// Installs the pinned packages if they are missing.
    pub fn install(repo: &Repo) -> Result<Self> {
        let root = repo.root().to_owned();
        let python = tributary_launcher::python::interpreter(&root)?;
        Ok(Self { root, python })
    }

    /// The command that builds the site. It fails on any warning, such as a broken link.
    pub fn build_command(&self) -> Command {
        self.command(&["mkdocs", "build", "--strict", CONFIG])
    }

    /// The command that tests the site's configuration and hooks.
    pub fn test_command(&self) -> Command {
        self.command(&["unittest", "discover", "--start-directory=docs/site/tests"])
    }

    fn command(&self, module_and_arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.python);
        command.current_dir(&self.root).arg("-m").args(module_and_arguments);
        // The theme otherwise prints a notice about MkDocs 2, which the pinned requirements exclude.
        command.env("NO_MKDOCS_2_WARNING", "1");
        command
    }
}
