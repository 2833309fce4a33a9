"""``tributary.tune`` against transformers and PEFT, on small random models with real tokenizers and chat templates.

The loss before training is compared with that of transformers. It agrees only if the tokens, and the choice of those that
count towards the loss, are the same.
"""

import csv
import json
import os
import tempfile
import unittest
from pathlib import Path

import peft
import torch
import transformers
import tributary

#: A byte-level tokenizer with its own chat template, and a SentencePiece one, which gets ``TEMPLATE``.
TOKENIZERS = ["HuggingFaceTB/SmolLM2-135M-Instruct", "FacebookAI/xlm-roberta-base"]
TEMPLATE = (
    "{{ bos_token }}{% for m in messages %}{% if m.role == 'assistant' %}A: {% generation %}{{ m.content }}{{ eos_token }}"
    "{% endgeneration %}{% else %}[{{ m.role }}] {{ m.content }} {% endif %}{% endfor %}"
    "{% if add_generation_prompt %}A: {% endif %}"
)
BIRDS = ["gull", "hawk", "Möwe"]


def conversation(number):
    bird = BIRDS[number % 3]
    turns = [("user", f"What hit flight {number}?"), ("assistant", f"A {bird}.")]
    turns += [("user", "Any damage?\n"), ("assistant", "None,  thanks 🙂")] * (number % 3)
    system = [("system", "Be brief.")] * (number % 2)
    return [{"role": role, "content": content} for role, content in system + turns]


def small_base(name, folder):
    """Saves a random model with the tokenizer of a real one, and returns the tokenizer and the random model."""
    try:
        tokenizer = transformers.AutoTokenizer.from_pretrained(name)
    except OSError as error:
        raise unittest.SkipTest(f"{name} cannot be downloaded: {error}") from None
    tokenizer.chat_template = tokenizer.chat_template or TEMPLATE
    torch.manual_seed(1)
    config = transformers.LlamaConfig(
        vocab_size=len(tokenizer), hidden_size=16, intermediate_size=32, num_hidden_layers=1, num_attention_heads=2,
        max_position_embeddings=256, initializer_range=0.5, eos_token_id=tokenizer.eos_token_id,
    )
    model = transformers.LlamaForCausalLM(config).eval()
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return tokenizer, model


def answer_loss(model, tokenizer, conversations):
    """The mean loss over the tokens of every assistant message and of the end token after it."""
    total, count = 0.0, 0
    for messages in conversations:
        text = tokenizer.apply_chat_template(messages, tokenize=False)
        tokens = tokenizer.apply_chat_template(messages, return_dict=True)["input_ids"]
        offsets = tokenizer(text, add_special_tokens=False, return_offsets_mapping=True)["offset_mapping"]
        spans, position = [], 0
        for message in messages:
            start = text.index(message["content"], position)
            position = start + len(message["content"])
            if message["role"] == "assistant":
                spans.append((start, position + len(tokenizer.eos_token)))
        learned = [any(start < last and first < end for start, end in spans) for first, last in offsets]
        labels = torch.tensor([[token if is_learned else -100 for token, is_learned in zip(tokens, learned)]])
        with torch.no_grad():
            total += model(input_ids=torch.tensor([tokens]), labels=labels).loss.item() * sum(learned)
        count += sum(learned)
    return total / count


class Tuning(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def test_conversations_have_the_tokens_of_transformers_and_the_adapter_loads_in_peft(self):
        rows = [{"agency": "abc"[number % 3], "messages": conversation(number)} for number in range(40)]
        path = self.folder / "chats.jsonl"
        path.write_text("".join(json.dumps(row) + "\n" for row in rows), encoding="utf-8")
        for number, name in enumerate(TOKENIZERS):
            with self.subTest(name):
                base, out = self.folder / f"base{number}", self.folder / f"out{number}"
                tokenizer, model = small_base(name, base)
                tuned = tributary.tune(
                    path, base, site="agency", epsilon=None, context=128, rounds=3, learning_rate=0.03, out=out, progress=False
                )
                with (out / "data/test.csv").open(encoding="utf-8", newline="") as file:
                    held_out = [json.loads(row["messages"]) for row in csv.DictReader(file)]
                before, *_, after = [point["test_log_loss"] for point in tuned.run.summary["learning_curve"]]
                self.assertAlmostEqual(before, answer_loss(model, tokenizer, held_out), places=3)
                loaded = peft.AutoPeftModelForCausalLM.from_pretrained(os.fspath(tuned.save(self.folder / f"adapter{number}")))
                self.assertAlmostEqual(after, answer_loss(loaded, tokenizer, held_out), places=3)
                self.assertLess(after, before)

                question = conversation(1)[:-1]
                options = {"add_generation_prompt": True, "return_tensors": "pt", "return_dict": True}
                inputs = tokenizer.apply_chat_template(question, **options)
                written = loaded.generate(**inputs, max_new_tokens=4, do_sample=False)[0, inputs["input_ids"].shape[1] :]
                expected = tokenizer.decode(written, skip_special_tokens=True)
                self.assertEqual(tuned.generate(question, max_new_tokens=4).split(), expected.split())

    def test_rows_in_memory_are_tuned_with_privacy_and_mistakes_are_named(self):
        base = self.folder / "base"
        small_base(TOKENIZERS[0], base)
        rows = [{"prompt": f"Flight {number}?", "completion": BIRDS[number % 3]} for number in range(30)]
        tuned = tributary.tune(rows, base, epsilon=8, context=64, rank=2, rounds=2, progress=False)
        self.assertLessEqual(tuned.run.summary["epsilon"], 8)
        self.assertEqual(tuned.generate("Flight 1?", max_new_tokens=3), tuned.generate({"prompt": "Flight 1?"}, max_new_tokens=3))
        adapter = tuned.save(self.folder / "adapter")
        self.assertEqual(json.loads((adapter / "adapter_config.json").read_text())["r"], 2)
        card = json.loads((adapter / "model-card.json").read_text())["model"]["base"]
        self.assertIn("user\n{prompt}<|im_end|>", card["prompt"])
        with self.assertRaisesRegex(tributary.SimulationError, "was not trained on conversations"):
            tuned.generate([{"role": "user", "content": "Flight 1?"}])
        with self.assertRaisesRegex(tributary.SimulationError, "target="):
            tributary.tune([{"a": "x", "b": "y"}], base)


if __name__ == "__main__":
    unittest.main()
