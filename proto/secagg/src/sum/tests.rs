//! Compares the packed sum with a sum of unpacked lanes (vector elements).

use super::*;
use crate::digest::hash;
use crate::messages::ServerMessage;
use crate::secret::SelfSeed;
use crate::vector::vector_root;

const ONE_THREAD: NonZeroUsize = NonZeroUsize::MIN;

/// Returns a deterministic test vector. `factor` is an arbitrary multiplier that acts as its seed.
fn vector(Shape { length, bits }: Shape, factor: u32) -> Lanes {
    let words = (0..length).map(|i| (i as u32).wrapping_mul(factor).rotate_left(13));
    if bits.is_narrow() {
        words.map(|word| word as u16).collect::<Vec<_>>().into()
    } else {
        words.collect::<Vec<_>>().into()
    }
}

#[test]
fn packed_accumulator_matches_unpacked_arithmetic() {
    let ctx = hash("ctx", &[]);
    let masks = [(SelfSeed::copied(&[5; 32]).mask_key(&ctx).unwrap(), Sign::Minus)];
    for bits in [1, 7, 16, 17, 26, 32].map(|bits| LaneBits::new(bits).unwrap()) {
        for length in [1, CHUNK_LANES - 1, CHUNK_LANES, CHUNK_LANES + 1, 2 * CHUNK_LANES + 7] {
            let (shape, spare) = (Shape { length, bits }, SpareBuffer::default());
            let [a, b, subtracted] =
                [2_654_435_761, 40_503, 97].map(|factor| vector(shape, factor));
            let mut sum = Accumulator::new(shape, &spare);
            for index in 0..chunk_count(length) {
                for x in [&a, &subtracted, &b] {
                    sum.add(index, &x.pack_chunk(bits, index));
                }
                sum.subtract(index, &subtracted.pack_chunk(bits, index));
            }
            let (sum, root) = sum.unmask(&ctx, &masks, ONE_THREAD.saturating_add(2), &spare);

            let mut expected = a;
            expected.add_packed(bits, 0, &b.pack(bits));
            match &mut expected {
                Lanes::Narrow(words) => mask::apply_all(&masks, 0, words, ONE_THREAD),
                Lanes::Wide(words) => mask::apply_all(&masks, 0, words, ONE_THREAD),
            }
            let expected = expected.reduced(bits);
            assert_eq!(sum.unpack(), expected);
            assert_eq!(PackedSum::from_lanes(bits, &expected).unpack(), expected);
            assert_eq!(root, vector_root(VectorKind::Sum, &ctx, bits, &expected));
            assert!(sum.packed().to_vec().unwrap() == expected.pack(bits));
            let pieces: Vec<u8> = sum.pieces().flat_map(|piece| piece.pack(bits)).collect();
            assert!(pieces == expected.pack(bits));
        }
    }
}

#[test]
fn sum_frames_equal_encoded_messages_without_copying() {
    let (ctx, spare) = (hash("ctx", &[]), SpareBuffer::default());
    let shape = Shape { length: CHUNK_LANES + 3, bits: LaneBits::new(26).unwrap() };
    let (sum, _) = Accumulator::new(shape, &spare).unmask(&ctx, &[], ONE_THREAD, &spare);
    assert_eq!(sum.messages(ctx).count(), 2);
    for chunk in sum.messages(ctx) {
        let message = ServerMessage::from(chunk.clone());
        assert!(message.frame() == message.encode());
        assert!(
            sum.frames.as_ptr_range().contains(&message.frame().as_ptr()),
            "the frame was copied"
        );
        // A modified message is not sent with its old frame header.
        let changed = ServerMessage::from(SumChunk { index: 9, ..chunk });
        assert!(changed.frame() == changed.encode());
    }
}

#[test]
fn next_sum_reuses_an_unreferenced_buffer() {
    let (ctx, spare) = (hash("ctx", &[]), SpareBuffer::default());
    let (bits, length) = (LaneBits::FULL, 3);
    let unmasked_sum = |length| {
        let mut sum = Accumulator::new(Shape { length, bits }, &spare);
        sum.add(0, &Lanes::from(vec![7u32; length]).pack(bits));
        sum.unmask(&ctx, &[], ONE_THREAD, &spare).0
    };
    let (held, second) = (unmasked_sum(length), unmasked_sum(length));
    let buffer_address = second.frames.as_ptr();
    assert_ne!(held.frames.as_ptr(), buffer_address);
    // The buffer of a sum with fewer lanes must not replace the larger buffer that is kept for reuse.
    drop((second, unmasked_sum(1)));
    let third = unmasked_sum(length);
    assert_eq!(third.frames.as_ptr(), buffer_address);
    assert_eq!([held.unpack(), third.unpack()], [0, 1].map(|_| Lanes::from(vec![7u32; length])));
}
