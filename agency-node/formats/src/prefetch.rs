//! Loads scattered items into the processor's cache ahead of their use.
//!
//! A loop that only loads lets the processor overlap dozens of cache misses. Address arithmetic or an unpredictable
//! branch in that loop reduces the overlap to a few, so the positions are computed in a loop of their own.

/// Number of positions that are computed before their items are loaded.
const BLOCK: usize = 64;

/// Loads the items at `positions`; a position beyond the end stands for the last item. `read` returns any function of
/// the parts of an item that will be needed.
#[inline]
pub fn prefetch<T>(
    items: &[T],
    mut positions: impl Iterator<Item = usize>,
    read: impl Fn(&T) -> u64,
) {
    let Some(last) = items.len().checked_sub(1) else { return };
    let (mut block, mut count) = ([0; BLOCK], BLOCK);
    while count == BLOCK {
        count = 0;
        for (slot, position) in block.iter_mut().zip(&mut positions) {
            *slot = position.min(last);
            count += 1;
        }
        let loaded = block.iter().take(count).filter_map(|position| items.get(*position));
        std::hint::black_box(loaded.fold(0, |all, item| all ^ read(item)));
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn every_position_is_read_once_and_none_is_out_of_range() {
        let items: Vec<u64> = (0..100).collect();
        for count in [0, 1, BLOCK, BLOCK + 1, 3 * BLOCK] {
            let seen = RefCell::new(Vec::new());
            prefetch(&items, 0..count, |item| {
                seen.borrow_mut().push(*item);
                0
            });
            let expected: Vec<u64> = (0..count as u64).map(|at| at.min(99)).collect();
            assert_eq!(seen.into_inner(), expected);
        }
        prefetch(&[], 0..3, |_: &u64| panic!("there is no item"));
    }
}
