//! Checks that the compose files in the manual's code blocks load without an error or a warning.

use super::sources;
use crate::{Dialect, Files, load};

/// What the examples refer to without declaring it.
const PROJECT: &str = "
services:
  web: {image: web, x-routes: [{host: example.com, port: 80}]}
  worker: {image: worker}
  migrate: {image: migrate, restart: 'no'}
  db: {image: db, healthcheck: {test: 'true'}}
secrets:
  db_password: {file: db_password.txt}
volumes:
  data:
";

/// A checkout that has every file.
struct Checkout;

impl Files for Checkout {
    fn directory(&self) -> &str {
        "/project"
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        let text = if path.ends_with("htpasswd") { "user:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/" } else { "NAME=value" };
        Ok(text.into())
    }

    fn dialect(&self) -> Dialect {
        Dialect::Compose
    }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the pages are read")]
fn every_compose_file_in_the_manual_loads() {
    let variables = ["API_KEY", "COMMIT", "NPM_TOKEN"].map(|name| (name.to_owned(), "value".to_owned())).into();
    let pages = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs")).expect("the manual");
    let pages = pages.map(|entry| entry.expect("an entry").path());
    let (mut count, mut messages) = (0, Vec::new());
    for page in pages.filter(|path| path.extension().is_some_and(|it| it == "md")) {
        let text = std::fs::read_to_string(&page).expect("a page");
        let blocks = text.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
        for block in
            blocks.filter(|it| ["services:", "volumes:", "secrets:", "x-"].iter().any(|key| it.starts_with(key)))
        {
            count += 1;
            let found: Vec<String> = match load(Some("shop"), &sources(&[PROJECT, block]), &variables, &Checkout) {
                Ok(loaded) => loaded.warnings.iter().map(ToString::to_string).collect(),
                Err(errors) => errors.iter().map(ToString::to_string).collect(),
            };
            messages.extend(found.iter().map(|message| format!("{}: {message}", page.display())));
        }
    }
    assert!(count > 40, "only {count} files were found");
    assert!(messages.is_empty(), "{}", messages.join("\n"));
}
