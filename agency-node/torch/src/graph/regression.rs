//! Targets and loss of custom regression networks and autoencoders.

use tch::{Kind, Tensor};
use tributary_job::family::graph::Target;

use crate::private::PerSampleError;

/// Returns the targets `[B, targets per row]` of `B` rows: the inputs `features` for an autoencoder, or else the target
/// columns in `extra`.
pub(super) fn target_values(
    target: Target,
    features: &[Tensor],
    extra: &[Tensor],
) -> Result<Tensor, PerSampleError> {
    match (target, extra) {
        (Target::Inputs, []) => {
            let rows = features.iter().map(|input| input.f_flatten(1, -1));
            Ok(Tensor::f_cat(&rows.collect::<Result<Vec<_>, _>>()?, 1)?)
        }
        (Target::Features, [targets]) => Ok(targets.shallow_clone()),
        _ => Err(PerSampleError::Examples("the rows have no regression targets".into())),
    }
}

/// Returns each row's mean squared error `[B]` from the residuals `[B, targets per row]`.
pub(super) fn losses(residuals: &Tensor) -> Result<Tensor, PerSampleError> {
    Ok(residuals.f_mul(residuals)?.f_mean_dim(1, false, None::<Kind>)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_inputs_or_extra_values_and_the_loss_is_mse() {
        let rows = |values: &[f32], width: i64| Tensor::from_slice(values).view([-1, width]);
        let features = [rows(&[1.0, 2.0], 1), rows(&[3.0, 4.0, 5.0, 6.0], 2)];
        let found = target_values(Target::Inputs, &features, &[]).unwrap();
        let expected = rows(&[1.0, 3.0, 4.0, 2.0, 5.0, 6.0], 3);
        assert!(found.equal(&expected));
        assert!(
            target_values(Target::Features, &features, &features[..1]).unwrap().equal(&features[0])
        );
        for (target, extra) in
            [(Target::Inputs, &features[..1]), (Target::Features, &features[..0])]
        {
            assert!(target_values(target, &features, extra).is_err());
        }
        let residuals = rows(&[1.0, -2.0, 2.0, 0.0, 0.0, 3.0], 3);
        assert_eq!(Vec::<f32>::try_from(losses(&residuals).unwrap()).unwrap(), [3.0, 3.0]);
    }
}
