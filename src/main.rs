//! The `holdfast` binary. All logic is in the library, so that a test can build a binary that acts as the next release.

use std::process::ExitCode;

use holdfast::Release;

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Gives jemalloc one arena for two CPUs instead of eight. A runtime worker moves to another thread when it blocks, and
/// each arena that it has used keeps its own free pages. `_RJEM_MALLOC_CONF` overrides this.
#[cfg(feature = "jemalloc")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_OPTIONS: &[u8; 18] = b"narenas_ratio:0.5\0";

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

#[cfg(all(test, feature = "jemalloc", target_os = "linux"))]
mod tests {
    use std::ptr::null_mut;

    /// The option is not in jemalloc's manual, so an update could drop it.
    #[test]
    fn the_allocator_has_one_arena_for_two_cpus() {
        #[expect(clippy::disallowed_methods, reason = "the allocator counts the real CPUs")]
        let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap();
        let cpus = cpuinfo.lines().filter(|line| line.starts_with("processor")).count();

        let mut arenas: u32 = 0;
        let mut len = size_of::<u32>();
        // SAFETY: jemalloc writes at most `len` bytes to `arenas`, which has the type that it documents for the name.
        let code = unsafe {
            tikv_jemalloc_sys::mallctl(c"opt.narenas".as_ptr(), (&raw mut arenas).cast(), &raw mut len, null_mut(), 0)
        };

        assert_eq!(code, 0);
        assert!(arenas as usize <= cpus.div_ceil(2), "{arenas} arenas for {cpus} CPUs");
    }
}
