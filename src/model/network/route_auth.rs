//! Which service a route's forward auth may ask.
//!
//! The request reaches that service's tasks directly, and its refusal reaches the client. So another stack's service can
//! be asked only for what one of its routes offers to everyone anyway.

use crate::model::{ForwardAuth, Route, Service, is_under_path, stack_of};
use crate::store::View;

/// Why a route answers every request with 503.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("does not exist")]
    Missing,
    #[error("has no route, so the proxy cannot reach it")]
    NoRoute,
    #[error("belongs to another stack, and has no unprotected route for that port and path")]
    NotPublic,
    #[error("belongs to another stack, whose name it does not start with")]
    Misnamed,
}

/// A route of the stack `asker` names `auth`, which is a service of `stack` with `routes`. No stack is an empty name.
pub(super) fn check(asker: &str, auth: &ForwardAuth, stack: &str, routes: &[Route]) -> Result<(), Unusable> {
    let path = auth.path.split('?').next().unwrap_or_default().to_ascii_lowercase();
    let covers = |route: &&Route| {
        route.port == auth.port
            && (route.options.strip_prefix || is_under_path(&path, &route.path.to_ascii_lowercase()))
    };
    let covering = || routes.iter().filter(covers);
    if routes.is_empty() {
        Err(Unusable::NoRoute)
    } else if asker == stack {
        Ok(())
    } else if !stack.is_empty() && !auth.service.starts_with(&format!("{stack}_")) {
        // Any stack's token could take such a name once it is free, and admit everyone.
        Err(Unusable::Misnamed)
    } else if covering().next().is_none() || covering().any(|route| route.options.protects()) {
        Err(Unusable::NotPublic)
    } else {
        Ok(())
    }
}

/// The first route of `service` whose auth service cannot be asked, as a message.
pub fn problem(view: &View, service: &Service) -> Option<String> {
    let stack = |service: &Service| stack_of(&service.spec.labels).unwrap_or_default().to_owned();
    service.spec.endpoint.routes.iter().find_map(|route| {
        let auth = route.options.forward_auth.as_ref()?;
        let asked = view.service_by_name(&auth.service).filter(|asked| !asked.removing).ok_or(Unusable::Missing);
        let checked = asked.and_then(|asked| check(&stack(service), auth, &stack(asked), &asked.spec.endpoint.routes));
        Some(format!("{route} answers 503: its forward auth service {} {}", auth.service, checked.err()?))
    })
}
