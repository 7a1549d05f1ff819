//! Macros that state each field once, with its description, its type and its value.

use protocol::StrBytes;
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};

/// Each entry becomes a struct, and its arguments become those of the constructor `of`. A field that is `None` is null,
/// but in the part `+ optional` it is left out. The OpenAPI document has one namespace, so a name must differ from
/// those of the types in `controller/src/http`.
macro_rules! shapes {
    ($(
        $(#[$($about:tt)*])*
        $name:ident($($argument:ident: $argument_type:ty),*) {
            $($(#[$($note:tt)*])* $field:ident: $type:ty = $value:expr,)*
        }
        $(+ optional {
            $($(#[$($optional_note:tt)*])* $optional:ident: $optional_type:ty = $optional_value:expr,)*
        })?
    )*) => {$(
        #[derive(serde::Serialize, utoipa::ToSchema)]
        $(#[$($about)*])*
        pub struct $name {
            $($(#[$($note)*])* #[schema(required = true)] pub $field: $type,)*
            $($(
                $(#[$($optional_note)*])*
                #[serde(skip_serializing_if = "Option::is_none")]
                #[schema(value_type = $optional_type, required = false)]
                pub $optional: Option<$optional_type>,
            )*)?
        }

        impl $name {
            pub fn of($($argument: $argument_type),*) -> $name {
                $name { $($field: $value,)* $($($optional: $optional_value,)*)? }
            }
        }

        impl From<$name> for serde_json::Value {
            fn from(shape: $name) -> serde_json::Value {
                serde_json::json!(shape)
            }
        }
    )*};
}

/// A string with a fixed set of values. The enums behind most of them are in crates that know nothing of JSON.
macro_rules! one_of {
    ($name:ident: $values:literal) => {
        #[derive(serde::Serialize)]
        pub struct $name(String);

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                $crate::json::shape::string_among($values)
            }
        }

        impl utoipa::ToSchema for $name {}
    };
}

pub(super) use {one_of, shapes};

pub(super) fn string_among(values: &str) -> RefOr<Schema> {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(values.split(',').map(str::trim)))
        .build()
        .into()
}

/// The protocol has a negative number for one that is not known.
pub(super) fn known(number: impl Into<i64>) -> Option<i64> {
    kagami_mirror::status::failover_report::known(number.into())
}

pub(super) fn time(at_ms: i64) -> Option<String> {
    known(at_ms).map(common::words::rfc3339)
}

pub(super) fn not_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

pub(super) fn text(text: &Option<StrBytes>) -> Option<String> {
    text.as_deref().map(str::to_owned)
}

pub(super) fn texts(all: &[StrBytes]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}
