//! Limits a stdio server's access to files with Landlock.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access as _, AccessFs, BitFlags, CompatLevel, Compatible as _, PathBeneath, PathFd,
    Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetError, Scope,
};

/// The devices that every server may write to.
const DEVICES: [&str; 4] = ["/dev/null", "/dev/full", "/dev/zero", "/dev/tty"];

/// The paths that a server may use.
pub(super) struct FileAccess {
    pub(super) reads: Vec<PathBuf>,
    /// Readable, although it is in the data directory.
    pub(super) package: Vec<PathBuf>,
    pub(super) writes: Vec<PathBuf>,
    /// Canonical paths to leave out of `reads`, because no mount hides them.
    pub(super) denied: Vec<PathBuf>,
}

impl FileAccess {
    /// Removes all other rights from this process and its descendants. That includes the right to
    /// mount, which could reveal hidden files.
    pub(super) fn enforce(self) -> Result<(), RulesetError> {
        // Request the newest restrictions. Older kernels apply those that they support.
        let newest = ABI::V6;
        let with_scopes = |scopes: BitFlags<Scope>| {
            let rules = required_rules()?.set_compatibility(CompatLevel::BestEffort);
            rules.handle_access(AccessFs::from_all(newest))?.scope(scopes)?.create()
        };
        // Some kernels of RHEL 9 report version 6, and reject its scope for signals.
        let rules = with_scopes(Scope::Signal | Scope::AbstractUnixSocket)
            .or_else(|_| with_scopes(Scope::AbstractUnixSocket.into()))?;
        let reads = self.reads.iter().filter_map(|it| it.canonicalize().ok());
        let reads = reads.flat_map(|path| except(path, &self.denied));
        let reads = reads.chain(self.package);
        let writes = self.writes.into_iter().chain(DEVICES.map(PathBuf::from));
        let all = reads
            .map(|path| (path, AccessFs::from_read(newest)))
            .chain(writes.map(|path| (path, AccessFs::from_all(newest))));
        // A path that does not exist, or that this user cannot open, needs no rule.
        let rule = |(path, access): (PathBuf, _)| {
            let access = if path.is_dir() { access } else { access & AccessFs::from_file(newest) };
            let opened = PathFd::new(path).ok()?;
            Some(Ok::<_, RulesetError>(PathBeneath::new(opened, access)))
        };
        rules.add_rules(all.filter_map(rule))?.restrict_self()?;
        Ok(())
    }
}

/// Checks that this kernel has Landlock.
pub(super) fn check() -> Result<(), RulesetError> {
    required_rules().and_then(Ruleset::create).map(drop)
}

/// Whether this kernel's Landlock can allow or deny this kind of access.
pub(super) fn controls(access: AccessFs) -> bool {
    required_rules().and_then(|rules| rules.handle_access(access)).is_ok()
}

fn required_rules() -> Result<Ruleset, RulesetError> {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(ABI::V1))
}

/// Paths that cover `path` except for `denied`, because Landlock has only allow rules. Symbolic
/// links are left out: a rule would apply to their targets.
fn except(path: PathBuf, denied: &[PathBuf]) -> Vec<PathBuf> {
    if denied.iter().any(|it| path.starts_with(it)) {
        return Vec::new();
    }
    if !denied.iter().any(|it| it.starts_with(&path)) {
        return vec![path];
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_symlink()))
        .flat_map(|entry| except(entry.path(), denied))
        .collect()
}

/// Whether one of `folders` is on the way to `path`. If the server can write there, it decides
/// where the path leads, so the path must not become a rule.
pub(super) fn is_inside(path: &Path, folders: &[PathBuf]) -> bool {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let folders = Vec::from_iter(folders.iter().map(|folder| real(folder)));
    let mut way = path.ancestors().skip(1).map(real);
    way.any(|step| folders.iter().any(|folder| step.starts_with(folder)))
}

/// The directory entries behind the named secrets: each name itself, and its target if it is a
/// symbolic link. Those in the data directory are hidden with it.
pub(super) fn secret_paths(named: &[PathBuf], private: &Path) -> BTreeSet<PathBuf> {
    let entry = |path: &Path| Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    let both = named.iter().flat_map(|path| [entry(path), path.canonicalize().ok()]);
    // A credential may be a device or a pipe, such as `/dev/stdin`, which stores nothing.
    let is_stored = |path: &PathBuf| !path.starts_with("/dev") || path.starts_with("/dev/shm");
    both.flatten()
        .filter(|path| !path.starts_with(private) && !private.starts_with(path))
        .filter(|path| is_stored(path) && !path.starts_with("/proc"))
        .collect()
}

/// The parent of the data directory, if it contains anything else. If the data directory cannot be
/// hidden, a server does not see files that are created there later.
pub(in crate::stdio) fn shared_folder(private: &Path) -> Option<&Path> {
    let outer = private.parent()?;
    let mut entries = fs::read_dir(outer).ok()?.flatten();
    let is_shared = entries.any(|entry| entry.path() != private);
    is_shared.then_some(outer)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn readable_paths_exclude_the_denied_ones_their_ancestors_and_links_to_them() {
        let space = tempfile::tempdir().unwrap();
        let home = space.path().canonicalize().unwrap();
        for folder in ["one/node/keys", "one/other", "two/secret", "two/plain"] {
            fs::create_dir_all(home.join(folder)).unwrap();
        }
        let private = home.join("one/node");
        symlink(&private, home.join("link")).unwrap();
        let mut found = except(home.clone(), &[private.clone(), home.join("two/secret")]);
        found.sort();
        assert_eq!(found, [home.join("one/other"), home.join("two/plain")]);
        assert_eq!(shared_folder(&private), private.parent());
        assert_eq!(shared_folder(&private.join("keys")), None);
    }

    #[test]
    fn a_path_through_a_writable_folder_is_inside_it_wherever_it_ends() {
        let space = tempfile::tempdir().unwrap();
        let work = space.path().join("work");
        let alias = space.path().join("alias");
        fs::create_dir(&work).unwrap();
        symlink(&work, &alias).unwrap();
        symlink("/usr", work.join("out")).unwrap();
        let writable = [work.clone()];
        for inside in [work.join("out"), alias.join("out/bin"), work.join("new")] {
            assert!(is_inside(&inside, &writable), "{}", inside.display());
        }
        assert!(!is_inside(&work, &writable));
        assert!(!is_inside(Path::new("/usr/bin"), &writable));
    }
}
