//! The parts of the operator's page that may call for action: problems, certificates and software versions.

use std::collections::BTreeMap;

use maud::{Markup, html};
use tributary_control_plane::notices::certificates::{Expiry, Holder};
use tributary_control_plane::text::join_truncated;
use tributary_job::version::MANIFEST_VERSION;
use tributary_render::{Column, Text, Tone, badge, facts, message, nowrap, table};
use tributary_value::calendar::{SECONDS_PER_DAY, format_utc_date};

use super::members::{MAX_ROWS, omitted};
use crate::content::operations::{AgencyState, Operations};

/// A certificate in the last third of its lifetime (`Expiry::is_old`) is listed when it expires within this many days,
/// and any certificate whose renewal is due is listed too. Without the restriction to the last third, every member's
/// default 30-day certificate would always be listed.
const LISTED_DAYS: i64 = 30;

/// Maximum number of names in one sentence.
const MAX_NAMES: usize = 12;

/// Renders the problems that need an operator, each with its remedy.
pub fn problems(state: &Operations, now: i64) -> Markup {
    let mut found: Vec<(Tone, &str, Markup)> = Vec::new();
    // Adds a problem with the badge label `kind`. A `subject` of `None` means that nothing has this problem.
    let mut add = |tone, kind, subject: Option<String>, remedy: &str| {
        let text = |subject| html! { (subject) p.note { (Text::from_markdown(remedy)) } };
        found.extend(subject.map(|subject| (tone, kind, text(subject))));
    };
    for fault in &state.faults {
        add(
            Tone::Failure,
            "service",
            Some(fault.clone()),
            "`tributary aggregator status` has the details.",
        );
    }
    let lost = state.lost_objects;
    let lost = (lost > 0).then(|| format!("Stored objects that are missing or changed: {lost}"));
    add(
        Tone::Failure,
        "lost objects",
        lost,
        "`tributary aggregator store check` names them and their jobs.",
    );
    let enrolled = state.agencies.iter().filter(|agency| !agency.report.revoked);
    let absent = |is_selected: fn(&AgencyState) -> bool| {
        let absent =
            enrolled.clone().filter(|agency| agency.session.is_none() && is_selected(agency));
        join_truncated(absent.map(|agency| agency.report.agency.as_str()), MAX_NAMES)
    };
    add(
        Tone::Failure,
        "no valid certificate",
        absent(|agency| agency.report.certificate.is_none()),
        "`tributary aggregator enrol token` creates a token for a new certificate.",
    );
    add(
        Tone::Failure,
        "not connected",
        absent(|agency| agency.report.certificate.is_some()),
        "Jobs continue without these agencies if enough others remain. `tributary node doctor` at the agency gives the cause.",
    );
    let due = state
        .certificates
        .iter()
        .filter(|certificate| certificate.is_due || certificate.ends <= now);
    let due = join_truncated(due.map(|certificate| certificate.holder.to_string()), MAX_NAMES);
    add(Tone::Waiting, "renewal due", due, "The list of certificates below says what to do.");
    let blocked = state.open_jobs.iter().filter(|job| job.stalled || job.summary().stands_still);
    found.extend(blocked.take(MAX_NAMES).map(|job| {
        let summary = job.summary().describe();
        let cause = if job.reason.is_empty() { &job.step } else { &job.reason };
        let text = html! { a href={ "/jobs/" (job.id) } { (job.id) } p { (message(&summary)) } p.note { (cause) } };
        (Tone::Failure, "job stalled", text)
    }));
    html! {
        section.attention[!found.is_empty()] {
            h2 { "Health" }
            @if found.is_empty() {
                p { (badge(Tone::Success, "healthy")) " No fault is reported, no job stands still, all agencies are \
                    connected, and no certificate is due for renewal." }
            } @else {
                ul.items { @for (tone, kind, text) in found { li { (badge(tone, kind)) " " (text) } } }
            }
        }
    }
}

/// Renders the certificates that expire soon, and the expiry dates of the aggregator's own certificates.
pub fn certificates(state: &Operations, now: i64) -> Markup {
    let is_soon = |certificate: &&Expiry| {
        certificate.is_due
            || (certificate.is_old && certificate.ends <= now + LISTED_DAYS * SECONDS_PER_DAY)
    };
    let expiring: Vec<&Expiry> = state.certificates.iter().filter(is_soon).collect();
    let row = |certificate: &&Expiry| {
        let time_left = match (certificate.ends - now).div_euclid(SECONDS_PER_DAY) {
            ..0 => "expired".to_owned(),
            0 => "less than a day".to_owned(),
            1 => "1 day".to_owned(),
            days => format!("{days} days"),
        };
        let tone =
            if certificate.is_due || certificate.ends <= now { Tone::Failure } else { Tone::Plain };
        vec![
            nowrap(&certificate.holder.to_string()),
            nowrap(&format_utc_date(certificate.ends)),
            badge(tone, &time_left),
            html! { div { (Text::from_markdown(renewal(&certificate.holder))) } },
        ]
    };
    let columns = [
        Column::Name("holder"),
        Column::Name("expires"),
        Column::Text("time left"),
        Column::Text("renewal"),
    ];
    let rows: Vec<_> = expiring.iter().take(MAX_ROWS).map(row).collect();
    let later = state.certificates.iter().filter(|certificate| !is_soon(certificate));
    html! {
        section {
            h2 { "Certificates that expire soon" }
            @if expiring.is_empty() { p { "No certificate is close to expiry." } } @else {
                (table("Certificates, by expiry date", &columns, &rows))
                (omitted(expiring.len(), "`tributary aggregator certificate list` shows all certificates."))
            }
            @for certificate in later.filter(|certificate| !matches!(certificate.holder, Holder::Member(_))) {
                p.note { "The certificate of " (certificate.holder.to_string()) " is valid until " (format_utc_date(certificate.ends)) "." }
            }
        }
    }
}

/// How a certificate is renewed, as Markdown.
fn renewal(holder: &Holder) -> &'static str {
    match holder {
        // A person is named `role/name`; an agency's name has no slash.
        Holder::Member(name) if name.contains('/') => {
            "The user's next command renews the certificate."
        }
        Holder::Member(_) => {
            "A running node renews the certificate automatically; `tributary node renew` does so at once."
        }
        Holder::Portal => "Replace the files that `portal.certificate` and `portal.key` name.",
        Holder::Authority => "`tributary aggregator ca rotate` begins the replacement.",
    }
}

/// Renders the software versions of the aggregator's processes and of the nodes.
pub fn versions(state: &Operations) -> Markup {
    let mut by_version = BTreeMap::<&str, Vec<&str>>::new();
    for session in state.agencies.iter().filter_map(|agency| agency.session.as_ref()) {
        by_version.entry(&session.software).or_default().push(&session.agency);
    }
    let mut lines = vec![("this aggregator".to_owned(), env!("CARGO_PKG_VERSION").to_owned())];
    lines.extend(state.processes.iter().map(|process| {
        let since = format_utc_date(process.since);
        (format!("process {}", process.name), format!("{}, since {since}", process.software))
    }));
    lines.extend(by_version.iter().take(MAX_ROWS).map(|(version, agencies)| {
        let agencies = join_truncated(agencies, MAX_NAMES).unwrap_or_default();
        ("connected nodes".to_owned(), format!("{version} at {agencies}"))
    }));
    let lines: Vec<_> = lines.iter().map(|(what, version)| (what.as_str(), version)).collect();
    let is_older = |agency: &&AgencyState| {
        agency.manifest_version.is_some_and(|node_version| node_version < MANIFEST_VERSION)
    };
    let older = state.agencies.iter().filter(is_older).map(|agency| agency.report.agency.as_str());
    html! {
        section {
            h2 { "Versions" }
            (facts(&lines))
            @if let Some(older) = join_truncated(older, MAX_NAMES) {
                p.problem { "Jobs that need the newest features wait until these agencies update their nodes: " (older) "." }
            }
        }
    }
}
