//! Talking to registries (OCI distribution-spec): finding an image, downloading what is missing of it, uploading one.
//!
//! Here are the options, the clients that are kept, and the limits on what runs at once.

mod certs;
mod client;
mod download;
mod fetch;
mod locate;
mod login;
mod progress;
mod pull;
mod push;
mod refresh;
mod resolve;
mod retry;
mod settings;
mod signatures;
mod steps;
mod tls;
mod upload;

pub use fetch::Fetched;
pub use progress::{PullProgress, PullState};
pub use push::{PushProgress, PushState, Pushed};
pub use resolve::Resolved;
pub use retry::RetryPolicy;
pub use settings::RegistrySettings;
pub use signatures::FoundSignatures;
pub use tls::client_tls;

use super::auth::RegistryAuth;
use super::error::Result;
use super::reference::{DEFAULT_REGISTRY, Reference};
use super::store::StoreOptions;
use certs::Certificates;
use client::RegistryClient;
use settings::Endpoint;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Semaphore;

/// Layers downloaded at once by this node; more gain little and take bandwidth from containers.
const DOWNLOADS_MAX: usize = 4;
/// Layers unpacked at once by this node; each keeps one processor busy.
const UNPACKS_MAX: usize = 2;
/// Clients kept with their connections and tokens.
const CLIENTS_MAX: usize = 32;
/// Where the daemon looks for the certificates of registries: its own directory, and Docker's.
pub const CERTS_DIRS: [&str; 2] = ["/etc/swarm/certs.d", "/etc/docker/certs.d"];

/// With the fingerprints of the credentials and of the certificate files.
type ClientKey = (Endpoint, [u8; 32], [u8; 32]);

/// All registries this node talks to.
pub(crate) struct Registries {
    options: StoreOptions,
    /// Starts as `options` say, and can be replaced.
    settings: Mutex<RegistrySettings>,
    checks: Mutex<refresh::Checks>,
    summaries: Mutex<resolve::Summaries>,
    queues: Mutex<resolve::Queues>,
    /// Credentials are given to one client each: a client sends them to its registry only.
    clients: Mutex<HashMap<ClientKey, Arc<RegistryClient>>>,
    downloads: Semaphore,
    unpacks: Semaphore,
    pulls: pull::Pulls,
    locks: download::KeyLocks,
}

impl std::fmt::Debug for Registries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registries").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Registries {
    pub(crate) fn new(options: StoreOptions) -> Result<Self> {
        let url = |mirror: &String| if mirror.contains("://") { mirror.clone() } else { format!("https://{mirror}") };
        let mirrors: Vec<String> = options.mirrors.iter().map(url).collect();
        Ok(Self {
            settings: Mutex::new(RegistrySettings::lenient(&options.insecure_registries, &mirrors)?),
            options,
            checks: Mutex::default(),
            summaries: Mutex::default(),
            queues: Mutex::default(),
            clients: Mutex::default(),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            unpacks: Semaphore::new(UNPACKS_MAX),
            pulls: pull::Pulls::default(),
            locks: download::KeyLocks::default(),
        })
    }

    pub(crate) fn settings(&self) -> RegistrySettings {
        lock(&self.settings).clone()
    }

    pub(crate) fn set_settings(&self, settings: RegistrySettings) {
        *lock(&self.settings) = settings;
    }

    fn policy(&self) -> &RetryPolicy {
        &self.options.retry
    }

    /// The endpoint of a registry as images name it. Resolves the name: blocks.
    fn endpoint(&self, registry: &str) -> Endpoint {
        let settings = self.settings();
        settings.endpoint(if registry == DEFAULT_REGISTRY { &settings.hub } else { registry })
    }

    /// The mirrors to ask before the image's own registry, in order.
    fn mirrors(&self, reference: &Reference) -> Vec<reqwest::Url> {
        if reference.registry() == DEFAULT_REGISTRY { self.settings().mirrors } else { Vec::new() }
    }

    /// The cached client for these credentials, or a new one. Reads the certificates: blocks.
    fn client(&self, endpoint: &Endpoint, auth: Option<&RegistryAuth>) -> Result<Arc<RegistryClient>> {
        let certificates = self.certificates(endpoint)?;
        let key = (endpoint.clone(), RegistryAuth::fingerprint(auth), certificates.fingerprint());
        let mut clients = lock(&self.clients);
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let client = RegistryClient::new(endpoint.clone(), auth.cloned(), certificates, self.policy().answer_max)?;
        if clients.len() >= CLIENTS_MAX {
            clients.clear();
        }
        Ok(clients.entry(key).or_insert(Arc::new(client)).clone())
    }

    fn certificates(&self, endpoint: &Endpoint) -> Result<Certificates> {
        let mut certificates = Certificates::default();
        self.options.ca_files.iter().try_for_each(|path| certificates.add_authorities(path))?;
        self.options.certs_dirs.iter().try_for_each(|root| certificates.add_registry(root, endpoint))?;
        Ok(certificates)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
