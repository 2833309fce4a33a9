//! The child's side of [`super::children`]: exits when the parent process ends.

use std::io;

/// Exit status of a process whose parent has ended.
const ORPHANED: i32 = 3;

/// Ends this process when its standard input closes.
pub fn end_with_parent() {
    std::thread::spawn(|| {
        // A read error, like the end of input, means that the parent has ended.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(ORPHANED);
    });
}
