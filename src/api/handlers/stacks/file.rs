//! `POST /stacks/{name}/plan` and `/apply`: a stack file as text, for clients that cannot read compose files.
//!
//! The file becomes the same request as in the CLI. A plan returns a ticket with the image digests that it found and a
//! fingerprint of the request and of the stack. Applying requires the same fingerprint, so no manager keeps any state.

use super::{Decide, Terms, Wish, decide_and_admit, summary, write, write_revision};
use crate::backend::RegistryAuth;
use crate::handlers::{dry_run, images, registry};
use crate::json::{Object, Pinned, stack_request};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use api_types::stack_file::{FileNote, FilePlan, StoredFile};
use axum::http::StatusCode;
use compose::{ComposeError, Dialect, Files, Loaded, Note, SourceFile, Warning, defaults};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;
use swarm_core::control::Deployment;
use swarm_core::image_policy::repository;
use swarm_core::model::{NetworkSpec, PastedFile, PullPolicy};
use swarm_core::store::View;
use swarm_core::warning::WarningCode;
use tokio::sync::Semaphore;

const FILE: &str = "stack.yml";
const ENV_FILE: &str = ".env";
const FILE_BYTES_MAX: usize = 1 << 20;
const BODY_BYTES_MAX: usize = 4 << 20;
/// For all images of a file together.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);
const CONCURRENT_LOOKUPS: usize = 8;

/// A file may expand to tens of megabytes while it is parsed.
static PARSERS: Semaphore = Semaphore::const_new(2);

/// The caller must not read the manager's files.
struct NoFiles(Dialect);

impl Files for NoFiles {
    fn directory(&self) -> &str {
        ""
    }

    fn read(&self, _: &str) -> Result<Vec<u8>, String> {
        Err("a pasted stack file cannot refer to other files; write the content into the file or a variable, or deploy \
             from the command line"
            .to_owned())
    }

    fn dialect(&self) -> Dialect {
        self.0
    }

    fn is_exported(&self, _: &str) -> bool {
        false
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Resolve {
    Always,
    Changed,
    Never,
}

/// The fields that both routes take.
struct Input {
    file: String,
    env_file: String,
    variables: BTreeMap<String, String>,
    prune: bool,
    resolve: Resolve,
    dialect: Dialect,
    keep: bool,
}

impl Input {
    fn read(body: &mut Object) -> Result<Self, ApiError> {
        let file =
            body.opt_string("File")?.ok_or_else(|| ApiError::bad("File: the text of a stack file is required"))?;
        if file.len() > FILE_BYTES_MAX {
            let message = format!("File: is larger than {FILE_BYTES_MAX} bytes; use \"swarm stack deploy\"");
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
        }
        let dialect = body.word("Dialect", &[("stack", Dialect::Stack), ("compose", Dialect::Compose)])?;
        let mut words = [("always", Resolve::Always), ("changed", Resolve::Changed), ("never", Resolve::Never)];
        // The first is the default. Under Compose, an edit of the file does not upgrade the database.
        if dialect == Dialect::Compose {
            words.swap(0, 1);
        }
        Ok(Self {
            file,
            env_file: body.string("EnvFile")?,
            variables: body.map("Variables")?,
            prune: body.bool("Prune")?,
            keep: body.bool("Keep")?,
            resolve: body.word("ResolveImage", &words)?,
            dialect,
        })
    }

    async fn load(self, call: &Call, name: &str) -> Result<Result<Parsed, Vec<Note>>, ApiError> {
        if !call.scope.has(Some(name)) {
            return Err(call.scope.outside(&format!("stack {name}")).into());
        }
        let (name, permit) = (name.to_owned(), PARSERS.acquire().await);
        let parsed = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            self.parse(&name)
        });
        parsed.await.map_err(|error| ApiError::unavailable(format!("reading the stack file was aborted: {error}")))
    }

    fn parse(self, name: &str) -> Result<Parsed, Vec<Note>> {
        let notes = |errors: Vec<ComposeError>| errors.into_iter().map(|error| error.0).collect::<Vec<_>>();
        let source = |name: &str, text| [SourceFile { name: name.to_owned(), text }];
        let variables =
            compose::variables_in(self.dialect, &source(ENV_FILE, self.env_file), &self.variables).map_err(notes)?;
        let text = swarm_core::Sensitive::new(self.file.clone());
        let file = PastedFile { text, variables: variables.environment.keys().cloned().collect(), revision: 0 };
        let loaded =
            compose::load(Some(name), &source(FILE, self.file), &variables.environment, &NoFiles(self.dialect));
        let mut loaded = loaded.map_err(notes)?;
        loaded.warnings.splice(..0, variables.warnings);
        let built = loaded.stack.services.iter().filter(|service| service.build.is_some());
        let why =
            "a pasted stack file cannot build images; name an image instead, or use \"swarm stack deploy --build\"";
        let errors: Vec<_> =
            built.map(|service| about(&loaded, "services", &service.spec.name, "build", why)).collect();
        if !errors.is_empty() {
            return Err(errors);
        }
        if self.dialect == Dialect::Compose {
            let warnings = defaults::complete(&mut loaded.stack).map_err(|error| vec![unplaced(error)])?;
            loaded.warnings.extend(warnings);
        }
        let mut request = stack_request(&loaded.stack).map_err(|error| vec![unplaced(error.to_string())])?;
        request["Prune"] = self.prune.into();
        if self.dialect == Dialect::Compose {
            request["Source"] = json!(loaded.stack.source_report());
        }
        Ok(Parsed { loaded, request, file, keep: self.keep })
    }
}

struct Parsed {
    loaded: Loaded,
    /// The body for `POST /stacks/{name}/deploy`.
    request: Value,
    file: PastedFile,
    keep: bool,
}

/// Pins the services of `request` to `images`, which are as a ticket lists them.
fn pin(request: &mut Value, images: &[Value]) {
    fn text(value: &Value) -> &str {
        value.as_str().unwrap_or_default()
    }
    let by_service: BTreeMap<&str, &Value> = images.iter().map(|image| (text(&image["Service"]), image)).collect();
    for spec in request["Services"].as_array_mut().into_iter().flatten() {
        let Some(found) = by_service.get(text(&spec["Name"])) else { continue };
        let platforms = found["Platforms"].as_array().into_iter().flatten();
        let platforms: Vec<_> = platforms.filter_map(|platform| text(platform).split_once('/')).collect();
        let image = text(&spec["TaskTemplate"]["ContainerSpec"]["Image"]);
        Pinned::new(image, text(&found["Digest"]), &platforms).put_in_stack(spec);
    }
}

/// Detects changes between a plan and its use. It authorizes nothing: the caller could deploy without a plan.
#[derive(Clone)]
struct Fingerprint(DefaultHasher);

impl Fingerprint {
    fn of(request: &Value) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(request.to_string().as_bytes());
        Self(hasher)
    }

    fn with(&self, deployment: &Deployment) -> String {
        let mut hasher = self.0.clone();
        hasher.write(serde_json::json!(write_revision(deployment.before())).to_string().as_bytes());
        hasher.write(deployment.kept_file().map_or("", |file| file.text.expose()).as_bytes());
        format!("{:016x}", hasher.finish())
    }
}

/// `GET /stacks/{name}/file`, or with `revision` that of an earlier one. It needs write access, because a file may have passwords.
pub async fn kept(call: Call, name: &str) -> Outcome {
    if !call.scope.has(Some(name)) {
        return Err(call.scope.outside(&format!("stack {name}")).into());
    }
    let view = call.view().await?;
    let present = Deployment::begin(&view, name, None, call.ports.cluster.now())?;
    let services = &present.before().services;
    let is_compose = services.is_empty() || services.iter().any(|spec| spec.compose.is_some());
    let file = match call.query.text("revision") {
        "" => present.kept_file(),
        text => {
            let file =
                view.stack_by_name(name).zip(text.parse().ok()).and_then(|(stack, number)| stack.file_of(number));
            Some(
                file.ok_or_else(|| ApiError::not_found(format!("stack {name} has no stored file of revision {text}")))?,
            )
        }
    };
    ok(json!(StoredFile {
        dialect: if is_compose { "compose" } else { "stack" },
        can_keep: true,
        file: file.map(|file| file.text.expose().clone()),
        variables: file.map(|file| file.variables.clone()),
        changed: file.map(|file| present.kept_file() != Some(file) || !present.is_as_pasted()),
    }))
}

pub async fn plan(mut call: Call, name: &str) -> Outcome {
    let mut body = Object::root(call.value_within(BODY_BYTES_MAX).await?)?;
    let input = Input::read(&mut body)?;
    body.finish()?;
    let (resolve, prunes, known) = (input.resolve, input.prune, call.view().await?);
    let Parsed { loaded, mut request, file, keep } = match input.load(&call, name).await? {
        Ok(parsed) => parsed,
        Err(errors) => return ok(json!(with_notes(&errors, &[]))),
    };
    let mut warnings = loaded.warnings.clone();
    let images = look_up(&call, &known, &loaded, resolve, &mut warnings).await;
    pin(&mut request, &images);
    let view = call.view().await?;
    let planned = async {
        let begin = || {
            let mut deployment = Deployment::begin(&view, name, None, call.ports.cluster.now())?;
            deployment.paste(&file, keep)?;
            deployment.attribute(&call.audit.caller(), "").map(|()| deployment)
        };
        let fingerprint = Fingerprint::of(&request).with(&begin()?);
        let wish = Wish::read(Object::root(request)?)?;
        warnings.extend(wish.networks.iter().filter_map(|network| unchanged_network(&view, &loaded, network)));
        let decide: &Decide = &|deployment, pins, id| wish.decide(deployment, pins, id);
        let (deployed, more, of_policy) = decide_and_admit(&call, &view, begin, &wish.terms(name), decide).await?;
        // Of several transactions, the later ones can only be checked once the first is written.
        if let Some(txn) = deployed.txns.first().filter(|_| call.scope.stacks().is_some()) {
            swarm_core::access::check(&call.unscoped.cluster.read().await?, &call.scope, txn)?;
        }
        // Only now, because a warning about a volume that the token may not use would name another stack's service.
        let located = |warning: Warning| warning.code.at(locate(&loaded, warning.to_string()));
        warnings.extend(more.into_iter().chain(of_policy).map(located));
        let mut report = dry_run::report(&call, &view, &deployed.txns).await?;
        // A stack token's view lacks the nodes' reports of its volumes.
        let whole = call.unscoped.cluster.read().await?;
        warnings.extend(summary::add(&mut report, &whole, &loaded.stack, prunes, call.ports.cluster.now())?);
        Ok::<_, ApiError>((report, fingerprint))
    };
    match planned.await {
        Ok((plan, fingerprint)) => {
            let ticket = json!({ "Fingerprint": fingerprint, "Images": images });
            let stored = view.stack_by_name(name).and_then(|stack| stack.pasted.as_ref());
            let replaces = stored.filter(|stored| !keep || stored.text != file.text).map(|it| it.text.expose().clone());
            ok(json!(FilePlan { plan: Some(plan), ticket: Some(ticket), replaces, ..with_notes(&[], &warnings) }))
        }
        Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE || !error.hazards.is_empty() => Err(error),
        Err(error) => ok(json!(with_notes(&[locate(&loaded, error.message)], &warnings))),
    }
}

pub async fn apply(mut call: Call, name: &str) -> Outcome {
    let mut body = Object::root(call.value_within(BODY_BYTES_MAX).await?)?;
    let (input, author, ticket) = (Input::read(&mut body)?, body.string("Author")?, body.take("Ticket")?);
    body.finish()?;
    let Some((planned, images)) = ticket["Fingerprint"].as_str().zip(ticket["Images"].as_array()) else {
        return Err(ApiError::bad(format!("Ticket: the one from POST /stacks/{name}/plan is required")));
    };
    let invalid = |errors: Vec<Note>| ApiError::bad(errors.iter().map(Note::to_string).collect::<Vec<_>>().join("\n"));
    let Parsed { loaded, mut request, file, keep } = input.load(&call, name).await?.map_err(invalid)?;
    pin(&mut request, images);
    let fingerprint = Fingerprint::of(&request);
    let wish = Wish { author, ..Wish::read(Object::root(request)?)? };
    let written =
        write(&call, name, &Terms { project: wish.project(name), ..Terms::default() }, &|mut deployment, pins, id| {
            if fingerprint.with(&deployment) != planned {
                let message =
                    format!("stack {name}, the file or its variables have changed since the plan; plan again");
                return Err(ApiError::new(StatusCode::CONFLICT, message));
            }
            deployment.paste(&file, keep)?;
            wish.decide(deployment, pins, id)
        })
        .await;
    written.map_err(|error| match loaded.places.explain(&error.message) {
        Some(message) => ApiError { message, ..error },
        None => error,
    })
}

/// The digest and platforms of each service's image. An image that cannot be resolved gets a warning.
async fn look_up(
    call: &Call,
    view: &View,
    loaded: &Loaded,
    resolve: Resolve,
    warnings: &mut Vec<Warning>,
) -> Vec<Value> {
    let mut wanted = Vec::new();
    for spec in loaded.stack.services.iter().map(|service| &service.spec) {
        let image = &spec.task.container.image;
        let is_same = view.service_by_name(&spec.name).is_some_and(|old| old.spec.has_image_name(image));
        let is_wanted = match spec.compose.as_ref().map(|_| spec.task.container.pull_policy) {
            Some(_) if swarm_core::image::resolve(view, image).is_some() => true,
            Some(PullPolicy::Always) => true,
            Some(PullPolicy::Never) => false,
            Some(PullPolicy::Missing) | None => resolve == Resolve::Always || !is_same,
        };
        if is_wanted && resolve != Resolve::Never {
            wanted.push((&spec.name, image));
        }
    }
    let names: BTreeSet<String> = wanted.iter().map(|(_, image)| (*image).clone()).collect();
    let lookups = stream::iter(names).map(|image| async move {
        let found =
            match stored_login(view, loaded, &image).filter(|_| swarm_core::image::resolve(view, &image).is_none()) {
                Some(login) => call.ports.local.distribution(&image, Some(login)).await.ok(),
                None => None,
            };
        // The login may have expired, and the image may be public.
        let found = match found {
            Some(info) => Ok(info),
            None => images::resolve(call, &image).await,
        };
        (image, found)
    });
    let lookups = lookups.buffer_unordered(CONCURRENT_LOOKUPS).take_until(tokio::time::sleep(RESOLVE_TIMEOUT));
    let found: BTreeMap<_, _> = lookups.collect().await;
    let mut images = Vec::new();
    for (service, image) in wanted {
        let why = match found.get(image) {
            Some(Ok(info)) => {
                let platforms: Vec<_> =
                    info.platforms.iter().map(|(os, machine, _)| format!("{os}/{machine}")).collect();
                images.push(json!({ "Service": service, "Digest": info.digest, "Platforms": platforms }));
                continue;
            }
            Some(Err(error)) => error.message.as_str(),
            None => "the lookup timed out",
        };
        let message = format!("cannot pin {image} to a digest, so nodes may run different versions of it: {why}");
        warnings.push(WarningCode::ImageAvailability.at(about(loaded, "services", service, "image", &message)));
    }
    images
}

/// A browser has no login to send, so a service's own is used for its repository.
fn stored_login(view: &View, loaded: &Loaded, image: &str) -> Option<RegistryAuth> {
    let deployed = loaded.stack.services.iter().filter_map(|service| view.service_by_name(&service.spec.name));
    let mut same =
        deployed.map(|old| &old.spec.task.container).filter(|old| repository(&old.image) == repository(image));
    same.find_map(|old| registry::parse(old.pull_auth.as_ref()?))
}

/// A deploy changes only the policy of a network that exists.
fn unchanged_network(view: &View, loaded: &Loaded, wanted: &NetworkSpec) -> Option<Warning> {
    let old = &view.network_by_name(&wanted.name)?.spec;
    let why = "the network exists with other settings and is left unchanged; remove it first to recreate it";
    let differs = *old != NetworkSpec { policy: old.policy.clone(), ..wanted.clone() };
    differs.then(|| WarningCode::LeftUnchanged.at(about(loaded, "networks", &wanted.name, "", why)))
}

fn unplaced(message: String) -> Note {
    Note { message, ..Note::default() }
}

fn locate(loaded: &Loaded, message: String) -> Note {
    // A service's position in the request means nothing to the author of the file.
    let parts = message.split_once(": Services[").and_then(|(what, rest)| Some((what, rest.split_once("].")?.1)));
    let short = parts.map(|(what, field)| format!("{what}: {field}"));
    loaded.places.note(short.as_ref().unwrap_or(&message)).unwrap_or_else(|| unplaced(message))
}

fn about(loaded: &Loaded, section: &str, name: &str, key: &str, message: &str) -> Note {
    loaded
        .places
        .about(section, name, key, message.to_owned())
        .unwrap_or_else(|| unplaced(format!("{name}: {message}")))
}

fn with_notes(errors: &[Note], warnings: &[Warning]) -> FilePlan {
    let write = |note: &Note, code: Option<&'static str>| FileNote {
        file: note.file.clone(),
        line: Some(note.line).filter(|line| *line > 0),
        column: Some(note.column).filter(|column| *column > 0),
        path: note.path.clone(),
        message: note.message.clone(),
        code,
    };
    FilePlan {
        errors: errors.iter().map(|note| write(note, None)).collect(),
        warnings: warnings.iter().map(|warning| write(&warning.note, Some(warning.code.name()))).collect(),
        plan: None,
        ticket: None,
        replaces: None,
    }
}
