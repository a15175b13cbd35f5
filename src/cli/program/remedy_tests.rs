use swarm_model::model::Advice;

#[test]
fn every_command_that_a_remedy_can_name_parses() {
    for command in Advice::all("7").into_iter().flat_map(|remedy| remedy.commands) {
        let words: Vec<_> = ["swarm".into()].into_iter().chain(command.args.iter().map(Into::into)).collect();
        if let Err(error) = super::CLIENT.read(&words) {
            panic!("{words:?}: {error}");
        }
    }
}

/// Errors and the reasons of waiting tasks name commands in plain text, often with placeholders for their arguments.
#[test]
fn every_command_and_flag_that_a_message_names_exists() {
    let (root, mut checked, mut unknown) = (super::CLIENT.command(), 0, Vec::new());
    let files = ignore::Walk::new(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).map(|entry| entry.unwrap().into_path());
    for path in files.filter(|path| path.extension().is_some_and(|it| it == "rs") && !path.ends_with("remedy_tests.rs"))
    {
        for quoted in std::fs::read_to_string(&path).unwrap().split(r#"\"swarm "#).skip(1) {
            let line = quoted.split('"').next().unwrap().replace('\\', " ");
            let mut command = &root;
            for word in line.split_whitespace() {
                let is_group = command.has_subcommands() && command.get_positionals().next().is_none();
                if ["daemon", "dev"].contains(&command.get_name())
                    || is_group && !word.starts_with(|c: char| c.is_ascii_lowercase())
                {
                    break;
                } else if let Some(below) = command.find_subcommand(word) {
                    command = below;
                } else if let Some(flag) = word.strip_prefix("--").and_then(|it| it.split('=').next()) {
                    let is_known = flag.contains('{')
                        || flag == "help"
                        || command.get_arguments().any(|it| it.get_long() == Some(flag));
                    unknown.extend((!is_known).then(|| format!("{}: {line}", path.display())));
                } else if is_group {
                    unknown.push(format!("{}: {line}", path.display()));
                }
            }
            checked += 1;
        }
    }
    assert!(checked > 200 && unknown.is_empty(), "{checked} checked: {unknown:#?}");
}
