//! One finding of the readiness check, or why an operation waits: a code for programs, a sentence for the operator, and
//! perhaps a command that fixes it (docs/reference/reasons.md).

use kafka_protocol::protocol::StrBytes;

use crate::wire::structure;

structure! {
    pub struct DescribedReason {
        code: StrBytes,
        /// False: the reason only warns. So a client can judge a code that it does not know.
        fails: bool,
        /// Null: of the whole mirror, or of a topic that the client may not see.
        topic: Option<StrBytes>,
        text: StrBytes,
        /// A command line that mends the difference.
        command: Option<StrBytes>,
        /// So many more reasons with this code are left out.
        more: i32,
    }
    tagged {
        /// Null: the node is older, or the reason belongs to an operation. No record stores this field.
        129 => arguments: Option<Box<ReasonArguments>>,
    }

    /// The values from which `text` and `command` were made.
    pub struct ReasonArguments {
        /// The text without the words of the code.
        detail: StrBytes,
        /// The id of the cluster that has taken over from the source.
        successor_id: Option<StrBytes>,
        /// The command is `kagami acl add` at the source, with these flags.
        grant_flags: Option<StrBytes>,
        /// The command is `kagami mirror failback` from the source, with these flags.
        failback_flags: Option<StrBytes>,
    }

    /// The values from which the error of a question to the source was made.
    pub struct SourceErrorParts {
        /// Null: the source could not be asked.
        code: Option<StrBytes>,
        /// The error, without the words that only say that the source could not be asked.
        cause: StrBytes,
    }
}
