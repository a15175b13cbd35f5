//! `POST /commit`: an image made of a container, on the node where that is.

use super::find;
use crate::backend::CommitRequest;
use crate::handlers::images;
use crate::json::Fields;
use crate::peer;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, created};

pub async fn commit(mut call: Call) -> Outcome {
    let container = call.query.text("container").to_owned();
    if container.is_empty() {
        return Err(ApiError::bad("container: is required"));
    }
    if let Some(there) = peer::locate(&call, &container).await? {
        // An image is of the host that has it: made elsewhere it would be missed here.
        let words = format!("container {container} is on node {}: commit it there, then push the image", there.name);
        return Err(ApiError::bad(words));
    }
    let config = call.value().await?;
    let container = find(&call, &container).await?;
    let repo = call.query.text("repo");
    let request = CommitRequest {
        reference: if repo.is_empty() { String::new() } else { images::reference(repo, call.query.text("tag")) },
        changes: call.query.all("changes").iter().flat_map(|text| text.lines()).map(str::to_owned).collect(),
        message: call.query.text("comment").to_owned(),
        author: call.query.text("author").to_owned(),
        config,
        pause: call.query.flag_or("pause", true),
    };
    let id = call.ports.local.commit(&container.id, request).await?;
    created(Fields::new().set("Id", id))
}
