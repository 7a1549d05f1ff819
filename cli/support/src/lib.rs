//! What all verbs of the command `kagami` share: failures, output, questions, cluster files, sessions, and typed calls
//! to a cluster. A *verb* is one subcommand. This crate knows none of them (ADR 191).

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

// In place of the standard library's, which panic when a reader such as `head` has gone away. They stand before
// the modules, so that every module uses them.
#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::output::write_text(format_args!($($text)*)) };
}
#[macro_export]
macro_rules! println {
    () => { $crate::output::write_text(format_args!("\n")) };
    ($($text:tt)*) => { $crate::output::write_text(format_args!("{}\n", format_args!($($text)*))) };
}
#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::output::write_error(format_args!($($text)*)) };
}
#[macro_export]
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::output::write_error(format_args!("{}\n", format_args!($($text)*))) };
}

/// The end of a verb's help text. A test parses both commands.
#[macro_export]
macro_rules! examples {
    ($first:literal, $second:literal $(,)?) => {
        concat!("Examples:\n  ", $first, "\n  ", $second)
    };
}

pub mod acl_rows;
pub mod admin;
pub mod arguments;
pub mod command_config;
pub mod dry_run;
pub mod failure;
pub mod files;
pub mod findings;
pub mod first_users;
pub mod identities;
pub mod interrupt;
pub mod mirror;
pub mod output;
pub mod point_time;
pub mod session;
pub mod site;
pub mod stakes;
#[cfg(feature = "embedded")]
pub mod store_name;
pub mod target;
pub mod terminal;
pub mod toml_file;
pub mod window_bound;
