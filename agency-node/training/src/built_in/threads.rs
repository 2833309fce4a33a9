//! A fork-join helper on scoped threads.

/// Runs `work` on each piece in parallel, and waits until all pieces are done. The first piece runs in the calling
/// thread, and each other piece in a new thread.
pub(super) fn run_in_parallel<T: Send>(
    pieces: impl IntoIterator<Item = T>,
    work: impl Fn(T) + Sync,
) {
    let mut pieces = pieces.into_iter();
    let Some(first_piece) = pieces.next() else { return };
    let work = &work;
    std::thread::scope(|scope| {
        for piece in pieces {
            scope.spawn(move || work(piece));
        }
        work(first_piece);
    });
}
