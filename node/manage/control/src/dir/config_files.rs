//! Which files a node's configuration is read from.
//!
//! `serve --config FILE` adds a file to the directory's own. The node records that file's path, so
//! that commands which are given only the directory read the same settings.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use super::{CONFIG, Dir, DirError, io_error, read_bytes, remove, write_atomically};
use crate::config::{Config, ConfigLayers};

const RECORD: &str = "config.path";

/// The file that overrides the directory's `tollbook.toml`.
#[derive(Clone, Debug)]
pub(super) enum ConfigFile {
    /// The one that the node was last started with, if any.
    Recorded,
    /// An explicitly given file, or no file.
    Given(Option<PathBuf>),
}

impl Dir {
    /// Sets the file that overrides the directory's own configuration; `None` for no override.
    #[must_use]
    pub fn with_config_file(self, file: Option<&Path>) -> Self {
        let absolute = |file: &Path| std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        Self { config_file: ConfigFile::Given(file.map(absolute)), ..self }
    }

    /// Sets TOML text from the command line of `tollbook dev`, which overrides all other settings.
    /// A reload keeps it, so that it does not count as a change.
    #[must_use]
    pub fn with_dev_settings(self, dev_settings: String) -> Self {
        Self { dev_settings, ..self }
    }

    /// Whether `init` or `join` has finished here.
    pub fn is_initialized(&self) -> Result<bool, DirError> {
        let path = self.path(CONFIG);
        path.try_exists().map_err(|source| io_error("read", &path, source))
    }

    /// Reads the configuration files and the environment.
    pub fn config(&self) -> Result<Config, DirError> {
        Ok(self.config_layers()?.config)
    }

    /// Like [`Dir::config`], with the source of each value.
    pub fn config_layers(&self) -> Result<ConfigLayers, DirError> {
        let own = ConfigLayers::default().file(&self.path(CONFIG))?;
        Ok(self.over(own)?.with_identity()?)
    }

    /// The settings of a node that has no data directory yet.
    pub fn config_before_init(&self) -> Result<ConfigLayers, DirError> {
        self.over(ConfigLayers::default())
    }

    fn over(&self, mut layers: ConfigLayers) -> Result<ConfigLayers, DirError> {
        if let Some(file) = self.config_file()? {
            layers = layers.file(&file)?;
        }
        layers = layers.environment(|name| std::env::var_os(name))?;
        if !self.dev_settings.is_empty() {
            layers = layers.text("tollbook dev", &self.dev_settings)?;
        }
        Ok(layers.consistent()?)
    }

    /// The file that overrides the directory's own, if there is one.
    pub fn config_file(&self) -> Result<Option<PathBuf>, DirError> {
        let record = self.path(RECORD);
        match &self.config_file {
            ConfigFile::Given(file) => Ok(file.clone()),
            ConfigFile::Recorded if !record.exists() => Ok(None),
            ConfigFile::Recorded => Ok(Some(OsStr::from_bytes(&read_bytes(&record)?).into())),
        }
    }

    /// Records the file that the node runs with. Blocks.
    pub fn record_config_file(&self) -> Result<(), DirError> {
        let record = self.path(RECORD);
        match &self.config_file {
            ConfigFile::Given(Some(file)) => {
                write_atomically(&record, file.as_os_str().as_bytes(), 0o644)
            }
            ConfigFile::Given(None) => remove(&record),
            ConfigFile::Recorded => Ok(()),
        }
    }
}
