//! `[export]` and `[traces]`: where this node writes and sends monitoring data.

/// The `[export]` and `[traces]` sections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MonitoringSettings {
    /// The folder for exports to a file.
    pub export_dir: Option<String>,
    /// The URL of an OTLP collector. Without one, traces are off.
    pub traces_endpoint: Option<String>,
    /// Headers for the collector, each with a reference to its value.
    pub traces_headers: Vec<String>,
    /// One in this many calls without a `traceparent` is traced.
    pub sample_one_in: u32,
}

impl Default for MonitoringSettings {
    fn default() -> Self {
        Self {
            export_dir: None,
            traces_endpoint: None,
            traces_headers: Vec::new(),
            sample_one_in: 1,
        }
    }
}
