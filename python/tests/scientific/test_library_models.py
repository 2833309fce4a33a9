"""Trains the real classes of five libraries in tiny configurations, unchanged or with ``group_norm`` alone.

Each export compares its graph with the module. The test adds a round at simulated agencies, and the trainer's predictions.
"""

from __future__ import annotations

import unittest
import warnings
from collections.abc import Callable
from typing import Any, NamedTuple

import timm
import torch
import transformers
import tributary
from monai import losses
from monai.networks import nets
from torch import Tensor, nn
from torch_geometric.nn import DenseGCNConv, GraphSAGE
from torchvision import models
from torchvision.models.convnext import CNBlockConfig
from torchvision.models.efficientnet import MBConvConfig
from torchvision.models.mobilenetv3 import InvertedResidualConfig
from tributary.export.objective import Objective

torch.set_num_threads(1)
torch.manual_seed(0)
RECORDS = 20


class Case(NamedTuple):
    module: Callable[[], nn.Module]
    #: The target is ``y`` or ``labels``.
    columns: dict[str, Tensor]
    loss: Callable[..., Tensor] | None = None
    #: Whether the prediction depends on random numbers.
    is_random: bool = False


class EachGraph(nn.ModuleList):
    """PyG's sparse layers have no batch dimension, so they receive the graphs one by one."""

    def forward(self, x: Tensor, edge_index: Tensor) -> Tensor:
        return torch.stack([self[0](*graph) for graph in zip(x, edge_index)])


def numbers(*shape: int) -> Tensor:
    return torch.rand(RECORDS, *shape)


def classes(count: int, *shape: int) -> Tensor:
    return torch.randint(count, (RECORDS, *shape))


def from_timm(name: str, **options: Any) -> Case:
    return Case(lambda: timm.create_model(name, num_classes=3, **options), PICTURES)


def from_transformers(name: str, **options: Any) -> Callable[[], nn.Module]:
    return lambda: getattr(transformers, name)(getattr(transformers, name).config_class(**options))


def evidence_bound(output: tuple[Tensor, ...], x: Tensor) -> Tensor:
    guess, mean, log_variance, _ = output
    return (guess - x).square().mean() + (mean.square() + log_variance.exp() - log_variance - 1).mean() / 2


PICTURES = {"x": numbers(3, 32, 32), "y": classes(3)}
SCANS = {"x": numbers(1, 16, 16)}
MASKS = {**SCANS, "y": classes(3, 1, 16, 16)}
TOKENS, IS_TOKEN = 2 + classes(18, 8), torch.arange(8) < 4 + classes(5, 1)
TEXTS = {"input_ids": TOKENS * IS_TOKEN, "attention_mask": IS_TOKEN.long(), "labels": TOKENS.where(IS_TOKEN, -100)}
LAYER = {"hidden_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 16}
TEXT = {**LAYER, "vocab_size": 20, "max_position_embeddings": 12, "pad_token_id": 0}
PATCHES = {**LAYER, "image_size": 16, "patch_size": 4, "num_channels": 1}
ONE_HOT = {"to_onehot_y": True, "softmax": True}

CASES = {
    "torchvision_resnet": Case(lambda: models.ResNet(models.resnet.BasicBlock, [1, 1, 1, 1], 3), PICTURES),
    "torchvision_densenet": Case(lambda: models.DenseNet(4, (2, 1), 8, num_classes=3), PICTURES),
    "torchvision_mobilenet_v3": Case(
        lambda: models.MobileNetV3([InvertedResidualConfig(8, 3, 16, 8, True, "HS", 1, 1, 1)], 16, 3), PICTURES
    ),
    "torchvision_efficientnet": Case(lambda: models.EfficientNet([MBConvConfig(2, 3, 1, 8, 8, 2)], 0.2, num_classes=3), PICTURES),
    "torchvision_convnext": Case(
        lambda: models.ConvNeXt([CNBlockConfig(8, 16, 1), CNBlockConfig(16, None, 1)], 0.1, num_classes=3), PICTURES
    ),
    "torchvision_swin": Case(lambda: models.SwinTransformer([4, 4], 8, [2], [2], [4, 4], num_classes=3), PICTURES),
    "torchvision_vit": Case(lambda: models.VisionTransformer(32, 8, 1, 2, 8, 16, num_classes=3), PICTURES),
    "timm_densenet": from_timm("densenet121", growth_rate=4, block_config=(2, 1)),
    "timm_efficientnet": from_timm("test_efficientnet"),
    "timm_mobilenet_v3": from_timm("mobilenetv3_small_050"),
    "timm_nfnet": from_timm("test_nfnet"),
    "timm_convnext": from_timm("convnextv2_atto", depths=(1, 1, 1, 1), dims=(8, 8, 8, 8)),
    "timm_vit": from_timm("vit_tiny_patch16_224", img_size=32, embed_dim=12, depth=2, drop_path_rate=0.1),
    "monai_unet_with_dice": Case(
        lambda: nets.UNet(3, 1, 1, (4, 8), (2,), num_res_units=1),
        {"x": numbers(1, 8, 8, 8), "y": classes(2, 1, 8, 8, 8)},
        losses.DiceLoss(sigmoid=True),
    ),
    "monai_segresnet_with_dice_ce": Case(
        lambda: nets.SegResNet(2, 8, 1, 3, 0.1, blocks_down=(1, 1), blocks_up=(1,)), MASKS, losses.DiceCELoss(**ONE_HOT)
    ),
    "monai_attention_unet_with_dice_focal": Case(
        lambda: nets.AttentionUnet(2, 1, 3, (4, 8), (2,)), MASKS, losses.DiceFocalLoss(**ONE_HOT)
    ),
    "monai_autoencoder_with_ssim": Case(lambda: nets.AutoEncoder(2, 1, 1, (4,), (2,)), SCANS, losses.SSIMLoss(2)),
    "monai_vae": Case(lambda: nets.VarAutoEncoder(2, (1, 16, 16), 1, 4, (4,), (2,)), SCANS, evidence_bound),
    "monai_vit": Case(lambda: nets.ViT(3, 32, 8, 8, 16, 1, 2, classification=True, num_classes=3, spatial_dims=2), PICTURES),
    "monai_diffusion_unet": Case(
        lambda: nets.DiffusionModelUNet(2, 1, 1, 1, (8,), (False,), 4), {**SCANS, "timesteps": classes(50), "y": numbers(1, 16, 16)}
    ),
    "transformers_bert": Case(
        from_transformers("BertForSequenceClassification", **TEXT, num_labels=3), {**TEXTS, "labels": classes(3)}
    ),
    "transformers_esm": Case(from_transformers("EsmForMaskedLM", **TEXT, position_embedding_type="rotary"), TEXTS),
    "transformers_gpt2": Case(from_transformers("GPT2LMHeadModel", **TEXT, bos_token_id=1, eos_token_id=1), TEXTS),
    "transformers_llama": Case(from_transformers("LlamaForCausalLM", **TEXT, num_key_value_heads=1), TEXTS),
    "transformers_vit": Case(
        from_transformers("ViTForImageClassification", **PATCHES, num_labels=3), {**SCANS, "y": classes(3)}, nn.CrossEntropyLoss()
    ),
    "transformers_vit_mae": Case(
        from_transformers("ViTMAEForPreTraining", **PATCHES, **{f"decoder_{name}": size for name, size in LAYER.items()}),
        {"pixel_values": numbers(1, 16, 16)},
        is_random=True,
    ),
    "transformers_patch_tst": Case(
        from_transformers("PatchTSTForPrediction", d_model=8, ffn_dim=8, num_hidden_layers=1, context_length=8, prediction_length=2),
        {"past_values": numbers(8, 1), "y": numbers(2, 1)},
    ),
    "pyg_graph_sage": Case(
        lambda: EachGraph([GraphSAGE(4, 8, 2, 1)]), {"x": numbers(6, 4), "edge_index": classes(6, 2, 10), "y": numbers(6, 1)}
    ),
    "pyg_dense_gcn": Case(lambda: DenseGCNConv(4, 1), {"x": numbers(6, 4), "adj": classes(2, 6, 6).float(), "y": numbers(6, 1)}),
    "torch_weight_norm": Case(lambda: nn.utils.parametrizations.weight_norm(nn.Conv2d(1, 1, 3, padding=2, dilation=2)), SCANS),
}


class Libraries(unittest.TestCase):
    def check(self, case: Case) -> None:
        torch.manual_seed(0)
        module = tributary.group_norm(case.module())
        target = next((name for name in ("y", "labels") if name in case.columns), None)
        options = {"epsilon": None, "rounds": 1, "seed": 1, "progress": False}
        model = tributary.fit(case.columns, target, model=module, loss=case.loss, **options)
        self.assertFalse(all(map(torch.equal, module.parameters(), model.module.parameters())))

        inputs = {name: values[:2] for name, values in case.columns.items() if name != target}
        objective = Objective.bind(model.module, {name: values[0] for name, values in inputs.items()}, None)
        expected = objective.outputs(objective.call([inputs[name] for name in objective.columns]))[0]
        found = torch.as_tensor(model.run.model.predict(inputs))
        self.assertEqual(found.shape, expected.shape)
        if not case.is_random:
            torch.testing.assert_close(found, expected, atol=1e-3, rtol=1e-3, check_dtype=False)

    def test_all_train_and_predict_as_their_modules(self) -> None:
        warnings.simplefilter("ignore")
        for name, case in CASES.items():
            with self.subTest(name):
                self.check(case)
