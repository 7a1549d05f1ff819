//! Why the command ends with another exit code than 0.

use std::fmt;

use kagami_mirror::reason::sentences::with_cluster_flags;
use protocol::error_code::ErrorCode;

#[derive(Clone, Debug)]
pub enum Failure {
    /// The cluster refused, or a check failed.
    Refused(String),
    /// The command was given wrongly.
    Usage(String),
    /// Not done in time; it may still be going on.
    TimedOut(String),
    /// The cluster is not as the file of `mirror apply` or `standby apply` says.
    Differs(String),
    /// Ctrl-C.
    Interrupted(String),
}

impl Failure {
    pub fn refused(message: impl Into<String>) -> Failure {
        Failure::Refused(message.into())
    }

    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::Usage(message.into())
    }

    pub fn timed_out(message: impl Into<String>) -> Failure {
        Failure::TimedOut(message.into())
    }

    /// An error code of an answer, with its message where the answer has one.
    pub fn code(what: &str, code: i16, message: Option<&str>) -> Failure {
        let told = Failure::words(what, code, message);
        if code == ErrorCode::RequestTimedOut.code() {
            Failure::TimedOut(told)
        } else {
            Failure::Refused(told)
        }
    }

    /// As `code`, for a field that may hold "no error".
    pub fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), Failure> {
        if code == ErrorCode::None.code() { Ok(()) } else { Err(Failure::code(what, code, message)) }
    }

    /// For an answer that leaves out what was asked for.
    pub fn not_told(what: &str) -> Failure {
        Failure::Refused(format!("{what}: the answer does not mention it"))
    }

    /// The same as a part of a longer message.
    pub fn words(what: &str, code: i16, message: Option<&str>) -> String {
        common::words::refusal(what, code, message)
    }

    /// For a request that changes something: a time-out does not take the request back.
    pub fn may_still_happen(self, status_command: &str) -> Failure {
        match self {
            Failure::TimedOut(why) => Failure::TimedOut(format!(
                "{why}. The cluster may still carry this out. To check, run: {status_command}"
            )),
            other => other,
        }
    }

    pub fn with_flags(self, flags: &str) -> Failure {
        match self {
            Failure::Refused(why) => Failure::Refused(with_cluster_flags(&why, flags)),
            other => other,
        }
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            Failure::Refused(_) => 1,
            Failure::Usage(_) => 2,
            Failure::TimedOut(_) => 3,
            Failure::Differs(_) => 4,
            Failure::Interrupted(_) => 130,
        }
    }

    /// The field `result` of the JSON output.
    pub fn result(&self) -> &'static str {
        match self {
            Failure::Refused(_) => "refused",
            Failure::Usage(_) => "wrong_usage",
            Failure::TimedOut(_) => "timed_out",
            Failure::Differs(_) => "differs",
            Failure::Interrupted(_) => "interrupted",
        }
    }
}

/// Adds a sentence, and keeps the exit code.
pub fn and(failure: Failure, sentence: &str) -> Failure {
    match failure {
        Failure::TimedOut(why) => Failure::TimedOut(format!("{why}. {sentence}")),
        Failure::Interrupted(why) => Failure::Interrupted(format!("{why}. {sentence}")),
        Failure::Refused(why) => Failure::Refused(format!("{why}. {sentence}")),
        other => other,
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Refused(message)
            | Failure::Usage(message)
            | Failure::Differs(message)
            | Failure::Interrupted(message) => f.write_str(message),
            Failure::TimedOut(message) => write!(f, "timed out: {message}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_the_cluster_suggests_gets_the_connection_flags() {
        let told = Failure::refused("run `kagami mirror alter --mirror dr`").with_flags("--cluster b");
        assert_eq!(told.to_string(), "run `kagami mirror alter --cluster b --mirror dr`");
    }

    #[test]
    fn only_a_change_that_timed_out_may_still_happen() {
        let told = Failure::timed_out("no answer").may_still_happen("kagami status --cluster b").to_string();
        assert!(
            told.ends_with("may still carry this out. To check, run: kagami status --cluster b"),
            "{told}"
        );
        assert_eq!(Failure::refused("no").may_still_happen("kagami status --cluster b").to_string(), "no");
    }

    #[test]
    fn a_node_that_was_not_answered_in_time_ends_the_command_as_its_own_time_out_does() {
        let failure =
            Failure::code("quorum", ErrorCode::RequestTimedOut.code(), Some("no active controller"));
        assert_eq!(failure.exit_code(), 3);
        assert_eq!(failure.to_string(), "timed out: quorum: REQUEST_TIMED_OUT: no active controller");
        assert_eq!(Failure::code("m", ErrorCode::UnknownMirror.code(), None).exit_code(), 1);
    }
}
