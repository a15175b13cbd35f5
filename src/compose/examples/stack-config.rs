//! Prints the canonical form of compose files: `stack-config [--compose] [--deploy NAME | --json] -c FILE...`.
//! `--compose` selects the Compose dialect and reads `.env`. `--deploy` prints the specs of a deployment instead, and
//! `--json` prints them as JSON, for `tests/corpus/compare_compose.py`.
#![allow(clippy::disallowed_methods, reason = "an example is a shell: it reads the files that core is handed")]
#![allow(clippy::disallowed_types, reason = "an example is a shell: it reads the files that core is handed")]

use compose::{Dialect, FileUse, Files, Loaded, SourceFile, StackService};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

struct Disk {
    directory: String,
    dialect: Dialect,
}

impl Files for Disk {
    fn directory(&self) -> &str {
        &self.directory
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        std::fs::read(path).map_err(|error| error.to_string())
    }

    fn dialect(&self) -> Dialect {
        self.dialect
    }
}

fn main() -> ExitCode {
    match run() {
        Ok((text, warnings)) => {
            let _ = write!(std::io::stderr(), "{warnings}");
            let written = std::io::stdout().write_all(text.as_bytes());
            if written.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(message) => {
            let _ = write!(std::io::stderr(), "{message}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(String, String), String> {
    let mut names = Vec::new();
    let (mut stack, mut dialect, mut as_json) = (None, Dialect::Stack, false);
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "-c" => names.push(args.next().ok_or("-c needs a file\n")?),
            "--deploy" => stack = Some(args.next().ok_or("--deploy needs a name\n")?),
            "--compose" => dialect = Dialect::Compose,
            "--json" => as_json = true,
            other => return Err(format!("unknown argument {other}\n")),
        }
    }
    let mut files = Vec::new();
    for name in names {
        let bytes = std::fs::read(&name).map_err(|error| format!("{name}: {error}\n"))?;
        let text = compose::decode(&bytes).map_err(|why| format!("{name}: {why}\n"))?;
        files.push(SourceFile { name, text });
    }
    let first = files.first().map_or("", |file| file.name.as_str());
    let full = std::path::absolute(first).map_err(|error| format!("{first}: {error}\n"))?;
    let directory = full.parent().unwrap_or(Path::new("/")).to_string_lossy().into_owned();
    let mut env: BTreeMap<String, String> = std::env::vars().collect();
    let disk = Disk { directory, dialect };
    let lines =
        |errors: Vec<compose::ComposeError>| errors.iter().map(|error| format!("{error}\n")).collect::<String>();
    if let Some(bytes) = disk.read(&format!("{}/.env", disk.directory)).ok().filter(|_| dialect == Dialect::Compose) {
        let text = compose::decode(&bytes).map_err(|why| format!(".env: {why}\n"))?;
        let file = SourceFile { name: ".env".to_owned(), text };
        env = compose::variables_in(dialect, &[file], &env).map_err(lines)?.environment;
    }
    let (text, warnings) = match stack {
        name if as_json => {
            let Loaded { stack, warnings, .. } = compose::load(name.as_deref(), &files, &env, &disk).map_err(lines)?;
            let secrets =
                stack.secrets.iter().map(|secret| (&secret.name, String::from_utf8_lossy(secret.data.expose())));
            let configs = stack.configs.iter().map(|config| (&config.name, String::from_utf8_lossy(&config.data)));
            let local = stack.local_mounts.iter().map(|mount| [&mount.service, &mount.target, &mount.path]);
            let stack = json!({
                "name": stack.name,
                "services": stack.services.iter().map(service_json).collect::<Vec<_>>(),
                "networks": stack.networks,
                "external_networks": stack.external_networks,
                "secrets": secrets.collect::<BTreeMap<_, _>>(),
                "configs": configs.collect::<BTreeMap<_, _>>(),
                "local_mounts": local.collect::<Vec<_>>(),
            });
            (format!("{stack:#}\n"), warnings)
        }
        Some(name) => {
            let loaded = compose::load(Some(&name), &files, &env, &disk).map_err(lines)?;
            (format!("{:#?}\n", loaded.stack), loaded.warnings)
        }
        None => {
            let canonical = compose::config(&files, &env, &disk).map_err(lines)?;
            (canonical.yaml, canonical.warnings)
        }
    };
    Ok((text, warnings.iter().map(|warning| format!("{warning}\n")).collect()))
}

fn service_json(service: &StackService) -> Value {
    let files = |uses: &[FileUse]| uses.iter().map(|it| json!({"name": it.name, "file": it.file})).collect::<Vec<_>>();
    let networks = service.networks.iter().map(|on| {
        let addresses = [on.address, on.address6];
        (&on.network, json!({"aliases": on.aliases, "addresses": addresses, "options": on.driver_options}))
    });
    let build = service.build.as_ref().map(|compose::ServiceBuild { build, tags, problems, .. }| {
        let dockerfile = match &build.dockerfile {
            compose::Dockerfile::Default => "",
            compose::Dockerfile::Path(text) | compose::Dockerfile::Inline(text) => text,
        };
        json!({
            "context": build.context,
            "dockerfile": dockerfile,
            "target": build.target,
            "args": build.args,
            "labels": build.labels,
            "network": build.network,
            "cache_from": build.cache_from,
            "secrets": build.secrets.iter().map(|secret| &secret.id).collect::<Vec<_>>(),
            "no_cache": build.no_cache,
            "pull": build.pull,
            "tags": tags,
            "problems": problems,
        })
    });
    json!({
        "spec": service.spec,
        "networks": networks.collect::<BTreeMap<_, _>>(),
        "secrets": files(&service.secrets),
        "configs": files(&service.configs),
        "build": build,
    })
}
