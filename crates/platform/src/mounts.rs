//! The file systems that are mounted in this process's container.

use std::path::PathBuf;

/// One mounted directory or file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The mount point.
    pub path: PathBuf,
    /// The origin of the content.
    pub kind: MountKind,
    /// Whether the mount permits writes. The permissions of its files may still forbid them.
    pub is_writable: bool,
}

/// The origin of a mount, which determines whether it outlives its container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MountKind {
    /// A named volume, a disk, or a path of the host.
    Persistent,
    /// A volume that the container engine has created because the image declares it.
    Anonymous,
    /// A whole `tmpfs`.
    Memory,
}

/// Returns all mounts except that of the root directory. The list is empty unless this is Linux.
pub fn all() -> Vec<Mount> {
    let table = crate::system::read_proc("self/mountinfo").unwrap_or_default();
    table.lines().filter_map(parse).collect()
}

/// Parses a line of the table that `proc_pid_mountinfo(5)` describes.
fn parse(line: &str) -> Option<Mount> {
    let (mount, file_system) = line.split_once(" - ")?;
    let mut fields = mount.split(' ').skip(3);
    let (source, path, options) = (fields.next()?, fields.next()?, fields.next()?);
    // Docker, Podman and containerd name an anonymous volume with 64 hexadecimal digits.
    let name = source.trim_end_matches("/_data").rsplit('/').next()?;
    let kind = if name.len() == 64 && name.bytes().all(|it| it.is_ascii_hexdigit()) {
        MountKind::Anonymous
    } else if source == "/" && file_system.starts_with("tmpfs ") {
        MountKind::Memory
    } else {
        MountKind::Persistent
    };
    (path != "/").then(|| Mount {
        path: path.replace("\\040", " ").into(),
        kind,
        is_writable: options.starts_with("rw"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_of_a_mount_determines_its_kind() {
        let id = "0f".repeat(32);
        for (source, file_system, kind) in [
            (format!("/volumes/{id}/_data"), "ext4", MountKind::Anonymous),
            (format!("/volumes/{id}"), "xfs", MountKind::Anonymous),
            ("/volumes/zoo1/_data".into(), "ext4", MountKind::Persistent),
            ("/".into(), "ext4", MountKind::Persistent),
            ("/data".into(), "tmpfs", MountKind::Persistent),
            ("/".into(), "tmpfs", MountKind::Memory),
        ] {
            let line = format!("9 8 0:7 {source} /my\\040data ro master:1 - {file_system} x rw");
            let expected = Mount {
                path: "/my data".into(),
                kind,
                is_writable: false,
            };
            assert_eq!(parse(&line), Some(expected));
        }
        assert_eq!(parse("9 8 0:7 / / rw - overlay overlay rw"), None);
    }
}
