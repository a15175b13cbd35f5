//! The extensions for secrets: `x-env` on a service's reference, and `x-command` on a declaration.

use super::accessors::text;
use super::context::Context;
use super::value::Node;
use std::collections::BTreeMap;

/// See [`swarm_model::model::ContainerSpec::secret_env`].
pub(crate) fn variables(context: &mut Context<'_>, service: &Node, path: &str) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for section in ["secrets", "configs"] {
        for (index, item) in service.get(section).map_or(&[][..], Node::items).iter().enumerate() {
            let Some(node) = item.get("x-env") else { continue };
            let file = Some(text(item, "target")).filter(|it| !it.is_empty()).unwrap_or_else(|| text(item, "source"));
            let problem = if section == "configs" {
                "applies only to secrets; use environment for other values"
            } else if variables.insert(text(item, "x-env"), file).is_some() {
                "another secret of this service sets the same variable"
            } else {
                continue;
            };
            context.report.error(node.pos, &format!("{path}.{section}[{index}].x-env"), problem);
        }
    }
    variables
}

/// What `command` prints, without its last line break.
pub(crate) fn output(command: &Node, directory: &str, files: &dyn super::Files) -> Result<Vec<u8>, String> {
    let words: Vec<String> = command.items().iter().filter_map(Node::as_text).map(str::to_owned).collect();
    let output = files.run(&words, directory)?;
    match output.strip_suffix(b"\r\n").or(output.strip_suffix(b"\n")).unwrap_or(&output) {
        [] => Err("the command printed nothing; it must write the secret to standard output".to_owned()),
        value => Ok(value.to_vec()),
    }
}
