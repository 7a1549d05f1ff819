//! The configs that `topic describe` shows. As in Kafka's tool, these are all that do not have their default.

use cli_support::admin::printable;
use cli_support::admin::topic_configs::Told;

/// One line for each config, because a value may hold commas.
pub fn lines(told: Option<&Told>) -> Vec<String> {
    match told {
        None => vec!["Configs: not known".to_owned()],
        Some(Err(why)) => vec![format!("Configs: {why}")],
        Some(Ok(configs)) if configs.is_empty() => vec!["Configs: all have their default".to_owned()],
        Some(Ok(configs)) => configs
            .iter()
            .map(|(key, value)| {
                printable(&format!("Config: {key}={}", value.as_deref().unwrap_or("[hidden]")))
            })
            .collect(),
    }
}
