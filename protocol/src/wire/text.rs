//! Strings that are not UTF-8, read as Kafka reads them.

use kafka_protocol::protocol::StrBytes;

use crate::error::DecodeError;

/// The versions that are not flexible cannot carry a longer string, and neither can the records of groups.
const MAX_BYTES: usize = i16::MAX as usize;

/// Puts U+FFFD exactly where Java does, so that a group has the same id here as at its source.
pub(crate) fn with_replacements(bytes: &[u8]) -> Result<StrBytes, DecodeError> {
    let (mut text, mut rest) = (String::new(), bytes);
    while let Some(chunk) = rest.utf8_chunks().next() {
        text.push_str(chunk.valid());
        rest = &rest[chunk.valid().len()..];
        // Java replaces an encoded surrogate as a whole, and Rust replaces each of its bytes.
        let invalid_bytes = match rest {
            [0xed, 0xa0..=0xbf, 0x80..=0xbf, ..] => 3,
            [0xed, 0xa0..=0xbf, ..] => 2,
            _ => chunk.invalid().len(),
        };
        text.extend((invalid_bytes > 0).then_some(char::REPLACEMENT_CHARACTER));
        rest = &rest[invalid_bytes..];
        if text.len() > MAX_BYTES {
            return Err(DecodeError::Utf8);
        }
    }
    Ok(StrBytes::from_string(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka 3.9.1 has returned these numbers of replacements for the metadata of an offset.
    #[test]
    fn invalid_bytes_are_replaced_as_kafka_replaces_them() {
        let samples: [(&[u8], usize); 9] = [
            (b"\xff\xfe", 2),
            (b"\xed\xa0\x80", 1),
            (b"\xed\xa0", 1),
            (b"\xe2\x82", 1),
            (b"\xf0\x9f\x98", 1),
            (b"\xc0\xaf", 2),
            (b"\xe0\x80\x80", 3),
            (b"\xf4\x90\x80\x80", 4),
            (b"\xf0\x80\x80", 3),
        ];
        for (invalid, count) in samples {
            let text = with_replacements(&["é".as_bytes(), invalid, "|".as_bytes()].concat()).unwrap();
            assert_eq!(text.as_str(), format!("é{}|", "\u{fffd}".repeat(count)), "{invalid:x?}");
        }
    }

    #[test]
    fn a_text_that_no_longer_fits_into_a_string_is_refused() {
        let fitting = MAX_BYTES / 3;
        assert_eq!(with_replacements(&vec![0xff; fitting]).map(|text| text.len()), Ok(3 * fitting));
        assert_eq!(with_replacements(&vec![0xff; fitting + 1]), Err(DecodeError::Utf8));
    }
}
