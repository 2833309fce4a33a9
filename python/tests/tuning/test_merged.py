"""Plain transformers generates from a merged folder what ``tributary generate`` does, and stops at the same place.

Each base is a tiny random model with a published family's special tokens, chat template and generation settings. Those that
stand for a decoder of another architecture are Llama models, so that only T5 needs the transformers trainer.
"""

from __future__ import annotations

import json
import os
import tempfile
import unittest
from dataclasses import dataclass, field
from pathlib import Path

import tokenizers
import torch
import transformers
import tributary
from tokenizers import decoders, models, pre_tokenizers, processors

ANSWERS = {"wing": "a gull", "nose": "one hawk", "tail": "two owls"}
QUESTION, LIMIT, CONTEXT = "what hit the nose", 12, 96
EXCHANGES = [[("user", f"what hit the {part}"), ("assistant", bird)] for part, bird in ANSWERS.items()]
SAMPLING = {"do_sample": True, "temperature": 3.0, "top_k": 20, "top_p": 0.95}


def turns(start, end, between="", first="", last="", assistant="assistant"):
    """A chat template that writes ``start``, with the role in place of ROLE, before each message and ``end`` after it."""
    opening = "{{ " + json.dumps(start) + f" | replace('ROLE', '{assistant}' if m.role == 'assistant' else m.role) }}}}"
    body = opening + "{{ m.content | trim }}{{ " + json.dumps(end + between) + " }}"
    prompt = "{{ " + json.dumps(start.replace("ROLE", assistant)) + " }}"
    return first + "{% for m in messages %}" + body + "{% endfor %}{% if add_generation_prompt %}" + prompt + "{% else %}" + last + "{% endif %}"


CHATML = turns("<|im_start|>ROLE\n", "<|im_end|>", "\n")
CHATML_TOKENS = ["<|endoftext|>", "<|im_start|>", "<|im_end|>"]
DATE = "{{ strftime_now('%d %b %Y') if strftime_now is defined else '26 Jul 2024' }}"
INSTRUCTIONS = (
    "{{ bos_token }}{% for m in messages %}{% if m.role == 'user' %}[INST] {{ m.content }} [/INST]"
    "{% else %} {{ m.content }} {{ eos_token }}{% endif %}{% endfor %}"
)


@dataclass
class Traits:
    """What a published family's files say about special tokens and generation."""

    special: list
    #: The tokenizer's end token, followed by any others at which the model stops.
    stops: list
    template: str | None = None
    #: The special tokens that the tokenizer puts around a text.
    frame: str = "$A"
    has_pieces: bool = False
    #: The settings of generation_config.json besides the stop tokens; ``None`` if the file is absent.
    generation: dict | None = field(default_factory=dict)
    #: The tokens whose output embeddings were never trained.
    untrained: tuple = ()
    architecture: str = "llama"


FAMILIES = {
    "qwen_base": Traits(CHATML_TOKENS, ["<|endoftext|>"], CHATML, untrained=("<|im_start|>", "<|im_end|>")),
    "qwen_instruct": Traits(CHATML_TOKENS, ["<|im_end|>", "<|endoftext|>"], CHATML, generation={**SAMPLING, "repetition_penalty": 50.0}),
    "smollm2": Traits(
        CHATML_TOKENS,
        ["<|im_end|>"],
        "{% if messages[0].role != 'system' %}<|im_start|>system\nhelp<|im_end|>{{ '\\n' }}{% endif %}" + CHATML,
    ),
    "llama_3": Traits(
        ["<|begin_of_text|>", "<|end_of_text|>", "<|start_header_id|>", "<|end_header_id|>", "<|eom_id|>", "<|eot_id|>"],
        ["<|eot_id|>", "<|end_of_text|>", "<|eom_id|>"],
        turns("<|start_header_id|>ROLE<|end_header_id|>\n\n", "<|eot_id|>", first="{{ bos_token }}" + DATE),
        frame="<|begin_of_text|> $A",
        generation=SAMPLING,
    ),
    "llama_2": Traits(["<unk>", "<s>", "</s>"], ["</s>"], INSTRUCTIONS, frame="<s> $A", has_pieces=True, generation=SAMPLING),
    "space_before_the_answer": Traits(["<unk>", "</s>"], ["</s>"], turns("[ROLE] ", "</s>"), has_pieces=True),
    "gemma": Traits(
        ["<pad>", "<eos>", "<bos>", "<start_of_turn>", "<end_of_turn>"],
        ["<eos>", "<end_of_turn>"],
        turns("<start_of_turn>ROLE\n", "<end_of_turn>", "\n", first="{{ bos_token }}", assistant="model"),
        frame="<bos> $A",
        has_pieces=True,
    ),
    "phi_3": Traits(
        ["<|endoftext|>", "<|user|>", "<|assistant|>", "<|end|>"],
        ["<|endoftext|>", "<|assistant|>", "<|end|>"],
        turns("<|ROLE|>\n", "<|end|>", "\n", last="{{ eos_token }}"),
        has_pieces=True,
    ),
    "gpt_2": Traits(["<|endoftext|>"], ["<|endoftext|>"], generation=None, architecture="gpt2"),
    "gpt_neox": Traits(["<|endoftext|>", "<|padding|>"], ["<|endoftext|>"], generation=None),
    "t5": Traits(
        ["<pad>", "</s>", "<unk>"], ["</s>"], frame="$A </s>", has_pieces=True, generation={"min_length": 30}, architecture="t5"
    ),
}


def make_tokenizer(traits):
    tokenizer = tokenizers.Tokenizer(models.BPE())
    if traits.has_pieces:
        tokenizer.pre_tokenizer, tokenizer.decoder = pre_tokenizers.Metaspace(prepend_scheme="first"), decoders.Metaspace()
    else:
        tokenizer.pre_tokenizer, tokenizer.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    texts = [text for exchange in EXCHANGES for _, text in exchange]
    texts += [" " + text for text in texts] + ["user\nassistant\nsystem\nmodel\nhelp\n[INST] [/INST] 26 Jul 2024 0123456789"]
    tokenizer.train_from_iterator(texts, tokenizers.trainers.BpeTrainer(special_tokens=traits.special, show_progress=False))
    framing = [(token, traits.special.index(token)) for token in traits.frame.split() if token != "$A"]
    tokenizer.post_processor = processors.TemplateProcessing(traits.frame, special_tokens=framing)
    start = None if traits.frame.startswith("$A") else framing[0][0]
    return transformers.PreTrainedTokenizerFast(
        tokenizer_object=tokenizer, eos_token=traits.stops[0], bos_token=start, chat_template=traits.template
    )


def publish(traits, folder):
    tokenizer = make_tokenizer(traits)
    stops = tokenizer.convert_tokens_to_ids(traits.stops)
    tokens = {"vocab_size": len(tokenizer), "eos_token_id": stops[0], "bos_token_id": tokenizer.bos_token_id}
    torch.manual_seed(1)
    if traits.architecture == "t5":
        tokens |= {"decoder_start_token_id": 0, "pad_token_id": 0}
        config = transformers.T5Config(d_model=32, d_kv=16, d_ff=32, num_layers=1, num_heads=2, dropout_rate=0.0, **tokens)
        model = transformers.T5ForConditionalGeneration(config)
    elif traits.architecture == "gpt2":
        tokens["task_specific_params"] = {"text-generation": SAMPLING}
        config = transformers.GPT2Config(n_embd=32, n_layer=1, n_head=2, n_positions=CONTEXT, initializer_range=0.3, **tokens)
        model = transformers.GPT2LMHeadModel(config)
    else:
        sizes = {"hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2}
        model = transformers.LlamaForCausalLM(transformers.LlamaConfig(**sizes, initializer_range=0.3, **tokens))
    with torch.no_grad():
        model.get_output_embeddings().weight[tokenizer.convert_tokens_to_ids(list(traits.untrained))] = 0
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    path = folder / "generation_config.json"
    if traits.generation is None:
        path.unlink()
    else:
        path.write_text(json.dumps({**traits.generation, "eos_token_id": stops}))


def messages(*exchanges):
    return [{"role": role, "content": content} for exchange in exchanges for role, content in exchange]


class Merged(unittest.TestCase):
    def tune(self, rows):
        out = Path(tempfile.mkdtemp(dir=self.folder))
        options = {"epsilon": None, "context": CONTEXT, "rounds": 80, "learning_rate": 0.005, "seed": 1, "progress": False}
        tuned = tributary.tune(rows * (36 // len(rows)), self.folder / "base", out=out, **options)
        merged = tuned.save(out / "merged", merged=True)
        self.tokenizer = transformers.AutoTokenizer.from_pretrained(merged)
        self.model = self.auto_class.from_pretrained(merged)
        return tuned

    def assert_same_text(self, tuned, prompt, tokens):
        """Checks that both stop early, with the same text. ``tokens`` is ``prompt`` as transformers reads it."""
        written = self.model.generate(torch.tensor([tokens]), max_new_tokens=LIMIT)[0]
        written = written[1:] if self.model.config.is_encoder_decoder else written[len(tokens) :]
        self.assertLess(len(written), LIMIT, self.tokenizer.decode(written))
        text = self.tokenizer.decode(written, skip_special_tokens=True).strip()
        self.assertEqual(tuned.generate(prompt, max_new_tokens=LIMIT).strip(), text)
        return text

    def chat_tokens(self, conversation):
        return self.tokenizer.apply_chat_template(conversation, add_generation_prompt=True)["input_ids"]

    def test_a_template_that_treats_the_last_exchange_differently_is_followed(self) -> None:
        # It ends only the last answer with the stop token, and asks for reasoning, as gpt-oss does.
        template = (
            "{% for m in messages %}{{ m.role }}<m>{{ m.content }}{{ '<stop>' if loop.last and m.role == 'assistant' else '<end>' }}"
            "{% endfor %}{% if add_generation_prompt %}assistant{% endif %}"
        )
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder, self.auto_class = Path(folder.name), transformers.AutoModelForCausalLM
        publish(Traits(["<m>", "<end>", "<stop>"], ["<stop>"], template), self.folder / "base")
        tuned = self.tune([{"messages": messages(EXCHANGES[n - 1], EXCHANGES[n])} for n in range(3)])
        conversation = messages(EXCHANGES[0], [("user", QUESTION)])
        tokens = self.chat_tokens(conversation)
        self.assertTrue(self.tokenizer.decode(tokens).endswith(f"a gull<end>user<m>{QUESTION}<end>assistant<m>"))
        self.assertEqual(self.assert_same_text(tuned, conversation, tokens), ANSWERS["nose"])

    def check(self, traits):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder, is_t5 = Path(folder.name), traits.architecture == "t5"
        if is_t5 and not os.environ.get("TRIBUTARY_TRANSFORMERS_TRAINER"):
            self.skipTest("TRIBUTARY_TRANSFORMERS_TRAINER is not set")
        self.auto_class = transformers.AutoModelForSeq2SeqLM if is_t5 else transformers.AutoModelForCausalLM
        publish(traits, self.folder / "base")
        with self.subTest("answers"):
            tuned = self.tune([{"prompt": question, "completion": answer} for (_, question), (_, answer) in EXCHANGES])
            if traits.template:
                tokens = self.chat_tokens(messages([("user", QUESTION)]))
            else:
                tokens = self.tokenizer(QUESTION if is_t5 else QUESTION + "\n")["input_ids"]
            self.assertTrue(self.assert_same_text(tuned, QUESTION, tokens))
        if not is_t5:
            with self.subTest("plain texts"):
                # Different beginnings keep so small a model from learning positions instead of words.
                beginnings = ["", "a ", "one hit ", "two owls a "]
                tuned = self.tune([f"{start}what hit the {part} {bird}" for start in beginnings for part, bird in ANSWERS.items()])
                self.assertEqual(self.assert_same_text(tuned, QUESTION, self.tokenizer(QUESTION)["input_ids"]), ANSWERS["nose"])
        if traits.template:
            with self.subTest("conversations"):
                tuned = self.tune([{"messages": messages(EXCHANGES[n - 1], EXCHANGES[n])} for n in range(3)])
                conversation = messages(EXCHANGES[0], [("user", QUESTION)])
                self.assertTrue(self.assert_same_text(tuned, conversation, self.chat_tokens(conversation)))


for family_name, family_traits in FAMILIES.items():
    setattr(Merged, f"test_{family_name}", lambda self, traits=family_traits: self.check(traits))


if __name__ == "__main__":
    unittest.main()
