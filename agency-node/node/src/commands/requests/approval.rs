//! Drafts, signs and stores a steward's approval of a job or study. The caller supplies the function that validates the
//! approval.

use anyhow::{Context, bail};
use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};

use crate::approval::briefs::REVEALS_CHANGE;
use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::{CommandContext, find_dataset};
use crate::consent::{ANY_VERSION, Approval, Consent, Decision, Passkey, SignedApproval};
use crate::state::audit::{self, Event, PasskeyProof};
use crate::state::storage::Change;

/// The terms of an approval.
#[derive(Clone, Copy)]
pub(crate) struct ApprovalTerms<'a> {
    /// How long the approval stays valid after it is drafted.
    pub(crate) expires: Duration,
    /// Whether a job's agencies become the dataset's standing set.
    pub(crate) standing_set: bool,
    /// Whether the approval covers jobs with a custom neural network.
    pub(crate) own_networks: bool,
    /// The dataset version that the steward reviewed, which must still be current. Without it, the approval of a study
    /// covers every version, because its end would reveal that a record has changed.
    pub(crate) expected_version: Option<&'a str>,
}

/// The confirmation of a stored approval.
#[derive(Debug)]
pub(crate) struct ApprovalReceipt {
    /// Names the steward, what was approved, and the expiry time.
    pub(crate) summary: String,
    /// A note that the approval was unnecessary, that more are needed, or what its end reveals.
    pub(crate) note: Option<String>,
}

impl ApprovalReceipt {
    /// Creates the receipt of an approval that covers every version, or else only one.
    pub(super) fn new(summary: String, note: Option<String>, any_version: bool) -> Self {
        let disclosure = (!any_version).then(|| REVEALS_CHANGE.to_owned());
        let note = note.into_iter().chain(disclosure).reduce(|a, b| format!("{a}. {b}"));
        Self { summary, note }
    }
}

/// A signed approval that has yet to be validated, with the details for its audit event.
pub(crate) struct Submission {
    pub(super) approval: Approval,
    signed: SignedApproval,
    key_fingerprint: String,
    /// The passkey that signed the approval, or `None` if a key file did.
    passkey: Option<Passkey>,
    /// The user who submits the approval.
    by: String,
}

impl Submission {
    /// Signs an approval with a steward's key file.
    pub(super) fn with_key(approval: Approval, key: &StewardKey) -> anyhow::Result<Self> {
        let (signed, key_fingerprint) =
            (approval.sign(&key.identity)?, key.identity.verifying_key().fingerprint());
        Ok(Self { approval, signed, key_fingerprint, passkey: None, by: audit::describe_account() })
    }

    /// Creates a submission from a WebAuthn assertion, after verifying it against the steward's registered passkey.
    pub(crate) fn with_passkey(
        consent: &Consent,
        signed: SignedApproval,
        by: String,
    ) -> anyhow::Result<Self> {
        let steward = signed.read()?.steward;
        let passkey = consent.passkeys.get(&steward);
        let passkey = passkey.with_context(|| format!("{steward} has no registered passkey"))?;
        let (approval, key_fingerprint) = (signed.verify_passkey(passkey)?, passkey.fingerprint());
        Ok(Self { approval, signed, key_fingerprint, passkey: Some(passkey.clone()), by })
    }
}

/// The effect of an approval on its request, with an explanation for the steward.
pub(super) enum Effect {
    /// The approval authorises the request.
    Authorises,
    /// The request is authorised even without this approval.
    Unnecessary(String),
    /// The approval is valid, but more are needed.
    NeedsMoreApprovals(String),
    /// The approval would be invalid.
    Invalid(String),
}

/// Drafts the approval that a steward signs for a request. The approval expires no later than `end`, which is the end
/// of the study, or `None` for a job.
pub(super) async fn draft(
    context: &CommandContext,
    steward: &str,
    (hash, dataset): (&str, &str),
    ApprovalTerms { expires, standing_set, own_networks, expected_version }: ApprovalTerms<'_>,
    end: Option<OffsetDateTime>,
) -> anyhow::Result<Approval> {
    ensure_dataset_available(context, hash, dataset).await?;
    let version = if end.is_some() && expected_version.is_none() {
        ANY_VERSION.to_owned()
    } else {
        context.version(dataset).map_err(anyhow::Error::msg)?
    };
    if let Some(expected_version) =
        expected_version.filter(|expected_version| *expected_version != version)
    {
        bail!(
            "the dataset {dataset} is version {version} now, not {expected_version}: review the request again"
        );
    }
    let issued = context.now.time().context("this node cannot determine the current time")?;
    let expires = issued.checked_add(expires).into_iter().chain(end).min();
    let expires = expires.context("--expires is too far in the future")?.format(&Rfc3339)?;
    let (subject, times) = ((&*context.config.agency, hash), (&*context.now.0, &*expires));
    Ok(Approval {
        own_networks,
        standing_set,
        ..Approval::new(subject, (dataset, &version), steward, times)
    })
}

/// Fails if a job or a study may not use its dataset any more.
async fn ensure_dataset_available(
    context: &CommandContext,
    hash: &str,
    dataset: &str,
) -> anyhow::Result<()> {
    if let Some(row) = context.storage.withdrawn().await?.get(dataset) {
        bail!(
            "the dataset {dataset} has been withdrawn since {}, and no job can use it again",
            row.since()
        );
    }
    if let Some(since) = context.storage.retired().await?.get(dataset)
        && !context.storage.open_jobs().await?.iter().any(|open| hex::encode(open.hash()) == hash)
    {
        bail!(
            "the dataset {dataset} has been retired since {since}, and no new job may use it: `tributary node dataset \
             retire {dataset} --undo` reinstates it"
        );
    }
    find_dataset(&context.datasets, dataset)?;
    Ok(())
}

/// Stores an approval unless it is invalid. `judge` evaluates the approval as the daemon will, and receives the
/// `Consent` that the node would have after storing it. Returns any note for the steward.
pub(super) async fn store(
    context: &CommandContext,
    Submission { approval, signed, key_fingerprint: steward_key, passkey, by }: Submission,
    is_study: bool,
    judge: impl FnOnce(&SignedApproval, &Consent) -> anyhow::Result<Effect>,
) -> anyhow::Result<Option<String>> {
    let hash = &approval.job.clone();
    // Check the dataset again, because a passkey signature arrives some time after the approval was drafted.
    ensure_dataset_available(context, hash, &approval.dataset).await?;
    let decision = Decision::Approved { approval: signed.clone() };
    let (note, needs_more_approvals) = match judge(&signed, &context.consent_with(hash, &decision))?
    {
        Effect::Authorises => (None, false),
        Effect::Unnecessary(note) => (Some(note), false),
        Effect::NeedsMoreApprovals(why) => (Some(why), true),
        Effect::Invalid(why) => bail!("this approval would not be valid: {why}"),
    };
    let Approval { job, dataset, dataset_version, own_networks, steward, expires, .. } = approval;
    let proof = passkey.map(|passkey| Box::new(PasskeyProof { approval: signed, passkey }));
    let event = if is_study {
        Event::StudyApproved {
            study: job,
            dataset,
            dataset_version,
            own_networks,
            steward,
            steward_key,
            expires,
            by,
            proof,
        }
    } else {
        Event::Approved { job, dataset, dataset_version, steward, steward_key, expires, by, proof }
    };
    // Reading the dataset may have taken so long that a steward has refused the request in the meantime.
    context.ensure_no_new_refusal(hash).await?;
    context.record(&event, Change::Decide { job: hash, decision: &decision }).await?;
    if needs_more_approvals {
        // Storing a decision clears the mark that the request needs a steward, so set that mark again.
        context.storage.mark_steward_asked(hash).await?;
    }
    Ok(note)
}
