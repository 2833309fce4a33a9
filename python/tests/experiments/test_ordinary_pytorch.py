"""Modules that train in Python, because they are given a dataset or cannot be exported. Needs torch, transformers and PEFT."""

import collections
import copy
import json
import pickle
import tempfile
import unittest

import numpy
import peft
import safetensors.torch
import torch
import transformers
import tributary
from torch import nn
from torch.nn import functional
from torch.utils.data import Dataset, TensorDataset

from experiments import plain
from experiments.data import blobs, fit, sweep, unequal_agencies

FULL_BATCHES = {"rounds": 3, "local_steps": 2, "batch_size": "full", "local_learning_rate": 0.1}
AGENCY_PRIVACY = {"epsilon": 4, "privacy_unit": "agency", "rounds": 2, "local_steps": 2}


def network(*middle):
    torch.manual_seed(1)
    return nn.Sequential(nn.Linear(6, 8), *middle, nn.ReLU(), nn.Linear(8, 4))


def normalised():
    return network(nn.BatchNorm1d(8))


def as_datasets(agencies):
    return [TensorDataset(*map(torch.tensor, pair)) for pair in agencies]


def cox(risk, time):
    return -(risk - torch.logsumexp(risk[None] + torch.log((time[None] >= time[:, None]).float()), 1)).mean()


def centred(output, y):
    return functional.cross_entropy(output - output.mean(0), y)


def statement(fitted):
    return json.loads((fitted.run.folder / "privacy-statement.json").read_text(encoding="utf-8"))


def earlier_epsilons(fitted):
    return [stage.get("epsilon") for stage in statement(fitted)["model"]["earlier_stages"]]


class Noisy(Dataset):
    """Adds new noise on every read, and lists its reads."""

    def __init__(self, count, seed):
        (self.x, self.y), self.reads = blobs(count, seed), []

    def __len__(self):
        return len(self.y)

    def __getitem__(self, at):
        self.reads.append(at)
        return torch.tensor(self.x[at]) + 0.1 * torch.randn(6), self.y[at]


class Tokens(nn.Module):
    def __init__(self):
        super().__init__()
        sizes = {"vocab_size": 20, "hidden_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 8}
        config = transformers.BertConfig(**sizes, hidden_dropout_prob=0, attention_probs_dropout_prob=0, initializer_range=0.5)
        self.model = peft.get_peft_model(transformers.BertForSequenceClassification(config), peft.LoraConfig(task_type="SEQ_CLS", r=2))

    def forward(self, x):
        return self.model(input_ids=x).logits


class AgainstPlainLoops(unittest.TestCase):
    def test_batch_normalisation_averages_its_statistics(self):
        agencies, test, module = unequal_agencies(), blobs(600, 9), normalised()
        fitted = fit(agencies, test=test, model=module, **FULL_BATCHES)
        expected = plain.fedavg(normalised(), agencies, functional.cross_entropy, 3, 0.1, 2)
        plain.assert_same(fitted.module, expected)
        plain.assert_same(module, normalised(), 0)
        self.assertTrue(module.training and all(each.grad is None for each in module.parameters()))
        logits = expected(torch.tensor(test[0])).detach()
        self.assertAlmostEqual(fitted.run.summary["test_accuracy"], (logits.argmax(1).numpy() == test[1]).mean(), places=6)
        numpy.testing.assert_allclose(pickle.loads(pickle.dumps(fitted)).predict(test[0]), logits, atol=1e-3)
        self.assertFalse(fitted.runs_at_nodes)
        self.assertRegex(fitted.run.summary["module_in_python"], "real nodes could not run.*BatchNorm1d")
        with tempfile.TemporaryDirectory() as folder:
            plain.assert_same(tributary.load(normalised(), fitted.save(folder)), expected)
            with self.assertRaisesRegex(tributary.SimulationError, "runs only as a PyTorch module"):
                tributary.load_model(folder).predict({"x": test[0]})

    def test_the_servers_optimiser_leaves_the_statistics_to_their_mean(self):
        agencies = unequal_agencies()
        means = {algorithm: fit(agencies, test=blobs(50), model=normalised(), algorithm=algorithm, **{**FULL_BATCHES, "rounds": 1}).module[1] for algorithm in ("fedavg", "fedadam")}
        torch.testing.assert_close(means["fedadam"].running_var, means["fedavg"].running_var)
        self.assertGreater((means["fedadam"].weight - means["fedavg"].weight).abs().max(), 1e-3)
        fitted = fit(agencies, test=blobs(50), model=normalised(), algorithm="fedsgd", sampling_rate=1, rounds=3)
        plain.assert_same(fitted.module, plain.fedavg(normalised(), agencies, functional.cross_entropy, 3, 0.3))

    def test_a_cox_loss_compares_the_records_of_a_batch(self):
        random = numpy.random.default_rng(0)
        agencies = [(x, random.exponential(numpy.exp(-x[:, 0])).astype("float32")) for x, _ in unequal_agencies()]
        module = nn.Sequential(nn.Linear(6, 1), nn.Flatten(0))
        fitted = fit(agencies, test=agencies[-1], model=module, loss=cox, **FULL_BATCHES)
        expected = plain.fedavg(module, agencies, cox, 3, 0.1, 2)
        plain.assert_same(fitted.module, expected)
        x, time = map(torch.tensor, agencies[-1])
        self.assertAlmostEqual(fitted.run.summary["test_log_loss"], cox(expected(x), time).item(), places=4)

    def test_lora_trains_only_its_adapters(self):
        torch.manual_seed(0)
        module, random = Tokens(), numpy.random.default_rng(0)
        agencies = [(tokens, (tokens[:, 0] > 9).astype("int64")) for tokens in (random.integers(0, 20, (size, 5)) for size in (20, 30, 50))]
        expected = plain.fedavg(module, agencies, functional.cross_entropy, 3, 0.1, 2)
        for data in (agencies, as_datasets(agencies)):
            plain.assert_same(fit(data, test=agencies[0], model=module, **FULL_BATCHES).module, expected)

    def test_every_algorithm_and_local_setting_gives_the_networks_result(self):
        agencies = unequal_agencies()
        local = {"local_epochs": 2, "batch_size": 16, "local_learning_rate": 0.05}
        cases = [{"algorithm": name, **local} for name in ("fedavg", "fedprox", "scaffold", "fedavgm", "fedadam", "fedyogi", "fedadagrad")]
        cases += [{**local, "settings": {"training.local.optimiser": "adam", "training.local.decay": 0.5}, "agencies_per_round": 4}]
        cases += [{"local_steps": 7, "settings": {"training.local.momentum": 0.5}}, {"algorithm": "fedsgd", "sampling_rate": 0.5}, {}]
        for arguments in cases:
            with self.subTest(arguments):
                exported, ordinary = (fit(data, test=blobs(50), model=network(), rounds=3, seed=3, **arguments) for data in (agencies, as_datasets(agencies)))
                self.assertNotIn("module_in_python", exported.run.summary)
                self.assertIn("trained in Python", ordinary.run.summary["module_in_python"])
                self.assertTrue(ordinary.runs_at_nodes)
                plain.assert_same(ordinary.module, exported.module, 1e-3)

    def test_a_penalty_on_the_callers_module_has_its_gradient(self):
        module = normalised()

        def loss(logits, label):
            return functional.cross_entropy(logits, label) + 2 * module[3].weight.square().sum()

        fitted = fit(unequal_agencies(), model=module, loss=loss, **FULL_BATCHES)
        self.assertLess(fitted.module[3].weight.norm(), 0.3 * module[3].weight.norm())

    def test_a_head_that_starts_at_zero_does_not_hide_a_loss_over_the_batch(self):
        agencies, module = unequal_agencies(), network()
        nn.init.zeros_(module[-1].weight)
        fitted = fit(agencies, test=blobs(50), model=module, loss=centred, **FULL_BATCHES)
        self.assertFalse(fitted.runs_at_nodes or module[-1].weight.any())
        plain.assert_same(fitted.module, plain.fedavg(module, agencies, centred, 3, 0.1, 2))


class AgencyPrivacy(unittest.TestCase):
    def test_no_agency_sees_what_the_module_remembered_of_another(self):
        seen = []

        class Remembering(nn.Sequential):
            def forward(self, x):
                seen.append((self.calls.item(), len(self.batches), len(self.sizes)))
                self.calls += 1
                self.batches.append(x.detach())
                self.sizes.add(len(self.batches))
                return super().forward(x)

        module = Remembering(*normalised())
        module.calls, module.batches, module.sizes = numpy.zeros(()), collections.deque(), set()
        fitted = fit(unequal_agencies(), test=blobs(50), model=module, **AGENCY_PRIVACY)
        self.assertEqual((module.calls, len(module.batches), len(module.sizes)), (0, 0, 0))
        self.assertIn((1, 1, 1), seen)
        self.assertLess(numpy.max(seen), 2 * len(unequal_agencies()))
        self.assertEqual(statement(fitted)["simulation"], "strategy")
        self.assertLessEqual(fitted.run.summary["epsilon"], 4)

    def test_a_batch_counter_takes_no_share_of_the_clip_norm(self):
        fitted = fit(unequal_agencies(), test=blobs(50), model=normalised(), **AGENCY_PRIVACY)
        self.assertIn("1.running_mean", fitted.tensors)
        self.assertNotIn("1.num_batches_tracked", fitted.tensors)


class Records(unittest.TestCase):
    def test_a_dataset_is_read_in_every_step_and_the_seed_decides_its_draws(self):
        def run(seed):
            datasets = [Noisy(size, size) for size in (20, 30, 40)]
            return fit(datasets, test=blobs(50), model=network(), rounds=2, local_epochs=3, seed=seed).module, datasets

        (first, datasets), (again, _), (other, _) = run(1), run(1), run(2)
        for dataset in datasets:
            self.assertEqual(numpy.bincount(dataset.reads).tolist(), [1 + 2 * 3] * len(dataset))
        plain.assert_same(again, first, 0)
        self.assertFalse(torch.equal(first[0].weight, other[0].weight))

    def test_held_out_records_are_never_trained_on(self):
        dataset = Noisy(200, 0)
        fitted = fit(dataset, model=network(), rounds=1, local_epochs=1, partition="shards")
        self.assertEqual(numpy.bincount(numpy.bincount(dataset.reads)).tolist(), [0, fitted.run.summary["test_records"], 160])

    def test_a_bad_record_costs_only_itself(self):
        clean = unequal_agencies()
        spoiled = [(numpy.vstack([x, x[:2]]), numpy.append(y, [7, numpy.nan])) for x, y in clean]
        arguments = {"test": blobs(50), "model": normalised(), "settings": {"training.weighting": "equal"}, **FULL_BATCHES}
        expected, found = fit(clean, **arguments), fit(spoiled, **arguments)
        plain.assert_same(found.module, expected.module)
        self.assertIn("18 gradients or model updates were not finite", str(found.run.summary))

    def test_divergence_is_reported(self):
        agencies = [(x, 100 * x[:, :4]) for x, _ in unequal_agencies()]
        fitted = fit(agencies, model=normalised(), rounds=1, local_epochs=20, local_learning_rate=1e3)
        self.assertIn("6 gradients or model updates were not finite", str(fitted.run.summary))

    def test_a_last_batch_of_one_record_joins_the_one_before(self):
        agencies = [blobs(size, size) for size in (17, 17, 17)]
        fitted = fit(agencies, test=blobs(50), model=normalised(), rounds=2, local_epochs=1, batch_size=16, local_learning_rate=0.1)
        plain.assert_same(fitted.module, plain.fedavg(normalised(), agencies, functional.cross_entropy, 2, 0.1))


class Limits(unittest.TestCase):
    def test_dp_sgd_still_needs_an_export(self):
        with self.assertRaisesRegex(tributary.ExportError, "(?s)group_norm.*epsilon=None"):
            fit(*blobs(100), model=normalised(), epsilon=2)
        with self.assertRaisesRegex(tributary.SimulationError, "clipping needs each record's own gradient"):
            fit(*blobs(100), model=normalised(), algorithm="fedsgd", clip_norm=1)
        x, y = blobs(300)
        results = sweep(table=x, target=y, model=normalised, rounds=2, algorithm=["fedsgd", "fedavg"], epsilon=[None, 8], privacy_unit=["record", "agency"])
        found = set(zip(results.table["algorithm"], results.table["privacy_unit"]))
        self.assertEqual(found, {("fedsgd", "none"), ("fedavg", "none"), ("fedavg", "agency")})

    def test_shapes_that_broadcast_by_mistake_stay_refused(self):
        x, _ = blobs(100)
        with self.assertRaisesRegex(tributary.ExportError, "same shape"):
            fit(x, x[:, 0], model=nn.Linear(6, 1), loss=lambda output, target: ((output - target) ** 2).mean())

    def test_other_frozen_weights_are_refused(self):
        module = normalised()
        module[0].requires_grad_(False)
        fitted, other = fit(*blobs(100), model=module, algorithm="fedavg", rounds=1), copy.deepcopy(module)
        other[0].weight.data += 1
        with self.assertRaisesRegex(ValueError, "has not trained differ"):
            tributary.load(other, fitted.run)


class Continuing(unittest.TestCase):
    def test_five_chained_fits_equal_one_long_fit(self):
        frozen = network()
        frozen[0].requires_grad_(False)
        agencies = unequal_agencies()
        for name, start in [("plain", network()), ("frozen layer", frozen), ("batch normalisation", normalised())]:
            with self.subTest(name):
                module = start
                for _ in range(5):
                    module = fit(agencies, test=blobs(50), model=module, **{**FULL_BATCHES, "rounds": 1}).module
                plain.assert_same(module, plain.fedavg(start, agencies, functional.cross_entropy, 5, 0.1, 2))

    def test_the_third_stages_epsilon_covers_all_three(self):
        module, epsilons = network(), []
        for _ in range(3):
            fitted = fit(*blobs(600), model=module, algorithm="fedsgd", epsilon=1, rounds=2)
            module = fitted.module
            epsilons.append(fitted.run.summary["epsilon"])
        self.assertEqual(earlier_epsilons(fitted), epsilons[:2])
        self.assertAlmostEqual(statement(fitted)["model"]["epsilon"], sum(epsilons))

    def test_an_exported_stage_counts_before_one_in_python(self):
        first = fit(unequal_agencies(), test=blobs(50), model=network(), **AGENCY_PRIVACY)
        second = fit(unequal_agencies(), test=blobs(50), model=first.module, loss=centred, **AGENCY_PRIVACY)
        self.assertEqual(earlier_epsilons(second), [statement(first)["claims"]["epsilon"]])

    def test_naming_the_public_base_again_keeps_the_earlier_stage(self):
        module, private = network(), {"algorithm": "fedsgd", "epsilon": 1, "rounds": 2}
        module[0].requires_grad_(False)
        base = f"{self.enterContext(tempfile.TemporaryDirectory())}/model.safetensors"
        safetensors.torch.save_model(module, base)
        first = fit(*blobs(600), model=module, base=base, **private)
        second = fit(*blobs(600), model=first.module, base=base, **private)
        self.assertEqual(earlier_epsilons(second), [first.run.summary["epsilon"]])

    def test_an_agencys_own_module_cannot_borrow_the_runs_epsilon(self):
        class LocalNorm:
            local_tensors = ("1",)

        own = fit(unequal_agencies(), test=blobs(50), model=normalised(), strategy=LocalNorm(), **AGENCY_PRIVACY).modules["a001"]
        with self.assertRaisesRegex(tributary.ExportError, "cannot be continued"):
            fit(unequal_agencies(), test=blobs(50), model=own, **AGENCY_PRIVACY)

    def test_frozen_layers_bring_their_stage(self):
        def stage(module, **options):
            return fit(unequal_agencies(), test=blobs(50), model=module, loss=centred, **options)

        backbone = stage(network(), **FULL_BATCHES).module.requires_grad_(False)
        for start in (nn.init.zeros_, nn.init.normal_):
            with self.subTest(start.__name__):
                head = nn.Linear(4, 4, bias=False)
                start(head.weight)
                second = stage(nn.Sequential(*backbone, head), **AGENCY_PRIVACY)
                self.assertEqual(earlier_epsilons(second), [None])
                self.assertEqual(len(earlier_epsilons(stage(second.module, **AGENCY_PRIVACY))), 2)

    def test_layers_that_were_frozen_in_python_keep_their_values_when_they_thaw(self):
        agencies, start = unequal_agencies(), normalised()
        start[0].requires_grad_(False)
        thawed = fit(agencies, test=blobs(50), model=start, **FULL_BATCHES).module.requires_grad_()
        expected = plain.fedavg(thawed, agencies, functional.cross_entropy, 3, 0.1, 2)
        plain.assert_same(fit(agencies, test=blobs(50), model=thawed, **FULL_BATCHES).module, expected)
