//! The program `swarm`.

use std::process::ExitCode;

fn main() -> ExitCode {
    // A shim must have one thread and little memory: nothing else may happen before it.
    let mut args = std::env::args_os().skip(1);
    match args.next() {
        Some(word) if word == "shim" => runtime::shim::main(args),
        Some(word) if word == overlay::holder::COMMAND => overlay::holder::main(),
        Some(word) if word == overlay::data_path::COMMAND => {
            let warnings = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false);
            warnings.with_writer(std::io::stderr).init();
            overlay::data_path::main(args)
        }
        Some(word) if word == engine::proxy::COMMAND => engine::proxy::main(args),
        Some(_) | None => swarm_cli::run(),
    }
}
