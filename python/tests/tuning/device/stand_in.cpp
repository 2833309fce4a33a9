// A stand-in for one CUDA device, for tests on machines without a GPU.
//
// Tensors on it report `cuda:0`, but lie in main memory, and the CPU's kernels compute them. It checks three things:
//
// - Placement: an operation on tensors of both the host and the device fails, as it does on a GPU.
// - Memory: what its operations allocate counts against a capacity.
// - Waits: it counts the operations for which the host would wait for a GPU.
//
// It shows nothing about CUDA's kernels, their workspaces or their speed. Attention is never fused.
//
// STAND_IN_METERS names a file with the fields of `Meters`, which a test reads and writes while the trainer runs.
// The libtorch trainer gets this library through LD_PRELOAD, and Python through `stand_in.py`.

#include <ATen/core/LegacyTypeDispatch.h>
#include <ATen/core/Tensor.h>
#include <ATen/core/dispatch/Dispatcher.h>
#include <ATen/detail/CUDAHooksInterface.h>
#include <c10/core/AutogradState.h>
#include <c10/core/CPUAllocator.h>
#include <c10/core/impl/FakeGuardImpl.h>
#include <c10/core/impl/alloc_cpu.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <mutex>
#include <set>
#include <unordered_map>

// Its header would double the time of compilation.
namespace torch::autograd {
int get_current_graph_task_id();
}

namespace {

const c10::Device HOST(c10::kCPU);
const c10::Device DEVICE(c10::kCUDA, 0);

struct Meters {
  int64_t capacity;  // In bytes, or 0 for no limit.
  int64_t held;
  int64_t peak;
  int64_t waits;
  int64_t operations;
  int64_t backward_passes;
};

// Maps the file while the library loads, which is before a trainer enters its sandbox.
Meters& open_meters() {
  const char* path = std::getenv("STAND_IN_METERS");
  if (path == nullptr) {
    return *new Meters{};
  }
  const int file = open(path, O_RDWR | O_CREAT, 0600);
  TORCH_CHECK(file >= 0 && ftruncate(file, sizeof(Meters)) == 0, "cannot open ", path);
  void* mapped = mmap(nullptr, sizeof(Meters), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  TORCH_CHECK(mapped != MAP_FAILED, "cannot map ", path);
  close(file);
  return *static_cast<Meters*>(mapped);
}

Meters& meters = open_meters();
thread_local bool is_in_kernel = false;

// The host's allocator, which charges the device for every block that one of the device's kernels allocates.
class MeteredAllocator final : public c10::Allocator {
 public:
  // Never destroyed, because tensors are still freed while the process exits.
  static MeteredAllocator& instance() {
    static auto* allocator = new MeteredAllocator;
    return *allocator;
  }

  c10::DataPtr allocate(size_t bytes) override {
    void* block = c10::alloc_cpu(bytes);
    c10::DataPtr owner(block, block, free_block, HOST);
    if (is_in_kernel && bytes > 0) {
      charge(block, static_cast<int64_t>(bytes));
    }
    return owner;
  }

  c10::DeleterFnPtr raw_deleter() const override { return free_block; }

  void copy_data(void* to, const void* from, size_t bytes) const override { default_copy_data(to, from, bytes); }

 private:
  static void free_block(void* block) {
    instance().refund(block);
    c10::free_cpu(block);
  }

  void charge(void* block, int64_t bytes) {
    const std::lock_guard lock(mutex_);
    const bool fits = meters.capacity == 0 || held_ + bytes <= meters.capacity;
    TORCH_CHECK_WITH(OutOfMemoryError, fits, "CUDA out of memory. Tried to allocate ", bytes, " bytes.");
    charges_[block] = bytes;
    meters.held = held_ += bytes;
    meters.peak = std::max(meters.peak, held_);
  }

  void refund(void* block) {
    const std::lock_guard lock(mutex_);
    if (const auto charge = charges_.extract(block)) {
      meters.held = held_ -= charge.mapped();
    }
  }

  std::mutex mutex_;
  std::unordered_map<void*, int64_t> charges_;
  int64_t held_ = 0;
};

using Tensors = std::vector<at::Tensor>;

Tensors find_tensors(c10::ArrayRef<c10::IValue> values) {
  Tensors found;
  for (const auto& value : values) {
    if (value.isList()) {
      const Tensors items = find_tensors(value.toListRef());
      found.insert(found.end(), items.begin(), items.end());
    } else if (value.isTensor() && value.toTensor().defined()) {
      found.push_back(value.toTensor());
    }
  }
  return found;
}

// Changes the device that tensors report. Their values stay where they are.
void assign(const Tensors& tensors, c10::Device device) {
  for (const auto& tensor : tensors) {
    c10::TensorImpl& impl = *tensor.unsafeGetTensorImpl();
    c10::Storage storage = impl.unsafe_storage();
    storage.unsafeGetStorageImpl()->_mutable_data_ptr_no_checks().unsafe_set_device(device);
    impl.set_allow_tensor_metadata_change(true);
    impl.set_storage_keep_dtype(std::move(storage));
    impl._change_backend_component_keys(device);
  }
}

// Lends the device's tensors to a kernel of the CPU, and takes them back even if it fails.
class Loan {
 public:
  explicit Loan(Tensors arguments) : lent_(std::move(arguments)) {
    std::erase_if(lent_, [](const at::Tensor& tensor) { return tensor.is_cpu(); });
    assign(lent_, HOST);
    is_in_kernel = true;
  }

  ~Loan() {
    is_in_kernel = false;
    assign(lent_, DEVICE);
  }

 private:
  Tensors lent_;
};

// Applies CUDA's rules of placement to a call, and returns how often the host would wait for it.
int check_call(const c10::OperatorHandle& op, const Tensors& arguments) {
  const std::string& name = op.schema().name();
  if (name == "aten::copy_") {
    return arguments[0].device() != arguments[1].device();
  }
  const bool takes_indices = name == "aten::index" || name == "aten::_index_put_impl_";
  int waits = op.hasTag(at::Tag::data_dependent_output) || (op.hasTag(at::Tag::dynamic_output_shape) && !takes_indices);
  for (const auto& tensor : arguments) {
    if (takes_indices && !tensor.is_same(arguments[0]) && !tensor.is_floating_point()) {
      // Indices are copied to the device, and the host must know how many elements a mask selects.
      waits += tensor.is_cpu() || tensor.scalar_type() == c10::kBool;
    } else {
      TORCH_CHECK(tensor.is_cuda() || tensor.dim() == 0, name, " got tensors on two devices, cuda:0 and cpu");
    }
  }
  return waits;
}

// Each batch of a training call has one backward pass, so tests can tell the number of batches.
void count_backward_pass() {
  static int latest = -1;
  const int current = torch::autograd::get_current_graph_task_id();
  meters.backward_passes += current > latest;
  latest = std::max(latest, current);
}

void run_on_host(const c10::OperatorHandle& op, torch::jit::Stack* stack) {
  // Autograd's device thread can free a pass's gradients after the next pass has begun, so the peak would depend on scheduling.
  TORCH_CHECK(
      torch::autograd::get_current_graph_task_id() < 0 || !c10::AutogradState::get_tls_state().get_multithreading_enabled(),
      "a backward pass has left the calling thread");
  const c10::FunctionSchema& schema = op.schema();
  const Tensors arguments = find_tensors(torch::jit::last(*stack, schema.arguments().size()));
  meters.waits += check_call(op, arguments);
  meters.operations += 1;
  count_backward_pass();
  const auto is_device = [](const c10::IValue& value) { return value.isDevice(); };
  std::replace_if(stack->end() - schema.arguments().size(), stack->end(), is_device, c10::IValue(HOST));
  const Loan loan(arguments);
  const at::AutoDispatchBelowADInplaceOrView without_autograd;
  op.redispatchBoxed(c10::DispatchKeySet(c10::DispatchKey::CPU), stack);
  // A copy returns its destination, which may belong to the host.
  if (schema.name() != "aten::copy_") {
    assign(find_tensors(torch::jit::last(*stack, schema.returns().size())), DEVICE);
  }
}

// What libtorch asks of a CUDA installation.
struct OneDevice final : at::CUDAHooksInterface {
  bool isBuilt() const override { return true; }
  bool hasCUDART() const override { return true; }
  bool hasCUDA() const override { return true; }
  bool isAvailable() const override { return true; }
  void init() const override {}
  c10::DeviceIndex deviceCount() const override { return 1; }
  int getNumGPUs() const override { return deviceCount(); }
  c10::DeviceIndex getCurrentDevice() const override { return DEVICE.index(); }
  c10::DeviceIndex current_device() const override { return DEVICE.index(); }
  bool hasPrimaryContext(c10::DeviceIndex) const override { return true; }
};

struct IgnoreWarnings final : c10::WarningHandler {
  void process(const c10::Warning&) override {}
};

}  // namespace

extern "C" Meters* stand_in_meters() { return &meters; }

// Registers the device's kernels. Python calls this after importing PyTorch, to replace those of a build for CUDA.
extern "C" void stand_in_register_kernels() {
  // These have one kernel for all devices, which would call CUDA's libraries.
  const std::set<std::string> generic = {"aten::copy_", "aten::convolution", "aten::convolution_backward"};
  static auto* registrations = new std::vector<c10::RegistrationHandleRAII>;
  c10::impl::DeviceGuardImplRegistrar(c10::kCUDA, new c10::impl::FakeGuardImpl<c10::kCUDA>);
  IgnoreWarnings of_replaced_kernels;
  const c10::WarningUtils::WarningHandlerGuard quiet(&of_replaced_kernels);
  auto& dispatcher = c10::Dispatcher::singleton();
  for (const auto& name : dispatcher.getAllOpNames()) {
    const auto op = dispatcher.findSchema(name);
    const auto has_kernel = [&](c10::DispatchKey key) { return op && op->hasKernelForDispatchKey(key); };
    if (has_kernel(c10::DispatchKey::CPU) || has_kernel(c10::DispatchKey::CUDA) || generic.contains(name.name)) {
      auto kernel = c10::KernelFunction::makeFromBoxedFunction<run_on_host>();
      registrations->push_back(
          dispatcher.registerImpl(name, c10::DispatchKey::CUDA, std::move(kernel), std::nullopt, nullptr, "stand-in"));
    }
  }
}

[[maybe_unused]] static const bool is_installed = [] {
  c10::SetCPUAllocator(&MeteredAllocator::instance(), /*priority=*/1);
  const auto create = [](at::CUDAHooksArgs) { return std::make_unique<OneDevice>(); };
  at::CUDAHooksRegistry()->Register("CUDAHooks", create, c10::REGISTRY_PREFERRED);
  stand_in_register_kernels();
  return true;
}();
