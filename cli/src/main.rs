//! The code is in a library, because cargo can then compile it while it still optimises the daemons.

fn main() -> std::process::ExitCode {
    cli::main()
}
