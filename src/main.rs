//! The `holdfast` binary. All logic is in the library, so that a test can build a binary that acts as the next release.

use std::process::ExitCode;

use holdfast::Release;

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Restricts name resolution to files and DNS. A statically linked glibc would load other sources in
/// `/etc/nsswitch.conf` as libraries, and crash if they belong to another version of glibc. Search domains and `ndots`
/// still apply.
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
fn resolve_without_libraries() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const std::ffi::c_char, services: *const std::ffi::c_char) -> i32;
    }
    // SAFETY: both strings are NUL-terminated, and no other thread is running yet.
    let failed = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    assert_eq!(failed, 0, "glibc supports files and DNS");
}

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    resolve_without_libraries();
    // The Makefile, the Dockerfile and `build.rs` set the variable.
    let commit = option_env!("BUILD_COMMIT").filter(|commit| !["", "unknown"].contains(commit));
    holdfast::main(Release { commit: commit.map(|commit| commit.get(..8).unwrap_or(commit)), ..Release::CURRENT })
}
