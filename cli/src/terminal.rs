//! Replacements of the standard printing macros that escape control characters.
//!
//! This module is declared first and with `#[macro_use]`, so its macros shadow the standard ones in every command.

use std::io::{ErrorKind, Write};

/// What a shell reports for a process that SIGPIPE has ended.
const BROKEN_PIPE: i32 = 141;

/// Writes to stdout, or exits: quietly if the reader has left, as `head` does. The code is not 0, as the command may be unfinished.
pub fn write(text: &str) {
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Ok(()) => {}
        Err(e) if e.kind() == ErrorKind::BrokenPipe => std::process::exit(BROKEN_PIPE),
        Err(e) => {
            ::std::eprintln!("error: cannot write to stdout: {e}");
            std::process::exit(1);
        }
    }
}

macro_rules! print {
    ($($argument:tt)*) => { $crate::terminal::write(&$crate::print::escape(&format!($($argument)*))) };
}

macro_rules! println {
    () => { $crate::terminal::write("\n") };
    ($($argument:tt)*) => { print!("{}\n", format_args!($($argument)*)) };
}

macro_rules! eprint {
    ($($argument:tt)*) => { ::std::eprint!("{}", $crate::print::escape(&format!($($argument)*))) };
}

macro_rules! eprintln {
    ($($argument:tt)*) => { ::std::eprintln!("{}", $crate::print::escape(&format!($($argument)*))) };
}
