//! Detects dataset cards whose column bounds are far wider than those of the other agencies. A column's widest bounds
//! determine the noise, and extreme bounds make every query impossible, so one agency must not be able to impose them.

use tributary_catalogue::DatasetCard;
use tributary_drafting::columns::find_bounds;

/// How far a card's bounds may lie outside the median range, as a multiple of that range's width. The median range runs
/// from the median of the cards' minima to the median of their maxima. If most agencies measure a column in minutes,
/// this factor admits a card in seconds, but not one in milliseconds.
const MAX_RANGE_FACTOR: f64 = 100.0;

/// Each column's name with its lowest and highest acceptable bound.
#[derive(Debug)]
pub struct AcceptedBounds(Vec<(String, f64, f64)>);

impl AcceptedBounds {
    /// Derives the limits from the cards' median bounds.
    pub fn from_cards(cards: &[&DatasetCard], columns: Vec<String>) -> Self {
        let accepted_range = |name: String| {
            let all = cards.iter().filter_map(|card| bounds(card, &name));
            let (mut minima, mut maxima): (Vec<f64>, Vec<f64>) = all.unzip();
            minima.sort_by(f64::total_cmp);
            maxima.sort_by(f64::total_cmp);
            // With an even number of cards there are two medians. Take the lower one of the minima and the upper one
            // of the maxima, so that neither half of the cards is rejected.
            let (low, high) =
                (minima.get(minima.len().checked_sub(1)? / 2)?, maxima.get(maxima.len() / 2)?);
            // If the two medians are equal, as for a column with a single value, use a width of 1 instead of 0.
            let range = if high > low { high - low } else { 1.0 };
            Some((name, low - MAX_RANGE_FACTOR * range, high + MAX_RANGE_FACTOR * range))
        };
        Self(columns.into_iter().filter_map(accepted_range).collect())
    }

    /// Returns the first column whose bounds on this card exceed the limits.
    pub fn exceeded_by(&self, card: &DatasetCard) -> Option<&str> {
        let exceeded = |(name, low, high): &&(String, f64, f64)| {
            bounds(card, name).is_some_and(|(min, max)| min < *low || max > *high)
        };
        self.0.iter().find(exceeded).map(|(name, ..)| name.as_str())
    }
}

/// Returns the bounds of a column on one card, preferring an exact match of its name to one that ignores case.
fn bounds(card: &DatasetCard, name: &str) -> Option<(f64, f64)> {
    let lower = name.to_lowercase();
    let variant = || card.columns.iter().find(|(on_card, _)| on_card.to_lowercase() == lower);
    find_bounds(card.columns.get_key_value(name).or_else(variant)?.1)
}
