//! A cluster of aggregator processes that share one PostgreSQL database. Each has its own data directory.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;

use crate::ports::free_address;
use crate::{Aggregator, Postgres};

/// Time limit for a process to start or stop.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(30);

/// An initialised cluster. The caller starts its processes.
#[derive(Debug)]
pub struct Cluster {
    /// The database server.
    pub postgres: Postgres,
    /// The members, each with its own data directory.
    pub members: Vec<Aggregator>,
    /// The members' names, which are the values of their `[cluster] address` settings.
    pub names: Vec<String>,
}

impl Cluster {
    /// Initialises `count` members under `root`, with extra settings appended after `[store]`. Also returns an
    /// additional aggregator that uses the same database but has no running server process. Callers run administrative
    /// commands through that aggregator, so that the commands do not depend on which members are running.
    pub(crate) fn init(
        program: &Path,
        (root, logs): (&Path, &Path),
        postgres: Postgres,
        (count, extra_settings): (usize, &str),
    ) -> Result<(Aggregator, Self)> {
        let database = postgres.new_database()?;
        let write_settings = |aggregator: &Aggregator, file: &Path| {
            let (listen, name) = (aggregator.address(), free_address()?.to_string());
            let text = format!(
                "listen = \"{listen}\"\nhosts = [\"127.0.0.1\"]\n[cluster]\naddress = \"{name}\"\n\
                 [store]\ndatabase = \"{database}\"\n{extra_settings}"
            );
            fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))?;
            anyhow::Ok(name)
        };
        let (first, file) = (
            Aggregator::new_uninitialised(program, root, logs, "aggregator")?,
            root.join("settings.toml"),
        );
        write_settings(&first, &file)?;
        first.call(&["init", "--settings", &file.to_string_lossy()])?;
        // The first start generates the key that signs model releases. All members must have that same key.
        let mut process = first.serve()?;
        // Wait for the audit event `service-started`, which shows that the signal handlers are installed, so that
        // SIGTERM causes a clean exit.
        let has_started = |audit_log: String| audit_log.contains("\"service-started\"");
        process.wait_until("serve", PROCESS_TIMEOUT, |_| {
            first.call(&["audit", "export"]).is_ok_and(has_started)
        })?;
        process.signal(Signal::SIGTERM)?;
        process.expect_clean_exit(PROCESS_TIMEOUT)?;
        let (mut members, mut names) = (Vec::new(), Vec::new());
        for number in 1..=count {
            let member = Aggregator::new_uninitialised(
                program,
                root,
                logs,
                &format!("aggregator-{number}"),
            )?;
            crate::call(
                Command::new("cp").arg("-a").arg(first.dir()).arg(member.dir()),
                &logs.join("copies.log"),
            )?;
            names.push(write_settings(&member, &member.dir().join("aggregator.toml"))?);
            members.push(member);
        }
        Ok((first, Self { postgres, members, names }))
    }

    /// Returns the members' URLs as a comma-separated list for a node, starting with member `first`.
    pub fn urls(&self, first: usize) -> String {
        let mut urls: Vec<String> = self.members.iter().map(Aggregator::url).collect();
        urls.rotate_left(first % self.members.len().max(1));
        urls.join(",")
    }
}
