//! No number is handed out twice, and no cut goes beyond its consent.

mod consent;
mod forgetting;
