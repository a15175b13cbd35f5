//! Packs a mounted path that is uploaded, and checks that the result is complete.

use super::super::attributes::Style;
use super::super::bundle::Bundle;
use super::super::checkout::{Checkout, Exceptions, Filter, Found, is_journal, is_or_holds_database};
use super::super::deployed::Deployed;
use super::super::warnings::abridged;
use super::Source;
use crate::error::Result;
use crate::units::human_size;
use compose::LocalMount;
use sha2::{Digest as _, Sha256};
use std::path::PathBuf;
use swarm_model::warning::{Warning, WarningCode};

pub(super) struct Packing<'a> {
    pub checkout: &'a Checkout,
    pub source: &'a Source<'a>,
    pub stack: &'a str,
    pub exceptions: Exceptions<'a>,
}

impl Packing<'_> {
    /// If an earlier release made the deployed `image` from the same content, that is the bundle, because a new digest
    /// would restart the services.
    pub fn bundle(
        &self,
        image: Option<&str>,
        deployed: &Deployed,
        warnings: &mut Vec<Warning>,
    ) -> Result<(Bundle, Style)> {
        let layers = image.and_then(|image| deployed.layers.get(image)).map_or(&[][..], Vec::as_slice);
        let bundle = self.pack(Style::Current, false)?.or_deployed(image.unwrap_or_default(), layers);
        let Some(image) = image.filter(|image| *image != bundle.reference()) else {
            return Ok((bundle, Style::Current));
        };
        let with_journals = bundle.contents.lacks_journals.then_some(Style::Current);
        let unrecorded = [Style::OnDisk, Style::GroupWritable].into_iter().filter(|_| self.source.record.is_none());
        for style in with_journals.into_iter().chain(unrecorded) {
            // With its journals it may exceed a limit, and then it is not what was uploaded.
            let Some(same) = self
                .pack(style, true)
                .ok()
                .map(|old| old.or_deployed(image, &[]))
                .filter(|old| old.reference() == image)
            else {
                continue;
            };
            if style != Style::Current && bundle.contents.has_owners {
                let LocalMount { place, name, .. } = self.source.first;
                warnings.push(WarningCode::FileKept.with(format!(
                    "{place}: {name} was uploaded without its owners; to apply them, change a file in it"
                )));
            }
            return Ok((same, style));
        }
        match layers.first() {
            Some(base) => Ok((bundle.or_changes_to(base, self.stack)?, Style::Current)),
            None => Ok((bundle, Style::Current)),
        }
    }

    fn pack(&self, style: Style, with_journals: bool) -> Result<Bundle> {
        let source = self.source;
        let repository = self.stack.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), " ");
        let repository: Vec<&str> = repository.split_whitespace().chain(["files"]).collect();
        // Two stacks may have one repository, so the tag tells both the stack and the path.
        let tag = hex::encode(&Sha256::digest(&source.files_volume)[..6]);
        let filter = match source.first.choice {
            None if source.is_partly_tracked => Filter::Tracked,
            None if source.found != Found::Ignored => Filter::NotIgnored,
            None | Some(_) => Filter::All,
        };
        let exceptions = Exceptions { with_journals, ..self.exceptions.clone() };
        let image = format!("{}:{tag}", repository.join("-"));
        let remedy =
            "copy large files into the image, have git ignore what is not needed, or add \"x-mounts: {PATH: volume}\"";
        let packed = self.checkout.pack(&source.path, image, filter, &exceptions, style);
        packed.map_err(|error| source.error(&format!("cannot be uploaded: {error}"), remedy))
    }
}

/// Fails if a database would arrive without the transactions that are still in its log.
pub(super) fn check_databases(source: &Source<'_>, bundle: &Bundle) -> Result<()> {
    let Some(database) = bundle.contents.open_databases.first() else { return Ok(()) };
    Err(source.error(
        &format!("has the database {}, whose latest changes are only in its journal", database.display()),
        "close the program that uses it, or open and close it once after a crash; to leave it out, have git ignore it",
    ))
}

/// Fails if a database on the server itself is left out of a new upload, so that the service would start without it.
pub(super) fn check_left_out(source: &Source<'_>, bundle: &Bundle) -> Result<()> {
    let has_database = |name: &&String| is_or_holds_database(&source.path.join(name));
    let Some(name) = bundle.contents.missed.iter().find(has_database) else { return Ok(()) };
    Err(source.error(
        &format!("has a database in {name} on this server, which is not uploaded, so the service would start without it"),
        "to keep the data, move the Docker project in with --from, or stop what uses it and add \"x-mounts: {PATH: files}\"; \
         to start empty, move it away",
    ))
}

/// The bundle's files that git ignores. Fails if the deployed version has one that this checkout lacks, as a fresh
/// clone does.
pub(super) fn ignored_files(source: &Source<'_>, bundle: &Bundle, deployed: &Deployed) -> Result<Vec<String>> {
    let prefix = format!("{}/", source.first.name);
    let is_needed = |path: PathBuf| !path.exists() && !is_journal(&path).unwrap_or(false);
    let is_lacking = |name: &String| name.strip_prefix(&prefix).is_some_and(|rest| is_needed(source.path.join(rest)));
    if let Some(name) = deployed.ignored_files().find(is_lacking) {
        let problem = format!("lacks {name}, which git ignores and the deployed version has");
        return Err(source.error(&problem, "copy that file here; to deploy without its content, create it empty"));
    }
    Ok(bundle.contents.ignored.iter().map(|name| format!("{prefix}{name}")).collect())
}

pub(super) fn describe(bundle: &Bundle, volume: Option<&String>) -> String {
    let (contents, left_out) = (&bundle.contents, &bundle.contents.left_out);
    let (size, plural) = (human_size(contents.bytes.cast_signed(), 3), if contents.files == 1 { "" } else { "s" });
    let mut text = format!("{} uploaded file{plural} ({size})", contents.files);
    text.extend(volume.map(|volume| format!(", with writes kept in volume {volume}")));
    text.extend((!left_out.is_empty()).then(|| format!("; left out: {}", abridged(left_out))));
    text
}
