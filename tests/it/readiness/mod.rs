//! The verdict on what would differ if production moved to the copy.
