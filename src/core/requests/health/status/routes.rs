//! The verdict on one address of a service.

use super::super::progress::no_proxy;
use super::{Judge, Status, Tone};
use crate::model::Service;
use crate::route::Entry;
use crate::store::View;
use crate::{WallTime, certificate};

impl Judge {
    /// Whether a request to the route would reach a task.
    pub fn route(&self, view: &View, service: &Service, entry: &Entry, now: WallTime) -> Status {
        let route = &entry.route;
        let certificate = certificate::status(view, &route.host, &route.tls, now);
        let lacking = certificate.filter(|certificate| certificate.state != certificate::State::Valid);
        let own = if let Some(reason) = no_proxy(view) {
            Tone::Bad.labelled("not served").because(reason.text)
        } else if let Some(certificate) = lacking {
            match certificate.error {
                Some(error) => Tone::Bad.labelled("no certificate").because(error),
                None => Tone::Info.labelled("awaits certificate"),
            }
        } else if !route.options.maintenance.is_empty() {
            Tone::Neutral.labelled("maintenance").because(&route.options.maintenance)
        } else if !entry.backends.is_empty() || !route.options.redirect.is_empty() {
            Tone::Ok.labelled("serving")
        } else if service.stopped.is_some() {
            Tone::Neutral.labelled("stopped")
        } else if entry.wake {
            Tone::Neutral.labelled("asleep")
        } else {
            Tone::Bad.labelled("no task").because(format!("no task of {} is ready", service.spec.name))
        };
        // A route with backends still fails if they answer with errors.
        let outage = self.services.get(&service.id).filter(|problem| problem.tone == Tone::Bad && own.tone == Tone::Ok);
        self.settle(own, outage)
    }
}
