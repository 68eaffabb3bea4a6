//! The memory limit of this process, read from its control group (cgroup v1 or v2).
//!
//! `/proc/self/cgroup` names the process's cgroup, and `/proc/self/mountinfo` says where that hierarchy is mounted. The limit is the
//! smallest one on the path from the cgroup to the mount point. See the kernel's `Documentation/admin-guide/cgroup-v2.rst`.

use crate::{Error, Result};
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::sync::OnceLock;

/// The environment variable that replaces the cgroup's limit: a number of bytes, or `max` for no limit.
pub const MEMORY_LIMIT_VARIABLE: &str = "STELE_MEMORY_LIMIT_BYTES";
/// Values from here on mean no limit. Cgroup v1 reports that as 2^63, rounded down to a page.
const UNLIMITED: u64 = 1 << 60;

/// The memory limit in bytes of this process and its children together; `None` if there is none. It is read once.
///
/// # Errors
/// `InvalidArgument` if [`MEMORY_LIMIT_VARIABLE`] or a limit file of the cgroup holds no valid limit.
pub fn memory_limit() -> Result<Option<u64>> {
    static LIMIT: OnceLock<Result<Option<u64>>> = OnceLock::new();
    let read = || match std::env::var_os(MEMORY_LIMIT_VARIABLE) {
        Some(value) => from_variable(&value.to_string_lossy()),
        None => from_cgroups(Path::new("/")),
    };
    LIMIT.get_or_init(read).clone()
}

fn from_variable(text: &str) -> Result<Option<u64>> {
    match parse(text) {
        Some(0) | None => Err(Error::invalid(format!(
            "{MEMORY_LIMIT_VARIABLE} is '{text}': write a positive number of bytes, such as 2147483648, or max for no limit"
        ))),
        Some(bytes) => Ok((bytes < UNLIMITED).then_some(bytes)),
    }
}

fn parse(text: &str) -> Option<u64> {
    match text.trim() {
        "max" => Some(u64::MAX),
        number => number.parse().ok(),
    }
}

/// The smallest limit that applies, on the file system at `root`. A file that is missing or unreadable sets no limit.
fn from_cgroups(root: &Path) -> Result<Option<u64>> {
    let (cgroups, mounts) = (read(&root.join("proc/self/cgroup")), read(&root.join("proc/self/mountinfo")));
    let mut smallest = u64::MAX;
    for mount in mounts.lines().filter_map(Mount::parse) {
        let Some(own) = mount.relative_path(&cgroups) else { continue };
        let top = root.join(mount.point.strip_prefix("/").unwrap_or(&mount.point));
        for folder in own.ancestors() {
            smallest = smallest.min(limit_of(&top.join(folder), mount.version)?);
        }
    }
    Ok((smallest < UNLIMITED).then_some(smallest))
}

/// The limit of one cgroup; `u64::MAX` if it has none.
fn limit_of(folder: &Path, version: Version) -> Result<u64> {
    let path = folder.join(if version == Version::V1 { "memory.limit_in_bytes" } else { "memory.max" });
    let text = read(&path);
    if text.is_empty() {
        return Ok(u64::MAX);
    }
    let own = parse(&text).ok_or_else(|| {
        Error::invalid(format!("'{}' holds '{}', which is not a memory limit: set {MEMORY_LIMIT_VARIABLE}", path.display(), text.trim()))
    })?;
    // Cgroup v1 also reports the limit of ancestors that a container cannot see.
    let stat = read(&folder.join("memory.stat"));
    let inherited = stat.lines().find_map(|line| parse(line.strip_prefix("hierarchical_memory_limit ")?));
    Ok(own.min(inherited.unwrap_or(u64::MAX)))
}

fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// A mounted cgroup hierarchy that may have the memory controller.
#[derive(Debug)]
struct Mount {
    version: Version,
    /// The cgroup that appears at `point`.
    cgroup: PathBuf,
    point: PathBuf,
}

impl Mount {
    /// Parses a line of `mountinfo`: `ID PARENT DEVICE ROOT POINT OPTIONS… - TYPE SOURCE SUPER_OPTIONS`.
    fn parse(line: &str) -> Option<Self> {
        let (mount, filesystem) = line.split_once(" - ")?;
        let mut filesystem = filesystem.split(' ');
        let version = match filesystem.next()? {
            "cgroup2" => Version::V2,
            "cgroup" if has_memory(filesystem.nth(1)?) => Version::V1,
            _ => return None,
        };
        let mut paths = mount.split(' ').skip(3).map(unescape);
        Some(Self { version, cgroup: paths.next()?, point: paths.next()? })
    }

    /// The process's cgroup relative to the mount point; `None` if it is outside this mount. `cgroups` has lines of the form
    /// `ID:CONTROLLERS:PATH`.
    fn relative_path<'a>(&self, cgroups: &'a str) -> Option<&'a Path> {
        let path = cgroups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_match = if self.version == Version::V1 { has_memory(controllers) } else { controllers.is_empty() };
            is_match.then_some(path)
        })?;
        let relative = Path::new(path).strip_prefix(&self.cgroup).ok()?;
        relative.components().all(|part| matches!(part, Component::Normal(_))).then_some(relative)
    }
}

fn has_memory(list: &str) -> bool {
    list.split(',').any(|item| item == "memory")
}

/// Reverses the octal escapes of `mountinfo`.
fn unescape(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 25 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1_UNLIMITED: &str = "9223372036854771712\n";

    fn limit(cgroups: &str, mounts: &str, files: &[(&str, &str)]) -> Result<Option<u64>> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [("proc/self/cgroup", cgroups), ("proc/self/mountinfo", mounts)].iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        from_cgroups(root.path())
    }

    #[test]
    fn v2_takes_the_smallest_limit_on_the_path() {
        let files =
            [("cg/a/memory.max", "900\n"), ("cg/a/b/memory.max", "500\n"), ("cg/a/b/c/memory.max", "max\n"), ("cg/d/memory.max", "1\n")];
        assert_eq!(limit("0::/a/b/c\n", V2, &files), Ok(Some(500)));
        assert_eq!(limit("0::/a\n", V2, &files), Ok(Some(900)));
        assert_eq!(limit("0::/\n", V2, &files), Ok(None));
    }

    #[test]
    fn in_a_cgroup_namespace_the_mount_point_is_the_cgroup() {
        assert_eq!(limit("0::/\n", V2, &[("cg/memory.max", "700\n")]), Ok(Some(700)));
        assert_eq!(limit("0::/\n", V2, &[("cg/memory.max", "max\n")]), Ok(None));
        assert_eq!(limit("0::/../other\n", V2, &[("cg/memory.max", "700\n")]), Ok(None), "the process has left the namespace");
    }

    #[test]
    fn v1_uses_the_hierarchy_of_the_memory_controller() {
        let mounts = format!("{V2}31 25 0:27 / /cpu rw - cgroup cgroup rw,cpu\n32 25 0:28 / /m\\040m rw - cgroup cgroup rw,blkio,memory\n");
        let cgroups = "5:cpu:/x\n4:blkio,memory:/a/b\n0::/\n";
        let mut files = vec![("m m/a/b/memory.limit_in_bytes", V1_UNLIMITED), ("m m/x/memory.limit_in_bytes", "1\n")];
        assert_eq!(limit(cgroups, &mounts, &files), Ok(None));
        files.push(("m m/a/memory.limit_in_bytes", "800\n"));
        assert_eq!(limit(cgroups, &mounts, &files), Ok(Some(800)));
    }

    #[test]
    fn a_v1_container_sees_only_its_own_cgroup_and_the_inherited_limit() {
        let mounts = "32 25 0:28 /pods/one /m ro - cgroup cgroup rw,memory\n";
        let mut files = vec![("m/memory.limit_in_bytes", "600\n")];
        assert_eq!(limit("4:memory:/pods/one\n", mounts, &files), Ok(Some(600)));
        assert_eq!(limit("4:memory:/pods/two\n", mounts, &files), Ok(None));
        files.push(("m/memory.stat", "cache 0\nhierarchical_memory_limit 400\n"));
        assert_eq!(limit("4:memory:/pods/one\n", mounts, &files), Ok(Some(400)));
    }

    #[test]
    fn a_system_without_cgroups_has_no_limit_and_a_malformed_file_is_named() {
        assert_eq!(from_cgroups(tempfile::tempdir().unwrap().path()), Ok(None));
        let error = limit("0::/\n", V2, &[("cg/memory.max", "much\n")]).unwrap_err();
        assert!(error.message.contains("memory.max' holds 'much'"), "{error}");
    }

    #[test]
    fn the_variable_is_a_positive_number_or_max() {
        assert_eq!(from_variable("1024"), Ok(Some(1024)));
        assert_eq!(from_variable("max"), Ok(None));
        assert_eq!(from_variable(V1_UNLIMITED), Ok(None));
        for bad in ["", "0", "-1", "2Gi", "1e9"] {
            assert!(from_variable(bad).unwrap_err().message.contains(MEMORY_LIMIT_VARIABLE), "{bad}");
        }
    }
}
