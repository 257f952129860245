//! `holdfast` posing as a later release: its peer protocol and data format versions are raised by `RELEASES_LATER`
//! (1 by default). Upgrade tests run it beside the current binary.

use std::process::ExitCode;

use holdfast::Release;
use holdfast_replica::node::format::NEWEST;

fn main() -> ExitCode {
    let later = std::env::var("RELEASES_LATER").ok().and_then(|number| number.parse().ok()).unwrap_or(1);
    let Release { protocol, .. } = Release::CURRENT;
    holdfast::main(Release {
        version: if later == 1 { "0.3.0" } else { "0.4.0" },
        commit: None,
        protocol: protocol + later,
        format: NEWEST + u32::from(later),
    })
}
