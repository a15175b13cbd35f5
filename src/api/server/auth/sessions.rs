//! What goes on in the name of access tokens: ended when the token is removed or expires.

use super::login::{Login, not_logged_in};
use crate::Ports;
use crate::backend::Watched;
use crate::server::error::ApiError;
use axum::http::StatusCode;
use futures_util::StreamExt as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use swarm_core::model::Cluster;
use swarm_core::store::{Event, Object};
use swarm_core::trust::Credential;
use swarm_core::{AccessId, WallTime};
use tokio_util::sync::CancellationToken;

/// Between two looks at the clock: how much longer than its token a stream may last that was begun before.
const EXPIRY_LOOK: Duration = Duration::from_secs(5);
/// Unexpired dashboard sessions of one token on one manager, including those that were logged out.
const LOGINS_MAX: usize = 1000;

/// Handle; clones are the same.
#[derive(Clone, Default)]
pub struct Sessions {
    /// Held for a moment only.
    ends: Arc<Mutex<BTreeMap<AccessId, CancellationToken>>>,
    /// Dashboard sessions until they expire. Those that were logged out are cancelled.
    logins: Arc<Mutex<BTreeMap<Login, CancellationToken>>>,
}

impl Sessions {
    /// Starts the task that ends them; it ends with `shutdown`.
    pub fn start(ports: &Ports, shutdown: CancellationToken) -> Self {
        let sessions = Self::default();
        let (tasks, watched, ports) = (ports.cluster.background_tasks(), sessions.clone(), ports.clone());
        tasks.spawn("token-sessions", &shutdown, move || watch(watched.clone(), ports.clone()));
        sessions
    }

    fn ends(&self) -> MutexGuard<'_, BTreeMap<AccessId, CancellationToken>> {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is cancelled with the daemon or with the first of the tokens that were shown.
    pub fn begin(&self, shown: &[Credential], shutdown: &CancellationToken) -> CancellationToken {
        let mut ends = self.ends();
        let mut own =
            shown.iter().map(|shown| ends.entry(shown.id()).or_insert_with(|| shutdown.child_token()).clone());
        let Some(first) = own.next() else { return shutdown.child_token() };
        let end = first.child_token();
        for other in own {
            let end = end.clone();
            tokio::spawn(async move {
                tokio::select! { () = other.cancelled() => end.cancel(), () = end.cancelled() => {} }
            });
        }
        end
    }

    fn logins(&self) -> MutexGuard<'_, BTreeMap<Login, CancellationToken>> {
        self.logins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is cancelled when the dashboard session ends. `token_end` is from [`Self::begin`].
    pub fn resume(&self, login: Login, token_end: &CancellationToken) -> Result<CancellationToken, ApiError> {
        let mut logins = self.logins();
        if !logins.contains_key(&login)
            && logins.keys().filter(|other| other.token == login.token).count() >= LOGINS_MAX
        {
            let message = format!("this token has reached its limit of {LOGINS_MAX} sessions in 12 hours: use another");
            return Err(ApiError::new(StatusCode::TOO_MANY_REQUESTS, message));
        }
        let end = logins.entry(login).or_insert_with(|| token_end.clone());
        if end.is_cancelled() { Err(not_logged_in()) } else { Ok(end.child_token()) }
    }

    pub fn end(&self, login: Login) {
        self.logins().entry(login).or_default().cancel();
    }

    pub fn has_ended(&self, login: Login) -> bool {
        self.logins().get(&login).is_some_and(CancellationToken::is_cancelled)
    }

    fn expire(&self, now: WallTime) {
        self.logins().extract_if(.., |login, _| login.expires <= now).for_each(|(_, end)| end.cancel());
    }

    /// Ends those of tokens that are no more.
    fn keep(&self, valid: impl Fn(AccessId) -> bool) {
        self.ends().retain(|id, end| {
            let valid = valid(*id);
            if !valid {
                end.cancel();
            }
            valid
        });
    }
}

async fn watch(sessions: Sessions, ports: Ports) {
    let valid = |cluster: Option<&Cluster>, id| {
        let now = ports.cluster.now();
        let mut tokens = cluster.into_iter().flat_map(|cluster| &cluster.access_tokens);
        tokens.any(|token| token.id == id && token.expires.is_none_or(|expires| now < expires))
    };
    let mut news = ports.cluster.watch();
    let mut look = tokio::time::interval(EXPIRY_LOOK);
    loop {
        let changed = tokio::select! {
            _ = look.tick() => None,
            news = news.next() => match news {
                Some(Watched::Committed { events, .. }) => match events.iter().rev().find_map(cluster_of) {
                    Some(cluster) => Some(cluster),
                    None => continue,
                },
                Some(Watched::Resync) => None,
                None => return,
            },
        };
        sessions.expire(ports.cluster.now());
        match changed {
            Some(cluster) => sessions.keep(|id| valid(Some(&cluster), id)),
            None => {
                let view = ports.cluster.known();
                let cluster = view.as_ref().and_then(|view| view.cluster());
                sessions.keep(|id| valid(cluster.map(AsRef::as_ref), id));
            }
        }
    }
}

fn cluster_of(event: &Event) -> Option<Arc<Cluster>> {
    match event.object() {
        Object::Cluster(cluster) => Some(cluster.clone()),
        Object::Node(_)
        | Object::Service(_)
        | Object::Task(_)
        | Object::Network(_)
        | Object::Secret(_)
        | Object::Config(_)
        | Object::Stack(_)
        | Object::Attachment(_)
        | Object::Certificate(_)
        | Object::Maintenance(_)
        | Object::Disk(_)
        | Object::BackupTarget(_)
        | Object::Repository(_)
        | Object::Monitor(_)
        | Object::Issuers(_)
        | Object::Image(_)
        | Object::Volume(_) => None,
    }
}
