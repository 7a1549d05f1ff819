//! An accident at the source removes most records of a topic.
