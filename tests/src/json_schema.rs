//! Compares the command's JSON output with docs/reference/json. It knows only the keywords that these files use. It is
//! stricter than JSON Schema in one point: a field that no schema names is an error, so no field stays undocumented.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

const ACTION: &str = "action.json";

/// Panics if `value` is no output of the verb, such as `mirror create`.
#[track_caller]
pub fn check(verb: &str, value: &Value) {
    let mut schema = read(&format!("{}.json", verb.replace(' ', "-")));
    if value["error"].is_string() && value["command"].is_string() {
        // Each verb can be refused before it knows its own fields.
        schema = if schema["$ref"] == ACTION { schema } else { json!({ "anyOf": [schema, read(ACTION)] }) };
        schema["required"] = json!([]);
    }
    if let Err(error) = fits(&schema, value) {
        panic!("the output of `{verb}` does not fit its schema: {error:#}\n{value:#}");
    }
}

fn read(name: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/json").join(name);
    let text = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{name}: {error}"));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn has_type(value: &Value, name: &Value) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && !number.is_f64()),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}

fn fits(schema: &Value, value: &Value) -> Result<()> {
    let base = schema["$ref"].as_str().map(read).unwrap_or_default();
    for (keyword, rule) in [schema, &base].into_iter().filter_map(Value::as_object).flatten() {
        holds(keyword, rule, value)?;
    }
    if schema["properties"].is_null() && base["properties"].is_null() {
        return Ok(());
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let rule = schema["properties"].get(name).or(base["properties"].get(name));
        fits(rule.with_context(|| format!("{name} is not in the schema"))?, field)
            .with_context(|| name.clone())?;
    }
    Ok(())
}

fn holds(keyword: &str, rule: &Value, value: &Value) -> Result<()> {
    match keyword {
        "type" => ensure!(list(rule).iter().any(|name| has_type(value, name)), "the type is not {rule}"),
        "enum" => ensure!(list(rule).contains(value), "{value} is not in {rule}"),
        "items" => value.as_array().into_iter().flatten().try_for_each(|item| fits(rule, item))?,
        "required" => {
            for name in list(rule).iter().filter_map(Value::as_str) {
                ensure!(!value.is_object() || value.get(name).is_some(), "{name} is missing");
            }
        }
        "anyOf" => {
            let errors = list(rule).iter().filter_map(|form| fits(form, value).err());
            let errors: Vec<String> = errors.map(|error| format!("{error:#}")).collect();
            ensure!(errors.len() < list(rule).len(), "no form fits: {errors:?}");
        }
        "$schema" | "$ref" | "title" | "description" | "properties" => {}
        _ => bail!("the keyword {keyword} is not known here"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_that_is_missing_unknown_or_of_another_type_does_not_fit() {
        let schema =
            json!({ "items": { "required": ["a"], "properties": { "a": { "type": ["integer", "null"] } } } });
        assert!(fits(&schema, &json!([{ "a": 1 }, { "a": null }])).is_ok());
        for wrong in [json!({}), json!({ "a": 1, "b": 1 }), json!({ "a": "1" }), json!({ "a": 1.5 })] {
            assert!(fits(&schema, &json!([wrong])).is_err(), "{wrong}");
        }
    }
}
