//! Hands whole tables to the program `nft`. One call is one transaction: all of it or nothing. Changes of their content go
//! by [`crate::netfilter`].
//!
//! As text, not as the JSON of the same program: the text is what nft(8) documents and what people see
//! when they look at a host, and it is a tenth of the size.

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use serde_json::Value;
use std::io::{self, Write};
use std::process::{Command, Stdio};

/// Bytes of `nft`'s complaint that are passed on.
const MESSAGE_BYTES_MAX: usize = 400;

fn started(source: io::Error) -> FabricError {
    match source.kind() {
        io::ErrorKind::NotFound => FabricError::NftMissing(source),
        _ => FabricError::Socket { what: "run nft".into(), source },
    }
}

/// Runs a firewall tool with `input`. Gives its output, or its complaint on one line.
pub(crate) fn run(program: &str, args: &[&str], input: &str) -> io::Result<Result<String, String>> {
    let mut command = Command::new(program);
    let mut child = command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    // The tools read all of their input before they write anything, so this cannot block both ways.
    let written = child.stdin.take().map_or(Ok(()), |mut pipe| pipe.write_all(input.as_bytes()));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        let text = String::from_utf8_lossy(&output.stderr);
        // nft gives each error, its input line, and marks that point into it. Later errors mostly follow from the first.
        let is_marks = |word: &&str| word.chars().all(|c| "^~".contains(c));
        let words: Vec<_> = text.split_whitespace().take_while(|word| !is_marks(word)).collect();
        let text = if words.is_empty() { output.status.to_string() } else { words.join(" ") };
        return Ok(Err(text.chars().take(MESSAGE_BYTES_MAX).collect()));
    }
    written.map(|()| Ok(String::from_utf8_lossy(&output.stdout).into_owned()))
}

fn nft(place: &Netns, what: &str, args: &[&str], input: &str) -> Result<String> {
    let output = place.enter(|| run("nft", args, input))?.map_err(started)?;
    output.map_err(|message| FabricError::Nft { what: what.into(), message })
}

/// Applies `script` (the syntax of nft(8)) in `place`; `what` names it in errors.
pub(crate) fn apply(place: &Netns, what: &str, script: &str) -> Result<()> {
    if script.is_empty() { Ok(()) } else { nft(place, what, &["-f", "-"], script).map(drop) }
}

/// The same as a dry run.
pub(crate) fn check(place: &Netns, what: &str, script: &str) -> Result<()> {
    nft(place, what, &["-c", "-f", "-"], script).map(drop)
}

/// What `nft ARGS` prints.
pub(crate) fn print(place: &Netns, args: &[&str]) -> Result<String> {
    nft(place, &args.join(" "), args, "")
}

/// What `nft -j ARGS` prints, as JSON.
pub(crate) fn list(place: &Netns, args: &[&str]) -> Result<Value> {
    let what = args.join(" ");
    let text = nft(place, &what, &[&["-j"], args].concat(), "")?;
    serde_json::from_str(&text).map_err(|e| FabricError::Nft { what, message: format!("cannot parse its output: {e}") })
}

/// Those of one kind (`chain`, `rule`, `set`) in what [`list`] returned.
pub(crate) fn objects<'a>(listing: &'a Value, kind: &'a str) -> impl Iterator<Item = &'a Value> {
    listing.get("nftables").and_then(Value::as_array).into_iter().flatten().filter_map(move |o| o.get(kind))
}
