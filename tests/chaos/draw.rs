//! Seeded random choice of kill targets and times (splitmix64, Steele et al. 2014). This module does not act on
//! processes.

use std::time::Duration;

/// A deterministic source of decisions.
#[derive(Debug, Clone)]
pub struct ChaosRng(u64);

/// The target of the next SIGKILL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    /// The aggregator.
    Aggregator,
    /// A node, by its position.
    Node(usize),
    /// Every process at once.
    All,
}

impl ChaosRng {
    /// Creates a generator from `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a random number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next() % end.max(1)
    }

    /// Returns the items in a random order.
    pub fn shuffled<T>(&mut self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut keyed: Vec<(u64, T)> = items.into_iter().map(|item| (self.next(), item)).collect();
        keyed.sort_by_key(|(key, _)| *key);
        keyed.into_iter().map(|(_, item)| item).collect()
    }

    /// Chooses all processes with probability 0.1, the aggregator with 0.3, and otherwise one node.
    pub fn victim(&mut self, nodes: usize) -> Victim {
        match self.below(10) {
            0 => Victim::All,
            1..=3 => Victim::Aggregator,
            _ => Victim::Node(self.below(nodes as u64) as usize),
        }
    }

    /// Returns a random duration of at most `max` milliseconds.
    pub fn millis(&mut self, max: u64) -> Duration {
        Duration::from_millis(self.below(max + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn victims_are_deterministic_and_cover_every_process() {
        let draw = |seed| {
            let mut draw = ChaosRng::new(seed);
            (0..400).map(|_| draw.victim(5)).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
        // Of 400 draws, 40 are expected to choose all processes, 120 the aggregator and 48 each node.
        let count_of = |victim| draw(7).iter().filter(|v| **v == victim).count();
        assert!((20..70).contains(&count_of(Victim::All)), "{}", count_of(Victim::All));
        assert!(
            (80..160).contains(&count_of(Victim::Aggregator)),
            "{}",
            count_of(Victim::Aggregator)
        );
        assert!((0..5).all(|i| count_of(Victim::Node(i)) > 20));
    }
}
