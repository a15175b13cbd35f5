//! `/configs`.

use crate::handlers::services;
use crate::json::{Fields, read_content, write_config};
use crate::server::compat::{Answer, Request};
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, created, empty, ok};
use axum::http::StatusCode;
use swarm_core::model::ConfigSpec;
use swarm_core::{ConfigId, control};

const FILTERS: [&str; 4] = ["id", "label", "name", "names"];

pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    let view = call.view().await?;
    let found = view.configs().filter(|config| {
        filters.any("id", |id| config.id.to_string().starts_with(id))
            && filters.any("name", |name| config.spec.name.starts_with(name))
            && filters.any("names", |name| config.spec.name == name)
            && filters.labels("label", &config.spec.labels)
    });
    ok(found.map(|config| call.write(Answer::Content, write_config(config))).collect::<Vec<_>>())
}

pub async fn create(mut call: Call) -> Outcome {
    let content = read_content(call.fitting(Request::Content).await?)?;
    let view = call.view().await?;
    let id = ConfigId(call.ports.cluster.random());
    let data = content.data.unwrap_or_default();
    let templated = content.templated.unwrap_or(false);
    let spec = ConfigSpec { name: content.name, labels: content.labels, data, templated };
    let txn = control::create_config(&view, spec, id, call.ports.cluster.now())?;
    call.submit(txn).await?;
    created(Fields::new().set("ID", id.to_string()))
}

pub async fn inspect(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let config = lookup::config(&view, name)?;
    let config = match call.query.text("contentVersion") {
        "" => config.clone(),
        text => {
            let version =
                text.parse().map_err(|_| ApiError::bad(format!("contentVersion: \"{text}\" is not a number")))?;
            let gone = || ApiError::not_found(format!("config {name} has no content version {version}"));
            config.at(version).ok_or_else(gone)?
        }
    };
    ok(call.write(Answer::Content, write_config(&config)))
}

pub async fn update(mut call: Call, name: &str) -> Outcome {
    let version = call.query.version()?;
    let content = read_content(call.fitting(Request::Content).await?)?;
    let view = call.view().await?;
    let id = lookup::config(&view, name)?.id;
    let txn = control::update_config(&view, id, version, content.wish(), call.ports.cluster.now())?;
    call.submit(txn).await?;
    empty(StatusCode::OK)
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    services::submit_or_dry_run(&call, StatusCode::NO_CONTENT, |view, now| {
        let id = lookup::config(view, name)?.id;
        Ok(control::remove_config(view, id, now)?)
    })
    .await
}
