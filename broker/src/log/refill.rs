//! Copies a missing range into a log again.
