//! Embeds the dashboard, if npm has built it into `src/ui/dist`. This is the last crate of the build, so a change to the
//! page recompiles no other.

use flate2::Compression;
use flate2::write::GzEncoder;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

const DIST: &str = "../ui/dist";

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?);
    let mut files = Vec::new();
    if Path::new(DIST).is_dir() {
        println!("cargo::rerun-if-changed={DIST}");
        list(Path::new(DIST), &mut files)?;
    } else {
        // Cargo takes a missing path for changed at every build, so watch where it will appear.
        println!("cargo::rerun-if-changed=../ui");
        println!("cargo::warning=building without the dashboard; run \"make ui\" first to include it");
    }
    files.sort();
    let mut table = String::new();
    for (number, file) in files.iter().enumerate() {
        let mut encoder = GzEncoder::new(fs::File::create(out.join(format!("{number}.gz")))?, Compression::best());
        io::copy(&mut fs::File::open(file)?, &mut encoder)?;
        encoder.finish()?;
        let name = file.strip_prefix(DIST).map_err(io::Error::other)?;
        table += &format!("({name:?}, include_bytes!(\"{number}.gz\")),\n");
    }
    fs::write(out.join("dashboard.rs"), format!("&[\n{table}]\n"))
}

fn list(directory: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        match path.is_dir() {
            true => list(&path, files)?,
            false => files.push(path),
        }
    }
    Ok(())
}
