//! A command line as words, and environment files.

/// Most words of a command: as many as a file may have values.
const WORDS_MAX: usize = 50_000;

/// Splits a command as a POSIX shell does: blanks separate, `'…'` is literal, in `"…"` a backslash escapes
/// `$ " \` and the backquote, outside it escapes anything. No expansion.
pub(crate) fn split(text: &str) -> Result<Vec<String>, &'static str> {
    split_as(text, false)
}

/// Splits a command as `docker stack` does. Unlike in [`split`], a backslash escapes any character, also in `"…"`, and
/// a `#` that begins a word comments out the rest of its line. An escaped line break still joins two lines: Docker passes
/// it on as an argument, which breaks commands that work here.
pub(crate) fn split_like_docker(text: &str) -> Result<Vec<String>, &'static str> {
    split_as(text, true)
}

fn split_as(text: &str, docker: bool) -> Result<Vec<String>, &'static str> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if words.len() > WORDS_MAX {
            return Err("it has more than 50000 words");
        }
        match c {
            ' ' | '\t' | '\r' | '\n' => words.extend(word.take()),
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('\'') => break,
                        Some(c) => word.push(c),
                        None => return Err("unterminated '"),
                    }
                }
            }
            '"' => double_quoted(&mut chars, word.get_or_insert_default(), docker)?,
            '#' if docker && word.is_none() => _ = chars.find(|c| *c == '\n'),
            '\\' => match chars.next() {
                Some('\n') => {}
                Some(c) => word.get_or_insert_default().push(c),
                None => return Err("it ends in a backslash"),
            },
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(words)
}

fn double_quoted(chars: &mut std::str::Chars<'_>, word: &mut String, docker: bool) -> Result<(), &'static str> {
    loop {
        match chars.next() {
            Some('"') => return Ok(()),
            Some('\\') => match chars.next() {
                Some('\n') => {}
                Some(c) if docker => word.push(c),
                Some(c @ ('$' | '"' | '\\' | '`')) => word.push(c),
                Some(c) => word.extend(['\\', c]),
                None => return Err("unterminated \""),
            },
            Some(c) => word.push(c),
            None => return Err("unterminated \""),
        }
    }
}

/// Splits a command as Compose does. `\t` and `\n` are escapes, and `$(…)` and backquotes group words. An unquoted
/// `; & | < >` ends the command, and is returned with the words before it.
pub fn split_like_compose(text: &str) -> Result<(Vec<String>, Option<char>), &'static str> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // What closes the open quote, and whether the text is inside backquotes.
    let (mut closer, mut in_backquotes) = (None, false);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if words.len() > WORDS_MAX {
            return Err("it has more than 50000 words");
        }
        let is_bare = closer.is_none() && !in_backquotes;
        let kept = match c {
            '\\' if closer != Some('\'') => match chars.next().ok_or("it ends in a backslash")? {
                't' => Some('\t'),
                'n' => Some('\n'),
                escaped => Some(escaped),
            },
            ' ' | '\t' | '\r' | '\n' if is_bare => {
                words.extend(word.take());
                continue;
            }
            ';' | '&' | '|' | '<' | '>' if is_bare => {
                let is_descriptor =
                    |word: &String| c == '>' && !word.is_empty() && word.bytes().all(|b| b.is_ascii_digit());
                words.extend(word.filter(|word| !is_descriptor(word)));
                return Ok((words, Some(c)));
            }
            '"' | '\'' if closer.is_none_or(|closer| closer == c) => {
                closer = closer.xor(Some(c));
                None
            }
            '`' if closer.is_none() => {
                in_backquotes = !in_backquotes;
                Some(c)
            }
            '(' if is_bare && word.as_ref().is_some_and(|word| word.ends_with('$')) => {
                closer = Some(')');
                Some(c)
            }
            ')' if closer == Some(')') => closer.take(),
            '(' | ')' if is_bare || closer == Some(')') => return Err("it has an unquoted parenthesis"),
            c => Some(c),
        };
        word.get_or_insert_default().extend(kept);
    }
    if closer.is_some() || in_backquotes {
        return Err("a quote or $( is not closed");
    }
    words.extend(word);
    Ok((words, None))
}

/// One line of an environment file: `KEY=value`, or `KEY` alone, which takes the value of the caller's environment.
pub(crate) type Variable = (String, Option<String>);

/// Reads `KEY=value` lines as docker does: no quoting, no expansion; blank lines and lines that begin with # are skipped.
/// `export` may stand before a name. The error has the line's number and what is wrong.
pub(crate) fn env_file(text: &str) -> Result<Vec<Variable>, (usize, String)> {
    let mut variables = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let line = line.strip_prefix("export ").map_or(line, str::trim_start);
        let (key, value) = line.split_once('=').map_or((line, None), |(key, value)| (key, Some(value.to_owned())));
        if let Some((_, why)) = super::lookalike(key) {
            return Err((index + 1, why));
        }
        // Blanks before the equals sign are part of no name.
        if key.is_empty() || key.contains([' ', '\t']) {
            return Err((index + 1, "expected NAME=value, with no whitespace in the name".to_owned()));
        }
        variables.push((key.to_owned(), value));
    }
    Ok(variables)
}
