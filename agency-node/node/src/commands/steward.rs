//! The `tributary node steward` commands, which register the keys whose signatures count as approvals.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Subcommand;
use tributary_messages::say;
use tributary_secagg::{Identity, VerifyingKey};

use super::{DataDirArg, ListingArgs};
use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::{CommandContext, Passphrase, store_refusal};
use crate::commands::support::io::print_json;
use crate::consent::{Decision, SignedApproval, StewardRow, check_steward_name};
use crate::state::audit::{self, Event};
use crate::state::storage::{Change, PasskeyRow};

/// Manage data stewards, whose signatures count as approvals.
#[derive(Debug, Subcommand)]
pub enum Steward {
    /// Create a key for a data steward and register the public key.
    ///
    /// The key file belongs to the steward: keep it where nobody else can read it, not in the node's directory. The
    /// policy's approval.stewards lists the datasets for which each steward may approve requests.
    Add {
        #[command(flatten)]
        dir: DataDirArg,
        /// The steward's name, as in the policy.
        name: String,
        /// The key file to create.
        #[arg(
            long,
            value_name = "FILE",
            conflicts_with = "public",
            required_unless_present_any = ["public", "passkey"]
        )]
        key: Option<PathBuf>,
        #[command(flatten)]
        passphrase: Passphrase,
        /// Do not encrypt the key file. File permissions still let only its owner read it.
        #[arg(long, conflicts_with_all = ["passphrase_file", "public"])]
        no_passphrase: bool,
        /// Register this public key, in hex as `steward key` prints it, instead of creating a key file.
        #[arg(long, value_name = "HEX", conflicts_with = "passphrase_file")]
        public: Option<String>,
        /// Register the passkey that the steward has created at the desk (the stewards' web interface). Get the
        /// passkey's fingerprint from the steward, in person or by telephone: an administrator of the agency's identity
        /// provider could sign in as the steward and create a passkey.
        #[arg(long, value_name = "FINGERPRINT", conflicts_with_all = ["key", "public", "passphrase_file", "no_passphrase"])]
        passkey: Option<String>,
    },
    /// Create a key file on the steward's own machine, and print the public key for `steward add
    /// --public`. Needs no data directory.
    Key {
        /// The steward's name, as in the policy.
        name: String,
        /// The key file to create.
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
        #[command(flatten)]
        passphrase: Passphrase,
        /// Do not encrypt the key file. File permissions still let only its owner read it.
        #[arg(long, conflicts_with = "passphrase_file")]
        no_passphrase: bool,
    },
    /// List the registered stewards and what the policy lets each approve.
    List(ListingArgs),
    /// Remove a steward. Every approval that they gave becomes void at once, and stays void if the steward is
    /// registered again.
    Remove {
        #[command(flatten)]
        dir: DataDirArg,
        /// The steward.
        name: String,
        /// Remove only the steward's passkey, and void the approvals that it has signed. If the steward also has a key
        /// file, that key stays registered.
        #[arg(long)]
        passkey: bool,
    },
}

impl Steward {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add { dir, name, key, passphrase, no_passphrase, public, passkey } => {
                check_steward_name(&name).map_err(anyhow::Error::msg)?;
                let context = CommandContext::open(&dir).await?;
                if let Some(fingerprint) = passkey {
                    return add_passkey(&context, &name, &fingerprint).await;
                }
                ensure!(
                    !context.consent.stewards.contains_key(&name),
                    "a steward {name} is already registered; run `tributary node steward remove {name}` first, which \
                     voids their approvals"
                );
                match (public, key) {
                    (Some(public), _) => {
                        let public = VerifyingKey::from_hex(&public)
                            .context("--public: expected a public key of 64 hex digits")?;
                        register_steward(&context, name, public).await
                    }
                    (None, Some(path)) => {
                        let public = create_key_file(&name, &path, &passphrase, no_passphrase)?;
                        // If registration fails, remove the new key file. It would be useless, and would make a retry
                        // fail because key files are never overwritten.
                        register_steward(&context, name, public).await.inspect_err(|_| {
                            if std::fs::remove_file(&path).is_ok() {
                                say!(
                                    "{}: removed, because the registration failed",
                                    path.display()
                                );
                            }
                        })
                    }
                    (None, None) => bail!("give --key FILE or --public HEX"),
                }
            }
            Self::Key { name, key, passphrase, no_passphrase } => {
                check_steward_name(&name).map_err(anyhow::Error::msg)?;
                let public = create_key_file(&name, &key, &passphrase, no_passphrase)?;
                println!("{public}");
                Ok(())
            }
            Self::List(ListingArgs { dir, output }) => {
                list(&CommandContext::open(&dir).await?, output.is_json()).await
            }
            Self::Remove { dir, name, passkey: true } => {
                remove_passkey(&CommandContext::open(&dir).await?, &name).await
            }
            Self::Remove { dir, name, passkey: false } => {
                remove(&CommandContext::open(&dir).await?, &name).await
            }
        }
    }
}

/// Creates a key file without overwriting an existing one.
fn create_key_file(
    name: &str,
    path: &Path,
    passphrase: &Passphrase,
    no_passphrase: bool,
) -> anyhow::Result<VerifyingKey> {
    let passphrase = passphrase.read()?;
    ensure!(
        passphrase.is_some() || no_passphrase,
        "encrypt the key file with --passphrase-file FILE (`-` reads standard input), or use --no-passphrase: then \
         anyone who copies the file can use the key"
    );
    ensure!(!path.exists(), "{} already exists; nothing was changed", path.display());
    let key = StewardKey { name: name.to_owned(), identity: Identity::generate()? };
    key.save(path, passphrase.as_deref().map(String::as_str))?;
    let encryption_note =
        if passphrase.is_some() { "encrypted with the passphrase" } else { "NOT encrypted" };
    say!("{}: the key of {name}, {encryption_note}, mode 0600", path.display());
    Ok(key.identity.verifying_key())
}

pub(super) async fn register_steward(
    context: &CommandContext,
    name: String,
    key: VerifyingKey,
) -> anyhow::Result<()> {
    if let Some((other, _)) = context.consent.stewards.iter().find(|(_, known)| **known == key) {
        bail!("this key is already registered to {other}");
    }
    // An earlier software version may have removed a steward of this name without withdrawing their approvals.
    let voided = void_approvals(context, &name, KeyKind::File).await?;
    let row = StewardRow { name: name.clone(), key, added: context.now.0.clone() };
    context
        .record(&steward_event("added", &row.name, key.fingerprint()), Change::AddSteward(&row))
        .await?;
    println!("{name} is registered with the key {}", key.fingerprint());
    if voided > 0 {
        println!("earlier approvals under this name are void");
    }
    println!("{}", describe_entitlement(&name, context.policy.approval.stewards.get(&name)));
    Ok(())
}

/// Registers the passkey that has this fingerprint, among the steward's pending passkeys (created at the desk but not
/// yet registered). Pending passkeys are never listed, so that the node's operator must obtain the fingerprint from the
/// steward.
pub(crate) async fn add_passkey(
    context: &CommandContext,
    name: &str,
    fingerprint: &str,
) -> anyhow::Result<()> {
    ensure!(
        !context.consent.passkeys.contains_key(name),
        "{name} already has a passkey; run `tributary node steward remove {name} --passkey` first, which voids its \
         approvals, and then {name} creates the new one"
    );
    let normalise = |text: &str| text.replace(['-', ' '], "").to_ascii_lowercase();
    let mut pending = context.storage.pending_passkeys(name).await?.into_iter();
    let passkey =
        pending.find(|passkey| normalise(&passkey.fingerprint()) == normalise(fingerprint));
    let passkey = passkey.with_context(|| {
        format!(
            "{name} has created no passkey with this fingerprint at the desk; nothing was changed. Compare all eight \
             groups of digits with {name}, who can also create another passkey on the desk's Passkey page"
        )
    })?;
    let mut known = context.consent.passkeys.iter();
    if let Some((other, _)) = known.find(|(_, known)| known.public_key == passkey.public_key) {
        bail!("this passkey is already registered to {other}");
    }
    void_approvals(context, name, KeyKind::Passkey).await?;
    let fingerprint = passkey.fingerprint();
    let row = PasskeyRow { steward: name.to_owned(), passkey, added: context.now.0.clone() };
    context
        .record(&steward_event("added", name, fingerprint.clone()), Change::AddPasskey(&row))
        .await?;
    println!("{name} is registered with the passkey {fingerprint}, for {}", row.passkey.origin);
    println!("{}", describe_entitlement(name, context.policy.approval.stewards.get(name)));
    Ok(())
}

pub(crate) async fn remove_passkey(context: &CommandContext, name: &str) -> anyhow::Result<()> {
    let Some(passkey) = context.consent.passkeys.get(name) else {
        bail!("{name} has no registered passkey; see `tributary node steward list`");
    };
    context
        .record(&steward_event("removed", name, passkey.fingerprint()), Change::RemovePasskey(name))
        .await?;
    void_approvals(context, name, KeyKind::Passkey).await?;
    println!("the passkey of {name} is removed; its approvals are void");
    Ok(())
}

/// The kind of key that signed an approval.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyKind {
    File,
    Passkey,
}

/// Permanently withdraws the approvals of studies and of unfinished jobs that a steward signed with this kind of key.
/// Otherwise they would count again if the same key were registered again. Returns the number of withdrawn approvals.
async fn void_approvals(
    context: &CommandContext,
    name: &str,
    kind: KeyKind,
) -> anyhow::Result<usize> {
    let requests = context.storage.requests().await?;
    let is_open = |job: &String| requests.iter().any(|r| r.job == *job && r.outcome.is_none());
    let mut withdrawn = 0;
    let is_of_kind =
        |signed: &SignedApproval| signed.passkey.is_some() == (kind == KeyKind::Passkey);
    for (hash, _) in context
        .consent
        .approvals
        .iter()
        .filter(|(_, by_steward)| by_steward.get(name).is_some_and(is_of_kind))
    {
        let is_study = context.consent.studies.contains_key(hash);
        if !is_study && !is_open(hash) {
            continue;
        }
        let (steward, by, at) = (name.to_owned(), audit::describe_account(), context.now.0.clone());
        let reason = "the steward was removed".to_owned();
        let decision = Decision::Withdrawn { steward, by, at, reason };
        store_refusal(&context.storage, hash, is_study, &decision).await?;
        withdrawn += 1;
    }
    Ok(withdrawn)
}

/// Describes which datasets the policy lets a steward approve, or how to add the steward to the policy. Policy changes
/// need no restart.
fn describe_entitlement(name: &str, datasets: Option<&Vec<String>>) -> String {
    match datasets {
        Some(datasets) => format!("the policy lets {name} approve jobs on {}", datasets.join(", ")),
        None => format!(
            "the policy does not name {name} yet: add them under approval.stewards. The change applies as soon as \
             the file is saved"
        ),
    }
}

/// Prints one line or JSON object for each key. A steward with a key file and a passkey is listed twice.
async fn list(context: &CommandContext, json: bool) -> anyhow::Result<()> {
    let (files, passkeys) = (context.storage.stewards().await?, context.storage.passkeys().await?);
    let approvable_datasets =
        |name: &str| context.policy.approval.stewards.get(name).cloned().unwrap_or_default();
    if json {
        let files = files.iter().map(|row| {
            serde_json::json!({ "name": row.name, "fingerprint": row.key.fingerprint(),
                "key": row.key.to_string(), "added": row.added, "may_approve": approvable_datasets(&row.name) })
        });
        let passkeys = passkeys.iter().map(|row| {
            serde_json::json!({ "name": row.steward, "fingerprint": row.passkey.fingerprint(),
                "key": row.passkey.public_key, "added": row.added, "may_approve": approvable_datasets(&row.steward),
                "passkey_for": row.passkey.origin })
        });
        return print_json(&files.chain(passkeys).collect::<Vec<_>>());
    }
    if files.is_empty() && passkeys.is_empty() {
        println!("no data steward is registered; see `tributary node steward add --help`");
    }
    let files = files.iter().map(|row| (&row.name, row.key.fingerprint()));
    let passkeys = passkeys
        .iter()
        .map(|row| (&row.steward, format!("{} (passkey)", row.passkey.fingerprint())));
    for (name, fingerprint) in files.chain(passkeys) {
        let approvable_datasets = approvable_datasets(name);
        let approvable_datasets = if approvable_datasets.is_empty() {
            "no dataset, according to the policy".to_owned()
        } else {
            approvable_datasets.join(", ")
        };
        println!("{name:<20} {fingerprint}  may approve: {approvable_datasets}");
    }
    Ok(())
}

async fn remove(context: &CommandContext, name: &str) -> anyhow::Result<()> {
    ensure!(
        context.consent.is_registered(name),
        "no steward {name} is registered; see `tributary node steward list`"
    );
    if context.consent.passkeys.contains_key(name) {
        remove_passkey(context, name).await?;
    }
    if let Some(key) = context.consent.stewards.get(name) {
        context
            .record(&steward_event("removed", name, key.fingerprint()), Change::RemoveSteward(name))
            .await?;
        void_approvals(context, name, KeyKind::File).await?;
    }
    println!("{name} is removed; their approvals are void, even if they are registered again");
    Ok(())
}

fn steward_event(action: &str, name: &str, steward_key: String) -> Event {
    let (action, steward, by) = (action.to_owned(), name.to_owned(), audit::describe_account());
    Event::Steward { what: action, steward, steward_key, by }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::requests::decide::approve;
    use crate::consent::Verdict;
    use crate::fixtures::register;
    use crate::fixtures::steward::node_with_pending_job;

    #[tokio::test]
    async fn failed_registration_removes_the_new_key_file() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        std::fs::write(dir.path().join("policy.toml"), crate::policy::EXAMPLE).unwrap();
        let (key, node_key, moved_key) =
            (root.path().join("jane.key"), dir.signing_key_file(), root.path().join("aside"));
        let add = || {
            let passphrase = Passphrase::default();
            let (dir, key) = (DataDirArg { data_dir: dir.path().to_owned() }, Some(key.clone()));
            let name = "jane".to_owned();
            Steward::Add {
                dir,
                name,
                key,
                passphrase,
                no_passphrase: true,
                public: None,
                passkey: None,
            }
            .run()
        };
        // Without the node's signing key no audit event can be written, so the registration fails.
        std::fs::rename(&node_key, &moved_key).unwrap();
        add().await.unwrap_err();
        assert!(!key.exists());
        std::fs::rename(&moved_key, &node_key).unwrap();
        add().await.unwrap();
        assert!(key.exists());
        add().await.unwrap_err();
        assert!(key.exists(), "a registered steward's key file must be kept");
    }

    /// A removed steward's approvals stay void even if an earlier software version removed the steward without
    /// withdrawing them.
    #[tokio::test]
    async fn approvals_stay_void_when_a_removed_key_is_registered_again() {
        let (_root, dir, job) = node_with_pending_job().await;
        let context = async || CommandContext::from_dir(dir.clone()).await.unwrap();
        let jane = register(&context().await, "jane").await;
        let public = jane.identity.verifying_key();
        for by_command in [true, false] {
            let days = time::Duration::days(30);
            approve(&context().await, &job, &jane, days, None).await.unwrap();
            assert_eq!(context().await.consent.approvals_of(&job).count(), 1);
            if by_command {
                remove(&context().await, "jane").await.unwrap()
            } else {
                let removal = Change::RemoveSteward("jane");
                context()
                    .await
                    .record(&steward_event("removed", "jane", public.fingerprint()), removal)
                    .await
                    .unwrap();
            }
            register_steward(&context().await, "jane".to_owned(), public).await.unwrap();
            let after = context().await;
            let parsed_job = after.parse_job(&after.request(&job).await.unwrap()).unwrap();
            let verdict = after.verdict(&parsed_job, &after.consent);
            assert!(matches!(verdict, Verdict::Pending(_)), "{by_command}: {verdict:?}");
        }
    }

    #[test]
    fn entitlement_message_does_not_ask_for_a_restart() {
        let allowed =
            describe_entitlement("jane", Some(&vec!["stays".to_owned(), "visits".to_owned()]));
        assert!(allowed.ends_with("jobs on stays, visits"), "{allowed}");
        let unnamed = describe_entitlement("jane", None);
        assert!(unnamed.contains("as soon as") && !unnamed.contains("restart"), "{unnamed}");
    }
}
