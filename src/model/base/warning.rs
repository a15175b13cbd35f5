//! Warnings: what a user should know of a request that goes ahead.
//!
//! A warning is only for what loses, exposes and falsifies nothing, for what the user has asked for in so many words, and
//! for what Docker does too in a command that has Docker's meaning. Anything else needs another default, or is a
//! [hazard](crate::hazard). What lasts is also a problem in the status.

use std::fmt;

crate::codes! {
    /// The kind of a warning. `docs/hazards.md` lists them.
    enum WarningCode {
        /// The client, its context or its builder is not set up as the command expects.
        ClientSetup = "client-setup",
        /// Replicas or services do not see each other's files.
        DataApart = "data-apart",
        /// Data is not brought along, or does not outlive its task.
        DataNotKept = "data-not-kept",
        /// A container's version of a file is kept, or the deployed one.
        FileKept = "file-kept",
        /// A guard stays although the change lacks it, or a port stays on loopback.
        GuardKept = "guard-kept",
        GuardWeakened = "guard-weakened",
        /// A host lacks something, or has a setting with a catch.
        HostSetup = "host-setup",
        /// An image or its digest is not available everywhere.
        ImageAvailability = "image-availability",
        ImagePolicy = "image-policy",
        /// The response lacks a part, or a step after the change has failed.
        Incomplete = "incomplete",
        /// A service or the cluster will not be available for a while.
        Interruption = "interruption",
        /// An object stays as it is, although the files differ or lack it.
        LeftUnchanged = "left-unchanged",
        /// What is written is valid, and probably not what was meant.
        LikelyMistake = "likely-mistake",
        /// A mount is what an earlier deploy has made it, and that deploy has said so.
        MountAsBefore = "mount-as-before",
        /// A setting would make no difference here.
        NoEffect = "no-effect",
        /// A completed service does not run again.
        NotRunAgain = "not-run-again",
        /// Files of the project are not uploaded.
        NotUploaded = "not-uploaded",
        /// From a server that sends no code, or one that this release does not know.
        Other = "other",
        /// Something has another meaning here than it has for another tool.
        OtherMeaning = "other-meaning",
        /// What a restore takes or leaves out.
        Restore = "restore",
        /// A route does not answer, or has no certificate yet.
        RouteDown = "route-down",
        /// Several tasks use one directory at once.
        SharedDirectory = "shared-directory",
        SettingIgnored = "setting-ignored",
        /// A volume's data is in the trash.
        Trash = "trash",
        /// Some data gets no backup or no standby.
        Unprotected = "unprotected",
        VariableUnset = "variable-unset",
    }
}

impl WarningCode {
    pub fn with(self, message: impl Into<String>) -> Warning {
        self.at(Note { message: message.into(), ..Note::default() })
    }

    pub fn at(self, note: Note) -> Warning {
        Warning { code: self, note }
    }

    /// Whether it is shown only on request. It asks for nothing and would come with every deploy, which teaches users to
    /// skip the other warnings.
    pub fn is_verbose(self) -> bool {
        matches!(self, Self::NoEffect | Self::MountAsBefore)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    pub code: WarningCode,
    pub note: Note,
}

impl Warning {
    /// Names what it is about, such as `service web`, before its message.
    pub fn about(mut self, subject: impl fmt::Display) -> Self {
        self.note.message = format!("{subject}: {}", self.note.message);
        self
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.note.fmt(f)
    }
}

/// One line about one place of a file: `stack.yml:12:7: services.web.prots: unknown key (did you mean ports?)`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
    /// Name of the file as it was given. Empty if it is about none.
    pub file: String,
    /// From 1; 0 when it is about the file as a whole.
    pub line: usize,
    /// From 1, in characters.
    pub column: usize,
    /// Keys from the top of the file, joined by dots; empty for the file as a whole.
    pub path: String,
    /// What is wrong and what to do.
    pub message: String,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "{}:{}:{}: ", self.file, self.line, self.column)?;
        } else if !self.file.is_empty() {
            write!(f, "{}: ", self.file)?;
        }
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.message)
    }
}
