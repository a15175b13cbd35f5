//! Files as people save and paste them.

use super::*;

fn encodings(text: &str) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for text in [text.to_owned(), text.replace('\n', "\r\n"), text.replace('\n', "\r")] {
        let marked = format!("\u{feff}{text}");
        all.push(text.into_bytes());
        all.push(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
        all.push(marked.encode_utf16().flat_map(u16::to_be_bytes).collect());
        all.push(marked.into_bytes());
    }
    all
}

#[test]
fn every_unicode_encoding_and_line_end_reads_alike_in_every_kind_of_file() {
    let files = [
        ("in.yml", "services:\n  web:\n    extends: {file: base.yml, service: base}\n    env_file: a.env\n"),
        ("base.yml", "services:\n  base:\n    image: web:1\n    user: $WHO\n"),
        (".env", "WHO=zoë\nB=1\n"),
        ("a.env", "A=\u{1f600}\nB=2\n"),
    ];
    let read = |form: usize| {
        let saved = files.map(|(name, text)| (format!("/project/{name}"), encodings(text).swap_remove(form)));
        config(&sources(&["include: [in.yml]"]), &environment(), &Memory(saved.into())).unwrap().yaml
    };
    assert!(read(0).contains("zoë") && read(0).contains('\u{1f600}'));
    (1..12).for_each(|form| assert_eq!(read(form), read(0), "{form}"));
}

#[test]
fn pasted_characters_are_named_with_their_line() {
    for (lines, cause) in [
        ("user: a\n\u{a0}\u{a0}tty: true", "no-break space"),
        ("environment:\n  \u{a0}A: b", "no-break space"),
        ("user: a\nhostname:\u{a0}b", "no-break space"),
        ("user: a\nt\u{200b}ty: true", "zero-width space"),
        ("user: a\nports: ['80\u{200b}']", "zero-width space"),
        ("ports:\n  - \u{201c}80:80\u{201d}", "curly quote"),
    ] {
        let found = errors(&service(lines));
        assert!(found.iter().any(|error| error.starts_with("stack.yml:5:") && error.contains(cause)), "{found:?}");
    }
    assert!(errors(&service("environment:\n  - \u{201c}A=b\u{201d}"))[0].contains("curly quote"));
    assert!(warnings(&service("command:\n  - \u{201e}hallo\u{201c}"))[0].contains("curly quote"));
    assert!(warnings(&service("user: \u{201c}a\u{201d}"))[0].starts_with("stack.yml:4:11: a curly quote"));
    assert_eq!(warnings(&service("user: 'a\u{a0}b' # c\u{a0}d\nlabels:\n  a: |\n    x\n    \u{a0}y")), [""; 0]);
    let dotenv = [SourceFile { name: ".env".to_owned(), text: "A=1\n\u{200b}B=2".to_owned() }];
    assert!(variables(&dotenv, &environment()).unwrap_err()[0].to_string().starts_with(".env:2:1: a zero-width space"));
}
