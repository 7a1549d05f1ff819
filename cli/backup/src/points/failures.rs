//! How a failed read of a backup ends the command.

use broker_tier::objects::ObjectError;
use broker_tier::points::reading::ReadError;
use broker_tier::points::rebuild::FindError;
use broker_tier::reader::history::Unread;
use broker_tier::store::StoreError;
use cli_support::failure::Failure;

/// An error of a read from the bucket.
pub trait BucketError: ToString {
    /// The store has been away for longer than the command waits.
    fn is_outage(&self) -> bool;
}

impl BucketError for StoreError {
    fn is_outage(&self) -> bool {
        self.is_passing()
    }
}

impl BucketError for ObjectError {
    fn is_outage(&self) -> bool {
        matches!(self, ObjectError::NotNow(error) if error.is_passing())
    }
}

impl BucketError for ReadError {
    fn is_outage(&self) -> bool {
        matches!(self, ReadError::Store(error) if error.is_passing())
    }
}

impl BucketError for FindError {
    fn is_outage(&self) -> bool {
        matches!(self, FindError::Store(error) if error.is_passing())
    }
}

impl BucketError for Unread {
    fn is_outage(&self) -> bool {
        matches!(self, Unread::NotNow(_))
    }
}

pub fn unread(error: impl BucketError) -> Failure {
    if error.is_outage() {
        Failure::timed_out(format!("the bucket: {}", error.to_string()))
    } else {
        unusable(error)
    }
}

pub fn unusable(why: impl ToString) -> Failure {
    Failure::refused(format!("the bucket: {}", why.to_string()))
}
