//! Targets and loss of custom regression networks and autoencoders.

use tch::{Kind, Tensor};

use super::elementwise::apply_padded;
use crate::private::PerSampleError;

/// Returns the differences `[B, targets per row]` between `output` and the only tensor in `targets`.
///
/// The residual of a missing target is 0. The others are scaled so that a row's mean square is that of its known targets.
pub(super) fn residuals(output: &Tensor, targets: &[Tensor]) -> Result<Tensor, PerSampleError> {
    let [targets] = crate::private::expect_inputs::<1>(targets)?;
    let (targets, is_missing) = (targets.f_to_kind(output.kind())?, targets.f_isnan()?);
    let known = is_missing.f_logical_not()?.f_sum_dim_intlist(1, true, output.kind())?;
    let known_share = known.f_clamp_min(1.0)?.f_div_scalar(targets.size2()?.1)?;
    let differences = output.f_sub(&targets)?.f_masked_fill(&is_missing, 0.0)?;
    Ok(differences.f_div(&apply_padded(&known_share, Tensor::f_sqrt)?)?)
}

/// Returns each row's mean squared error `[B]` from the residuals `[B, targets per row]`.
pub(super) fn losses(residuals: &Tensor) -> Result<Tensor, PerSampleError> {
    Ok(residuals.f_mul(residuals)?.f_mean_dim(1, false, None::<Kind>)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loss_is_the_mean_squared_error_of_the_known_targets() {
        let nan = f32::NAN;
        let targets = [[2.0, -1.0, 3.0, 2.0], [nan, 4.0, nan, nan], [nan; 4]];
        let targets = Tensor::from_slice(targets.as_flattened()).view([3, 4]);
        let output = targets.ones_like();
        let found = losses(&residuals(&output, &[targets]).unwrap()).unwrap();
        assert_eq!(Vec::<f32>::try_from(found).unwrap(), [2.5, 9.0, 0.0]);
        assert!(residuals(&output, &[]).is_err());
    }
}
