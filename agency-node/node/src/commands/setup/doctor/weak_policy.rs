//! The checks of `doctor` that compare the policy with the presets. They give notes only, because the rules of a policy
//! are the agency's choice.

use tributary_daemon::doctor::Report;
use tributary_engine::policy::ROSTER_CORRUPT_FRACTION;

use super::NodeDiagnostics;
use crate::consent::Consent;
use crate::policy::Approval;

impl NodeDiagnostics<'_> {
    pub(super) fn compare_with_presets(&self, report: &mut Report, consent: &Consent) {
        let Some(policy) = self.policy else { return };
        let fix = self.command("policy tighten");
        if policy.approval.roster_corrupt_fraction < ROSTER_CORRUPT_FRACTION {
            let preset = Approval::default();
            let peers = consent.peers.len();
            let accepted = policy.approval.unreviewed_colluders(peers).max(policy.min_colluders);
            let message = format!(
                "the policy is weaker than the presets: by leaving agencies out of a job, the aggregator can lower the \
                 number of tolerated colluders to {accepted} without a steward's review. The presets require a fifth \
                 of the pinned roster, which is now {} of {} agencies",
                preset.unreviewed_colluders(peers),
                peers + 1
            );
            if accepted < preset.unreviewed_colluders(peers).max(2) {
                report.note("colluders", message).with_fix(&fix);
            }
        }
        if !policy.require_sandbox && !policy.model_families.is_empty() {
            let message = "the policy is weaker than the presets: it lets a trainer program run without its sandbox";
            report.note("require-sandbox", message).with_fix(&fix);
        }
    }
}
