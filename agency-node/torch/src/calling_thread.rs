//! Keeps backward passes on the thread that asks for them.
//!
//! On a GPU, libtorch would hand them to a thread of its own, which can free one pass's tensors after the next pass has
//! begun. The peak of memory would then depend on scheduling, and could exceed that of a node's trial.

/// Applies to all later backward passes of this thread.
#[allow(unsafe_code, reason = "tch does not expose this setting")]
pub(crate) fn keep_backward_passes() {
    unsafe extern "C" {
        fn tributary_run_backward_on_this_thread();
    }
    // SAFETY: the function in calling_thread.cpp takes no arguments, throws nothing, and only clears a thread-local flag.
    unsafe { tributary_run_backward_on_this_thread() }
}
