//! An allocator that scans every freed heap block for byte patterns that the current thread has registered, to detect
//! secrets that were not wiped.
#![expect(unsafe_code, reason = "an allocator that looks at what is freed")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// Maximum number of 16-byte patterns watched per thread. Patterns are stored bit-inverted. Otherwise the test's own
/// copies on the stack could reach the heap as padding bytes, and be counted as unwiped secrets.
const MAX_PATTERNS: usize = 8;

thread_local! {
    static PATTERNS: Cell<[[u8; 16]; MAX_PATTERNS]> = const { Cell::new([[0; 16]; MAX_PATTERNS]) };
    /// Number of patterns that are currently watched.
    static USED: Cell<usize> = const { Cell::new(0) };
    /// Number of occurrences of these patterns in freed blocks.
    static FOUND: Cell<usize> = const { Cell::new(0) };
}

struct ScanningAllocator;

impl ScanningAllocator {
    /// Counts the watched patterns in a block.
    fn scan_block(block: &[u8]) {
        let used = USED.try_with(Cell::get).unwrap_or(0);
        if used == 0 || block.len() < 16 {
            return;
        }
        let Ok(patterns) = PATTERNS.try_with(Cell::get) else { return };
        for window in block.windows(16) {
            let same = |pattern: &[u8; 16]| pattern.iter().zip(window).all(|(a, b)| *a == !b);
            if patterns.iter().take(used).any(same) {
                let _ = FOUND.try_with(|found| found.set(found.get() + 1));
            }
        }
    }
}

// SAFETY: every call goes to the system's allocator with unchanged arguments.
unsafe impl GlobalAlloc for ScanningAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller keeps the contract of `GlobalAlloc::alloc`. The block is zeroed, so that `dealloc` never
        // reads uninitialised memory.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the block is live until it is freed below, has `layout.size()` bytes, and all of them are
        // initialised, because `alloc` zeroed the block.
        Self::scan_block(unsafe { std::slice::from_raw_parts(block, layout.size()) });
        // SAFETY: the caller keeps the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: ScanningAllocator = ScanningAllocator;

/// Counts the occurrences of the patterns in memory that `work` frees on this thread. The caller passes each pattern
/// bit-inverted.
pub fn count_unwiped(patterns: &[[u8; 16]], work: impl FnOnce()) -> usize {
    let mut all = [[0; 16]; MAX_PATTERNS];
    for (slot, pattern) in all.iter_mut().zip(patterns) {
        *slot = *pattern;
    }
    PATTERNS.set(all);
    FOUND.set(0);
    USED.set(patterns.len().min(MAX_PATTERNS));
    work();
    USED.set(0);
    FOUND.get()
}
