//! The source statement: this agency's signed declaration of the data with which it participates in a job. The
//! statement is sent with every reply that accepts the job, and is written to the audit log before it is sent.
//!
//! The statement names the version of the dataset's registration, never that of its contents, and the basis of approval.
//! This module reads no dataset, and none of the node's decisions depends on the statement.

use tributary_job::source::{ApprovalKind, SignedSource, SourceStatement};
use tributary_wire::limits::MAX_SOURCE_BYTES;
use tributary_wire::session::{FromNode, JobDecision, JobReply, SignedJson};

use super::ActiveJob;
use crate::consent::ApprovalBasis;
use crate::engine::{Engine, Output};

/// A statement with its signature.
pub(in crate::engine) struct SignedStatement {
    text: String,
    signature: [u8; 64],
}

impl Engine {
    /// Signs the source statement of a job. If that fails, the job runs without one.
    pub(in crate::engine) fn sign_source_statement(
        &self,
        job: &ActiveJob,
        basis: &ApprovalBasis,
        out: &mut Vec<Output>,
    ) -> Option<SignedStatement> {
        // A restored job that waits for memory has read nothing yet. Its statement follows the load, before any round.
        if job.dataset_version.content.is_empty() {
            return None;
        }
        let spec = job.job.spec();
        let (approval, study, until) = match basis {
            ApprovalBasis::Policy | ApprovalBasis::Automatic => (ApprovalKind::Policy, None, None),
            ApprovalBasis::Steward { expires, .. } => (ApprovalKind::Steward, None, Some(expires)),
            ApprovalBasis::Study { expires, study, .. } => {
                let study =
                    tributary_job::source::may_name_study(&job.job, study).then(|| study.clone());
                (ApprovalKind::Study, study, Some(expires))
            }
        };
        let statement = SourceStatement {
            version: SourceStatement::VERSION,
            job: job.hash_hex(),
            agency: self.setup.agency.clone(),
            dataset: spec.dataset.clone(),
            card: self.card_hash(&spec.dataset).map(hex::encode),
            dataset_version: job.dataset_version.registration.clone(),
            approval,
            study,
            until: until.cloned(),
            extensions: Default::default(),
            critical: Vec::new(),
        };
        let statement = match &job.periods {
            Some(filter) => statement.with_periods(&filter.periods),
            None => statement,
        };
        let problem = match statement.sign(&self.setup.identity) {
            Ok((text, signature)) if text.len() <= MAX_SOURCE_BYTES => {
                return Some(SignedStatement { text, signature });
            }
            Ok((text, _)) => format!("the statement is too large ({} bytes)", text.len()),
            Err(error) => error.to_string(),
        };
        let name = &spec.name;
        out.push(Output::Note(format!("job {name} runs without a source statement: {problem}")));
        None
    }
}

impl ActiveJob {
    /// Keeps the latest statement in memory, and returns it for the audit log if it changed.
    pub(in crate::engine) fn update_source(
        &mut self,
        source: Option<SignedStatement>,
    ) -> Option<SignedSource> {
        let previous = std::mem::replace(&mut self.source, source);
        let source = self.source.as_ref()?;
        if previous.is_some_and(|previous| previous.text == source.text) {
            return None;
        }
        Some(SignedSource {
            statement: source.text.clone(),
            signature: hex::encode(source.signature),
            card: None,
            from_round: self.next_possible_round(),
        })
    }

    /// Builds the acceptance frame, with the source statement.
    pub(in crate::engine) fn acceptance(&self) -> Output {
        let signed = |source: &SignedStatement| SignedJson {
            text: source.text.clone().into_bytes(),
            signature: source.signature,
        };
        let (job, source) = (self.hash(), self.source.as_ref().map(signed));
        Output::Send(FromNode::JobReply(JobReply { job, answer: JobDecision::Accepted, source }))
    }
}
