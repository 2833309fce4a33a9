//! Finds totals without a caption that stand above their records, as a state does above its counties in census files.

use super::findings::Certainty;
use super::sums::{Evidence, Numbers, Sums};

/// The number of rows at the top that may be totals.
const TOP_ROWS: usize = 3;

/// Maximum number of records below one subtotal.
const MAX_GROUP_ROWS: u64 = 5000;

/// The evidence in bits from which a sequence of subtotals is certain.
const CHAIN_BITS: f64 = 24.0;

/// The evidence from which a sequence that ends with the table's last row is doubtful.
const DOUBTFUL_CHAIN_BITS: f64 = 12.0;

/// A row that may be the total of the rows below it.
#[derive(Clone)]
struct Head {
    line: u64,
    numbers: Vec<Option<f64>>,
    /// The sums of all rows up to and including this one.
    sums: Sums,
}

/// A sequence of rows of which each is the sum of the rows between itself and the next.
struct Chain {
    lines: Vec<u64>,
    bits: f64,
    /// The row whose group is being read, or `None` if a group has just ended.
    open: Option<Head>,
    group_rows: u64,
}

/// The state of the search.
#[derive(Default)]
pub(super) struct LeadingTotals {
    top: Vec<Head>,
    /// One chain for each of the rows in `top`.
    chains: Vec<Chain>,
}

impl LeadingTotals {
    /// Takes note of a row. `all` includes it.
    pub(super) fn add(&mut self, line: u64, numbers: &Numbers, all: &Sums) {
        let head = || Head { line, numbers: numbers.to_vec(), sums: all.clone() };
        for chain in self.chains.iter_mut().filter(|chain| chain.group_rows < MAX_GROUP_ROWS) {
            let Some(open) = &chain.open else {
                (chain.open, chain.group_rows) = (Some(head()), 0);
                continue;
            };
            chain.group_rows += 1;
            let evidence = all.compare(Some(&open.sums), &open.numbers);
            if evidence.bits_if_fitted >= 3.0 || (evidence.is_copy && !chain.lines.is_empty()) {
                chain.lines.push(open.line);
                (chain.bits, chain.open) = (chain.bits + evidence.bits_if_fitted, None);
            }
        }
        if self.top.len() < TOP_ROWS {
            self.top.push(head());
            self.chains.push(Chain {
                lines: Vec::new(),
                bits: 0.0,
                open: Some(head()),
                group_rows: 0,
            });
        }
    }

    pub(super) fn top_rows(&self) -> impl Iterator<Item = &Numbers> {
        self.top.iter().map(|head| head.numbers.as_slice())
    }

    /// Returns the lines of the subtotals.
    pub(super) fn subtotals(&self) -> impl Iterator<Item = (u64, Certainty)> {
        let is_likely = |chain: &&Chain| {
            let needed = if chain.open.is_none() { DOUBTFUL_CHAIN_BITS } else { CHAIN_BITS };
            chain.lines.len() > 1 && chain.bits >= needed
        };
        self.chains.iter().filter(is_likely).flat_map(|chain| {
            let certainty =
                if chain.bits >= CHAIN_BITS { Certainty::Certain } else { Certainty::Doubtful };
            chain.lines.iter().map(move |line| (*line, certainty))
        })
    }

    /// Compares each of the top rows with the sums of the rest, given the sums of `all` rows.
    pub(super) fn grand_totals(&self, all: &Sums) -> Vec<(u64, Evidence)> {
        let judge = |(at, head): (usize, &Head)| {
            // The next rows may be totals as well, such as the nation's beside the state's.
            let below = self.top.iter().skip(at);
            let direct = below.map(|last| all.compare(Some(&last.sums), &head.numbers));
            // Each level of subtotals repeats the total.
            let repeated = [2.0, 3.0].map(|levels| {
                let numbers: Vec<_> = head.numbers.iter().map(|n| n.map(|n| n * levels)).collect();
                all.compare(Some(&head.sums), &numbers)
            });
            let repeated = repeated.into_iter().filter(|evidence| evidence.bits_if_fitted >= 8.0);
            (head.line, direct.chain(repeated).fold(Evidence::default(), Evidence::or))
        };
        self.top.iter().enumerate().map(judge).collect()
    }
}
