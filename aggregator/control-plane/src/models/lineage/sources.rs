//! Loads a job's source statements, in which each agency signs the dataset version and approval that it used, and loads
//! the withdrawals of the job's datasets.

use tributary_catalogue::find_card_form;
use tributary_job::Job;
use tributary_job::source::{SignedSource, SignedWithdrawal, SourceStatement, Withheld};
use tributary_store::{Store, StoreError, StoredSource, StoredWithdrawal};

use crate::jobs::StoredJob;

/// Loads a job's source statements in the order in which they were stored, attaching the dataset card that a statement
/// names if that card arrived only after the agency had accepted the job.
///
/// # Errors
/// From the store.
pub async fn load_statements(store: &Store, job: &str) -> Result<Vec<SignedSource>, StoreError> {
    let mut statements = Vec::new();
    for source in store.sources(job).await? {
        let mut source = parse_statement(&source)?;
        if source.card.is_none()
            && let Ok(statement) = serde_json::from_str(&source.statement)
        {
            source.card = find_card(store, &statement).await?;
        }
        statements.push(source);
    }
    Ok(statements)
}

/// Loads the source statements that agencies made in mid-job, oldest first. Only these can say that records are withheld.
///
/// # Errors
/// From the store.
pub async fn load_changes(store: &Store, job: &str) -> Result<Vec<SignedSource>, StoreError> {
    let stored = store.sources(job).await?;
    let mut statements = stored.iter().map(parse_statement).collect::<Result<Vec<_>, _>>()?;
    statements.retain(|statement| statement.from_round > 0);
    Ok(statements)
}

/// Returns the warnings about agencies that withheld their records from a job.
///
/// # Errors
/// From the store.
pub async fn withheld_warnings(store: &Store, job: &StoredJob) -> Result<Vec<String>, StoreError> {
    let statements = load_changes(store, &job.id).await?;
    // Deriving a plan is slow.
    if statements.is_empty() {
        return Ok(Vec::new());
    }
    let Ok(planned) = super::planned_job(job) else { return Ok(Vec::new()) };
    let rounds = super::last_round(store, &job.id).await?.map_or(0, |round| round + 1);
    Ok(Withheld::warnings(&planned, rounds, &statements))
}

/// Loads the withdrawals of the datasets in this manifest. A withdrawal that is signed with a key other than the
/// agency's key in the job's roster is omitted, because it could not be verified against the job.
///
/// # Errors
/// From the store, or if the manifest is malformed.
pub async fn load_withdrawals(
    store: &Store,
    manifest: &str,
) -> anyhow::Result<Vec<SignedWithdrawal>> {
    let withdrawals = store.withdrawals().await?;
    if withdrawals.is_empty() {
        return Ok(Vec::new());
    }
    let job = Job::from_canonical(manifest)?;
    let to_signed = |withdrawal: StoredWithdrawal| SignedWithdrawal {
        agency: withdrawal.agency,
        dataset: withdrawal.dataset,
        at: u64::try_from(withdrawal.at).unwrap_or_default(),
        signature: hex::encode(withdrawal.signature),
    };
    Ok(withdrawals
        .into_iter()
        .map(to_signed)
        .filter(|withdrawal| withdrawal.verify_in(&job).is_ok())
        .collect())
}

/// Parses a stored source statement.
///
/// # Errors
/// If it is malformed.
pub fn parse_statement(source: &StoredSource) -> Result<SignedSource, StoreError> {
    serde_json::from_str(&source.text).map_err(|_| StoreError::Corrupt("source.text"))
}

/// Returns the dataset card that a statement names, if it is stored.
///
/// # Errors
/// From the store.
pub async fn find_card(
    store: &Store,
    statement: &SourceStatement,
) -> Result<Option<String>, StoreError> {
    let Some(card_hash) = &statement.card else { return Ok(None) };
    let card = store.card(&statement.agency, &statement.dataset).await?;
    Ok(card.and_then(|card| find_card_form(&card.text, card_hash)))
}
