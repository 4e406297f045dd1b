// The error that ends a verification at the first failed check. FORMAT.md, 8, names the checks.

class Stop extends Error {
  /** @param {string} check @param {string} [verdict] @param {string} [file] */
  constructor(check, verdict = "tampered", file) {
    super(check);
    this.verdict = verdict;
    /** @type {CheckFinding} */
    this.finding = { check, file };
  }
}

/** @type {(holds: unknown, check: string, verdict?: string, file?: string) => asserts holds} */
function must(holds, check, verdict, file) {
  if (!holds) throw new Stop(check, verdict, file);
}
