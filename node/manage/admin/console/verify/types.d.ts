// Messages between the page and the verifier's worker.

/** `source` is the file itself, or its address at the node. */
type LogFile = { path: string; size: number; source: Blob | string };
type LogFiles = Map<string, LogFile>;
// biome-ignore lint/suspicious/noExplicitAny: FORMAT.md has the types of a record's fields.
type Fields = Record<string, any>;
type CheckJob = { files: LogFile[]; trust: LogFile; known?: LogFile };
type CheckProgress = { first: number; records: number; total: number; kept?: number };
type CheckFinding = {
  check: string;
  file?: string;
  frame?: number;
  record?: number;
  detail?: string;
};
type CheckReport = {
  verdict: string;
  finding?: CheckFinding;
  summary?: {
    origin: string;
    root: string;
    size: number;
    signers: string[];
    isSingleSigner: boolean;
    exceptions: [string, number][];
    passed: { members: number; records: number };
  };
};
