//! Checks that the command lines in the manual's code blocks are valid.

use std::path::Path;

const SHELL_OPERATORS: [&str; 5] = ["|", "&&", ">", "<", ";"];

/// The `swarm` commands in a page's `sh` blocks, and after the prompts of its `console` blocks.
fn commands(page: &str) -> Vec<Vec<String>> {
    let page = page.replace("\\\n", "");
    let mut found = Vec::new();
    for (language, block) in page.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n')) {
        for line in block.lines() {
            let typed = match (language, line.split_once(' ')) {
                ("sh", _) => line,
                ("console", Some((prompt, typed))) if prompt.ends_with(['$', '#']) => typed,
                _ => continue,
            };
            let words = shlex::split(&typed.replace("; ", " ; ")).unwrap_or_else(|| panic!("an open quote: {line}"));
            let parts = words.split(|word| SHELL_OPERATORS.contains(&word.as_str()));
            found.extend(parts.filter(|part| part.first().is_some_and(|first| first == "swarm")).map(<[_]>::to_vec));
        }
    }
    found
}

#[test]
fn every_command_in_the_manual_parses() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let pages = std::fs::read_dir(top.join("docs")).expect("the manual").map(|entry| entry.expect("an entry").path());
    let (mut command, mut count, mut invalid) = (super::command(), 0, Vec::new());
    for page in pages.chain([top.join("README.md")]).filter(|path| path.extension().is_some_and(|it| it == "md")) {
        for words in commands(&std::fs::read_to_string(&page).expect("a page")) {
            count += 1;
            if let Err(error) = command.try_get_matches_from_mut(&words) {
                invalid.push(format!("{}: {}\n{error}", page.display(), words.join(" ")));
            }
        }
    }
    assert!(count > 200, "only {count} commands were found");
    assert!(invalid.is_empty(), "{}", invalid.join("\n"));
}
