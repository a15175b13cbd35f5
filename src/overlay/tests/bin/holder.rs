//! The holder of relayed connections and the data path process, for the tests of this crate.

fn main() -> std::process::ExitCode {
    let mut args = std::env::args_os().skip(1);
    match args.next() {
        Some(word) if word == overlay::data_path::COMMAND => overlay::data_path::main(args),
        Some(_) | None => overlay::holder::main(),
    }
}
