//! Files that give no replica count.

use super::*;

fn shop(feature_level: u32) -> Shop {
    let mut shop = Shop { free_replicas: true, ..Shop::new() };
    let cluster = Cluster { feature_level, ..shop.world.cluster() };
    let changes = vec![Change::Replace(Object::Cluster(Arc::new(cluster)))];
    shop.world.commit(Txn { changes, ..Txn::default() }).unwrap();
    shop.deploy("one", web("web:1"));
    shop
}

fn web(image: &str) -> Vec<ServiceSpec> {
    vec![service("shop_web", image)]
}

fn scale(shop: &mut Shop, replicas: u64) {
    let old = shop.service("shop_web");
    shop.world.update(old.id.0, ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..(*old.spec).clone() });
}

fn state(shop: &Shop) -> (String, Option<u64>) {
    (shop.image("shop_web").unwrap(), shop.service("shop_web").wanted_replicas())
}

fn roll_back(shop: &mut Shop) {
    let back = shop.restore(None).unwrap();
    shop.commit(back);
}

#[test]
fn deploy_and_rollback_leave_a_scaled_service_alone() {
    let mut shop = shop(2);
    scale(&mut shop, 5);
    assert_eq!(shop.wish("one", web("web:1")).unwrap().txns, []);
    shop.deploy("one", web("web:2"));
    assert_eq!((state(&shop), shop.revisions()), (("web:2".to_owned(), Some(5)), vec![2, 1]));
    scale(&mut shop, 7);
    roll_back(&mut shop);
    assert_eq!(state(&shop), ("web:1".to_owned(), Some(7)));
}

#[test]
fn a_count_in_the_file_is_applied_and_a_rollback_undoes_it() {
    let mut shop = shop(2);
    scale(&mut shop, 5);
    shop.free_replicas = false;
    shop.deploy("one", web("web:1"));
    assert_eq!((state(&shop).1, shop.revisions()), (Some(2), vec![2, 1]));
    roll_back(&mut shop);
    assert_eq!(state(&shop).1, Some(5));
}

#[test]
fn a_scale_during_the_deploy_is_not_undone() {
    let mut shop = shop(2);
    let decided = shop.wish("one", web("web:2")).unwrap();
    scale(&mut shop, 5);
    assert!(matches!(shop.world.commit(decided.txns[0].clone()), Err(Conflict::OutOfSequence { .. })));
}
