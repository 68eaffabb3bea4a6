//! Output and input limits of the command line.
