//! Cargo requires a target in every package. `Cargo.toml` explains what this package is for.

fn main() {}
