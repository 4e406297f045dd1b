//! Operating real nodes: configuration and reload, TLS, cluster formation, `status` and `doctor`.

#[cfg(test)]
mod bootstrap;
#[cfg(test)]
mod certificates;
#[cfg(test)]
mod config;
#[cfg(test)]
mod doctor;
#[cfg(test)]
mod file_modes;
#[cfg(test)]
mod machine;
#[cfg(test)]
mod maintenance;
#[cfg(test)]
mod mutual_tls;
#[cfg(test)]
mod service;
#[cfg(test)]
mod tls;
