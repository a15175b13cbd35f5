//! Tasks come and go.

use super::{Attachment, Manager};
use crate::api::{AttachSpec, Attached, Sharing};
use crate::container;
use crate::data_path::{Request, Resource};
use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::record::Record;
use crate::resolver::{self, ResolverOptions};
use std::fs;
use std::net::IpAddr;

impl Manager {
    /// Wires a task. The same id and spec again gives the same answer.
    pub async fn attach(&mut self, id: &str, spec: AttachSpec) -> Result<Attached> {
        let record = Record::new(id, spec)?;
        let host_resolv = fs::read_to_string(&self.options.resolv_conf).unwrap_or_default();
        if let Some(there) = self.attachments.get(id) {
            if there.record.spec != record.spec {
                return Err(FabricError::AttachedOtherwise(id.into()));
            }
            return Ok(container::attached(&self.names, &record, &host_resolv));
        }
        self.make_dirs()?;
        // Before anything is made in the kernel: a daemon that dies now finds what to remove.
        record.save(&self.names)?;
        self.attachments.insert(id.into(), Attachment { record: record.clone(), resolver: None, has_delivery: false });
        match self.make(id, &record).await {
            Ok(()) => Ok(container::attached(&self.names, &record, &host_resolv)),
            Err(error) => {
                if let Err(second) = self.detach(id).await {
                    tracing::warn!(
                        %id,
                        error = %crate::error::chain(&second),
                        "failed to remove a partly created network attachment"
                    );
                }
                Err(error)
            }
        }
    }

    /// Changes the networks, names and ports of a container that runs. On an error it is as it was: what fails after its
    /// links were changed is logged.
    pub async fn change(&mut self, id: &str, spec: AttachSpec) -> Result<Attached> {
        let there = self.attachments.get(id).ok_or_else(|| FabricError::NotAttached(id.into()))?;
        let old = there.record.clone();
        let new = old.changed(spec)?;
        let (old_legs, new_legs) = (old.legs()?, new.legs()?);
        for leg in &new_legs {
            self.build_network(&leg.net).await?;
        }
        // Before anything is changed in the kernel, as in `attach`.
        new.save(&self.names)?;
        if let Err(error) = container::rewire(&self.host(), (&old, &new), &self.networks).await {
            if let Err(second) = container::rewire(&self.host(), (&new, &old), &self.networks).await {
                tracing::warn!(
                    %id,
                    error = %crate::error::chain(&second),
                    "failed to roll back the container's network changes"
                );
            }
            old.save(&self.names)?;
            return Err(error);
        }
        for gone in old_legs.iter().filter(|old| !new_legs.iter().any(|new| new.is(old))) {
            self.stale.entry(gone.net.overlay_id).or_default().addrs.extend(&gone.addrs);
        }
        // The old resolver answers until the new one does.
        if let Some(attachment) = self.attachments.get_mut(id) {
            attachment.record = new.clone();
            attachment.resolver = attachment.resolver.take().filter(|_| new.spec.has_resolver());
        }
        if !new.spec.has_resolver() {
            self.data_path.remove(Resource::Resolver(id.into()));
        }
        self.tell_names();
        if let Err(error) = self.start_resolver(id) {
            tracing::error!(
                %id,
                error = %crate::error::chain(&error),
                "failed to start the DNS resolver for the container's new networks"
            );
        }
        self.unsettled = true;
        self.settle().await;
        let host_resolv = fs::read_to_string(&self.options.resolv_conf).unwrap_or_default();
        Ok(container::attached(&self.names, &new, &host_resolv))
    }

    /// It came or went.
    fn named(&mut self, record: &Record) {
        if !record.spec.names.is_empty() {
            self.tell_names();
        }
    }

    async fn make(&mut self, id: &str, record: &Record) -> Result<()> {
        for leg in record.legs()? {
            self.build_network(&leg.net).await?;
        }
        if !record.spec.host_ports.is_empty() {
            // If one is taken, the task cannot run here at all.
            for (port, forward) in self.new_plan().ports.iter().filter(|(_, f)| f.owner.as_deref() == Some(id)) {
                self.hold(*port, forward)?;
            }
        }
        // A namespace left by an attempt that failed half-way would be somebody's with old links.
        Netns::remove(&self.names.task_netns(id))?;
        container::wire(&self.host(), record, &self.networks).await?;
        self.named(record);
        self.start_resolver(id)?;
        self.sync_data_path()?;
        self.unsettled = true;
        let lacks_rules = self.has_fault() || self.networks.values().any(|one| one.shares.table.is_none());
        if !record.spec.host_ports.is_empty() || lacks_rules {
            // Its ports are open, and its networks have their rules, when the caller is told so.
            self.settle().await;
        }
        self.require_rules(record)
    }

    /// Removes a task's links, namespace and ports; one that is not attached is fine.
    pub async fn detach(&mut self, id: &str) -> Result<()> {
        let Some(attachment) = self.attachments.remove(id) else { return Ok(()) };
        self.data_path.remove(Resource::Resolver(id.into()));
        let record = attachment.record;
        for leg in record.legs()? {
            self.stale.entry(leg.net.overlay_id).or_default().addrs.extend(&leg.addrs);
        }
        self.unsettled = true;
        self.named(&record);
        container::unwire(&self.names, &record, &self.networks).await?;
        self.forget_record(id)
    }

    /// [`Self::detach`], and the container's host ports are free on return: a restart asks for them at once.
    pub async fn detach_and_free_ports(&mut self, id: &str) -> Result<()> {
        let has_ports = self.attachments.get(id).is_some_and(|attached| !attached.record.spec.host_ports.is_empty());
        let detached = self.detach(id).await;
        if has_ports {
            self.settle().await;
        }
        detached
    }

    /// The second half of attaching and detaching, once for all that came together: rules that name
    /// the tasks, ports of the host, networks that are no longer needed, connections of tasks gone.
    pub async fn settle(&mut self) {
        if !self.unsettled {
            return;
        }
        for error in self.reconcile().await {
            tracing::warn!(error = %crate::error::chain(&error), "failed to configure the network");
        }
    }

    pub(super) fn forget_record(&self, id: &str) -> Result<()> {
        let path = self.names.record(id);
        match fs::remove_file(&path) {
            Ok(()) => Ok(()),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(FabricError::File { path: path.display().to_string(), what: "remove it", source }),
        }
    }

    /// Ids of what is attached.
    pub fn attached(&self) -> Vec<String> {
        self.attachments.keys().cloned().collect()
    }

    pub fn sharing(&self, id: &str) -> Option<Sharing> {
        self.attachments.get(id).map(|attachment| attachment.record.spec.sharing)
    }

    /// The namespace of what is attached, or with `None` the host's.
    pub fn place(&self, id: Option<String>) -> Result<Netns> {
        match id {
            Some(id) if !self.attachments.contains_key(&id) => Err(FabricError::NotAttached(id)),
            Some(id) => Ok(Netns::At(self.names.task_netns(&id))),
            None => Ok(self.host.clone()),
        }
    }

    /// What its resolver knows for `name`, IPv4 first.
    pub fn resolve(&mut self, id: String, name: String) -> Result<Vec<IpAddr>> {
        let asker = self.attachments.get(&id).ok_or(FabricError::NotAttached(id))?.record.asker();
        let addresses = self.data_path.query(Request::Resolve { asker, name });
        self.data_path.check().map(|()| addresses.unwrap_or_default())
    }

    pub(super) fn start_resolver(&mut self, id: &str) -> Result<()> {
        let Some(attachment) = self.attachments.get_mut(id) else { return Ok(()) };
        let record = &attachment.record;
        if !record.spec.has_resolver() {
            return Ok(());
        }
        let host_resolv = fs::read_to_string(&self.options.resolv_conf).unwrap_or_default();
        let path = self.names.task_netns(id);
        // The data path process has another working directory.
        let place = Netns::At(std::path::absolute(&path).unwrap_or(path));
        let options = ResolverOptions {
            searches_first: record.spec.sharing != Sharing::Owner
                && crate::etc_files::searches_first(&record.spec, &host_resolv),
            asker: record.asker(),
            servers: match record.spec.sharing {
                Sharing::Owner => vec![resolver::GUEST_ADDRESS.into()],
                Sharing::Alone | Sharing::Guest { .. } => record.spec.dns.nameservers.clone(),
            },
            forwards: matches!(record.spec.sharing, Sharing::Owner | Sharing::Guest { has_other_way_out: true })
                || record.legs()?.iter().any(|leg| !leg.default.is_empty()),
            container: place.clone(),
            host: self.host.clone(),
            host_resolv_conf: self.options.resolv_conf.clone(),
        };
        let resource = Resource::Resolver(id.into());
        if self.data_path.descriptors(&resource).is_empty() {
            self.data_path.hold(resource.clone(), resolver::open(&place, record.spec.sharing)?);
        }
        resolver::redirect(&place, record.spec.sharing, self.data_path.descriptors(&resource))?;
        attachment.resolver = Some(options.clone());
        self.data_path.send(Request::Resolver { id: id.into(), options });
        Ok(())
    }
}
