//! The only way for a test to leave something out. It names what it needs; `.ci/count` lists every skip at the end of
//! `make test`. A skip is expected only if an independent probe confirms that this machine cannot provide that. With
//! `CI=true` any other skip fails its test, so neither a missing package nor a broken harness passes unnoticed.

use std::fmt::Display;
use std::io::Write;

use crate::cluster::tool;

/// What a test may need from the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// To run as root.
    Root,
    /// To mount a tmpfs.
    Mount,
    /// To mount this type of file system through a loop device.
    Loop(&'static str),
    /// The same on a file that FUSE serves.
    Fuse(&'static str),
    /// Network namespaces with bridges, veth pairs and a packet filter.
    NetworkNamespace,
    /// A time namespace.
    TimeNamespace,
    /// A memory cgroup.
    Cgroup,
    /// To trace a process that is not a child.
    Ptrace,
    /// A temporary directory whose file system tells what is in the page cache.
    PageCache,
    /// A program that `make tools` unpacks from this package, if the distribution has it.
    Package(&'static str),
}

impl Need {
    /// A shell command that succeeds if the machine can provide it. It may use the empty directory `$1`. Programs that
    /// `make tools` should have installed count as present.
    fn probe(self) -> String {
        let mount = r#"mount -t tmpfs tmpfs "$1" && umount "$1""#;
        let looped = |kind| format!(r#"{mount} && test -w "$(losetup -f)" && grep -qw {kind} /proc/filesystems"#);
        match self {
            Self::Root => r#"test "$(id -u)" = 0"#.to_owned(),
            Self::Mount => mount.to_owned(),
            Self::Loop(kind) => looped(kind),
            Self::Fuse(kind) => format!("{} && test -c /dev/fuse && true <> /dev/fuse", looped(kind)),
            Self::NetworkNamespace => format!(
                "{mount} && unshare --net sh -c '! command -v ip || ! command -v iptables || \
                 {{ ip link add br0 type bridge && ip link add ve0 type veth peer name ve1 && iptables -L INPUT; }}'"
            ),
            Self::TimeNamespace => "unshare --time --monotonic 1 true".to_owned(),
            Self::Cgroup => "cd /sys/fs/cgroup && { test -w memory/memory.limit_in_bytes || \
                             { test -w cgroup.subtree_control && grep -qw memory cgroup.subtree_control; }; }"
                .to_owned(),
            // Yama allows it to all, or the process has CAP_SYS_PTRACE (bit 19); and no seccomp filter may forbid it.
            Self::Ptrace => r#"scope=$(cat /proc/sys/kernel/yama/ptrace_scope || echo 0)
                caps=0x$(sed -n 's/^CapEff:\s*//p' /proc/self/status)
                test "$scope" = 0 -o "$scope" -lt 3 -a $((caps >> 19 & 1)) = 1 && { ! command -v strace || strace true; }"#
                .to_owned(),
            Self::PageCache => r#"stat -f -c %T "$1" | grep -qE '^(ext2/ext3|xfs)$'"#.to_owned(),
            // Only the package lists of `.ci/unpack` can prove that there is no such package. The system may have none.
            Self::Package(name) => format!(
                r#"command -v apt-cache || exit 1
                test -e "$TOOLS/apt/updated" || exit 0
                policy=$(LC_ALL=C apt-cache -c "$TOOLS/apt/config" policy {name}) || exit 0
                echo "$policy" | grep -q 'Candidate: [0-9]'"#
            ),
        }
    }

    fn is_available(self) -> bool {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let script = self.probe();
        let done =
            tool::command("sh").args(["-c", &script, "sh"]).arg(dir.path()).env("TOOLS", tool::directory()).output();
        done.expect("a shell runs").status.success()
    }
}

/// Reports that the running test leaves out `what`, because `need` failed for `reason`.
///
/// # Panics
/// With `CI=true`, if the machine can provide `need`.
#[track_caller]
pub fn skip(need: Need, what: &str, reason: &dyn Display) {
    let strict = std::env::var("CI").is_ok_and(|value| value == "true");
    // Not `eprintln!`: the test runner hides what a passing test prints that way.
    report(&mut std::io::stderr(), strict, need, what, reason);
}

/// The same for a given output and strictness.
#[track_caller]
pub fn report(to: &mut dyn Write, strict: bool, need: Need, what: &str, reason: &dyn Display) {
    let unexpected = need.is_available();
    let verdict = if unexpected { "UNEXPECTED: this machine can provide" } else { "this machine lacks" };
    let test = std::thread::current().name().unwrap_or("a test").to_owned();
    let line = format!("{test}: {what}: {reason} ({verdict} {need:?})").replace('\n', " ");
    to.write_all(format!("\nSKIPPED {line}\n").as_bytes()).expect("the skip is reported");
    assert!(!(strict && unexpected), "CI=true allows no unexpected skip: {line}");
}
