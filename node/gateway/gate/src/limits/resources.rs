//! Sizes the default limits from the memory and the open files that this process may use.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use rustix::process::{Resource, getrlimit};

/// Files that are left for storage, peers, administrators and stdio servers.
const OTHER_FILES: usize = 1024;
/// A little more than a small call needs while it is in flight, with both of its connections.
const CALL_BYTES: usize = 80 << 10;
/// With this many, one user can still have 4,096 calls in flight.
pub(crate) const CALLS_MIN: usize = 5120;
const CALLS_MAX: usize = 32_768;
const CONNECTIONS_MIN: usize = 8192;
const UPSTREAM_CONNECTIONS_MIN: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeResources {
    pub(crate) memory_bytes: usize,
    open_files: usize,
}

impl NodeResources {
    /// Read once, so that a reload finds the same defaults. Unknown memory gives the lowest limits.
    pub(crate) fn of_this_process() -> Self {
        static READ: LazyLock<NodeResources> = LazyLock::new(|| NodeResources {
            memory_bytes: memory_bytes(Path::new("/")).unwrap_or(0),
            // A node raises its limit to the maximum when it starts.
            open_files: getrlimit(Resource::Nofile)
                .maximum
                .and_then(|files| files.try_into().ok())
                .unwrap_or(usize::MAX),
        });
        *READ
    }

    /// Calls get a quarter of the memory and a third of the sockets. Half of the sockets are for
    /// clients, and a sixth for idle connections to servers.
    pub(crate) fn calls(self) -> usize {
        let by_files = self.open_files.saturating_sub(OTHER_FILES) / 3;
        let by_memory = self.memory_bytes / 4 / CALL_BYTES;
        by_files.min(by_memory).clamp(CALLS_MIN, CALLS_MAX)
    }

    pub(crate) fn connections(self) -> usize {
        (self.calls() * 3 / 2).max(CONNECTIONS_MIN)
    }

    /// One slow server must not use up the files that storage needs.
    pub(crate) fn upstream_connections(self) -> usize {
        let files = self.open_files.saturating_sub(OTHER_FILES + self.connections());
        files.clamp(UPSTREAM_CONNECTIONS_MIN, self.calls())
    }
}

/// The machine's memory, or the lowest limit of this process's control group and those above it.
fn memory_bytes(root: &Path) -> Option<usize> {
    let machine = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let total = machine.lines().find_map(|it| it.strip_prefix("MemTotal:"))?;
    let kib: usize = total.split_whitespace().next()?.parse().ok()?;
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (mount, file) = match controllers {
            "" => ("sys/fs/cgroup", "memory.max"),
            "memory" => ("sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        let limit_of = |group: &Path| {
            let text = fs::read_to_string(root.join(mount).join(group).join(file)).ok()?;
            text.trim().parse::<usize>().ok()
        };
        Path::new(group).ancestors().filter_map(limit_of).min()
    });
    limits.chain([kib.saturating_mul(1024)]).min()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn the_scarcer_resource_sets_the_limits() {
        for (gib, open_files, limits) in [
            (0, 1024, [5120, 8192, 256]),
            (24, 10_240, [5120, 8192, 1024]),
            (1, 1 << 20, [5120, 8192, 5120]),
            (2, 1 << 20, [6553, 9829, 6553]),
            (24, 20_000, [6325, 9487, 6325]),
            (8, 65_536, [21_504, 32_256, 21_504]),
            (512, usize::MAX, [32_768, 49_152, 32_768]),
        ] {
            let resources = NodeResources { memory_bytes: gib << 30, open_files };
            let found =
                [resources.calls(), resources.connections(), resources.upstream_connections()];
            assert_eq!(found, limits, "{resources:?}");
        }
    }

    fn memory_with(files: &[(&str, &str)]) -> Option<usize> {
        let root = tempfile::tempdir().unwrap();
        let machine = ("proc/meminfo", "MemTotal:    8 kB\nMemFree: 1 kB\n");
        for (name, text) in files.iter().chain([&machine]) {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let mut file = fs::File::create(path).unwrap();
            file.write_all(text.as_bytes()).unwrap();
        }
        memory_bytes(root.path())
    }

    #[test]
    fn a_control_group_limits_the_memory() {
        assert_eq!(memory_with(&[]), Some(8192));
        let service = [
            ("proc/self/cgroup", "0::/system.slice/a.service\n"),
            ("sys/fs/cgroup/system.slice/a.service/memory.max", "max\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "5000\n"),
        ];
        assert_eq!(memory_with(&service), Some(5000));
        let container = [("proc/self/cgroup", "0::/\n"), ("sys/fs/cgroup/memory.max", "4000\n")];
        assert_eq!(memory_with(&container), Some(4000));
        let version_1 = [
            ("proc/self/cgroup", "5:cpu:/\n4:memory:/docker/1\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n"),
        ];
        assert_eq!(memory_with(&version_1), Some(3000));
    }
}
