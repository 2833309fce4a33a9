//! Reviews the columns that all agencies describe alike by a card from the records, such as `--write-card` writes.
//!
//! Writing a proposal confirms nothing, so its doubts stand until the user edits the description.

use std::collections::BTreeMap;

use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::mapping::CardRules;
use tributary_profile::{DistinctLimits, Note, NoteTopic, Profile, survey};

use super::files::{Tables, map_agencies};
use super::table::AgencyTable;
use crate::error::SimulationError;

/// A column with a written description.
pub(super) struct WrittenColumn {
    /// The cells of all agencies, as the card reads them.
    pub(super) profile: Profile,
    /// Whether the description differs from what would now be proposed.
    pub(super) is_edited: bool,
    /// The doubts that the description does not resolve.
    pub(super) notes: Vec<Note>,
}

impl Tables {
    /// Reviews those of `names` that have a written description. `headers` has each table's column names.
    ///
    /// # Errors
    /// If a table cannot be read.
    pub(super) fn review_written_cards(
        &self,
        names: &[String],
        headers: &[Vec<String>],
        limits: DistinctLimits,
    ) -> Result<BTreeMap<String, WrittenColumn>, SimulationError> {
        let cards = names.iter().filter_map(|name| Some((name, self.written_card(name, headers)?)));
        let cards: BTreeMap<&String, &ColumnCard> = cards.collect();
        // A card's rules remove the words and limits that its proposal had doubts about.
        let with_rules = cards.iter().filter(|(_, card)| CardRules::changes_cells(card));
        let tables =
            self.agencies.iter().map(|table| table.clone().reading_by(&Codebook::default()));
        let raw = profile_columns(
            &tables.collect::<Vec<_>>(),
            with_rules.map(|(name, _)| *name),
            limits,
        )?;
        let mut profiles = profile_columns(&self.agencies, cards.keys().copied(), limits)?;
        let review = |(name, card): (&&String, &&ColumnCard)| {
            let profile = profiles.remove(*name)?;
            let from_raw = raw.get(*name).map(|raw| raw.propose(name));
            let from_raw = from_raw.filter(|proposal| proposal.is_stated_by(card));
            let mut proposal = from_raw.unwrap_or_else(|| profile.propose(name));
            let is_edited = !proposal.is_stated_by(card);
            // A number that means "unknown" is resolved only by declaring it missing, or by bounds that exclude it.
            let bounds = card.number.as_ref().zip(proposal.card.number.as_ref());
            let admits_all =
                bounds.is_some_and(|(own, all)| own.contains(all.min) && own.contains(all.max));
            proposal
                .notes
                .retain(|note| !is_edited || (admits_all && note.topic == NoteTopic::Sentinel));
            Some(((*name).clone(), WrittenColumn { profile, is_edited, notes: proposal.notes }))
        };
        Ok(cards.iter().filter_map(review).collect())
    }

    fn written_card(&self, name: &str, headers: &[Vec<String>]) -> Option<&ColumnCard> {
        let mut cards = self.agencies.iter().zip(headers).map(|(table, header)| {
            table
                .typed_card(name, header)
                .filter(|_| table.file().card().is_some_and(|card| card.is_from_records))
        });
        let first = cards.next()??;
        (!first.hidden && cards.all(|card| card == Some(first))).then_some(first)
    }
}

/// Returns each column's profile over all tables.
fn profile_columns<'a>(
    tables: &[AgencyTable],
    names: impl Iterator<Item = &'a String>,
    limits: DistinctLimits,
) -> Result<BTreeMap<String, Profile>, SimulationError> {
    let names: Vec<String> = names.cloned().collect();
    let mut profiles = vec![Profile::new(limits); names.len()];
    if !names.is_empty() {
        let surveys = map_agencies(tables, |table| {
            let found = table.open().and_then(|mut rows| survey(&mut rows, &names, limits));
            found.map_err(|error| table.table_error(&error))
        })?;
        for found in surveys {
            profiles.iter_mut().zip(found.columns).for_each(|(all, own)| all.merge(own));
        }
    }
    Ok(names.into_iter().zip(profiles).collect())
}
