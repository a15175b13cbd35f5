//! Transfers between two stores, with senders that are damaged or lie, and what restricted tasks may use.

use super::servers::{FakeRegistry, Reply};
use super::*;
use crate::image::testing::{gzip, store};
use crate::image::{Digest, Expected, Image, Incoming, Naming, NewTag, Piece, Platform, RegistryAuth, TagSource};
use swarm_model::distribution::{Grant, Need};
use swarm_model::model::PullPolicy;

fn sent(source: &ImageStore, id: &Digest, layers: &[Digest]) -> Vec<Piece> {
    let (grant, mut pieces) =
        (Grant { image: id.to_string(), layers: layers.iter().map(Digest::to_string).collect() }, Vec::new());
    let mut collect = |piece| {
        pieces.push(piece);
        true
    };
    source.send(&grant, &mut collect).expect("sends");
    pieces
}

fn describe(target: &ImageStore, expected: Expected, pieces: Vec<Piece>) -> Result<Incoming, String> {
    let mut pieces = pieces.into_iter();
    target.receive_description(expected, &mut || Ok(pieces.next())).map_err(|error| error.to_string())
}

fn receive(incoming: &Incoming, mut pieces: impl Iterator<Item = Piece>) -> Result<(), String> {
    incoming
        .receive_layers(&incoming.missing(&Need::default()), &mut || Ok(pieces.next()))
        .map_err(|error| error.to_string())
}

fn copy(source: &ImageStore, target: &ImageStore, id: &Digest, expected: Expected) -> Image {
    let incoming = describe(target, expected, sent(source, id, &[])).expect("a description");
    receive(&incoming, sent(source, id, &incoming.missing(&Need::default())).into_iter()).expect("layers");
    incoming.commit(Naming::default()).expect("commits")
}

fn block(bytes: &[u8]) -> Piece {
    Piece::Block(zstd::bulk::compress(bytes, 1).expect("compresses"))
}

fn restricted(stack: &str) -> Need {
    Need { image: String::new(), stack: stack.to_owned(), restricted: true }
}

#[tokio::test]
async fn an_index_digest_is_verified_from_node_to_node_without_the_registry() {
    let (image, manifest) = (image(), image().for_registry().0);
    let entry = serde_json::json!({ "digest": Digest::sha256(&manifest), "size": manifest.len(), "platform": Platform::host() });
    let index = serde_json::json!({ "schemaVersion": 2, "manifests": [entry] }).to_string().into_bytes();
    let digest = Digest::sha256(&index);
    let server = FakeRegistry::with_image(&image, move |_, asked| {
        (asked.path == "x/manifests/1").then(|| Reply::ok(index.clone()))
    })
    .await;
    let (dir, first) = store();
    pull(&first, &format!("{}/x:1", server.host)).await.expect("pulls");
    drop((server, first));
    let first = ImageStore::open(&dir.path().join("images"), StoreOptions::default()).expect("opens");
    assert!(first.node_images()[0].public);
    let [(_a, second), (_b, third)] = [store(), store()];
    copy(&first, &second, &image.id(), Expected::Digest(digest.clone()));
    assert_eq!(copy(&second, &third, &image.id(), Expected::Digest(digest.clone())).id, image.id());
    // A kept copy, as from a backup, proves the same.
    let [(_c, holder), (_d, fourth)] = [store(), store()];
    let archive: Vec<_> =
        futures_util::TryStreamExt::try_collect(first.save_without(&image.id(), &[]).unwrap()).await.unwrap();
    let intake = |digest| crate::image::Intake { name: reference("x").pinned(digest), id: None, reusable: None };
    assert!(holder.receive(&archive.concat()[..], &intake(Digest::sha256(b"other"))).is_err());
    holder.receive(&archive.concat()[..], &intake(digest.clone())).unwrap();
    assert_eq!(copy(&holder, &fourth, &image.id(), Expected::Digest(digest)).id, image.id());
    let other = Digest::sha256(b"other");
    let refused = |expected| describe(&third, expected, sent(&first, &image.id(), &[])).expect_err("another image");
    assert!(refused(Expected::Digest(other.clone())).contains("does not have the manifest"));
    assert!(refused(Expected::Id(other)).contains("does not match its digest"));
}

#[test]
fn a_source_that_is_damaged_or_lies_leaves_nothing_behind() {
    let image = TestImage::new(vec![TarBuilder::new().file("big", 0o644, &"x".repeat(700_000)).finish()], "");
    let [(_a, source), (_b, target)] = [store(), store()];
    source.load(&image.docker_save(&["x:1"])[..]).expect("loads");
    let incoming = describe(&target, Expected::Id(image.id()), sent(&source, &image.id(), &[])).expect("a description");
    let layers = incoming.missing(&Need::default());
    let good = sent(&source, &image.id(), &layers);
    std::fs::write(source.inner.layers.diff_dir(&layers[0]).join("big"), "y".repeat(700_000)).expect("damage");
    let nested = gzip(&image.layers[0]);
    let cases = [
        (sent(&source, &image.id(), &layers), "layer 1 does not match its digest"),
        (good[..2].to_vec(), "less than it announced"),
        (Vec::new(), "did not send layer 1"),
        (vec![Piece::Blob(u64::MAX)], "the limit is"),
        (vec![Piece::Blob(1024), block(&vec![0; 8 << 20])], "invalid block"),
        (vec![Piece::Blob(1 << 20), block(b"")], "invalid block"),
        (vec![Piece::Blob(nested.len() as u64), block(&nested)], "exceeds the limit"),
    ];
    for (pieces, expected) in cases {
        let error = receive(&incoming, pieces.into_iter()).expect_err(expected);
        assert!(error.contains(expected), "{error}");
        assert_nothing_left(&target);
    }
    let endless = [Piece::Blob(1 << 20)].into_iter().chain(std::iter::repeat(block(&vec![0; 512 << 10])));
    assert!(receive(&incoming, endless).expect_err("zeros").contains("does not match its digest"));
    incoming.commit(Naming::default()).expect_err("a layer is missing");
    receive(&incoming, good.into_iter()).expect("a good source");
    assert_eq!(incoming.commit(Naming::default()).expect("commits").size, 700_000);
    let foreign = Grant { image: image.id().to_string(), layers: vec![Digest::sha256(b"other").to_string()] };
    source.send(&foreign, &mut |_| panic!("nothing may be sent")).expect_err("not of that image");
}

#[tokio::test]
async fn a_restricted_task_must_download_what_is_cached_for_others() {
    let (image, (_dir, store), need) = (image(), quick_store(StoreOptions::default()), restricted("shop"));
    let honest = FakeRegistry::with_image(&image, |_, _| None).await;
    let name = reference(&format!("{}/x:1", honest.host));
    store.pull(&name, None, Some(&RegistryAuth::basic("admin", "secret")), drop).await.expect("pulls");
    for cached in [name.familiar(), image.id().to_string(), image.id().short().to_owned()] {
        assert!(store.usable(&cached, &need).is_none() && store.usable(&cached, &Need::default()).is_some());
    }
    // Registries that name the image's ID or its layers, and do not have the content.
    let no_config =
        FakeRegistry::with_image(&image, |_, asked| asked.path.contains("blobs").then(|| Reply::status(404))).await;
    store.pull_description(&reference(&format!("{}/x:1", no_config.host)), None).await.expect_err("no configuration");
    let incoming = Arc::new(store.pull_description(&name, None).await.expect("a description"));
    let missing = incoming.missing(&need);
    assert_eq!((missing.len(), incoming.missing(&Need::default()).len()), (2, 0));
    let forged = reference(&format!("{}/x:1", no_config.host));
    // What other pulls have left behind, whole or about to be completed, proves nothing either.
    for blob in image.for_registry().1.values() {
        let digest = Digest::sha256(blob);
        store.inner.blobs.put(&digest, blob).expect("writes");
        std::fs::write(store.inner.blobs.partial_path(&digest), blob).expect("writes");
    }
    store.pull_layers(&forged, None, (&incoming, &missing), &need, drop).await.expect_err("no layers");
    store.pull_layers(&name, None, (&incoming, &missing), &need, drop).await.expect("the layers");
    assert_eq!(incoming.missing(&need), []);
    incoming.commit(Naming { stack: Some("shop".to_owned()), ..Naming::default() }).expect("commits");
    assert!(
        store.usable(&name.familiar(), &need).is_some()
            && store.usable(&name.familiar(), &restricted("blog")).is_none()
    );
}

#[test]
fn a_restricted_task_moves_no_tag_for_others_and_a_copied_tag_is_marked() {
    let [(_a, source), (_b, store)] = [store(), store()];
    let (loaded, own) = (image(), TestImage::new(Vec::new(), ""));
    store.load(&loaded.docker_save(&["x:1"])[..]).expect("loads");
    store.hold(&loaded.id(), Some(&reference("uploaded:1"))).expect("it is a cluster image as well");
    source.load(&own.docker_save(&[])[..]).expect("loads");
    let incoming = describe(&store, Expected::Id(own.id()), sent(&source, &own.id(), &[])).expect("a description");
    incoming.commit(Naming { public: true, ..Naming::default() }).expect("commits");
    let set = |tag, need, source| store.set_tag(NewTag { tag: reference(tag), need, source }, &own.id()).expect("tags");
    let found = |tag, need: Need| store.usable(tag, &need).map(|usable| (usable.image.id, usable.is_copied));
    set("x:1", restricted("shop"), TagSource::AnonymousRegistry);
    set("x:2", restricted("shop"), TagSource::AuthenticatedRegistry);
    assert_eq!([found("x:1", Need::default()), found("x:2", Need::default())], [Some((loaded.id(), false)), None]);
    assert_eq!(
        [found("x:1", restricted("shop")), found("x:1", restricted("blog"))],
        [own.id(), loaded.id()].map(|id| Some((id, false)))
    );
    assert!(store.usable(&loaded.id().to_string(), &restricted("blog")).is_none());
    let collected = store.gc_report().into_iter().find(|stored| stored.id == own.id().as_str());
    assert_eq!(collected.expect("it is reported").names, ["x:1", "x:2"], "a service that names them keeps the image");
    assert!(store.local_for(&Need { image: "x:2".to_owned(), ..restricted("shop") }, PullPolicy::Missing).is_some());
    set("x:3", Need::default(), TagSource::Cluster);
    assert_eq!(found("x:3", Need::default()), Some((own.id(), true)));
    store.tag("x:3", &reference("x:3")).expect("tags");
    assert_eq!(found("x:3", Need::default()), Some((own.id(), false)));
}

#[test]
fn a_name_of_hex_digits_is_not_the_start_of_an_id_for_a_task_that_pulls() {
    let (image, (_dir, store)) = (image(), store());
    store.load(&image.docker_save(&["x:1"])[..]).expect("loads");
    let (id, name) = (image.id().to_string(), image.id().hex()[..2].to_owned());
    let finds =
        |name: &str, policy| store.local_for(&Need { image: name.to_owned(), ..Need::default() }, policy).is_some();
    assert!(!finds(&name, PullPolicy::Missing) && finds(&name, PullPolicy::Never) && finds(&id, PullPolicy::Missing));
    store.tag("x:1", &reference(&name)).expect("tags");
    assert!(finds(&name, PullPolicy::Missing));
}

#[tokio::test]
async fn signatures_travel_only_with_the_digest_that_leads_to_the_image() {
    let (image, other) = (image(), Digest::sha256(b"another image"));
    let (digest, server) =
        (Digest::sha256(&image.for_registry().0), FakeRegistry::with_image(&image, |_, _| None).await);
    let [(_a, source), (_b, target)] = [store(), store()];
    pull(&source, &format!("{}/x:1", server.host)).await.expect("pulls");
    let signatures = vec![swarm_model::image_policy::Signature::simple(b"{}".to_vec(), "AA==").expect("small")];
    for claimed in [&digest, &other] {
        source.store_signatures(&image.id(), claimed, &signatures).expect("stores");
    }
    copy(&source, &target, &image.id(), Expected::Digest(digest.clone()));
    assert_eq!(target.stored_signatures(&image.id()), [(digest, signatures)].into());
}
