//! Where an archive that the daemon sends goes: standard output or a file.

use crate::error::{CliError, Result};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use std::fs::File;
use std::io::{IsTerminal as _, Write};
use std::path::Path;

/// Refuses what would spill an archive over the terminal.
pub fn check(output: Option<&Path>) -> Result<()> {
    if output.is_none() && std::io::stdout().is_terminal() {
        return Err(CliError::hinted("refusing to write an archive to a terminal", "use -o FILE or > FILE"));
    }
    Ok(())
}

/// Writes an archive to a file; none is standard output.
///
/// # Errors
/// When the connection breaks or the file cannot be written: then what was there before is still there.
pub async fn write(archive: BoxStream<'static, Result<Bytes>>, output: Option<&Path>) -> Result<()> {
    let Some(path) = output else {
        // Who read it went away: there is nobody left to tell.
        return copy(archive, &mut std::io::stdout().lock(), |_| CliError::Exit(1)).await;
    };
    let fault = |error: std::io::Error| CliError::file("write", path, &error);
    // What a link leads to is replaced, not the link.
    let place = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    if std::fs::metadata(&place).is_ok_and(|found| !found.is_file()) {
        // A device or a pipe takes it piece by piece; a directory says what it is.
        let mut file = File::options().write(true).open(&place).map_err(fault)?;
        return copy(archive, &mut file, fault).await;
    }
    let folder = place.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Beside its place first: half an archive never stands under its name.
    let mut beside = tempfile::NamedTempFile::new_in(folder).map_err(fault)?;
    copy(archive, beside.as_file_mut(), fault).await?;
    beside.persist(&place).map(drop).map_err(|error| fault(error.error))
}

async fn copy(
    mut archive: BoxStream<'static, Result<Bytes>>,
    to: &mut impl Write,
    fault: impl Fn(std::io::Error) -> CliError,
) -> Result<()> {
    while let Some(chunk) = archive.next().await.transpose()? {
        to.write_all(&chunk).map_err(&fault)?;
    }
    to.flush().map_err(fault)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::stream;

    fn archive(pieces: Vec<Result<Bytes>>) -> BoxStream<'static, Result<Bytes>> {
        stream::iter(pieces).boxed()
    }

    #[tokio::test]
    async fn a_broken_archive_leaves_the_file_as_it_was() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("a.tar");
        write(archive(vec![Ok(Bytes::from_static(b"one")), Ok(Bytes::from_static(b" two"))]), Some(&file))
            .await
            .expect("it is written");
        assert_eq!(std::fs::read(&file).expect("it is there"), b"one two");
        let broken = archive(vec![Ok(Bytes::from_static(b"x")), Err(CliError::usage("broke"))]);
        assert!(write(broken, Some(&file)).await.is_err());
        assert_eq!(std::fs::read(&file).expect("it is there"), b"one two");
        assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 1, "nothing is left beside it");
    }

    #[tokio::test]
    async fn a_device_stays_one_and_a_directory_is_refused() {
        write(archive(vec![Ok(Bytes::from_static(b"x"))]), Some(Path::new("/dev/null"))).await.expect("it takes all");
        assert!(!std::fs::metadata("/dev/null").expect("it is there").is_file());
        assert!(write(archive(Vec::new()), Some(Path::new("/"))).await.is_err());
    }
}
