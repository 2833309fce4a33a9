//! Measures a coordinator's live allocations, including buffers that it returns to its caller in `Effect` values, and
//! provides a mock disk whose bytes are not counted. Counters are per thread, so that tests can run in parallel.

#![expect(unsafe_code, reason = "implementing a global allocator requires unsafe code")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::io::{self, Cursor, Read, Seek, SeekFrom, Write};

use tributary_secagg::Scratch;

thread_local! {
    static IS_COUNTING: Cell<bool> = const { Cell::new(false) };
    static LIVE_BYTES: Cell<usize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<usize> = const { Cell::new(0) };
    /// Whether reads from this thread's mock disk fail.
    pub static UNREADABLE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` with allocation counting switched on or off.
pub fn with_counting<T>(is_counted: bool, work: impl FnOnce() -> T) -> T {
    let before = IS_COUNTING.replace(is_counted);
    let result = work();
    IS_COUNTING.set(before);
    result
}

/// Returns the peak number of live bytes since the last call.
pub fn take_peak_bytes() -> usize {
    PEAK_BYTES.replace(LIVE_BYTES.get())
}

/// Returns scratch space that writes every value, however short, to the mock disk.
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
        with_counting(false, || self.0.write(bytes))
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

// SAFETY: every block comes from the system allocator with one extra byte, and is freed with the same extended layout.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero.
        let block = unsafe { System.alloc(with_marker_byte(layout)) };
        if !block.is_null() {
            // SAFETY: this offset is the extra byte, which lies within the block.
            unsafe { block.add(layout.size()).write(u8::from(IS_COUNTING.get())) };
            LIVE_BYTES.set(LIVE_BYTES.get() + usize::from(IS_COUNTING.get()) * layout.size());
            PEAK_BYTES.set(PEAK_BYTES.get().max(LIVE_BYTES.get()));
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: `alloc` has made the block for this layout, and written its trailing marker byte.
        let is_counted = unsafe { block.add(layout.size()).read() };
        LIVE_BYTES.set(LIVE_BYTES.get().saturating_sub(usize::from(is_counted) * layout.size()));
        // SAFETY: as above.
        unsafe { System.dealloc(block, with_marker_byte(layout)) };
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
