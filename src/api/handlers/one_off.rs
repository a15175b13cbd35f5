//! `POST /services/{name}/one-off`: creates a job that runs one command for a service.
//!
//! The client attaches to the job's container, starts it with `POST /services/{job}/run`, and removes the job afterwards.

use crate::handlers::{gate, image_policy};
use crate::json::{Fields, Object, read_service_spec};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, created};
use swarm_core::ServiceId;
use swarm_core::control::{self, OneOffRequest};
use swarm_core::model::{Service, stack_of};
use swarm_core::store::View;

fn read(mut body: Object, view: &View) -> Result<OneOffRequest, ApiError> {
    let debug = |mut debug: Object| -> Result<_, ApiError> {
        let read = (debug.string("Image")?, lookup::task(view, &debug.string("Task")?)?.id);
        debug.finish().map(|()| read)
    };
    let request = OneOffRequest {
        args: body.exec_strings("Cmd")?,
        entrypoint: Some(body.exec_strings("Entrypoint")?).filter(|words| !words.is_empty()),
        env: body.exec_strings("Env")?,
        user: body.string("User")?,
        dir: body.string("WorkingDir")?,
        tty: body.bool("Tty")?,
        stdin: body.bool("OpenStdin")?,
        own_volumes: false,
        debug: body.object("Debug")?.map(debug).transpose()?,
    };
    body.finish().map(|()| request)
}

pub async fn create(mut call: Call, name: &str) -> Outcome {
    if super::dry_run::is_wanted(&call) {
        return Err(ApiError::bad("dryRun is not supported for a one-off task"));
    }
    let (mut body, view) = (call.object().await?, call.view().await?);
    let (id, now) = (ServiceId(call.ports.cluster.random()), call.ports.cluster.now());
    let given = body.object("Spec")?.map(|spec| read_service_spec(spec, &view)).transpose()?;
    let request = OneOffRequest { own_volumes: given.is_some(), ..read(body, &view)? };
    let service = match given {
        None => Service::clone(lookup::service(&view, name)?),
        Some(read) if read.spec.name != name => return Err(ApiError::bad("Spec.Name: must be the name in the path")),
        Some(read) if !call.scope.has(stack_of(&read.spec.labels)) => {
            return Err(call.scope.outside(&format!("service {name}")).into());
        }
        Some(read) => control::as_if_deployed(&call.unscoped.cluster.read().await?, read.spec, id)?,
    };
    let mut spec = control::one_off_spec(&view, &service, request, id)?;
    if let Some(auth) = call.registry_auth() {
        spec.task.container.pull_auth = Some(auth);
    }
    let decide = |spec| control::create_one_off(&view, spec, id, now);
    let warnings = image_policy::admit_spec(&call, &view, &mut spec, decide).await?;
    let response = Fields::new().set("ID", id.to_string()).set("Name", spec.name.clone());
    let txn = decide(spec)?;
    gate::pass(&call, &view, std::slice::from_ref(&txn), Default::default()).await?;
    call.submit(txn).await?;
    created(response.filled_warnings(&warnings))
}
