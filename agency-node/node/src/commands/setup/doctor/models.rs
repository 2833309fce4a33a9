//! The checks of `doctor` for datasets of texts and pictures: whether the policy allows pretrained models, whether a
//! confined trainer is there, and whether approved jobs have their base models.

use tributary_catalogue::{DatasetCard, Purpose};
use tributary_daemon::doctor::Report;
use tributary_training::TrainerKind;
use tributary_training::trainers::Machine;

use super::{NodeDiagnostics, Scope, edit_command};
use crate::commands::model::base::{base_of, missing_model_note};
use crate::commands::policy::models::{JOB_EPSILON, allows_pretrained};
use crate::commands::support::context::CommandContext;
use crate::consent::Verdict;
use crate::policy::Policy;

/// The name of the finding that the policy allows no model for a dataset of texts or pictures.
pub(super) const MODEL_FAMILY: &str = "model-family";

/// The name of the finding that a trainer is missing or does not start.
pub(super) const TRAINER: &str = "trainer";

/// The model families that read only tables.
const TABLE_FAMILIES: [&str; 3] = ["trees", "mlp", "cox"];

impl NodeDiagnostics<'_> {
    pub(super) async fn check_models(&self, report: &mut Report, scope: Scope) {
        // Other checks report a policy or a database that cannot be read.
        let Ok(context) = CommandContext::load_quietly(self.dir).await else { return };
        let (policy, mut needs_trainer) = (&context.policy, false);
        let retired = context.storage.retired().await.unwrap_or_default();
        let withdrawn = context.storage.withdrawn().await.unwrap_or_default();
        for (name, text) in &context.cards {
            let Ok(card) = DatasetCard::from_canonical(text) else { continue };
            let is_offered = !retired.contains_key(name) && !withdrawn.contains_key(name);
            if !is_offered || card.codebook().purpose() == Purpose::Table {
                continue;
            }
            if allows_pretrained(policy) {
                needs_trainer |= self.check_trainer_is_installed(report, policy, name, &card);
            } else {
                self.report_families(report, &context, name, &card);
            }
        }
        if scope == Scope::All {
            self.probe_trainers(report, policy);
            self.check_bases(report, &context).await;
        } else if needs_trainer {
            self.probe_one_trainer(report, policy);
        }
    }

    /// Reports a policy that allows only models of tables. That is a problem if the dataset has no number or date for them.
    fn report_families(
        &self,
        report: &mut Report,
        context: &CommandContext,
        name: &str,
        card: &DatasetCard,
    ) {
        let families = &context.policy.model_families;
        if !families.iter().all(|family| TABLE_FAMILIES.contains(&family.as_str())) {
            return;
        }
        let limit = context.ledger.status(name).map_or(JOB_EPSILON, |status| status.limit);
        let fix = self.command(&format!(
            "policy allow --pretrained-models --epsilon-per-job {}",
            limit.min(JOB_EPSILON)
        ));
        let message = format!(
            "{name} holds texts or pictures, but the policy allows no pretrained model. The fix applies to all datasets"
        );
        let has_measures =
            card.columns.values().any(|column| column.number.is_some() || column.date.is_some());
        let finding = if has_measures || families.is_empty() {
            report.note(MODEL_FAMILY, message).with_fix(fix)
        } else {
            report.problem(MODEL_FAMILY, message, fix)
        };
        finding.with_subject(name);
    }

    /// Returns whether a trainer for the dataset's jobs is installed, and reports it if not.
    fn check_trainer_is_installed(
        &self,
        report: &mut Report,
        policy: &Policy,
        name: &str,
        card: &DatasetCard,
    ) -> bool {
        let Machine { kind, has_libtorch, has_transformers, .. } =
            self.dir.trainers(self.config, self.config.trainer, policy).machine();
        let has_texts = card.codebook().purpose() == Purpose::Texts;
        if kind != TrainerKind::Reference && (has_transformers || (has_texts && has_libtorch)) {
            return true;
        }
        let needed = if has_texts {
            "tuning a language model needs tributary-trainer or tributary-transformers-trainer"
        } else {
            "a classifier on a pretrained encoder needs tributary-transformers-trainer"
        };
        let cause = if kind == TrainerKind::Reference {
            "node.toml allows only the built-in trainer"
        } else {
            "that is not installed: install it as docs/reference/node/trainers.md describes, and name it in node.toml"
        };
        let (message, fix) =
            (format!("on {name}, {needed}, but {cause}"), edit_command(&self.dir.config_file()));
        // The built-in trainer classifies texts.
        let mut columns = card.columns.values();
        let finding = if has_texts
            && columns.any(|column| column.category.is_some() || column.codes.is_some())
        {
            report.note(TRAINER, message).with_fix(fix)
        } else {
            report.problem(TRAINER, message, fix)
        };
        finding.with_subject(name);
        false
    }

    /// Starts the trainer programs that the policy needs, and reports those that fail or lack a part of their sandbox.
    fn probe_trainers(&self, report: &mut Report, policy: &Policy) {
        let trainers = self.dir.trainers(self.config, self.config.trainer, policy);
        match trainers.probe_devices(policy) {
            Ok(probe) => {
                for unconfined in probe.unconfined {
                    let message = unconfined.describe(policy);
                    if policy.require_sandbox {
                        report.problem("sandbox", message, self.edit_policy());
                    } else {
                        report.note("sandbox", message).with_fix(self.command("policy tighten"));
                    }
                }
            }
            Err(problem) if trainers.required_at_start() => {
                report.problem(TRAINER, problem, edit_command(&self.dir.config_file()));
            }
            Err(problem) => {
                let message = format!(
                    "models that need a separate trainer cannot be trained here: {problem}"
                );
                report.note(TRAINER, message);
            }
        }
    }

    /// Like [`Self::probe_trainers`], but does not wait for Python if the libtorch trainer can show what the kernel offers.
    fn probe_one_trainer(&self, report: &mut Report, policy: &Policy) {
        let mut policy = policy.clone();
        if self.dir.trainers(self.config, self.config.trainer, &policy).machine().has_libtorch {
            policy.transformers_model_types.clear();
        }
        self.probe_trainers(report, &policy);
    }

    /// Reports the approved jobs that wait for their base model.
    async fn check_bases(&self, report: &mut Report, context: &CommandContext) {
        for request in context.storage.requests().await.unwrap_or_default() {
            let job = context.parse_job(&request).ok().filter(|_| request.outcome.is_none());
            let Some(job) = job else { continue };
            let Some(missing) = missing_model_note(context, &job) else { continue };
            if matches!(context.verdict(&job, &context.consent), Verdict::Granted(_)) {
                let hash = request.job.get(..12).unwrap_or(&request.job);
                let message = format!("{} is approved, but {missing}", job.spec().name);
                let fix = self.command(&format!("model fetch {hash}"));
                // The daemon can download only a model that the job pins to a commit at the hub.
                let is_on_hub = base_of(context, &job).is_some_and(|base| base.revision.is_some());
                let finding = if context.policy.fetch_bases && is_on_hub {
                    report.note("base-model", message).with_fix(self.command("status"))
                } else {
                    report.problem("base-model", message, fix)
                };
                finding.with_subject(hash);
            }
        }
    }
}
