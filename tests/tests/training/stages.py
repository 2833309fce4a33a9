"""Writes a tiny base model, checks a merged model with transformers, and tunes from Python, for the tests in ``stages.rs``.

    python stages.py write BASE
    python stages.py check BASE RELEASE MERGED JOB
    python stages.py tune BASE
"""

import json
import re
import sys
from pathlib import Path

import peft
import tokenizers
import torch
import transformers
import tributary

#: The control and invisible characters that ``generate`` removes. A noisy model can write them.
REMOVED = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\xad\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff]")

TEMPLATE = (
    "{{ bos_token }}{% for m in messages %}[{{ m.role }}]\n{{ m.content }}{{ eos_token }}\n{% endfor %}"
    "{% if add_generation_prompt %}[assistant]\n{% endif %}"
)


def write(folder: str) -> None:
    """Saves a random Llama model whose tokens are bytes."""
    level = tokenizers.pre_tokenizers.ByteLevel
    names = ["<s>", "</s>", *sorted(level.alphabet())]
    tokenizer = tokenizers.Tokenizer(tokenizers.models.BPE({name: at for at, name in enumerate(names)}, []))
    tokenizer.pre_tokenizer, tokenizer.decoder = level(add_prefix_space=False), tokenizers.decoders.ByteLevel()
    tokenizer.post_processor = tokenizers.processors.TemplateProcessing("<s> $A", special_tokens=[("<s>", 0)])
    transformers.PreTrainedTokenizerFast(
        tokenizer_object=tokenizer, bos_token="<s>", eos_token="</s>", chat_template=TEMPLATE
    ).save_pretrained(folder)
    torch.manual_seed(1)
    config = transformers.LlamaConfig(
        vocab_size=len(names), hidden_size=16, intermediate_size=16, num_hidden_layers=1, num_attention_heads=2,
        max_position_embeddings=64, initializer_range=0.3, bos_token_id=0, eos_token_id=1,
    )
    transformers.LlamaForCausalLM(config).save_pretrained(folder)


@torch.no_grad()
def check(base: str, release: str, merged: str, job: str) -> None:
    """Checks that the merged model generates text, and that it has the logits of the adapter and not of the base."""
    question = [{"role": "user", "content": "What hit 7?"}]
    generate = transformers.pipeline("text-generation", merged)
    assert generate(question, max_new_tokens=4)[0]["generated_text"][-1]["role"] == "assistant"
    inputs = generate.tokenizer.apply_chat_template(question, add_generation_prompt=True, return_tensors="pt")
    logits = generate.model(**inputs).logits
    plain = transformers.AutoModelForCausalLM.from_pretrained(base)
    from_base = (plain(**inputs).logits - logits).abs().max().item()
    from_adapter = (peft.PeftModel.from_pretrained(plain, release)(**inputs).logits - logits).abs().max().item()
    print(f"largest difference of logits: {from_adapter:.1e} from the adapter, {from_base:.1e} from the base")
    assert from_adapter < 1e-4 and from_base > 1e-2
    saved = tributary.connect(progress=False).job(job).wait().save("merged-in-python", merged=True)
    assert (saved / "model.safetensors").read_bytes() == Path(merged, "model.safetensors").read_bytes()


def tune(base: str) -> None:
    """Tunes the base in two stages with ``federation.tune``, and uses the model."""
    federation = tributary.connect(progress=False)
    options = {"context": 48, "rounds": 2, "learning_rate": 0.02, "epsilon": 2}
    plan = federation.tune("notes", base, target="answer", rank=2, plan=True, **options)
    assert 1.9 < plan.epsilon <= 2 and federation.jobs().empty, plan
    documents = federation.tune("notes", base, target="text", prompt="", rank=2, seed=3, **options)
    model = federation.fit("notes", "answer", base=documents, **options).wait()
    saved = model.save("saved")
    stages = json.loads((saved / "model-card.json").read_text())["stages"]["jobs"]
    assert [stage["content"] for stage in stages] == ["documents", "answers"], stages
    assert json.loads((saved / "adapter_config.json").read_text())["r"] == 2
    generate = transformers.pipeline("text-generation", str(model.save("merged", merged=True)))
    question = [{"role": "user", "content": "What hit 7?"}]
    expected = generate(question, max_new_tokens=4, do_sample=False)[0]["generated_text"][-1]["content"]
    written = model.generate("What hit 7?", max_new_tokens=4)
    assert written.strip() == REMOVED.sub("", expected).strip(), (written, expected)
    own = [{"question": f"Who flew {number}?", "answer": "An owl."} for number in range(40)]
    scores = model.adapt(own, learning_rate=0.02, passes=2, alone=False, progress=False).scores
    assert scores["adapted"]["perplexity"] < scores["shared"]["perplexity"], scores


if __name__ == "__main__":
    {"write": write, "check": check, "tune": tune}[sys.argv[1]](*sys.argv[2:])
