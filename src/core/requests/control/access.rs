//! Make and remove access tokens.

use super::cluster::replace;
use super::{Refusal, invalid};
use crate::model::*;
use crate::spec::name_pattern_holds;
use crate::store::{Txn, View};
use crate::trust::AccessKey;
use crate::{AccessId, WallTime};
use std::sync::Arc;

/// Characters of the name of a token, as of a secret's.
const NAME_LEN_MAX: usize = 64;

fn find(view: &View) -> Result<&Arc<Cluster>, Refusal> {
    view.cluster().ok_or_else(|| Refusal::NotFound("cluster not found".to_owned()))
}

/// Adds a token; `key` is what its bearer will show.
pub fn create_access_token(
    view: &View,
    name: String,
    mut scope: AccessScope,
    key: &AccessKey,
    expires: Option<WallTime>,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let old = find(view)?;
    if !name_pattern_holds(&name, b"-_.", NAME_LEN_MAX) {
        return invalid(format!(
            "Name: must be at most {NAME_LEN_MAX} letters, digits, dots, dashes and underscores, and start and end \
             with a letter or digit"
        ));
    }
    if !scope.scheduler.is_empty() {
        if !crate::spec::is_plug_name(&scope.scheduler) || scope.read_only || !scope.stacks.is_empty() {
            return invalid("Scheduler: must be a scheduler's name, without ReadOnly or Stacks");
        }
        // What a release that ignores the field would allow.
        scope.read_only = true;
    }
    if old.access_tokens.iter().any(|token| token.name == name) {
        return Err(Refusal::Exists(format!("access token {name} already exists")));
    }
    if old.access_tokens.len() >= ACCESS_TOKENS_MAX {
        return Err(Refusal::NotNow(format!(
            "the limit of {ACCESS_TOKENS_MAX} access tokens is reached: remove some first"
        )));
    }
    if scope.stacks.iter().any(String::is_empty) {
        return invalid("Stacks: a stack name cannot be empty");
    }
    for pattern in scope.stacks.iter().filter(|name| name.contains('*')) {
        if pattern.strip_suffix('*').is_none_or(|start| crate::spec::stack_name(start).is_err()) {
            return invalid("Stacks: a pattern must be the start of a stack's name and one *, such as shop-pr-*");
        }
    }
    if expires.is_some_and(|expires| expires <= now) {
        return invalid("Expires: must be in the future");
    }
    scope.stacks.sort();
    scope.stacks.dedup();
    let mut new = (**old).clone();
    new.access_tokens.push(AccessToken { id: key.id, name, scope, digest: key.secret.digest(), created: now, expires });
    Ok(replace(old, new, now))
}

/// Removes a token: from the moment this is applied nobody is let in with it.
pub fn remove_access_token(view: &View, id: AccessId, now: WallTime) -> Result<Txn, Refusal> {
    let old = find(view)?;
    let mut new = (**old).clone();
    new.access_tokens.retain(|token| token.id != id);
    if new.access_tokens.len() == old.access_tokens.len() {
        return Err(Refusal::NotFound(format!("access token {id} not found")));
    }
    Ok(replace(old, new, now))
}

#[cfg(test)]
mod tests {
    use super::super::tests::World;
    use super::*;
    use crate::trust::TokenSecret;

    const NOW: WallTime = WallTime(1_000);

    fn create(view: &View, name: &str, id: u128, expires: Option<WallTime>) -> Result<Txn, Refusal> {
        let stacks = ["shop", "blog", "shop"].map(str::to_owned).to_vec();
        let key = AccessKey { id: AccessId(id), secret: TokenSecret::from_random([7; 16]) };
        create_access_token(
            view,
            name.to_owned(),
            AccessScope { read_only: true, stacks, scheduler: String::new() },
            &key,
            expires,
            NOW,
        )
    }

    #[test]
    fn a_token_is_made_once_under_its_name_and_is_gone_when_it_is_removed() {
        let mut world = World::new();
        assert!(create(&world.view(), "ci", 1, None).is_err(), "there is no cluster");
        world.cluster();
        world.commit(create(&world.view(), "ci", 1, None).unwrap()).unwrap();
        let tokens = |world: &World| world.view().cluster().unwrap().access_tokens.clone();
        let token = &tokens(&world)[0];
        assert_eq!((token.name.as_str(), &token.scope.stacks[..]), ("ci", &["blog".to_owned(), "shop".to_owned()][..]));
        assert_eq!(create(&world.view(), "ci", 2, None).unwrap_err().to_string(), "access token ci already exists");
        assert!(create(&world.view(), "a b", 2, None).is_err());
        assert!(create(&world.view(), "late", 2, Some(NOW)).is_err());
        world.commit(remove_access_token(&world.view(), AccessId(1), NOW).unwrap()).unwrap();
        assert!(tokens(&world).is_empty());
        assert!(remove_access_token(&world.view(), AccessId(1), NOW).is_err());
    }
}
