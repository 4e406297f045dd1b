// The audit log verifier for browsers. It shares no code with the node's, and runs in a worker.
// The files of this folder are joined into one script, so that it also works from a disk.

/** Files of one folder by the numbers in their names, ascending.
 * @type {(files: LogFiles, name: RegExp) => [number, LogFile][]} */
function numbered(files, name) {
  /** @type {[number, LogFile][]} */
  const all = Array.from(files.values(), (file) => [Number(name.exec(file.path)?.[1]), file]);
  return all.filter(([number]) => number < 2 ** 64).sort(([one], [two]) => one - two);
}

/** One verification: reads the files, and holds the notes against the log. */
class Verification {
  /** Notes that the log has not reached: the auditor's, the newest, and the next of the folder.
   * @type {Note[]} */
  ahead = [];
  /** The newest note that agrees, and the newest of them that counts. */
  agreed = { size: 0, pruned: 0, isInDoubt: false };
  counted = { size: 0, pruned: 0, epoch: 0, root: "", signers: /** @type {string[]} */ ([]) };
  /** The first note by a key that only the log's own records name. */
  unexplained = "";
  signedTo = 0;
  isVouched = false;
  tornBytes = 0;
  /** Tiles are missing or damaged, which is told only if nothing was tampered with. */
  lacksTiles = false;

  /** @param {LogFiles} files @param {Trust} trust */
  constructor(files, trust) {
    this.files = files;
    this.log = new Log(trust);
    this.segments = numbered(files, /^seg\/(\d{20})\.tbs$/);
    this.unread = numbered(files, /^checkpoints\/(0|[1-9]\d*)\.note$/).reverse();
  }

  /** @type {(known?: LogFile) => Promise<CheckReport>} */
  async run(known) {
    const { log, unread } = this;
    const newest = this.files.get("checkpoint");
    must(this.segments.length || newest || unread.length, "read", "unreadable", "seg");
    const notes = [known, newest, ...unread.map(([, file]) => file).reverse()];
    await learnKeyChanges(
      log.trust,
      notes.filter((file) => file !== undefined),
    );
    if (known) this.ahead.push(await openNote(known, log.trust, true));
    if (newest) this.ahead.push(await openNote(newest, log.trust, false));
    const kept = this.ahead.find((note) => note.isKept)?.size;
    this.signedTo = Math.max(
      unread[0]?.[0] ?? 0,
      this.ahead.find((note) => !note.isKept)?.size ?? 0,
    );
    const start = this.segments[0]?.[0];
    if (start && start < 2 ** 53) await this.skipPruned(start);
    await this.loadNote();
    for (const note of this.ahead.toReversed()) this.checkOrigin(note);
    this.isVouched = this.ahead.some((note) => note.isSigned && !note.isKept);
    const progress = () =>
      postMessage({ first: log.first, records: log.tree.size, total: this.signedTo, kept });
    try {
      for (const [first, file] of this.segments) {
        log.place.file = file.path;
        must(first === log.place.record, "segment_name");
        for (let at = 0; at < file.size; at = await this.readOn(file, at)) progress();
      }
      must(
        this.ahead.every((note) => note.isKept),
        "short",
      );
      must(!this.ahead.length, "short", "diverged");
    } catch (error) {
      throw error instanceof Stop ? log.placed(error) : error;
    } finally {
      progress();
    }
    return this.conclude();
  }

  /** @type {(note: Note) => void} */
  checkOrigin({ isSigned, isKept, origin, file }) {
    if (!isSigned) return;
    this.log.origin ||= origin;
    must(origin === this.log.origin, "origin", isKept ? "unreadable" : "tampered", file);
  }

  /** @returns {Promise<void>} */
  async loadNote() {
    const [size, file] = this.unread.pop() ?? [];
    if (!file) return;
    const note = await openNote(file, this.log.trust, false, size);
    this.checkOrigin(note);
    this.ahead.push(note);
  }

  /** Takes the tree of pruned records from tiles, and holds the notes of their time against it.
   * @type {(first: number) => Promise<void>} */
  async skipPruned(first) {
    const { log, files } = this;
    const { tree } = log;
    log.hasTree = await growByTiles(tree, first, files);
    this.lacksTiles = !log.hasTree;
    for (const [, width] of subtrees(tree.size, first)) tree.push(new Uint8Array(32), width);
    log.first = log.place.record = first;
    log.calls.isWithin = true;
    log.origin = await this.signedOrigin();
    /** @type {(note: Note) => Promise<void>} */
    const compare = async (note) => {
      const { size, root, isKept, isSigned, origin, file } = note;
      must(isSigned || log.origin || log.trusts(origin), "other_log", "unreadable", file);
      must(isSigned, "note", "tampered", file);
      if (log.origin) this.checkOrigin(note);
      if (!log.hasTree) return;
      const old = new Tree();
      const tiled = (await growByTiles(old, size, files)) && old.root();
      const isWhole = tiled && (await growByTiles(old, first, files));
      if (isWhole ? old.root() !== tree.root() : isKept) this.lacksTiles = true;
      else must(!isWhole || tiled === root, "root", isKept ? "diverged" : "tampered", file);
    };
    for (const note of this.ahead) if (note.size <= first) await compare(note);
    for (const [size, file] of this.unread.toReversed()) {
      if (size <= first) await compare(await openNote(file, log.trust, false, size));
    }
    this.ahead = this.ahead.filter(({ size }) => size > first);
    this.unread = this.unread.filter(([size]) => size > first);
  }

  /** The origin of the newest note of the log's own that a trusted key has signed.
   * @returns {Promise<string>} */
  async signedOrigin() {
    const newest = this.ahead.find((note) => note.isSigned && !note.isKept);
    if (newest) return newest.origin;
    for (const [size, file] of this.unread) {
      const note = await openNote(file, this.log.trust, false, size).catch(() => undefined);
      if (note?.isSigned) return note.origin;
    }
    return "";
  }

  /** Reads the frames of one piece of a segment, and says where they end.
   * @type {(file: LogFile, from: number) => Promise<number>} */
  async readOn(file, from) {
    const { log } = this;
    const bytes = await readBytes(file, from, from + READ_BYTES);
    const end = bytes.length - (from + bytes.length < file.size ? FRAME_BYTES_MAX : 0);
    let at = 0;
    while (at < end) {
      let frame;
      try {
        frame = readFrame(bytes.subarray(at));
      } catch (error) {
        if (file !== this.segments.at(-1)?.[1] || log.tree.size < this.signedTo) throw error;
        await checkTornTail(file, from + at);
        this.tornBytes = file.size - from - at;
        return file.size;
      }
      log.checkHeader(frame);
      for (const record of frame.records) {
        const change = log.add(frame, record, this.isVouched);
        if (change) await log.checkKeyChange(change);
        if (this.ahead.some(({ size }) => size === log.tree.size)) await this.compareNotes(frame);
        log.place.record += 1;
      }
      log.last = frame;
      log.place.frame += 1;
      at += frame.length;
    }
    return from + at;
  }

  /** @type {(frame: Frame) => Promise<void>} */
  async compareNotes({ epoch }) {
    const { log } = this;
    const [size, root] = [log.tree.size, log.tree.root()];
    const due = this.ahead.filter((note) => note.size === size);
    this.ahead = this.ahead.filter((note) => note.size > size);
    if (due.some((note) => !note.isKept && note.file !== "checkpoint")) await this.loadNote();
    for (const note of due) {
      if (!note.isSigned) {
        must(log.origin || log.trusts(note.origin), "other_log", "unreadable", note.file);
        const key = readKey(log.key.text, LOG_KEY);
        must(key && (await hasSigned(note, key, LOG_KEY)), "note", "tampered", note.file);
        this.unexplained ||= note.file;
      } else if (log.key.hasChanged && !log.unsupported) {
        const verdict = note.isKept ? "diverged" : "tampered";
        must(note.logKeys.includes(log.key.text), "retired_key", verdict, note.file);
      }
      const agrees = note.root === root || !log.hasTree;
      must(agrees, "root", note.isKept ? "diverged" : "tampered", note.file);
      must(log.sealed.size === size, "checkpoint_seal", "tampered", note.file);
      this.agreed = { size, pruned: log.pruned, isInDoubt: !!log.unsupported };
      if (note.counts) this.counted = { ...this.agreed, epoch, root, signers: note.signers };
    }
  }

  /** @returns {CheckReport} */
  conclude() {
    const { log, agreed, counted } = this;
    const { first, place, calls } = log;
    must(!this.unexplained || log.key.wasTrusted, "note", "tampered", this.unexplained);
    const allowed = log.hasTree ? agreed.pruned : log.pruned;
    if (allowed < first && (!log.hasTree || (counted.size && !agreed.isInDoubt))) {
      return {
        verdict: "tampered",
        finding: { check: "segment_name", file: this.segments[0][1].path, record: allowed },
      };
    }
    must(!this.lacksTiles, "read", "unreadable", "tile");
    if (log.unsupported) throw log.unsupported;
    must(agreed.size, "no_checkpoint", "incomplete", place.file);
    must(counted.size, "no_quorum", "incomplete", place.file);
    const isOld =
      counted.epoch !== log.last?.epoch || (counted.pruned < first && first <= agreed.pruned);
    must(agreed.size === counted.size || !isOld, "outdated_trust", "incomplete", place.file);
    const counts = {
      "Allowed calls without an outcome": calls.open.size,
      "Records after the newest checkpoint, not yet signed": place.record - counted.size,
      "Bytes of a partly written frame": this.tornBytes,
      "Times that the log's clock was paused or set": log.clocks,
      "Earlier audit logs that this one continues": Number(calls.continues),
      "Pruned records": first,
    };
    const exceptions = Object.entries(counts).filter(([, count]) => count);
    const { root, size, signers } = counted;
    const summary = {
      origin: log.origin,
      root,
      size,
      signers,
      exceptions,
      passed: log.passed,
      isSingleSigner: log.trust.quorum === "none",
    };
    return { verdict: exceptions.length ? "exceptions" : "valid", summary };
  }
}

/** @type {(job: CheckJob) => Promise<CheckReport>} */
async function verify({ files, trust, known }) {
  try {
    const keys = readTrust(await readLines(trust, 2 ** 18), trust.path);
    return await new Verification(new Map(files.map((file) => [file.path, file])), keys).run(known);
  } catch (error) {
    if (error instanceof Stop) return { verdict: error.verdict, finding: error.finding };
    // A browser without Ed25519, for one. That says nothing about the audit log.
    return { verdict: "unreadable", finding: { check: "browser", detail: String(error) } };
  }
}

self.onmessage = async ({ data }) => postMessage(await verify(data));
