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
