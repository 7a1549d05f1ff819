//! PURE: turns the bytes that a person has saved into text, and guesses no encoding.

use thiserror::Error;

/// For a format that has such escapes.
pub const OR_ESCAPE: &str = "or write a letter such as é as \\u00e9";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {line} is not UTF-8. Save the file as UTF-8")]
pub struct Undecodable {
    pub line: usize,
}

/// UTF-8, or what a byte order mark says. Other bytes become U+FFFD, which does no harm in a comment.
pub fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// For a part of a decoded text that is no comment, and begins in this line. UTF-16 without a mark has zero bytes.
pub fn require_decoded(part: &str, line: usize) -> Result<&str, Undecodable> {
    match part.find([char::REPLACEMENT_CHARACTER, '\0']) {
        Some(place) => Err(Undecodable { line: line + part[..place].matches('\n').count() }),
        None => Ok(part),
    }
}
