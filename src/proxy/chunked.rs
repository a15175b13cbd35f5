//! A strict decoder of the chunked transfer coding (RFC 9112, section 7.1). It takes input in pieces of any size.

use std::ops::Range;

use crate::limits::HEAD_BYTES;

#[derive(Clone, Copy, Default, PartialEq)]
enum Expect {
    #[default]
    FirstDigit,
    Digit,
    Semicolon,
    Extension,
    SizeLf,
    Data,
    DataCr,
    DataLf,
    TrailerStart,
    Trailer,
    TrailerLf,
    LastLf,
    Nothing,
}

#[derive(Default)]
pub(crate) struct Decoder {
    expect: Expect,
    /// What is left of the current chunk.
    size: u64,
    /// Bytes since the last chunk data.
    overhead: usize,
}

/// The offset of a byte that is not allowed.
#[derive(Debug)]
pub(crate) struct InvalidAt(pub usize);

impl Decoder {
    pub fn is_done(&self) -> bool {
        self.expect == Expect::Nothing
    }

    /// Returns the next data in `input`, which may be empty. All input up to the end of that range is consumed.
    pub fn advance(&mut self, input: &[u8]) -> Result<Range<usize>, InvalidAt> {
        for (at, byte) in input.iter().enumerate() {
            match self.expect {
                Expect::Nothing => return Ok(at..at),
                Expect::Data => {
                    let length = self.size.min((input.len() - at) as u64);
                    self.size -= length;
                    self.overhead = 0;
                    if self.size == 0 {
                        self.expect = Expect::DataCr;
                    }
                    return Ok(at..at + length as usize);
                }
                _ => self.expect = self.after(*byte).ok_or(InvalidAt(at))?,
            }
        }
        Ok(input.len()..input.len())
    }

    fn after(&mut self, byte: u8) -> Option<Expect> {
        use Expect::*;
        self.overhead += 1;
        if self.overhead > HEAD_BYTES {
            return None;
        }
        let is_text = byte == b'\t' || !byte.is_ascii_control();
        Some(match (self.expect, byte) {
            (FirstDigit | Digit, _) if byte.is_ascii_hexdigit() => {
                self.size = self.size.checked_mul(16)? + u64::from(char::from(byte).to_digit(16)?);
                Digit
            }
            (Digit | Semicolon, b' ' | b'\t') => Semicolon,
            (Digit | Semicolon, b';') => Extension,
            (Digit | Semicolon | Extension, b'\r') => SizeLf,
            (Extension, _) if is_text => Extension,
            (SizeLf, b'\n') if self.size == 0 => TrailerStart,
            (SizeLf, b'\n') => Data,
            (DataCr, b'\r') => DataLf,
            (DataLf, b'\n') => FirstDigit,
            (TrailerStart, b'\r') => LastLf,
            (Trailer, b'\r') => TrailerLf,
            (TrailerStart | Trailer, _) if is_text => Trailer,
            (TrailerLf, b'\n') => TrailerStart,
            (LastLf, b'\n') => Nothing,
            _ => return None,
        })
    }
}
