//! A distinct type for each kind of secret. A secret is stored on the heap, so that a move leaves no copy. It is wiped
//! on drop, cannot be cloned or serialised, and prints as `<redacted>`.

/// Declares a 32-byte secret.
macro_rules! secret32 {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        pub struct $name(Box<[u8; 32]>);

        #[allow(dead_code, reason = "not every kind of secret needs every constructor")]
        impl $name {
            /// A secret written in place by `fill`.
            pub(crate) fn filled<E>(
                fill: impl FnOnce(&mut [u8; 32]) -> Result<(), E>,
            ) -> Result<Self, E> {
                let mut secret = Self(Box::new([0; 32]));
                fill(&mut secret.0)?;
                Ok(secret)
            }

            /// Copies `bytes` into a new secret.
            #[must_use]
            pub fn copied(bytes: &[u8; 32]) -> Self {
                Self(Box::new(*bytes))
            }

            /// Generates a uniformly random secret.
            pub(crate) fn random(rng: &mut dyn rand_core::RngCore) -> Self {
                let mut secret = Self(Box::new([0; 32]));
                rng.fill_bytes(secret.0.as_mut());
                secret
            }

            /// Returns the secret bytes, for use in a cryptographic primitive.
            pub(crate) fn expose(&self) -> &[u8; 32] {
                &self.0
            }
        }

        impl Drop for $name {
            fn drop(&mut self) {
                zeroize::Zeroize::zeroize(self.0.as_mut());
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(concat!(stringify!($name), "(<redacted>)"))
            }
        }
    )*};
}

secret32! {
    /// The key of one step of a node pair's forward-secure ratchet.
    ChainKey;
    /// The raw X25519 shared secret of two nodes.
    SharedPoint;
    /// Shared secret of one ML-KEM encapsulation.
    KemSecret;
    /// The secret (*edge*) from which two peers derive their pairwise mask for one attempt.
    EdgeKey;
    /// Single-use key that seals the shares one node deals to another.
    ShareKey;
    /// Key of the MACs by which two nodes prove to each other that they acknowledged the survivor manifest.
    AckKey;
    /// `b_u`, seed of a node's self mask for one attempt's context (the hash of everything that the attempt depends
    /// on).
    SelfSeed;
    /// `z_u`, the seed that encrypts a node's edges for one attempt. The aggregator reconstructs it if the node drops
    /// out.
    EscrowSeed;
    /// A share of a node's self seed.
    SelfShare;
    /// A share of a node's escrow seed.
    EscrowShare;
    /// Key of one mask stream.
    MaskKey;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_print_redacted() {
        assert_eq!(format!("{:?}", SelfSeed::copied(&[7; 32])), "SelfSeed(<redacted>)");
    }
}
