//! Several processes of one aggregator on one PostgreSQL, each with a data directory of its own.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;

use crate::aggregator::free_address;
use crate::{Aggregator, Postgres};

/// For a process to begin, and to end.
const SOON: Duration = Duration::from_secs(30);

/// The processes, set up and not started.
#[derive(Debug)]
pub struct Cluster {
    /// Their database's server.
    pub postgres: Postgres,
    /// Their data directories.
    pub members: Vec<Aggregator>,
    /// What they are called: their addresses under `[cluster]`.
    pub names: Vec<String>,
}

impl Cluster {
    /// Sets up so many below `root`, with further settings that continue `[store]`, and one directory more that never
    /// serves: commands on that one answer whatever happens to the processes.
    pub(crate) fn init(
        program: &Path,
        (root, logs): (&Path, &Path),
        postgres: Postgres,
        (count, further): (usize, &str),
    ) -> Result<(Aggregator, Self)> {
        let database = postgres.new_database()?;
        let settings = |aggregator: &Aggregator, file: &Path| {
            let (listen, name) = (aggregator.address(), free_address()?.to_string());
            let text = format!(
                "listen = \"{listen}\"\nhosts = [\"127.0.0.1\"]\n[cluster]\naddress = \"{name}\"\n\
                 [store]\ndatabase = \"{database}\"\n{further}"
            );
            fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))?;
            anyhow::Ok(name)
        };
        let (first, file) =
            (Aggregator::at(program, root, logs, "aggregator")?, root.join("settings.toml"));
        settings(&first, &file)?;
        first.call(&["init", "--settings", &file.to_string_lossy()])?;
        // The first start makes the key for releases, which the others must have.
        let mut process = first.serve()?;
        // The process records its start once it handles signals.
        let has_started = |record: String| record.contains("\"service-started\"");
        process.wait_until("serve", SOON, |_| {
            first.call(&["audit", "export"]).is_ok_and(has_started)
        })?;
        process.signal(Signal::SIGTERM)?;
        process.expect_end(SOON)?;
        let (mut members, mut names) = (Vec::new(), Vec::new());
        for number in 1..=count {
            let member = Aggregator::at(program, root, logs, &format!("aggregator-{number}"))?;
            crate::call(
                Command::new("cp").arg("-a").arg(first.dir()).arg(member.dir()),
                &logs.join("copies.log"),
            )?;
            names.push(settings(&member, &member.dir().join("aggregator.toml"))?);
            members.push(member);
        }
        Ok((first, Self { postgres, members, names }))
    }

    /// All addresses as a node is told them, beginning with one of them.
    pub fn urls(&self, first: usize) -> String {
        let mut urls: Vec<String> = self.members.iter().map(Aggregator::url).collect();
        urls.rotate_left(first % self.members.len().max(1));
        urls.join(",")
    }
}
