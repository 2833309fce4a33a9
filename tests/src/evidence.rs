//! Verifies a job's evidence as an auditor would, trusting only the manifest.
//!
//! Signatures are checked against the manifest's keys, and the model state after every round is recomputed from the
//! published sums.

use std::fs;
use std::path::Path;

use serde_json::Value;
use tributary_coordinator::record::{
    AbortEntry, AgencyEntry, KIND_ABORT, KIND_AGENCY, KIND_END, KIND_ROUND, RoundEntry,
};
use tributary_job::{Job, ModelState, Predecessor};
use tributary_ledger::{Entry, verify_lines};
use tributary_model_files::tensor_file;
use tributary_secagg::{ResultQc, VectorKind, vector_root};

/// The verified evidence of one job.
#[derive(Debug)]
pub struct Evidence {
    /// The job.
    pub job: Job,
    /// Every entry of the job log.
    pub entries: Vec<Entry>,
    /// The certified rounds in order.
    pub rounds: Vec<RoundEntry>,
    /// The job log's entries about individual agencies.
    pub agencies: Vec<AgencyEntry>,
    /// The state before the first round.
    pub first: ModelState,
    /// The state after the last round.
    pub state: ModelState,
}

impl Evidence {
    /// Reads and verifies a folder of exported evidence.
    ///
    /// # Panics
    /// If any check fails.
    pub fn read(folder: &Path) -> Self {
        let text = fs::read_to_string(folder.join("manifest.json")).expect("a manifest");
        let job = Job::from_canonical(&text).expect("a canonical manifest with a plan");
        let tensors = fs::read(folder.join(tensor_file::FILE)).ok();
        let job = tensor_file::attach(job, tensors.as_deref()).expect("the job's tensor file");
        let job_log = fs::read(folder.join("rounds.jsonl")).expect("a job log");
        let mut entries = Vec::new();
        let key = &job.roster().aggregator.0;
        verify_lines(job_log.as_slice(), key, |entry| entries.push(entry.clone()))
            .expect("the job log's hash chain and signatures are valid");
        let rounds: Vec<RoundEntry> = bodies(&entries, KIND_ROUND);
        let first = first_state(folder, &job);
        let state = replay_rounds(folder, &job, &rounds, first.clone());
        let agencies = bodies(&entries, KIND_AGENCY);
        Self { job, entries, rounds, agencies, first, state }
    }

    /// Returns the job log's end entry, which states whether the job completed and, if not, why.
    ///
    /// # Panics
    /// If the log has no end entry.
    pub fn end(&self) -> &Value {
        let last = self.entries.last().expect("a job log is never empty");
        assert_eq!(last.kind, KIND_END, "the job log has no end entry: {last:?}");
        &last.body
    }

    /// Whether an agency's vector is in a round's sum.
    pub fn survived(&self, agency: &str, round: &RoundEntry) -> bool {
        round.survivors.iter().any(|s| s == agency)
    }

    /// For each round whose sum lacks this agency, returns the round's index and whether the agency was invited to any
    /// attempt of that round.
    pub fn rounds_without(&self, agency: &str) -> Vec<(u32, bool)> {
        let missed_rounds = self.rounds.iter().filter(|r| !self.survived(agency, r));
        let aborts: Vec<AbortEntry> = bodies(&self.entries, KIND_ABORT);
        let was_invited = |entry: &RoundEntry| {
            let earlier = aborts.iter().filter(|abort| abort.round == entry.round);
            earlier.flat_map(|abort| &abort.cohort).chain(&entry.cohort).any(|name| name == agency)
        };
        missed_rounds.map(|r| (r.round, was_invited(r))).collect()
    }
}

fn bodies<B: serde::de::DeserializeOwned>(entries: &[Entry], kind: &str) -> Vec<B> {
    let wanted = entries.iter().filter(|e| e.kind == kind);
    wanted.map(|e| serde_json::from_value(e.body.clone()).expect("a known body")).collect()
}

/// Returns the initial state, from the job's seed or from the certified model of the job that it continues.
fn first_state(folder: &Path, job: &Job) -> ModelState {
    let start = job.manifest().start.is_some().then(|| {
        let [predecessor_manifest, state, certificate] =
            ["manifest.json", "state.bin", "certificate.bin"].map(|name| {
                fs::read(folder.join("start").join(name)).expect("a file of the predecessor job")
            });
        let origin = Predecessor::verify(job.manifest(), &predecessor_manifest, &certificate)
            .expect("a predecessor job that matches the manifest");
        origin.model(&state).expect("the predecessor's certified state")
    });
    job.first_state(start).expect("a state to begin with")
}

/// Computes every state from the sums and checks it against the certificates.
fn replay_rounds(
    folder: &Path,
    job: &Job,
    rounds: &[RoundEntry],
    mut state: ModelState,
) -> ModelState {
    for (number, entry) in (job.plan().first_round..).zip(rounds) {
        assert_eq!(entry.round, number, "rounds are certified in order");
        let qc = certificate(job, entry);
        let operation = job.plan().operation(entry.round).expect("a planned round");
        let modular_sum =
            operation.unpack(&sum(folder, entry.round)).expect("a sum of the plan's shape");
        let root = vector_root(VectorKind::Sum, &qc.context, operation.lanes(), &modular_sum);
        assert_eq!(root, qc.sum_root, "round {number}: the sum is not the certified one");
        let integer_sum = operation.from_lanes(&modular_sum);
        let summands =
            job.summands(entry.attempt_kind, qc.survivors.iter().map(|node| node.0.into()));
        let next = job.apply(&state, &integer_sum, summands);
        state = next.expect("a sum of the planned length");
        assert_eq!(
            state.hash(&job.hash()),
            qc.state_hash,
            "round {number}: the replayed state differs from the certified one"
        );
    }
    state
}

/// Decodes a round's quorum certificate (QC), and verifies it against the roster's keys and the rest of the log entry.
fn certificate(job: &Job, entry: &RoundEntry) -> ResultQc {
    let bytes = hex::decode(&entry.certificate).expect("a certificate in hex");
    let qc = ResultQc::decode_verified(&bytes, job.roster());
    let qc = qc.expect("a certificate that a quorum of survivors has signed");
    assert_eq!(qc.context.to_string(), entry.ctx);
    assert_eq!(qc.sum_root.to_string(), entry.sum_root);
    assert_eq!(qc.state_hash.to_string(), entry.state_hash);
    let mut survivors_and_dropouts = [entry.survivors.clone(), entry.dropped.clone()].concat();
    let mut cohort = entry.cohort.clone();
    survivors_and_dropouts.sort();
    cohort.sort();
    assert_eq!(
        survivors_and_dropouts, cohort,
        "the cohort must equal the survivors plus the dropouts"
    );
    assert_eq!(qc.survivors.len(), entry.survivors.len());
    qc
}

fn sum(folder: &Path, round: u32) -> Vec<u8> {
    let path = folder.join("sums").join(format!("{round:04}.bin"));
    fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}
