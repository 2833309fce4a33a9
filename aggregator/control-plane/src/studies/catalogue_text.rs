//! Formats catalogue entries for the terminal and the portal.

use tributary_catalogue::{DatasetCard, RegistrationFacts, card_digest};
use tributary_job::period;
use tributary_render::{Section, Table};
use tributary_secagg::VerifyingKey;
pub use tributary_value::number::format_thousands;

use crate::catalogue::{Entry, limits, search};
use crate::studies::{AgencyDecision, ApprovalState, StudyStatus};

/// Maximum number of columns listed under a dataset.
const MAX_COLUMNS: usize = 6;

/// Maximum number of titles listed if a dataset's title differs between agencies. The same maximum applies to the lists
/// of policy limits and remaining budgets.
const MAX_TITLES: usize = 4;

/// Maximum number of studies listed under a dataset.
const MAX_STUDIES: usize = 3;

/// The Data Use Ontology permissions under which agencies require no study: no restriction, and general research use.
const OPEN_PERMISSIONS: [&str; 2] = ["NRES", "GRU"];

/// Formats search results: each dataset once, with its agencies, the columns that match one of the search words, and
/// the user's own studies of the dataset.
pub fn search_sections(
    entries: &[Entry],
    words: &str,
    user_studies: &[StudyStatus],
) -> Vec<Section> {
    let by_name = group_by_key(entries.iter().map(|entry| (entry.report.dataset.as_str(), entry)));
    by_name
        .into_iter()
        .map(|(name, entries)| dataset_section(name, &entries, words, user_studies))
        .collect()
}

/// Returns the advice for a search without results.
pub fn no_results_message(words: &str) -> &'static str {
    if words.trim().is_empty() {
        "No agency offers a dataset yet. An agency registers a dataset with `tributary node dataset add`, and the dataset \
             appears here once the agency's node is connected"
    } else {
        "No dataset matches all of these words. Use fewer words, or none to list all datasets"
    }
}

/// Describes the user's access to a dataset, given their studies that have not ended. Returns `None` if they have no
/// study and need none.
pub fn describe_access(entry: &Entry, user_studies: &[StudyStatus]) -> Option<String> {
    if let Some((study, decision)) = best_study(entry, user_studies) {
        return Some(format!("study {}: {}", study.short_hash(), decision.describe()));
    }
    let hint = "no study yet: `tributary study request` asks for access under these terms";
    needs_study(entry).then(|| hint.to_owned())
}

/// Returns the user's most relevant study of a dataset, with the agency's decision.
pub fn best_study<'a>(
    entry: &Entry,
    user_studies: &'a [StudyStatus],
) -> Option<(&'a StudyStatus, &'a AgencyDecision)> {
    let (agency, dataset) = (entry.report.agency.as_str(), entry.report.dataset.as_str());
    let of_dataset = user_studies.iter().filter(|study| study.study.dataset == dataset);
    let decisions = of_dataset.filter_map(|study| {
        Some((study, study.agencies.iter().find(|decision| decision.agency == agency)?))
    });
    let mut decisions: Vec<_> = decisions.collect();
    // Prefer a study that this agency has approved, and otherwise the newest one.
    decisions.sort_by_key(|(_, decision)| decision.standing != ApprovalState::Approved);
    decisions.into_iter().next()
}

/// Returns whether the terms on a dataset's card require jobs to run under a study.
pub fn needs_study(entry: &Entry) -> bool {
    entry.card.as_ref().is_some_and(|DatasetCard { terms, .. }| {
        !(terms.modifiers.is_empty() && OPEN_PERMISSIONS.contains(&terms.permission.as_str()))
    })
}

/// Builds one search result. `entries` are the dataset's catalogue entries, one per agency.
fn dataset_section(
    name: &str,
    entries: &[&Entry],
    words: &str,
    user_studies: &[StudyStatus],
) -> Section {
    let records =
        entries.iter().fold(0, |sum: u64, entry| sum.saturating_add(entry.report.declared_records));
    let agencies = match entries.len() {
        1 => "1 agency".to_owned(),
        several => format!("{several} agencies"),
    };
    let cards = || {
        entries
            .iter()
            .filter_map(|entry| Some((entry.report.agency.as_str(), entry.card.as_ref()?)))
    };
    // Titles and terms can differ between agencies.
    let titles = group_by_key(cards().map(|(agency, card)| (card.title.clone(), agency)));
    let terms = group_by_key(cards().map(|(agency, card)| (card.terms.describe(), agency)));
    let with_agencies =
        |(text, agencies): &(String, Vec<&str>)| format!("{text} ({})", agencies.join(", "));
    let title = match &titles[..] {
        [] => ": no card".to_owned(),
        [(title, _)] => format!(": {title}"),
        _ => String::new(),
    };
    let names: Vec<&str> = entries.iter().map(|entry| entry.report.agency.as_str()).collect();
    let mut facts = vec![("agencies", names.join(", "))];
    if titles.len() > 1 {
        facts.extend(titles.iter().take(MAX_TITLES).map(|title| ("title", with_agencies(title))));
    }
    if titles.len() > MAX_TITLES {
        facts.push(("", format!("and {} other titles", titles.len() - MAX_TITLES)));
    }
    facts.extend(terms.iter().map(|terms| ("terms", with_agencies(terms))));
    let published = || entries.iter().filter_map(|e| Some((e.report.agency.as_str(), e.limits()?)));
    let summaries =
        group_by_key(published().map(|(agency, policy)| (limits::summary(&policy), agency)));
    let remaining_budgets = group_by_key(published().filter_map(|(agency, policy)| {
        Some((limits::describe_remaining_budget(&policy)?, agency))
    }));
    let divided = cards().filter(|(_, card)| !card.periods.is_empty());
    let periods = group_by_key(divided.map(|(agency, card)| (period::list(&card.periods), agency)));
    for (label, groups) in
        [("periods", periods), ("limits", summaries), ("remaining", remaining_budgets)]
    {
        facts.extend(groups.iter().take(MAX_TITLES).map(|group| (label, with_agencies(group))));
        if groups.len() > MAX_TITLES {
            facts.push(("", format!("and {} others", groups.len() - MAX_TITLES)));
        }
    }
    let mut columns: Vec<String> = Vec::new();
    for (name, column) in cards().flat_map(|(_, card)| search::matching_columns(card, words)) {
        let range = column.describe_range();
        let shown = if range.is_empty() { name.to_owned() } else { format!("{name} ({range})") };
        if !columns.contains(&shown) {
            columns.push(shown);
        }
    }
    if columns.len() > MAX_COLUMNS {
        let more = columns.len() - MAX_COLUMNS;
        columns.truncate(MAX_COLUMNS);
        columns.push(format!("and {more} more"));
    }
    facts.push(("columns", columns.join(", ")));
    for study in user_studies.iter().filter(|study| study.study.dataset == name).take(MAX_STUDIES) {
        facts.push(("access", format!("study {}: {}", study.short_hash(), study.summary())));
    }
    let subject =
        format!("{name}  {agencies}, {} declared records{title}", format_thousands(records));
    Section::new("Dataset").with_subject(&subject).facts(facts)
}

/// Builds the full description of one dataset.
pub fn card_section(entry: &Entry) -> Section {
    let (section, name) = (Section::new("Description"), entry.name());
    let records = format_thousands(entry.report.declared_records);
    let published = entry
        .limits()
        .map(|agency_limits| limits::describe_limits(&agency_limits))
        .unwrap_or_default();
    let Some(card) = &entry.card else {
        let forged = "The dataset card is not valid and is not shown.";
        return section
            .with_subject(&format!(
                "{name}: {records} records declared; the agency has published no card"
            ))
            .facts(published)
            .warn(entry.is_forged().then_some(forged));
    };
    let text = entry.report.card.as_ref().map(|(text, _)| text.as_slice()).unwrap_or_default();
    let hash = hex::encode(card_digest(text).0);
    let hash = hash.get(..12).unwrap_or_default();
    let key = VerifyingKey(entry.report.signing_key).fingerprint();
    let RegistrationFacts { unit, version, date, .. } = &card.facts;
    let mut facts = card.display_fields();
    facts.insert(
        1,
        ("records", format!("{records} declared; the privacy budget protects each {unit}")),
    );
    facts.push(("card", format!("{hash}, version {version} of {date}, signed with {key}")));
    let columns = card.columns.iter();
    let columns =
        columns.map(|(name, column)| [name.clone(), column.describe_range(), column.about.clone()]);
    let table = Table::new_text("Columns of the dataset", ["column", "range", "about"]);
    facts.extend(published);
    section.with_subject(&format!("{name}: {}", card.title)).facts(facts).table(table.rows(columns))
}

/// Groups values by key, in the order in which the keys first appear.
pub fn group_by_key<K: PartialEq, V>(pairs: impl Iterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut groups: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in pairs {
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, values)) => values.push(value),
            None => groups.push((key, vec![value])),
        }
    }
    groups
}
