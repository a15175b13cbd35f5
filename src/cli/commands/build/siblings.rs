//! Finds the other builds of a stack that a build uses: in `FROM`, with `--from`, or as a `service:` context.

use compose::{Build, Dockerfile, image_name, is_remote_context};
use std::collections::BTreeMap;

/// A service of the stack that has a build.
#[derive(Debug)]
pub struct Sibling {
    /// Its key in the file.
    pub service: String,
    /// Of its image; at least one.
    pub names: Vec<String>,
    pub build: Build,
}

/// An image that a Dockerfile names.
#[derive(Debug, PartialEq, Eq)]
pub struct Reference {
    /// With its variables substituted.
    pub name: String,
    /// Buildah 1.28 looks a context up by this.
    pub written: String,
}

/// Returns the siblings that the build of the image `own` uses, and removes its `service:` contexts.
pub fn take_bases<'a>(
    own: &str,
    build: &mut Build,
    siblings: &'a [Sibling],
) -> Result<Vec<(Reference, &'a Sibling)>, String> {
    let (mut bases, contexts) = (Vec::new(), build.additional_contexts.clone());
    let contexts: BTreeMap<&str, &str> = contexts.iter().filter_map(|context| context.split_once('=')).collect();
    for (name, service) in contexts.iter().filter_map(|(name, place)| Some((*name, place.strip_prefix("service:")?))) {
        let unknown = || format!("additional context {name}: the stack has no service {service} with build:");
        let sibling = siblings.iter().find(|it| it.service == service).ok_or_else(unknown)?;
        build.additional_contexts.retain(|context| *context != format!("{name}=service:{service}"));
        bases.push((Reference { name: name.to_owned(), written: name.to_owned() }, sibling));
    }
    let text = match &build.dockerfile {
        Dockerfile::Inline(text) => text.clone(),
        Dockerfile::Path(path) if !siblings.is_empty() && !is_remote_context(&build.context) => {
            let bytes = std::fs::read(path).map_err(|error| format!("Dockerfile {path}: {error}"))?;
            swarm_model::text::decode_lossy(&bytes).into_owned()
        }
        Dockerfile::Path(_) | Dockerfile::Default => String::new(),
    };
    for reference in references(&text, build).into_iter().filter(|it| !contexts.contains_key(it.name.as_str())) {
        // A build that extends an image under that image's own name means the registry's.
        let has_it =
            |it: &&Sibling| it.names.contains(&image_name(&reference.name)) && it.names.iter().all(|name| name != own);
        let sibling = siblings.iter().find(has_it);
        bases.extend(sibling.map(|sibling| (reference, sibling)));
    }
    Ok(bases)
}

/// The images that the stages up to the build's target use.
fn references(dockerfile: &str, build: &Build) -> Vec<Reference> {
    let lines = dockerfile.lines().map(str::trim);
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let given: BTreeMap<&str, &str> = build.args.iter().filter_map(|arg| arg.split_once('=')).collect();
    let (mut variables, mut stages, mut found) = (BTreeMap::new(), Vec::<String>::new(), Vec::new());
    for line in lines.join("\n").replace("\\\n", " ").lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some((instruction, words)) = words.split_first() else { continue };
        let (flags, operands) = words.split_at(words.iter().take_while(|word| word.starts_with("--")).count());
        let is_from = instruction.eq_ignore_ascii_case("FROM");
        if is_from && !build.target.is_empty() && stages.contains(&build.target.to_lowercase()) {
            break;
        }
        for arg in operands.iter().filter(|_| instruction.eq_ignore_ascii_case("ARG") && stages.is_empty()) {
            let (name, default) = arg.split_once('=').unwrap_or((arg, ""));
            let value = given.get(name).map_or_else(|| substitute(default, &variables), |value| (*value).to_owned());
            variables.insert(name.to_owned(), value);
        }
        let options = flags.iter().flat_map(|flag| flag.trim_start_matches("--mount=").split(','));
        let sources = options.filter_map(|option| option.trim_start_matches('-').strip_prefix("from="));
        for written in sources.chain(operands.first().copied().filter(|_| is_from)) {
            let reference = Reference { name: substitute(written, &variables), written: written.to_owned() };
            if !stages.contains(&reference.name.to_lowercase()) && !found.contains(&reference) {
                found.push(reference);
            }
        }
        stages.extend(is_from.then(|| operands.get(2).copied().unwrap_or_default().to_lowercase()));
    }
    found
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-DEFAULT}`.
fn substitute(word: &str, variables: &BTreeMap<String, String>) -> String {
    let mut parts = word.trim_matches(['"', '\'']).split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len());
        let (variable, rest) = part.strip_prefix('{').and_then(|it| it.split_once('}')).unwrap_or(part.split_at(end));
        let (name, default) = variable.split_once(":-").unwrap_or((variable, ""));
        text.extend([variables.get(name).filter(|value| !value.is_empty()).map_or(default, String::as_str), rest]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dockerfile_names_images_but_not_its_own_stages() {
        let clean = "ARG REPO=\"localhost/app\" TAG\n# FROM comment\nfrom --platform=linux/amd64 \\\n  $REPO:${TAG} AS App\n\
            FROM ${BASE:-base} AS release\nCOPY --from=app /a /a\nCOPY --chown=1 --from=assets:1 /b /b\n\
            RUN --mount=type=bind,from=tools,target=/t mail --from=me\nFROM later\n";
        let build = Build { args: vec!["TAG=dev".into()], target: "release".into(), ..Build::default() };
        for text in [clean.to_owned(), clean.replace('\n', " \r\n")] {
            let names: Vec<String> = references(&text, &build).into_iter().map(|it| it.name).collect();
            assert_eq!(names, ["localhost/app:dev", "base", "assets:1", "tools"]);
        }
    }

    #[test]
    fn a_context_goes_before_an_image_s_name_and_a_build_is_not_its_own_base() {
        let siblings = ["app", "web"].map(|key| Sibling {
            service: key.into(),
            names: vec![image_name(key)],
            build: Build::default(),
        });
        let bases = |own: &str, context: &str| {
            let dockerfile = Dockerfile::Inline("FROM docker.io/library/app\nFROM web".into());
            let mut build = Build { dockerfile, additional_contexts: vec![context.into()], ..Build::default() };
            take_bases(own, &mut build, &siblings).map(|all| Vec::from_iter(all.iter().map(|it| it.1.service.clone())))
        };
        assert_eq!(bases("worker:latest", "web=/src").unwrap(), ["app"]);
        assert_eq!(bases("web:latest", "x=service:app").unwrap(), ["app", "app"]);
        assert!(bases("web:latest", "x=service:db").unwrap_err().contains("no service db with build:"));
    }
}
