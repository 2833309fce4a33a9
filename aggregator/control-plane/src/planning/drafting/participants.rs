//! Selects the agencies of a drafted job, and states why each of the others is left out.
//!
//! This module does not depend on the job's settings.

use std::collections::BTreeMap;

use tributary_catalogue::{Codebook, DatasetCard};
use tributary_drafting::columns::Columns;
use tributary_drafting::{find_name, network_columns, several_network_targets, text_column};
use tributary_settings::nearest::nearest;

use super::DraftRequest;
use crate::catalogue::Entry;
use crate::jobs::omitted_settings::short_list;
use crate::planning::selection::{
    Available, MIN_AGENCIES, OmittedAgency, describe_shortage, has_shortage, outside_largest_group,
};

/// An agency's catalogue entry, and the card in it.
type Member<'a> = (&'a Entry, &'a DatasetCard);

/// The treatment of agencies whose nodes are disconnected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disconnected {
    /// The job can start without waiting for them.
    LeftOut,
    /// The job waits for them.
    Included,
}

/// The agencies that take part in a job.
pub(super) struct Participants<'a> {
    pub(super) members: Vec<Member<'a>>,
    /// Why each other agency does not, and which members the job would wait for.
    pub(super) notes: Vec<String>,
}

/// Selects the largest group of agencies whose cards describe the target, which would accept the job, and which trust
/// each other. `refusal_reasons` has the reason for each agency that is already excluded.
pub(super) fn participants<'a>(
    request: &DraftRequest,
    entries: Vec<&'a Entry>,
    refusal_reasons: &BTreeMap<String, String>,
    disconnected: Disconnected,
) -> Result<Participants<'a>, String> {
    let with_card = |entry: &&'a Entry| Some((*entry, entry.card.as_ref()?));
    let mut members: Vec<Member<'a>> = entries.iter().filter_map(with_card).collect();
    let without_card = entries.iter().filter(|entry| entry.card.is_none());
    let mut omitted: Vec<OmittedAgency> = without_card
        .map(|entry| OmittedAgency::new(entry.agency(), "it publishes no card"))
        .collect();
    let earlier = request.options.earlier.as_ref();
    let mut needed = match (&request.options.network, earlier, &request.options.target) {
        (Some(model), ..) => network_columns(model)?,
        (_, Some(base), _) if !base.reads_any_text => base.columns.clone(),
        (.., Some(_)) if request.options.has_tasks() => Vec::new(),
        (.., Some(target)) => vec![target.clone()],
        (.., None) => {
            let found = text_column(&merge_cards(&members), &request.options);
            vec![found.or_else(|error| earlier.and_then(|base| base.target.clone()).ok_or(error))?]
        }
    };
    needed.extend_from_slice(&request.options.text);
    let optional: Vec<String> = match (&request.options.network, earlier) {
        (Some(model), _) => several_network_targets(model),
        (None, Some(base)) => base.optional_targets.clone(),
        (None, None) if request.options.has_tasks() => request.options.targets().cloned().collect(),
        (None, None) => Vec::new(),
    };
    needed.retain(|column| !optional.contains(column));
    check_offered(&members, &optional, request.options.network.is_some())?;
    // A mistyped target is reported before the agencies that have only the intended one are left out.
    let listed = members.iter().flat_map(|(_, card)| card.columns.keys());
    request.options.separate_unoffered(&Vec::from_iter(listed.map(String::as_str)))?;
    let mut exclude =
        |members: &mut Vec<Member<'a>>, reason: &dyn Fn(&Entry, &DatasetCard) -> Option<String>| {
            members.retain(|(entry, card)| {
                let Some(why) = reason(entry, card) else { return true };
                omitted.push(OmittedAgency::new(entry.agency(), why));
                false
            });
        };
    exclude(&mut members, &|entry, card| {
        needed
            .iter()
            .find_map(|column| missing_target(card, column))
            .or_else(|| missing_targets(card, &optional))
            .or_else(|| refusal_reasons.get(entry.agency()).cloned())
    });
    if disconnected == Disconnected::LeftOut {
        exclude(&mut members, &|entry, _| {
            let why = entry.absence()?;
            Some(format!("{why}; if you name it with --agencies, the job waits for it"))
        });
    }
    let candidates: Vec<&Entry> = members.iter().map(|(entry, _)| *entry).collect();
    let untrusted = outside_largest_group(&candidates, |_| true);
    // A job file may be submitted much later, so agencies that have yet to pin each other's keys do not prevent a draft.
    let has_trusting_group = candidates.len() - untrusted.len() >= MIN_AGENCIES;
    if has_trusting_group {
        exclude(&mut members, &|entry, _| {
            untrusted.iter().find(|one| one.agency == entry.agency()).map(|one| one.reason.clone())
        });
    }
    let columns = merge_cards(&members);
    let names: Vec<&str> = columns.iter().map(|column| column.name()).collect();
    let has_person = request.options.person_column(&names, columns.person()).is_some();
    if !has_person && request.epsilon.unwrap_or_default().0.is_some() {
        let why = "its budget protects each person: --person must name the column that identifies the person";
        exclude(&mut members, &|_, card| (card.facts.unit == "person").then(|| why.to_owned()));
    }
    let available: Vec<Available<'_>> = members.iter().map(|(entry, _)| (*entry).into()).collect();
    if has_shortage(&available) {
        return Err(format!(
            "too few agencies can take part in the job: {}",
            describe_shortage(&request.dataset, &available, &omitted)
        ));
    }
    check_offered(&members, &optional, request.options.network.is_some())?;
    let mut notes: Vec<String> = omitted.iter().map(|one| format!("without {one}")).collect();
    if let Some(first) = untrusted.first().filter(|_| !has_trusting_group) {
        notes.push(format!(
            "the job cannot run until its agencies have pinned each other's keys ({first})"
        ));
    }
    let away = members.iter().filter(|(entry, _)| entry.report.away);
    let away: Vec<&str> = away.map(|(entry, _)| entry.agency()).collect();
    if !away.is_empty() {
        notes.push(format!(
            "the job will wait for agencies that are not connected now: {}",
            short_list(&away)
        ));
    }
    let outdated = members.iter().filter(|(entry, _)| entry.is_outdated());
    let outdated: Vec<&str> = outdated.map(|(entry, _)| entry.agency()).collect();
    if !outdated.is_empty() {
        notes.push(format!(
            "the job will wait for agencies that must upgrade their nodes: {}",
            short_list(&outdated)
        ));
    }
    Ok(Participants { members, notes })
}

pub(super) fn merge_cards(members: &[Member<'_>]) -> Columns {
    let codebooks: Vec<(&str, Codebook)> = members
        .iter()
        .map(|(entry, card)| (entry.report.agency.as_str(), card.codebook()))
        .collect();
    Columns::merge(codebooks.iter().map(|(agency, codebook)| (*agency, codebook)))
}

/// Refuses several targets of which these agencies offer none or, if the job `needs_all`, not all.
fn check_offered(
    members: &[Member<'_>],
    targets: &[String],
    needs_all: bool,
) -> Result<(), String> {
    let refuse = |target: &String| {
        let reasons: Option<Vec<String>> =
            members.iter().map(|(_, card)| missing_target(card, target)).collect();
        let ((entry, _), why) = members.first().zip(reasons?.into_iter().next())?;
        let others = if needs_all { "so remove it" } else { "nor any other" };
        Some(format!(
            "no agency of the job offers the target {target:?}, {others}. At {}, for example, {why}",
            entry.agency()
        ))
    };
    let refusals: Vec<String> = targets.iter().filter_map(refuse).collect();
    let is_refused = needs_all || refusals.len() == targets.len();
    refusals.into_iter().next().filter(|_| is_refused).map_or(Ok(()), Err)
}

/// Returns the reason, if any, why an agency takes no part in a job with these targets: it hides one, or has none.
fn missing_targets(card: &DatasetCard, targets: &[String]) -> Option<String> {
    let names: Vec<&str> = card.columns.keys().map(String::as_str).collect();
    let listed = Vec::from_iter(targets.iter().filter(|name| find_name(&names, name).is_some()));
    if listed.is_empty() && !targets.is_empty() {
        return Some("its card describes none of the targets".to_owned());
    }
    listed.into_iter().find_map(|target| missing_target(card, target))
}

/// Returns the reason, if any, why a card does not offer the target.
fn missing_target(card: &DatasetCard, target: &str) -> Option<String> {
    let names: Vec<&str> = card.columns.keys().map(String::as_str).collect();
    if let Some(column) = find_name(&names, target).and_then(|name| card.columns.get(name)) {
        return column.hidden.then(|| format!("it hides {target:?}"));
    }
    let visible = card.columns.iter().filter(|(_, column)| !column.hidden);
    let suggestion = nearest(target, visible.map(|(name, _)| name.as_str()));
    let suggestion = suggestion.map(|name| format!(" (did you mean {name:?}?)"));
    Some(format!("its card does not describe {target:?}{}", suggestion.unwrap_or_default()))
}
