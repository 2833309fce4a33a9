//! Framing of the protocols with trainers and with Python strategies: the header's length in bytes, a short JSON header, then numeric arrays.
//!
//! Both ends run on one machine, so the byte order is native. The header gives the array lengths. This module is
//! independent of the message types.

use std::io::{self, ErrorKind, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum header size in bytes. A header contains only a neural network's description and a few numbers.
const MAX_HEADER_BYTES: usize = 1 << 20;

/// Writes a header followed by its numeric arrays.
///
/// # Errors
/// Fails on an I/O error, or if the header is too long.
pub fn write(stream: &mut impl Write, header: &impl Serialize, arrays: &[&[u8]]) -> io::Result<()> {
    let header = serde_json::to_vec(header)?;
    if header.len() > MAX_HEADER_BYTES {
        return Err(io::Error::new(ErrorKind::InvalidInput, "the frame header is too long"));
    }
    stream.write_all(&(header.len() as u32).to_ne_bytes())?;
    stream.write_all(&header)?;
    arrays.iter().try_for_each(|part| stream.write_all(part))?;
    stream.flush()
}

/// Reads a header. Returns `None` if the peer closed the stream between frames.
///
/// # Errors
/// An I/O error, or a truncated or invalid header.
pub fn read<H: DeserializeOwned>(stream: &mut impl Read) -> io::Result<Option<H>> {
    let mut length = [0; 4];
    let bytes_read = loop {
        match stream.read(&mut length) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            other => break other?,
        }
    };
    if bytes_read == 0 {
        return Ok(None);
    }
    stream.read_exact(&mut length[bytes_read..])?;
    let length = u32::from_ne_bytes(length) as usize;
    if length > MAX_HEADER_BYTES {
        return Err(io::Error::new(ErrorKind::InvalidData, "not a trainer protocol frame"));
    }
    let mut header = vec![0; length];
    stream.read_exact(&mut header)?;
    Ok(Some(serde_json::from_slice(&header)?))
}

/// Reads `count` numbers. The caller must have validated `count`.
///
/// # Errors
/// Fails on an I/O error, or if the stream ends early.
pub fn read_numbers<T: bytemuck::Pod>(stream: &mut impl Read, count: usize) -> io::Result<Vec<T>> {
    let mut values = vec![T::zeroed(); count];
    stream.read_exact(bytemuck::cast_slice_mut(&mut values))?;
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_round_trips() {
        let (values, sums) = ([1.5f32, f32::NAN, -0.0], [f64::INFINITY, 1e-300]);
        let mut stream = Vec::new();
        write(
            &mut stream,
            &("sum", 3),
            &[bytemuck::cast_slice(&values), bytemuck::cast_slice(&sums)],
        )
        .unwrap();
        let mut rest = stream.as_slice();
        assert_eq!(read(&mut rest).unwrap(), Some(("sum".to_owned(), 3)));
        let bits = |v: &f32| v.to_bits();
        let found: Vec<f32> = read_numbers(&mut rest, 3).unwrap();
        assert!(found.iter().map(bits).eq(values.iter().map(bits)));
        assert_eq!(read_numbers::<f64>(&mut rest, 2).unwrap(), sums);
        assert_eq!(read::<(String, u32)>(&mut rest).unwrap(), None);
    }

    #[test]
    fn truncated_oversized_and_invalid_frames_are_errors() {
        let mut stream = Vec::new();
        write(&mut stream, &"header", &[]).unwrap();
        for end in 1..stream.len() {
            assert!(read::<String>(&mut &stream[..end]).is_err(), "{end} bytes");
        }
        assert!(
            read::<u32>(&mut stream.as_slice()).is_err(),
            "a header of the wrong type must be rejected"
        );
        assert!(read::<String>(&mut &b"GET / HTTP/1.1\r\n"[..]).is_err());
        assert!(read_numbers::<f64>(&mut &[0u8; 64][..], 9).is_err());
        assert!(write(&mut stream, &"x".repeat(MAX_HEADER_BYTES), &[]).is_err());
    }
}
