mod handover;
mod replicas;

use super::*;
use crate::control::tests::{World, port, spec};
use crate::spec::RULES;
use crate::{NetworkId, StackId};

const NOW: WallTime = WallTime(1_700_000_000_000);

fn labels() -> Labels {
    Labels::from([(LABEL_NAMESPACE.to_owned(), "shop".to_owned())])
}

fn network(name: &str) -> NetworkSpec {
    NetworkSpec { name: name.to_owned(), labels: labels(), ..NetworkSpec::default() }
}

fn config(data: &str) -> ConfigSpec {
    ConfigSpec { name: "shop_conf".to_owned(), labels: labels(), data: data.into(), templated: false }
}

fn secret(data: &str) -> SecretSpec {
    let data = Sensitive::new(data.into());
    SecretSpec { name: "shop_key".to_owned(), labels: labels(), data, templated: false }
}

fn service(name: &str, image: &str) -> ServiceSpec {
    let mut spec = ServiceSpec { labels: labels(), ..spec(name) };
    spec.labels.insert(LABEL_IMAGE.to_owned(), image.to_owned());
    spec.task.container.image = image.to_owned();
    spec
}

/// Ids from here on are drawn one by one.
struct Shop {
    world: World,
    next: u128,
    /// The files give no replica counts.
    free_replicas: bool,
}

impl Shop {
    fn new() -> Self {
        Self { world: World::new(), next: 100, free_replicas: false }
    }

    fn id(&mut self) -> u128 {
        self.next += 1;
        self.next
    }

    /// A stack of one network, a secret, a config, and services that use all of them.
    fn wish(&mut self, content: &str, services: Vec<ServiceSpec>) -> Result<Deployed, Refused> {
        let mut deployment = Deployment::begin(&self.world.view(), "shop", None, NOW)?;
        deployment.prune(&services.iter().map(|spec| spec.name.as_str()).collect())?;
        deployment.network(network("shop_back"), NetworkId(self.id()))?;
        deployment.secret(secret(content), SecretId(self.id()))?;
        deployment.config(config(content), ConfigId(self.id()))?;
        let view = deployment.view();
        let used = |mut spec: ServiceSpec| {
            let target = view.network_by_name("shop_back").unwrap().id;
            spec.task.networks = vec![NetworkTarget::on(target)];
            let file = || FileTarget { name: "x".to_owned(), uid: "0".to_owned(), gid: "0".to_owned(), mode: 0o444 };
            let (id, name) = (view.secret_by_name("shop_key").unwrap().id, "shop_key".to_owned());
            spec.task.container.secrets = vec![SecretReference { id, name, file: file(), version: 0 }];
            let (id, name) = (view.config_by_name("shop_conf").unwrap().id, "shop_conf".to_owned());
            spec.task.container.configs = vec![ConfigReference { id, name, file: file(), version: 0 }];
            spec
        };
        let mut services: Vec<ServiceSpec> = services.into_iter().map(used).collect();
        services.iter_mut().filter(|_| self.free_replicas).for_each(|spec| deployment.keep_replicas(spec));
        deployment.services(services, &mut || self.id())?;
        let id = StackId(self.id());
        deployment.finish("me", id)
    }

    fn commit(&mut self, deployed: Deployed) -> u64 {
        deployed.txns.into_iter().for_each(|txn| self.world.commit(txn).expect("it is taken"));
        deployed.revision
    }

    fn deploy(&mut self, content: &str, services: Vec<ServiceSpec>) -> u64 {
        let deployed = self.wish(content, services).expect("it is right");
        self.commit(deployed)
    }

    fn restore(&mut self, to: Option<u64>) -> Result<Deployed, Refused> {
        let deployment = Deployment::begin(&self.world.view(), "shop", None, NOW)?;
        deployment.restore(to, crate::control::RollbackGuards::Keep, "me", &mut || self.id())
    }

    fn image(&self, name: &str) -> Option<String> {
        let view = self.world.view();
        view.service_by_name(name).map(|service| service.spec.task.container.image.clone())
    }

    fn service(&self, name: &str) -> Arc<Service> {
        Arc::clone(self.world.view().service_by_name(name).expect("the service exists"))
    }

    fn revisions(&self) -> Vec<u64> {
        let view = self.world.view();
        let stack = view.stack_by_name("shop");
        stack.map(|stack| stack.revisions.iter().map(|revision| revision.number).collect()).unwrap_or_default()
    }

    /// The content that the service's tasks get.
    fn content(&self, name: &str) -> String {
        let view = self.world.view();
        let used = &view.service_by_name(name).unwrap().spec.task.container.configs[0];
        let config = view.config(used.id).unwrap().at(used.version).expect("the content is kept");
        String::from_utf8(config.spec.data.clone()).unwrap()
    }
}

#[test]
fn a_stack_is_deployed_in_one_transaction_and_a_refused_service_leaves_nothing() {
    let mut shop = Shop::new();
    let before = shop.world.store.objects();
    let wrong = shop.wish("one", vec![service("shop_api", "api:1"), service("shop_web", "No Image")]).unwrap_err();
    assert!(wrong.to_string().starts_with("failed to create service shop_web: TaskTemplate."), "{wrong}");
    assert_eq!(shop.world.store.objects(), before);
    let deployed = shop.wish("one", vec![service("shop_api", "api:1"), service("shop_web", "web:1")]).unwrap();
    assert_eq!(deployed.txns.len(), 1);
    assert!(deployed.txns[0].preconditions.contains(&Precondition::Rules(RULES)));
    let done: Vec<(&str, Deed)> = deployed.done.iter().map(|done| (done.name.as_str(), done.deed)).collect();
    let names = ["shop_back", "shop_key", "shop_conf", "shop_api", "shop_web"];
    assert_eq!(done, names.map(|name| (name, Deed::Create)));
    assert_eq!(shop.commit(deployed), 1);
    assert_eq!(shop.image("shop_web").as_deref(), Some("web:1"));
}

#[test]
fn going_back_brings_services_networks_and_contents_back_and_forth() {
    let mut shop = Shop::new();
    shop.deploy("one", vec![service("shop_api", "api:1"), service("shop_web", "web:1")]);
    shop.deploy("two", vec![service("shop_job", "job:1"), service("shop_web", "web:2")]);
    assert_eq!((shop.image("shop_api"), shop.content("shop_web")), (None, "two".to_owned()));
    let back = shop.restore(None).unwrap();
    assert_eq!((back.txns.len(), shop.commit(back)), (1, 3));
    assert_eq!(shop.image("shop_api").as_deref(), Some("api:1"));
    assert_eq!((shop.image("shop_web").as_deref(), shop.image("shop_job")), (Some("web:1"), None));
    assert_eq!((shop.content("shop_web"), shop.content("shop_api")), ("one".to_owned(), "one".to_owned()));
    let view = shop.world.view();
    assert_eq!(view.config_by_name("shop_conf").unwrap().spec.data, b"one", "whoever comes new gets it too");
    assert!(view.service_by_name("shop_web").unwrap().held.is_empty());
    let restores = |shop: &Shop| shop.world.view().stack_by_name("shop").unwrap().revisions[0].restores;
    assert_eq!((shop.revisions(), restores(&shop)), (vec![3, 2, 1], Some(1)));
    let forth = shop.restore(None).unwrap();
    shop.commit(forth);
    assert_eq!((shop.image("shop_web").as_deref(), shop.content("shop_job")), (Some("web:2"), "two".to_owned()));
    let again = shop.restore(Some(4)).unwrap();
    assert!(again.txns.is_empty() && again.done.iter().all(|done| done.deed == Deed::Keep), "{again:?}");
}

#[test]
fn a_network_that_is_gone_is_made_anew_and_a_secret_that_is_gone_is_named() {
    let mut shop = Shop::new();
    shop.deploy("one", vec![service("shop_web", "web:1")]);
    let view = shop.world.view();
    let web = view.service_by_name("shop_web").unwrap().id;
    shop.world.commit(remove_service(&view, web, NOW).unwrap()).unwrap();
    let network = |shop: &Shop| shop.world.view().network_by_name("shop_back").unwrap().id;
    let old = network(&shop);
    shop.world.commit(crate::control::remove_network(&shop.world.view(), old, NOW).unwrap()).unwrap();
    let back = shop.restore(Some(1)).unwrap();
    shop.commit(back);
    let made = network(&shop);
    assert_ne!(made, old);
    let view = shop.world.view();
    assert_eq!(view.service_by_name("shop_web").unwrap().spec.task.networks[0].target, made);

    let web = view.service_by_name("shop_web").unwrap().id;
    shop.world.commit(remove_service(&view, web, NOW).unwrap()).unwrap();
    let key = view.secret_by_name("shop_key").unwrap().id;
    shop.world.commit(crate::control::remove_secret(&shop.world.view(), key, NOW).unwrap()).unwrap();
    let refused = shop.restore(Some(1)).unwrap_err().to_string();
    assert!(refused.starts_with("secret shop_key, which that revision uses, no longer exists"), "{refused}");
}

#[test]
fn what_was_made_or_changed_otherwise_is_kept_as_a_revision_of_its_own() {
    let mut shop = Shop::new();
    shop.world.service(10, service("shop_web", "web:0"));
    assert!(shop.restore(None).unwrap_err().to_string().contains("has no history yet"));
    assert_eq!(shop.deploy("one", vec![service("shop_web", "web:1")]), 2);
    let found = |shop: &Shop| -> Vec<bool> {
        let view = shop.world.view();
        view.stack_by_name("shop").unwrap().revisions.iter().map(|revision| revision.found).collect()
    };
    assert_eq!(found(&shop), [false, true]);
    let mut by_hand = (*shop.world.get(10).spec).clone();
    by_hand.mode = ServiceMode::Replicated { replicas: 9 };
    by_hand.task.container.env.push("DEBUG=1".into());
    shop.world.update(10, by_hand);
    let refused = shop.restore(None).unwrap_err().to_string();
    assert!(refused.contains("was modified after revision 2 was deployed"), "{refused}");
    shop.deploy("one", vec![service("shop_web", "web:2")]);
    assert_eq!(found(&shop), [false, true, false, true]);
    let back = shop.restore(None).unwrap();
    shop.commit(back);
    assert_eq!(shop.world.get(10).spec.mode, ServiceMode::Replicated { replicas: 9 });
    let back = shop.restore(Some(1)).unwrap();
    shop.commit(back);
    assert_eq!(shop.image("shop_web").as_deref(), Some("web:0"));
}

#[test]
fn an_image_of_the_same_name_keeps_its_digest_and_what_was_forced_stays() {
    let mut shop = Shop::new();
    shop.deploy("one", vec![service("shop_web", "web:1")]);
    let id = shop.world.view().service_by_name("shop_web").unwrap().id.0;
    let mut pinned = (*shop.world.get(id).spec).clone();
    pinned.task.container.image = format!("web:1@sha256:{}", "0".repeat(64));
    pinned.task.placement.platforms = vec![Platform { os: "linux".to_owned(), architecture: "amd64".to_owned() }];
    pinned.task.force_update = 3;
    shop.world.update(id, pinned.clone());
    let version = shop.world.get(id).spec_version;
    shop.deploy("one", vec![service("shop_web", "web:1")]);
    assert_eq!(*shop.world.get(id).spec, pinned);
    assert_eq!(shop.world.get(id).spec_version, version, "no task is replaced");
    shop.deploy("one", vec![service("shop_web", "web:2")]);
    assert_eq!(shop.image("shop_web").as_deref(), Some("web:2"));
}

#[test]
fn what_is_not_the_stack_s_is_not_taken_for_it() {
    let mut shop = Shop::new();
    shop.world.service(10, spec("shop_web"));
    let refused = shop.wish("one", vec![service("shop_web", "web:1")]).unwrap_err();
    let words = "service shop_web already exists and does not belong to stack shop: give it another name";
    assert_eq!(refused.to_string(), words);
    let other =
        create_secret(&shop.world.view(), SecretSpec { labels: Labels::new(), ..secret("x") }, SecretId(1), NOW);
    shop.world.commit(other.unwrap()).unwrap();
    let refused = shop.wish("one", Vec::new()).unwrap_err().to_string();
    assert!(refused.starts_with("secret shop_key already exists and does not belong to stack shop"), "{refused}");
}

#[test]
fn of_two_that_deploy_at_once_the_second_is_told_who_was_first() {
    let mut shop = Shop::new();
    let seen = |shop: &Shop| shop.world.view().stack_by_name("shop").map_or(0, |stack| stack.meta.version);
    let (first, second) = (shop.wish("one", Vec::new()).unwrap(), shop.wish("two", Vec::new()).unwrap());
    let before = seen(&shop);
    shop.commit(first);
    let conflict = shop.world.commit(second.txns[0].clone()).unwrap_err();
    assert!(matches!(conflict, Conflict::NameTaken { .. }), "{conflict}");
    let refused = Deployment::begin(&shop.world.view(), "shop", Some(before), NOW).unwrap_err();
    assert!(matches!(&refused, Refusal::Overtaken(words) if words.contains("revision 1 was deployed by me")));
    assert!(Deployment::begin(&shop.world.view(), "shop", Some(seen(&shop)), NOW).is_ok());
}

#[test]
fn ports_go_from_one_service_to_another_whatever_their_names() {
    let mut shop = Shop::new();
    let publishing = |name: &str, number: Option<u16>| {
        let mut spec = service(name, "web:1");
        spec.endpoint.ports = number.map(|number| port(number, PublishMode::Ingress)).into_iter().collect();
        spec
    };
    shop.deploy("one", vec![publishing("shop_a", None), publishing("shop_b", Some(80))]);
    shop.deploy("one", vec![publishing("shop_a", Some(80)), publishing("shop_b", None)]);
    let back = shop.restore(None).unwrap();
    shop.commit(back);
    assert_eq!(shop.world.view().service_by_name("shop_b").unwrap().spec.endpoint.ports.len(), 1);
}

#[test]
fn contents_that_do_not_fit_beside_the_rest_go_before_it() {
    let mut shop = Shop::new();
    let mut deployment = Deployment::begin(&shop.world.view(), "shop", None, NOW).unwrap();
    for at in 0..5 {
        let spec = ConfigSpec { name: format!("shop_{at}"), data: vec![b'x'; 1000 * 1024], ..config("") };
        deployment.config(spec, ConfigId(200 + at)).unwrap();
    }
    deployment.services(vec![service("shop_web", "web:1")], &mut || 300).unwrap();
    let deployed = deployment.finish("", StackId(400)).unwrap();
    assert_eq!(deployed.txns.iter().map(|txn| txn.changes.len()).collect::<Vec<_>>(), [2, 2, 1, 2]);
    assert!(deployed.txns.iter().all(|txn| bytes(txn) <= TXN_BYTES_MAX));
    shop.commit(deployed);
    assert_eq!(shop.revisions(), [1]);
}

#[test]
fn as_many_revisions_are_kept_as_the_cluster_keeps_of_a_service() {
    let mut shop = Shop::new();
    for at in 0..15 {
        shop.deploy("one", vec![service("shop_web", &format!("web:{at}"))]);
    }
    assert_eq!(shop.revisions(), (5..=15).rev().collect::<Vec<u64>>());
    assert_eq!(shop.deploy("one", vec![service("shop_web", "web:14")]), 15, "what changes nothing is no revision");
    let refused = shop.restore(Some(3)).unwrap_err().to_string();
    assert!(refused.contains("has no revision 3 to roll back to; available: 15, 14"), "{refused}");
}

#[test]
fn a_new_registry_password_is_no_revision_and_outlasts_rollbacks() {
    let web = |image: &str, password: &str| {
        let mut spec = service("shop_web", image);
        spec.task.container.pull_auth = Some(Sensitive::new(password.to_owned()));
        vec![spec]
    };
    let pulls = |spec: &ServiceSpec| {
        format!("{} {}", spec.task.container.image, spec.task.container.pull_auth.as_ref().unwrap().expose())
    };
    let mut shop = Shop::new();
    for (image, password) in [("other:1", "other"), ("web:1", "one"), ("web:2", "two"), ("web:2", "three")] {
        shop.deploy("one", web(image, password));
    }
    let service = shop.service("shop_web");
    assert_eq!((shop.revisions(), pulls(&service.spec)), (vec![3, 2, 1], "web:2 three".to_owned()));
    assert_eq!(pulls(service.previous_spec.as_ref().unwrap()), "web:1 three");
    assert_eq!(Vec::from_iter(service.history.iter().map(|it| pulls(&it.spec))), ["web:1 three", "other:1 other"]);
    for (revision, expected) in [(None, "web:1 three"), (Some(1), "other:1 other")] {
        let back = shop.restore(revision).unwrap();
        shop.commit(back);
        assert_eq!(pulls(&shop.service("shop_web").spec), expected);
    }
}
