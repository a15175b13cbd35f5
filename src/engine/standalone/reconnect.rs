//! Other networks for a container that runs.

use super::builder::{FILES, Maker, blocking};
use super::ports::bound;
use super::run::{failed, write};
use super::{Record, Refused};
use crate::tasks::{NetworkNote, Notes};

impl Maker {
    /// Puts it where `record` says, and returns where that is. On an error it is where it was.
    pub async fn rewire(&self, record: &Record) -> Result<Vec<NetworkNote>, Refused> {
        let spec = self.engine.containers.spec(&record.id).map_err(|error| failed(&error))?;
        let mut place = self.place(record).await?;
        // A linked container that has stopped gets its line back when it starts.
        place.linked = self.linked(record).await.into_iter().flatten().collect();
        let notes = Notes::of(&spec);
        // They lead to it again when there is a way.
        let ports = if place.has_way_out() { notes.ports } else { Vec::new() };
        let attached = {
            let _turn = self.ports.lock().await;
            let leads_out = |id| place.networks.get(id).is_some_and(|network| !network.internal);
            if !notes.networks.iter().any(|note| leads_out(&note.id)) {
                // Nobody held them for it meanwhile.
                ports.iter().try_for_each(|port| bound(port, &record.name).map(drop))?;
            }
            place.fabric.change(record.task, place.spec(record, &spec.hostname, ports)).await
        };
        let attached = attached.map_err(|error| failed(&error))?;
        let dir = self.engine.files(&record.id);
        // The container has the files mounted: they are written, not replaced.
        let texts = [attached.hosts, attached.resolv_conf];
        let written =
            blocking(move || FILES.into_iter().zip(texts).try_for_each(|(name, text)| write(&dir, name, &text))).await;
        if let Err(error) = written {
            // Its links are changed: whoever asked has to know it there.
            tracing::error!(
                container = record.id,
                %error,
                "failed to update the container's hosts and resolv.conf files"
            );
        }
        Ok(place.notes())
    }
}
