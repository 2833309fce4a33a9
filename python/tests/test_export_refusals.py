"""What a module may not do, and what the researcher is told. Needs torch."""

import unittest
from pathlib import Path

import numpy
import torch
from torch import nn
from torch.nn import functional

import tributary
from tributary.export.trace import operators

torch.set_num_threads(1)


class Net(nn.Module):
    """A linear layer of four inputs and two outputs beside others; each network below has its own `forward`."""

    def __init__(self, **parts):
        super().__init__()
        self.head = nn.Linear(4, 2)
        for name, part in parts.items():
            setattr(self, name, part)


class Normed(Net):
    def forward(self, x):
        return self.head(self.norm(x))


class Images(Net):
    def forward(self, x):
        return self.head(self.norm(x).mean((2, 3)))


class Counting(Net):
    def __init__(self):
        super().__init__()
        self.register_buffer("seen", torch.zeros(()))

    def forward(self, x):
        self.seen += 1
        return self.head(x) / self.seen


class Branching(Net):
    def forward(self, x):
        return self.head(x if x.sum() > 0 else -x)


class Picking(Net):
    def forward(self, x):
        return self.head(x) + x[x > 0].sum()


class Reading(Net):
    def forward(self, x):
        return self.head(x) * x.sum().item()


class Centred(Net):
    def forward(self, x):
        x = x * 2
        return self.head(x - x.mean(0))


class Noisy(Net):
    def forward(self, x):
        return self.head(x + torch.poisson(x))


class Leaving(Net):
    def forward(self, x):
        return self.head(torch.from_numpy(numpy.sort(x.detach().numpy())))


class Sorting(Net):
    def forward(self, x):
        return self.head(x.cummax(1).values)


class Attending(Net):
    def forward(self, x):
        return self.head(self.layer(x)[:, 0])


class Scaled(Net):
    def forward(self, x):
        return self.head(functional.dropout(x, 0.5) if self.training else 3 * x)


class Stopping(Net):
    def forward(self, x):
        with torch.no_grad():
            weights = self.scores(x).softmax(1)
        return self.head(x * weights)


class Naming(Net):
    def forward(self, x):
        return {"logits": self.head(x)}


class Mapping(Net):
    def forward(self, x):
        return self.head(x).unsqueeze(0)


class Shared(Net):
    def forward(self, rows):
        return self.head(torch.cat([self.small(rows[:, 0]), self.large(rows[:, 1])], 1))


class Bag(Net):
    def forward(self, words, starts):
        return self.head(self.table(words, starts))


class Packing(Net):
    def forward(self, x):
        packed = nn.utils.rnn.pack_padded_sequence(x, torch.full((len(x),), 3), batch_first=True)
        return self.head(self.lstm(packed)[1][0][-1])


class Masking(Net):
    def forward(self, words):
        return self.head((self.table(words) * (words != 0).unsqueeze(2)).sum(1))


class Weighing(Net):
    def forward(self, words):
        return self.head((self.table(words) * self.count(words).softmax(1)).sum(1))


ROW, IMAGE, WORDS = torch.rand(1, 4), torch.rand(1, 4, 3, 3), torch.rand(1, 3, 4)


class Refusals(unittest.TestCase):
    def told(self, module, example, **options):
        with self.assertRaises(tributary.ExportError) as refused:
            tributary.export(module, example, **options)
        return str(refused.exception)

    def check(self, module, example, *pieces, **options):
        text = self.told(module, example, **options)
        for piece in pieces:
            self.assertIn(piece, text)

    def test_batch_norms(self):
        told = self.told(Images(norm=nn.BatchNorm2d(4)), IMAGE)
        self.assertEqual(
            told.splitlines()[0],
            "norm is a BatchNorm2d: it mixes the records of a batch, so per-record gradients do not exist. "
            "tributary.group_norm(model) puts GroupNorm in its place. For pretrained layers, pass "
            'origin="public" or `base` instead, which keeps their running statistics',
        )
        self.assertRegex(told.splitlines()[1], r"^  at test_export_refusals.py:\d+: return self.head\(self.norm\(x\)")
        # PyTorch itself refuses these for a single record.
        self.check(Normed(norm=nn.BatchNorm1d(4)), ROW, "norm is a BatchNorm1d", "self.head(self.norm(x))")
        self.check(Normed(norm=nn.Sequential(nn.BatchNorm1d(4))), ROW, "norm.0 is a BatchNorm1d")

    def test_buffers_that_change(self):
        self.check(Counting(), ROW, 'forward() changes the buffer "seen": between two batches', "self.seen += 1")

    def test_ways_and_shapes_that_depend_on_a_record(self):
        self.check(Branching(), ROW, "has data-dependent control flow: use torch.where", "x.sum() > 0")
        self.check(Picking(), ROW, "depends on the record: multiply by a mask instead", "x[x > 0]")
        self.check(Reading(), ROW, "a Python scalar depends on the record", ".item()")

    def test_records_that_see_each_other(self):
        self.check(Centred(), ROW, "records in a batch affect each other's outputs (by 0.", "own dimensions", "x - x.mean(0)")

    def test_random_numbers(self):
        self.check(Noisy(), ROW, "draws random numbers with poisson: derive them from torch.rand", "torch.poisson(x)")

    def test_leaving_pytorch(self):
        self.check(Leaving(), ROW, "computes outside PyTorch: replace NumPy functions with torch functions", "numpy.sort")

    def test_unknown_operators(self):
        unknown = "uses aten.cummax.default, which Tributary does not support"
        self.check(Sorting(), ROW, unknown, "x.cummax(1)", "supported operators: abs, ")

    def test_the_guide_lists_what_is_known(self):
        guide = (Path(__file__).parents[2] / "docs/reference/training/networks.md").read_text(encoding="utf-8")
        section = guide.split("\n## Supported operators\n")[1].split("\n## ")[0]
        for name in operators().split(", "):
            self.assertIn(f"`{name}`", section)

    def test_dropout_within_attention(self):
        layer = nn.TransformerEncoderLayer(4, 2, 8, dropout=0.1, batch_first=True)
        network = tributary.export(Attending(layer=layer), WORDS)
        self.assertEqual([step["share"] for step in network.steps if step["op"] == "dropout"], [0.1] * 4)

    def test_tables_that_no_input_fills(self):
        shared = Shared(small=nn.Embedding(3, 2), large=nn.Embedding(5, 2))
        told = "argument 1 of forward() indexes embeddings of 3 and 5 rows"
        self.check(shared, torch.zeros(1, 2, dtype=torch.long), told)

    def test_texts_of_several_lengths(self):
        table, words = nn.Embedding(9, 4), torch.tensor([[3, 1, 0, 0]])
        bag = Bag(table=nn.EmbeddingBag(9, 4))
        told = "uses nn.EmbeddingBag, which concatenates a batch's texts", "nn.Embedding and mean(1)"
        self.check(bag, (words[0], torch.tensor([0])), *told, "self.table(words, starts)", text=True)
        lstm = nn.LSTM(4, 4, batch_first=True)
        self.check(Packing(lstm=lstm), WORDS, "packs sequences of several lengths", "unpacked")
        tributary.export(Masking(table=table), words, text=True)
        tributary.export(Weighing(table=table, count=nn.Embedding(9, 1)), words, text=True)

    def test_gradients_that_are_kept_back(self):
        told = "no gradient for the parameters scores.weight, scores.bias: remove detach() and no_grad()"
        self.check(Stopping(scores=nn.Linear(4, 4)), ROW, told)

    def test_answers_that_no_job_learns(self):
        self.check(Naming(), ROW, "returns a dict: return only the logits")
        self.check(Mapping(), ROW, "the shape [1, 1, 2]", "the output has to be [1, outputs]", "autoencoder needs `target`")
        told = "could not be loaded back"
        self.check(Scaled(), ROW, told, "give a dictionary as the example")
        self.check(nn.Linear(4, 2), ROW, "returns 2 outputs, and there are 3 intervals", intervals=[1, 2, 3])

    def test_probabilities_in_the_place_of_logits(self):
        for last in (nn.Sigmoid(), nn.Softmax(dim=1)):
            self.check(nn.Sequential(nn.Linear(4, 2), last), ROW, "ends with probabilities", "takes logits")
        tributary.export(nn.Sequential(nn.Linear(4, 2), nn.LogSoftmax(dim=1)), ROW)

    def test_numbers_that_an_answer_cannot_come_close_to(self):
        told = "reads 4 numbers and returns 2: with target=\"inputs\" it must reconstruct its inputs"
        self.check(nn.Linear(4, 2), ROW, told, 'use target="features"', target="inputs")
        table = nn.Sequential(nn.Embedding(5, 2), nn.Flatten(), nn.Linear(4, 2))
        told = "argument 1 of forward() holds embedding indices, which cannot be a regression target"
        self.check(table, torch.zeros(1, 2, dtype=torch.long), told, 'of the kind "category"', target="inputs")
        self.check(nn.Linear(4, 4), ROW, "omit either `target` or `text`", text=True, target="inputs")
        self.check(nn.Linear(4, 2), ROW, "and not both", intervals=[1, 2], target="features")
        self.check(nn.Linear(4, 2), ROW, "and not 'label'", target="label")
        # Its shape is as the module likes it, and a number between 0 and 1 is one like others.
        for module in (Mapping(), nn.Sequential(nn.Linear(4, 2), nn.Sigmoid())):
            self.assertEqual(tributary.export(module, ROW, target="features").target, "features")

    def test_parameters_that_nothing_trains(self):
        self.check(nn.Flatten(), ROW, "has no parameters")

    def test_what_no_job_holds(self):
        self.check(nn.Linear(4, 2), ROW, "no input matches the image shape [2, 2, 1]", picture=(2, 2, 1))

    def test_a_modules_own_mistakes_are_its_own(self):
        with self.assertRaisesRegex(RuntimeError, "shapes cannot be multiplied"):
            tributary.export(nn.Linear(4, 2), torch.rand(1, 5))

    def test_what_is_no_module_or_no_record(self):
        self.assertRaisesRegex(TypeError, "such as Net\\(\\) of a class Net", tributary.export, nn.Linear, ROW)
        for example in (numpy.zeros((1, 4)), (1, 4), None, []):
            self.assertRaisesRegex(TypeError, "such as torch.zeros", tributary.export, nn.Linear(4, 2), example)

    def test_a_record_without_a_batch(self):
        self.check(nn.Linear(4, 2), torch.rand(4), "an example of the shape [4]", "with example[None]")

    def test_a_module_stays_as_it_was(self):
        module = Counting()
        module.eval()
        chance = torch.get_rng_state()
        self.told(module, ROW)
        self.assertEqual((module.training, module.head.training, module.seen.item()), (False, False, 0))
        self.assertTrue(torch.equal(chance, torch.get_rng_state()))


if __name__ == "__main__":
    unittest.main()
