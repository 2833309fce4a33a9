"""The rows of ``test_model_verbs.py`` for the families that need PyTorch."""

from __future__ import annotations

import os
from typing import Any
from unittest import mock

import numpy
import pandas
import pyarrow
import tokenizers
import torch
import transformers
import tributary

from .test_model_verbs import QUICK, Verbs, make_rows

NO_LABEL = {"predict": "is a language model"}


class Networks(Verbs):
    ROWS = 40

    def write_base(self, kind: str, auto_class: str) -> str:
        """Puts a tiny random model whose tokens are bytes into a cache of the Hub, and returns its name."""
        cache = mock.patch.dict(os.environ, HF_HUB_CACHE=str(self.folder), HF_HUB_OFFLINE="1")
        cache.start()
        self.addCleanup(cache.stop)
        commit, repository = "1" * 40, self.folder / "models--made-up--tiny"
        (repository / "refs").mkdir(parents=True)
        (repository / "refs/main").write_text(commit)
        level, folder = tokenizers.pre_tokenizers.ByteLevel, repository / "snapshots" / commit
        names = ["<s>", "</s>", *sorted(level.alphabet())]
        tokenizer = tokenizers.Tokenizer(tokenizers.models.BPE({name: at for at, name in enumerate(names)}, []))
        tokenizer.pre_tokenizer, tokenizer.decoder = level(add_prefix_space=False), tokenizers.decoders.ByteLevel()
        frame = "<s> $A </s>" if kind == "bert" else "<s> $A"
        tokenizer.post_processor = tokenizers.processors.TemplateProcessing(frame, special_tokens=[("<s>", 0), ("</s>", 1)])
        transformers.PreTrainedTokenizerFast(tokenizer_object=tokenizer, bos_token="<s>", eos_token="</s>").save_pretrained(folder)
        torch.manual_seed(1)
        config = transformers.AutoConfig.for_model(
            kind, vocab_size=len(names), hidden_size=16, intermediate_size=16, num_hidden_layers=1, num_attention_heads=2,
            max_position_embeddings=32, initializer_range=0.3, bos_token_id=0, eos_token_id=1,
        )
        getattr(transformers, auto_class).from_config(config).save_pretrained(folder)
        return "made-up/tiny"

    def tune_language_model(self, **options: Any) -> Any:
        base = self.write_base("llama", "AutoModelForCausalLM")
        return tributary.tune(self.table, base, target="y", prompt="{text}: ", context=16, **QUICK, **options)

    def test_encoder(self) -> None:
        self.cross(tributary.tune(self.table, self.write_base("bert", "AutoModel"), target="y", context=12, **QUICK))

    def test_an_encoder_beside_other_columns(self) -> None:
        self.cross(self.fit(text="text", ignore="days", base=self.write_base("bert", "AutoModel")))

    def test_an_agency_adapts_a_network_to_a_new_target(self) -> None:
        torch.manual_seed(1)
        shared = tributary.fit(self.table, "days", model=torch.nn.Linear(2, 1), inputs=["p0", "p2"], **QUICK)
        own, test = (rows.assign(old=(rows["p2"] > 45).astype(int)) for rows in (make_rows(3, 200), self.rows))
        adapted = shared.adapt(own, test=test, target="old", progress=False)
        self.assertGreater(adapted.scores["tasks"][0]["adapted"], 0.95)
        self.assertGreater((adapted.predict_proba(test)["old"].round() == test["old"]).mean(), 0.85)

    def test_a_network_learns_time_spans_in_days_from_a_file_as_from_a_frame(self) -> None:
        # Without 0 in its range, a missing span is replaced by the middle of the range.
        days = numpy.linspace(1, 9, 100).round(1)
        frame = pandas.DataFrame({"stay": pandas.Series(pandas.to_timedelta(days, "D").round("s")).mask(days == 5), "cost": days / 9})
        for unit in ("ns", "s"):
            frame.astype({"stay": f"timedelta64[{unit}]"}).to_parquet(self.folder / f"{unit}.parquet", index=False)
        predictions = []
        for table in (frame, self.folder / "ns.parquet"):
            torch.manual_seed(1)
            model = tributary.fit(table, "cost", model=torch.nn.Linear(1, 1), inputs=["stay"], **QUICK)
            predictions.append(numpy.asarray(model.predict(frame)))
            for other in (self.folder / "s.parquet", pyarrow.table(frame)):
                numpy.testing.assert_allclose(numpy.asarray(model.predict(other)), predictions[-1], atol=1e-5)
        self.assertGreater(numpy.ptp(predictions[0]), 0.1)
        numpy.testing.assert_allclose(*predictions, atol=1e-4)

    def test_pretrained(self) -> None:
        self.cross(self.tune_language_model(), NO_LABEL)

    def test_transformers(self) -> None:
        self.cross(self.tune_language_model(settings={"model.family": "transformers"}), NO_LABEL)

    def test_decoder(self) -> None:
        network = {"family": "decoder", "layers": 1, "width": 8, "heads": 2, "hidden": 8}
        self.cross(self.simulate(network, {"text": {"column": "text", "context": 8, "tokenizer": {"kind": "bytes"}}}), NO_LABEL)

    def test_graph(self) -> None:
        torch.manual_seed(1)
        self.cross(tributary.fit(self.table, "days", model=torch.nn.Linear(2, 1), inputs=["p0", "p2"], **QUICK))
