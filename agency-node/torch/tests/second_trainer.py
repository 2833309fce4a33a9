"""Small random models for the transformers trainer, and what plain transformers and PEFT compute on them.

    python second_trainer.py make FOLDER     writes a model of each type, and prints their architectures
    python second_trainer.py check FOLDER    compares the trainer's results, which lie beside the models, with PEFT's
    python second_trainer.py large FOLDER    measures peak memory for one gradient of an 8B model, on the meta device

Each prints one JSON object. Run by second_trainer.rs.
"""

import json
import pathlib
import sys
import weakref

import peft
import safetensors.torch
import torch
import transformers
from torch._subclasses.fake_tensor import FakeTensorMode
from torch.utils._python_dispatch import TorchDispatchMode
from tributary.transformers_trainer import architecture
from tributary.transformers_trainer.adapted_model import AdaptedModel
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.language import LanguageTask
from tributary.transformers_trainer.shapes import Batch, Example

SMALL = {"hidden_size": 32, "intermediate_size": 48, "num_hidden_layers": 2, "num_attention_heads": 4}
TEXT = {**SMALL, "vocab_size": 61, "max_position_embeddings": 64, "pad_token_id": 0, "bos_token_id": 2, "eos_token_id": 1}
DECODER = {**TEXT, "num_key_value_heads": 2, "head_dim": 8}
IMAGE = {"image_size": 8, "patch_size": 4}
T5 = {"vocab_size": 61, "d_model": 32, "d_ff": 48, "d_kv": 8, "num_layers": 2, "num_heads": 4, "decoder_start_token_id": 0}

#: By model type: its transformers configuration, and whether it is a classifier rather than a language model.
MODELS = {
    "gemma3_text": ({**DECODER, "sliding_window": 8}, False),
    "vaultgemma": ({**DECODER, "sliding_window": 8}, False),
    "phi3": (DECODER, False),
    "olmo2": (DECODER, False),
    "granite": ({**DECODER, "logits_scaling": 4.0, "residual_multiplier": 0.5}, False),
    "qwen3_moe": ({**DECODER, "num_experts": 4, "num_experts_per_tok": 2, "moe_intermediate_size": 16}, False),
    "mixtral": ({**DECODER, "num_local_experts": 4}, False),
    "gpt_neox": (TEXT, False),
    "t5": (T5, False),
    "esm": ({**TEXT, "position_embedding_type": "rotary", "mask_token_id": 60}, True),
    "bert": (TEXT, True),
    "roberta": ({**TEXT, "max_position_embeddings": 66, "pad_token_id": 1, "type_vocab_size": 1, "layer_norm_eps": 1e-5}, True),
    "distilbert": ({"vocab_size": 61, "max_position_embeddings": 64, "dim": 32, "hidden_dim": 48, "n_layers": 2, "n_heads": 4}, True),
    "mpnet": (TEXT, True),
    "modernbert": ({**TEXT, "cls_token_id": 2, "sep_token_id": 1}, True),
    "deberta-v2": (TEXT, True),
    "vit": ({**SMALL, **IMAGE}, True),
    "beit": ({**SMALL, **IMAGE, "num_hidden_layers": 1}, True),
    "dinov2": ({**SMALL, **IMAGE}, True),
}


def make(folder):
    torch.manual_seed(3)
    described = {}
    for name, (settings, has_labels) in MODELS.items():
        config = transformers.AutoConfig.for_model(name, **settings)
        task = architecture.choose_task(config, has_labels)
        model = architecture.model_class(config, task)(config)
        with torch.no_grad():
            for parameter in model.parameters():
                parameter.add_(0.1 * torch.randn_like(parameter))
        model.save_pretrained(folder / name, max_shard_size="20KB" if name == "phi3" else "5GB")
        described[name] = architecture.describe(architecture.read_config((folder / name / "config.json").read_text()), task)
    return described


def loss(model, head, case, row, label):
    """A record's loss as transformers computes it."""
    if case["task"] == "image_classification":
        image = torch.tensor(row).view(1, 8, 8, 3).permute(0, 3, 1, 2)
        mean = model(pixel_values=(image - 0.5) / 0.25).last_hidden_state.mean(dim=1)
    else:
        values = torch.tensor([value for value in row if value != -1]).long()
        tokens = torch.where(values < 0, -2 - values, values)
        if case["task"] == "causal":
            labels = torch.where(values < 0, -100, values)
            return model(input_ids=tokens[None], labels=labels[None]).loss * (labels[1:] >= 0).sum() / (len(row) - 1)
        if case["task"] == "seq2seq":
            prompt, answer = torch.cat([tokens[values < 0], torch.tensor([1])]), tokens[values >= 0]
            return model(input_ids=prompt[None], labels=answer[None]).loss * len(answer) / (len(row) - 1)
        mean = model(input_ids=tokens[None]).last_hidden_state.mean(dim=1)
    return torch.nn.functional.cross_entropy(torch.nn.functional.linear(mean, *head), torch.tensor([int(label)]))


def check(folder):
    """By model, the relative error of the trainer's gradient sum against PEFT's, which loads the exported adapters."""
    errors = {}
    for name in MODELS:
        released = folder / name / "adapters"
        case = json.loads((released / "case.json").read_text())
        automatic = {"causal": transformers.AutoModelForCausalLM, "seq2seq": transformers.AutoModelForSeq2SeqLM}
        base = automatic.get(case["task"], transformers.AutoModel).from_pretrained(folder / name)
        model = peft.PeftModel.from_pretrained(base, released, is_trainable=True).eval()
        tensors = safetensors.torch.load_file(released / "model.safetensors")
        head = {key: tensors[key].requires_grad_() for key in case["names"] if ".classifier." in key}
        named = {key.replace(".default", ""): value for key, value in model.named_parameters()} | head
        total = sum(loss(model, head.values(), case, *record) for record in zip(case["rows"], case["labels"]))
        expected = torch.cat([part.flatten() for part in torch.autograd.grad(total, [named[key] for key in case["names"]])])
        errors[name] = ((torch.tensor(case["sum"]) - expected).norm() / expected.norm()).item()
    return errors


class PeakMemory(TorchDispatchMode):
    """Counts the bytes of the tensors that operations create, until each tensor's storage is freed."""

    def __init__(self, existing):
        super().__init__()
        self.known = {id(tensor.untyped_storage()) for tensor in existing}
        self.now = self.peak = 0

    def __torch_dispatch__(self, function, types, args=(), kwargs=None):
        result = function(*args, **(kwargs or {}))
        for tensor in result if isinstance(result, (tuple, list)) else [result]:
            if isinstance(tensor, torch.Tensor) and id(storage := tensor.untyped_storage()) not in self.known:
                self.known.add(id(storage))
                self.now += storage.nbytes()
                self.peak = max(self.peak, self.now)
                weakref.finalize(storage, self.free, id(storage), storage.nbytes())
        return result

    def free(self, key, size):
        self.known.discard(key)
        self.now -= size


def large(_):
    """Measures the memory of Llama 3.1 8B in bfloat16, with gradient checkpointing, on one record of 2,048 tokens."""
    config = transformers.LlamaConfig(
        vocab_size=128256, hidden_size=4096, intermediate_size=14336, num_hidden_layers=32, num_attention_heads=32,
        num_key_value_heads=8, max_position_embeddings=131072,
    )
    base = architecture.empty_model(config, "causal").to(torch.bfloat16)
    maps = [{"name": name} for name in architecture.linear_maps(base)]
    request = {"task": "causal", "maps": maps, "rank": 8, "alpha": 16, "checkpointing": True}
    task = LanguageTask(AdaptedModel(base, request, 128256, Device("meta", "mixed")), 2049, 128256)
    existing = [*base.parameters(), *base.buffers()]
    # To choose an attention mask, transformers reads tensor values, which meta tensors lack. It skips fake tensors.
    with FakeTensorMode(allow_non_fake_inputs=True), PeakMemory(existing) as memory:
        tokens = torch.zeros(2048, dtype=torch.long, device="meta")
        (gradient,) = task.gradients(Batch.alone(Example((tokens,), tokens)))
    return {
        "architecture": architecture.describe(config, "causal"),
        "dimension": len(gradient),
        "weight_bytes": sum(tensor.numel() * tensor.element_size() for tensor in existing),
        "pass_bytes": memory.peak,
    }


if __name__ == "__main__":
    what, where = sys.argv[1:]
    print(json.dumps({"make": make, "check": check, "large": large}[what](pathlib.Path(where))))
