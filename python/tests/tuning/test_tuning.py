"""``tributary.tune`` against transformers and PEFT, on small random models with real tokenizers or the published families' traits.

The loss on the held-out rows is compared with that of transformers. It agrees only if the tokens, and the choice of those that
count towards the loss, are the same. The logits of a merged export must equal those of the adapter in PEFT.
"""

import csv
import json
import math
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

import huggingface_hub
import peft
import tokenizers
import torch
import transformers
import tributary
from tokenizers import decoders, models, normalizers, pre_tokenizers, processors
from tributary._program import find
from tributary.transformers_trainer import architecture
from tributary.transformers_trainer.device import check_capability
from tributary.transformers_trainer.protocol import Refusal

#: A byte-level tokenizer with its own chat template, and a SentencePiece one, which gets ``TEMPLATE``.
TOKENIZERS = ["HuggingFaceTB/SmolLM2-135M-Instruct", "FacebookAI/xlm-roberta-base"]
TEMPLATE = (
    "{{ bos_token }}{% for m in messages %}{% if m.role == 'assistant' %}A: {% generation %}{{ m.content }}{{ eos_token }}"
    "{% endgeneration %}{% else %}[{{ m.role }}] {{ m.content }} {% endif %}{% endfor %}"
    "{% if add_generation_prompt %}A: {% endif %}"
)
BIRDS = ["gull", "hawk", "Möwe"]
ASCII_BIRDS = ["gull", "hawk", "dove"]
TEXTS = [f"A {ASCII_BIRDS[n % 3]} hit flight {n}." + " It was a small bird." * (n % 4) for n in range(30)]
PAIRS = [{"prompt": f"What hit flight {n}?", "completion": f"A {ASCII_BIRDS[n % 3]}."} for n in range(30)]
CONTEXT = 64
SMALL = {"hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 2, "num_attention_heads": 2}
DECODER = {**SMALL, "num_key_value_heads": 1, "head_dim": 16, "max_position_embeddings": 128, "initializer_range": 0.3}

#: A template that begins with the start token, as Gemma's does, and one without it, as Zephyr's.
TURNS = (
    "{% for m in messages %}<turn>{{ m.role }}\n{{ m.content }}{{ eos_token }}\n{% endfor %}"
    "{% if add_generation_prompt %}<turn>assistant\n{% endif %}"
)
WITH_START, WITHOUT_START = "{{ bos_token }}" + TURNS, TURNS.replace("<turn>", "|")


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

                with (out / "data/b/held-out.csv").open(encoding="utf-8", newline="") as file:
                    own = [json.loads(row["messages"]) for row in csv.DictReader(file)]
                change = answer_loss(loaded, tokenizer, own) - answer_loss(model, tokenizer, own)
                self.assertAlmostEqual(math.log(tuned.ratios_to_base["b"]), change, places=3)
                verdict = re.match(r"<(beats the base model at \d of 3 agencies)", repr(tuned))[1]
                self.assertIn(f"<h1>The shared model {verdict}", (out / "report.html").read_text(encoding="utf-8"))

                question = conversation(1)[:-1]
                # A space at the end of the prompt was learned as part of the answer's first token.
                prompt = tokenizer.apply_chat_template(question, add_generation_prompt=True, tokenize=False).rstrip(" ")
                inputs = tokenizer(prompt, add_special_tokens=False, return_tensors="pt")
                written = loaded.generate(**inputs, max_new_tokens=4, do_sample=False)[0, inputs["input_ids"].shape[1] :]
                expected = tokenizer.decode(written, skip_special_tokens=True)
                self.assertEqual(tuned.generate(question, max_new_tokens=4).split(), expected.split())

    def test_rows_in_memory_are_tuned_with_privacy_and_mistakes_are_named(self):
        base = self.folder / "base"
        small_base(TOKENIZERS[0], base)
        rows = [{"prompt": f"Flight {number}?", "completion": BIRDS[number % 3]} for number in range(30)]
        tuned = tributary.tune(rows, base, epsilon=8, context=64, rank=2, rounds=2, progress=False)
        self.assertLessEqual(tuned.run.summary["epsilon"], 8)
        again = tributary.simulate(tuned.job.with_name("scenario.toml"), self.folder / "again", no_comparisons=True, progress=False)
        self.assertEqual(again.summary["learning_curve"], tuned.run.summary["learning_curve"])
        self.assertEqual(tuned.generate("Flight 1?", max_new_tokens=3), tuned.generate({"prompt": "Flight 1?"}, max_new_tokens=3))
        adapter = tuned.save(self.folder / "adapter")
        self.assertEqual(json.loads((adapter / "adapter_config.json").read_text())["r"], 2)
        card = json.loads((adapter / "model-card.json").read_text())["model"]["base"]
        self.assertIn("user\n{prompt}<|im_end|>", card["prompt"])
        with self.assertRaisesRegex(tributary.SimulationError, "was not trained on conversations"):
            tuned.generate([{"role": "user", "content": "Flight 1?"}])
        with self.assertRaisesRegex(tributary.SimulationError, "target="):
            tributary.tune([{"a": "x", "b": "y"}], base)


def make_tokenizer(kind, frame, template=None):
    """Trains a BPE tokenizer of a published kind. ``frame`` is the special tokens around a text, such as ``<s> $A``."""
    tokenizer, alphabet = tokenizers.Tokenizer(models.BPE()), [chr(code) for code in range(33, 127)] + ["\n"]
    if kind == "bytes":
        tokenizer.pre_tokenizer, tokenizer.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
        alphabet = pre_tokenizers.ByteLevel.alphabet()
    else:
        scheme = "first" if kind == "sentencepiece" else "never"
        tokenizer.pre_tokenizer = pre_tokenizers.Metaspace(prepend_scheme=scheme)
        tokenizer.normalizer, tokenizer.decoder = normalizers.NFC(), decoders.Metaspace(prepend_scheme=scheme)
    special = ["<pad>", "</s>", "<s>", "<turn>"]
    trainer = tokenizers.trainers.BpeTrainer(
        vocab_size=len(alphabet) + 30, special_tokens=special, initial_alphabet=alphabet, show_progress=False
    )
    tokenizer.train_from_iterator(TEXTS, trainer)
    tokenizer.post_processor = processors.TemplateProcessing(frame, special_tokens=[("</s>", 1), ("<s>", 2)])
    return transformers.PreTrainedTokenizerFast(
        tokenizer_object=tokenizer, pad_token="<pad>", eos_token="</s>", bos_token="<s>", chat_template=template
    )


def token_settings(tokenizer):
    return {"vocab_size": len(tokenizer), "pad_token_id": 0, "eos_token_id": 1, "bos_token_id": 2}


def with_labels(prompt, whole):
    """A decoder's inputs that learn the tokens after ``prompt``."""
    assert whole[: len(prompt)] == prompt
    return {"input_ids": whole, "labels": [-100] * len(prompt) + whole[len(prompt) :]}


def windows(context):
    def encode(tokenizer, row):
        start, *tokens = [*tokenizer(row["text"])["input_ids"], tokenizer.eos_token_id]
        return [with_labels([start], [start, *tokens[at : at + context]]) for at in range(0, len(tokens) - 1, context)]

    return encode


def completion(tokenizer, row):
    prompt = row["prompt"] + "\n"
    whole = tokenizer(prompt + row["completion"] + tokenizer.eos_token)["input_ids"]
    return [with_labels(tokenizer(prompt)["input_ids"], whole)]


def chat(tokenizer, row):
    if row["prompt"].startswith("["):
        question, answer = json.loads(row["prompt"]), json.loads(row["completion"])
    else:
        question, answer = as_messages(row).values()
    prompt = tokenizer.apply_chat_template(question, add_generation_prompt=True)["input_ids"]
    whole = tokenizer.apply_chat_template(question + answer)["input_ids"]
    return [with_labels(prompt, whole[: len(whole) - whole[::-1].index(tokenizer.eos_token_id)])]


def as_messages(row):
    """A row in TRL's conversational prompt-completion layout."""
    roles = {"prompt": "user", "completion": "assistant"}
    return {column: [{"role": role, "content": row[column]}] for column, role in roles.items()}


def translation(tokenizer, row):
    inputs = tokenizer(row["prompt"], text_target=row["completion"])
    ending = [tokenizer.eos_token_id] * (inputs["labels"][-1] != tokenizer.eos_token_id)
    return [{"input_ids": inputs["input_ids"], "labels": inputs["labels"] + ending}]


@torch.no_grad()
def compute(model, record):
    return model(**{name: torch.tensor([values]) for name, values in record.items()}, use_cache=False)


def mean_loss(model, records):
    counts = [sum(label >= 0 for label in record["labels"]) for record in records]
    return sum(compute(model, record).loss.item() * count for record, count in zip(records, counts)) / sum(counts)


class Family(unittest.TestCase):
    auto_class = transformers.AutoModelForCausalLM

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.base = self.folder / "base"
        torch.manual_seed(1)

    def publish(self, model, tokenizer, **options):
        """Saves a base model in bfloat16, as most are published."""
        model.to(torch.bfloat16).save_pretrained(self.base, **options)
        tokenizer.save_pretrained(self.base)

    def compare(self, rows, encode, context=CONTEXT, **options):
        """Tunes, and compares losses and logits. ``encode`` gives the records of a held-out row."""
        out = Path(tempfile.mkdtemp(dir=self.folder))
        tuned = tributary.tune(
            rows, self.base, epsilon=None, context=context, rounds=2, learning_rate=0.02, out=out, progress=False, **options
        )
        merged_folder = tuned.save(out / "merged", merged=True)
        tokenizer = transformers.AutoTokenizer.from_pretrained(merged_folder)
        with (out / "data/test.csv").open(encoding="utf-8", newline="") as file:
            records = [record for row in csv.DictReader(file) for record in encode(tokenizer, row)]
        before, *_, after = [point["test_log_loss"] for point in tuned.run.summary["learning_curve"]]
        base = self.auto_class.from_pretrained(self.base, dtype=torch.float32)
        merged = self.auto_class.from_pretrained(merged_folder)
        self.assertAlmostEqual(before, mean_loss(base, records), delta=2e-4)
        self.assertAlmostEqual(after, mean_loss(merged, records), delta=2e-4)
        self.assertGreater(abs(after - before), 2e-3)
        adapted = peft.PeftModel.from_pretrained(base, tuned.save(out / "adapter"))
        for name, library in (("adapter", "peft"), ("merged", "transformers")):
            card = huggingface_hub.ModelCard.load(out / name / "README.md")
            self.assertEqual((card.data.library_name, card.data.pipeline_tag), (library, "text-generation"))
            self.assertIn(f"{merged.num_parameters()} parameters", card.text)
        difference = compute(adapted, records[0]).logits - compute(merged, records[0]).logits
        self.assertLess(difference.abs().max().item(), 1e-4)
        self.merged, self.tokenizer = merged, tokenizer
        return tuned

    def assert_generates(self, tuned, prompt, tokens):
        """Checks that ``tuned`` answers ``prompt`` as the merged model continues ``tokens``."""
        written = self.merged.generate(torch.tensor([tokens]), max_new_tokens=6, do_sample=False)[0]
        written = written if self.merged.config.is_encoder_decoder else written[len(tokens) :]
        expected = self.tokenizer.decode(written, skip_special_tokens=True)
        # A random model can write control characters, of which only tabs and line feeds are returned.
        expected = re.sub(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]", "", expected)
        self.assertEqual(tuned.generate(prompt, max_new_tokens=6).split(), expected.split())


class Llama(Family):
    def publish_llama(self, kind, template=None, frame="<s> $A"):
        tokenizer = make_tokenizer(kind, frame, template)
        config = transformers.LlamaConfig(**DECODER, **token_settings(tokenizer))
        self.publish(transformers.LlamaForCausalLM(config), tokenizer, max_shard_size="20KB")

    def test_a_later_stage_continues_a_tuned_model_and_its_saved_folder(self):
        self.publish_llama("bytes", WITH_START)
        options = {"context": CONTEXT, "rounds": 2, "learning_rate": 0.02, "progress": False}
        first = tributary.tune(TEXTS, self.base, epsilon=4, **options)
        merged = self.auto_class.from_pretrained(first.save(self.folder / "merged", merged=True))
        tokenizer = transformers.AutoTokenizer.from_pretrained(self.base)
        for base in (first, first.save(self.folder / "saved")):
            second = tributary.tune(PAIRS, base, epsilon=4, **options)
            with (second.run.folder / "data/test.csv").open(encoding="utf-8", newline="") as file:
                records = [record for row in csv.DictReader(file) for record in chat(tokenizer, row)]
            before = second.run.summary["learning_curve"][0]["test_log_loss"]
            self.assertAlmostEqual(before, mean_loss(merged, records), delta=2e-4)
            stages = json.loads((second.run.folder / "model-card.json").read_text())["stages"]["jobs"]
            self.assertEqual([stage["content"] for stage in stages], ["documents", "answers"])
        again = tributary.simulate(second.job.with_name("scenario.toml"), no_comparisons=True, progress=False)
        self.assertEqual(again.summary["job_hash"], second.run.summary["job_hash"])
        with self.assertRaisesRegex(tributary.SimulationError, "cannot change model.lora"):
            tributary.tune(PAIRS, first, rank=3, **options)

    def test_an_adapted_model_has_its_scores_in_peft_and_never_replaces_the_shared_one(self):
        self.publish_llama("bytes", WITH_START)
        shared = tributary.tune(PAIRS, self.base, epsilon=4, context=CONTEXT, passes=0.5, progress=False)
        # The job file has the rounds and rates that the run derived from the passes.
        self.assertNotIn("passes", shared.job.read_text())
        self.assertIn(f"\nsampling_rate = {shared.run.summary['sampling_rate']}\n", shared.job.read_text())
        again = tributary.simulate(shared.job.with_name("scenario.toml"), no_comparisons=True, progress=False)
        self.assertEqual(again.summary["job_hash"], shared.run.summary["job_hash"])
        own = [{"prompt": f"Who flew {number}?", "completion": "A small bird."} for number in range(40)]
        own, test = own[:32], own[32:]
        with self.assertWarnsRegex(tributary.TributaryWarning, "higher passes="):
            adapted = shared.adapt(own, test=test, learning_rate=0.02, passes=3, progress=False)
        scores = {name: math.log(score["perplexity"]) for name, score in adapted.scores.items()}
        self.assertEqual(list(scores), ["base", "alone", "shared", "adapted"])
        self.assertLess(scores["adapted"], scores["shared"] - 0.1)
        self.tokenizer = transformers.AutoTokenizer.from_pretrained(self.base)
        records = [record for row in test for record in chat(self.tokenizer, row)]
        for name, model in (("shared", shared), ("adapted", adapted)):
            loaded = peft.AutoPeftModelForCausalLM.from_pretrained(os.fspath(model.save(self.folder / name)), dtype=torch.float32)
            self.assertAlmostEqual(scores[name], mean_loss(loaded, records), delta=2e-4)
        self.merged = self.auto_class.from_pretrained(adapted.save(self.folder / "merged", merged=True))
        question = self.tokenizer.apply_chat_template(as_messages(test[0])["prompt"], add_generation_prompt=True)
        self.assert_generates(adapted, test[0]["prompt"], question["input_ids"])
        adapted.save(self.folder / "adapted")
        with self.assertRaisesRegex(ValueError, "not those of an adapted model"):
            adapted.save(self.folder / "shared")
        # The model of a real job holds the same files in memory.
        with self.assertRaisesRegex(tributary.SimulationError, "at least 20 distinct texts"):
            tributary.federation.TrainedModel("job", self.folder / "shared").adapt(test, progress=False)

    def test_texts_and_their_later_windows_begin_with_the_start_token(self):
        self.publish_llama("bytes")
        tuned = self.compare(TEXTS, windows(16), context=16)
        self.assert_generates(tuned, "A gull", self.tokenizer("A gull")["input_ids"])

    def test_a_job_that_was_pinned_without_the_start_token_trains_and_generates_as_before(self):
        self.publish_llama("bytes")
        current = self.compare(TEXTS, windows(CONTEXT))
        pinned = self.folder / "pinned.toml"
        subprocess.run([find(), "pin", current.job, "--out", pinned], check=True, capture_output=True)
        current.job.write_text(pinned.read_text().replace('tokenization = "text"\n', ""))
        options = {"no_comparisons": True, "progress": False, "rounds": 2}
        earlier = tributary.Tuned(tributary.simulate(current.job.with_name("scenario.toml"), self.folder / "old", **options))
        self.merged = self.auto_class.from_pretrained(earlier.save(self.folder / "merged", merged=True))
        self.assert_generates(earlier, "A gull", self.tokenizer("</s>A gull", add_special_tokens=False)["input_ids"])

    def test_without_a_start_token_a_text_begins_with_its_own_first_token(self):
        self.publish_llama("bytes", frame="$A")
        tuned = self.compare(TEXTS, windows(CONTEXT))
        self.assert_generates(tuned, "A gull", self.tokenizer("A gull")["input_ids"])

    def test_a_model_that_was_trained_after_the_separator_keeps_it(self):
        self.publish_llama("bytes", frame="$A")
        options = {"epsilon": None, "context": CONTEXT, "rounds": 2, "progress": False}
        earlier = tributary.tune(TEXTS, self.base, settings={"data.text.omit_first_separator": False}, **options)
        self.tokenizer = transformers.AutoTokenizer.from_pretrained(self.base)
        for name, tuned in (("earlier", earlier), ("later", tributary.tune(TEXTS, earlier, **options))):
            with self.assertWarnsRegex(tributary.TributaryWarning, "begin each prompt with that token"):
                self.merged = self.auto_class.from_pretrained(tuned.save(self.folder / name, merged=True))
            self.assert_generates(tuned, "A gull", self.tokenizer("</s>A gull")["input_ids"])

    def test_sentencepiece_puts_no_space_before_an_answer(self):
        self.publish_llama("sentencepiece")
        tuned = self.compare(PAIRS, completion)
        self.assert_generates(tuned, "What hit?", self.tokenizer("What hit?\n")["input_ids"])

    def test_chat_templates_with_and_without_the_start_token(self):
        for kind, template in [("sentencepiece", WITH_START), ("sentencepiece", WITHOUT_START), ("bytes", WITHOUT_START)]:
            self.publish_llama(kind, template)
            for rows in (PAIRS, list(map(as_messages, PAIRS))):
                with self.subTest(kind=kind, template=template, row=rows[0]):
                    self.compare(rows, chat)


@unittest.skipUnless(os.environ.get("TRIBUTARY_TRANSFORMERS_TRAINER"), "TRIBUTARY_TRANSFORMERS_TRAINER is not set")
class OtherFamilies(Family):
    def test_gemma_3_has_a_token_without_an_embedding(self):
        tokenizer = make_tokenizer("gemma", "<s> $A", WITH_START)
        config = transformers.Gemma3TextConfig(**DECODER, **token_settings(tokenizer), sliding_window=8)
        tokenizer.add_tokens(["<image_soft_token>"], special_tokens=True)
        self.publish(transformers.Gemma3ForCausalLM(config), tokenizer)
        self.compare(TEXTS, windows(16), context=16)
        tuned = self.compare(list(map(as_messages, PAIRS)), chat)
        question = [{"role": "user", "content": "What hit?"}]
        self.assert_generates(tuned, question, tokenizer.apply_chat_template(question, add_generation_prompt=True)["input_ids"])

    def test_qwen_3_5_is_the_decoder_of_a_composite_model(self):
        tokenizer = make_tokenizer("bytes", "$A", TURNS)
        linear = {"linear_key_head_dim": 8, "linear_value_head_dim": 8, "linear_num_key_heads": 2, "linear_num_value_heads": 2}
        text = {**DECODER, **token_settings(tokenizer), **linear, "layer_types": ["linear_attention", "full_attention"]}
        # With larger weights, linear attention amplifies 32-bit rounding to 1e-4 in the logits, also after PEFT's own merge.
        text["initializer_range"] = 0.1
        vision = {"depth": 1, "hidden_size": 16, "intermediate_size": 16, "num_heads": 2, "out_hidden_size": 32}
        config = transformers.Qwen3_5Config(text_config=text, vision_config=vision)
        self.publish(transformers.Qwen3_5ForConditionalGeneration(config), tokenizer)
        # Qwen's tokenizer class splits words by its own pattern, which the published tokenizer.json also has.
        transformers.AutoTokenizer.from_pretrained(self.base).save_pretrained(self.base)
        self.compare(PAIRS, chat)

    def test_bart_has_start_tokens_in_prompt_and_answer(self):
        tokenizer = make_tokenizer("bytes", "<s> $A </s>")
        sizes = {f"{part}_{name}": 2 for part in ("encoder", "decoder") for name in ("layers", "attention_heads", "ffn_dim")}
        config = transformers.BartConfig(d_model=32, **sizes, **token_settings(tokenizer), decoder_start_token_id=1, init_std=0.3)
        self.auto_class = transformers.AutoModelForSeq2SeqLM
        self.publish(transformers.BartForConditionalGeneration(config), tokenizer)
        self.compare(PAIRS, translation)

    def test_t5gemma_has_no_end_token_after_the_prompt(self):
        tokenizer = make_tokenizer("gemma", "$A")
        part = {**DECODER, **token_settings(tokenizer)}
        config = transformers.T5GemmaConfig(encoder=part, decoder=part, vocab_size=len(tokenizer))
        self.auto_class = transformers.AutoModelForSeq2SeqLM
        self.publish(transformers.T5GemmaForConditionalGeneration(config), tokenizer)
        self.compare(PAIRS, translation)


class Gpt2(Family):
    def test_transposed_layers_without_a_prefix_are_merged(self):
        tokenizer = make_tokenizer("bytes", "$A")
        config = transformers.GPT2Config(n_embd=32, n_layer=1, n_head=2, n_positions=CONTEXT, **token_settings(tokenizer))
        self.publish(transformers.GPT2Model(config), tokenizer)
        self.compare(PAIRS, completion)


class Requirements(unittest.TestCase):
    def test_a_configuration_with_an_infinite_setting_is_read(self):
        config = transformers.Mamba2Config(num_hidden_layers=1)
        self.assertEqual(architecture.read_config(config.to_json_string()).time_step_limit[1], float("inf"))

    def test_a_gpu_that_is_too_old_is_named_as_the_cause(self):
        kernels = ["sm_75", "sm_90a", "sm_120", "compute_120"]
        check_capability((7, 5), kernels)
        with self.assertRaisesRegex(Refusal, "capability 7.0, but the installed PyTorch needs 7.5"):
            check_capability((7, 0), kernels)


if __name__ == "__main__":
    unittest.main()
