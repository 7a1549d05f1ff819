//! PURE: the JSON that the command and the HTTP API share.

mod answer;

pub use self::answer::Answer;
