//! Runs the fuzz targets on saved and generated inputs.

mod readers;
mod replay;
