//! The warnings of a response. `Warnings` has their texts, as in Docker's API, and `WarningCodes` has their codes in the
//! same order.

use crate::json::Fields;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarm_model::warning::{Warning, WarningCode};
use ts_rs::TS;

/// To be flattened into a response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Lists", into = "Lists")]
pub struct Warnings(pub Vec<Warning>);

#[derive(Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
struct Lists {
    /// Docker sends `null` for none.
    #[ts(optional)]
    warnings: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warning_codes: Vec<String>,
}

/// As it is serialized. The derived `as` cannot be flattened.
impl TS for Warnings {
    type WithoutGenerics = Self;
    type OptionInnerType = Self;

    fn name(config: &ts_rs::Config) -> String {
        Lists::inline(config)
    }

    fn inline(config: &ts_rs::Config) -> String {
        Lists::inline(config)
    }

    fn inline_flattened(config: &ts_rs::Config) -> String {
        Lists::inline_flattened(config)
    }
}

impl From<Warnings> for Lists {
    fn from(Warnings(all): Warnings) -> Self {
        Self { warnings: Some(texts(&all)), warning_codes: codes(&all) }
    }
}

impl From<Lists> for Warnings {
    fn from(lists: Lists) -> Self {
        let mut codes = lists.warning_codes.iter();
        let typed = |text: String| match codes.next() {
            Some(name) => WarningCode::named(name).unwrap_or(WarningCode::Other).with(text),
            // A daemon of 0.4.0 sends no codes, and some texts with the label that clients now add.
            None => WarningCode::Other.with(text.trim_start_matches("warning: ")),
        };
        Self(lists.warnings.into_iter().flatten().map(typed).collect())
    }
}

impl Warnings {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn all(code: WarningCode, messages: impl IntoIterator<Item = String>) -> Self {
        Self(messages.into_iter().map(|message| code.with(message)).collect())
    }

    /// Those of an object that has no type of its own.
    pub fn of(response: &Value) -> Self {
        Self::deserialize(response).unwrap_or_default()
    }

    /// Adds them to an object that has no type of its own.
    pub fn put_into(self, mut response: Value) -> Value {
        response["Warnings"] = texts(&self.0).into();
        if !self.0.is_empty() {
            response["WarningCodes"] = codes(&self.0).into();
        }
        response
    }
}

/// For a response whose fields are Docker's.
pub fn texts(warnings: &[Warning]) -> Vec<String> {
    warnings.iter().map(Warning::to_string).collect()
}

fn codes(warnings: &[Warning]) -> Vec<String> {
    warnings.iter().map(|warning| warning.code.name().to_owned()).collect()
}

impl Fields {
    /// Nothing if there are none.
    pub fn filled_warnings(self, warnings: &[Warning]) -> Self {
        self.filled("Warnings", texts(warnings)).filled("WarningCodes", codes(warnings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_way_to_write_warnings_keeps_their_codes() {
        let sent = Warnings(vec![WarningCode::DataApart.with("one"), WarningCode::NoEffect.with("two")]);
        let expected = json!({ "Warnings": ["one", "two"], "WarningCodes": ["data-apart", "no-effect"] });
        assert_eq!(json!(sent), expected);
        assert_eq!(Value::from(Fields::new().filled_warnings(&sent.0)), expected);
        assert_eq!(sent.clone().put_into(json!({})), expected);
        assert_eq!(Warnings::of(&expected), sent);
    }

    #[test]
    fn a_warning_without_a_known_code_is_kept() {
        let read = Warnings::of(&json!({ "Warnings": ["one", "two"], "WarningCodes": ["from-a-later-release"] }));
        assert_eq!(read, Warnings::all(WarningCode::Other, ["one", "two"].map(str::to_owned)));
        assert_eq!(Warnings::of(&json!({ "Warnings": null })).0, []);
    }

    #[test]
    fn a_warning_of_the_last_release_loses_its_label() {
        let read = Warnings::of(&json!({ "Warnings": ["warning: service web: one"] }));
        assert_eq!(read.0, [WarningCode::Other.with("service web: one")]);
    }

    #[test]
    fn the_manual_lists_every_code() {
        let page = include_str!("../../docs/hazards.md");
        for name in WarningCode::ALL.iter().map(|code| code.name()) {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
