//! Validates and splits znode paths. It accepts exactly the paths that ZooKeeper accepts.
//!
//! Spec: `spec/service/service.md`.

use thiserror::Error;

/// The reason why a path is invalid. Positions count UTF-16 code units, as in ZooKeeper's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum PathError {
    /// The path has no characters.
    #[error("a path must not be empty: the root is \"/\"")]
    Empty,
    /// The first character is not a slash.
    #[error("a path must start with '/'")]
    Relative,
    /// The last character of a path other than the root is a slash.
    #[error("a path must not end with '/'")]
    TrailingSlash,
    /// The path has two consecutive slashes.
    #[error("a path must not contain an empty node name (position {0})")]
    EmptyName(usize),
    /// An element is `.` or `..`.
    #[error("a path must not contain '.' or '..' as a node name (position {0})")]
    Dots(usize),
    /// The path contains NUL, a control character, or a code unit from U+D800 to U+F8FF or from
    /// U+FFF0 to U+FFFF. The first range includes the surrogates, so all characters above U+FFFF
    /// are forbidden too.
    #[error("a path must not contain the character U+{unit:04X} (position {at})")]
    Forbidden {
        /// The forbidden UTF-16 code unit.
        unit: u16,
        /// The position of the code unit.
        at: usize,
    },
}

/// Checks that `path` is a valid znode path.
///
/// # Errors
/// Returns the first rule that the path violates.
pub fn validate(path: &str) -> Result<(), PathError> {
    if path.is_empty() {
        return Err(PathError::Empty);
    }
    if !path.starts_with('/') {
        return Err(PathError::Relative);
    }
    if path.len() == 1 {
        return Ok(());
    }
    if path.ends_with('/') {
        return Err(PathError::TrailingSlash);
    }
    if is_plain(path.as_bytes()) {
        return Ok(());
    }
    let mut at = 1;
    for name in path[1..].split('/') {
        if name.is_empty() {
            return Err(PathError::EmptyName(at));
        }
        if name == "." || name == ".." {
            return Err(PathError::Dots(at + name.len() - 1));
        }
        for unit in name.encode_utf16() {
            if is_forbidden(unit) {
                return Err(PathError::Forbidden { unit, at });
            }
            at += 1;
        }
        at += 1;
    }
    Ok(())
}

/// Returns whether the path is printable ASCII and no name is empty or starts with a dot. The loop
/// has no branches, so the compiler can vectorize it.
fn is_plain(path: &[u8]) -> bool {
    let pairs = path.iter().zip(&path[1..]);
    pairs.fold(true, |plain, (before, byte)| {
        plain & matches!(byte, b' '..=b'~') & !((*before == b'/') & matches!(byte, b'/' | b'.'))
    })
}

const fn is_forbidden(unit: u16) -> bool {
    matches!(unit, 0..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..=0xffff)
}

/// Returns the path of the parent, or `None` for the root and for a path without a slash.
pub fn parent(path: &str) -> Option<&str> {
    match last_slash(path)? {
        0 if path.len() == 1 => None,
        0 => Some("/"),
        slash => Some(&path[..slash]),
    }
}

/// Returns the last name of the path, which is empty for the root.
pub fn basename(path: &str) -> &str {
    &path[last_slash(path).map_or(0, |slash| slash + 1)..]
}

/// Splits a path after its last slash, into the prefix that all siblings share and the name. The
/// root has an empty prefix and the name `/`, so that it is not its own child.
pub(super) fn prefix_and_name(path: &str) -> (&str, &str) {
    match path {
        "/" => ("", path),
        _ => path.split_at(path.len() - basename(path).len()),
    }
}

/// Finds the last slash. For short names, a plain loop is faster than `str::rfind`.
fn last_slash(path: &str) -> Option<usize> {
    memchr::memrchr(b'/', path.as_bytes())
}

/// Returns the path of the child `name` of `parent`.
pub fn join(parent: &str, name: &str) -> String {
    let parent = if parent == "/" { "" } else { parent };
    [parent, "/", name].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_path_is_absolute_and_has_no_empty_or_relative_name() {
        let cases = [
            ("", Err(PathError::Empty)),
            ("/", Ok(())),
            ("/a", Ok(())),
            ("/a/b-c_d e/ü/漢", Ok(())),
            ("a", Err(PathError::Relative)),
            ("a/b", Err(PathError::Relative)),
            ("/a/", Err(PathError::TrailingSlash)),
            ("//", Err(PathError::TrailingSlash)),
            ("//a", Err(PathError::EmptyName(1))),
            ("/a//b", Err(PathError::EmptyName(3))),
            ("/.", Err(PathError::Dots(1))),
            ("/..", Err(PathError::Dots(2))),
            ("/a/./b", Err(PathError::Dots(3))),
            ("/a/..", Err(PathError::Dots(4))),
            ("/a/...", Ok(())),
            ("/.a/b./a.b/..c", Ok(())),
        ];
        for (path, expected) in cases {
            assert_eq!(validate(path), expected, "{path:?}");
        }
    }

    #[test]
    fn a_path_holds_no_control_private_or_special_character() {
        let units = [
            '\0', '\u{1}', '\u{1f}', '\u{7f}', '\u{9f}', '\u{e000}', '\u{f8ff}', '\u{fff0}',
            '\u{ffff}',
        ];
        for forbidden in units {
            let unit = forbidden as u32 as u16;
            let path = format!("/a{forbidden}");
            assert_eq!(validate(&path), Err(PathError::Forbidden { unit, at: 2 }));
        }
        for allowed in [' ', '~', '\u{a0}', '\u{d7ff}', '\u{f900}', '\u{ffef}'] {
            assert_eq!(validate(&format!("/{allowed}")), Ok(()), "{allowed:?}");
        }
        // ZooKeeper checks the two UTF-16 surrogates of a character above U+FFFF.
        let expected = PathError::Forbidden {
            unit: 0xd83d,
            at: 1,
        };
        assert_eq!(validate("/😀"), Err(expected));
    }

    #[test]
    fn the_root_has_no_parent() {
        assert_eq!(parent("/"), None);
        assert_eq!(parent("/a"), Some("/"));
        assert_eq!(parent("/a/b"), Some("/a"));
        assert_eq!(parent("a"), None);
        assert_eq!(basename("/"), "");
        assert_eq!(basename("/a/b"), "b");
        assert_eq!(prefix_and_name("/"), ("", "/"));
    }

    proptest! {
        #[test]
        fn validation_never_panics(path in "\\PC*|[/.a\\x00]*") {
            let _ = validate(&path);
            let _ = (parent(&path), basename(&path));
        }

        #[test]
        fn parent_and_name_make_the_path(path in "(/[a-c.]{1,3}){1,4}") {
            prop_assert_eq!(prefix_and_name(&path), (&*join(parent(&path).unwrap(), ""), basename(&path)));
            prop_assert_eq!(join(parent(&path).unwrap(), basename(&path)), path);
        }

        #[test]
        fn a_valid_path_has_a_valid_parent(path in "(/[a-c.]{1,3}){1,4}") {
            prop_assume!(validate(&path).is_ok());
            prop_assert_eq!(validate(parent(&path).unwrap()), Ok(()));
        }
    }
}
