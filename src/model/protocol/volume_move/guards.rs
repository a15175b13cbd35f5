//! The rules by which a node protects its volumes from late requests. The runtime and the simulator share them.

use super::project_data::{self, Retentions};
use super::{Expected, ListVersion};
use std::collections::BTreeSet;

/// Holds the complete staged copy `T` of one volume between its last pass and its installation.
///
/// A ticket is valid for one install, and only until the next pass begins or a container is given the volume that the
/// copy would replace.
#[derive(Debug)]
pub struct TicketSlot<T>(Option<(u128, T)>);

/// Why a copy may not be installed. The volume is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TicketError {
    /// The ticket is not the current one.
    Superseded,
    /// A container was given the volume after the ticket was issued.
    VolumeUsed,
}

impl<T> Default for TicketSlot<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> TicketSlot<T> {
    pub fn begin_pass(&mut self) {
        self.0 = None;
    }

    pub fn is_issued(&self) -> bool {
        self.0.is_some()
    }

    /// `ticket` must differ from all earlier ones.
    pub fn issue(&mut self, ticket: u128, copy: T) {
        self.0 = Some((ticket, copy));
    }

    /// Takes the copy out. An outdated ticket leaves the current one valid.
    pub fn redeem(&mut self, ticket: u128, was_used: impl FnOnce(&T) -> bool) -> Result<T, TicketError> {
        let (_, copy) = self.0.take_if(|(current, _)| *current == ticket).ok_or(TicketError::Superseded)?;
        if was_used(&copy) { Err(TicketError::VolumeUsed) } else { Ok(copy) }
    }
}

/// The volumes that a node must not prune.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reservations {
    pub names: BTreeSet<String>,
    /// An entry stays for as long as its volume exists.
    pub project_data: Retentions,
    /// Of the newest list.
    pub version: Option<ListVersion>,
}

impl Reservations {
    /// Whether a newer list has arrived before this one, or it was made without the node's report. Nothing may be deleted
    /// because of an outdated list.
    pub fn is_outdated(&self, list: &Expected) -> bool {
        self.is_late(list) || list.version.is_some_and(|version| version.index == 0)
    }

    fn is_late(&self, list: &Expected) -> bool {
        self.version.zip(list.version).is_some_and(|(known, new)| new.precedes(known))
    }

    /// An outdated list still adds reservations, because below feature level 5 a recovery leaves no mark in its version.
    /// A volume that does not exist stays reserved: its disk may return, and the list was made without knowing of it.
    pub fn update(&mut self, list: Expected, exists: impl Fn(&str) -> bool) {
        if !self.is_outdated(&list) {
            self.names.retain(|name| !exists(name));
            self.project_data.retain(|name, _| exists(name));
        }
        if !self.is_late(&list) {
            self.version = list.version;
        }
        self.names.extend(list.reserved);
        for (name, retention) in list.project_data {
            project_data::extend(&mut self.project_data, name, retention);
        }
    }
}
