//! Containers that are started more than once. Between two runs there is a specification, a log and a root file system,
//! and nothing in the kernel.

use fsutil::Fsync;
use std::io;

use super::{Containers, Error, Result, blocking, builder, check_id, io_error};
use crate::shim::protocol::{EXIT_FILE, Response, SPEC_FILE};
use crate::spec::{ContainerSpec, Resources};

impl Containers {
    /// Writes down what a container is made of, or is from now on. Makes nothing of it: see [`Self::make_again`].
    /// Until then it has no [`Self::status`].
    pub async fn describe(&self, id: &str, spec: &ContainerSpec) -> Result<()> {
        check_id(id)?;
        let dir = self.state_dir(id);
        builder().recursive(true).create(&dir).map_err(io_error("create", &dir))?;
        let path = dir.join(SPEC_FILE);
        let text = serde_json::to_vec(spec).map_err(|error| io_error("write", &path)(error.into()))?;
        // Whole or not at all: it is read at any time, and after the host has stopped hard.
        let (partial, place) = (path.with_extension("new"), path.clone());
        let (this, id) = (self.clone(), id.to_owned());
        let written = blocking(move || {
            let written = fsutil::replace(&place, &partial, &text, fsutil::PRIVATE, Fsync::FileAndDirectory);
            this.inner.cache.spec_changed(&id);
            written
        });
        written.await?.map_err(io_error("write", &path))
    }

    /// Makes a container that was described, also one that has run before: its log goes on, how it ended is forgotten.
    /// Its program waits for [`Self::start`]. On an error it is described and no more.
    pub async fn make_again(&self, id: &str) -> Result<()> {
        check_id(id)?;
        let (state_dir, run_dir) = (self.state_dir(id), self.run_dir(id));
        if !state_dir.join(SPEC_FILE).exists() {
            return Err(Error::NotFound(id.to_owned()));
        }
        // The shim of the last run goes a moment after it has told the end.
        self.end_silent_shim(id).await?;
        self.clear(id).await?;
        self.inner.cache.forget_run(id);
        let exit = state_dir.join(EXIT_FILE);
        match std::fs::remove_file(&exit) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error("remove", &exit)(error)),
            Ok(()) | Err(_) => {}
        }
        builder().create(&run_dir).map_err(io_error("create", &run_dir))?;
        let message = match self.spawn_shim(id, &state_dir, &run_dir).await {
            Ok(Response::State { .. }) => return Ok(()),
            Ok(Response::Failed { message, .. }) => message,
            Ok(Response::Done | Response::Running { .. } | Response::Exited { .. }) => {
                "unexpected response from the shim".to_owned()
            }
            Err(error) => {
                let _ = self.clear(id).await; // The next try does it again.
                return Err(error);
            }
        };
        let _ = self.clear(id).await;
        Err(Error::Create { id: id.to_owned(), message })
    }

    /// Removes what the kernel and the run directory hold of a container that does not run.
    async fn clear(&self, id: &str) -> Result<()> {
        let cgroup = self.cgroup(id)?;
        blocking(move || cgroup.remove()).await??;
        let run_dir = self.run_dir(id);
        match std::fs::remove_dir_all(&run_dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error("remove", &run_dir)(error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Gives a container other limits, now if it runs and with its next start in any case. What is zero stays as it was
    /// until then.
    pub async fn change_limits(&self, id: &str, resources: Resources) -> Result<()> {
        let spec = ContainerSpec { resources: resources.clone(), ..self.spec(id)? };
        if self.run_dir(id).is_dir() && self.exit(id)?.is_none() {
            let cgroup = self.cgroup(id)?;
            blocking(move || cgroup.change_limits(&resources)).await??;
        }
        self.describe(id, &spec).await
    }
}
