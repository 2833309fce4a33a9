// The one setting of libtorch that tch does not expose; see calling_thread.rs.

#include <c10/core/AutogradState.h>

extern "C" void tributary_run_backward_on_this_thread() noexcept {
  c10::AutogradState::get_tls_state().set_multithreading_enabled(false);
}
