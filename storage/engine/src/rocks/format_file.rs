//! A copy of the directory's format number in a plain file. Opening `RocksDB` writes to the
//! directory, so an older version reads this file first and leaves a newer directory untouched.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use super::io_error;
use crate::engine::check_format;
use crate::error::EngineError;

const NAME: &str = "FORMAT";

/// A directory from before this file existed has none; the row in the database decides there.
pub(super) fn check(database: &Path) -> Result<(), EngineError> {
    let path = database.join(NAME);
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|source| io_error("read", path.clone(), source))?,
    };
    let format = text.trim().parse::<u32>().map_err(io::Error::other);
    let format = format.map_err(|source| io_error("read", path, source))?;
    check_format(&format.to_be_bytes())
}

/// Durable on return. Called before the row is written, so a crash between the two only keeps older
/// versions out one step early.
pub(super) fn write(database: &Path, stamp: &[u8]) -> Result<(), EngineError> {
    let Ok(stamp) = stamp.try_into() else {
        return check_format(stamp);
    };
    let path = database.join(NAME);
    let temporary = database.join("FORMAT.new");
    let write = || {
        let mut file = File::create(&temporary)?;
        file.write_all(format!("{}\n", u32::from_be_bytes(stamp)).as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(database)?.sync_all()
    };
    write().map_err(|source| io_error("write", path.clone(), source))
}
