//! The benchmark programs, and how each is built or installed.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::peers::Peer;
use crate::support::command::{self, cargo, executable};
use crate::support::repo::Repo;

/// The allocator setting of simulations. It makes glibc retain freed vector memory and use huge pages.
const ALLOCATOR: (&str, &str) = (
    "GLIBC_TUNABLES",
    "glibc.malloc.hugetlb=1:glibc.malloc.mmap_threshold=4294967296:\
     glibc.malloc.trim_threshold=268435456:glibc.malloc.top_pad=67108864",
);

/// A program that prints measurements as JSON lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Program {
    /// `secagg-bench`.
    Secagg,
    /// `load-bench`, which also needs the `aggregator` executable in the same folder.
    Load,
    /// A script in `benchmarks`, run in the virtual environment of a peer (a system that the benchmark compares with).
    Script(&'static Peer, &'static str),
}

impl Program {
    /// Builds or installs the program and returns its executable. `out` is the results folder.
    pub fn prepare(self, repo: &Repo, out: &Path) -> Result<PathBuf> {
        let (name, cargo_arguments) = match self {
            Self::Secagg => ("secagg-bench", "-p tributary -p tributary-benchmarks --bin"),
            Self::Load => (
                "load-bench",
                "-p tributary -p tributary-benchmarks -p tributary-server --bin aggregator --bin",
            ),
            Self::Script(peer, _) => return peer.install(repo, out),
        };
        executable(&command::build(&mut release_build(repo, cargo_arguments, name))?, name)
    }

    /// Returns the command that runs the program. `path` is the result of [`Self::prepare`].
    pub fn command(self, path: &Path, repo: &Repo, out: &Path) -> Command {
        let mut command = Command::new(path);
        match self {
            Self::Secagg => command.envs([ALLOCATOR]),
            Self::Load => command
                .envs([tributary_launcher::AGGREGATOR_ALLOCATOR])
                .envs(path.parent().map(|folder| ("TRIBUTARY_TEST_BINARIES", folder))),
            // A peer runs with its default allocator settings, as its users run it.
            Self::Script(peer, script) => return peer.command(path, script, repo, out),
        };
        command
    }
}

/// Returns the cargo command for a release build. Including the package `tributary` selects the same features as
/// `pip install .`, so the artefacts that pip built are reused.
fn release_build(repo: &Repo, cargo_arguments: &str, name: &str) -> Command {
    let args = ["build", "--locked", "--release", "--message-format=json-render-diagnostics"];
    cargo(repo, args.into_iter().chain(cargo_arguments.split(' ')).chain([name]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::command::describe;

    #[test]
    fn figures_come_from_the_release_profile() {
        let repo = Repo::at("/r".as_ref(), "/c".as_ref());
        let line = describe(&release_build(&repo, "-p a --bin", "b"));
        assert!(line.contains("--release") && line.ends_with("-p a --bin b"), "{line}");
    }
}
