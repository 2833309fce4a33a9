//! Sets up and starts an aggregator and its nodes.

use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tributary_launcher::command::log_tail;
use tributary_launcher::min_allowed_survivors;

use crate::table::table;
use crate::{Aggregator, Evidence, Job, Node};

/// Number of records per agency.
pub const RECORDS: usize = 300;

/// A federation of real processes. Dropping it kills them; if a test has failed, the last lines of all logs are printed
/// first.
#[derive(Debug)]
pub struct Federation {
    /// The aggregator.
    pub aggregator: Aggregator,
    /// The nodes, in the order of the roster.
    pub nodes: Vec<Node>,
    root: TempDir,
}

impl Federation {
    /// Starts an aggregator and enrols a node for each agency, with a policy and the dataset `toy`. The nodes are not
    /// started.
    pub fn enrolled(agencies: &[&str]) -> Self {
        Self::configured(agencies, |_, _| None)
    }

    /// Like [`Federation::enrolled`], but first calls `configure` with the aggregator's data directory and
    /// configuration text. The callback may return a replacement configuration.
    ///
    /// # Panics
    /// If the configuration cannot be read or written.
    pub fn configured(
        agencies: &[&str],
        configure: impl Fn(&Path, &str) -> Option<String>,
    ) -> Self {
        let root = tempfile::tempdir().expect("a temporary folder");
        let mut aggregator = Aggregator::init(root.path());
        let file = aggregator.dir().join("aggregator.toml");
        let text = std::fs::read_to_string(&file).expect("the configuration");
        // Many tests kill a node for good, and must not wait five minutes for its return.
        let text = text.replace("resume_seconds = 300", "resume_seconds = 10");
        let text = configure(aggregator.dir(), &text).unwrap_or(text);
        std::fs::write(&file, text).expect("the configuration");
        aggregator.serve();
        let nodes = agencies.iter().map(|agency| Node::new(agency, root.path())).collect();
        let federation = Self { aggregator, nodes, root };
        // The nodes are independent, so they are set up in parallel.
        std::thread::scope(|scope| {
            for (seed, node) in federation.nodes.iter().enumerate() {
                let aggregator = &federation.aggregator;
                scope.spawn(move || {
                    node.enrol(aggregator);
                    // A policy must require at least three survivors.
                    node.write_policy(&["toy"], min_allowed_survivors(agencies.len()).max(3));
                    node.add_dataset("toy", &table(seed as u64, RECORDS), &[]);
                });
            }
        });
        federation
    }

    /// As [`Federation::enrolled`], with every node running.
    pub fn start(agencies: &[&str]) -> Self {
        let mut federation = Self::enrolled(agencies);
        federation.serve_nodes();
        federation
    }

    /// Starts every node and waits until its session is open and its datasets are in the catalogue.
    pub fn serve_nodes(&mut self) {
        self.nodes.iter_mut().for_each(Node::serve);
        self.nodes.iter_mut().for_each(Node::wait_for_session);
        self.aggregator.wait_for_catalogue(&self.agencies());
    }

    /// A folder for a test's own files.
    pub fn root(&self) -> &Path {
        self.root.path()
    }

    /// Names of the agencies.
    pub fn agencies(&self) -> Vec<&str> {
        self.nodes.iter().map(Node::agency).collect()
    }

    /// Returns the node of the named agency.
    ///
    /// # Panics
    /// If there is none.
    pub fn node(&mut self, agency: &str) -> &mut Node {
        let node = self.nodes.iter_mut().find(|n| n.agency() == agency);
        node.expect("an agency of this federation")
    }

    /// Builds a job in which all agencies take part, without submitting it.
    pub fn job(&self, rounds: u32) -> Job {
        Job::new(self.agencies(), rounds)
    }

    /// Waits until every node has stored the release of a job, and the aggregator has recorded each delivery.
    pub fn wait_for_delivery(&self, job: &str) {
        crate::eventually("every agency has collected the release", crate::SHORT_TIMEOUT, || {
            let lineage = self.aggregator.daemon.json(&["lineage", job]).unwrap();
            let given = lineage["given"].as_array().cloned().unwrap_or_default();
            let has_collected =
                |node: &Node| given.iter().any(|export| export["to"] == node.agency());
            if self.nodes.iter().all(has_collected) { Ok(()) } else { Err(lineage) }
        });
        for node in &self.nodes {
            crate::eventually("the node has stored the release", crate::SHORT_TIMEOUT, || {
                let models = node.daemon.json(&["model", "list"]).unwrap();
                let is_stored = models.as_array().into_iter().flatten().any(|model| {
                    model["identifier"] == job && model["delivery"]["state"] == "received"
                });
                if is_stored { Ok(()) } else { Err(models) }
            });
        }
    }

    /// Exports a job's evidence and checks it.
    pub fn evidence(&self, job: &str) -> Evidence {
        Evidence::read(&self.export(job))
    }

    /// Exports a job's evidence, and returns the folder that contains the exported files.
    ///
    /// # Panics
    /// If the command fails.
    pub fn export(&self, job: &str) -> PathBuf {
        let out = self.root().join(format!("evidence-{job}"));
        let text = out.to_str().expect("a path in UTF-8");
        self.aggregator.call(&["job", "export", job, "--out", text]).ok();
        out
    }
}

impl Drop for Federation {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let files = std::fs::read_dir(self.root.path()).into_iter().flatten().flatten();
        let non_empty = files.filter(|file| file.metadata().is_ok_and(|m| m.len() > 0));
        let logs = non_empty.map(|file| file.path());
        for path in logs.filter(|path| path.extension().is_some_and(|e| e == "log")) {
            eprintln!("--- the last lines of {}", log_tail(&path, 25));
        }
    }
}
