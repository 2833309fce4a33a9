//! The `tributary node setup` command, which enrols a node from an invitation, configures it and starts the daemon.
//!
//! Each step is equivalent to a separate command, such as `enrol` or `dataset add`, and is skipped if its result
//! exists. The data directory is the only record of progress, so the command can be interrupted anywhere and run again.

mod card;
mod dataset;
pub(crate) mod doctor;
mod documents;
mod extension;
mod interview;
pub(crate) mod libtorch;
mod options;
mod periods;
mod person;
mod proposal;
mod review;
mod roster;
mod steward;
mod table;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::ValueEnum as _;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use tributary_catalogue::SharedCodebook;
use tributary_daemon::doctor::Report;
use tributary_data::mapping::FormatOptions;
use tributary_data::mapping::identities::Repeats;
use tributary_messages::say;
use tributary_process::shell::quoted;
use tributary_process::streams::read_input;
use tributary_training::TrainerKind;
use tributary_transport::roster::RosterFingerprint;
use tributary_transport::{EnrolError, Invitation};

use self::options::Answers;
use self::proposal::Proposal;
use super::budget::copy::{self, BucketArgs};
use super::dataset::card::codebook;
use super::dataset::key::{KeyedDataset, parse_repeats};
use super::dataset::{add, unit};
use super::enrol::{self, Enrol};
use super::policy::preset::{Preset, PresetValues};
use super::status::daemon::Daemon;
use super::support::context::{self, CommandContext};
use super::support::terminal::Terminal;
use crate::budget_ledger::BudgetLedger;
use crate::config::PreparedConfig;
use crate::data_dir::DataDir;

// The options of `setup`.
#[derive(Debug, clap::Args)]
pub(crate) struct Setup {
    /// The node's directory. It is created if it is not there.
    #[arg(long, env = "TRIBUTARY_NODE_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    #[command(flatten)]
    answers: Answers,
    #[command(flatten)]
    table: FormatOptions,
    /// Take answers from this TOML file. Its keys are `invitation` and the names of the options listed in this help
    /// from --proxy to --roster, with underscores in place of hyphens, such as `epsilon_limit`. Command-line options
    /// override the file.
    #[arg(long, value_name = "SETUP.toml")]
    file: Option<PathBuf>,
    /// Never prompt, even on a terminal.
    #[arg(long)]
    no_input: bool,
    /// Do not run the daemon at the end. Use this if a service manager starts the daemon.
    #[arg(long)]
    no_serve: bool,
    /// Run the daemon with this trainer instead of the one set in node.toml.
    #[arg(long, value_name = "TRAINER", conflicts_with = "no_serve",
        value_parser = PossibleValuesParser::new(TrainerKind::NAMES).try_map(|name| name.parse::<TrainerKind>()))]
    trainer: Option<TrainerKind>,
}

/// The inputs of the set-up steps: the answers from options or a file, and the terminal that prompts for missing ones.
struct Steps {
    answers: Answers,
    /// The content of `--codebook`, which may come from standard input.
    codebook: Option<SharedCodebook>,
    terminal: Option<Terminal>,
    /// The defaults of the prompts for the dataset that is being set up.
    proposal: Proposal,
}

impl Setup {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let answers = match &self.file {
            Some(file) => self.answers.with_file(file)?,
            None => self.answers,
        };
        answers.check()?;
        let codebook = answers.codebook.as_deref().map(codebook::read).transpose()?;
        let roster = answers.roster.as_deref().map(str::parse).transpose().context("--roster")?;
        let terminal = Terminal::open().filter(|_| !self.no_input);
        let mut steps = Steps { answers, codebook, terminal, proposal: Proposal::default() };
        if steps.terminal.is_none() {
            steps.check_complete(&self.data_dir).await?;
        }
        let dir = steps.enrol(&self.data_dir).await?;
        if let Err(error) = steps.configure(&dir, self.table, roster).await {
            say!(
                "The set-up is not complete. Finished steps are kept: run the command again to continue."
            );
            return Err(error);
        }
        let mut report = doctor::examine(dir.path(), doctor::Scope::BeforeStart).await;
        report.outcomes.clear();
        let mut notes = std::mem::take(&mut report.notes);
        notes.retain(|note| doctor::SETUP_NOTES.contains(&note.check));
        print!("{}", Report { notes, ..Report::default() }.to_text());
        if report.problems.is_empty() {
            println!("the set-up is complete");
        } else {
            println!("remaining steps, as listed by `tributary node doctor`:");
            print!("{}", report.to_text());
        }
        if matches!(Daemon::probe(&dir)?, Daemon::Running(_)) {
            println!("the daemon is already running and applies these changes automatically");
        } else if self.no_serve {
            println!("next: tributary node serve --data-dir {}", quoted(dir.path()));
        } else {
            println!(
                "serving until Ctrl-C; `tributary node serve` or the service unit starts the node again"
            );
            crate::serve::serve(&dir, self.trainer).await?;
        }
        Ok(())
    }
}

/// Gives a newly enrolled node a store. An existing node gets none, because its agency has not agreed to copies on that disk.
fn store_prepared_records(dir: &DataDir) -> anyhow::Result<()> {
    // The node has used its invitation by now, so a file system that reports no size must not fail the set-up.
    let disk = rustix::fs::statvfs(dir.path());
    let free_bytes = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    let (prepared, file) = (PreparedConfig::within(free_bytes), dir.config_file());
    let text = tributary_files::read_text(&file)? + &prepared.to_lines();
    tributary_files::save(&file, text.as_bytes(), dir.config()?.has_proxy_password())?;
    say!(
        "Jobs on texts or pictures keep prepared copies in {}. To change that, edit `prepared` in node.toml.",
        dir.path().join(prepared.folder).display()
    );
    Ok(())
}

impl Steps {
    /// If required options are missing, fails with a list of all of them. This runs before the invitation's one-time
    /// token is consumed.
    async fn check_complete(&self, path: &Path) -> anyhow::Result<()> {
        let (mut has_dataset, mut has_policy) = (false, path.join("policy.toml").exists());
        let enrolled = DataDir::open(path).ok();
        if let Some(dir) = &enrolled {
            has_dataset = !dir.storage_unchecked().await?.datasets().await?.is_empty();
            has_policy = dir.path().join(dir.config()?.policy).exists();
        }
        let answers = &self.answers;
        let requirements = [
            (enrolled.is_some() || answers.invitation.is_some(), "the invitation file"),
            (has_dataset || answers.path.is_some() || !answers.paths.is_empty(), "--path FILE"),
            (
                has_policy || answers.preset.is_some(),
                "--preset questions|standard|strict|trial|models",
            ),
            (has_policy || answers.steward.is_some(), "--steward NAME"),
        ];
        let missing: Vec<&str> =
            requirements.iter().filter(|(is_met, _)| !is_met).map(|(_, option)| *option).collect();
        ensure!(
            missing.is_empty(),
            "without an interactive terminal, the set-up needs {}; nothing was changed{}",
            missing.join(", "),
            self.advise_on_invitation()
        );
        Ok(())
    }

    /// Returns a line with the proposal for each of the invitation's codebooks of texts or pictures.
    fn advise_on_invitation(&self) -> String {
        let file = self.answers.invitation.as_deref().filter(|file| file.is_file());
        let invitation = file.and_then(|file| read_invitation(file).ok());
        let advise = |(dataset, text): (String, String)| {
            let purpose = SharedCodebook::from_toml(&text).ok()?.codebook.purpose();
            let proposal = Proposal { purpose, agencies: None };
            proposal.is_for_models().then(|| format!("\n{}", proposal.advice(&dataset)))
        };
        invitation.into_iter().flat_map(|found| found.codebooks).filter_map(advise).collect()
    }

    async fn enrol(&self, path: &Path) -> anyhow::Result<DataDir> {
        if let Ok(dir) = DataDir::open(path) {
            let agency = dir.config()?.agency;
            // An enrolled node no longer needs the invitation, so its file may have been deleted.
            if let Some(file) = self.answers.invitation.as_ref().filter(|file| file.exists()) {
                let invitation = read_invitation(file)?;
                let (invited, trusted_authorities) =
                    (invitation.token.member(), dir.credentials(&dir.config()?)?.authorities()?);
                ensure!(
                    invited.to_string() == agency
                        && trusted_authorities.contains(&invitation.token.ca_fingerprint()),
                    "{} is the node of {agency}, and the invitation (of {invited}) is for another agency or federation: \
                     choose another --data-dir; nothing was changed",
                    path.display()
                );
                self.check_codebooks(&invitation)?;
                codebook::save_received(&dir, &invitation.codebooks)?;
            }
            enrol::pending::remove(&dir)?;
            println!("already enrolled as {agency}");
            return Ok(dir);
        }
        let invitation = match (&self.answers.invitation, self.terminal) {
            (Some(file), _) => read_invitation(file)?,
            (None, Some(terminal)) => terminal
                .ask("Path of the invitation file", "", |file| read_invitation(Path::new(file)))?,
            (None, None) => bail!("give the path of the invitation file"),
        };
        self.check_codebooks(&invitation)?;
        let Invitation { aggregator, token, codebooks } = invitation;
        let reinvite_command = format!("tributary aggregator invite {} --again", token.member());
        let enrolment = Enrol::new(path, aggregator, self.answers.proxy.clone());
        enrolment.enrol(&token, Some(codebooks), None).await.map_err(|error| match error.downcast_ref() {
            Some(EnrolError::Token(_) | EnrolError::Refused { .. }) => anyhow::anyhow!(
                "the invitation cannot be used: {error}. The central team writes a new one with `{reinvite_command}`; \
                 then run the set-up with the new invitation. If anyone outside your agency used the old one, tell \
                 the central team at once"
            ),
            _ => error,
        })?;
        let dir = DataDir::open(path)?;
        store_prepared_records(&dir)?;
        Ok(dir)
    }

    fn check_codebooks(&self, invitation: &Invitation) -> anyhow::Result<()> {
        if self.answers.no_codebook || self.answers.codebook.is_some() {
            return Ok(());
        }
        codebook::check_received(&invitation.codebooks)
            .context("nothing was changed; --no-codebook sets up the node without a codebook")
    }

    /// Runs the steps that follow enrolment: those of each dataset, the ledger's copy and the roster.
    async fn configure(
        &mut self,
        dir: &DataDir,
        table_location: FormatOptions,
        roster: Option<RosterFingerprint>,
    ) -> anyhow::Result<()> {
        for answers in self.answers.for_each_dataset() {
            // These answers concern the whole node, and may come from the prompts for an earlier dataset.
            let Answers { steward, ledger_copy, fetch_bases, .. } =
                std::mem::take(&mut self.answers);
            self.answers = Answers { steward, ledger_copy, fetch_bases, ..answers };
            self.configure_dataset(dir, table_location.clone()).await?;
        }
        for dataset in self.awaited_datasets(dir).await? {
            println!(
                "note: the federation has a codebook for {dataset}; to add that dataset, run the set-up again with \
                 --dataset {dataset} --path PATH"
            );
        }
        self.copy_ledger(dir).await?;
        self.pin_roster(dir, roster).await
    }

    /// Runs the steps for one dataset: registration, policy, steward, dataset card, key and periods.
    async fn configure_dataset(
        &mut self,
        dir: &DataDir,
        table_location: FormatOptions,
    ) -> anyhow::Result<()> {
        let dataset = match self.choose_table(dir, table_location).await? {
            Some(table) => Some(self.add_dataset(dir, table).await?),
            None => {
                let Answers { card, codebook, person, .. } = &self.answers;
                ensure!(
                    card.is_none() && codebook.is_none() && person.is_none(),
                    "--card, --codebook and --person need --dataset: this node has several datasets"
                );
                ensure!(
                    !self.answers.confirm_key
                        && !self.answers.confirm_date
                        && self.answers.repeats.is_none(),
                    "--confirm-key, --repeats or --confirm-date needs --dataset: this node has several datasets"
                );
                self.write_policy(dir, BTreeMap::new()).await?;
                None
            }
        };
        let context = CommandContext::load_quietly(dir).await?;
        // When resuming an interrupted run, take the steward's name from the policy that the interrupted run wrote.
        let policy_stewards = context.policy.approval.stewards.keys();
        let has_steward = policy_stewards.clone().any(|name| context.consent.is_registered(name));
        let steward_name = self
            .answers
            .steward
            .as_ref()
            .or(policy_stewards.clone().next().filter(|_| !has_steward));
        match steward_name {
            Some(steward_name) if context.consent.is_registered(steward_name) => {
                println!("the steward {steward_name} is already registered")
            }
            Some(steward_name) => {
                crate::consent::check_steward_name(steward_name).map_err(anyhow::Error::msg)?;
                steward::register(dir, steward_name, &self.answers, self.terminal).await?;
            }
            None => {}
        }
        let Some(dataset) = dataset else { return Ok(()) };
        if !dataset.has_codebook_card {
            if context.cards.contains_key(&dataset.name) {
                println!("the card of {} is kept", dataset.name);
            } else {
                self.publish_or_draft(dir, &dataset).await?;
            }
        }
        let key = dataset.key.as_deref();
        if self.answers.confirm_key {
            KeyedDataset::load(dir, &dataset.name)
                .await?
                .confirm(key)
                .await
                .context("--confirm-key")?;
        } else if !dataset.had_card {
            KeyedDataset::load(dir, &dataset.name).await?.offer(key, self.terminal).await?;
        }
        let keyed = KeyedDataset::load(dir, &dataset.name).await?;
        if let Some(repeats) = &self.answers.repeats {
            let repeats = parse_repeats(repeats)?;
            // Among several tables, `separate` may be meant for another one. A table without a key has separate records
            // already, and replacing `versions` would weaken its privacy unit.
            if self.answers.paths.len() > 1
                && repeats == Repeats::Separate
                && !keyed.lacks_statement()
            {
                keyed.print_statement();
            } else {
                keyed
                    .state_repeats(repeats, self.answers.order.clone())
                    .await
                    .context("--repeats")?;
            }
        } else if !dataset.had_card || self.answers.confirm_key {
            keyed.offer_repeats(self.terminal).await?;
        }
        self.open_periods(dir, &dataset.name).await
    }

    /// Starts the copy of the budget ledger, if the answers name a folder and the node keeps no copy yet.
    async fn copy_ledger(&self, dir: &DataDir) -> anyhow::Result<()> {
        let Some(folder) = &self.answers.ledger_copy else { return Ok(()) };
        if let Some(kept) = dir.config()?.ledger_copy {
            println!("the copy of the budget ledger in {} is kept", kept.location);
            return Ok(());
        }
        let settings = BucketArgs::default().settings(&folder.to_string_lossy(), None)?;
        let _lock = crate::state::ledger_handover::lock_directory(dir.path(), "setup").await?;
        copy::start(dir, settings).await
    }

    async fn write_policy(
        &mut self,
        dir: &DataDir,
        person_columns: BTreeMap<String, String>,
    ) -> anyhow::Result<()> {
        let path = dir.path().join(dir.config()?.policy);
        if has_policy(dir)? {
            let preset_note = match self.answers.preset {
                Some(Preset::Models) if !self.answers.widen_policy => {
                    "; --widen-policy adds any rules of the preset that it lacks"
                }
                Some(Preset::Models) | None => "",
                Some(_) => ", regardless of --preset",
            };
            println!("the policy {} is kept{preset_note}", path.display());
            return Ok(());
        }
        let preset = match (self.answers.preset, self.terminal) {
            (Some(preset), _) => preset,
            (None, Some(terminal)) => ask_preset(terminal, self.proposal.preset())?,
            (None, None) => bail!("give --preset"),
        };
        let publish_limits = match (self.answers.publish_limits, self.terminal) {
            (Some(choice), _) => choice,
            (None, Some(terminal)) => terminal
                .confirm("Show researchers the policy's limits, so that their jobs fit", true)?,
            (None, None) => true,
        };
        self.answers.steward = steward::name(&self.answers, self.terminal)?;
        let storage = dir.storage_unchecked().await?;
        let datasets: Vec<String> =
            storage.datasets().await?.into_iter().map(|row| row.name).collect();
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        let limits = datasets.iter().filter_map(|name| Some(ledger.status(name)?.limit));
        let modes =
            datasets.iter().filter_map(|name| Some(unit::mode_of(ledger.status(name)?.unit)));
        let text = preset.policy(&PresetValues {
            datasets: &datasets,
            stewards: self.answers.steward.as_slice(),
            epsilon_limit: limits.reduce(f64::max).unwrap_or(add::DEFAULT_EPSILON),
            publish_limits,
            modes: &Vec::from_iter(modes),
            person_columns,
            min_survivors: self.answers.min_survivors,
            fetch_bases: self.answers.fetch_bases,
        });
        tributary_files::replace(&path, text.as_bytes(), Some(0o644))
            .with_context(|| format!("writing {}", path.display()))?;
        let visibility = if publish_limits { "see" } else { "do not see" };
        let outcome = format!(
            "the policy is the preset {}; researchers {visibility} its limits",
            preset.name()
        );
        println!("{}: {outcome}", path.display());
        if let Some(count) = self.answers.min_survivors.filter(|_| self.terminal.is_none()) {
            println!("{}", proposal::explain_survivors(count));
        }
        context::audit_command(&storage, "setup", &outcome).await
    }
}

/// Whether the node has a policy file. The set-up never replaces one, even if it is a broken symbolic link.
fn has_policy(dir: &DataDir) -> anyhow::Result<bool> {
    Ok(dir.path().join(dir.config()?.policy).symlink_metadata().is_ok())
}

fn read_invitation(file: &Path) -> anyhow::Result<Invitation> {
    Invitation::parse(&read_input(file, "invitation")?).with_context(|| file.display().to_string())
}

fn ask_preset(terminal: Terminal, proposed: Preset) -> anyhow::Result<Preset> {
    say!("\nThe policy decides what may run here. You can edit it later.");
    for preset in Preset::value_variants() {
        say!("  {:<10} {}", preset.name(), preset.help());
    }
    terminal.ask("Preset", &proposed.name(), |name| {
        Preset::from_str(name, true).ok().context("type one of the names above")
    })
}
