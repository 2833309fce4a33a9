//! From a steward's yes to a stored approval, of a job as of a study. Whether it holds is its caller's to judge.

use anyhow::{Context, bail};
use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};

use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::{CommandContext, registered};
use crate::consent::{ANY_VERSION, Approval, Consent, Decision, Passkey, SignedApproval};
use crate::state::audit::{self, Event, PasskeyProof};
use crate::state::storage::Change;

/// On which terms a steward approves.
#[derive(Clone, Copy)]
pub(crate) struct Approving<'a> {
    /// How long.
    pub(crate) expires: Duration,
    /// For every version of the dataset.
    pub(crate) any_version: bool,
    /// Also for jobs that bring a network of their own.
    pub(crate) own_networks: bool,
    /// Only if the dataset is this version.
    pub(crate) seen: Option<&'a str>,
}

/// An approval that holds.
#[derive(Debug)]
pub(crate) struct Approved {
    /// Who has approved what until when.
    pub(crate) words: String,
    /// That it would run without this approval, and why.
    pub(crate) note: Option<String>,
}

/// A signed approval on its way to the judge, with what the audit record says about it.
pub(crate) struct Submission {
    pub(super) approval: Approval,
    signed: SignedApproval,
    key_fingerprint: String,
    /// The passkey, if one has signed.
    passkey: Option<Passkey>,
    /// Who hands it in.
    by: String,
}

impl Submission {
    /// Signs a statement with a key file.
    pub(super) fn with_key(approval: Approval, key: &StewardKey) -> anyhow::Result<Self> {
        let (signed, key_fingerprint) =
            (approval.sign(&key.identity)?, key.identity.verifying_key().fingerprint());
        Ok(Self { approval, signed, key_fingerprint, passkey: None, by: audit::operator() })
    }

    /// A statement with an assertion, if that is by the registered passkey of its steward.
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

/// What an approval does to its request, with words for the steward.
pub(super) enum Effect {
    /// It lets it run.
    Decisive,
    /// That would run without it.
    Needless(String),
    /// It holds, and others have yet to approve.
    TooFew(String),
    /// It would not hold.
    Void(String),
}

/// What a steward is to sign for a request on a dataset, which ends at `end` at the latest.
pub(super) async fn draft(
    context: &CommandContext,
    steward: &str,
    (hash, dataset): (&str, &str),
    Approving { expires, any_version, own_networks, seen }: Approving<'_>,
    end: Option<OffsetDateTime>,
) -> anyhow::Result<Approval> {
    ensure_on_offer(context, hash, dataset).await?;
    let version = match any_version {
        true => ANY_VERSION.to_owned(),
        false => context.version(dataset).map_err(anyhow::Error::msg)?,
    };
    if let Some(seen) = seen.filter(|seen| *seen != version) {
        bail!("the dataset {dataset} is version {version} now, not {seen}: look again");
    }
    let issued = context.now.time().context("this node does not know the time")?;
    let expires = issued.checked_add(expires).into_iter().chain(end).min();
    let expires = expires.context("--expires is too far away")?.format(&Rfc3339)?;
    let (of, times) = ((&*context.config.agency, hash), (&*context.now.0, &*expires));
    Ok(Approval { own_networks, ..Approval::new(of, (dataset, &version), steward, times) })
}

/// Fails if a job or a study may not use its dataset any more.
async fn ensure_on_offer(
    context: &CommandContext,
    hash: &str,
    dataset: &str,
) -> anyhow::Result<()> {
    if let Some(row) = context.storage.withdrawn().await?.get(dataset) {
        bail!("the dataset {dataset} is withdrawn since {}, and no job uses it again", row.since());
    }
    if let Some(since) = context.storage.retired().await?.get(dataset)
        && !context.storage.open_jobs().await?.iter().any(|open| hex::encode(open.hash()) == hash)
    {
        bail!(
            "the dataset {dataset} is retired since {since}, and no new job may use it: `agency-node dataset retire \
             {dataset} --undo` takes that back"
        );
    }
    registered(&context.datasets, dataset)?;
    Ok(())
}

/// Stores an approval, unless it is void: `judge` says so as the node will, by all that is decided with it.
/// Returns what the steward should know.
pub(super) async fn store(
    context: &CommandContext,
    Submission { approval, signed, key_fingerprint: steward_key, passkey, by }: Submission,
    is_study: bool,
    judge: impl FnOnce(&SignedApproval, &Consent) -> anyhow::Result<Effect>,
) -> anyhow::Result<Option<String>> {
    let hash = &approval.job.clone();
    // A passkey signs some time after the statement was drafted.
    ensure_on_offer(context, hash, &approval.dataset).await?;
    let decision = Decision::Approved { approval: signed.clone() };
    let (note, lacks_people) = match judge(&signed, &context.consent_with(hash, &decision))? {
        Effect::Decisive => (None, false),
        Effect::Needless(note) => (Some(note), false),
        Effect::TooFew(why) => (Some(why), true),
        Effect::Void(why) => bail!("this approval would not hold: {why}"),
    };
    let Approval { job, dataset, dataset_version, own_networks, steward, expires, .. } = approval;
    let proof = passkey.map(|passkey| Box::new(PasskeyProof { approval: signed, passkey }));
    let event = match is_study {
        true => Event::StudyApproved {
            study: job,
            dataset,
            dataset_version,
            own_networks,
            steward,
            steward_key,
            expires,
            by,
            proof,
        },
        false => Event::Approved {
            job,
            dataset,
            dataset_version,
            steward,
            steward_key,
            expires,
            by,
            proof,
        },
    };
    // To read the dataset may have taken long.
    context.ensure_no_new_refusal(hash).await?;
    context.record(&event, Change::Decide { job: hash, decision: &decision }).await?;
    if lacks_people {
        context.storage.mark_steward_asked(hash).await?;
    }
    Ok(note)
}
