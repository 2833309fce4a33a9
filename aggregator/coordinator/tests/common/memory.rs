//! Measures a coordinator's live allocations, including those passed on in effects, and provides a mock disk whose
//! bytes are not counted. Counters are per thread, so that tests can run in parallel.

#![expect(unsafe_code, reason = "an allocator")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::io::{self, Cursor, Read, Seek, SeekFrom, Write};

use tributary_secagg::Scratch;

thread_local! {
    static COUNTS: Cell<bool> = const { Cell::new(false) };
    static HELD: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
    /// Whether reads from this thread's mock disk fail.
    pub static UNREADABLE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` with allocation counting switched on or off.
pub fn counting<T>(counts: bool, work: impl FnOnce() -> T) -> T {
    let before = COUNTS.replace(counts);
    let done = work();
    COUNTS.set(before);
    done
}

/// Returns the peak number of live bytes since the last call.
pub fn peak() -> usize {
    PEAK.replace(HELD.get())
}

/// Returns scratch space on the mock disk for values of any length.
pub fn disk() -> Scratch {
    Scratch::new(0, || Ok(Disk(Cursor::new(Vec::new()))))
}

struct Disk(Cursor<Vec<u8>>);

impl Read for Disk {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if UNREADABLE.get() { Err(io::Error::other("a bad sector")) } else { self.0.read(into) }
    }
}

impl Write for Disk {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        counting(false, || self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for Disk {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}

/// An allocator that records in a trailing byte whether each block is counted.
struct CountingAllocator;

fn with_marker_byte(layout: Layout) -> Layout {
    Layout::from_size_align(layout.size() + 1, layout.align()).unwrap()
}

// SAFETY: every block is one of the system's allocator, a byte longer than asked for, and goes back as such.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero.
        let block = unsafe { System.alloc(with_marker_byte(layout)) };
        if !block.is_null() {
            // SAFETY: the last byte of the block.
            unsafe { block.add(layout.size()).write(u8::from(COUNTS.get())) };
            HELD.set(HELD.get() + usize::from(COUNTS.get()) * layout.size());
            PEAK.set(PEAK.get().max(HELD.get()));
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: `alloc` has made the block for this layout, and written that byte.
        let counts = unsafe { block.add(layout.size()).read() };
        HELD.set(HELD.get().saturating_sub(usize::from(counts) * layout.size()));
        // SAFETY: as above.
        unsafe { System.dealloc(block, with_marker_byte(layout)) };
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
