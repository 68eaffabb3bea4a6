//! Replacements of the standard printing macros that escape control characters.
//!
//! This module is declared first and with `#[macro_use]`, so its macros shadow the standard ones in every command.

macro_rules! print {
    ($($argument:tt)*) => { ::std::print!("{}", $crate::print::escape(&format!($($argument)*))) };
}

macro_rules! println {
    () => { ::std::println!() };
    ($($argument:tt)*) => { ::std::println!("{}", $crate::print::escape(&format!($($argument)*))) };
}

macro_rules! eprint {
    ($($argument:tt)*) => { ::std::eprint!("{}", $crate::print::escape(&format!($($argument)*))) };
}

macro_rules! eprintln {
    ($($argument:tt)*) => { ::std::eprintln!("{}", $crate::print::escape(&format!($($argument)*))) };
}
