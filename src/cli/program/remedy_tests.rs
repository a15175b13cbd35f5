use swarm_core::model::Advice;

#[test]
fn every_command_that_a_remedy_can_name_parses() {
    for command in Advice::all("7").into_iter().flat_map(|remedy| remedy.commands) {
        let words: Vec<_> = ["swarm".into()].into_iter().chain(command.args.iter().map(Into::into)).collect();
        if let Err(error) = super::CLIENT.read(&words) {
            panic!("{words:?}: {error}");
        }
    }
}
