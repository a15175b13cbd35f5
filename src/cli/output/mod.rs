//! Terminal input and output: tables, templates, progress lines, prompts and escaping.

// First, because its macro applies to the modules below.
#[macro_use]
pub mod escape;

pub(crate) mod archive;
pub(crate) mod diff;
pub(crate) mod go_names;
pub(crate) mod logs;
pub(crate) mod progress;
pub(crate) mod prompt;
pub mod table;
pub(crate) mod template;
pub(crate) mod terminal;
pub(crate) mod warnings;
