//! Names of objects, as the daemon knows them at this moment.

use super::Candidate;
use crate::Context;
use crate::client::{Client, Query};
use crate::error::Result;
use crate::json::{list, text, texts};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Config,
    Container,
    /// `CONTAINER:`, before a path.
    ContainerPath,
    Image,
    Network,
    Node,
    Route,
    RouteHost,
    Secret,
    Service,
    Stack,
    Task,
    Volume,
}

impl Kind {
    /// By the name of a value, such as `SERVICE`; what is only a `NAME` is of the command's group.
    pub fn named(name: &str, path: &[&str]) -> Vec<Self> {
        let kind = match name {
            "CONFIG" => Self::Config,
            "CONTAINER" => Self::Container,
            "FROM" | "TO" => Self::ContainerPath,
            "NETWORK" => Self::Network,
            "NODE" => Self::Node,
            "ROUTE" => Self::Route,
            "HOST" if path.first() == Some(&"route") => Self::RouteHost,
            "SECRET" => Self::Secret,
            "SERVICE" => Self::Service,
            "STACK" => Self::Stack,
            "TASK" => Self::Task,
            "VOLUME" => Self::Volume,
            "NAME" => return Self::of_group(path),
            _ => return Vec::new(),
        };
        vec![kind]
    }

    fn of_group(path: &[&str]) -> Vec<Self> {
        let kind = match path {
            ["config", ..] => Self::Config,
            ["container", ..] => Self::Container,
            ["image", ..] => Self::Image,
            ["network", ..] => Self::Network,
            ["node", ..] => Self::Node,
            ["secret", ..] => Self::Secret,
            ["service", ..] => Self::Service,
            ["task", ..] => Self::Task,
            ["volume", ..] => Self::Volume,
            ["inspect"] => return vec![Self::Container, Self::Service, Self::Node, Self::Network],
            [..] => return Vec::new(),
        };
        vec![kind]
    }

    async fn ask(self, client: &Client) -> Result<Vec<Candidate>> {
        let list_of = async |path: &str, query: Query<'_>| client.list(path, query).await;
        let named = |objects: Vec<Value>, name: &str, meaning: &str| {
            let one = |object: &Value| (text(object, name).to_owned(), text(object, meaning).to_owned());
            objects.iter().map(one).collect()
        };
        Ok(match self {
            Self::Config => named(list_of("/configs", &[]).await?, "/Spec/Name", ""),
            Self::Secret => named(list_of("/secrets", &[]).await?, "/Spec/Name", ""),
            Self::Network => named(list_of("/networks", &[]).await?, "/Name", "/Driver"),
            Self::Node => named(list_of("/nodes", &[]).await?, "/Description/Hostname", "/Spec/Role"),
            Self::Service => {
                named(list_of("/services", &[]).await?, "/Spec/Name", "/Spec/TaskTemplate/ContainerSpec/Image")
            }
            Self::Route => {
                let one =
                    |route: &Value| (crate::commands::service::routes::name(route), text(route, "/Service").to_owned());
                list(&client.get("/routes").await?, "/Routes").iter().map(one).collect()
            }
            Self::RouteHost => named(list(&client.get("/routes").await?, "/Routes").to_vec(), "/Host", "/Service"),
            Self::Task => named(list_of("/tasks", &[]).await?, "/ID", "/Status/State"),
            Self::Volume => named(list(&client.get("/volumes").await?, "/Volumes").to_vec(), "/Name", "/Driver"),
            Self::Container | Self::ContainerPath => {
                let found: Vec<Candidate> =
                    named(list_of("/containers/json", &[("all", Some("1"))]).await?, "/Names/0", "/Image");
                let colon = if self == Self::ContainerPath { ":" } else { "" };
                let one = |(name, image): Candidate| (format!("{}{colon}", name.trim_start_matches('/')), image);
                found.into_iter().map(one).collect()
            }
            Self::Image => {
                let images = list_of("/images/json", &[]).await?;
                let tags = images.iter().flat_map(|image| texts(image, "/RepoTags"));
                tags.map(|tag| (crate::commands::common::familiar(&tag).to_owned(), String::new())).collect()
            }
            Self::Stack => {
                let services = list_of("/services", &[]).await?;
                named(services, "/Spec/Labels/com.docker.stack.namespace", "")
            }
        })
    }
}

/// All names of these kinds, in order. Those that the daemon does not tell are left out.
pub async fn ask(context: &Context, kinds: &[Kind]) -> Vec<Candidate> {
    let Ok(client) = context.client().await else { return Vec::new() };
    let mut out = Vec::new();
    for kind in kinds {
        out.extend(kind.ask(&client).await.unwrap_or_default());
    }
    out.retain(|(name, _)| !name.is_empty());
    out.sort_by(|(a, _), (b, _)| crate::commands::common::natural(a, b));
    out.dedup_by(|(a, _), (b, _)| a == b);
    out
}
