//! Shared code of the commands that generate a policy: reading a tool list, and their errors.

use std::error::Error;
use std::path::Path;

use tollbook_authoring::UnwritablePolicy;
use tollbook_authoring::tools::{DescribedTool, ToolsFile};

use super::call::text_of;
use crate::commands::{Exit, Failure, warn};

/// A file that can be read, but is not what the command needs.
pub(super) fn unusable(path: &Path, why: &dyn Error) -> Failure {
    Failure::Node {
        code: "TB-FILE-INVALID",
        exit: Exit::Usage,
        source: format!("cannot use `{}`: {why}", path.display()).into(),
    }
}

pub(super) fn unwritable(error: UnwritablePolicy) -> Failure {
    Failure::Node { code: "TB-POLICY-WRITE", exit: Exit::Failed, source: error.into() }
}

pub(in crate::commands) fn read_tools(path: &Path) -> Result<Vec<DescribedTool>, Failure> {
    let list = ToolsFile::parse(&text_of(path)?).map_err(|error| unusable(path, &error))?;
    if list.is_partial {
        warn(&format!(
            "`{}` has a `nextCursor`, so it is only the first page; add the tools of the others",
            path.display()
        ));
    }
    if !list.tools.is_empty() && list.tools.iter().all(|tool| tool.schema().is_null()) {
        warn(&format!(
            "no tool in `{}` has an `inputSchema`, so dangerous tools can be missed; use the \
             server's own `tools/list` result",
            path.display()
        ));
    }
    Ok(list.tools)
}
