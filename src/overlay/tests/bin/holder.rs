//! The holder of relayed connections alone, for the tests of this crate.

fn main() -> std::process::ExitCode {
    overlay::holder::main()
}
