//! Bodies as Terraform, Ansible and PowerShell send them. A form is accepted where it has only one meaning.

use axum::body::Bytes;
use axum::extract::Request;
use axum::http::Method;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use common::text::{OR_ESCAPE, decode, require_decoded};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use utoipa::openapi::schema::{Object, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::error::ApiError;

/// From here on, one float stands for several whole numbers.
const FIRST_INEXACT: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Gives the routes UTF-8 without a byte order mark.
pub async fn read(head: Parts, body: Bytes, next: Next) -> Result<Response, ApiError> {
    let text = decode(&body);
    require_decoded(&text, 1).map_err(|wrong| {
        ApiError::invalid(format!("line {} of the body is not UTF-8. Send UTF-8, {OR_ESCAPE}", wrong.line))
    })?;
    // A deletion must not happen because `dry_run` stands where no route reads it.
    if head.method == Method::DELETE && !is_empty(&text) {
        return Err(ApiError::invalid("DELETE takes no fields: send no body, or {}"));
    }
    Ok(next.run(Request::from_parts(head, text.into())).await)
}

fn is_empty(text: &str) -> bool {
    let fields = || serde_json::from_str::<Option<Map<String, Value>>>(text);
    text.trim().is_empty() || fields().is_ok_and(|fields| fields.unwrap_or_default().is_empty())
}

/// For a field whose absence allows more. A script with an empty variable sends null, which must not count as absent.
pub fn not_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<Option<T>, D::Error> {
    T::deserialize(input).map(Some)
}

/// For a field whose absence allows the least.
pub fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or_default())
}

/// For an integer, which may be written as `900000.0`.
pub fn whole<'de, D: Deserializer<'de>, T: DeserializeOwned>(input: D) -> Result<T, D::Error> {
    T::deserialize(without_point(Value::deserialize(input)?)).map_err(D::Error::custom)
}

fn without_point(value: Value) -> Value {
    let whole = value.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < FIRST_INEXACT);
    whole.map_or(value, |number| (number as i64).into())
}

/// The value of a mirror's key, as the text that the cluster stores. `None` sets the key back to its default.
pub struct ConfigValue(pub Option<String>);

impl<'de> Deserialize<'de> for ConfigValue {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<ConfigValue, D::Error> {
        Ok(ConfigValue(match without_point(Value::deserialize(input)?) {
            Value::Null => None,
            Value::String(text) => Some(text),
            scalar @ (Value::Bool(_) | Value::Number(_)) => Some(scalar.to_string()),
            // The value may be a password, so the message does not quote it.
            Value::Array(_) | Value::Object(_) => {
                return Err(D::Error::custom(
                    "give a text, a number, a boolean or null. Write a list as one text with commas",
                ));
            }
        }))
    }
}

impl PartialSchema for ConfigValue {
    fn schema() -> RefOr<Schema> {
        let types = [Type::String, Type::Number, Type::Boolean, Type::Null];
        Object::with_type(SchemaType::from_iter(types)).into()
    }
}

impl ToSchema for ConfigValue {}

#[cfg(test)]
mod tests;
