//! Removes the random names that Buildah and Podman record in an image, so that equal builds have equal IDs.

use crate::json::text;
use serde_json::Value;

/// Removes the working container's name and the IDs of intermediate images from an image configuration. None of them
/// affects a container. What is not JSON is left for the upload to reject.
pub fn strip_build_names(config: &mut Vec<u8>) {
    let Ok(mut json) = serde_json::from_slice::<Value>(config) else { return };
    for (path, keys) in [("", &["container", "container_config", "parent"][..]), ("/config", &["Hostname", "Image"])] {
        if let Some(Value::Object(object)) = json.pointer_mut(path) {
            object.retain(|key, _| !keys.contains(&key.as_str()));
        }
    }
    for step in json.get_mut("history").and_then(Value::as_array_mut).into_iter().flatten() {
        let base = text(step, "/comment").strip_prefix("FROM ");
        if base.is_some_and(|base| base.bytes().all(|byte| byte.is_ascii_hexdigit())) {
            step["comment"] = "".into();
        }
    }
    *config = json.to_string().into_bytes();
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_random_names_are_removed() {
        let built = json!({
            "container": "12eb", "container_config": {"Hostname": "b3f8"}, "parent": "sha256:e5dc",
            "config": {"Hostname": "b3f8", "Cmd": ["/f"]},
            "history": [{"comment": "FROM docker.io/library/alpine:3"}, {"comment": "FROM e5dce3d1efc9"}],
        });
        let mut config = built.to_string().into_bytes();
        strip_build_names(&mut config);
        let history = json!([{"comment": "FROM docker.io/library/alpine:3"}, {"comment": ""}]);
        let stripped: Value = serde_json::from_slice(&config).unwrap();
        assert_eq!(stripped, json!({"config": {"Cmd": ["/f"]}, "history": history}));
    }
}
