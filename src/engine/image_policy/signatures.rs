//! Collects the signatures of an image and verifies them.

use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use runtime::image::{Digest, FoundSignatures, Image, ImageError, ImageStore, Reference, RegistryAuth};
use std::time::Duration;
use swarm_core::image_policy::{Finding, Signature, examine, plain_text};
use swarm_core::model::{ImageRule, ImageRuleMode, SigningKey};
use tokio::sync::Mutex;
use tokio::time::timeout;

/// For all requests about one image.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// A rule that only warns delays a container for less.
const WARN_TIMEOUT: Duration = Duration::from_secs(5);
/// Names of one image under which registries are asked.
const NAMES_MAX: usize = 8;

fn verify(key: &SigningKey, message: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key.point()).verify(message, signature).is_ok()
}

fn check(digest: &Digest, signatures: &[Signature], rule: &ImageRule) -> Finding {
    examine(digest.as_str(), signatures, &rule.keys, verify)
}

fn is_signed(finding: &Finding) -> bool {
    matches!(finding, Finding::Signed { .. })
}

fn unknown(error: &ImageError) -> Finding {
    let hint = match error {
        ImageError::Unauthorized { .. } => {
            "; pass --with-registry-auth for a service, and pull the image again for a standalone container"
        }
        _ => "",
    };
    Finding::Unknown { reason: plain_text(&error.one_line()) + hint }
}

fn conclude(digest: &Digest, found: &FoundSignatures, rule: &ImageRule) -> Finding {
    match (check(digest, &found.signatures, rule), &found.error) {
        (finding, Some(error)) if !is_signed(&finding) => unknown(error),
        (finding, _) => finding,
    }
}

async fn within_limit(rule: &ImageRule, lookup: impl Future<Output = Finding>) -> Finding {
    let limit = if rule.mode == ImageRuleMode::Warn { WARN_TIMEOUT } else { LOOKUP_TIMEOUT };
    let late = |_| Finding::Unknown { reason: format!("the registry did not respond within {limit:?}") };
    timeout(limit, lookup).await.unwrap_or_else(late)
}

/// What the registry has for `pinned`, an image with a digest. The image need not be on this node.
pub async fn check_in_registry(
    images: &ImageStore,
    pinned: &str,
    rule: &ImageRule,
    auth: Option<&RegistryAuth>,
) -> Finding {
    let name = match Reference::parse(pinned) {
        Ok(name) => name,
        Err(error) => return unknown(&error),
    };
    let Some(digest) = name.digest() else { return Finding::NotFromRegistry };
    within_limit(rule, async { conclude(digest, &images.fetch_signatures(&name, digest, auth).await, rule) }).await
}

/// Checks an image of this node by its content: first with its stored signatures, then with those in the repositories
/// of `names`. Valid ones are stored.
pub(super) async fn check_local(
    images: &ImageStore,
    image: &Image,
    names: &[String],
    rule: &ImageRule,
    auth: Option<&RegistryAuth>,
    turn: &Mutex<()>,
) -> Finding {
    let stored = || {
        let all = images.stored_signatures(&image.id);
        all.iter().map(|(digest, signatures)| check(digest, signatures, rule)).find(is_signed)
    };
    if let Some(signed) = stored() {
        return signed;
    }
    let lookup = async {
        let _turn = turn.lock().await;
        let mut finding = stored().unwrap_or(Finding::NotFromRegistry);
        for name in candidates(image, names) {
            if is_signed(&finding) {
                break;
            }
            let next = check_name(images, image, &name, rule, auth).await.unwrap_or_else(|error| match error {
                ImageError::NotInRegistry { .. } => Finding::NotFromRegistry,
                other => unknown(&other),
            });
            if is_signed(&next) || finding == Finding::NotFromRegistry {
                finding = next;
            }
        }
        finding
    };
    within_limit(rule, lookup).await
}

/// Where to look: at the digests that the image has in the repositories of `names`, then at their tags, since the
/// registry may have the same content as an image that was loaded.
fn candidates(image: &Image, names: &[String]) -> Vec<Reference> {
    let parse = |names: &[String]| names.iter().filter_map(|name| Reference::parse(name).ok()).collect::<Vec<_>>();
    let names = parse(names);
    let mut all = parse(&image.repo_digests);
    all.retain(|pulled| names.iter().any(|name| name.name() == pulled.name()));
    // The digest that was asked for comes first.
    all.sort_by_key(|pulled| names.iter().all(|name| name.digest() != pulled.digest()));
    let is_new = |name: &&Reference| name.digest().is_none() || all.iter().all(|other| other.digest() != name.digest());
    all.extend(names.iter().filter(is_new).cloned().collect::<Vec<_>>());
    all.truncate(NAMES_MAX);
    all
}

async fn check_name(
    images: &ImageStore,
    image: &Image,
    name: &Reference,
    rule: &ImageRule,
    auth: Option<&RegistryAuth>,
) -> Result<Finding, ImageError> {
    let digest = match name.digest() {
        Some(digest) => digest.clone(),
        None => images.resolve(name, auth).await?.digest,
    };
    if !images.leads_to(name, &digest, image, auth).await? {
        return Ok(Finding::NotFromRegistry);
    }
    let mut found = images.fetch_signatures(name, &digest, auth).await;
    let finding = conclude(&digest, &found, rule);
    if is_signed(&finding) {
        // Only the first few are stored. The others among them serve a later change of the keys.
        found.signatures.sort_by_cached_key(|one| !is_signed(&check(&digest, std::slice::from_ref(one), rule)));
        let (images, id) = (images.clone(), image.id.clone());
        let store = move || images.store_signatures(&id, &digest, &found.signatures);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(store).await {
            tracing::warn!(image = name.familiar(), error = error.one_line(), "cannot store the image's signatures");
        }
    }
    Ok(finding)
}
