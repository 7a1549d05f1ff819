//! A backup machine loses its disk, and is set up again with the same bucket.
