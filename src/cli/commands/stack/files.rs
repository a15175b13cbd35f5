//! The compose files of a stack, and what they refer to, read from this machine.

use super::secret_command;
use crate::error::{CliError, Result};
use crate::output::warnings::show;
use clap::Args;
use compose::{ComposeError, Dialect, Files, SourceFile, Variables, variables_in};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Largest compose file or file it refers to, in bytes: secrets and configs are far smaller.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Where the stack is described.
#[derive(Clone, Debug, Args)]
pub struct FileArgs {
    /// Compose file, or - for standard input; later files override earlier ones (repeatable or comma-separated)
    #[arg(short, long = "compose-file", value_name = "FILE", required = true, value_delimiter = ',')]
    pub compose_files: Vec<PathBuf>,
    /// File of variables to substitute in the compose files; later files override earlier ones, and the environment
    /// overrides all (repeatable) [default: .env next to the first compose file, unlike "docker stack"]
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
    /// Enable a compose profile, or * for all; a service with profiles is deployed only if one of them is enabled
    /// (repeatable) [default: $COMPOSE_PROFILES, comma-separated]
    #[arg(long = "profile", value_name = "NAME")]
    pub profiles: Vec<String>,
    /// Let the compose files run the programs that their secrets name in x-command
    #[arg(long)]
    pub allow_commands: bool,
}

/// Where the files of variables are named when `--env-file` is not given; commas between them.
const ENV_FILES: &str = "COMPOSE_ENV_FILES";
/// Set to a true value: `.env` beside the compose file is not read.
const ENV_FILE_OFF: &str = "COMPOSE_DISABLE_ENV_FILE";
/// Which profiles are on when `--profile` is not given; commas between them.
pub const PROFILES: &str = "COMPOSE_PROFILES";

/// Files below the directory of the first compose file.
pub struct Disk {
    directory: String,
    /// Names of the variables of this process.
    exported: BTreeSet<String>,
    dialect: Dialect,
    allows_commands: bool,
    /// Where a file is read that is absent from the directory.
    pub fallback: Option<PathBuf>,
    /// The paths of all files that were read, in order.
    opened: Mutex<Vec<String>>,
}

impl Disk {
    /// The files that were read so far, relative to the directory where they are inside it.
    pub fn opened(&self) -> Vec<String> {
        let (all, mut seen) = (self.opened.lock().unwrap_or_else(PoisonError::into_inner), BTreeSet::new());
        let relative = all.iter().map(Path::new).map(|path| path.strip_prefix(self.root()).unwrap_or(path));
        relative.map(|path| path.display().to_string()).filter(|name| seen.insert(name.clone())).collect()
    }

    pub fn root(&self) -> &Path {
        Path::new(&self.directory)
    }
}

impl Files for Disk {
    fn directory(&self) -> &str {
        &self.directory
    }

    fn is_exported(&self, name: &str) -> bool {
        self.exported.contains(name)
    }

    fn read(&self, path: &str) -> std::result::Result<Vec<u8>, String> {
        let other = || Some(self.fallback.as_ref()?.join(Path::new(path).strip_prefix(self.root()).ok()?));
        let file = std::fs::File::open(path).or_else(|error| other().map_or(Err(error), std::fs::File::open));
        let content = bounded(file.map_err(|error| words(&error))?)?;
        self.opened.lock().unwrap_or_else(PoisonError::into_inner).push(path.to_owned());
        Ok(content)
    }

    fn run(&self, command: &[String], directory: &str) -> std::result::Result<Vec<u8>, String> {
        if !self.allows_commands {
            return Err(
                "this would run a program on your machine; if you trust the file, add --allow-commands".to_owned()
            );
        }
        secret_command::output(command, Path::new(directory), secret_command::TIMEOUT)
    }

    fn dialect(&self) -> Dialect {
        self.dialect
    }
}

/// The reason alone, without the number of the error.
fn words(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

fn bounded(file: impl std::io::Read) -> std::result::Result<Vec<u8>, String> {
    let mut content = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut content).map_err(|error| words(&error))?;
    if content.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("larger than {} MiB", FILE_BYTES_MAX >> 20));
    }
    Ok(content)
}

/// What `compose` is called with.
pub struct Sources {
    pub files: Vec<SourceFile>,
    /// The caller's environment over what the files of variables say.
    pub env: BTreeMap<String, String>,
    /// The caller's variables that the files of variables refer to.
    pub env_references: BTreeSet<String>,
    /// The files of variables, if the user has named them.
    pub named_env_files: Vec<PathBuf>,
    pub disk: Disk,
}

/// A file as it was named, or standard input.
fn source(path: &Path) -> Result<SourceFile> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let bytes = match is_stdin {
        true => bounded(std::io::stdin().lock()),
        false => std::fs::File::open(path).map_err(|error| words(&error)).and_then(bounded),
    };
    let bytes = bytes.map_err(|why| CliError::usage(format!("cannot read {name}: {why}")))?;
    let text = compose::decode(&bytes).map_err(|why| CliError::usage(format!("cannot read {name}: {why}")))?;
    Ok(SourceFile { name, text })
}

impl FileArgs {
    pub fn of(compose_files: &[PathBuf]) -> Self {
        Self {
            compose_files: compose_files.to_vec(),
            env_files: Vec::new(),
            profiles: Vec::new(),
            allow_commands: false,
        }
    }

    pub fn read(&self) -> Result<Sources> {
        self.read_as(Dialect::Stack)
    }

    pub fn read_as(&self, dialect: Dialect) -> Result<Sources> {
        self.sources(environment(), dialect)
    }

    /// As if `env` were the environment.
    pub fn read_in(&self, env: BTreeMap<String, String>) -> Result<Sources> {
        self.sources(env, Dialect::Stack)
    }

    /// `env` over the files of variables, of which the default one is in `directory`.
    pub fn variables(&self, env: &BTreeMap<String, String>, directory: &Path, dialect: Dialect) -> Result<Variables> {
        variables_in(dialect, &self.env_sources(env, directory)?, env).map_err(failure)
    }

    fn sources(&self, env: BTreeMap<String, String>, dialect: Dialect) -> Result<Sources> {
        let files: Vec<SourceFile> = self.compose_files.iter().map(|path| source(path)).collect::<Result<_>>()?;
        let directory = self.directory()?;
        let env_files = self.env_sources(&env, Path::new(&directory))?;
        let opened = Mutex::new(files.iter().chain(&env_files).map(|file| file.name.clone()).collect());
        let variables = variables_in(dialect, &env_files, &env).map_err(failure)?;
        show(&variables.warnings);
        let named_env_files = self.named_env_files(&env);
        let exported = env.into_keys().collect();
        let mut env = variables.environment;
        if !self.profiles.is_empty() {
            env.insert(PROFILES.to_owned(), self.profiles.join(","));
        }
        Ok(Sources {
            files,
            env,
            env_references: variables.references,
            named_env_files,
            disk: Disk { directory, exported, dialect, allows_commands: self.allow_commands, fallback: None, opened },
        })
    }

    /// The files of variables: those that are named, else `.env` where there is one.
    fn env_sources(&self, env: &BTreeMap<String, String>, directory: &Path) -> Result<Vec<SourceFile>> {
        let named = self.named_env_files(env);
        if !named.is_empty() {
            return named.iter().map(|path| source(path)).collect();
        }
        let off =
            env.get(ENV_FILE_OFF).is_some_and(|off| matches!(off.as_str(), "1" | "t" | "T" | "true" | "True" | "TRUE"));
        let default = directory.join(".env");
        // A Python environment often has that name.
        if off || default.is_dir() || !default.try_exists().unwrap_or(true) {
            return Ok(Vec::new());
        }
        Ok(vec![source(&default)?])
    }

    fn named_env_files(&self, env: &BTreeMap<String, String>) -> Vec<PathBuf> {
        let listed = env.get(ENV_FILES).into_iter().flat_map(|paths| paths.split(',')).filter(|path| !path.is_empty());
        if self.env_files.is_empty() { listed.map(PathBuf::from).collect() } else { self.env_files.clone() }
    }

    /// The absolute directory of the first file; of standard input, the current one.
    fn directory(&self) -> Result<String> {
        let current = std::env::current_dir()
            .map_err(|error| CliError::usage(format!("cannot determine the current directory: {}", words(&error))))?;
        let first = self.compose_files.first().filter(|path| *path != Path::new("-"));
        let directory = first.and_then(|path| path.parent()).map_or(current.clone(), |parent| current.join(parent));
        let not_text = |path: PathBuf| CliError::usage(format!("the path {} is not valid UTF-8", path.display()));
        directory.into_os_string().into_string().map_err(|path| not_text(PathBuf::from(path)))
    }
}

/// This process's variables.
pub fn environment() -> BTreeMap<String, String> {
    std::env::vars_os().filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?))).collect()
}

/// All errors, one a line.
pub fn failure(errors: Vec<ComposeError>) -> CliError {
    CliError::usage(errors.iter().map(ComposeError::to_string).collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory with these files, of which `stack.yml` is the compose file.
    fn read(files: &[(&str, &str)], env_files: &[&str], env: &[(&str, &str)]) -> Result<BTreeMap<String, String>> {
        let directory = tempfile::tempdir().expect("a directory");
        for (name, text) in files.iter().chain(&[("stack.yml", "services: {}")]) {
            std::fs::write(directory.path().join(name), text).expect("a file");
        }
        let compose_files = vec![directory.path().join("stack.yml")];
        let env_files = env_files.iter().map(|name| directory.path().join(name)).collect();
        let env = env.iter().map(|(name, value)| {
            (name.to_string(), value.replace("DIR", directory.path().to_str().expect("a path in UTF-8")))
        });
        Ok(FileArgs { env_files, ..FileArgs::of(&compose_files) }.read_in(env.collect())?.env)
    }

    #[test]
    fn variables_come_from_the_env_file_beside_the_compose_file_unless_others_are_named() {
        let files = [(".env", "A=default\nB=default"), ("one", "A=one"), ("two", "A=two\nC=$A")];
        let value = |env_files: &[&str], env: &[(&str, &str)], name: &str| {
            read(&files, env_files, env).expect("variables").get(name).cloned()
        };
        let is = |value: &str| Some(value.to_owned());
        assert_eq!(value(&[], &[], "A"), is("default"));
        assert_eq!(value(&[], &[("A", "shell")], "A"), is("shell"));
        assert_eq!(value(&["one"], &[], "A"), is("one"));
        assert_eq!(value(&["one"], &[], "B"), None);
        assert_eq!(value(&["one", "two"], &[], "C"), is("two"));
        assert_eq!(value(&[], &[("COMPOSE_ENV_FILES", "DIR/two,DIR/one")], "A"), is("one"));
        assert_eq!(value(&["two"], &[("COMPOSE_ENV_FILES", "DIR/one")], "A"), is("two"));
        assert_eq!(value(&[], &[("COMPOSE_DISABLE_ENV_FILE", "1")], "A"), None);
        assert_eq!(value(&["one"], &[("COMPOSE_DISABLE_ENV_FILE", "1")], "A"), is("one"));
    }

    #[test]
    fn a_default_file_may_be_missing_and_a_named_one_may_not() {
        assert_eq!(read(&[], &[], &[]).expect("no variables"), BTreeMap::new());
        let said = read(&[], &["none"], &[]).expect_err("it is missing").to_string();
        assert!(said.starts_with("cannot read ") && said.ends_with("none: No such file or directory"), "{said}");
        let said = read(&[(".env", "A=1\nB C=2")], &[], &[]).expect_err("it is wrong").to_string();
        assert!(said.ends_with(".env:2:1: expected = after the name B"), "{said}");
    }

    #[test]
    fn profiles_that_are_named_go_before_those_of_the_environment_and_of_files() {
        let directory = tempfile::tempdir().expect("a directory");
        let stack = directory.path().join("stack.yml");
        std::fs::write(&stack, "services: {}").expect("a file");
        std::fs::write(directory.path().join(".env"), "COMPOSE_PROFILES=file").expect("a file");
        let of = |profiles: &[&str], env: &[(&str, &str)]| {
            let profiles = profiles.iter().map(|name| (*name).to_owned()).collect();
            let args = FileArgs { profiles, ..FileArgs::of(std::slice::from_ref(&stack)) };
            let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            args.read_in(env).expect("sources").env.get(PROFILES).cloned()
        };
        let is = |value: &str| Some(value.to_owned());
        assert_eq!(of(&[], &[]), is("file"));
        assert_eq!(of(&[], &[(PROFILES, "a,b")]), is("a,b"));
        assert_eq!(of(&["c", "d"], &[(PROFILES, "a,b")]), is("c,d"));
    }

    #[test]
    fn one_option_names_several_files() {
        use clap::Parser as _;
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            files: FileArgs,
        }
        let line = Line::parse_from(["stack", "-c", "a.yml,b.yml", "--compose-file", "c.yml"]);
        assert_eq!(line.files.compose_files, ["a.yml", "b.yml", "c.yml"].map(PathBuf::from));
    }
}
