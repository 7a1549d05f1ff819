//! Topic configs that a mirror changes at Apache Kafka for a time (*borrows*), to fence a topic or to push to it (ADR
//! 70). Brokers have the controller record the old values, so that they can be restored, and the status shows them.

use kafka_protocol::protocol::StrBytes;

use super::alter_fence::coded;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

coded! {
    Purpose {
        /// Ends with its switchover, unless the copy takes over.
        #[default]
        Fence = 0,
        /// Only a failback or an undo lifts it.
        PermanentFence = 1,
        /// Kafka would change or refuse the pushed batches.
        Push = 2,
    }

    BorrowStage {
        /// The brokers have yet to bring Kafka to the recorded state.
        #[default]
        Changing = 0,
        Held = 1,
        /// Somebody else has changed a value since it held. The brokers leave that value alone.
        Lost = 2,
    }

    BorrowAction {
        /// Borrows `keys` for `purpose`, and gives all other keys of the topic back. A key that is borrowed already
        /// keeps its recorded old value.
        #[default]
        Take = 0,
        /// Changes nothing if the configs are borrowed for another purpose than `purpose`.
        GiveBack = 1,
        /// Kafka shows the state of `version`.
        Confirm = 2,
        /// Kafka no longer shows the state of `version`.
        Lose = 3,
        /// Kafka does not take the state of `version`, because of `trouble`.
        Complain = 4,
        /// A late request has changed the topic. Kafka must get the recorded state again, and give `keys` back.
        Reclaim = 5,
        /// Makes the fence of `version` permanent, if that fence holds.
        Seal = 6,
    }
}

structure! {
    pub struct BorrowedKey {
        name: StrBytes,
        value: StrBytes,
        /// What the topic itself had set. Null: nothing.
        old: Option<StrBytes>,
        /// If the topic had set nothing: the default that was in force.
        inherited: Option<StrBytes>,
        is_being_given_back: bool,
        /// Values that the mirror has wanted before `value`, and that Kafka may still have.
        replaced: Vec<StrBytes>,
    }

    /// From a broker itself, for one topic of the request's mirror.
    pub struct BorrowChange {
        topic: StrBytes,
        action: BorrowAction,
        purpose: Purpose,
        keys: Vec<BorrowedKey>,
        version: i64 = -1,
        trouble: StrBytes,
        /// Of a fence: the sum of the topic's log ends at Kafka before the last round of group offsets.
        sum_of_ends: i64 = -1,
    }

    pub struct DescribedBorrowed {
        topic: StrBytes,
        purpose: Purpose,
        stage: BorrowStage,
        keys: Vec<BorrowedKey>,
        since_ms: i64 = -1,
        /// Why the stage is still `Changing`. Empty: no attempt has failed.
        trouble: StrBytes,
    }
}
