// Checks across records: active revisions, each grant's sequence number, and each call's outcome.

class Calls {
  /** The log's beginning is pruned. */
  isWithin = false;
  /** Objects may be from a log before this one. */
  continues = false;
  /** Null once it is revoked or removed.
   * @type {Map<string, {revision: number, digest?: string} | null>} */
  active = new Map();
  /** @type {Map<string, number>} */
  sequences = new Map();
  /** The grant of each open call.
   * @type {Map<string, string>} */
  open = new Map();
  /** The same of those that may get a late outcome.
   * @type {Map<string, string>} */
  awaited = new Map();

  /** @type {(record: Fields) => void} */
  add(record) {
    const { k: kind, call, grant, gs, policy } = record;
    const change =
      kind === "admin" && /^(grant|server|policy)_(?:(revoke|remove)$)?/.exec(record.action);
    if (change)
      this.active.set(
        `${change[1]} ${record.target}`,
        change[2] ? null : { revision: record.revision },
      );
    if (kind === "intent" || kind === "list") {
      this.checkActive(`grant ${grant}`, record.grant_revision);
      this.checkActive(`server ${record.server}`, record.server_revision);
      if (policy) this.checkActive(`policy ${policy.name}`, policy.revision, policy.digest);
    }
    if (gs !== undefined && grant !== undefined) {
      const last = this.sequences.get(grant);
      must(last === undefined ? this.isWithin || gs === 1 : gs === last + 1, "grant_sequence");
      this.sequences.set(grant, gs);
    }
    for (const [counted, newest] of record.grants ?? []) {
      must(
        this.sequences.has(counted) ? this.sequences.get(counted) === newest : this.isWithin,
        "census",
      );
    }
    if (kind !== "intent" && kind !== "outcome") return;
    must(call !== undefined, "call_missing");
    if (kind === "outcome") return this.close(record);
    must(!this.open.has(call), "call_twice");
    if (record.verdict === "allow") this.open.set(call, grant);
  }

  /** @type {(name: string, revision?: number, digest?: string) => void} */
  checkActive(name, revision, digest) {
    const row = this.active.get(name);
    if (name.endsWith("…") || (row === undefined && (this.isWithin || this.continues))) return;
    must(
      row && (revision ?? row.revision) === row.revision && (row.digest ?? digest) === digest,
      "not_in_force",
    );
    row.digest = digest;
  }

  /** @type {(outcome: Fields) => void} */
  close({ call, grant, status, late }) {
    const isAwaited = status === "unknown" || status === "detached";
    const from = late ? this.awaited : this.open;
    must(
      !(late && isAwaited) && (from.has(call) || this.isWithin),
      late ? "outcome_late" : "outcome_without_intent",
    );
    must((from.get(call) ?? grant) === grant, "outcome_grant");
    from.delete(call);
    if (isAwaited) this.awaited.set(call, grant);
  }
}
