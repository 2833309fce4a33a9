//! The checks of `doctor` about what agencies must agree on: the columns of their cards, and their open periods.

use std::collections::BTreeSet;

use tributary_catalogue::{Calendar, Codebook, DatasetCard};
use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::data_dir::codebooks::Codebooks;
use tributary_control_plane::text::join_truncated;
use tributary_control_plane::view::View;
use tributary_daemon::doctor::Report;
use tributary_job::period::{self, Period};
use tributary_store::Store;
use tributary_value::calendar::Moment;

use super::DoctorContext;

/// Maximum number of columns that a finding names.
const MAX_COLUMNS: usize = 8;

impl DoctorContext<'_> {
    /// Reports the cards of `datasets` that differ from the published codebook, and periods that do not line up.
    pub(super) async fn check_codebooks(
        &self,
        report: &mut Report,
        store: &Store,
        datasets: BTreeSet<&str>,
    ) -> anyhow::Result<()> {
        // The command `codebook` reports a damaged file.
        let texts = Codebooks::load(self.dir.path()).map(|found| found.texts).unwrap_or_default();
        let today = Moment::from_seconds(self.now).civil();
        let now = (i32::try_from(today.year)?, u8::try_from(today.month)?);
        for dataset in datasets {
            let shared = texts.get(dataset).and_then(|text| Codebook::from_toml(text).ok());
            let shared = shared.unwrap_or_default();
            let mut entries =
                catalogue::dataset_entries(&View::unrestricted(store), dataset).await?;
            entries.retain(|entry| entry.card.is_some());
            let all_open = Vec::from_iter(entries.iter().map(Entry::periods));
            let expected = expected_periods(shared.calendar, &all_open, now);
            let cards = entries.iter().filter_map(|entry| entry.card.as_ref());
            let cards = Vec::from_iter(cards.map(DatasetCard::codebook));
            for (entry, card) in entries.iter().zip(&cards) {
                report_columns(report, dataset, entry, &find_differences(card, &cards, &shared));
                let (open, name) = (entry.periods(), entry.name());
                let mut lacking = expected.clone();
                lacking.retain(|period| !period.is_union_of(open));
                if lacking.is_empty() {
                    continue;
                }
                let (whose, opening, is_lasting) = match shared.calendar {
                    Some(calendar) => (
                        "the codebook's calendar",
                        "--open-due".to_owned(),
                        !calendar.unusable(open, now).is_empty(),
                    ),
                    None => (
                        "the other agencies",
                        format!("--open {}", period::list(&lacking)),
                        lacking.iter().any(|period| open.iter().any(|own| own.overlaps(*period))),
                    ),
                };
                // Open periods cannot be closed, so only a calendar with a longer first period brings overlapping ones together.
                let fix = if is_lasting {
                    self.command("codebook --set FILE-WITH-LONGER-FIRST-PERIOD")
                } else {
                    format!("tributary node dataset period {dataset} {opening}")
                };
                let (own, lacking) = (period::list(open), period::list(&lacking));
                let message = format!(
                    "the open periods of {name} ({}) do not line up with {whose}, so a job that names one of these leaves \
                     the agency out: {lacking}",
                    if open.is_empty() { "none" } else { &own }
                );
                report.note("periods", message).with_fix(fix).with_subject(name);
            }
        }
        Ok(())
    }
}

/// Returns the codebook's columns that a card describes differently, or that none of `all` cards has. An agency need not have
/// every column, such as the targets that only others label.
fn find_differences<'a>(card: &Codebook, all: &[Codebook], shared: &'a Codebook) -> Vec<&'a str> {
    let is_offered = |name: &str| all.iter().any(|other| other.column(name).is_some());
    let mut differing = card.differing_columns(shared);
    differing.retain(|name| card.column(name).is_some() || !is_offered(name));
    differing
}

fn report_columns(report: &mut Report, dataset: &str, entry: &Entry, differing: &[&str]) {
    let Some(columns) = join_truncated(differing.iter().copied(), MAX_COLUMNS) else { return };
    let message = format!(
        "the card of {} differs from the published codebook in {columns}; send the codebook to the agency",
        entry.name()
    );
    let fix = format!("tributary node dataset card {dataset} --codebook FILE");
    report.note("codebook", message).with_fix(fix).with_subject(entry.name());
}

/// Returns the periods that a job should be able to name everywhere: those of the calendar that have begun, or else the most
/// common ones among the agencies' `open` periods.
fn expected_periods(calendar: Option<Calendar>, open: &[&[Period]], now: (i32, u8)) -> Vec<Period> {
    if let Some(calendar) = calendar {
        return calendar.due(&[], now);
    }
    let agencies_with = |periods: &[Period]| open.iter().filter(|own| **own == periods).count();
    let divided = open.iter().filter(|periods| !periods.is_empty());
    let commonest = divided.max_by_key(|periods| (agencies_with(periods), periods.len()));
    commonest.map(|periods| periods.to_vec()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_may_omit_the_columns_that_others_offer() {
        let parse = |columns: &str| Codebook::from_toml(&format!("columns = {columns}")).unwrap();
        let shared = parse("{ added = {}, symptoms.codes = {}, vaccine = {} }");
        let cards = [parse("{ symptoms = {} }"), parse("{ vaccine = {} }")];
        assert_eq!(find_differences(&cards[0], &cards, &shared), ["added", "symptoms"]);
        assert_eq!(find_differences(&cards[1], &cards, &shared), ["added"]);
    }

    #[test]
    fn the_calendar_or_else_the_commonest_periods_are_expected() {
        let parse = |text: &str| Vec::from_iter(text.split(',').map(|one| one.parse().unwrap()));
        let (years, fiscal): (Vec<Period>, _) = (parse("..2025,2026"), parse("..2025-09"));
        let open = [&[][..], &[], &[], &years, &years, &fiscal];
        assert_eq!(expected_periods(None, &open, (2027, 1)), years);
        assert_eq!(expected_periods(None, &open[..3], (2027, 1)), []);
        let text = "first_entry = 'd'\ncalendar = { first = '..2026', then = 'years' }";
        let calendar = Codebook::from_toml(text).unwrap().calendar;
        assert_eq!(expected_periods(calendar, &open, (2027, 1)), parse("..2026,2027"));
    }
}
