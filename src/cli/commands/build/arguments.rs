//! Translates a build into a builder's flags. Each is one `--name=value` word, so no value can pass for a flag.

use super::builder::Tool;
use crate::error::{CliError, Result};
use compose::{Build, Dockerfile, SecretSource};
use swarm_model::Sensitive;
use swarm_model::warning::{Warning, WarningCode};

/// What is the same for every platform of a build.
#[derive(Debug, Default)]
pub struct Arguments {
    pub flags: Vec<String>,
    /// Variables that carry secrets, which must not be on a command line.
    pub env: Vec<(String, Sensitive<String>)>,
    /// What the builder cannot do, where the image is correct without it.
    pub warnings: Vec<Warning>,
}

/// One field of buildx's comma-separated options.
pub fn csv_field(field: &str) -> String {
    if field.contains([',', '"', '\n']) { format!("\"{}\"", field.replace('"', "\"\"")) } else { field.to_owned() }
}

impl Arguments {
    pub fn new(tool: Tool, build: &Build) -> Result<Self> {
        let mut out = Self::default();
        match &build.dockerfile {
            Dockerfile::Default => {}
            Dockerfile::Path(path) => out.flag("file", path),
            Dockerfile::Inline(_) => out.flag("file", "-"),
        }
        for (name, values) in [
            ("build-arg", &build.args),
            ("label", &build.labels),
            ("ssh", &build.ssh),
            ("build-context", &build.additional_contexts),
            ("add-host", &build.extra_hosts),
            ("ulimit", &build.ulimits),
        ] {
            values.iter().for_each(|value| out.flag(name, value));
        }
        out.flag("target", &build.target);
        out.flag("shm-size", &build.shm_size);
        if build.network != "default" {
            out.flag("network", &build.network);
        }
        if build.no_cache {
            out.flag("no-cache", "true");
        }
        out.secrets(tool, build)?;
        match tool {
            Tool::Buildx => out.buildx(build),
            Tool::Podman | Tool::Buildah => out.buildah(tool, build)?,
        }
        Ok(out)
    }

    fn flag(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.flags.push(format!("--{name}={value}"));
        }
    }

    fn secrets(&mut self, tool: Tool, build: &Build) -> Result<()> {
        for (index, secret) in build.secrets.iter().enumerate() {
            let source = match &secret.source {
                SecretSource::File(path) => format!("src={path}"),
                SecretSource::Value(value) => {
                    let variable = format!("SWARM_BUILD_SECRET_{index}");
                    self.env.push((variable.clone(), value.clone()));
                    format!("env={variable}")
                }
            };
            let fields = [format!("id={}", secret.id), source];
            if tool != Tool::Buildx && fields.iter().any(|field| field.contains(',')) {
                let message =
                    format!("build secret {}: {tool} cannot take a comma in a secret's ID or path", secret.id);
                return Err(CliError::hinted(message, "rename it, or use --builder buildx"));
            }
            let fields = if tool == Tool::Buildx { fields.map(|field| csv_field(&field)) } else { fields };
            self.flag("secret", &fields.join(","));
        }
        Ok(())
    }

    fn buildx(&mut self, build: &Build) {
        for (name, values) in
            [("allow", &build.entitlements), ("cache-from", &build.cache_from), ("cache-to", &build.cache_to)]
        {
            values.iter().for_each(|value| self.flag(name, value));
        }
        // buildx rejects the two together.
        if !build.no_cache {
            build.no_cache_filter.iter().for_each(|stage| self.flag("no-cache-filter", stage));
        }
        if build.pull {
            self.flag("pull", "true");
        }
    }

    /// Podman builds with Buildah's code and flags.
    fn buildah(&mut self, tool: Tool, build: &Build) -> Result<()> {
        if let Some(entitlement) = build.entitlements.iter().find(|name| *name != "network.host") {
            let message = format!("{tool} cannot grant the entitlement {entitlement}");
            return Err(CliError::hinted(message, "use --builder buildx"));
        }
        // The OCI format would drop HEALTHCHECK and SHELL.
        self.flag("format", "docker");
        self.flag("force-rm", "true");
        self.flag("layers", "true");
        if build.pull {
            self.flag("pull", "always");
        }
        if !build.no_cache && !build.no_cache_filter.is_empty() {
            self.warnings.push(
                WarningCode::SettingIgnored
                    .with(format!("{tool} has no no_cache_filter, so all stages are built without the cache")),
            );
            self.flag("no-cache", "true");
        }
        for (name, caches) in [("cache-from", &build.cache_from), ("cache-to", &build.cache_to)] {
            for cache in caches {
                let has_tag = cache.rsplit('/').next().is_some_and(|last| last.contains(':'));
                if has_tag || cache.contains(['=', '@']) {
                    self.warnings.push(
                        WarningCode::SettingIgnored
                            .with(format!("{name} {cache} is ignored: {tool} takes only a repository without a tag")),
                    );
                } else {
                    self.flag(name, cache);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compose::BuildSecret;

    fn secret(source: SecretSource) -> Vec<BuildSecret> {
        vec![BuildSecret { id: "key".into(), source }]
    }

    #[test]
    fn values_stay_values_and_secrets_stay_off_the_command_line() {
        let build = Build {
            target: "--push".into(),
            args: vec!["A=-x $(y)".into()],
            network: "default".into(),
            secrets: secret(SecretSource::Value(Sensitive::new("hunter2".into()))),
            pull: true,
            ..Build::default()
        };
        let common = ["--build-arg=A=-x $(y)", "--target=--push", "--secret=id=key,env=SWARM_BUILD_SECRET_0"];
        let buildx = Arguments::new(Tool::Buildx, &build).unwrap();
        assert_eq!(buildx.flags, [&common[..], &["--pull=true"]].concat());
        assert_eq!(buildx.env, [("SWARM_BUILD_SECRET_0".to_owned(), Sensitive::new("hunter2".to_owned()))]);
        let own = ["--format=docker", "--force-rm=true", "--layers=true", "--pull=always"];
        assert_eq!(Arguments::new(Tool::Podman, &build).unwrap().flags, [&common[..], &own].concat());
    }

    #[test]
    fn what_buildah_cannot_do_is_a_warning_or_an_error() {
        let caches = ["host:5000/cache", "app:latest", "type=gha"].map(str::to_owned).to_vec();
        let build = Build { cache_from: caches, no_cache_filter: vec!["deps".into()], ..Build::default() };
        let found = Arguments::new(Tool::Buildah, &build).unwrap();
        assert_eq!(found.flags[3..], ["--no-cache=true", "--cache-from=host:5000/cache"]);
        assert_eq!(found.warnings.len(), 3);
        let insecure = Build { entitlements: vec!["security.insecure".into()], ..Build::default() };
        let comma = Build { secrets: secret(SecretSource::File("/a,b".into())), ..Build::default() };
        for (build, flag) in [(insecure, "--allow=security.insecure"), (comma, "--secret=id=key,\"src=/a,b\"")] {
            assert!(Arguments::new(Tool::Buildah, &build).is_err());
            assert_eq!(Arguments::new(Tool::Buildx, &build).unwrap().flags, [flag]);
        }
    }
}
