//! The checks of `doctor` about invitations, agencies, their datasets, and people.

use std::collections::{BTreeMap, BTreeSet};

use tributary_daemon::doctor::Report;
use tributary_store::{OfferedDataset, Store};
use tributary_value::calendar::format_utc;

use super::Examination;
use crate::administration::status;

/// Minimum number of agencies in a sum that can be unmasked.
const MIN_AGENCIES: usize = 3;

/// Only a node can see its policy, stewards and pinned keys.
const NODE_DOCTOR: &str = "agency-node doctor";

impl Examination<'_> {
    pub(super) async fn check_members(
        &self,
        report: &mut Report,
        store: &Store,
        is_served: bool,
    ) -> anyhow::Result<()> {
        let agencies =
            store.agencies().await?.into_iter().filter(|agency| agency.revoked_at.is_none());
        let agencies: BTreeSet<String> = agencies.map(|agency| agency.name).collect();
        let invite_again = |agency: &str| self.command(&format!("invite {agency} --again"));
        for (member, expires_at) in store.open_invitations().await? {
            // The names of people have a slash.
            if member.contains('/') || agencies.contains(&member) {
                continue;
            }
            let until = format_utc(expires_at);
            if expires_at < self.now {
                let message = format!(
                    "the invitation of {member} expired unused at {until}; `aggregator node revoke {member}` withdraws it"
                );
                report.problem("expired-invitation", message, invite_again(&member)).about(&member);
            } else {
                let message =
                    format!("{member} is invited until {until}, and has to set up its node");
                report
                    .problem(
                        "invitation",
                        message,
                        format!("agency-node setup {member}.invitation"),
                    )
                    .about(&member);
            }
        }
        let locked_out = status::locked_out_members(&store.certificates().await?, self.now);
        let connected: BTreeSet<String> =
            store.connected().await?.into_iter().map(|one| one.agency).collect();
        let offered = store.offered_datasets().await?;
        let offering: BTreeSet<&String> = offered.iter().map(|offer| &offer.agency).collect();
        for agency in &agencies {
            if locked_out.contains(agency) && !(is_served && connected.contains(agency)) {
                let message = format!(
                    "{agency} has no valid certificate, and needs a new invitation for `agency-node renew --token-file`"
                );
                report.problem("certificate", message, invite_again(agency)).about(agency);
            } else if is_served && !connected.contains(agency) {
                let message =
                    format!("{agency} is not connected; check the cause on the agency's machine");
                report.problem("connection", message, NODE_DOCTOR).about(agency);
            } else if is_served && !offering.contains(agency) {
                let message = format!("{agency} has to register a dataset");
                report
                    .problem("dataset", message, "agency-node dataset add NAME --path FILE")
                    .about(agency);
            }
        }
        if agencies.len() < MIN_AGENCIES {
            let message = format!(
                "a job needs {MIN_AGENCIES} agencies, and the federation has {}",
                agencies.len()
            );
            report.problem("too-few-agencies", message, self.command("invite AGENCY..."));
        }
        check_offers(report, &offered, agencies.len());
        if self.config.sign_in.is_none()
            && store.persons().await?.iter().all(|person| person.revoked_at.is_some())
        {
            let fix = self.command("invite --researcher NAME");
            report
                .note("people", "no user has a role, so commands work only on this machine")
                .fix(fix);
        }
        report
            .note("nodes", "policies, stewards and pinned keys are checked at each agency")
            .fix(NODE_DOCTOR);
        Ok(())
    }
}

fn check_offers(report: &mut Report, offered: &[OfferedDataset], agencies: usize) {
    let mut holders = BTreeMap::<&str, Vec<&str>>::new();
    for OfferedDataset { agency, dataset, card, .. } in offered {
        holders.entry(dataset).or_default().push(agency);
        if card.is_none() {
            let message =
                format!("{agency} has to publish a card for {dataset}, or queries will exclude it");
            let fix = format!("agency-node dataset card {dataset} --set CARD");
            report.problem("card", message, fix).about(format!("{agency}/{dataset}"));
        }
    }
    let has_common =
        holders.values().any(|offering_agencies| offering_agencies.len() >= MIN_AGENCIES);
    for (dataset, offering_agencies) in holders.iter().filter(|(_, offering_agencies)| {
        offering_agencies.len() < MIN_AGENCIES && agencies >= MIN_AGENCIES
    }) {
        let message = format!(
            "only {} offer {dataset}, and a job needs {MIN_AGENCIES} agencies with a dataset of the same name",
            offering_agencies.join(" and ")
        );
        let fix = format!("agency-node dataset add {dataset} --path FILE");
        if has_common {
            report.note("rare-dataset", message).fix(fix).about(dataset);
        } else {
            report.problem("rare-dataset", message, fix).about(dataset);
        }
    }
}
