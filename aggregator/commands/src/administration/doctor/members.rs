//! The checks of `doctor` about invitations, agencies, their datasets, and people.

use std::collections::{BTreeMap, BTreeSet};

use tributary_daemon::doctor::Report;
use tributary_store::{OfferedDataset, Store};
use tributary_value::calendar::format_utc;

use super::DoctorContext;
use crate::administration::status;

/// Minimum number of agencies in a sum that can be unmasked.
const MIN_AGENCIES: usize = 3;

/// The command that is suggested for problems at an agency, because only a node can see its policy, stewards and pinned
/// keys.
const NODE_DOCTOR: &str = "tributary node doctor";

impl DoctorContext<'_> {
    pub(super) async fn check_members(
        &self,
        report: &mut Report,
        store: &Store,
        is_service_running: bool,
    ) -> anyhow::Result<()> {
        let agencies =
            store.agencies().await?.into_iter().filter(|agency| agency.revoked_at.is_none());
        let agencies: BTreeSet<String> = agencies.map(|agency| agency.name).collect();
        let invite_again = |agency: &str| self.command(&format!("invite {agency} --again"));
        for (member, expires_at) in store.open_invitations().await? {
            // Skip users, whose member names have the form `role/name`, and enrolled agencies.
            if member.contains('/') || agencies.contains(&member) {
                continue;
            }
            let until = format_utc(expires_at);
            if expires_at < self.now {
                let message = format!(
                    "the invitation of {member} expired unused at {until}; `tributary aggregator node revoke {member}` withdraws it"
                );
                report
                    .problem("expired-invitation", message, invite_again(&member))
                    .with_subject(&member);
            } else {
                let message =
                    format!("{member} has to set up its node; the invitation expires at {until}");
                report
                    .problem(
                        "invitation",
                        message,
                        format!("tributary node setup {member}.invitation"),
                    )
                    .with_subject(&member);
            }
        }
        let locked_out = status::locked_out_members(&store.certificates().await?, self.now);
        let connected: BTreeSet<String> =
            store.connected().await?.into_iter().map(|session| session.agency).collect();
        let offered = store.offered_datasets().await?;
        let agencies_with_datasets: BTreeSet<&String> =
            offered.iter().map(|offer| &offer.agency).collect();
        for agency in &agencies {
            if locked_out.contains(agency) && !(is_service_running && connected.contains(agency)) {
                let message = format!(
                    "{agency} has no valid certificate, and needs a new invitation for `tributary node renew --token-file`"
                );
                report.problem("certificate", message, invite_again(agency)).with_subject(agency);
            } else if is_service_running && !connected.contains(agency) {
                let message =
                    format!("{agency} is not connected; check the cause on the agency's machine");
                report.problem("connection", message, NODE_DOCTOR).with_subject(agency);
            } else if is_service_running && !agencies_with_datasets.contains(agency) {
                let message = format!("{agency} has to register a dataset");
                report
                    .problem(
                        "dataset",
                        message,
                        "tributary node dataset add NAME --path FILE --person COLUMN",
                    )
                    .with_subject(agency);
            }
        }
        if agencies.len() < MIN_AGENCIES {
            let message = format!(
                "a job needs at least {MIN_AGENCIES} agencies, but the federation has {}",
                agencies.len()
            );
            report.problem("too-few-agencies", message, self.command("invite AGENCY..."));
        }
        check_offers(report, &offered, agencies.len());
        let datasets = offered.iter().map(|offer| offer.dataset.as_str()).collect();
        self.check_codebooks(report, store, datasets).await?;
        if self.config.sign_in.is_none()
            && store.persons().await?.iter().all(|person| person.revoked_at.is_some())
        {
            let fix = self.command("invite --researcher NAME");
            report
                .note("people", "no user has a role, so commands work only on this machine")
                .with_fix(fix);
        }
        report
            .note("nodes", "policies, stewards and pinned keys are checked at each agency")
            .with_fix(NODE_DOCTOR);
        Ok(())
    }
}

/// Reports datasets without a dataset card, and those that too few agencies offer. `agencies` is the number enrolled.
fn check_offers(report: &mut Report, offered: &[OfferedDataset], agencies: usize) {
    let mut agencies_by_dataset = BTreeMap::<&str, Vec<&str>>::new();
    for OfferedDataset { agency, dataset, card, .. } in offered {
        agencies_by_dataset.entry(dataset).or_default().push(agency);
        if card.is_none() {
            let message = format!(
                "{agency} has to publish a dataset card for {dataset}, or queries will exclude this agency"
            );
            let fix = format!("tributary node dataset card {dataset} --set CARD");
            report.problem("card", message, fix).with_subject(format!("{agency}/{dataset}"));
        }
    }
    let has_usable_dataset = agencies_by_dataset
        .values()
        .any(|offering_agencies| offering_agencies.len() >= MIN_AGENCIES);
    for (dataset, offering_agencies) in
        agencies_by_dataset.iter().filter(|(_, offering_agencies)| {
            offering_agencies.len() < MIN_AGENCIES && agencies >= MIN_AGENCIES
        })
    {
        let message = format!(
            "the dataset {dataset} is offered only by {}, but a job needs at least {MIN_AGENCIES} agencies with a \
             dataset of the same name",
            offering_agencies.join(" and ")
        );
        let fix = format!("tributary node dataset add {dataset} --path FILE --person COLUMN");
        if has_usable_dataset {
            report.note("rare-dataset", message).with_fix(fix).with_subject(dataset);
        } else {
            report.problem("rare-dataset", message, fix).with_subject(dataset);
        }
    }
}
