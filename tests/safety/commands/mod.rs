//! Output escaping and network behaviour of the command line.

mod network;
mod output;
