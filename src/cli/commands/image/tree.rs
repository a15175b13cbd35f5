//! `swarm image ls --tree`: images with the platforms they are here for.

use super::list::{LsArgs, NONE};
use super::name_and_tag;
use crate::client::Client;
use crate::client::filter;
use crate::commands::common::familiar;
use crate::error::{CliError, Result};
use crate::json::{int, list, text, texts};
use crate::output::table::{align, write_out};
use crate::units::{human_size, short_id};
use serde_json::Value;

const HEADERS: &str = "IMAGE\tID\tDISK USAGE\tCONTENT SIZE\tIN USE";

pub async fn run(client: &Client, args: &LsArgs) -> Result<()> {
    let own: Vec<(&str, &str)> = args.name.iter().map(|name| ("reference", name.as_str())).collect();
    let filters = filter::with(&args.list.filters, &own)?;
    let query = [("filters", filters.as_deref()), ("all", args.all.then_some("1")), ("manifests", Some("1"))];
    let mut images = client.list("/images/json", &query).await?;
    images.sort_by_key(|image| std::cmp::Reverse(int(image, "/Created")));
    write_out(&tree(&images, args.all));
    Ok(())
}

/// What a tree has no place for, by docker's words.
pub fn check(args: &LsArgs) -> Result<()> {
    let refused = [
        ("no-trunc", args.no_trunc),
        ("quiet", args.list.quiet),
        ("digests", args.digests),
        ("format", args.list.format.as_ref().is_some_and(|format| !format.is_empty())),
    ];
    match refused.iter().find(|(_, given)| *given) {
        Some((flag, _)) => Err(CliError::usage(format!("--{flag} is not yet supported with --tree"))),
        None => Ok(()),
    }
}

/// Several names of one image stand above each other; one without a name is shown with `all` alone.
fn tree(images: &[Value], all: bool) -> String {
    let mut lines = vec![HEADERS.to_owned()];
    for image in images {
        let mut names: Vec<String> = texts(image, "/RepoTags").iter().map(|name| familiar(name).to_owned()).collect();
        names.retain(|name| name_and_tag(name).0 != NONE);
        if names.is_empty() && !all {
            continue;
        }
        names.sort();
        let last = names.pop().unwrap_or_else(|| "<untagged>".to_owned());
        lines.extend(names);
        let manifests: Vec<&Value> =
            list(image, "/Manifests").iter().filter(|manifest| text(manifest, "/Kind") == "image").collect();
        let content = manifests.iter().map(|manifest| int(manifest, "/Size/Content")).sum();
        let (id, size) = (text(image, "/Id"), int(image, "/Size"));
        lines.push(row(&last, id, (size, content), int(image, "/Containers") > 0));
        for (at, manifest) in manifests.iter().enumerate() {
            let branch = if at + 1 == manifests.len() { "└─" } else { "├─" };
            let part = |name: &str| text(manifest, &format!("/ImageData/Platform/{name}"));
            let parts = [part("os"), part("architecture"), part("variant")];
            let platform = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
            let sizes = (int(manifest, "/Size/Total"), int(manifest, "/Size/Content"));
            let used = !list(manifest, "/ImageData/Containers").is_empty();
            lines.push(row(&format!("{branch} {platform}"), text(manifest, "/ID"), sizes, used));
        }
    }
    align(&lines)
}

fn row(name: &str, id: &str, (disk, content): (i64, i64), used: bool) -> String {
    let (id, disk, content) = (short_id(id), human_size(disk, 3), human_size(content, 3));
    format!("{name}\t{id}\t{disk}\t{content}\t{}", if used { "U" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn platforms_stand_below_their_image() {
        let manifest = |architecture: &str, users: Value| {
            json!({ "ID": "sha256:0123456789abcdef", "Kind": "image", "Size": { "Content": 3_000_000, "Total": 11_000_000 },
                "ImageData": { "Platform": { "os": "linux", "architecture": architecture }, "Containers": users } })
        };
        let images = [
            json!({ "Id": "sha256:fedcba9876543210", "RepoTags": ["web:1", "host:5000/web:2"], "Size": 8_000_000,
                "Containers": 1, "Manifests": [manifest("amd64", json!(["c"])), manifest("arm64", json!([]))] }),
            json!({ "Id": "sha256:1111111111111111", "RepoTags": [], "Size": 1, "Manifests": [] }),
        ];
        let expected = "\
IMAGE             ID             DISK USAGE   CONTENT SIZE   IN USE
host:5000/web:2
web:1             fedcba987654   8MB          6MB            U
├─ linux/amd64    0123456789ab   11MB         3MB            U
└─ linux/arm64    0123456789ab   11MB         3MB            \n";
        assert_eq!(tree(&images, false), expected);
        assert!(tree(&images, true).contains("\n<untagged> "));
    }
}
