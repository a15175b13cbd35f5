//! `swarm stack deploy` and `swarm stack config`.
//!
//! What the files describe is asked for in one request, and written as a whole or not at all.

use super::build::{self, Pins};
use super::files::{FileArgs, Sources, failure};
use super::images::ImageArgs;
use super::project::git;
use super::{author, existing, path};
use crate::Context;
use crate::client::{Client, decode, registry_auth};
use crate::commands::build::BuildOptions;
use crate::commands::build::images::Upload;
use crate::commands::build::process::interruptible;
use crate::commands::dry_run;
use crate::commands::image::cluster;
use crate::commands::service::converge::{self, Waiting};
use crate::commands::service::pin;
use crate::commands::service::stall::TimeoutOption;
use crate::error::{CliError, Result};
use crate::json::{list_mut, object_mut, set, set_some, text};
use crate::output::table::write_out;
use crate::output::warnings::{show, show_all, warn};
use api_types::dry_run::Report;
use api_types::images::Fetched;
use api_types::progress::ProgressQuery;
use api_types::stacks::{Action, Deployed, DeployedObject, ObjectKind, StartedTrial};
use clap::Args;
use compose::{Canonical, Loaded, Places, Stack, StackService};
use futures_util::future::try_join_all;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use swarm_model::warning::{Warning, WarningCode};

#[derive(Debug, Args)]
pub struct DeployArgs {
    #[command(flatten)]
    pub(super) files: FileArgs,
    /// Build the images of services that have build:, and upload them to the cluster
    #[arg(long)]
    pub(super) build: bool,
    #[command(flatten)]
    pub(super) build_options: BuildOptions,
    /// Remove the stack's services that are no longer in the compose files or whose profile is not enabled
    #[arg(long)]
    pub(super) prune: bool,
    /// Return at once, without waiting for the services to converge
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = false)]
    pub(super) detach: bool,
    /// Do not print progress
    #[arg(short, long)]
    pub(super) quiet: bool,
    #[command(flatten)]
    pub(super) timeout: TimeoutOption,
    /// Send your registry credentials to the cluster so that nodes can pull the images
    #[arg(long)]
    pub(super) with_registry_auth: bool,
    #[command(flatten)]
    pub(super) images: ImageArgs,
    /// Stack name [default: $COMPOSE_PROJECT_NAME, else the name in the compose files]
    #[arg(value_name = "STACK")]
    pub(super) stack: Option<String>,
    /// Nanoseconds after which the stack is removed.
    #[arg(skip)]
    pub(super) ttl: Option<i64>,
    #[arg(skip)]
    pub(super) extras: Extras,
}

/// What only the deploy of a project can ask for. Empty fields are left out of the request, for earlier managers.
#[derive(Debug, Default, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Extras {
    #[serde(skip)]
    pub pins: Pins,
    /// The last builds of images that a rename of the stack has given new names. They count until the next build.
    #[serde(skip)]
    pub renamed_builds: Pins,
    #[serde(skip)]
    pub is_moving_in: bool,
    /// See [`Waiting::skips_watch`].
    #[serde(skip)]
    pub skips_watch: bool,
    /// The version of the stack that the deploy was planned on, if it was planned on the stack's state.
    #[serde(skip)]
    pub planned_on: Option<u64>,
    /// Images with their digests, by the name of the service. Two services may run different versions of one tag.
    #[serde(skip)]
    pub noted: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub untouched: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recreate: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub hostnames: BTreeMap<String, BTreeMap<u64, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<swarm_model::hazard::SourceReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade_data: Option<String>,
}

impl Extras {
    /// The images that need no lookup.
    pub fn known_builds(&self) -> Pins {
        self.renamed_builds.clone().into_iter().chain(self.pins.clone()).collect()
    }
}

#[derive(Debug, Args)]
pub struct ConfigArgs {
    #[command(flatten)]
    files: FileArgs,
    /// Do not substitute variables
    #[arg(long)]
    skip_interpolation: bool,
}

/// Prints the merged files in canonical form.
pub fn config(args: &ConfigArgs) -> Result<()> {
    let canonical = canonical(&args.files.read()?, !args.skip_interpolation)?;
    show_all(&canonical.warnings);
    write_out(&canonical.yaml);
    Ok(())
}

pub(super) fn canonical(sources: &Sources, expand: bool) -> Result<Canonical> {
    let print = if expand { compose::config } else { compose::config_uninterpolated };
    print(&sources.files, &sources.env, &sources.disk).map_err(failure)
}

pub(super) fn loaded(sources: &Sources, name: Option<&str>) -> Result<Loaded> {
    compose::load(name, &sources.files, &sources.env, &sources.disk).map_err(failure)
}

impl DeployArgs {
    /// Of a deployment that is planned and not made.
    pub(super) fn planned(files: FileArgs, prune: bool, images: ImageArgs, stack: Option<String>) -> Self {
        Self {
            files,
            build: false,
            build_options: BuildOptions::default(),
            prune,
            detach: true,
            quiet: true,
            timeout: TimeoutOption::default(),
            with_registry_auth: false,
            images,
            stack,
            ttl: None,
            extras: Extras::default(),
        }
    }

    pub(super) fn load(&self) -> Result<(Stack, Places)> {
        let Loaded { stack, places, warnings } = loaded(&self.files.read()?, self.stack.as_deref())?;
        show(&warnings);
        Ok((stack, places))
    }
}

pub async fn run(context: &Context, args: &DeployArgs) -> Result<()> {
    // Files that are wrong are told of before anything is asked of the daemon.
    let (stack, places) = args.load()?;
    let building = build::to_build(&stack, args.build);
    if building.is_empty() && !args.build && args.build_options.is_given() {
        return Err(CliError::flag("--builder, --build-arg, --no-cache and --pull need --build"));
    }
    let work = async {
        let client = &context.client().await?;
        if !args.detach {
            client.require_progress()?;
        }
        let response = prepare(client, args, &stack, &places, &building).await?.submit(client).await?;
        write_out(&lines(&response, false));
        if args.detach { Ok(()) } else { wait(client, args, &stack, &response).await }
    };
    if building.is_empty() { work.await } else { interruptible(work).await }
}

/// A deploy whose images are built and uploaded. No service has changed yet.
pub(super) struct Request<'a> {
    route: String,
    pub(super) body: Value,
    commit: Option<String>,
    places: &'a Places,
    uploads: Vec<Upload>,
    /// The warnings that have been printed.
    warned: Vec<Warning>,
}

pub(super) async fn prepare<'a>(
    client: &Client,
    args: &DeployArgs,
    stack: &Stack,
    places: &'a Places,
    building: &[&StackService],
) -> Result<Request<'a>> {
    let commit = args.files.compose_files.first().and_then(|file| git::commit_of(file));
    let pins = build::last_built(client, stack, building, false, args.extras.known_builds()).await?;
    let mut body = args.body(client, stack, &pins).await?;
    if args.with_registry_auth {
        set(&mut body, "/RegistryAuth", credentials(stack).await);
    }
    let mut request =
        Request { route: path(&stack.name, "/deploy"), body, commit, places, uploads: Vec::new(), warned: Vec::new() };
    if !building.is_empty() {
        // Builds take minutes, so the cluster checks the stack first.
        request.post(client, Some("objects")).await?;
        request.uploads = build::build(client, stack, building, &args.build_options, args.quiet).await?;
        let pins = request.uploads.iter().map(|upload| (upload.name.clone(), upload.image.reference.clone()));
        build::pin(&mut request.body, &pins.collect());
    }
    Ok(request)
}

impl Request<'_> {
    async fn post(&self, client: &Client, dry_run: Option<&str>) -> Result<Value> {
        // In the query, which older managers ignore.
        let query = [("dryRun", dry_run), ("commit", self.commit.as_deref())];
        client.post(&self.route, &query, Some(&self.body)).await.map_err(|error| explained(self.places, error))
    }

    /// What it would create, change and remove. Prints the warnings about that.
    pub(super) async fn changes(&mut self, client: &Client) -> Result<String> {
        let report: Report = decode(self.post(client, Some("objects")).await?)?;
        self.warned.clone_from(&report.warnings.0);
        show(&self.warned);
        let changes = dry_run::objects(&report);
        Ok(if changes.is_empty() { "No changes\n".to_owned() } else { changes })
    }

    /// The API spec of its only service, in place of a deploy. What was built becomes the last build.
    pub(super) async fn into_spec(mut self, client: &Client) -> Result<Value> {
        try_join_all(self.uploads.iter().map(|upload| cluster::publish(client, &upload.image))).await?;
        Ok(self.body["Services"][0].take())
    }

    /// Starts a trial of its migrations, in place of a deploy. What was built does not become the last build.
    pub(super) async fn start_trial(&self, client: &Client, stack: &str) -> Result<StartedTrial> {
        let started = client.post(&path(stack, "/trial"), &[], Some(&self.body)).await;
        decode(started.map_err(|error| explained(self.places, error))?)
    }

    pub(super) async fn submit(&self, client: &Client) -> Result<Deployed> {
        let response: Deployed = decode(self.post(client, None).await?)?;
        if let Some(checkpoint) = &response.checkpoint {
            write_out(&crate::commands::backup::undo::describe(checkpoint));
        }
        // Names move last, so that a rejected deploy leaves them as they were.
        let publish = async |upload: &Upload| {
            cluster::publish(client, &upload.image).await.map_err(|error| {
                let message =
                    format!("the stack is deployed, but {} does not name the new image: {error}", upload.name);
                CliError::hinted(message, "build and deploy again")
            })
        };
        try_join_all(self.uploads.iter().map(publish)).await?;
        show(response.warnings.0.iter().filter(|warning| !self.warned.contains(warning)));
        Ok(response)
    }
}

/// Waits until what the deploy with this response has asked for is running.
pub(super) async fn wait(client: &Client, args: &DeployArgs, stack: &Stack, response: &Deployed) -> Result<()> {
    let waiting = Waiting {
        quiet: args.quiet,
        timeout: args.timeout,
        skips_watch: args.extras.skips_watch,
        announces_live: args.extras.source.is_some() && !args.extras.skips_watch,
        lacks_registry_auth: !args.with_registry_auth,
    };
    if let Some(query) = progress_query(response) {
        let query = ProgressQuery { keeps_conflicts: args.extras.is_moving_in, ..query };
        converge::wait_stack(client, &stack.name, query, waiting).await?;
    }
    if args.with_registry_auth {
        match client.post(&path(&stack.name, "/fetch-images"), &[], None).await.and_then(decode) {
            Ok(Fetched { warnings }) => show(&warnings.0),
            Err(error) => warn(
                WarningCode::Incomplete,
                format!("cannot tell whether the cluster has the private images: {error}"),
            ),
        }
    }
    Ok(())
}

impl DeployArgs {
    /// The request of a dry run. It builds nothing, and stands for a deploy of the last builds.
    pub(super) async fn planned_body(&self, client: &Client, stack: &Stack) -> Result<Value> {
        self.body(client, stack, &build::last_built(client, stack, &[], true, Pins::new()).await?).await
    }

    /// What is asked for. What must exist already is looked for before, and what exists and stays as it is is told.
    pub(super) async fn body(&self, client: &Client, stack: &Stack, built: &Pins) -> Result<Value> {
        // Whoever deploys the same stack from here on is not overwritten.
        let version = match self.extras.planned_on {
            Some(version) => version,
            None => super::record(client, &stack.name).await?.map_or(0, |record| record.version.index),
        };
        check_external(client, stack).await?;
        let mut body = api_types::json::stack_request(stack).map_err(|error| CliError::usage(error.to_string()))?;
        let image = "/TaskTemplate/ContainerSpec/Image";
        for spec in list_mut(&mut body, "/Services").iter_mut().filter(|it| !built.contains_key(text(it, image))) {
            let noted = self.extras.noted.get(text(spec, "/Name"));
            set_some(spec, image, noted.cloned());
        }
        tokio::try_join!(
            existing::tell_networks(client, stack),
            existing::tell_volumes(client, stack),
            self.images.resolve(client, &stack.name, &mut body, built),
        )?;
        set_some(&mut body, "/TTL", self.ttl);
        set_some(&mut body, "/Timeout", self.timeout.given().filter(|_| self.extras.source.is_some()));
        build::pin(&mut body, built);
        // A digest from earlier needs its platforms too. Without the registry, a node that has the image can still run it.
        for reference in self.extras.pins.iter().filter(|(name, reference)| name != reference).map(|(_, it)| it) {
            let is_user = |spec: &&mut Value| text(spec, image) == reference;
            let users: Vec<&mut Value> = list_mut(&mut body, "/Services").iter_mut().filter(is_user).collect();
            if !users.is_empty()
                && let Ok(pinned) = pin::look_up(client, reference, None).await
            {
                users.into_iter().for_each(|spec| pinned.put_in_stack(spec));
            }
        }
        set(&mut body, "/Author", author());
        set(&mut body, "/Prune", self.prune);
        set(&mut body, "/Version", version);
        if let Value::Object(extras) = serde_json::json!(self.extras) {
            object_mut(&mut body, "").extend(extras);
        }
        Ok(body)
    }
}

/// The error of a deploy request, with the file, line and key that it is about.
pub(super) fn explained(places: &Places, mut error: CliError) -> CliError {
    if let CliError::Daemon { message, .. } = &mut error
        && let Some(explained) = places.explain(message)
    {
        *message = explained;
    }
    error
}

/// What must exist already does.
async fn check_external(client: &Client, stack: &Stack) -> Result<()> {
    let wanted = [
        ("network", "/Name", &stack.external_networks),
        ("secret", "/Spec/Name", &stack.external_secrets),
        ("config", "/Spec/Name", &stack.external_configs),
    ];
    for (kind, field, names) in wanted.into_iter().filter(|(_, _, names)| !names.is_empty()) {
        let known = client.list(&format!("/{kind}s"), &[]).await?;
        if let Some(name) = names.iter().find(|name| !known.iter().any(|object| text(object, field) == *name)) {
            return Err(CliError::hinted(
                format!("{kind} \"{name}\" is declared as external, but could not be found"),
                format!("create it with \"swarm {kind} create\", or declare it without external"),
            ));
        }
    }
    Ok(())
}

/// Credentials for the image of each service, by its name.
async fn credentials(stack: &Stack) -> Map<String, Value> {
    let mut out = Map::new();
    for service in &stack.services {
        let headers = registry_auth::auth_header(&service.spec.task.container.image).await;
        out.extend(headers.into_iter().map(|(_, auth)| (service.spec.name.clone(), auth.into())));
    }
    out
}

/// What was done, as docker tells it; `all`: with new contents of secrets and configs.
pub(super) fn lines(response: &Deployed, all: bool) -> String {
    let line = |DeployedObject { action, kind, id, name }: &DeployedObject| match (action, kind) {
        (Action::Create, _) => format!("Creating {} {name}\n", kind.name()),
        // Docker writes each service anew, and says so.
        (Action::Keep, ObjectKind::Service) if !all => format!("Updating service {name} (id: {id})\n"),
        (Action::Update, ObjectKind::Service) => format!("Updating service {name} (id: {id})\n"),
        (Action::Update, ObjectKind::Network) => format!("Updating the policy of network {name}\n"),
        (Action::Update, _) if all => format!("Updating {} {name}\n", kind.name()),
        (Action::Remove, _) => format!("Removing {} {name}\n", kind.name()),
        (Action::Keep | Action::Update, _) => String::new(),
    };
    response.objects.iter().map(line).collect()
}

/// Asks about the services of this deploy or rollback. `None` if it has none.
pub(super) fn progress_query(response: &Deployed) -> Option<ProgressQuery> {
    let is_there = |object: &&DeployedObject| object.kind == ObjectKind::Service && object.action != Action::Remove;
    let mut services: Vec<String> =
        response.objects.iter().filter(is_there).map(|object| object.name.clone()).collect();
    services.first()?;
    // The names of a whole large stack would not fit into a URL.
    if !response.is_partial {
        services.clear();
    }
    Some(ProgressQuery { revision: Some(response.revision), services, ..ProgressQuery::since(response.since) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::stack::load_of;
    use serde_json::json;
    use std::collections::BTreeMap;

    #[test]
    fn what_a_service_refers_to_is_asked_for_by_name() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("stack.yml");
        let yaml = "services:\n  web: {image: 'web:1', networks: [back, far], secrets: [key]}\n\
            networks: {back: {}, far: {external: true}}\nsecrets: {key: {file: ./key}}\n";
        std::fs::write(&file, yaml).expect("a file");
        std::fs::write(directory.path().join("key"), "abc").expect("a file");
        let body = api_types::json::stack_request(&load_of("shop", &[file], &BTreeMap::new()).expect("a stack").stack)
            .expect("a body");
        let spec = &body["Services"][0]["TaskTemplate"];
        let targets: Vec<&str> =
            spec["Networks"].as_array().into_iter().flatten().map(|n| text(n, "/Target")).collect();
        assert_eq!(body["Services"][0]["Mode"], json!({"Replicated": {}}), "no count was given");
        assert_eq!(targets, ["far", "shop_back"]);
        let secret = &spec["ContainerSpec"]["Secrets"][0];
        assert_eq!((text(secret, "/SecretName"), secret.get("SecretID")), ("shop_key", None));
        assert_eq!(body["Secrets"][0]["Data"], "YWJj");
        assert_eq!(body["Networks"].as_array().map(Vec::len), Some(1), "the other is there");
    }

    #[test]
    fn what_was_done_is_told_in_docker_s_words() {
        let object =
            |action: &str, kind: &str, name: &str| json!({"Action": action, "Kind": kind, "ID": "x1", "Name": name});
        let told = json!({"Revision": 2, "Time": "", "Since": 7, "IsPartial": true, "Objects": [
            object("remove", "service", "shop_old"), object("keep", "network", "shop_back"),
            object("create", "secret", "shop_key"), object("update", "config", "shop_conf"),
            object("update", "service", "shop_web"), object("create", "service", "shop_api"),
        ]});
        let told: Deployed = decode(told).unwrap();
        let words = "Removing service shop_old\nCreating secret shop_key\nUpdating service shop_web (id: x1)\nCreating service shop_api\n";
        assert_eq!(lines(&told, false), words);
        assert!(lines(&told, true).contains("Updating config shop_conf\n"));
        let query = progress_query(&told).unwrap();
        assert_eq!((query.since, query.services), (Some(7), vec!["shop_web".to_owned(), "shop_api".to_owned()]));
        assert!(progress_query(&Deployed { is_partial: false, ..told }).unwrap().services.is_empty());
    }
}
