//! Parsers for the values of flags that several verbs have.

use crate::failure::Failure;

/// `KEY=VALUE` arguments.
pub fn key_values(arguments: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let pair = |argument: &String| {
        let (key, value) = common::config::properties::split_argument(argument)
            .map_err(|error| Failure::usage(error.to_string()))?;
        Ok((key.to_owned(), value.to_owned()))
    };
    arguments.iter().map(pair).collect()
}

pub fn rate(text: &str) -> Result<u64, String> {
    let bytes = text.parse::<bytesize::ByteSize>().ok().map(|size| size.as_u64());
    // A small b may stand for bits.
    let bytes = bytes.filter(|bytes| (1..=i64::MAX.unsigned_abs()).contains(bytes) && !text.ends_with('b'));
    bytes.ok_or_else(|| "give a number of bytes above 0, such as 500kB, 1.5MB or 50MiB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_positive_number_with_an_optional_unit() {
        assert_eq!(["7", "500kB", "50MB"].map(rate), [Ok(7), Ok(500_000), Ok(50_000_000)]);
        assert_eq!(["1.5MB", "50MiB"].map(rate), [Ok(1_500_000), Ok(50 << 20)]);
        for wrong in ["", "0", "-1", "MB", "1,5MB", "5Mb", "9999999999999GB"] {
            assert!(rate(wrong).is_err(), "{wrong}");
        }
    }
}
