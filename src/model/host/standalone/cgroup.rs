//! Maps `--cgroup-parent` to a cgroup path. Takes the forms of both of Docker's cgroup drivers.

/// Bytes of a cgroup parent: the limit of one file name, which a slice is.
const BYTES_MAX: usize = 255;
/// The cgroup of the shims, beside those of the containers.
pub const SHIMS: &str = "shims";

/// Why a cgroup parent is rejected. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidParent {
    #[error("it contains \"..\": use a path from the root of the cgroup hierarchy, such as /batch")]
    Escapes,
    #[error("it must have at most {BYTES_MAX} bytes and no control characters")]
    Malformed,
    #[error("it is not a valid slice name: separate non-empty parts with single dashes, as in batch-low.slice")]
    Slice,
    #[error("the name \"{SHIMS}\" is reserved: choose another")]
    Reserved,
}

/// The path of the cgroup that holds the container's, without a trailing slash, so the hierarchy's root is empty.
/// `default` is the daemon's own parent, which a relative path starts from.
pub fn parent_path(given: &str, default: &str) -> Result<String, InvalidParent> {
    if given.len() > BYTES_MAX || given.contains(char::is_control) {
        return Err(InvalidParent::Malformed);
    }
    if let Some(name) = given.strip_suffix(".slice").filter(|name| !name.contains('/')) {
        return slice_path(name);
    }
    let parts: Vec<&str> = given.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    if parts.contains(&"..") {
        return Err(InvalidParent::Escapes);
    }
    let base = if given.starts_with('/') { "" } else { default };
    if !given.starts_with('/') && parts.first() == Some(&SHIMS) {
        return Err(InvalidParent::Reserved);
    }
    Ok(parts.iter().fold(base.to_owned(), |path, part| path + "/" + part))
}

/// Dashes nest slices (systemd.slice(5)): `a-b.slice` is `/a.slice/a-b.slice`, and `-.slice` is the root.
fn slice_path(name: &str) -> Result<String, InvalidParent> {
    if name == "-" {
        return Ok(String::new());
    }
    if name.split('-').any(str::is_empty) {
        return Err(InvalidParent::Slice);
    }
    let ends = name.match_indices('-').map(|(at, _)| at).chain([name.len()]);
    Ok(ends.fold(String::new(), |path, end| path + "/" + &name[..end] + ".slice"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_slices_are_mapped() {
        for (given, path) in [
            ("", "/own"),
            ("/", ""),
            ("/docker/buildx", "/docker/buildx"),
            ("//a/./b/", "/a/b"),
            ("batch/low", "/own/batch/low"),
            ("batch.slice", "/batch.slice"),
            ("a-b-c.slice", "/a.slice/a-b.slice/a-b-c.slice"),
            ("/a-b.slice", "/a-b.slice"),
            ("-.slice", ""),
        ] {
            assert_eq!(parent_path(given, "/own").as_deref(), Ok(path), "{given}");
        }
    }

    #[test]
    fn escapes_and_malformed_names_are_rejected() {
        for (given, error) in [
            ("..", InvalidParent::Escapes),
            ("/a/../../b", InvalidParent::Escapes),
            ("../a.slice", InvalidParent::Escapes),
            ("a\nb", InvalidParent::Malformed),
            (&"a".repeat(BYTES_MAX + 1), InvalidParent::Malformed),
            ("a--b.slice", InvalidParent::Slice),
            (".slice", InvalidParent::Slice),
            ("./shims/a", InvalidParent::Reserved),
        ] {
            assert_eq!(parent_path(given, "/own"), Err(error), "{given}");
        }
    }
}
