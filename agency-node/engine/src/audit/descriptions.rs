//! One-line descriptions of audit events. The descriptions include untrusted names and reasons from other parties, so
//! display every description only as plain text.

use super::Event;
use super::event::Job;
use crate::consent::standing;

impl Event {
    /// Describes the action, its actor and its reason.
    pub fn describe(&self) -> String {
        match self {
            Self::Enrolled { agency, aggregator, by, .. } => {
                format!("{by} enrolled this node as {agency} at {aggregator}")
            }
            Self::PolicyLoaded { version, .. } => {
                format!("the daemon (version {version}) started and loaded its policy")
            }
            Self::OfferSeen { job, .. } => format!("{} was offered", describe_job(job)),
            Self::RequestOpened { job, why } => {
                format!("job {} is waiting for approval: {why}", short_hash(job))
            }
            Self::JobRefused { job, why, .. } => {
                format!("job {} was refused: {why}", short_hash(job))
            }
            Self::JobAccepted { job, grounds, .. } => {
                format!("{} was accepted: {grounds}", describe_job(job))
            }
            Self::JobPaused { job, why, .. } => {
                format!("job {} was paused: {why}", short_hash(job))
            }
            Self::JobHeld { job, since, why } => {
                format!(
                    "job {} has been held for all agencies since {since}: {why}",
                    short_hash(job)
                )
            }
            Self::TableDegraded { job, dataset, .. } => format!(
                "the export of the dataset {dataset} may be broken, and job {} is spending budget on it: see `tributary node status`",
                short_hash(job)
            ),
            Self::ProblemOpened { code, subject, .. } => {
                format!("{subject} has the open problem {code}: see `tributary node status`")
            }
            Self::JobResumed { job, grounds, .. } => {
                format!("job {} resumed: {grounds}", short_hash(job))
            }
            Self::Release { job, round, operation, dataset, epsilon_spent, .. } => {
                let spent = epsilon_spent
                    .map(|spent| format!("; total epsilon of all jobs on this budget: {spent:.3}"));
                let (job, spent) = (short_hash(job), spent.unwrap_or_default());
                format!("job {job}, round {round}: {operation} on {dataset} was charged{spent}")
            }
            Self::RoundCertified { job, round, survivors, .. } => {
                let agencies = survivors.len();
                format!(
                    "job {}, round {round}: a sum over {agencies} agencies is certified",
                    short_hash(job)
                )
            }
            Self::JobEnded { job, outcome } => {
                format!("job {} ended at this node: {outcome}", short_hash(job))
            }
            Self::ModelReceived { identifier, .. } => {
                format!("the signed release of job {identifier} was received and verified")
            }
            Self::ModelChanged { job, notice } | Self::ModelCurrent { job, notice } => {
                format!("job {}: {notice}", short_hash(job))
            }
            Self::ModelRejected { job, why } => {
                format!("the release of job {} was rejected: {why}", short_hash(job))
            }
            Self::Approved { job, dataset, steward, expires, by, .. } => {
                format!(
                    "{steward} approved job {} on {dataset} until {expires} (entered by {by})",
                    short_hash(job)
                )
            }
            Self::Denied { job, by, reason } => {
                format!("{by} denied job {}: {reason}", short_hash(job))
            }
            Self::Revoked { job, by, reason } => {
                format!("{by} revoked the approval of job {}: {reason}", short_hash(job))
            }
            Self::StudyOffered { study, excluded_by_terms, .. } => {
                let excluded = if *excluded_by_terms {
                    ", which the dataset's terms of use exclude"
                } else {
                    ""
                };
                format!(
                    "{} requests access to {}{excluded}: {}",
                    study.by, study.dataset, study.title
                )
            }
            Self::StudyApproved { study, dataset, steward, expires, own_networks, by, .. } => {
                let study = short_hash(study);
                let networks =
                    if *own_networks { ", including its jobs' custom networks" } else { "" };
                format!(
                    "{steward} approved study {study} of {dataset} until {expires}{networks} (entered by {by})"
                )
            }
            Self::StudyDenied { study, by, reason } => {
                format!("{by} denied study {}: {reason}", short_hash(study))
            }
            Self::StudyRevoked { study, by, reason } => {
                format!("{by} revoked the approval of study {}: {reason}", short_hash(study))
            }
            Self::DatasetAdded { dataset, declared_records, by, .. } => {
                format!("{by} registered {dataset} with {declared_records} declared records")
            }
            Self::DatasetChanged { dataset, is: new_version, .. } => {
                format!(
                    "the file of {dataset} has changed: the dataset is now version {new_version}"
                )
            }
            Self::DatasetMapped { dataset, is: new_version, by, .. } => {
                format!(
                    "{by} changed the mapping or the card of {dataset}: the dataset is now version {new_version}"
                )
            }
            Self::DatasetWithdrawn { dataset, reason, by } => {
                format!("{by} withdrew {dataset}: {reason}")
            }
            Self::Steward { what: action, steward, by, .. } => {
                format!("{by}: steward {steward} {action}")
            }
            Self::StandingSet { dataset, agencies, by } => {
                format!("{by}: the standing set of {dataset} is {}", standing::list(agencies))
            }
            Self::Peer { what: action, agency, by, .. } => {
                format!("{by}: the key of {agency} was {action}")
            }
            Self::CertificateEnds { ends } => {
                format!("this node's certificate expires at {ends} and has not been renewed")
            }
            Self::Operator { command, outcome, by } => format!("{by}, {command}: {outcome}"),
            Self::RecordGap { lost, reason, by } => {
                format!(
                    "{by} continued the audit log although some of its {} entries are lost: {reason}",
                    lost.length
                )
            }
        }
    }
}

/// Describes a job by its name. A query's name is uninformative, so its description is added.
fn describe_job(Job { name, dataset, asks: query_description, .. }: &Job) -> String {
    match query_description {
        Some(query_description) => {
            format!("the query {name} on {dataset} ({})", query_description.trim_end_matches('.'))
        }
        None => format!("the job {name} on {dataset}"),
    }
}

/// Returns the hash prefix by which users identify a job or study.
fn short_hash(hash: &str) -> &str {
    hash.get(..12).unwrap_or(hash)
}
