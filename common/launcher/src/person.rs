//! Runs commands as a remote user who has a role at the aggregator.

use std::fs;
use std::ops::Deref;
use std::path::Path;

use anyhow::{Context, Result};

use crate::daemon::write_secret;
use crate::{Aggregator, Daemon};

/// An enrolled user. Commands run with `--identity`, which names the folder with the user's certificate and key.
#[derive(Debug)]
pub struct Person(Daemon);

impl Deref for Person {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.0
    }
}

impl Person {
    /// Enrols a user in a role with a one-time token, and stores the identity in `parent_dir/name`.
    pub fn join(
        aggregator: &Aggregator,
        role: &str,
        name: &str,
        parent_dir: &Path,
    ) -> Result<Self> {
        let token = aggregator.call_for_id(&["role", "token", "--role", role, "--name", name])?;
        let member = format!("{role}/{name}");
        let person = Self(aggregator.with_identity(&member, parent_dir.join(name), name));
        let path = parent_dir.join(format!("{name}.token"));
        write_secret(&path, &token)?;
        let file = path.to_string_lossy();
        person.call(&["connect", "--aggregator", &aggregator.url(), "--token-file", &file])?;
        fs::remove_file(&path)
            .with_context(|| format!("cannot remove the token file {}", path.display()))?;
        Ok(person)
    }
}
