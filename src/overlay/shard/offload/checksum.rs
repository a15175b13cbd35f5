//! The Internet checksum (RFC 1071).

/// The one's complement sum of `start` (below 2^30) and the words of `bytes` (at most 64 KiB).
pub(super) fn sum(bytes: &[u8], start: u32) -> u16 {
    let (words, odd) = bytes.as_chunks();
    let last = odd.first().map_or(0, |byte| u32::from(*byte) << 8);
    let sum = words.iter().fold(start + last, |sum, word| sum + u32::from(u16::from_be_bytes(*word)));
    let folded = (sum & 0xffff) + (sum >> 16);
    (folded + (folded >> 16)) as u16
}

/// Completes the partial checksum that is `offset` bytes into `covered`; `None` when that is outside of it.
pub(super) fn complete(covered: &mut [u8], offset: usize) -> Option<()> {
    // To UDP a zero says that there is none (RFC 768).
    let checksum = Some(!sum(covered, 0)).filter(|checksum| *checksum != 0).unwrap_or(0xffff);
    covered.get_mut(offset..offset + 2)?.copy_from_slice(&checksum.to_be_bytes());
    Some(())
}
